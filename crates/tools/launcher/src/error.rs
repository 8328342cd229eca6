//! The errors of the launcher.

use std::{fmt, io};

pub(crate) type Outcome<T = ()> = Result<T, Error>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    /// The options are wrong, or do not fit the directory or the machine.
    Refused,
    File,
    /// A process does not start or does not stop.
    Process,
    /// A node has replied with an error, or the nodes have not reached a state in time.
    Cluster,
    /// A stop signal has arrived.
    Interrupted,
}

/// The reason why a command has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Error {
    pub kind: ErrorKind,
    /// Tells the user what has failed, and what to do about it.
    pub text: String,
}

/// Creates an error with a formatted text. The kind is `Refused`, unless another precedes the text.
macro_rules! error {
    ($kind:ident, $($text:tt)*) => {
        $crate::error::Error { kind: $crate::error::ErrorKind::$kind, text: format!($($text)*) }
    };
    ($($text:tt)*) => { $crate::error::error!(Refused, $($text)*) };
}

/// Returns such an error from the function.
macro_rules! fail {
    ($($argument:tt)*) => { return Err($crate::error::error!($($argument)*)) };
}
pub(crate) use {error, fail};

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

pub(crate) trait OrFail<T> {
    /// Turns the error of a file into one with the text `what: error`.
    fn or_fail(self, what: impl fmt::Display) -> Outcome<T>;
}

impl<T> OrFail<T> for io::Result<T> {
    fn or_fail(self, what: impl fmt::Display) -> Outcome<T> {
        self.map_err(|error| error!(File, "{what}: {error}"))
    }
}
