//! The nodes that get forwarded requests: their addresses, and the beginning of each connection to them.

use crate::requests::{encoded, login};
use crate::surroundings::Base;
use shoal_cluster::view::{NodeFacts, NodeKey, SlotOwners};
use shoal_cluster::{ClientNetwork, ClusterView, EndpointKind, NodeFlags};
use shoal_config::Config;
use shoal_server_core::LINK_NAME;
use shoal_upstream::layout::{Address, Layout, ReadPolicy, ServersConfig, ShardsConfig};
use shoal_upstream::{HOLD_LIMIT_MS, LinkDialect, NamedShard, Settings, Task, View};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of failures in a row after which a node gets only one PING in [`RETRY_MS`].
const FAILURE_LIMIT: u32 = 3;
const RETRY_MS: u64 = 250;
const NO_NODE: &str = "no node serves the slot of this request";

/// The state of the cluster that the upstream has.
#[derive(Default)]
pub(super) struct Peers {
    version: Option<u64>,
    owners: Option<Arc<SlotOwners>>,
    /// Those of the nodes with slots.
    addresses: BTreeMap<NodeKey, (String, u16)>,
    /// The first and the last slot of ranges whose owner has become a replica, with its new primary. The news
    /// of a failover can come from the old primary first, and the slots have no owner until the new one is
    /// heard.
    inherited: Vec<(u16, u16, NodeKey)>,
    /// Redirections may have changed the slots of the upstream.
    is_in_doubt: bool,
}

impl Peers {
    pub fn doubt(&mut self) {
        self.is_in_doubt = true;
    }

    #[inline]
    pub fn has_followed(&self, view: &ClusterView) -> bool {
        self.version == Some(view.version)
    }

    /// Returns the owners of the slots if the upstream needs them. Unless `is_urgent`, slots that a
    /// redirection has changed stay until the next view, because a redirection is probably newer than the
    /// present one.
    #[inline]
    pub fn follow(&mut self, view: &ClusterView, config: &Config, is_urgent: bool) -> Option<View> {
        let is_new = self.version.replace(view.version) != Some(view.version);
        (is_new || is_urgent && self.is_in_doubt).then(|| self.compare(view, config)).flatten()
    }

    fn compare(&mut self, view: &ClusterView, config: &Config) -> Option<View> {
        let owners = view.nodes.iter().filter(|node| !node.slots.is_empty());
        let addresses = owners.map(|node| (node.key, address_of(view, config, node))).collect();
        let old = self.owners.replace(Arc::clone(&view.owners));
        let has_same_owners = old.as_ref().is_some_and(|old| Arc::ptr_eq(old, &view.owners));
        if !std::mem::take(&mut self.is_in_doubt) && has_same_owners && self.addresses == addresses {
            return None;
        }
        self.addresses = addresses;
        let old_runs = old.iter().flat_map(|old| old.runs());
        self.inherited
            .extend(old_runs.filter_map(|(first, last, key)| Some((first, last, view.node(key)?.primary?))));
        self.inherited.retain(|&(first, last, _)| (first..=last).all(|slot| view.owners.get(slot).is_none()));
        let rows =
            view.owners.runs().chain(self.inherited.iter().copied()).filter_map(|(first, last, key)| {
                let known = self.addresses.get(&key).cloned();
                let (host, port) = known.or_else(|| Some(address_of(view, config, view.node(key)?)))?;
                let primary = Address::Tcp { host, port };
                Some((first, last, NamedShard { name: key.0.to_string(), primary, replicas: Vec::new() }))
            });
        Some(View::Slots(rows.collect()))
    }
}

/// A node of the cluster, with or without slots.
#[derive(Clone)]
pub(super) struct ClusterPeer {
    pub key: NodeKey,
    /// Its ordinary port.
    pub address: Address,
    pub is_myself: bool,
    pub is_primary: bool,
    pub has_slots: bool,
    pub is_failing: bool,
}

/// All nodes of the latest view.
#[derive(Default)]
pub(super) struct ClusterPeers {
    version: Option<u64>,
    all: Vec<ClusterPeer>,
}

impl ClusterPeers {
    /// Returns true if the view is new.
    pub fn follow(&mut self, base: &(impl Base + ?Sized)) -> bool {
        let Some(view) = base.view().filter(|view| self.version != Some(view.version)) else { return false };
        let member = |node: &NodeFacts| {
            let (host, port) = address_of(view, base.config(), node);
            ClusterPeer {
                key: node.key,
                address: Address::Tcp { host, port },
                is_myself: node.key == view.myself,
                is_primary: node.flags.has(NodeFlags::PRIMARY),
                has_slots: !node.slots.is_empty(),
                is_failing: node.flags.has(NodeFlags::SUSPECTED | NodeFlags::FAILED),
            }
        };
        let is_known = |node: &&NodeFacts| !node.flags.has(NodeFlags::HANDSHAKE | NodeFlags::NO_ADDRESS);
        self.all = view.nodes.iter().filter(is_known).map(member).collect();
        self.version = Some(view.version);
        true
    }

    pub fn iter(&self) -> impl Iterator<Item = &ClusterPeer> {
        self.all.iter()
    }
}

pub(super) fn settings(config: &Config) -> Settings {
    let reading = ReadPolicy { primary: 1, ..ReadPolicy::default() };
    let layout = Layout::Cluster { nodes: Vec::new() };
    // A request waits long enough for a failover.
    let limit_ms = config.cluster_node_timeout_ms.saturating_mul(2).max(HOLD_LIMIT_MS);
    Settings {
        dialect: LinkDialect {
            has_lanes: true,
            keeps_order: true,
            recalls_at_end: true,
            no_server_text: NO_NODE,
            empty_pool_text: NO_NODE,
            owner: "the forwarding node",
            ..LinkDialect::SHOAL
        },
        servers: ServersConfig::Shards(ShardsConfig { layout, reading, refresh_ms: 0 }),
        has_views: true,
        password: None,
        database: 0,
        limit_ms: u32::try_from(limit_ms).unwrap_or(u32::MAX),
        connections_per_server: 1,
        preconnect: false,
        failure_limit: FAILURE_LIMIT,
        retry_ms: RETRY_MS,
        monitors: Vec::new(),
    }
}

/// The first requests on a connection. A forwarding port refuses READWRITE, so wrong addresses cannot cause a
/// circle. If MULTI were refused later, a script would run without its restriction.
pub(super) fn greeting(config: &Config) -> Vec<(Vec<u8>, Task)> {
    let checks = ["READWRITE", "MULTI", "DISCARD"].map(|name| vec![name.as_bytes()]);
    let needed = |words: Vec<&[u8]>| (encoded(&words), Task::Usual);
    // The user may lack this permission.
    let name = (encoded(&["CLIENT", "SETNAME", LINK_NAME]), Task::Ignored);
    let trials = (encoded(&["CLIENT", "CAPA", "trials"]), Task::Ignored);
    login(config).map(needed).into_iter().chain([name, trials]).chain(checks.map(needed)).collect()
}

/// Translates an address for clients, as redirections name it, into the address that nodes use.
/// A server outside of the cluster must not get the password.
pub(super) fn find(view: &ClusterView, config: &Config, address: &Address) -> Option<(String, u16)> {
    let Address::Tcp { host, port } = address else { return None };
    let is_shown = |node: &NodeFacts| {
        [false, true].into_iter().any(|is_ipv6| {
            let network = ClientNetwork { is_ipv6, is_tls: config.tls_cluster };
            endpoint(node, view, network) == host && node.port_for(network, config.tls_cluster) == *port
        })
    };
    let mut addresses = view.nodes.iter().map(|node| address_of(view, config, node));
    let own = addresses.find(|known| (&known.0, &known.1) == (host, port));
    own.or_else(|| view.nodes.iter().find(|node| is_shown(node)).map(|node| address_of(view, config, node)))
}

/// A node that has not met another one does not know its own host.
pub(crate) fn address_of(view: &ClusterView, config: &Config, node: &NodeFacts) -> (String, u16) {
    let host = match config.bind.0.first().map(|bound| bound.trim_start_matches('-')) {
        _ if node.key != view.myself || !node.host.is_empty() => &node.host,
        None | Some("*" | "0.0.0.0") => "127.0.0.1",
        Some("::*" | "::") => "::1",
        Some(bound) => bound,
    };
    (host.to_owned(), node.client_port(false))
}

/// The address or hostname by which clients reach a node.
/// If it is empty, the client uses the address that it is already connected to.
pub fn endpoint<'a>(node: &'a NodeFacts, view: &ClusterView, client_network: ClientNetwork) -> &'a str {
    match view.config.preferred_endpoint {
        EndpointKind::Ip => node.host_for(client_network),
        EndpointKind::Hostname => node.hostname.as_deref().unwrap_or("?"),
        EndpointKind::Unknown => "",
    }
}
