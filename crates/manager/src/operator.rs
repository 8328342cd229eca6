//! The manager's messages, coloured where the terminal shows colours.

use crate::console::{err, has_colors, out};

/// The kind of a message. It selects the colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    /// The beginning of a step.
    Information,
    Warning,
    Error,
    Success,
}

/// Prints a message of a [`Level`], formatted as by `format!`. Does not add a line end.
macro_rules! log {
    ($level:ident, $($argument:tt)*) => {
        $crate::cluster::log::write($crate::cluster::log::Level::$level, format_args!($($argument)*))
    };
}

/// Prints an error to standard output, as `redis-cli` does, and ends the program with code 1.
macro_rules! abort {
    ($($argument:tt)*) => {{
        $crate::cluster::log::log!(Error, $($argument)*);
        return Err($crate::exit::Exit(1))
    }};
}

pub(super) use {abort, log};

pub(super) fn write(level: Level, message: std::fmt::Arguments<'_>) {
    if !has_colors() {
        out!("{message}");
        return;
    }
    let color = match level {
        Level::Information => "29;1m",
        Level::Warning => "33;1m",
        Level::Error => "31;1m",
        Level::Success => "32;1m",
    };
    out!("\x1b[{color}{message}\x1b[0m");
}

/// Prints a hint for the previous message. `redis-cli` has no such hints, so they go to standard error. Standard output
/// stays as scripts expect it.
pub(super) fn hint(text: &str) {
    err!("Hint: {text}");
}
