//! The description of a program in a crash report.
//! It consists of the running command and what the program tells about itself.
//!
//! A signal handler or a panic handler creates the report, on top of the interrupted code. Only the thread
//! that serves clients may access the program, because no other thread changes it. This thread may have been
//! in the middle of a change, so the data can be inconsistent. The most useful parts come first. If the
//! access also fails, the system ends the process, and the parts that were already written remain.

#![allow(unsafe_code, reason = "a crash report looks at the program that crashed")]

use crate::connection::Stream;
use shoal_protocol::quoting::quote;
use shoal_protocol::secrets::secret_words;
use shoal_protocol::{Command, Request};
use std::fmt::Write as _;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

/// The maximum number of words of the running command in the report.
/// `WORD_MAX_BYTES` limits the length of each word.
const WORDS_MAX: usize = 16;
const WORD_MAX_BYTES: usize = 128;

static PROGRAM: AtomicPtr<Program> = AtomicPtr::new(null_mut());
/// The system's number of the thread that serves clients.
static THREAD: AtomicUsize = AtomicUsize::new(0);
static RUNNING: AtomicPtr<Running<'static>> = AtomicPtr::new(null_mut());

/// A running command and its connection.
struct Running<'a> {
    stream: &'a Stream,
    request: &'a Request<'a>,
}

/// A program that a crash report can describe.
pub trait Describe {
    /// Whether the report must not contain user data.
    fn hides_user_data(&self) -> bool;

    /// Passes the state of the program to `write`, the most useful parts first.
    fn describe(&mut self, write: &mut dyn FnMut(&str));
}

type Program = *mut dyn Describe;

/// A crash report can describe the program while this object exists.
pub struct CrashView {
    /// The value that [`PROGRAM`] points to.
    _program: Box<Program>,
}

impl CrashView {
    /// Makes the program known to crash reports. The current thread must be the one that serves clients.
    /// The program must not move while the view exists.
    pub fn open<P: Describe + 'static>(program: &mut P) -> Self {
        THREAD.store(shoal_system::thread_id(), Ordering::Relaxed);
        let mut program: Box<Program> = Box::new(std::ptr::from_mut(program));
        PROGRAM.store(&raw mut *program, Ordering::Release);
        Self { _program: program }
    }
}

impl Drop for CrashView {
    fn drop(&mut self) {
        PROGRAM.store(null_mut(), Ordering::Release);
    }
}

/// Runs a command of a client, so that a crash report can show the command and the client.
#[inline]
pub(crate) fn watched<R>(stream: &Stream, request: &Request<'_>, run: impl FnOnce() -> R) -> R {
    let running = Running { stream, request };
    RUNNING.store((&raw const running).cast_mut().cast(), Ordering::Release);
    let result = run();
    // A panic does not reach this line. It ends the process while the command is still on the stack.
    RUNNING.store(null_mut(), Ordering::Release);
    result
}

/// Describes the program in a crashing process. Passes one section after the other to `write`.
pub fn describe_crash(write: &mut dyn FnMut(&str)) {
    if THREAD.load(Ordering::Relaxed) != shoal_system::thread_id() {
        write("------ ANOTHER THREAD THAN THE ONE THAT SERVES CLIENTS CRASHED ------\n");
        return;
    }
    // SAFETY: the program lives longer than its view, and only this thread uses it. The interrupted code has
    // borrowed the program, but it does not continue, because the process ends after the report.
    let mut program =
        unsafe { PROGRAM.load(Ordering::Acquire).as_ref().and_then(|program| program.as_mut()) };
    let hides_data = program.as_ref().is_some_and(|program| program.hides_user_data());
    // SAFETY: the pointer refers to the frame of `watched`, which is still on the stack of this thread.
    if let Some(running) = unsafe { RUNNING.load(Ordering::Acquire).as_ref() } {
        running.describe(hides_data, write);
    }
    if let Some(program) = &mut program {
        program.describe(write);
    }
}

impl Running<'_> {
    /// Describes the command. `hides_data` leaves out its arguments, but not its name.
    fn describe(&self, hides_data: bool, write: &mut dyn FnMut(&str)) {
        let identity = self.stream.identity("unix socket");
        let mut text = format!(
            "\n------ CURRENT CLIENT INFO ------\naddr={} laddr={} fd={}\nargc: {}\n",
            identity.address,
            identity.local_address,
            identity.descriptor,
            self.request.len()
        );
        let container = Command::lookup(self.request.argument(0));
        let command =
            container.map(|command| command.subcommand(self.request.argument(1)).unwrap_or(command));
        let secrets = command.map(|command| secret_words(command, self.request.iter())).unwrap_or_default();
        for (index, word) in self.request.iter().take(WORDS_MAX).enumerate() {
            if hides_data && index > 0 || secrets.contains(&index) {
                let _ = writeln!(text, "argv[{index}]: {} bytes", word.len());
                continue;
            }
            let shown = &word[..word.len().min(WORD_MAX_BYTES)];
            let more = if shown.len() < word.len() { " (more bytes follow)" } else { "" };
            let _ = writeln!(text, "argv[{index}]: {}{more}", quote(shown));
        }
        write(&text);
    }
}
