//! One attempt of a job: connects its [`Program`] and its [`Attempt`] to the links.

use super::links::{LinkId, Links, Owner};
use super::program::{Program, Want};
use super::{Surroundings, Tools, owner_of};
use crate::base::Below;
use crate::cluster::Order;
use shoal_protocol::encoded::is_null;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{OutputBuffer, SlotRanges};
use shoal_spanning::plans::Wait;
use shoal_spanning::{ALIVE_MS, Answer, Attempt, Failure, Message, Peer, Progress, SpanId, Verb};
use shoal_state_machine::Monotonic;
use shoal_upstream::WatchCheck;
use std::collections::BTreeMap;

/// The time for which an attempt keeps its first locks while it waits for further ones.
const LOCK_WAIT_MS: u64 = 1000;
/// The time between two slices of a script.
const PAUSE_US: u64 = 100;
/// The time after which a script is undone.
const SCRIPT_MAX_MS: u64 = 60_000;

const SLOW_SCRIPT: &[u8] =
    b"ERR A script that uses several shards has run for more than 60 seconds, and was undone";
const SLOW_LOCK: &[u8] =
    b"TRYAGAIN Another transaction keeps a slot of this one. It may wait for a failed node";
/// The reason for an attempt that ends because a watched key has changed.
pub(super) const WATCH_BROKEN: &[u8] = b"A watched key has changed";

enum Stage {
    /// The program has not got its first locks, or waits for replies.
    Running,
    /// The program has made its last calls.
    Complete,
    /// These connections have not confirmed their watches yet. `None` is that of the relay.
    Checking(Vec<Option<LinkId>>),
    Committing,
}

pub(super) struct Run {
    pub attempt: Attempt,
    pub program: Program,
    /// The slots that the attempt locks first. A conflict adds others for the next attempt.
    pub slots: SlotRanges,
    pub wait: Option<Wait>,
    pub links: BTreeMap<Peer, LinkId>,
    /// The participants that note the next change for a blocking command.
    pub observers: Vec<Peer>,
    pub began_at: Monotonic,
    /// The time of the next look, unless a reply arrives.
    pub wake_at: Monotonic,
    owner: Owner,
    stage: Stage,
    shares_links: bool,
    heard_at: Monotonic,
    alive_at: Monotonic,
}

impl Run {
    pub fn begin(
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        owner: Owner,
        order: &Order,
        program: Program,
        slots: SlotRanges,
    ) -> Self {
        let below = node.below();
        let now = below.now.monotonic;
        tools.last_id.number += 1;
        let mut run = Self {
            attempt: Attempt::new(
                tools.last_id,
                &|slot| owner_of(below.view().map(AsRef::as_ref), slot),
                &slots,
            ),
            wait: program.wait(order),
            program,
            slots,
            links: BTreeMap::new(),
            observers: Vec::new(),
            began_at: now,
            wake_at: now,
            owner,
            stage: Stage::Running,
            shares_links: false,
            heard_at: now,
            alive_at: now.plus_ms(ALIVE_MS),
        };
        run.advance_program(node, tools, order, false);
        let has_watches = order.watched_slot.is_some() || tools.watches.of(order.client).is_some();
        if matches!(run.stage, Stage::Complete) && !has_watches && run.wait.is_none() {
            run.stage = Stage::Committing;
            run.attempt.commit();
        }
        run
    }

    /// Spans that share their connections cost less, but none of them may wait for a lock. It must precede [`Run::advance`].
    pub fn choose_links(&mut self, are_shared: bool) {
        self.shares_links = are_shared;
        self.attempt.choose_locks(!are_shared);
    }

    /// Gives up the connections at the end of the attempt.
    pub fn end_links(&mut self, below: &mut Below<'_>, links: &mut Links) {
        for link in std::mem::take(&mut self.links).into_values() {
            match (self.shares_links, self.attempt.leaves_branches()) {
                (true, leaves_branches) => {
                    if leaves_branches {
                        links.send(below, link, self.owner, &Message { id: self.id(), verb: Verb::Leave });
                    }
                    links.leave(link, self.owner);
                }
                (false, true) => links.close(below, link),
                (false, false) => links.release(below.now.monotonic, link),
            }
        }
    }

    /// Returns the result at the end. `limit_ms` is the time for which a participant can be silent.
    pub fn advance(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        order: &Order,
        limit_ms: u64,
    ) -> Option<Result<(), Failure>> {
        self.receive(&mut node.below(), tools);
        self.keep_alive(&mut node.below(), &mut tools.links, limit_ms);
        self.wake_at = self.alive_at;
        loop {
            let progress = self.attempt.proceed();
            self.send(&mut node.below(), &mut tools.links);
            match (progress, &self.stage) {
                (Progress::Committed, _) => return Some(Ok(())),
                (Progress::Failed(failure), _) => return Some(Err(failure)),
                (Progress::Ready, Stage::Running) => {
                    self.program.feed(&mut node.below(), self.attempt.take_replies());
                    if !self.advance_program(node, tools, order, true) {
                        self.wake_at = Monotonic(node.below().now.monotonic.0 + PAUSE_US);
                        return None;
                    }
                }
                (Progress::Ready, Stage::Complete) => self.check_watches(node, tools, order),
                (Progress::Ready, Stage::Checking(open)) if open.is_empty() => {
                    self.observe(&mut node.below(), &mut tools.links, order);
                    self.stage = Stage::Committing;
                    self.attempt.commit();
                }
                _ => return None,
            }
        }
    }

    /// Takes the reply to WATCHED. Returns false if the attempt has not asked for it.
    pub fn take_watch_reply(&mut self, link: Option<LinkId>, reply: &[u8]) -> bool {
        let Stage::Checking(open) = &mut self.stage else { return false };
        open.retain(|other| *other != link);
        if reply != format!("+{}\r\n", self.attempt.id()).as_bytes() {
            self.attempt.abort(Failure::Refused(WATCH_BROKEN.to_vec()));
        }
        true
    }

    /// Returns false if a script pauses.
    fn advance_program(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        order: &Order,
        is_locked: bool,
    ) -> bool {
        let locked = is_locked.then_some(&self.slots);
        match self.program.advance(node, &mut tools.interpreters, order, locked) {
            Want::Calls { calls, is_last } => {
                let below = node.below();
                self.attempt.call(&|slot| owner_of(below.view().map(AsRef::as_ref), slot), calls, is_last);
                if is_last {
                    self.stage = Stage::Complete;
                }
            }
            Want::Locks => {}
            Want::AllSlots => {
                self.slots = SlotRanges::all();
                self.attempt.abort(Failure::Conflict);
            }
            Want::Pause => {
                self.heard_at = node.below().now.monotonic;
                return false;
            }
        }
        true
    }

    /// Asks for the watches of a transaction. Its locks keep their keys from changing afterwards.
    fn check_watches(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, order: &Order) {
        let message = Message { id: self.attempt.id(), verb: Verb::Watched };
        let mut open = Vec::new();
        let mut is_broken = false;
        if let Some(watch) = tools.watches.of(order.client).filter(|_| order.is_transaction()) {
            is_broken = watch.is_broken;
            for &link in watch.links.values() {
                tools.links.ignore_replies(link);
                tools.links.ask(&mut node.below(), link, self.owner, &message);
                open.push(Some(link));
            }
        }
        if let Some((forwarding, mut below)) = node.forwarding().filter(|_| order.watched_slot.is_some()) {
            let mut request = OutputBuffer::new();
            message.encode(&mut request);
            is_broken |=
                forwarding.check_watch(&mut below, order.client, &request.to_vec()) == WatchCheck::Lost;
            open.push(None);
        }
        self.stage = Stage::Checking(open);
        if is_broken {
            self.attempt.abort(Failure::Refused(WATCH_BROKEN.to_vec()));
        }
    }

    /// Lets the participants note the next change, if a blocking command may have found nothing.
    fn observe(&mut self, below: &mut Below<'_>, links: &mut Links, order: &Order) {
        let Some(wait) = &self.wait else { return };
        if !self.program.only_reply().map_or(!wait.takes, is_null) {
            return;
        }
        let database = below.session(order.client).map_or(0, |session| session.database);
        for (peer, slots) in self.attempt.participants() {
            let keys: Vec<Vec<u8>> =
                wait.keys.iter().filter(|key| slots.contains(key_slot(key))).cloned().collect();
            self.observers.extend((!keys.is_empty()).then_some(peer));
            let message =
                Message { id: self.attempt.id(), verb: Verb::Observe { database, takes: wait.takes, keys } };
            self.links.get(&peer).into_iter().for_each(|&link| links.send(below, link, self.owner, &message));
        }
    }

    fn receive(&mut self, below: &mut Below<'_>, tools: &mut Tools) {
        for (&peer, &link) in &self.links {
            while let Some(received) = tools.links.receive(link, self.owner).transpose() {
                let Ok(reply) = received else {
                    self.attempt.lose(peer);
                    break;
                };
                self.heard_at = below.now.monotonic;
                self.attempt.receive(peer, Answer::parse(&reply));
            }
        }
        let Stage::Checking(open) = &self.stage else { return };
        for link in open.iter().copied().flatten().collect::<Vec<_>>() {
            if let Some(received) = tools.links.receive(link, self.owner).transpose() {
                self.take_watch_reply(Some(link), &received.unwrap_or_default());
            }
        }
    }

    fn send(&mut self, below: &mut Below<'_>, links: &mut Links) {
        for (peer, message) in self.attempt.take_messages() {
            let link = *self.links.entry(peer).or_insert_with(|| {
                if self.shares_links { links.join(below, peer) } else { links.take(below, peer) }
            });
            links.send(below, link, self.owner, &message);
        }
    }

    /// Tells the participants that the attempt continues, and gives up those that are silent or replaced.
    fn keep_alive(&mut self, below: &mut Below<'_>, links: &mut Links, limit_ms: u64) {
        let now = below.now.monotonic;
        if now < self.alive_at {
            return;
        }
        self.alive_at = now.plus_ms(ALIVE_MS);
        let alive = Message { id: self.id(), verb: Verb::Alive };
        self.links.values().for_each(|&link| links.send(below, link, self.owner, &alive));
        let silent_ms = now.ms_since(self.heard_at);
        if now.ms_since(self.began_at) > SCRIPT_MAX_MS {
            self.attempt.abort(Failure::Refused(SLOW_SCRIPT.to_vec()));
        }
        if silent_ms > LOCK_WAIT_MS && matches!(&self.stage, Stage::Checking(open) if !open.is_empty()) {
            self.attempt.abort(Failure::Refused(WATCH_BROKEN.to_vec()));
        }
        if silent_ms > LOCK_WAIT_MS && self.attempt.holds_up_others() {
            self.attempt.abort(Failure::Temporary(SLOW_LOCK.to_vec()));
        }
        let view = below.view().map(AsRef::as_ref);
        let is_lost = |(peer, slots): &(Peer, &SlotRanges)| {
            silent_ms > limit_ms
                || silent_ms >= ALIVE_MS / 2
                    && slots.first().and_then(|slot| owner_of(view, slot)) != Some(*peer)
        };
        for peer in self.attempt.participants().filter(is_lost).map(|(peer, _)| peer).collect::<Vec<_>>() {
            self.attempt.lose(peer);
        }
    }

    pub fn id(&self) -> SpanId {
        self.attempt.id()
    }
}
