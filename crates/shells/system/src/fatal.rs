//! The signals that end a process because of a fault.
#![allow(unsafe_code, reason = "handlers of fatal signals")]

use std::sync::OnceLock;

/// The time limit for the handler. After it, an alarm ends the process.
const HANDLER_TIMEOUT_SECONDS: u32 = 10;
const FATAL: [libc::c_int; 5] = [libc::SIGSEGV, libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGABRT];

static HANDLER: OnceLock<fn(FatalSignal)> = OnceLock::new();

#[derive(Clone, Copy, Debug)]
pub struct FatalSignal {
    pub number: i32,
    /// The value of `si_code`.
    pub code: i32,
    pub origin: Origin,
}

#[derive(Clone, Copy, Debug)]
pub enum Origin {
    /// Another process has sent the signal.
    Process {
        id: i32,
        user: u32,
    },
    /// The process has used memory that it does not have.
    Access {
        address: usize,
    },
    Other,
}

/// Runs `handler` before a fatal signal ends the process. `None` turns that off. A process has only one
/// handler, and later calls keep the first.
pub fn set_handler(handler: Option<fn(FatalSignal)>) {
    if let Some(handler) = handler {
        HANDLER.get_or_init(|| handler);
    }
    for signal in FATAL {
        // SAFETY: `sigaction` is plain data for which zero is valid, and the pointers are to live locals. The
        // handler has the signature that SA_SIGINFO requires. The handler allocates and tries to take locks,
        // which signal handlers should not do. In the worst case this blocks a process that is ending anyway,
        // and the alarm ends it. The first signal resets the handler, so it never runs twice on a thread. As
        // in Redis, the handler runs on the normal stack of the thread, because a backtrace does not fit on
        // the small signal stacks of the runtime. So a stack overflow ends the process without a report.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            libc::sigemptyset(&mut action.sa_mask);
            if handler.is_some() {
                let entry: extern "C" fn(libc::c_int, *mut libc::siginfo_t, *mut libc::c_void) = on_signal;
                action.sa_sigaction = entry as libc::sighandler_t;
                action.sa_flags = libc::SA_NODEFER | libc::SA_RESETHAND | libc::SA_SIGINFO;
            } else {
                action.sa_sigaction = libc::SIG_DFL;
            }
            libc::sigaction(signal, &action, std::ptr::null_mut());
        }
    }
}

extern "C" fn on_signal(number: libc::c_int, info: *mut libc::siginfo_t, _context: *mut libc::c_void) {
    // SAFETY: SA_SIGINFO guarantees a valid `info`, and `alarm` takes an integer. The signal and its code
    // determine the valid member of the union.
    let signal = unsafe {
        libc::alarm(HANDLER_TIMEOUT_SECONDS);
        let code = (*info).si_code;
        let origin = if crate::processes::names_sender(number, code) {
            Origin::Process { id: (*info).si_pid(), user: (*info).si_uid() }
        } else if number == libc::SIGSEGV || number == libc::SIGBUS {
            Origin::Access { address: (*info).si_addr().addr() }
        } else {
            Origin::Other
        };
        FatalSignal { number, code, origin }
    };
    HANDLER.get().inspect(|handler| handler(signal));
    die_by(number);
}

/// Ends the process with the default action of a signal.
pub fn die_by(signal: libc::c_int) -> ! {
    // SAFETY: the calls use only integers and a live local.
    // They unblock the signal for this thread and send it to the process.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        let mut set: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&mut set);
        libc::sigaddset(&mut set, signal);
        libc::pthread_sigmask(libc::SIG_UNBLOCK, &set, std::ptr::null_mut());
        libc::kill(libc::getpid(), signal);
        // Another thread may receive the signal. The signal ends the whole process in any case.
        libc::pause();
    }
    crate::exit_immediately(1)
}
