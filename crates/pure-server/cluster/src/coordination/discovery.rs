//! Meets the nodes at the addresses of `cluster-join`. Gossip introduces all others.
//!
//! A node searches until the cluster is founded, and later only if it has lost its coordinator.
//! The coordinator also searches while shards lack members. So a cluster at its goal asks no DNS server.

use super::{Output, STATUS_VALID_MS, Turn, is_founded, is_running, running_nodes};
use crate::{ClusterView, Contact, NodeId};
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The interval between two rounds of a node that knows no cluster.
const FIRST_INTERVAL_MS: u64 = 500;
/// An answer of a DNS server is used for this time.
const ANSWER_MS: u64 = 1000;

/// A cluster that has called this node gets this time to meet it. That covers several of its rounds.
const VISIT_MS: u64 = 30_000;

/// An entry of `cluster-join`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed {
    pub name: String,
    pub port: u16,
    pub bus_port: u16,
}

/// The reason for a node of a founded cluster to search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Nothing,
    /// This node coordinates, and a shard lacks a member.
    Members,
    /// This node gets no status.
    Coordinator,
}

#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// Each entry, with its last addresses.
    seeds: Vec<(Seed, Vec<Contact>)>,
    /// The nodes that have answered at these addresses. They can announce others.
    answered: BTreeMap<Contact, NodeId>,
    is_searching: bool,
    /// A node that has just started gets time to find its coordinator.
    next_round_at: Option<Monotonic>,
    /// The time of the last call from a cluster that had another node at this address, and a sentence about
    /// it.
    visit: Option<(Monotonic, String)>,
}

impl Discovery {
    pub fn new(seeds: Vec<Seed>) -> Self {
        let seeds = seeds.into_iter().map(|seed| (seed, Vec::new())).collect();
        Self { seeds, answered: BTreeMap::new(), is_searching: true, next_round_at: None, visit: None }
    }

    pub fn look_up(&mut self, mut addresses_of: impl FnMut(&str) -> Option<Vec<IpAddr>>) {
        if !self.is_searching {
            return;
        }
        for (seed, contacts) in &mut self.seeds {
            let Some(mut addresses) = addresses_of(&seed.name) else { continue };
            // Both families of a name lead to the same nodes, and a meeting changes the address of a node.
            if addresses.iter().any(IpAddr::is_ipv4) {
                addresses.retain(IpAddr::is_ipv4);
            }
            *contacts = addresses
                .into_iter()
                .map(|ip| Contact { ip, port: seed.port, bus_port: seed.bus_port })
                .collect();
        }
        let seeds = &self.seeds;
        self.answered.retain(|contact, _| seeds.iter().any(|(_, contacts)| contacts.contains(contact)));
    }

    pub fn record_meeting(&mut self, contact: Contact, node: NodeId) {
        if self.contacts().any(|known| known == contact) {
            self.answered.insert(contact, node);
        }
    }

    /// Looks the names up in any case, and returns all their addresses.
    pub fn addresses(&mut self, addresses_of: impl FnMut(&str) -> Option<Vec<IpAddr>>) -> Vec<Contact> {
        self.is_searching = true;
        self.look_up(addresses_of);
        self.contacts().collect()
    }

    pub fn record_visit(&mut self, now: Monotonic, from: &str, has_other_list: bool) {
        let text = match has_other_list {
            false => "was called by an existing cluster, and waits until that one meets it.".to_owned(),
            true => format!(
                "was called by an existing cluster with another cluster-join, which has lost a node at this address. To \
                 join it, add {from} to cluster-join. To found another cluster, give the new nodes a cluster-name."
            ),
        };
        self.visit = Some((now, text));
    }

    pub fn tick(&mut self, turn: &mut Turn<'_>, need: Need) {
        self.visit.take_if(|(at, _)| turn.now.ms_since(*at) > VISIT_MS);
        let is_founded = is_founded(turn.view);
        self.is_searching = need != Need::Nothing || !is_founded;
        let interval_ms = if is_founded { STATUS_VALID_MS } else { FIRST_INTERVAL_MS };
        let due_at =
            *self.next_round_at.get_or_insert(turn.now.plus_ms(if is_founded { ANSWER_MS } else { 0 }));
        if !self.is_searching {
            // The first round waits for new answers.
            self.next_round_at = Some(turn.now.plus_ms(ANSWER_MS));
        } else if due_at <= turn.now {
            self.next_round_at = Some(turn.now.plus_ms(interval_ms));
            // A known node may have forgotten this one. It then answers pings, but never connects. A link
            // from it can be older than that, so only the status of a coordinator proves that this node is
            // known.
            let trusts_links = need != Need::Coordinator || !is_founded;
            let knows_me = |id: NodeId| {
                let has_called =
                    turn.view.node_by_name(id.as_bytes()).is_some_and(|node| node.link_from.is_some());
                id == turn.me.id || trusts_links && has_called
            };
            let strange =
                self.contacts().filter(|contact| !self.node_at(turn.view, *contact).is_some_and(knows_me));
            turn.outputs.extend(strange.map(Output::Meet).collect::<Vec<_>>());
        }
    }

    /// Names an entry of `cluster-join` that does not lead to a running node.
    /// That node could belong to a cluster.
    pub fn gap(&self, view: &ClusterView) -> Option<String> {
        if let Some((_, text)) = &self.visit {
            return Some(text.clone());
        }
        self.seeds.iter().find_map(|(seed, contacts)| {
            if contacts.is_empty() {
                return Some(format!("finds no address for {}.", seed.name));
            }
            let Contact { ip, port, bus_port } = contacts.iter().find(|contact| self.node_at(view, **contact).is_none())?;
            Some(format!("gets no answer from {ip}:{port}. If that node runs, check its port {bus_port}, its secret and TLS."))
        })
    }

    fn contacts(&self) -> impl Iterator<Item = Contact> {
        self.seeds.iter().flat_map(|(_, contacts)| contacts).copied()
    }

    /// The running node at an address.
    fn node_at(&self, view: &ClusterView, contact: Contact) -> Option<NodeId> {
        let host = contact.ip.to_string();
        let announced =
            running_nodes(view).find(|node| node.bus_port == contact.bus_port && *node.host == *host);
        let answered =
            || view.node_by_name(self.answered.get(&contact)?.as_bytes()).filter(|node| is_running(node));
        announced.or_else(answered).map(|node| node.id)
    }
}
