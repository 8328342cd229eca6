//! Why a request got no usable reply.

use shoal_protocol::ErrorCode;
use shoal_protocol::value::DecodeError;
use shoal_tls::Refusal;
use std::fmt;
use std::io;

const LOOKUP_FAILED: &str = "failed to lookup address information: ";

/// The reason why a request failed.
#[derive(Debug)]
pub enum ClientError {
    /// An I/O error of the socket.
    Io(io::Error),
    /// The server closed the connection.
    Closed,
    /// TLS has ended the connection after the handshake, with this reason.
    Tls(String),
    /// The server sent data that is not valid RESP.
    Protocol(DecodeError),
    /// The server sent an error reply.
    Refused(String),
    /// The server sent a reply of a type that the caller cannot use.
    UnexpectedReply,
}

impl fmt::Display for ClientError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => formatter.write_str(&io_error_text(error)),
            Self::Closed => formatter.write_str("Server closed the connection"),
            Self::Protocol(error) => error.fmt(formatter),
            Self::Tls(text) | Self::Refused(text) => formatter.write_str(text),
            Self::UnexpectedReply => formatter.write_str("a reply of an unexpected type"),
        }
    }
}

impl std::error::Error for ClientError {}

impl From<io::Error> for ClientError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<ClientError> for String {
    fn from(error: ClientError) -> Self {
        error.to_string()
    }
}

impl ClientError {
    /// The kind of the server's error reply, or `None` if the request has failed in another way.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(text) => Some(ErrorCode::of(text)),
            _ => None,
        }
    }

    /// Whether the time limit for a reply has passed. The reply can still arrive.
    pub fn is_timeout(&self) -> bool {
        matches!(self, Self::Io(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut))
    }

    /// Whether the server's certificate is trusted, but names another host.
    pub fn is_wrong_name(&self) -> bool {
        matches!(self, Self::Io(error) if Refusal::of(error) == Some(Refusal::WrongName))
    }

    /// The reason why TLS has refused the connection. After its handshake, only the server can refuse it.
    pub fn tls_refusal(&self) -> Option<Refusal> {
        match self {
            Self::Io(error) => Refusal::of(error),
            Self::Tls(_) => Some(Refusal::OwnCertificate),
            _ => None,
        }
    }

    /// Whether the name of the host has no address. The standard library has no kind for that error.
    pub fn is_unknown_host(&self) -> bool {
        matches!(self, Self::Io(error) if error.to_string().starts_with(LOOKUP_FAILED))
    }

    /// Whether the peer has closed the connection, so that a new connection may help.
    pub fn is_disconnect(&self) -> bool {
        match self {
            Self::Closed | Self::Tls(_) => true,
            Self::Io(error) => {
                matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
            }
            Self::Protocol(_) | Self::Refused(_) | Self::UnexpectedReply => false,
        }
    }
}

/// The text of an I/O error as C programs print it, without Rust's remark on its number.
pub fn io_error_text(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.strip_prefix(LOOKUP_FAILED).unwrap_or(&text);
    match text.find(" (os error ") {
        Some(end) => text[..end].to_owned(),
        None => text.to_owned(),
    }
}
