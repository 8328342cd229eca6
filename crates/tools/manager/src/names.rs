//! The names of nodes on the command line. A name is an id, the beginning of an id, or an address.

use crate::client::Cluster;
use crate::error::{Error, ErrorKind, Outcome, fail};
use crate::node::{Node, parse_address};
use std::net::IpAddr;

/// The shortest beginning of an id that names a node. A port is shorter.
const SHORT_ID_MIN: usize = 6;
/// The advice after a name that no node has.
pub(crate) const ADVICE: &str =
    "Name a node by its id, by at least 6 characters of it, or by host:port. `--cluster check` shows them.";

impl Cluster {
    /// Returns the id of the node with this name, which may be unreachable.
    /// An unknown name is returned unchanged.
    ///
    /// # Errors
    /// Several nodes have this name.
    pub(crate) fn id_of(&self, name: &str) -> Outcome<String> {
        let nodes = self.members.iter().map(|member| &member.node).chain(&self.unreachable);
        match nodes.filter(|node| is_named(node, name)).collect::<Vec<_>>()[..] {
            [] => Ok(name.to_owned()),
            [node] => Ok(node.id.clone()),
            ref several => {
                let ids: Vec<&str> = several.iter().map(|node| node.id.as_str()).collect();
                fail!("*** '{name}' names several nodes. Give the whole id: {}.", ids.join(" or "))
            }
        }
    }

    /// Finds the member with this name.
    ///
    /// # Errors
    /// Several nodes have this name, or the node cannot be reached.
    pub(crate) fn find_member(&self, name: &str) -> Outcome<Option<usize>> {
        let id = self.id_of(name)?;
        self.refuse_unreachable(&id)?;
        Ok(self.members.iter().position(|member| member.node.id == id))
    }

    /// Finds the primary with this name. A node that cannot be reached is not found.
    ///
    /// # Errors
    /// Several nodes have this name.
    pub(crate) fn find_primary(&self, name: &str) -> Outcome<Option<usize>> {
        let id = self.id_of(name)?;
        Ok(self.members.iter().position(|member| member.node.id == id && !member.node.is_replica()))
    }

    /// Makes sure that a name which no node has does not mean one of them.
    ///
    /// # Errors
    /// The name is too short for an id, or it has a host name where the cluster has an IP address.
    pub(crate) fn refuse_near_name(&self, name: &str) -> Outcome<()> {
        let is_ip = |host: &str| host.parse::<IpAddr>().is_ok();
        let may_mean = |node: &&Node| match parse_address(name) {
            Some((host, port, _)) => node.port == port && !is_ip(&host) && is_ip(&node.host),
            None => node.id.starts_with(&name.to_ascii_lowercase()),
        };
        match self.members.iter().map(|member| &member.node).chain(&self.unreachable).find(may_mean) {
            Some(node) => {
                fail!("[ERR] '{name}' may mean the node {} ({}). {ADVICE}", node.address(), node.id)
            }
            None => Ok(()),
        }
    }
}

/// The error about a name that no node has.
pub(crate) fn unknown_name(text: String) -> Error {
    Error::in_output(ErrorKind::Refused, text).with_hint(ADVICE)
}

pub(crate) fn is_named(node: &Node, name: &str) -> bool {
    match parse_address(name) {
        Some((host, port, _)) => {
            !host.is_empty() && node.host.eq_ignore_ascii_case(&host) && node.port == port
        }
        None => {
            name.len() >= SHORT_ID_MIN.min(node.id.len())
                && node.id.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_their_beginnings_and_addresses_are_names() {
        let id = "30001fe3c0ad2b1a5c4e6f7081920a3b4c5d6e7f";
        let node = Node { id: id.to_owned(), ..Node::at("::1", 30001) };
        for name in [id, &id.to_uppercase(), "30001f", "::1:30001", "[::1]:30001", "::1:30001@40001"] {
            assert!(is_named(&node, name), "{name}");
        }
        for name in ["", "30001", "30001e", "::1:3000", "::2:30001", ":30001", &format!("{id}0")] {
            assert!(!is_named(&node, name), "{name}");
        }
    }
}
