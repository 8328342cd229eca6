//! The errors of requests that violate the protocol.

use std::fmt;

/// An error in the input. The connection cannot continue after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolError {
    InlineTooLong,
    /// A quote is not closed.
    UnbalancedQuotes,
    CountLineTooLong,
    /// The number of arguments is not a number, or is out of range.
    InvalidCount,
    /// There are too many arguments before authentication.
    UnauthenticatedCount,
    LengthLineTooLong,
    /// An argument does not begin with `$`.
    ExpectedDollar(u8),
    /// The length of an argument is not a number, or is out of range.
    InvalidLength,
    /// An argument is too long before authentication.
    UnauthenticatedLength,
    /// The pending bytes exceed `client-query-buffer-limit`. The connection is closed after an error.
    BufferLimit,
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::InlineTooLong => "too big inline request",
            Self::UnbalancedQuotes => "unbalanced quotes in request",
            Self::CountLineTooLong => "too big mbulk count string",
            Self::InvalidCount => "invalid multibulk length",
            Self::UnauthenticatedCount => "unauthenticated multibulk length",
            Self::LengthLineTooLong => "too big bulk count string",
            Self::ExpectedDollar(byte) => {
                return write!(formatter, "Protocol error: expected '$', got '{}'", char::from(*byte));
            }
            Self::InvalidLength => "invalid bulk length",
            Self::UnauthenticatedLength => "unauthenticated bulk length",
            Self::BufferLimit => "query buffer limit exceeded",
        };
        write!(formatter, "Protocol error: {text}")
    }
}

impl std::error::Error for ProtocolError {}
