//! The crash report for panics and fatal signals.
//!
//! The report goes to the log. It begins with `=== REDIS BUG REPORT START`, because tools search for this
//! text. It contains the version, the cause, a backtrace and the state of the server. Then the same signal
//! ends the process, or SIGABRT after a panic. So supervisors and core dumps see the real cause. The report
//! itself can fail if the memory is damaged. An alarm ends the process in this case.

use std::backtrace::Backtrace;
use std::panic::PanicHookInfo;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use shoal_config::REDIS_VERSION;
use shoal_system::fatal::{self, FatalSignal, Origin};

use crate::logging;

/// Writes the state of the server, section by section. The function runs on any thread of a crashing process.
/// It must not wait for locks, and it may fail at any point.
pub type Describe = fn(&mut dyn FnMut(&str));

static DESCRIBE: Mutex<Option<Describe>> = Mutex::new(None);
static EXITS_ON_PANIC: AtomicBool = AtomicBool::new(false);
static HAS_BEGUN: AtomicBool = AtomicBool::new(false);

/// Sets the function that describes the server in a report.
pub fn set_describe(describe: Describe) {
    if let Ok(mut slot) = DESCRIBE.lock() {
        *slot = Some(describe);
    }
}

/// Applies the directive `use-exit-on-panic`. If `exits` is true, a panic ends the process with exit code 1
/// instead of a signal.
pub fn set_exit_on_panic(exits: bool) {
    EXITS_ON_PANIC.store(exits, Ordering::Relaxed);
}

/// Installs the crash report. Every panic on any thread then writes a report and ends the process.
/// Fatal signals do the same if `reports_signals` is true (directive `crash-log-enabled`).
pub fn install(reports_signals: bool) {
    std::panic::set_hook(Box::new(report_panic));
    set_signals_reported(reports_signals);
}

/// Applies the directive `crash-log-enabled`.
pub fn set_signals_reported(is_enabled: bool) {
    fatal::set_handler(is_enabled.then_some(report_signal));
}

fn report_signal(FatalSignal { number, code, origin }: FatalSignal) {
    let origin = match origin {
        Origin::Process { id, user } => format!("\nKilled by PID: {id}, UID: {user}"),
        Origin::Access { address } => format!("\nAccessing address: {address:#x}"),
        Origin::Other => String::new(),
    };
    report(&format!("Redis {REDIS_VERSION} crashed by signal: {number}, si_code: {code}{origin}"));
}

fn report_panic(info: &PanicHookInfo<'_>) {
    let message = info.payload_as_str().unwrap_or("(no message)");
    let location = info.location().map_or_else(|| "?:0".into(), |at| format!("{}:{}", at.file(), at.line()));
    let thread = std::thread::current().name().unwrap_or("unnamed").to_string();
    report(&format!(
        "------------------------------------------------\n!!! Software Failure. Press left mouse button to \
         continue\nGuru Meditation: {message} #{location} (thread {thread})\n------------------------------------------------"
    ));
    if EXITS_ON_PANIC.load(Ordering::Relaxed) {
        shoal_system::exit_immediately(1);
    }
    fatal::die_by(libc::SIGABRT);
}

/// Writes the report. Only the first crashing thread does this.
fn report(cause: &str) {
    if HAS_BEGUN.swap(true, Ordering::SeqCst) {
        return;
    }
    // The cause comes first, because the later steps may fail.
    logging::write_emergency(&format!(
        "\n\n=== REDIS BUG REPORT START: Cut & paste starting from here ===\n{cause}\n\n------ STACK TRACE ------\n"
    ));
    logging::write_emergency(&format!("{}\n", Backtrace::force_capture()));
    let describe = DESCRIBE.try_lock().ok().and_then(|slot| *slot);
    logging::write_emergency(&format!(
        "\n------ SERVER ------\nshoal_version:{}\nshoal_commit:{}\npid:{}\n",
        crate::release::VERSION,
        crate::release::commit(),
        std::process::id()
    ));
    if let Some(describe) = describe {
        describe(&mut logging::write_emergency);
    }
    logging::write_emergency("\n=== REDIS BUG REPORT END. Make sure to include from START to END. ===\n\n");
}

#[cfg(test)]
#[allow(unsafe_code, reason = "the test crashes on purpose")]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    /// Crashes as the environment variable requests, in a child process of the test below.
    /// Does nothing without the variable.
    #[test]
    fn crash_on_purpose() {
        let Ok(way) = std::env::var("SHOAL_TEST_CRASH") else { return };
        set_describe(|write| write("role:master"));
        install(way != "unreported");
        set_exit_on_panic(way == "exit");
        match way.as_str() {
            "panic" | "exit" => panic!("on purpose"),
            "thread" => drop(std::thread::spawn(|| panic!("on purpose")).join()),
            // SAFETY: the address is never mapped. The test expects that this access ends the process.
            "segv" => drop(unsafe { Box::new(std::ptr::with_exposed_provenance::<u8>(8).read_volatile()) }),
            // SAFETY: the call uses only integers.
            _ => unsafe {
                libc::raise(libc::SIGFPE);
            },
        }
    }

    #[test]
    fn crashes_are_reported_and_kill_the_process() {
        let cases = [
            ("panic", Some(libc::SIGABRT), None, "Guru Meditation: on purpose"),
            ("thread", Some(libc::SIGABRT), None, "Guru Meditation: on purpose"),
            ("exit", None, Some(1), "Guru Meditation: on purpose"),
            ("segv", Some(libc::SIGSEGV), None, "crashed by signal: 11"),
            ("fpe", Some(libc::SIGFPE), None, "crashed by signal: 8"),
            ("unreported", Some(libc::SIGFPE), None, ""),
        ];
        for (way, signal, code, text) in cases {
            let output = Command::new(std::env::current_exe().unwrap())
                .args(["crash::tests::crash_on_purpose", "--exact", "--nocapture"])
                .env("SHOAL_TEST_CRASH", way)
                .output()
                .unwrap();
            let printed = String::from_utf8_lossy(&output.stdout);
            assert_eq!((output.status.signal(), output.status.code()), (signal, code), "{way}: {printed}");
            assert!(printed.contains(text), "{way}: {printed}");
            assert_eq!(
                printed.contains("=== REDIS BUG REPORT START"),
                way != "unreported",
                "{way}: {printed}"
            );
            assert_eq!(printed.contains("role:master"), way != "unreported", "{way}: {printed}");
        }
    }
}
