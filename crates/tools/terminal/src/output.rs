//! Standard output and standard error.

use std::fmt::Arguments;
use std::io::{IsTerminal, Write, stderr, stdin, stdout};
use std::sync::atomic::{AtomicBool, Ordering};

/// Writes to standard output, formatted as by `format!`. Does not add a line end.
#[macro_export]
macro_rules! out {
    ($($argument:tt)*) => { $crate::output::write_out(format_args!($($argument)*)) };
}

/// Writes a line to standard error, formatted as by `format!`.
#[macro_export]
macro_rules! err {
    ($($argument:tt)*) => { $crate::output::write_error_line(format_args!($($argument)*)) };
}
pub use crate::{err, out};

static OUTLIVES_OUTPUT: AtomicBool = AtomicBool::new(false);

/// Lets the program continue when its output is closed or full. The output of a backup is only its log.
pub fn outlive_output() {
    OUTLIVES_OUTPUT.store(true, Ordering::Relaxed);
}

/// Writes formatted text to standard output.
pub fn write_out(text: Arguments<'_>) {
    end_if_closed(stdout().lock().write_fmt(text));
}

/// Writes bytes to standard output.
pub fn write_out_bytes(bytes: &[u8]) {
    end_if_closed(stdout().lock().write_all(bytes));
}

/// Flushes standard output.
pub fn flush() {
    end_if_closed(stdout().lock().flush());
}

/// Writes a line to standard error. A failure is ignored, because no other place could report it.
pub fn write_error_line(text: Arguments<'_>) {
    let mut stderr = stderr().lock();
    let _ = stderr.write_fmt(text).and_then(|()| stderr.write_all(b"\n"));
}

/// Whether standard output is a terminal, or pretended to be one by `FAKETTY`.
pub fn is_output_terminal() -> bool {
    stdout().is_terminal() || std::env::var_os("FAKETTY").is_some()
}

pub fn is_input_terminal() -> bool {
    stdin().is_terminal()
}

/// Whether the output goes to a terminal, and the user has not turned colours off (<https://no-color.org>).
pub fn allows_colors() -> bool {
    is_output_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Returns the text in a style of terminals, such as `1` for bold, if colours are allowed.
pub fn styled(style: &str, text: &str) -> String {
    if allows_colors() { format!("\x1b[{style}m{text}\x1b[0m") } else { text.to_owned() }
}

/// Whether colours are allowed, and the terminal is one for which `redis-cli --cluster` uses them.
pub fn has_colors() -> bool {
    allows_colors() && std::env::var("TERM").is_ok_and(|terminal| terminal.contains("xterm"))
}

/// Ends the program when the reader of the output has closed the pipe, as in `shoal cli … | head`.
/// SIGPIPE does the same for other programs.
fn end_if_closed(result: std::io::Result<()>) {
    if result.is_err() && !OUTLIVES_OUTPUT.load(Ordering::Relaxed) {
        std::process::exit(1);
    }
}
