//! One attempt of a job: runs the [`Program`] of each of its operations under the same locks, and commits
//! them together.

use super::carrier::{Carrier, LOCK_WAIT_MS};
use super::links::{LinkId, Links, Owner};
use super::prefixes::CommonPrefix;
use super::program::{Program, Want};
use super::{Surroundings, Tools};
use crate::forwarding::{Operation, all_keep_order};
use crate::surroundings::Below;
use shoal_protocol::encoded::is_null;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{OutputBuffer, SlotRanges};
use shoal_spanning::plans::Wait;
use shoal_spanning::{ALIVE_MS, CodedError, Failure, Message, Peer, Progress, Verb, Wanted};
use shoal_state_machine::Monotonic;
use shoal_upstream::WatchCheck;

/// The time between two slices of a script.
const PAUSE_US: u64 = 100;
/// The time after which a script is undone.
pub(super) const SCRIPT_MAX_MS: u64 = 60_000;

const SLOW_SCRIPT: &str =
    "ERR A script that uses several shards has run for more than 60 seconds, and was undone";

enum Stage {
    /// The programs begin with the first locks, because waiting for these can take long.
    Locking,
    /// A program waits for locks or replies.
    Running,
    /// A script lets other clients run.
    Paused,
    /// The last program has made its last calls.
    Complete,
    /// These connections have not confirmed their watches yet. `None` is that of the relay.
    Checking(Vec<Option<LinkId>>),
    Committing,
}

pub(super) struct Run {
    pub carrier: Carrier,
    /// One for each operation.
    pub programs: Vec<Program>,
    /// The slots that the attempt locks first. A conflict adds others for the next attempt.
    pub slots: SlotRanges,
    pub wait: Option<Wait>,
    /// The participants at which a blocking command waits, each with a slot of its keys there.
    pub observers: Vec<(Peer, u16)>,
    pub prefix: CommonPrefix,
    /// See [`Program::stops_time`]. It holds for scripts and transactions.
    pub stops_time: bool,
    pub began_at: Monotonic,
    /// The time at which `advance` must run again, unless a reply arrives earlier.
    pub wake_at: Monotonic,
    /// The longest time for which one computation has kept this node from sending, such as a large SORT or a
    /// function of Lua's library.
    pub stall_ms: u64,
    /// The index of the running program.
    current: usize,
    owner: Owner,
    stage: Stage,
}

impl Run {
    /// [`Run::begin`] must follow.
    pub fn new(
        now: Monotonic,
        owner: Owner,
        carrier: Carrier,
        programs: Vec<Program>,
        slots: SlotRanges,
    ) -> Self {
        Self {
            wait: programs.first().and_then(Program::wait),
            stops_time: programs.iter().any(Program::stops_time),
            carrier,
            programs,
            slots,
            observers: Vec::new(),
            prefix: CommonPrefix::default(),
            began_at: now,
            wake_at: now,
            stall_ms: 0,
            current: 0,
            owner,
            stage: Stage::Locking,
        }
    }

    /// With `waits`, the attempt waits for its first locks instead of failing with a conflict.
    pub fn begin(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        operations: &[Operation],
        waits: bool,
    ) {
        let has_watches = operations.iter().any(|operation| {
            operation.watched_slot.is_some() || tools.watches.of(operation.client).is_some()
        });
        if self.programs.iter().all(Program::only_reads) {
            self.carrier.attempt.only_read();
        }
        if !(waits && self.stops_time) {
            self.begin_programs(node, tools, operations, false);
        }
        if matches!(self.stage, Stage::Complete)
            && !has_watches
            && self.wait.is_none()
            && !self.has_messages()
        {
            self.stage = Stage::Committing;
            self.carrier.attempt.commit();
        }
        self.carrier.attempt.choose_locks(waits);
    }

    /// Returns the result at the end.
    pub fn advance(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        operations: &[Operation],
    ) -> Option<Result<(), Failure>> {
        self.receive(&mut node.below(), tools);
        loop {
            let progress = self.carrier.proceed(&mut node.below(), &mut tools.links);
            self.wake_at = self.carrier.wake_at();
            match (progress, &self.stage) {
                (Progress::Committed, _) => return Some(Ok(())),
                (Progress::Failed(failure), _) => return Some(Err(failure)),
                (Progress::Ready, Stage::Locking) => self.begin_programs(node, tools, operations, true),
                (Progress::Ready, Stage::Paused) => {
                    self.stage = Stage::Running;
                    self.wake_at = Monotonic(node.below().now.monotonic.0 + PAUSE_US);
                    return None;
                }
                (Progress::Ready, Stage::Running) => {
                    self.pass_replies(&mut node.below());
                    self.advance_programs(node, tools, operations, true);
                }
                (Progress::Ready, Stage::Complete) => self.check_watches(node, tools, &operations[0]),
                (Progress::Ready, Stage::Checking(open)) if open.is_empty() => {
                    self.observe(&mut node.below(), &mut tools.links, &operations[0]);
                    self.stage = Stage::Committing;
                    self.carrier.attempt.commit();
                }
                _ => return None,
            }
        }
    }

    /// Gives the programs the replies so far. Only in a group do others than the running one have calls.
    pub fn pass_replies(&mut self, below: &mut Below<'_>) {
        let mut replies = self.carrier.attempt.take_replies().into_iter();
        for program in &mut self.programs[..self.current] {
            let count = program.open_calls();
            if count > 0 {
                program.take_replies(below, replies.by_ref().take(count).collect());
            }
        }
        self.programs[self.current].take_replies(below, replies.collect());
    }

    /// The index of the operation whose script is running. A refusal concerns only that one.
    pub fn running_script(&self) -> Option<usize> {
        matches!(self.stage, Stage::Running | Stage::Paused).then_some(self.current)
    }

    pub fn has_messages(&self) -> bool {
        self.programs.iter().any(Program::has_messages)
    }

    /// Takes the reply to WATCHED. Returns false if the attempt has not asked for it.
    pub fn take_watch_reply(&mut self, link: Option<LinkId>, reply: &[u8]) -> bool {
        let Stage::Checking(open) = &mut self.stage else { return false };
        open.retain(|other| *other != link);
        if reply != format!("+{}\r\n", self.carrier.attempt.id()).as_bytes() {
            self.carrier.attempt.abort(Failure::WatchBroken);
        }
        true
    }

    fn begin_programs(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        operations: &[Operation],
        is_locked: bool,
    ) {
        self.set_time(&mut node.below());
        self.stage = Stage::Running;
        self.advance_programs(node, tools, operations, is_locked);
    }

    /// Gives the next program the present time, on all nodes.
    fn set_time(&mut self, below: &mut Below<'_>) {
        let now = if self.current == 0 { below.now } else { below.host.now() };
        self.programs[self.current].set_time(now);
        if self.stops_time && all_keep_order(below.base) {
            self.carrier.stop_time(now);
        }
    }

    fn advance_programs(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        operations: &[Operation],
        is_locked: bool,
    ) {
        let mut round = Vec::new();
        loop {
            let has_next = self.current + 1 < self.programs.len();
            let program = &mut self.programs[self.current];
            let began_us = node.below().host.stopwatch_us();
            let want = program.advance(
                node,
                &mut tools.interpreters,
                &operations[self.current],
                is_locked.then_some(&self.slots),
            );
            let mut below = node.below();
            let stall_ms = below.host.stopwatch_us().saturating_sub(began_us) / 1000;
            if stall_ms > ALIVE_MS {
                self.stall_ms = self.stall_ms.max(stall_ms);
            }
            if stall_ms > ALIVE_MS || matches!(want, Want::Pause) {
                self.carrier.reset_silence(below.now.monotonic.plus_ms(stall_ms));
            }
            match want {
                // A script ends without calls. Those of a group leave together.
                Want::Calls { calls, is_last: true } if has_next => {
                    round.extend(calls);
                    self.current += 1;
                    self.set_time(&mut below);
                    continue;
                }
                Want::Calls { calls, is_last } => {
                    self.carrier.allow_time_for(&mut below, &mut tools.links, program.moved_bytes());
                    round.extend(calls);
                    round.iter().for_each(|call| self.prefix.add(call));
                    self.carrier.call(&below, round, is_last);
                    if is_last {
                        self.stage = Stage::Complete;
                    }
                }
                Want::Locks => {}
                Want::AllSlots => {
                    self.slots = SlotRanges::all();
                    self.carrier.attempt.abort(Failure::Conflict);
                }
                Want::Repetition => self.carrier.attempt.abort(Failure::Conflict),
                Want::Abort(failure) => self.carrier.attempt.abort(failure),
                Want::Pause => self.stage = Stage::Paused,
            }
            return;
        }
    }

    /// Asks for the watches of a transaction. Its locks keep their keys from changing afterwards.
    /// A span with messages also keeps its locks until the other nodes have these.
    fn check_watches(&mut self, node: &mut dyn Surroundings, tools: &mut Tools, operation: &Operation) {
        if self.has_messages() && all_keep_order(node.below().base) {
            self.carrier.attempt.hold();
        }
        let message = Message { id: self.carrier.attempt.id(), verb: Verb::Watched };
        let mut open = Vec::new();
        let mut is_broken = false;
        if let Some(watch) = tools.watches.of(operation.client)
            && operation.is_transaction()
        {
            is_broken = watch.is_broken;
            for &link in watch.links.values() {
                tools.links.ignore_replies(link);
                tools.links.ask(&mut node.below(), link, self.owner, &message);
                open.push(Some(link));
            }
        }
        if let Some((forwarding, mut below)) = node.forwarding()
            && operation.watched_slot.is_some()
        {
            let mut request = OutputBuffer::new();
            message.encode(&mut request);
            is_broken |=
                forwarding.check_watch(&mut below, operation.client, &request.to_vec()) == WatchCheck::Lost;
            open.push(None);
        }
        self.stage = Stage::Checking(open);
        if is_broken {
            self.carrier.attempt.abort(Failure::WatchBroken);
        }
    }

    /// Lets the command wait at the participants, if it blocks and may have found nothing.
    fn observe(&mut self, below: &mut Below<'_>, links: &mut Links, operation: &Operation) {
        let Some(wait) = &self.wait else { return };
        let is_for_streams = matches!(wait.wanted, Wanted::Change | Wanted::Group(_));
        if !self.programs[0].only_reply().map_or(is_for_streams, is_null) {
            return;
        }
        let database = below.session(operation.client).map_or(0, |session| session.database);
        let wanted =
            if all_keep_order(below.base) { wait.wanted.clone() } else { wait.wanted.for_older_nodes() };
        for (peer, slots) in self.carrier.attempt.participants() {
            let keys: Vec<Vec<u8>> =
                wait.keys.iter().filter(|key| slots.contains(key_slot(key))).cloned().collect();
            self.observers.extend(keys.iter().map(|key| (peer, key_slot(key))));
            let verb = Verb::Observe { database, wanted: wanted.clone(), keys };
            let message = Message { id: self.carrier.attempt.id(), verb };
            self.carrier
                .links
                .get(&peer)
                .into_iter()
                .for_each(|&link| links.send(below, link, self.owner, &message));
        }
    }

    fn receive(&mut self, below: &mut Below<'_>, tools: &mut Tools) {
        self.carrier.receive(below, &mut tools.links);
        let now = below.now.monotonic;
        if now.ms_since(self.began_at) > SCRIPT_MAX_MS + self.carrier.extension_ms() {
            self.carrier.attempt.abort(Failure::Refused(CodedError::new(SLOW_SCRIPT)));
        }
        let Stage::Checking(open) = &self.stage else { return };
        for link in open.iter().copied().flatten().collect::<Vec<_>>() {
            if let Some(received) = tools.links.receive(link, self.owner).transpose() {
                self.take_watch_reply(Some(link), &received.unwrap_or_default());
            }
        }
        if self.carrier.silent_ms(now) > LOCK_WAIT_MS
            && matches!(&self.stage, Stage::Checking(open) if !open.is_empty())
        {
            self.carrier.attempt.abort(Failure::WatchBroken);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::SLOW_SCRIPT;
    use shoal_protocol::{ErrorCode, ErrorReply};
    use shoal_spanning::Refusal;

    #[test]
    fn the_limits_of_a_span_have_their_own_error_codes() {
        let code = |refusal| ErrorCode::of(ErrorReply::from(refusal).as_bytes());
        assert_eq!(code(Refusal::TooLarge), ErrorCode::SpanTooLarge);
        assert_eq!(code(Refusal::ServeFirst), ErrorCode::ServeFirst);
        assert_eq!(ErrorCode::of(SLOW_SCRIPT), ErrorCode::SpanTooSlow);
    }
}
