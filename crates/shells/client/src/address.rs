//! Where a server is, and how long a client waits for it.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// A host name or IP address, and a port. The port comes from the user and can be out of range.
    /// Then connecting fails.
    Tcp { host: String, port: i64 },
    /// A socket in the file system.
    Unix(PathBuf),
}

impl Address {
    /// The address of a server on this machine.
    pub fn local(port: u16) -> Self {
        Self::Tcp { host: "127.0.0.1".to_owned(), port: port.into() }
    }
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Self {
        Self::Tcp { host: address.ip().to_string(), port: address.port().into() }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp { host, port } => write!(formatter, "{host}:{port}"),
            Self::Unix(path) => write!(formatter, "{}", path.display()),
        }
    }
}

/// The time limits of a connection. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timeouts {
    /// The limit for connecting to one IP address. A host name can have several.
    pub connect: Option<Duration>,
    /// The limit for each read. A reply that arrives in parts may take longer.
    pub reply: Option<Duration>,
}

impl Timeouts {
    /// No limits, for a user who can interrupt the program.
    pub const NONE: Self = Self { connect: None, reply: None };

    /// The same limit for connecting and for replies.
    pub const fn all(limit: Duration) -> Self {
        Self { connect: Some(limit), reply: Some(limit) }
    }
}
