//! The arguments that all commands share.

use crate::access::Access;
use crate::control::Control;
use crate::error::{Outcome, fail};
use crate::node::parse_address;
use crate::operator::Operator;
use shoal_client::Address;
use std::fmt;

/// The surroundings of one command.
#[derive(Clone, Default)]
pub struct Context {
    pub access: Access,
    pub operator: Operator,
    pub control: Control,
}

/// The node at which a command finds its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub(crate) host: String,
    pub(crate) port: i64,
}

impl Context {
    pub fn new(access: Access, operator: Operator) -> Self {
        Self { access, operator, control: Control::default() }
    }

    /// The same context without messages.
    pub(crate) fn silent(&self) -> Self {
        Self { operator: Operator::default(), ..self.clone() }
    }
}

impl Entry {
    /// # Errors
    /// The host is empty, or the port is 0.
    pub fn new(host: &str, port: i64) -> Outcome<Self> {
        if host.is_empty() || port == 0 {
            fail!(
                "[ERR] Invalid arguments: you need to pass either a valid address (ie. 120.0.0.1:7000) or space \
                 separated IP and port (ie. 120.0.0.1 7000)"
            );
        }
        Ok(Self { host: host.to_owned(), port })
    }

    /// # Errors
    /// The text is not `host:port`.
    pub fn parse(address: &str) -> Outcome<Self> {
        let (host, port, _) = parse_address(address).unwrap_or_default();
        Self::new(&host, port)
    }

    pub(crate) fn address(&self) -> Address {
        Address::Tcp { host: self.host.clone(), port: self.port }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.host, self.port)
    }
}
