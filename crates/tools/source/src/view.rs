//! The primaries of a source, as one of its servers sees them. This module only interprets replies, and
//! [`crate::servers`] asks for them.

use crate::election::Election;
use crate::{Fingerprint, Outcome, fail};
use serde::{Deserialize, Serialize};
use shoal_client::Address;
use shoal_protocol::SlotRanges;
use shoal_protocol::cluster_nodes::Node;
use shoal_protocol::value::Value;
use std::collections::BTreeMap;

/// The number of refused views after which a view of other servers, or with an older epoch, counts. The
/// cluster may be a new one.
const DOUBTED_VIEWS_MAX: usize = 40;
/// The flags with which a Sentinel shows a server that is down, or a primary that it replaces.
const DOUBTING_FLAGS: [&str; 3] = ["s_down", "o_down", "failover_in_progress"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Primary {
    pub address: Address,
    /// `None` outside a cluster.
    pub slots: Option<SlotRanges>,
    pub node_id: Option<String>,
    /// A tool must [await its end](Election::require_end) before it reads or judges this primary.
    pub election: Election,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceView {
    pub primaries: Vec<Primary>,
    /// The servers without slots that the cluster or the Sentinel knows, also the failed ones.
    pub reserves: Vec<Address>,
    /// The slots without an owner.
    pub unserved: SlotRanges,
    /// The addresses of failed primaries with slots.
    pub failed: Vec<String>,
    pub settings: Option<Settings>,
    pub is_proxy: bool,
    /// The server of the user is a replica outside a cluster.
    pub is_replica: bool,
    /// It also lacks the link to its primary.
    pub is_cut_off: bool,
    pub fingerprint: Fingerprint,
    /// The node that has answered, if it belongs to a cluster.
    pub node: Option<Address>,
    pub(crate) epoch: u64,
}

/// The shared settings of a cluster. A backup stores them in this form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Names and values.
    pub directives: BTreeMap<String, String>,
    /// The lines of ACL LIST.
    pub users: Vec<String>,
}

/// The answer of one server to a survey.
pub struct Answer {
    pub view: SourceView,
    /// The other servers that can answer.
    pub peers: Vec<Address>,
}

/// The server that has sent a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    NamedByUser,
    /// An earlier answer has named it.
    Peer,
}

/// Refuses the views of servers that were cut off, or that now belong to another source.
#[derive(Debug, Default)]
pub struct ViewFilter {
    /// The fingerprint and the epoch of the last accepted view.
    fingerprint: Option<Fingerprint>,
    epoch: u64,
    doubted_views: usize,
}

impl Primary {
    /// A primary outside a cluster.
    pub fn alone(address: Address) -> Self {
        Self { address, slots: None, node_id: None, election: Election::default() }
    }
}

impl Answer {
    /// Interprets the reply to CLUSTER NODES of the node at `own_address`. The view lacks the shared
    /// settings.
    ///
    /// # Errors
    /// No node has slots.
    pub fn of_cluster(nodes: &[Node], own_address: &Address, cluster_name: &str) -> Outcome<Self> {
        // A node learns its own address from the others.
        let address_of = |node: &Node| {
            if node.host.is_empty() {
                own_address.clone()
            } else {
                Address::Tcp { host: node.host.clone(), port: node.port }
            }
        };
        let has_address =
            |node: &&Node| node.has_flag("myself") || !node.host.is_empty() && !node.has_flag("handshake");
        let is_alive = |node: &&Node| has_address(node) && !node.has_flag("fail");
        let primaries = || nodes.iter().filter(|node| !node.is_replica());
        let slots_of = |node: &Node| SlotRanges::from_iter(node.slots.iter().copied());
        let candidates_of = |primary: &Node| {
            let replicas = nodes.iter().filter(|node| node.primary_id.as_ref() == Some(&primary.id));
            replicas.filter(|node| is_alive(node) && !node.has_flag("fail?")).map(address_of).collect()
        };
        let primary = |node: &Node| Primary {
            address: address_of(node),
            slots: Some(slots_of(node)),
            node_id: Some(node.id.clone()),
            election: Election { candidates: candidates_of(node), is_under_way: false },
        };
        let mut served = SlotRanges::default();
        primaries().for_each(|node| served.add(&slots_of(node)));
        if served.is_empty() {
            fail!(Server: "its cluster has no slots yet.");
        }
        let mut fingerprint = Fingerprint::default();
        for node in nodes.iter().filter(has_address) {
            fingerprint.add_node(&node.id, &node.address(), cluster_name);
        }
        let view = SourceView {
            fingerprint,
            primaries: primaries().filter(is_alive).map(primary).collect(),
            reserves: nodes
                .iter()
                .filter(|node| has_address(node) && node.slots.is_empty())
                .map(address_of)
                .collect(),
            unserved: SlotRanges::all().minus(&served),
            failed: primaries()
                .filter(|node| !is_alive(node) && !node.slots.is_empty())
                .map(Node::address)
                .collect(),
            node: Some(own_address.clone()),
            epoch: nodes.iter().map(|node| node.epoch).max().unwrap_or(0),
            ..SourceView::default()
        };
        Ok(Self { view, peers: nodes.iter().filter(is_alive).map(address_of).collect() })
    }

    /// Interprets the replies to SENTINEL MASTER, SENTINEL SENTINELS and SENTINEL REPLICAS for one group.
    pub fn of_group(name: &str, primary: &Value, sentinels: &Value, replicas: &Value) -> Self {
        let text = |server: &Value, field| Some(server.field(field)?.as_text()?.into_owned());
        let address_of = |server: &Value| tcp_address(&text(server, "ip")?, &text(server, "port")?);
        let sentinels = sentinels.as_elements().unwrap_or_default();
        // Redis lists a backup or a copy as a replica with the port 0.
        let has_port = |server: &&Value| text(server, "port").is_some_and(|port| port != "0");
        let replicas = || replicas.as_elements().into_iter().flatten().filter(has_port);
        let reserves = Vec::from_iter(replicas().filter_map(address_of));
        let is_doubted = |server: &Value| {
            let flags = text(server, "flags").unwrap_or_default();
            flags.split(',').any(|flag| DOUBTING_FLAGS.contains(&flag))
        };
        let election = Election {
            candidates: replicas().filter(|replica| !is_doubted(replica)).filter_map(address_of).collect(),
            is_under_way: is_doubted(primary),
        };
        let mut fingerprint = Fingerprint::default();
        for server in reserves.iter().chain(&address_of(primary)) {
            fingerprint.add_server(&server.to_string());
        }
        for id in sentinels.iter().filter_map(|sentinel| text(sentinel, "runid")) {
            fingerprint.add_id(&format!("{id} watches {name}"));
        }
        let epoch: u64 = text(primary, "config-epoch").and_then(|epoch| epoch.parse().ok()).unwrap_or(0);
        // The leader of a failover shows the new epoch with the old address, until all replicas follow.
        let is_ahead = text(primary, "failover-state").is_some_and(|state| state == "reconf_slaves");
        let view = SourceView {
            fingerprint,
            primaries: Vec::from_iter(
                address_of(primary).map(|address| Primary { election, ..Primary::alone(address) }),
            ),
            reserves,
            epoch: epoch.saturating_sub(is_ahead.into()),
            ..SourceView::default()
        };
        Self { view, peers: sentinels.iter().filter_map(address_of).collect() }
    }
}

impl ViewFilter {
    /// With a fingerprint, the first view must already belong to that source.
    pub fn new(fingerprint: Option<Fingerprint>) -> Self {
        Self { fingerprint, ..Self::default() }
    }

    /// The fingerprint of the last accepted view.
    pub fn fingerprint(&self) -> Option<&Fingerprint> {
        self.fingerprint.as_ref()
    }

    /// `known_servers` is the number of servers that are asked in turn. Only the user's address can lead to
    /// a new cluster, and only while the old cluster is silent.
    ///
    /// # Errors
    /// The view must not be used.
    pub fn accept(&mut self, view: &SourceView, sender: Sender, known_servers: usize) -> Outcome {
        if let Some(fingerprint) = &self.fingerprint {
            self.doubted_views = self.doubted_views.saturating_add(1);
            let has_waited = self.doubted_views > DOUBTED_VIEWS_MAX.max(known_servers);
            let may_differ = has_waited && sender == Sender::NamedByUser;
            if !fingerprint.matches(&view.fingerprint) && !may_differ {
                fail!(Server: "it belongs to another cluster or group now.");
            }
            if view.epoch < self.epoch && !has_waited {
                fail!(Server: "it has an old view of the cluster.");
            }
        }
        *self = Self { fingerprint: Some(view.fingerprint.clone()), epoch: view.epoch, doubted_views: 0 };
        Ok(())
    }
}

pub(crate) fn tcp_address(host: &str, port: &str) -> Option<Address> {
    Some(Address::Tcp { host: host.to_owned(), port: port.parse().ok()? })
}
