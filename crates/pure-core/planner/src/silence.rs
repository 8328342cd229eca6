//! The reasons why a node gives the observer no facts.

use shoal_protocol::ErrorCode;
use std::fmt;

/// The reason why a node gives no facts. Decisions use only the kind, so the text can have any wording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Silence {
    /// The cause.
    pub kind: SilenceKind,
    /// The words for the user.
    pub text: String,
}

/// The cause of a [`Silence`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SilenceKind {
    /// The process is known to have ended.
    NotRunning,
    /// The address takes no connections.
    ConnectionRefused,
    /// The network has no route to the machine.
    NoRoute,
    /// The observer's time limit has passed.
    Timeout,
    /// The address is a forwarding port, and the ordinary port of its node cannot be reached.
    ForwardingPort,
    /// The address leads to another node.
    OtherId,
    /// The node has replied with an error.
    Reply(ErrorCode),
    /// The observer could not ask, because of a failure of its own.
    NotAsked,
    /// Any other failure, such as a closed connection.
    Other,
}

impl Silence {
    /// A silence with these words for the user.
    pub fn new(kind: SilenceKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }

    /// The silence of a node that has replied with this error.
    pub fn of_reply(error: &str) -> Self {
        Self::new(SilenceKind::Reply(ErrorCode::of(error)), error)
    }

    /// The silence of a node whose process is known to have ended.
    pub fn not_running() -> Self {
        Self::new(SilenceKind::NotRunning, "not running")
    }

    /// The silence of a member whose address leads to another node.
    pub fn other_id() -> Self {
        Self::new(SilenceKind::OtherId, "A node with another id answers at its address")
    }

    /// The silence of a node that has not replied within `limit_s` seconds.
    pub fn timeout(limit_s: u64) -> Self {
        Self::new(SilenceKind::Timeout, format!("Timeout after {limit_s} s"))
    }

    /// Whether the node has refused the user, the password or a permission of the observer.
    pub fn is_login_error(&self) -> bool {
        matches!(self.kind, SilenceKind::Reply(code) if code.is_about_access())
    }

    /// Whether the node has sent an error that shows a running server. Other errors can come from any program
    /// at that address.
    pub fn shows_life(&self) -> bool {
        use ErrorCode::{Busy, Denied, Loading, Misconf, TooManyClients};
        self.is_login_error()
            || matches!(self.kind, SilenceKind::Reply(Busy | Loading | Denied | Misconf | TooManyClients))
    }

    /// The behaviour of the node, as the end of a sentence about it.
    pub fn fault(&self) -> &'static str {
        if self.kind == SilenceKind::Reply(ErrorCode::NoPerm) {
            "refuses a command"
        } else if self.is_login_error() {
            "refuses the login"
        } else if self.shows_life() {
            "refuses requests"
        } else {
            "does not answer"
        }
    }
}

/// A reason without a known cause.
impl From<String> for Silence {
    fn from(text: String) -> Self {
        Self::new(SilenceKind::Other, text)
    }
}

impl fmt::Display for Silence {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}
