//! The errors of backups and copies. Code decides by the kind, and the user reads the text.

use shoal_client::{ClientError, io_error_text};
use shoal_protocol::ErrorCode;
use std::{fmt, io};

/// The nodes of a managed cluster announce IP addresses, while their certificate has only a host name.
const NAME_HINT: &str = "If all nodes have a certificate for one host name, give that name with --sni. \
    In a copy or a comparison, use --source-sni or --destination-sni.";

pub type Outcome<T = ()> = Result<T, Error>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The arguments are wrong, or the command cannot do what they ask.
    Refused,
    /// A password, a key or a certificate is not accepted. A new process reads them again.
    Access,
    /// A server cannot be reached, or has replied with an error. Another attempt may succeed.
    Server,
    /// A server or the storage runs, but has no time for requests now.
    Busy,
    /// The storage cannot be reached, or has replied with an error.
    Storage,
    /// The storage has no room.
    Full,
    /// The storage lacks an object.
    Missing,
    /// An object has wrong bytes.
    Damaged,
    /// Another process writes to the storage.
    Taken,
    /// A temporary file, a thread or another resource of this machine has failed.
    Local,
    /// The work is not wanted any more.
    Interrupted,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub kind: ErrorKind,
    /// The code of the server's reply, if the error is one.
    pub code: Option<ErrorCode>,
    text: String,
}

/// Returns an error of this kind, with a formatted text.
#[macro_export]
macro_rules! fail {
    ($kind:ident: $($argument:tt)*) => {
        return Err($crate::ErrorKind::$kind.error(format!($($argument)*)))
    };
}

impl ErrorKind {
    pub fn error(self, text: impl Into<String>) -> Error {
        Error { kind: self, code: None, text: text.into() }
    }
}

impl Error {
    /// Keeps the kind, and changes the text.
    #[must_use]
    pub fn reworded(self, reword: impl FnOnce(&str) -> String) -> Self {
        Self { text: reword(&self.text), ..self }
    }

    /// Whether the error is about the content of the storage, so that another attempt would fail too.
    pub fn is_loss(&self) -> bool {
        matches!(self.kind, ErrorKind::Missing | ErrorKind::Damaged)
    }

    /// Joins several errors into one, with a line for each. The result has the kind of the first error.
    pub fn join(errors: &[Self]) -> Option<Self> {
        let texts: Vec<&str> = errors.iter().map(|error| error.text.as_str()).collect();
        Some(errors.first()?.kind.error(texts.join("\n")))
    }

    /// The failure of a temporary file.
    pub fn of_spool(error: io::Error) -> Self {
        let reason = io_error_text(&error);
        ErrorKind::Local
            .error(format!("Cannot use a temporary file: {reason}. --spool chooses another directory."))
    }

    /// The error reply of a server.
    pub fn of_reply(text: &str) -> Self {
        let code = ErrorCode::of(text);
        let error = match code {
            ErrorCode::NoAuth => {
                ErrorKind::Access.error(format!("{text} --help shows how to give the password."))
            }
            ErrorCode::InvalidPassword => ErrorKind::Access.error(text),
            code if code.is_about_access() => ErrorKind::Access.error(text),
            ErrorCode::UnknownCommand | ErrorCode::UnknownArgument | ErrorCode::Unsupported => {
                ErrorKind::Refused.error(text)
            }
            ErrorCode::Busy | ErrorCode::Loading => ErrorKind::Busy.error(text),
            _ => ErrorKind::Server.error(text),
        };
        Self { code: Some(code), ..error }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl std::error::Error for Error {}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        let kind = match &error {
            ClientError::Refused(text) => return Self::of_reply(text),
            _ if error.is_timeout() => return ErrorKind::Server.error("it does not answer in time"),
            ClientError::Tls(_) => ErrorKind::Access,
            ClientError::Io(_) if error.is_wrong_name() => {
                return ErrorKind::Access.error(format!("{error}\n{NAME_HINT}"));
            }
            // A handshake of TLS fails with this kind.
            ClientError::Io(error) if error.kind() == io::ErrorKind::InvalidData => ErrorKind::Access,
            _ => ErrorKind::Server,
        };
        kind.error(error.to_string())
    }
}

impl From<shoal_manager::Error> for Error {
    fn from(error: shoal_manager::Error) -> Self {
        use shoal_manager::ErrorKind as Theirs;
        let kind = match error.kind {
            Theirs::Refused => ErrorKind::Refused,
            Theirs::Node | Theirs::Timeout => ErrorKind::Server,
            Theirs::Cancelled => ErrorKind::Interrupted,
            Theirs::File => ErrorKind::Local,
        };
        kind.error(error.to_string())
    }
}

impl From<Error> for shoal_manager::Error {
    fn from(error: Error) -> Self {
        error.text.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_keeps_its_code_in_other_words() {
        let error = Error::of_reply("ERR Command disallowed").reworded(|text| format!("it replies {text}"));
        assert_eq!(error.code, Some(ErrorCode::General));
        assert_eq!(Error::from(ClientError::Closed).code, None);
    }
}
