//! The errors of the manager.

use crate::operator::{Level, Operator};
use shoal_client::io_error_text;
use shoal_planner::Silence;
use std::{fmt, io};

pub type Outcome<T = ()> = Result<T, Error>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The arguments are wrong, or the state of the cluster does not allow the command.
    Refused,
    /// A node cannot be reached, or has replied with an error.
    Node,
    /// The nodes have not reached a state in time.
    Timeout,
    Cancelled,
    File,
}

/// The reason why a command has ended early.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Error {
    pub kind: ErrorKind,
    /// The message as `redis-cli` prints it, without the line end.
    pub(crate) text: String,
    hints: Vec<String>,
    /// The level of the message. `None` if the operator knows the reason already.
    level: Option<Level>,
    /// The failure of a node behind the message, if callers need to know it.
    pub(crate) cause: Option<Cause>,
}

/// The failure of a node that has ended a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The connection could not be opened.
    NoConnection(Silence),
    /// The node has replied with an error.
    Reply(Silence),
    /// The port belongs to a server without cluster mode, to a proxy, or is a forwarding port.
    NotANode,
}

/// Returns an error that is shown beside the output. The kind is `Refused`, unless another precedes the text.
macro_rules! fail {
    ($kind:ident: $($argument:tt)*) => {
        return Err($crate::error::Error::new($crate::error::ErrorKind::$kind, format!($($argument)*)))
    };
    ($($argument:tt)*) => { $crate::error::fail!(Refused: $($argument)*) };
}

/// Like [`fail`], for the errors that `redis-cli` prints as a part of its output.
macro_rules! abort {
    ($kind:ident: $($argument:tt)*) => {
        return Err($crate::error::Error::in_output($crate::error::ErrorKind::$kind, format!($($argument)*)))
    };
    ($($argument:tt)*) => { $crate::error::abort!(Refused: $($argument)*) };
}
pub(crate) use {abort, fail};

impl Error {
    pub(crate) fn new(kind: ErrorKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into(), hints: Vec::new(), level: Some(Level::Aside), cause: None }
    }

    pub(crate) fn in_output(kind: ErrorKind, text: impl Into<String>) -> Self {
        Self::new(kind, text).at(Some(Level::Error))
    }

    pub(crate) fn at(self, level: Option<Level>) -> Self {
        Self { level, ..self }
    }

    pub(crate) fn caused_by(self, cause: Cause) -> Self {
        Self { cause: Some(cause), ..self }
    }

    pub(crate) fn with_hint<'a>(mut self, hint: impl Into<Option<&'a str>>) -> Self {
        self.hints.extend(hint.into().map(str::to_owned));
        self
    }

    /// Shows the error and its hints to the operator, unless that has happened.
    pub fn report(&self, operator: &Operator) {
        if let Some(level) = self.level {
            operator.say(level, format_args!("{}\n", self.text));
            self.hints.iter().for_each(|hint| operator.hint(hint));
        }
    }

    /// Reports the error now, because further messages follow before the command ends.
    pub(crate) fn reported(self, operator: &Operator) -> Self {
        self.report(operator);
        self.at(None)
    }
}

/// The message without the marks of `redis-cli`, and one line per hint.
impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .write_str(self.text.trim_start_matches("[ERR]").trim_start_matches([' ', '*', '>', '\n']))?;
        self.hints.iter().try_for_each(|hint| write!(formatter, "\nHint: {hint}"))
    }
}

impl std::error::Error for Error {}

impl From<String> for Error {
    fn from(text: String) -> Self {
        Self::new(ErrorKind::Refused, text)
    }
}

impl From<Error> for String {
    fn from(error: Error) -> Self {
        error.to_string()
    }
}

pub(crate) trait OrFail<T> {
    /// Turns the error of a file into one with the text `what: error`.
    fn or_fail(self, what: impl fmt::Display) -> Outcome<T>;
}

impl<T> OrFail<T> for io::Result<T> {
    fn or_fail(self, what: impl fmt::Display) -> Outcome<T> {
        self.or_else(|error| fail!(File: "{what}: {}", io_error_text(&error)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operator::{Manner, Transcript};

    #[test]
    fn an_error_is_reported_once_and_keeps_its_text() {
        let error = Error::in_output(ErrorKind::Node, "[ERR] It fails.").with_hint("Try again.");
        let (error, transcript) = Transcript::of(Manner::default(), |operator| {
            let error = error.reported(&operator);
            error.report(&operator);
            error
        });
        assert_eq!(transcript.text, "[ERR] It fails.\nHint: Try again.\n");
        assert_eq!(error.to_string(), "It fails.\nHint: Try again.");
    }
}
