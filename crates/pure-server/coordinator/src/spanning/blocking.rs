//! The connections on which a blocking command waits. They last from one attempt to the next, because they
//! hold the command's position among the waiting clients.

use super::links::{LinkId, Links, Owner};
use super::{Tools, owner_of};
use crate::surroundings::Below;
use shoal_cluster::ClusterView;
use shoal_spanning::{Message, Peer, Verb, Wanted};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Observers {
    links: BTreeMap<Peer, LinkId>,
    /// The slots of the awaited keys, with their nodes.
    slots: Vec<(Peer, u16)>,
}

impl Observers {
    /// Gives the connections to an attempt. [`Observers::take_links`] must follow.
    pub fn lend_links(&mut self, links: &mut Links) -> BTreeMap<Peer, LinkId> {
        self.links.values().for_each(|&link| links.ignore_replies(link));
        std::mem::take(&mut self.links)
    }

    pub fn take_links(&mut self, links: BTreeMap<Peer, LinkId>) {
        self.links = links;
    }

    /// Asks for the next change at the nodes of these slots, and frees the other connections.
    pub fn await_change(
        &mut self,
        below: &mut Below<'_>,
        tools: &mut Tools,
        owner: Owner,
        slots: Vec<(Peer, u16)>,
    ) {
        let unused = self.links.extract_if(.., |peer, _| slots.iter().all(|(other, _)| other != peer));
        Self { links: unused.collect(), slots: Vec::new() }.end(below, tools, owner);
        self.slots = slots;
        let message = Message { id: tools.new_id(), verb: Verb::Await };
        self.links.values().for_each(|&link| tools.links.send(below, link, owner, &message));
    }

    /// Returns `Some(true)` after a change, and `Some(false)` after a failure.
    pub fn receive(&self, links: &mut Links, owner: Owner) -> Option<bool> {
        let received = self.links.values().filter_map(|&link| links.receive(link, owner).transpose());
        received.map(|reply| reply.is_ok_and(|reply| reply == b"+OK\r\n")).min()
    }

    /// Whether a change could go unnoticed, because a slot has another owner or one of these nodes may have
    /// restarted.
    pub fn is_outdated(&self, view: Option<&ClusterView>, doubted: &BTreeSet<Peer>) -> bool {
        self.slots.iter().any(|&(peer, slot)| doubted.contains(&peer) || owner_of(view, slot) != Some(peer))
    }

    pub fn peers(&self) -> impl Iterator<Item = Peer> {
        self.links.keys().copied()
    }

    /// Leaves the queues of waiting clients, and frees the connections.
    pub fn end(&mut self, below: &mut Below<'_>, tools: &mut Tools, owner: Owner) {
        for link in std::mem::take(&mut self.links).into_values() {
            let verb = Verb::Observe { database: 0, wanted: Wanted::Change, keys: Vec::new() };
            let message = Message { id: tools.new_id(), verb };
            tools.links.send(below, link, owner, &message);
            tools.links.release(below.now.monotonic, link);
        }
    }
}
