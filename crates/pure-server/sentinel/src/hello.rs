//! The messages with which Sentinels find each other and spread the address of the master.
//!
//! ```text
//! 10.0.0.5,26379,<ID of the sender>,7,mymaster,10.0.0.1,6379,6
//! │        │                        │ │        │        │    └ epoch of this configuration
//! │        │                        │ │        └────────┴ address of the master
//! └────────┴ address of the sender  │ └ name of the master
//!                                   └ current epoch
//! ```

use crate::common::Common;
use crate::group::{Group, Peer};
use crate::interface::Address;
use crate::links::LinkKey;
use std::fmt;

/// The channel of these messages on all servers.
pub const CHANNEL: &str = "__sentinel__:hello";

/// The maximum number of other Sentinels of a group.
/// Further ones are ignored, because anyone can publish messages.
pub(crate) const PEERS_MAX: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub sender: Address,
    pub id: String,
    pub epoch: u64,
    pub group: String,
    pub master: Address,
    pub config_epoch: u64,
}

impl fmt::Display for Hello {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sender, id, epoch, group, master, config_epoch } = self;
        write!(formatter, "{},{},{id},{epoch},{group},", sender.host, sender.port)?;
        write!(formatter, "{},{},{config_epoch}", master.host, master.port)
    }
}

impl Hello {
    /// The message of this Sentinel about a group. `local_ip` is its address on the connection.
    pub(crate) fn about(group: &Group, common: &Common, local_ip: &str) -> Self {
        let settings = &common.settings;
        let host = if settings.announce_ip.is_empty() { local_ip } else { &settings.announce_ip };
        let port = if settings.announce_port == 0 { settings.port } else { settings.announce_port };
        Self {
            sender: Address::new(host, port),
            id: settings.id.clone(),
            epoch: common.epoch,
            group: group.name.clone(),
            master: common.shown(&group.current_address()),
            config_epoch: group.config_epoch,
        }
    }

    /// Reads a message. Returns `None` if it is malformed.
    pub fn read(text: &[u8]) -> Option<Self> {
        let fields: Vec<&str> = std::str::from_utf8(text).ok()?.split(',').collect();
        let [host, port, id, epoch, group, master_host, master_port, config_epoch] = fields.as_slice() else {
            return None;
        };
        let address = |host: &str, port: &str| -> Option<Address> {
            let is_valid = !host.is_empty() && !host.contains(char::is_whitespace);
            is_valid.then_some(Address::new(host, port.parse().ok()?))
        };
        Some(Self {
            sender: address(host, port)?,
            id: crate::info::is_id(id).then(|| (*id).to_owned())?,
            epoch: epoch.parse().ok()?,
            group: (*group).to_owned(),
            master: address(master_host, master_port)?,
            config_epoch: config_epoch.parse().ok()?,
        })
    }
}

impl Group {
    /// Adds another Sentinel, which has been heard now.
    pub fn add_peer(&mut self, common: &mut Common, id: String, address: Address, link: Option<LinkKey>) {
        let now = common.now.monotonic;
        let link = link.unwrap_or_else(|| common.links.add(now, address.clone(), false));
        self.peers.insert(id, Peer { address, link, heard_at: now, ..Peer::default() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_read_and_written() {
        let id = "14d4581171ef93c9a1ecb809f70b8d01a7df6b3e";
        let text = format!("127.0.0.1,23111,{id},4,mymaster,::1,23110,3");
        let hello = Hello::read(text.as_bytes()).expect("the message is valid");
        assert_eq!((hello.sender.port, &*hello.group, &*hello.master.host), (23111, "mymaster", "::1"));
        assert_eq!(hello.to_string(), text);
        for damaged in [
            text.replace("23111", "70000"),
            text.replace(id, "short"),
            text.replace(",3", ""),
            format!("{text},"),
            text.replace("127.0.0.1", ""),
            text.replace(",4,", ",-4,"),
        ] {
            assert_eq!(Hello::read(damaged.as_bytes()), None, "{damaged}");
        }
        assert_eq!(Hello::read(b"\xff"), None);
    }
}
