//! The state of one node for the spans that use its slots.
//!
//! ```text
//!  LOCK ─▶ working ─┬─ PREPARE ─▶ prepared ── COMMIT, ABORT ─▶ ended
//!                   ├─ DECIDE ──▶ decided ─── FORGET ────────▶ ended
//!                   └─ ABORT, ASK, LEAVE, silence ───────────▶ ended
//! ```
//!
//! A method that returns a [`Record`] has applied it.
//! The caller must write it to the shard's stream before it replies.
//!
//! This is the participant's side of two-phase commit, and `attempt.rs` has the coordinator's side. The words
//! in capitals are the messages of the protocol. Only the home gets DECIDE. The other branches get PREPARE,
//! and then COMMIT or ABORT. ASK is the question of a recovery for the decision, and not the redirection of
//! Redis.
//!
//! A working branch exists only in the memory of this node, and ends if its coordinator is silent. Prepared
//! branches and decisions are in the [`Ledger`], which belongs to the shard and so survives a failover.

use crate::ledger::{Changes, Ledger, Record};
use crate::message::{Connection, LockRequest, Need, SlotCommand, SpanId};
use crate::recovery::Recovery;
use crate::reservations::Reservations;
use crate::rule::Rule;
use crate::waiters::Waiters;
use shoal_protocol::{ErrorReply, SlotRanges};
use shoal_state_machine::{Monotonic, record_situation};
use std::collections::BTreeMap;

/// The time between two messages of a coordinator.
pub const ALIVE_MS: u64 = 400;
/// The silence after which a branch ends.
const SILENCE_MS: u64 = 1500;
/// The most that EXTEND can add to that.
const EXTENSION_MAX_MS: u64 = 600_000;
/// A longer time between two ticks shows that this node was busy, and could not hear the coordinators.
const STALL_MS: u64 = 1100;
/// The maximum number of branches and records of a node.
const SPANS_MAX: usize = 4096;
/// The maximum size of the changes of a branch. Its record is one argument, and replicas accept 512 MiB.
pub(crate) const CHANGES_MAX_BYTES: usize = 384 * 1024 * 1024;

/// The reason why a message has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Locked,
    /// A blocked client has priority for one of the slots.
    Reserved,
    /// The branch has ended, or has missed a message.
    Lost,
    Full,
    TooLarge,
    /// A blocked client must be served between two requests. See [`crate::StepKind::Pipelined`].
    ServeFirst,
}

/// The work of a commit. The caller runs the changes and writes the record, as one transaction.
#[derive(Debug)]
pub struct Commit<W> {
    pub changes: Changes,
    pub record: Option<Record>,
    /// `None` if the branch has lost its connection.
    pub work: Option<W>,
}

/// The part of a span at this node. `W` is the caller's data for it, such as the private copies of its keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Branch<W> {
    connection: Connection,
    slots: SlotRanges,
    /// It only reads, so other readers can have its slots too.
    is_shared: bool,
    /// The number of locks and commands. It shows a missed message, and a branch that TRY has begun again.
    steps: usize,
    changes: Changes,
    changes_bytes: usize,
    /// `None` after PREPARE or DECIDE. The ledger then has the span.
    work: Option<W>,
    /// The `work` of a prepared branch, which the commit returns to the caller.
    kept: Option<W>,
    heard_at: Monotonic,
    extension_ms: u64,
}

/// The locks of HOLD, which last beyond their branch. A span keeps them until the other nodes have its
/// Pub/Sub messages, so that the next span on these slots cannot publish first.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Held {
    connection: Connection,
    slots: SlotRanges,
    heard_at: Monotonic,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Participant<W> {
    ledger: Ledger,
    branches: BTreeMap<SpanId, Branch<W>>,
    held: BTreeMap<SpanId, Held>,
    reservations: Reservations,
    waiters: Waiters,
    ticked_at: Option<Monotonic>,
    /// Slots, or room for further spans, have become free since the last [`Participant::wake`].
    has_room: bool,
}

impl<W> Default for Participant<W> {
    fn default() -> Self {
        Self {
            ledger: Ledger::default(),
            branches: BTreeMap::new(),
            held: BTreeMap::new(),
            reservations: Reservations::default(),
            waiters: Waiters::default(),
            ticked_at: None,
            has_room: false,
        }
    }
}

impl<W> Branch<W> {
    pub fn slots(&self) -> &SlotRanges {
        &self.slots
    }

    pub fn work(&mut self) -> Option<&mut W> {
        self.work.as_mut()
    }

    /// Counts a command of RUN, and keeps its effects.
    ///
    /// # Errors
    /// The branch has too many changes, or queued ones. The caller must end it.
    pub fn add_run(&mut self, effects: Vec<SlotCommand>) -> Result<(), Refusal> {
        if self.changes.is_queued {
            return Err(Refusal::Lost);
        }
        self.steps += 1;
        self.add(effects)
    }

    /// # Errors
    /// The branch has too many changes, or effects. The caller must end it.
    pub fn add_queued(&mut self, steps: Vec<SlotCommand>) -> Result<(), Refusal> {
        if !self.changes.is_queued && !self.changes.steps.is_empty() {
            return Err(Refusal::Lost);
        }
        self.changes.is_queued = true;
        self.steps += steps.len();
        self.add(steps)
    }

    /// See [`Changes::time_us`].
    pub fn set_time(&mut self, unix_us: u64) {
        self.changes.time_us = Some(unix_us);
    }

    /// Handles EXTEND.
    pub fn extend(&mut self, silence_ms: u64) {
        self.extension_ms = silence_ms.min(EXTENSION_MAX_MS);
    }

    pub fn has_changes(&self) -> bool {
        !self.changes.steps.is_empty()
    }

    fn add(&mut self, steps: Vec<SlotCommand>) -> Result<(), Refusal> {
        if self.is_shared && !steps.is_empty() {
            return Err(Refusal::Lost);
        }
        self.changes_bytes += steps.iter().map(SlotCommand::size_bytes).sum::<usize>();
        if self.changes.steps.is_empty() {
            self.changes.steps = steps;
        } else {
            self.changes.steps.extend(steps);
        }
        if self.changes_bytes > CHANGES_MAX_BYTES { Err(Refusal::TooLarge) } else { Ok(()) }
    }
}

/// The messages.
impl<W> Participant<W> {
    /// Handles LOCK, TRY and SHARE. `begin` creates the data of a new branch.
    ///
    /// # Errors
    /// Another span has one of the slots, or the node has too many spans. The branch has ended then.
    pub fn lock(
        &mut self,
        now: Monotonic,
        connection: Connection,
        id: SpanId,
        lock: &LockRequest,
        begin: impl FnOnce() -> W,
    ) -> Result<(), Refusal> {
        let LockRequest { need, slots, waits } = lock;
        let old = self.branches.remove(&id);
        self.has_room |= old.is_some();
        if !waits && !self.reservations.has(connection) && self.is_reserved(slots) {
            return Err(Refusal::Reserved);
        }
        let would_pass = !waits
            && old.is_none()
            && self.waiters.is_behind(self.waiters.len(), *need, slots, &self.reservations);
        if would_pass || self.is_taken(*need, slots) {
            return Err(Refusal::Locked);
        }
        if self.branches.len() + self.ledger.len() >= SPANS_MAX || self.ledger.find(id).is_some() {
            return Err(Refusal::Full);
        }
        let is_shared = *need == Need::Share;
        let old = old.filter(|old| old.connection == connection && old.is_shared == is_shared);
        let mut branch = old.unwrap_or_else(|| Branch {
            connection,
            slots: SlotRanges::default(),
            is_shared,
            steps: 0,
            changes: Changes::default(),
            changes_bytes: 0,
            work: Some(begin()),
            kept: None,
            heard_at: now,
            extension_ms: 0,
        });
        branch.slots.add(slots);
        branch.steps += 1;
        self.branches.insert(id, branch);
        Ok(())
    }

    /// The branch for RUN and QUEUE.
    ///
    /// # Errors
    /// The connection has no such branch, or it is prepared.
    pub fn branch(&mut self, connection: Connection, id: SpanId) -> Result<&mut Branch<W>, Refusal> {
        let branch = self.branches.get_mut(&id);
        branch.filter(|branch| branch.connection == connection && branch.work.is_some()).ok_or(Refusal::Lost)
    }

    /// Handles HOLD.
    ///
    /// # Errors
    /// The connection has no such branch, or it is prepared.
    pub fn hold(&mut self, now: Monotonic, connection: Connection, id: SpanId) -> Result<(), Refusal> {
        let slots = self.branch(connection, id)?.slots.clone();
        self.held.insert(id, Held { connection, slots, heard_at: now });
        Ok(())
    }

    /// Whether a span has sent HOLD, and has not left yet.
    pub fn has_holds(&self) -> bool {
        !self.held.is_empty()
    }

    /// The data of a working branch, for a message on another connection.
    pub fn work_of(&mut self, id: SpanId) -> Option<&mut W> {
        self.branches.get_mut(&id)?.work()
    }

    /// Returns `None` if the branch had no changes, and has ended.
    ///
    /// # Errors
    /// The branch is missing, or has another number of steps.
    pub fn prepare(
        &mut self,
        connection: Connection,
        id: SpanId,
        steps: usize,
        home: u16,
    ) -> Result<Option<&Record>, Refusal> {
        let branch = self.complete_branch(connection, id, steps)?;
        if !branch.has_changes() {
            self.end_branch(id);
            return Ok(None);
        }
        branch.kept = branch.work.take();
        let slots = branch.slots.clone();
        let changes = std::mem::take(&mut branch.changes);
        self.record_first(Record::Prepared { id, home, slots, changes });
        Ok(self.ledger.find(id))
    }

    /// Commits the span, and releases its slots here.
    ///
    /// # Errors
    /// The branch is missing, or has another number of steps.
    pub fn decide(
        &mut self,
        connection: Connection,
        id: SpanId,
        steps: usize,
        others: SlotRanges,
    ) -> Result<Commit<W>, Refusal> {
        let branch = self.complete_branch(connection, id, steps)?;
        let home = std::mem::take(&mut branch.slots).first().ok_or(Refusal::Lost)?;
        let record = (!others.is_empty()).then_some(Record::Decided { id, home, others });
        let commit =
            Commit { changes: std::mem::take(&mut branch.changes), record, work: branch.work.take() };
        match &commit.record {
            Some(record) => self.record_first(record.clone()),
            None => drop(self.branches.remove(&id)),
        }
        self.has_room = true;
        Ok(commit)
    }

    /// Returns `None` if the span has no prepared branch here.
    pub fn commit(&mut self, id: SpanId) -> Option<Commit<W>> {
        self.ledger.find(id).filter(|record| matches!(record, Record::Prepared { .. }))?;
        let work = self.end_branch(id).and_then(|branch| branch.kept);
        let Record::Prepared { changes, .. } = self.ledger.apply(Record::Ended(id))? else { return None };
        Some(Commit { changes, record: Some(Record::Ended(id)), work })
    }

    /// Ends a branch without its changes. A decision stays.
    pub fn abort(&mut self, id: SpanId) -> Option<Record> {
        self.end_branch(id);
        self.held.remove(&id);
        // `commit` only removes the prepared record and returns its changes. They are dropped here.
        self.commit(id)?.record
    }

    pub fn forget(&mut self, id: SpanId) -> Option<Record> {
        self.ledger.find(id).filter(|record| matches!(record, Record::Decided { .. }))?;
        self.end_branch(id);
        self.ledger.apply(Record::Ended(id));
        Some(Record::Ended(id))
    }

    /// Returns whether the span is committed. Otherwise it never will be.
    /// The caller must own the slot of the home.
    pub fn ask(&mut self, id: SpanId) -> bool {
        let is_committed = matches!(self.ledger.find(id), Some(Record::Decided { .. }));
        if !is_committed && Rule::AskAborts.applies() {
            self.end_branch(id);
        }
        is_committed
    }

    /// The slots that the branch of a span has locked here.
    pub fn slots_of(&self, id: SpanId) -> Option<&SlotRanges> {
        self.branches.get(&id).map(Branch::slots)
    }

    /// Whether a span has a branch here that shares its locks.
    pub fn only_reads(&self, id: SpanId) -> bool {
        self.branches.get(&id).is_some_and(|branch| branch.is_shared)
    }

    /// Records that the coordinator of a span is alive. The caller must call this after each message.
    pub fn heard(&mut self, now: Monotonic, connection: Connection, id: SpanId) {
        let branch = self.branches.get_mut(&id).filter(|branch| branch.connection == connection);
        branch.into_iter().for_each(|branch| branch.heard_at = now);
        self.held.get_mut(&id).into_iter().for_each(|held| held.heard_at = now);
    }

    /// The branch that PREPARE or DECIDE ends.
    fn complete_branch(
        &mut self,
        connection: Connection,
        id: SpanId,
        steps: usize,
    ) -> Result<&mut Branch<W>, Refusal> {
        if self.branch(connection, id)?.steps != steps || self.ledger.find(id).is_some() {
            self.end_branch(id);
        }
        assert!(self.has_its_locks(id), "the changes of a branch have no exclusive locks");
        self.branch(connection, id)
    }

    fn has_its_locks(&self, id: SpanId) -> bool {
        self.branches.get(&id).filter(|branch| branch.has_changes()).is_none_or(|branch| {
            let mut others = self.branches.iter().filter(|(other, _)| **other != id);
            !branch.is_shared && others.all(|(_, other)| !other.slots.intersects(&branch.slots))
        })
    }

    fn record_first(&mut self, record: Record) {
        assert!(self.ledger.apply(record).is_none(), "the record of a span has changed");
    }

    fn end_branch(&mut self, id: SpanId) -> Option<Branch<W>> {
        self.has_room = true;
        self.branches.remove(&id)
    }
}

/// Locks.
impl<W> Participant<W> {
    /// Whether no request needs to check the locks.
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.branches.is_empty()
            && self.ledger.is_empty()
            && self.waiters.is_empty()
            && self.held.is_empty()
            && self.reservations.is_empty()
    }

    /// Whether [`Participant::stops`] can be true for any slot.
    pub fn has_locks(&self) -> bool {
        self.locks(true).next().is_some() || !self.reservations.is_empty()
    }

    /// Whether an ordinary command on a key of this slot must wait. `conflicts` tells from the data of a
    /// working branch whether that branch has used the key.
    ///
    /// The changes of a working branch are not visible at any node yet. So a command without a conflict can
    /// run at once, and counts as earlier than the span.
    pub fn stops(&self, slot: u16, conflicts: impl Fn(&W) -> bool) -> bool {
        let mut ending = self.prepared_locks().chain(self.held.values().map(|held| &held.slots));
        let mut working = self.branches.values().filter(|branch| branch.slots.contains(slot));
        ending.any(|slots| slots.contains(slot))
            || working.any(|branch| branch.work.as_ref().is_none_or(&conflicts))
            || self.reservations.slots().any(|reserved| reserved == slot)
    }

    /// Keeps a slot for the blocked client behind this connection, until [`Participant::end_reservation`].
    pub fn reserve(&mut self, now: Monotonic, connection: Connection, slot: u16) {
        self.reservations.add(now, connection, slot);
        self.has_room = true;
    }

    pub fn end_reservation(&mut self, connection: Connection) {
        self.reservations.end(connection);
        self.has_room = true;
    }

    /// Whether a request of this connection waits for slots.
    pub fn is_waiting(&self, connection: Connection) -> bool {
        self.waiters.has(connection)
    }

    pub fn is_locked(&self, slot: u16) -> bool {
        self.locks(true).any(|slots| slots.contains(slot))
    }

    /// The slots that must not move now.
    pub fn pinned(&self) -> SlotRanges {
        let mut all = self.locked();
        self.ledger.decided().for_each(|slot| all.insert(slot));
        if Rule::PinSlots.applies() { all } else { SlotRanges::default() }
    }

    pub fn locked(&self) -> SlotRanges {
        let mut all = SlotRanges::default();
        self.locks(true).for_each(|slots| all.add(slots));
        all
    }

    /// Returns true if a request must wait. [`Participant::wake`] then names its connection later.
    pub fn must_wait(&mut self, connection: Connection, need: Need, slots: SlotRanges) -> bool {
        let is_taken = self.is_taken(need, &slots);
        let count = self.waiters.len();
        let must_wait = self.waiters.enter(connection, need, slots, is_taken, &self.reservations);
        self.has_room |= self.waiters.len() < count;
        must_wait
    }

    #[inline]
    pub fn can_wake(&self) -> bool {
        self.has_room
    }

    /// The connections whose request must be tried again.
    pub fn wake(&mut self) -> Vec<Connection> {
        self.has_room = false;
        let mut waiters = std::mem::take(&mut self.waiters);
        let woken = waiters.wake(|need, slots| self.is_taken(need, slots), &self.reservations);
        self.waiters = waiters;
        woken
    }

    /// Ends all waits, because this node does not lead its shard any more. Returns their connections.
    /// Reservations stay until they expire, because only then their keys get free for other blocked clients.
    pub fn step_down(&mut self) -> Vec<Connection> {
        record_situation("a primary steps down with a reserved element", || !self.reservations.is_empty());
        self.branches.clear();
        self.held.clear();
        self.has_room = false;
        std::mem::take(&mut self.waiters).wake_all()
    }

    /// The slots of all spans, or only of those that can write.
    fn locks(&self, with_readers: bool) -> impl Iterator<Item = &SlotRanges> {
        let prepared = self.prepared_locks();
        let branches = self.branches.values().filter(move |branch| with_readers || !branch.is_shared);
        branches.map(|branch| &branch.slots).chain(prepared).chain(self.held.values().map(|held| &held.slots))
    }

    /// The slots of the prepared branches.
    fn prepared_locks(&self) -> impl Iterator<Item = &SlotRanges> {
        Rule::KeepLocks.applies().then(|| self.ledger.prepared()).into_iter().flatten()
    }

    fn is_reserved(&self, wanted: &SlotRanges) -> bool {
        self.reservations.slots().any(|slot| wanted.contains(slot))
    }

    /// Whether a lock, a reservation or a stored decision keeps a request with this need from these slots.
    fn is_taken(&self, need: Need, wanted: &SlotRanges) -> bool {
        match need {
            Need::Move => self.pinned().intersects(wanted),
            Need::Use | Need::Read if self.is_reserved(wanted) => true,
            _ => self.locks(!need.only_reads()).any(|slots| slots.intersects(wanted)),
        }
    }
}

/// Failures.
impl<W> Participant<W> {
    pub fn end_connection(&mut self, connection: Connection) {
        self.branches.retain(|_, branch| branch.connection != connection);
        self.held.retain(|_, held| held.connection != connection);
        self.reservations.end(connection);
        self.waiters.leave(connection);
        self.has_room = true;
    }

    /// Handles LEAVE, and must follow each refusal. Other spans of the connection continue.
    pub fn leave(&mut self, connection: Connection, id: SpanId) {
        if self.branches.get(&id).is_some_and(|branch| branch.connection == connection) {
            self.branches.remove(&id);
        }
        self.held.remove(&id);
        self.waiters.leave(connection);
        self.has_room = true;
    }

    /// Ends the branches of silent coordinators. Call it at least once a second.
    /// Returns the connections whose reservations have ended.
    pub fn tick(&mut self, now: Monotonic) -> Vec<Connection> {
        if self.ticked_at.replace(now).is_some_and(|at| now.ms_since(at) > STALL_MS) {
            self.branches.values_mut().for_each(|branch| branch.heard_at = now);
            self.held.values_mut().for_each(|held| held.heard_at = now);
        }
        self.branches.retain(|_, branch| now.ms_since(branch.heard_at) < SILENCE_MS + branch.extension_ms);
        self.held.retain(|_, held| now.ms_since(held.heard_at) < SILENCE_MS);
        self.waiters.drop_absent();
        self.has_room |= !self.waiters.is_empty();
        self.reservations.expire(now)
    }

    /// The recoveries for the records whose coordinator is silent.
    pub fn orphans(&self) -> impl Iterator<Item = Recovery> {
        self.ledger.iter().filter(|record| self.slots_of(record.id()).is_none()).filter_map(Recovery::of)
    }

    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Applies a record from the primary or from a file.
    pub fn apply(&mut self, record: Record) {
        self.ledger.apply(record);
        self.has_room = true;
    }

    /// Forgets all spans, because other data replace the keys.
    pub fn clear(&mut self) {
        self.branches.clear();
        self.held.clear();
        self.ledger = Ledger::default();
        self.has_room = true;
    }
}

impl From<Refusal> for ErrorReply {
    fn from(refusal: Refusal) -> Self {
        Self::new(match refusal {
            Refusal::Locked => "LOCKED Another transaction has one of the slots",
            Refusal::Reserved => "RESERVED A blocked client has one of the slots",
            Refusal::Lost => "TRYAGAIN A node has given up its part of the transaction",
            Refusal::Full => "TRYAGAIN A node has too many transactions across shards",
            Refusal::TooLarge => "ERR A transaction across shards can write at most 384 MiB to each shard",
            Refusal::ServeFirst => "ERR A blocked client must be served between these requests",
        })
    }
}
