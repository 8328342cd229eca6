//! Tells one cluster, group or server from another. An address cannot do that, because addresses are reused.

use serde::{Deserialize, Serialize};
use shoal_formats::crc64::crc64;
use shoal_protocol::cluster_nodes::parse_address;
use shoal_protocol::info::{info_count, info_field};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The digests of facts about a source. Its servers change one at a time, so one common fact shows the same
/// source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Fingerprint {
    facts: BTreeSet<u64>,
    /// The ID of the stream from which that of a server has branched off, and the offset of that. It is not
    /// stored, because the server of that stream may still run.
    #[serde(skip)]
    parent: Option<(String, u64)>,
}

impl Fingerprint {
    /// A fork keeps the IDs of its nodes, but has another name and other addresses.
    pub fn add_node(&mut self, id: &str, address: &str, cluster_name: &str) {
        self.add_id(&format!("{id} at {address}"));
        self.add_id(&format!("{id} of {cluster_name}"));
    }

    /// A loopback address means another server on each machine.
    pub fn add_server(&mut self, address: &str) {
        let (host, ..) = parse_address(address).unwrap_or_default();
        let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let system = rustix::system::uname();
        let machine = if is_local { system.nodename() } else { c"" };
        self.add_id(&format!("{address} on {}", machine.to_string_lossy()));
    }

    /// An ID of zeros means none.
    pub fn add_id(&mut self, id: &str) {
        if id.bytes().any(|byte| byte != b'0') {
            self.facts.insert(crc64(id.as_bytes()));
        }
    }

    /// Reads the INFO of a server.
    pub fn add_stream(&mut self, info: &str) {
        let id = |name| info_field(info, name).unwrap_or_default().trim();
        self.add_id(id("master_replid"));
        self.parent = Some((id("master_replid2").to_owned(), info_count(info, "second_repl_offset")));
    }

    /// Whether `later` shows the same source, or its successor.
    pub fn matches(&self, later: &Self) -> bool {
        !self.facts.is_disjoint(&later.facts)
            || later.parent.as_ref().is_some_and(|(id, _)| self.facts.contains(&crc64(id.as_bytes())))
    }

    /// Whether both are stored in the same form.
    pub fn has_same_facts(&self, other: &Self) -> bool {
        self.facts == other.facts
    }

    /// The ID of the stream from which that of the server has branched off, and the offset of the branch.
    pub fn parent(&self) -> Option<(&str, u64)> {
        self.parent.as_ref().map(|(id, offset)| (id.as_str(), *offset))
    }

    /// The fingerprint of a server that does not count as the successor of another one.
    #[must_use]
    pub fn without_parent(&self) -> Self {
        Self { facts: self.facts.clone(), parent: None }
    }
}
