//! Ends the program early with an exit code.

use shoal_client::{ClientError, io_error_text};
use std::{fmt, io};

/// A request to end the program with this exit code. All messages have been printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit(pub i32);

/// A step that may end the program.
pub type Outcome<T = ()> = Result<T, Exit>;

/// Prints to standard error and ends the program with code 1.
#[macro_export]
macro_rules! fail {
    ($($argument:tt)*) => {{
        $crate::err!($($argument)*);
        return Err($crate::exit::Exit(1))
    }};
}
pub use crate::fail;

/// The text of `redis-cli` for a broken connection, with the reason if TLS has ended it.
pub fn broken(error: &ClientError) -> String {
    match error {
        ClientError::Tls(reason) => format!("\nI/O error: {reason}"),
        _ => "\nI/O error".to_owned(),
    }
}

/// Ends the program after an I/O error.
pub trait OrFail<T> {
    /// Like [`fail`], with the text `what: error`.
    fn or_fail(self, what: impl fmt::Display) -> Outcome<T>;
}

impl<T> OrFail<T> for io::Result<T> {
    fn or_fail(self, what: impl fmt::Display) -> Outcome<T> {
        self.or_else(|error| fail!("{what}: {}", io_error_text(&error)))
    }
}
