//! The errors of the launcher.

use std::{fmt, io};

pub(crate) type Outcome<T = ()> = Result<T, Error>;

/// The reason why a command has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Error {
    /// The cause is a stop signal.
    pub is_interrupted: bool,
    /// Tells the user what has failed, and what to do about it.
    pub text: String,
}

/// Creates an error with a formatted text.
macro_rules! error {
    ($($text:tt)*) => { $crate::error::Error { is_interrupted: false, text: format!($($text)*) } };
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
        self.map_err(|error| error!("{what}: {error}"))
    }
}
