//! Recovers the spans whose coordinator is silent.
//! Sends the messages that commit or abort their records on this primary.

use super::links::{LinkId, Links, Owner};
use super::{myself, owner_of};
use crate::surroundings::Below;
use shoal_spanning::{Answer, Peer, Recovery, SpanId, Target};
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;

/// The time for one reply. The next tick begins again, with the owners of that time.
const REPLY_MS: u64 = 1000;
/// The maximum number of recoveries at a time.
const RUNNING_MAX: usize = 256;

struct Running {
    recovery: Recovery,
    link: LinkId,
    peer: Peer,
    sent_at: Monotonic,
}

#[derive(Default)]
pub(super) struct Recoveries(BTreeMap<SpanId, Running>);

impl Recoveries {
    pub fn tick(&mut self, below: &mut Below<'_>, links: &mut Links) {
        let is_late = |running: &Running| {
            let peer = running.recovery.next().and_then(|(target, _)| peer_of(below, target));
            below.now.monotonic.ms_since(running.sent_at) > REPLY_MS || peer != Some(running.peer)
        };
        for (_, running) in self.0.extract_if(.., |_, running| is_late(running)).collect::<Vec<_>>() {
            links.close(below, running.link);
        }
        if !below.has_locks() || below.is_loading() {
            return;
        }
        let new = below.orphans().filter(|recovery| !self.0.contains_key(&recovery.id()));
        for recovery in new.take(RUNNING_MAX.saturating_sub(self.0.len())).collect::<Vec<_>>() {
            self.send(below, links, recovery);
        }
    }

    pub fn advance(&mut self, below: &mut Below<'_>, links: &mut Links, id: SpanId) {
        let Some(received) =
            self.0.get(&id).and_then(|running| links.receive(running.link, Owner::Recovery(id)).transpose())
        else {
            return;
        };
        let Some(Running { mut recovery, link, .. }) = self.0.remove(&id) else { return };
        links.release(below.now.monotonic, link);
        if let Ok(reply) = received {
            recovery.receive(&Answer::parse(&reply));
            self.send(below, links, recovery);
        }
    }

    fn send(&mut self, below: &mut Below<'_>, links: &mut Links, recovery: Recovery) {
        let Some((target, message)) = recovery.next() else { return };
        let Some(peer) = peer_of(below, target) else { return };
        let link = links.take(below, peer);
        links.ask(below, link, Owner::Recovery(recovery.id()), &message);
        self.0.insert(recovery.id(), Running { recovery, link, peer, sent_at: below.now.monotonic });
    }
}

fn peer_of(below: &Below<'_>, target: Target) -> Option<Peer> {
    match target {
        Target::OwnerOf(slot) => owner_of(below.view().map(AsRef::as_ref), slot),
        Target::Myself => myself(below.base),
    }
}
