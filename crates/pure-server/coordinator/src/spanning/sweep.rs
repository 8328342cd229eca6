//! Carries a question to the owners of slots, for searches and for queries by labels.
//!
//! A [`Gather`] decides when to ask again and when to give up. This module divides the slots among their
//! owners in the newest view, and reads the connections. The caller words the requests, and interprets the
//! replies.

use super::calls::{CallContext, Calls, is_failing};
use super::carrier::failover_ms;
use super::links::LinkId;
use shoal_cluster::ClusterView;
use shoal_protocol::SlotSet;
use shoal_spanning::Peer;
use shoal_spanning::gather::{Gather, GatherError, Ticket};

/// The keys for which a node is asked.
#[derive(Clone)]
pub struct Share {
    pub slots: SlotSet,
    /// The request looks for keys that have left their source in a migration by key.
    pub is_arriving: bool,
    /// The keys for which that source has answered.
    pub skipped_keys: Vec<Vec<u8>>,
}

/// One question for all shards, with its connections.
pub(super) struct Sweep {
    pub gather: Gather<Share>,
    calls: Calls<(Peer, Ticket)>,
}

/// A share, and the node that is asked for it.
pub(super) struct Assignment {
    pub peer: Peer,
    pub share: Share,
}

impl Share {
    /// All keys of these slots.
    pub fn of(slots: SlotSet) -> Self {
        Self { slots, is_arriving: false, skipped_keys: Vec::new() }
    }
}

impl Sweep {
    pub fn new(mut gather: Gather<Share>, slots: SlotSet) -> Self {
        gather.want(Share::of(slots));
        Self { gather, calls: Calls::new() }
    }

    /// Returns the requests that the caller must send now. The shares of failing nodes are lost.
    ///
    /// # Errors
    /// A share has lacked its answer for longer than a failover takes.
    pub fn take_due(&mut self, context: &CallContext<'_, '_>) -> Result<Vec<Assignment>, GatherError> {
        let mut assignments = Vec::new();
        for share in self.gather.take_due(context.below.now.monotonic, failover_ms(context.below))? {
            self.divide(context.below.view().map(|view| &**view), share, &mut assignments);
        }
        Ok(assignments)
    }

    /// Sends a request on a connection that the caller has taken. The reply may need `limit_ms`.
    pub fn send(
        &mut self,
        context: &mut CallContext<'_, '_>,
        link: LinkId,
        assignment: Assignment,
        words: &[Vec<u8>],
        limit_ms: u64,
    ) {
        let Assignment { peer, share } = assignment;
        let ticket = self.gather.record_request(share);
        self.calls.send_on(context, peer, link, words, limit_ms, (peer, ticket));
    }

    /// Returns the next reply. A request with a temporary error, or without a reply, loses its share instead.
    pub fn next_reply(
        &mut self,
        context: &mut CallContext<'_, '_>,
        is_temporary: fn(&[u8]) -> bool,
    ) -> Option<(Assignment, Vec<u8>)> {
        while let Some(((peer, ticket), reply)) = self.calls.next(context) {
            let Some(share) = self.gather.end_request(ticket) else { continue };
            match reply {
                Some(reply) if !is_temporary(&reply) => return Some((Assignment { peer, share }, reply)),
                refusal => self.gather.refuse(share, refusal),
            }
        }
        None
    }

    /// Whether the caller must join the answers now.
    ///
    /// # Errors
    /// The deadline has passed, and gaps are refused.
    pub fn has_ended(&mut self, context: &mut CallContext<'_, '_>) -> Result<bool, GatherError> {
        let outcome = self.gather.has_ended(context.below.now.monotonic);
        if outcome != Ok(false) {
            self.cancel(context);
        }
        outcome
    }

    /// Closes the connections with open requests, so that their nodes stop the work.
    pub fn cancel(&mut self, context: &mut CallContext<'_, '_>) {
        self.gather.cancel();
        self.calls.cancel(context);
    }

    fn divide(&mut self, view: Option<&ClusterView>, share: Share, assignments: &mut Vec<Assignment>) {
        let mut unowned = share.slots.clone();
        let nodes = view.into_iter().flat_map(|view| &view.nodes);
        for node in nodes.filter(|node| !node.slots.is_disjoint(&share.slots)) {
            let part = Share { slots: node.slots.intersection(&unowned), ..share.clone() };
            unowned = unowned.minus(&part.slots);
            if is_failing(node) {
                self.gather.lose(part);
            } else {
                assignments.push(Assignment { peer: Peer(*node.id.as_bytes()), share: part });
            }
        }
        if !unowned.is_empty() {
            self.gather.lose(Share { slots: unowned, ..share });
        }
    }
}
