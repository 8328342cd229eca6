//! Carries the messages of one [`Attempt`] on the links, and watches its participants.

use super::late_replies::Inquiry;
use super::links::{LinkId, Links, Owner};
use super::{Tools, myself, owner_of};
use crate::surroundings::Below;
use shoal_cluster::{ClusterView, NodeFlags};
use shoal_protocol::SlotRanges;
use shoal_protocol::errors::LONG_REPLY;
use shoal_spanning::{
    ALIVE_MS, Answer, Attempt, Call, CodedError, Failure, Message, Peer, Progress, UNREACHABLE, Verb,
};
use shoal_state_machine::{Monotonic, Now, record_situation};
use shoal_upstream::HOLD_LIMIT_MS;
use shoal_upstream::resending::Delivery;
use std::collections::BTreeMap;

/// The time for which an attempt keeps its first locks while it waits for further ones.
pub(super) const LOCK_WAIT_MS: u64 = 1000;
/// A node handles a value of this size in much less than a second.
const BYTES_PER_SECOND: u64 = 4 * 1024 * 1024;
/// A reply up to this size is taken even without room, because it may only confirm a step.
const SHORT_REPLY_BYTES: usize = 1024;

const SLOW_LOCK: &str =
    "TRYAGAIN Another transaction keeps a slot of this one. It may wait for a failed node";

pub(super) struct Carrier {
    pub attempt: Attempt,
    pub links: BTreeMap<Peer, LinkId>,
    owner: Owner,
    shares_links: bool,
    /// The fixed time at which all commands of the span run, if it has one, and the participants that know
    /// it.
    time: Option<(Now, Vec<Peer>)>,
    heard_at: Monotonic,
    alive_at: Monotonic,
    /// The further time that large values may take.
    extension_ms: u64,
    inquiry: Option<Inquiry>,
    /// The memory that further replies to the last calls may take.
    reply_room_bytes: usize,
}

impl Carrier {
    /// Spans that share their connections cost less, but none of them may wait for a lock.
    pub fn new(
        below: &Below<'_>,
        tools: &mut Tools,
        owner: Owner,
        slots: &SlotRanges,
        shares_links: bool,
    ) -> Self {
        let now = below.now.monotonic;
        Self {
            attempt: Attempt::new(
                tools.new_id(),
                &|slot| owner_of(below.view().map(AsRef::as_ref), slot),
                slots,
            )
            .at(myself(below.base)),
            links: BTreeMap::new(),
            owner,
            shares_links,
            time: None,
            heard_at: now,
            alive_at: now.plus_ms(ALIVE_MS),
            extension_ms: 0,
            inquiry: None,
            reply_room_bytes: usize::MAX,
        }
    }

    /// See [`Attempt::call`].
    pub fn call(&mut self, below: &Below<'_>, calls: Vec<Call>, is_last: bool) {
        let moves_values = calls.iter().any(|call| call.step.moves_value());
        self.reply_room_bytes = if moves_values { usize::MAX } else { below.copied_reply_room().bytes };
        self.attempt.call(&|slot| owner_of(below.view().map(AsRef::as_ref), slot), calls, is_last);
    }

    /// Lets all participants run their commands at this time.
    pub fn stop_time(&mut self, now: Now) {
        self.time = Some((now, Vec::new()));
    }

    /// Allows all nodes the time for values of this size. The attempt must have its first locks.
    pub fn allow_time_for(&mut self, below: &mut Below<'_>, links: &mut Links, bytes: u64) {
        let silence_ms = bytes / BYTES_PER_SECOND * 1000;
        if silence_ms > self.extension_ms {
            self.extension_ms = silence_ms;
            self.tell_all(below, links, Verb::Extend { silence_ms });
        }
    }

    /// Asks the participants to tolerate this much silence, because a long computation can keep this node
    /// from sending. Call it before the first message.
    pub fn allow_silence(&mut self, silence_ms: u64) {
        self.extension_ms = silence_ms;
    }

    pub fn extension_ms(&self) -> u64 {
        self.extension_ms
    }

    /// The time at which `advance` must run again, unless a reply arrives earlier.
    pub fn wake_at(&self) -> Monotonic {
        self.inquiry.as_ref().map_or(self.alive_at, Inquiry::wake_at)
    }

    pub fn silent_ms(&self, now: Monotonic) -> u64 {
        now.ms_since(self.heard_at)
    }

    /// Records that the attempt has waited for no participant.
    pub fn reset_silence(&mut self, now: Monotonic) {
        self.heard_at = now;
    }

    /// Takes the replies that have arrived.
    pub fn receive(&mut self, below: &mut Below<'_>, links: &mut Links) {
        for (&peer, &link) in &self.links {
            while let Some(received) = links.receive(link, self.owner).transpose() {
                let Ok(reply) = received else {
                    self.attempt.lose(peer);
                    break;
                };
                self.heard_at = below.now.monotonic;
                // Each participant limits only its own replies.
                if self.reply_room_bytes == 0 && reply.len() > SHORT_REPLY_BYTES {
                    self.attempt.abort(Failure::Refused(LONG_REPLY.into()));
                }
                self.reply_room_bytes = self.reply_room_bytes.saturating_sub(reply.len());
                self.attempt.receive(peer, Answer::parse(&reply));
            }
        }
        self.keep_alive(below, links);
    }

    /// Sends what can be sent now.
    pub fn proceed(&mut self, below: &mut Below<'_>, links: &mut Links) -> Progress {
        let progress = self.attempt.proceed();
        for (peer, message) in self.attempt.take_messages() {
            let new = || if self.shares_links { links.join(below, peer) } else { links.take(below, peer) };
            let is_new = !self.links.contains_key(&peer);
            let link = *self.links.entry(peer).or_insert_with(new);
            let id = message.id;
            if let (Some((began, told)), Verb::Run(_) | Verb::Queue(_)) = (&mut self.time, &message.verb)
                && !told.contains(&peer)
            {
                told.push(peer);
                let age_us = below.now.monotonic.0.saturating_sub(began.monotonic.0);
                let verb = Verb::Time { unix_us: began.unix_us, age_us };
                links.send(below, link, self.owner, &Message { id, verb });
            }
            links.send(below, link, self.owner, &message);
            if is_new && self.extension_ms > 0 {
                links.send(
                    below,
                    link,
                    self.owner,
                    &Message { id, verb: Verb::Extend { silence_ms: self.extension_ms } },
                );
            }
        }
        if progress == Progress::Failed(Failure::RepliesLost) { self.inquire(below, links) } else { progress }
    }

    /// Gives up the connections at the end of the attempt.
    pub fn end(&mut self, below: &mut Below<'_>, links: &mut Links) {
        self.leave_branches(below, links);
        for link in std::mem::take(&mut self.links).into_values() {
            if self.shares_links {
                links.leave(link, self.owner);
            } else {
                links.release(below.now.monotonic, link);
            }
        }
    }

    /// Returns the connections for the next attempt. They must not be shared ones.
    pub fn end_but_keep_links(&mut self, below: &mut Below<'_>, links: &mut Links) -> BTreeMap<Peer, LinkId> {
        self.leave_branches(below, links);
        self.links.values().for_each(|&link| links.ignore_replies(link));
        std::mem::take(&mut self.links)
    }

    /// Waits for the replies that a successor can still send.
    /// The other participants need not keep anything meanwhile.
    fn inquire(&mut self, below: &mut Below<'_>, links: &mut Links) -> Progress {
        if self.inquiry.is_none() {
            self.leave_branches(below, links);
        }
        let ends_at = self.heard_at.plus_ms(failover_ms(below));
        let inquiry =
            self.inquiry.get_or_insert_with(|| Inquiry::new(below.now.monotonic, ends_at, &self.attempt));
        if inquiry.advance(below, links, self.owner, &mut self.attempt) {
            self.attempt.proceed()
        } else {
            Progress::Busy
        }
    }

    fn leave_branches(&self, below: &mut Below<'_>, links: &mut Links) {
        if self.attempt.leaves_branches() {
            self.tell_all(below, links, Verb::Leave);
        }
    }

    fn tell_all(&self, below: &mut Below<'_>, links: &mut Links, verb: Verb) {
        let message = Message { id: self.attempt.id(), verb };
        self.links.values().for_each(|&link| links.send(below, link, self.owner, &message));
    }

    /// Tells the participants that the attempt continues, and gives up those that are silent or replaced.
    fn keep_alive(&mut self, below: &mut Below<'_>, links: &mut Links) {
        let now = below.now.monotonic;
        if now < self.alive_at {
            return;
        }
        self.alive_at = now.plus_ms(ALIVE_MS);
        self.tell_all(below, links, Verb::Alive);
        let silent_ms = self.silent_ms(now);
        if silent_ms > LOCK_WAIT_MS && self.attempt.holds_up_others() {
            self.attempt.abort(Failure::Temporary(CodedError::new(SLOW_LOCK)));
        }
        let limit_ms = failover_ms(below) + self.extension_ms;
        let view = below.view().map(AsRef::as_ref);
        // A node that this one does not hear may still receive ALIVE.
        // It would keep its locks for an attempt that cannot end.
        if silent_ms >= ALIVE_MS / 2 && self.attempt.participants().any(|(peer, _)| is_suspected(view, peer))
        {
            record_situation("a coordinator does not hear a participant", || true);
            self.attempt.abort(Failure::Temporary(CodedError::new(UNREACHABLE)));
        }
        let is_lost = |(peer, slots): &(Peer, &SlotRanges)| {
            silent_ms > limit_ms
                || silent_ms >= ALIVE_MS / 2
                    && slots.first().and_then(|slot| owner_of(view, slot)) != Some(*peer)
        };
        for peer in self.attempt.participants().filter(is_lost).map(|(peer, _)| peer).collect::<Vec<_>>() {
            self.attempt.lose(peer);
        }
    }
}

fn is_suspected(view: Option<&ClusterView>, peer: Peer) -> bool {
    let node = view.and_then(|view| view.node_by_name(&peer.0));
    node.is_some_and(|node| node.flags.has(NodeFlags::SUSPECTED | NodeFlags::FAILED))
}

/// The time for which a request waits for a shard without a working primary.
pub(super) fn failover_ms(below: &Below<'_>) -> u64 {
    below.config().cluster_node_timeout_ms.saturating_mul(2).max(HOLD_LIMIT_MS)
}

/// Tells whether the requests of a failed attempt may have run.
/// Without a decision, no participant can apply them later.
pub(super) fn delivery_of(failure: &Failure) -> Delivery {
    match failure {
        Failure::Conflict
        | Failure::Reserved(_)
        | Failure::Temporary(_)
        | Failure::WatchBroken
        | Failure::Refused(_) => Delivery::Refused,
        Failure::Unknown => Delivery::Unanswered,
        Failure::RepliesLost => Delivery::Answered,
    }
}
