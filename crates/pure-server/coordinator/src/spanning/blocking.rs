//! A blocking command with keys of several slots, such as BLPOP, between its attempts.
//!
//! An attempt that finds no data registers the command at the primaries of its keys, with OBSERVE. After the
//! locks are released, the command sends AWAIT. A primary answers that when one of the keys has changed, and
//! the next attempt begins.
//!
//! The command keeps its connections from one attempt to the next, because they hold its position among the
//! waiting clients.

use super::job::NEVER;
use super::links::{LinkId, Links, Owner};
use super::retries::PAUSES;
use super::{Tools, owner_of};
use crate::surroundings::Below;
use shoal_cluster::ClusterView;
use shoal_spanning::plans::Wait;
use shoal_spanning::{Message, Peer, Verb, Wanted};
use shoal_state_machine::Monotonic;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Blocking {
    owner: Owner,
    /// The end of the command's timeout, or [`NEVER`].
    ends_at: Monotonic,
    links: BTreeMap<Peer, LinkId>,
    /// The slots of the awaited keys, with their nodes.
    slots: Vec<(Peer, u16)>,
}

/// The end of a wait for a change.
pub(super) enum Wakeup {
    /// The next attempt begins at this time.
    AttemptAt(Monotonic),
    TimedOut,
}

impl Blocking {
    /// Takes the connections of an attempt that has ended. The timeout counts from `began_at`.
    pub fn new(owner: Owner, began_at: Monotonic, wait: &Wait, links: BTreeMap<Peer, LinkId>) -> Self {
        let timeout_ms = (wait.timeout_ms > 0).then_some(wait.timeout_ms);
        Self { owner, ends_at: after(began_at, timeout_ms), links, slots: Vec::new() }
    }

    /// Gives the connections to the next attempt.
    pub fn take_links(&mut self, links: &mut Links) -> BTreeMap<Peer, LinkId> {
        self.links.values().for_each(|&link| links.ignore_replies(link));
        std::mem::take(&mut self.links)
    }

    pub fn has_timed_out(&self, now: Monotonic) -> bool {
        self.ends_at <= now
    }

    /// Asks for the next change at the nodes of these slots, and frees the other connections. Returns the
    /// time at which the wait ends without a change. See [`shoal_spanning::plans::Retry::after_ms`].
    pub fn await_change(
        &mut self,
        below: &mut Below<'_>,
        tools: &mut Tools,
        slots: Vec<(Peer, u16)>,
        retry_after_ms: Option<u64>,
    ) -> Monotonic {
        let unused = self.links.extract_if(.., |peer, _| slots.iter().all(|(other, _)| other != peer));
        unused.for_each(|(_, link)| leave_queue(below, tools, self.owner, link));
        self.slots = slots;
        let message = Message { id: tools.new_id(), verb: Verb::Await };
        self.links.values().for_each(|&link| tools.links.send(below, link, self.owner, &message));
        after(below.now.monotonic, retry_after_ms).min(self.ends_at)
    }

    /// Reads the answers to AWAIT. Returns `None` while the command must wait. With `is_due`, the wait ends
    /// even without an answer.
    pub fn wakeup(&mut self, below: &mut Below<'_>, tools: &mut Tools, is_due: bool) -> Option<Wakeup> {
        let now = below.now.monotonic;
        let mut has_changed = false;
        let mut has_failed = false;
        for &link in self.links.values() {
            match tools.links.receive(link, self.owner) {
                Ok(None) => {}
                Ok(Some(reply)) if reply == b"+OK\r\n" => has_changed = true,
                _ => has_failed = true,
            }
        }
        if has_failed {
            // A change could go unnoticed, so the command registers again.
            self.leave_queues(below, tools);
            Some(Wakeup::AttemptAt(now.plus_ms(PAUSES.longest_ms())))
        } else if has_changed {
            Some(Wakeup::AttemptAt(now))
        } else if is_due {
            Some(if self.has_timed_out(now) { Wakeup::TimedOut } else { Wakeup::AttemptAt(now) })
        } else {
            None
        }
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
    pub fn leave_queues(&mut self, below: &mut Below<'_>, tools: &mut Tools) {
        for link in std::mem::take(&mut self.links).into_values() {
            leave_queue(below, tools, self.owner, link);
        }
    }
}

fn leave_queue(below: &mut Below<'_>, tools: &mut Tools, owner: Owner, link: LinkId) {
    let verb = Verb::Observe { database: 0, wanted: Wanted::Change, keys: Vec::new() };
    let message = Message { id: tools.new_id(), verb };
    tools.links.send(below, link, owner, &message);
    tools.links.release(below.now.monotonic, link);
}

/// The duration comes from a client, so it is limited to avoid an overflow.
fn after(start: Monotonic, duration_ms: Option<u64>) -> Monotonic {
    duration_ms.map_or(NEVER, |duration_ms| start.plus_ms(duration_ms.min(u64::from(u32::MAX))))
}
