//! Finds the primary of a group through its Sentinels.

use shoal_client::{Address, Client, Timeouts, io_error_text, primary_of_group, wait_for};
use shoal_manager::Login;
use shoal_protocol::ErrorCode;
use shoal_protocol::address::host_and_port;
use std::time::Duration;

/// The name of the group if none is given.
const NAME_DEFAULT: &str = "mymaster";
const PORT_DEFAULT: u16 = 26_379;
/// The time limit for a connection to a Sentinel and for its reply.
const SENTINEL_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for a failover.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// A group of servers that Sentinels watch, from the options `--sentinel` and `--master-name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Group {
    /// The addresses of the Sentinels. Empty if the options name a server.
    sentinels: Vec<Address>,
    pub name: String,
}

impl Default for Group {
    fn default() -> Self {
        Self { sentinels: Vec::new(), name: NAME_DEFAULT.to_owned() }
    }
}

impl Group {
    /// Reads the addresses of the Sentinels: `host:port`, separated by commas.
    pub fn set_sentinels(&mut self, text: &str) {
        let address = |text: &str| {
            let (host, port) = host_and_port(text).unwrap_or((text, PORT_DEFAULT));
            Address::Tcp { host: host.to_owned(), port: port.into() }
        };
        self.sentinels = text.split(',').filter(|text| !text.is_empty()).map(address).collect();
    }

    pub fn is_used(&self) -> bool {
        !self.sentinels.is_empty()
    }

    /// The address of the primary, from the first Sentinel that knows it.
    /// Sentinels with a password have that of the servers.
    ///
    /// # Errors
    /// The answer of each Sentinel.
    pub fn primary(&self, login: &Login) -> Result<(String, i64), String> {
        let mut reasons = Vec::new();
        for sentinel in &self.sentinels {
            match self.ask(sentinel, login) {
                Ok(address) => return Ok(address),
                Err(reason) => reasons.push(format!("{sentinel}: {reason}")),
            }
        }
        Err(format!("No Sentinel knows the primary of {}. {}", self.name, reasons.join("; ")))
    }

    fn ask(&self, sentinel: &Address, login: &Login) -> Result<(String, i64), String> {
        let client = Client::connect(sentinel, Timeouts::all(SENTINEL_TIMEOUT));
        let mut client = client.map_err(|error| io_error_text(&error))?;
        let mut reply = primary_of_group(&mut client, &self.name);
        if let (Err(error), Some(words)) = (&reply, login.words())
            && error.code() == Some(ErrorCode::NoAuth)
        {
            client.run(&words)?;
            reply = primary_of_group(&mut client, &self.name);
        }
        let (host, port) = reply?.ok_or("this group is unknown")?;
        Ok((host, port.into()))
    }

    /// Waits until the Sentinels name a primary that accepts connections. `None` if this takes too long.
    pub fn wait_for_primary(&self, login: &Login) -> Option<(String, i64)> {
        let probe = || {
            let (host, port) = self.primary(login).ok()?;
            let address = Address::Tcp { host: host.clone(), port };
            Client::connect(&address, Timeouts::all(SENTINEL_TIMEOUT)).ok().map(|_| (host, port))
        };
        wait_for("a reachable primary", FAILOVER_TIMEOUT, probe).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read() {
        let tcp = |host: &str, port| Address::Tcp { host: host.to_owned(), port };
        let mut group = Group::default();
        assert!(!group.is_used());
        group.set_sentinels("a:1,b,[::1]:7,");
        assert_eq!(group.sentinels, [tcp("a", 1), tcp("b", 26_379), tcp("::1", 7)]);
        assert_eq!(group.name, "mymaster");
    }
}
