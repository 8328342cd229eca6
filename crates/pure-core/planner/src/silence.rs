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
    /// The name of the host has no address.
    UnknownHost,
    /// The port has taken part in a TLS handshake, and the observer uses no TLS.
    NeedsTls,
    /// The port has answered without TLS, and the observer uses TLS.
    LacksTls,
    /// The observer does not trust the certificate of the node.
    Untrusted,
    /// That certificate names another host.
    WrongName,
    /// That certificate has expired, or is not valid yet.
    Outdated,
    /// The node does not accept the observer's certificate, or demands one.
    OwnCertificate,
    /// The program at that address does not speak the protocol.
    OtherProgram,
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
        use ErrorCode::{Busy, Denied, Loading, Misconf, TooManyClients, UnknownCommand};
        self.is_login_error()
            || self.is_tls_error()
            || matches!(
                self.kind,
                SilenceKind::Reply(Busy | Loading | Denied | Misconf | TooManyClients | UnknownCommand)
            )
    }

    /// Whether the node and the observer disagree about TLS or a certificate.
    pub fn is_tls_error(&self) -> bool {
        use SilenceKind::{LacksTls, NeedsTls, Outdated, OwnCertificate, Untrusted, WrongName};
        matches!(self.kind, LacksTls | NeedsTls | Outdated | OwnCertificate | Untrusted | WrongName)
    }

    /// The advice for this cause, for an observer with the options of `shoal status ADDRESS`.
    pub fn advice(&self) -> &'static str {
        crate::verdict::remedy(self)
    }

    /// The behaviour of the node, as the end of a sentence about it.
    pub fn fault(&self) -> &'static str {
        if matches!(self.kind, SilenceKind::Reply(ErrorCode::NoPerm | ErrorCode::UnknownCommand)) {
            "refuses a command"
        } else if self.is_tls_error() {
            "cannot be asked"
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
