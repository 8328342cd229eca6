//! Signal handling with flags that the event loop checks.
//!
//! SIGTERM, SIGINT and SIGQUIT request a clean stop. SIGHUP requests that the server opens the log file
//! again, and loads its certificates again. SIGPIPE is ignored. A second SIGINT while the server is stopping
//! ends it immediately, unless it comes from [`crate::interrupt_gently`]. Every signal also makes a socket
//! readable, which wakes up the event loop.
#![allow(unsafe_code, reason = "a signal handler that ends the process")]

use std::ffi::CString;
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::{flag, low_level};

/// A signal that requests a clean stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopSignal {
    /// SIGINT, as from Ctrl-C.
    Interrupt,
    /// SIGTERM, the usual stop signal.
    Terminate,
    /// SIGQUIT, as from Ctrl-\ and from old systemd units.
    Quit,
}

impl StopSignal {
    pub const fn message(self) -> &'static str {
        match self {
            Self::Interrupt => "Received SIGINT scheduling shutdown...",
            Self::Terminate => "Received SIGTERM scheduling shutdown...",
            Self::Quit => "Received shutdown signal, scheduling shutdown...",
        }
    }
}

#[derive(Debug, Clone, Default)]
pub struct Signals {
    /// The number of the last stop signal that is not processed yet. 0 means none.
    stop: Arc<AtomicUsize>,
    hangup: Arc<AtomicBool>,
    /// A stop signal has arrived, and the server is stopping.
    is_stopping: Arc<AtomicBool>,
}

impl Signals {
    /// Installs the signal handlers. The returned socket becomes readable after every signal. The event loop
    /// then empties the socket and calls [`Self::take_stop`] and [`Self::take_hangup`]. `say` writes the last
    /// words after a second SIGINT, and must be safe in a signal handler.
    ///
    /// # Errors
    /// The operating system's.
    pub fn install(say: fn(&'static str)) -> io::Result<(Self, UnixStream)> {
        let (wakes, waker) = UnixStream::pair()?;
        wakes.set_nonblocking(true)?;
        waker.set_nonblocking(true)?;
        let signals = Self::default();
        crate::own::expect_gentle_interrupts()?;
        // The order is important. The first SIGINT must find the flag unset, and the socket must wake the
        // event loop after the flags are set.
        exit_on_second_interrupt(&signals.is_stopping, say)?;
        for signal in [SIGINT, SIGTERM, SIGQUIT] {
            flag::register(signal, Arc::clone(&signals.is_stopping))?;
            flag::register_usize(signal, Arc::clone(&signals.stop), usize::try_from(signal).unwrap_or(0))?;
            low_level::pipe::register(signal, waker.try_clone()?)?;
        }
        flag::register(SIGHUP, Arc::clone(&signals.hangup))?;
        low_level::pipe::register(SIGHUP, waker)?;
        // SIGPIPE needs no handler, because the Rust runtime ignores it from the start.
        Ok((signals, wakes))
    }

    /// Returns the stop signal that arrived since the last call.
    pub fn take_stop(&self) -> Option<StopSignal> {
        match i32::try_from(self.stop.swap(0, Ordering::SeqCst)) {
            Ok(SIGINT) => Some(StopSignal::Interrupt),
            Ok(SIGTERM) => Some(StopSignal::Terminate),
            Ok(SIGQUIT) => Some(StopSignal::Quit),
            _ => None,
        }
    }

    /// Resets the state after a cancelled shutdown. The next SIGINT counts as the first one again.
    pub fn stop_was_aborted(&self) {
        self.is_stopping.store(false, Ordering::SeqCst);
    }

    /// Whether a SIGHUP arrived since the last call.
    pub fn take_hangup(&self) -> bool {
        self.hangup.swap(false, Ordering::SeqCst)
    }
}

/// Installs a handler that ends the process immediately when SIGINT arrives while the server is stopping.
fn exit_on_second_interrupt(is_stopping: &Arc<AtomicBool>, say: fn(&'static str)) -> io::Result<()> {
    let is_stopping = Arc::clone(is_stopping);
    // The temporary file of a running save, in the working directory.
    let temporary = CString::new(format!("temp-{}.rdb", std::process::id())).unwrap_or_default();
    let insist = move |signal: &libc::siginfo_t| {
        if is_stopping.load(Ordering::SeqCst) && !crate::own::is_gentle(signal) {
            say("You insist... exiting now.\n");
            // SAFETY: the name ends with a NUL byte, and lives as long as the handler.
            unsafe { libc::unlink(temporary.as_ptr()) };
            crate::exit_immediately(1);
        }
    };
    // SAFETY: the handler reads flags, may sleep, and then makes three system calls.
    // The last call ends the process, so the handler does not return into the interrupted code.
    unsafe { signal_hook_registry::register_sigaction(libc::SIGINT, insist) }?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn signals_raise_flags_and_wake_the_loop() {
        let (signals, mut wakes) = Signals::install(|_| ()).unwrap();
        assert_eq!(signals.take_stop(), None);
        assert!(!signals.take_hangup());
        for (number, expected) in [(SIGQUIT, StopSignal::Quit), (SIGTERM, StopSignal::Terminate)] {
            low_level::raise(number).unwrap();
            assert_eq!(signals.take_stop(), Some(expected));
            assert_eq!(signals.take_stop(), None);
        }
        low_level::raise(SIGHUP).unwrap();
        assert!(signals.take_hangup());
        let mut bytes = [0; 8];
        assert_eq!(wakes.read(&mut bytes).unwrap(), 3);
    }
}
