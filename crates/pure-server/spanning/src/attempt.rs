//! One attempt of a coordinator to run a span, with two-phase commit.
//!
//! ```text
//!  locking ─▶ running ─▶ preparing ─▶ deciding ─▶ committing ─▶ ended
//! ```
//!
//! - Locking: each primary locks its slots, which begins its branch.
//! - Running: the commands change private copies. Whenever all replies have arrived, the attempt is *ready*,
//!   and the caller adds further calls or commits.
//! - Preparing: all branches except the home get PREPARE.
//! - Deciding: the home gets DECIDE. The span is committed when the home has stored that decision.
//! - Committing: the prepared branches get COMMIT. Afterwards, the home may forget the decision.
//!
//! Each phase sends messages, and waits for all their answers. Calls that are known early leave with their
//! locks. If [`Attempt::commit`] is called that early too, PREPARE can also leave during `locking`.
//! An attempt without writes has no home, and ends after PREPARE has released its branches.
//!
//! A failure before `deciding` aborts all branches, and so does a refusal of DECIDE. A *queued* call runs
//! only at the commit, so its reply arrives with the answer to DECIDE or COMMIT.
//!
//! The attempt does no input or output. Its caller repeats [`Attempt::proceed`], sends the results of
//! [`Attempt::take_messages`], and passes the answers to [`Attempt::receive`].

use crate::failure::{CodedError, Failure};
use crate::message::{Answer, LockRequest, Message, Need, SlotCommand, SpanId, Verb};
use crate::participant::{CHANGES_MAX_BYTES, Refusal};
use crate::rule::Rule;
use shoal_protocol::{ErrorReply, SlotRanges};
use std::collections::VecDeque;

/// A branch with more changes becomes the home, because a home writes them only once.
const LARGE_BYTES: usize = 1024 * 1024;
const UNSERVED: &str = "CLUSTERDOWN Hash slot not served";
/// The error of an attempt that has lost a participant before its decision.
pub const UNREACHABLE: &str = "CLUSTERDOWN A node of the transaction does not reply. Nothing was changed";

/// The ID of a node. All coordinators lock nodes in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer(pub [u8; 40]);

/// Finds the primary of a slot.
pub type Owners<'a> = &'a dyn Fn(u16) -> Option<Peer>;

/// A command for the primary that owns a slot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    pub slot: u16,
    pub may_write: bool,
    pub step: SlotCommand,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Progress {
    /// Answers are missing.
    Busy,
    /// All slots are locked, and all calls that were not queued have their replies.
    Ready,
    Committed,
    Failed(Failure),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Locking,
    Running,
    Preparing,
    Deciding,
    Committing,
    Ended(Option<Failure>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    New,
    Locked,
    /// PREPARE was sent.
    Prepared,
    Ended,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Awaited {
    Lock,
    /// The indexes in `Attempt::replies` at which the replies belong.
    Run(Vec<usize>),
    Queue,
    Hold,
    Prepare,
    /// DECIDE or COMMIT.
    Commit,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Branch {
    peer: Peer,
    slots: SlotRanges,
    stage: Stage,
    /// The number of locks and commands that were sent. PREPARE and DECIDE carry it.
    steps: usize,
    may_write: bool,
    /// The size of its calls that can write, also of the unsent ones.
    write_bytes: usize,
    unsent: Unsent,
    /// The indexes of the replies that follow with the commit.
    queued: Vec<usize>,
    awaited: VecDeque<Awaited>,
}

/// The calls of a branch that are not sent yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Unsent {
    steps: Vec<SlotCommand>,
    /// The indexes of their replies.
    indexes: Vec<usize>,
    may_write: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Attempt {
    id: SpanId,
    phase: Phase,
    branches: Vec<Branch>,
    /// The kind of the first locks.
    need: Need,
    waits: bool,
    /// No calls follow the unsent ones, so these can be queued.
    has_all_calls: bool,
    /// [`Attempt::commit`] was called.
    is_committing: bool,
    /// The locks must last beyond the commit.
    holds: bool,
    /// The node of the coordinator. Its messages cost no round trip.
    myself: Option<Peer>,
    /// The index of the branch that decides. [`Attempt::commit`] chooses it. It is `None` without a write.
    home: Option<usize>,
    /// A participant has not confirmed its commit.
    is_incomplete: bool,
    replies: Vec<Option<Vec<u8>>>,
    messages: Vec<(Peer, Message)>,
}

impl Attempt {
    /// Creates an attempt that will lock these slots. Its first messages follow [`Attempt::proceed`].
    pub fn new(id: SpanId, owners: Owners<'_>, slots: &SlotRanges) -> Self {
        let by_peer = by_owner(owners, slots.iter());
        let failure = by_peer.is_none().then(|| Failure::Temporary(CodedError::new(UNSERVED)));
        let branches = by_peer.into_iter().flatten().map(|(peer, slots)| Branch::new(peer, slots));
        Self {
            id,
            phase: if failure.is_some() { Phase::Ended(failure) } else { Phase::Locking },
            branches: branches.collect(),
            need: Need::Lock,
            waits: true,
            has_all_calls: false,
            is_committing: false,
            holds: false,
            myself: None,
            home: None,
            is_incomplete: false,
            replies: Vec::new(),
            messages: Vec::new(),
        }
    }

    /// Names the node of the coordinator, which is the best home.
    pub fn at(self, myself: Option<Peer>) -> Self {
        Self { myself, ..self }
    }

    pub fn id(&self) -> SpanId {
        self.id
    }

    /// Adds calls. Their slots must be among those of [`Attempt::new`], unless the attempt is ready.
    /// With `is_last`, no further calls follow, and the replies can wait for the commit.
    pub fn call(&mut self, owners: Owners<'_>, calls: Vec<Call>, is_last: bool) {
        self.has_all_calls = is_last;
        if calls.iter().map(|call| call.step.size_bytes()).sum::<usize>() > CHANGES_MAX_BYTES {
            self.abort(Failure::Refused(ErrorReply::from(Refusal::TooLarge).into()));
        }
        let find =
            |branches: &[Branch], slot: u16| branches.iter().position(|branch| branch.slots.contains(slot));
        let known = Vec::from_iter(calls.iter().map(|call| find(&self.branches, call.slot)));
        let missing = calls.iter().zip(&known).filter(|(_, branch)| branch.is_none());
        self.lock_on_the_way(owners, missing.map(|(call, _)| call.slot));
        let share = calls.len().div_ceil(self.branches.len().max(1));
        self.replies.reserve(calls.len());
        for (call, branch) in calls.into_iter().zip(known) {
            if let Some(index) = branch.or_else(|| find(&self.branches, call.slot)) {
                let Branch { write_bytes, unsent, .. } = &mut self.branches[index];
                if unsent.steps.is_empty() {
                    unsent.steps.reserve(2 * share);
                    unsent.indexes.reserve(2 * share);
                }
                *write_bytes += if call.may_write { call.step.size_bytes() } else { 0 };
                unsent.may_write |= call.may_write;
                unsent.steps.push(call.step);
                unsent.indexes.push(self.replies.len());
                self.replies.push(None);
            }
        }
        // The calls need not wait for their locks, because a refused lock ends its branch.
        if self.phase == Phase::Running {
            self.send_all_calls();
        }
    }

    /// Adds slots without waiting for them. The attempt must be ready.
    fn lock_on_the_way(&mut self, owners: Owners<'_>, slots: impl Iterator<Item = u16>) {
        let Some(missing) = by_owner(owners, slots) else {
            return self.abort(Failure::Temporary(CodedError::new(UNSERVED)));
        };
        for (peer, slots) in missing {
            let index = self.branches.iter().position(|branch| branch.peer == peer).unwrap_or_else(|| {
                self.branches.push(Branch::new(peer, SlotRanges::default()));
                self.branches.len() - 1
            });
            self.branches[index].slots.add(&slots);
            if !matches!(self.phase, Phase::Ended(_)) {
                self.branches[index].stage = Stage::Locked;
                self.send(
                    index,
                    Verb::Lock(LockRequest { need: self.need, slots, waits: false }),
                    Awaited::Lock,
                );
            }
        }
    }

    /// Chooses the first locks. They are shared if the attempt has all its calls, and none can write. An
    /// attempt that never `waits` needs no order and blocks no connection, but can end with
    /// [`Failure::Conflict`]. It must precede [`Attempt::proceed`].
    pub fn choose_locks(&mut self, waits: bool) {
        if self.has_all_calls && !self.branches.iter().any(|branch| branch.unsent.may_write) {
            self.need = Need::Share;
        }
        self.waits = waits;
    }

    /// Lets all locks be shared, because no call will write. It must precede the first call.
    pub fn only_read(&mut self) {
        self.need = Need::Share;
    }

    /// Keeps all locks beyond the commit, until the caller sends LEAVE. A span with Pub/Sub messages needs
    /// this. The attempt must be ready, and is ready again when no participant has an unconfirmed message.
    pub fn hold(&mut self) {
        self.holds = true;
        for index in 0..self.branches.len() {
            self.send(index, Verb::Hold, Awaited::Hold);
        }
    }

    /// Chooses the home, and lets [`Attempt::proceed`] commit once the calls have run. No call may follow.
    /// The attempt need not be ready, or have any locks yet.
    pub fn commit(&mut self) {
        let rank = |branch: &Branch| (branch.write_bytes / LARGE_BYTES, Some(branch.peer) == self.myself);
        let writers = self.branches.iter().enumerate().filter(|(_, branch)| branch.write_bytes > 0);
        self.home = writers.rev().max_by_key(|(_, branch)| rank(branch)).map(|(index, _)| index);
        self.is_committing = true;
    }

    /// Ends the attempt, unless the home may have decided.
    pub fn abort(&mut self, failure: Failure) {
        if matches!(self.phase, Phase::Locking | Phase::Running | Phase::Preparing) {
            self.end_branches(failure);
        }
    }

    /// Sends what can be sent now.
    pub fn proceed(&mut self) -> Progress {
        while !self.is_waiting() {
            match &self.phase {
                Phase::Locking => self.lock_next(),
                Phase::Running if self.branches.iter().any(|branch| !branch.unsent.steps.is_empty()) => {
                    self.send_all_calls();
                }
                Phase::Running if self.is_committing => self.prepare(),
                Phase::Running => return Progress::Ready,
                Phase::Preparing => self.decide(),
                Phase::Deciding => self.commit_others(),
                Phase::Committing => self.finish(),
                Phase::Ended(failure) => {
                    return failure.clone().map_or(Progress::Committed, Progress::Failed);
                }
            }
        }
        Progress::Busy
    }

    /// Takes the answer to the oldest message for this node that [needs one](Message::needs_answer).
    pub fn receive(&mut self, peer: Peer, answer: Answer) {
        let Some(branch) = self.branches.iter_mut().find(|branch| branch.peer == peer) else { return };
        let Some(awaited) = branch.awaited.pop_front() else { return };
        match (awaited, answer) {
            (Awaited::Lock | Awaited::Queue | Awaited::Hold, Answer::Done)
            | (Awaited::Prepare, Answer::Prepared) => {}
            (Awaited::Prepare, Answer::Released) => branch.stage = Stage::Ended,
            (Awaited::Run(indexes), Answer::Replies(replies)) if indexes.len() == replies.len() => {
                indexes.into_iter().zip(replies).for_each(|(index, reply)| self.replies[index] = Some(reply));
            }
            (Awaited::Commit, Answer::Replies(replies)) => {
                let indexes = std::mem::take(&mut branch.queued).into_iter();
                indexes.zip(replies).for_each(|(index, reply)| self.replies[index] = Some(reply));
            }
            (Awaited::Commit, Answer::Done) if self.phase == Phase::Committing => {}
            (Awaited::Commit, _) if self.phase == Phase::Committing => self.is_incomplete = true,
            (Awaited::Commit, Answer::Refused(text)) => self.end_branches(Failure::of(peer, text)),
            (_, Answer::Refused(text)) => self.abort(Failure::of(peer, text)),
            (awaited, _) => {
                branch.awaited.push_front(awaited);
                self.lose(peer);
            }
        }
    }

    /// The connection to a node has failed. No further answer follows on it.
    pub fn lose(&mut self, peer: Peer) {
        let Some(branch) = self.branches.iter_mut().find(|branch| branch.peer == peer) else { return };
        let awaits_commit = std::mem::take(&mut branch.awaited).contains(&Awaited::Commit);
        match self.phase {
            Phase::Deciding if awaits_commit => {
                self.branches.iter_mut().for_each(|branch| branch.awaited.clear());
                self.phase = Phase::Ended(Some(Failure::Unknown));
            }
            Phase::Committing => self.is_incomplete |= awaits_commit,
            // The message that follows fails too.
            Phase::Deciding | Phase::Ended(_) => {}
            _ if branch.stage == Stage::Ended => {}
            _ => self.abort(Failure::Temporary(CodedError::new(UNREACHABLE))),
        }
    }

    /// The messages to send, in their order.
    pub fn take_messages(&mut self) -> Vec<(Peer, Message)> {
        std::mem::take(&mut self.messages)
    }

    /// The replies to the calls since the last time. Those that were lost are empty.
    pub fn take_replies(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.replies).into_iter().map(Option::unwrap_or_default).collect()
    }

    /// Each participant with its slots.
    pub fn participants(&self) -> impl Iterator<Item = (Peer, &SlotRanges)> {
        self.branches.iter().map(|branch| (branch.peer, &branch.slots))
    }

    /// One slot of each participant with a call that can write.
    pub fn written_slots(&self) -> Vec<u16> {
        self.branches
            .iter()
            .filter(|branch| branch.may_write)
            .filter_map(|branch| branch.slots.first())
            .collect()
    }

    /// The replies so far, if the home has decided.
    pub fn committed_replies(&self) -> Option<&[Option<Vec<u8>>]> {
        matches!(self.phase, Phase::Committing | Phase::Ended(Some(Failure::RepliesLost)))
            .then_some(&self.replies)
    }

    /// One slot of each participant that has not sent the replies of its queued calls.
    pub fn unanswered_slots(&self) -> impl Iterator<Item = u16> {
        self.branches
            .iter()
            .filter(|branch| !branch.queued.is_empty())
            .filter_map(|branch| branch.slots.first())
    }

    /// Takes the replies for one of [`Attempt::unanswered_slots`], after [`Failure::RepliesLost`].
    pub fn add_late_replies(&mut self, slot: u16, replies: Vec<Vec<u8>>) {
        let branch = self.branches.iter_mut().find(|branch| branch.slots.contains(slot));
        let indexes = branch.into_iter().flat_map(|branch| std::mem::take(&mut branch.queued));
        indexes.zip(replies).for_each(|(index, reply)| self.replies[index] = Some(reply));
        self.phase = Phase::Ended(self.replies.contains(&None).then_some(Failure::RepliesLost));
    }

    /// Whether the attempt has some of its first locks, and waits for others.
    pub fn holds_up_others(&self) -> bool {
        self.phase == Phase::Locking && self.branches.get(1).is_some_and(|branch| branch.stage != Stage::New)
    }

    /// Whether a participant may keep its branch after the end. The caller must then send LEAVE.
    pub fn leaves_branches(&self) -> bool {
        self.holds || self.is_incomplete || self.phase == Phase::Ended(Some(Failure::Unknown))
    }
}

/// The phases.
impl Attempt {
    fn is_waiting(&self) -> bool {
        // A rule always applies, except in the tests that show why it is necessary.
        let is_hasty = self.phase == Phase::Preparing && !Rule::PrepareFirst.applies();
        !is_hasty && self.branches.iter().any(|branch| !branch.awaited.is_empty())
    }

    /// Requests the next locks. An attempt that waits for locks asks one node after another, which prevents
    /// deadlocks. Any other attempt asks all nodes at once, but the home first.
    ///
    /// The home must have its branch before another branch prepares, because a prepared branch can ask it for
    /// the decision with [`Verb::Ask`]. Otherwise the home could answer that it has none, and then still
    /// decide.
    fn lock_next(&mut self) {
        let is_new = |index: &usize| self.branches[*index].stage == Stage::New;
        let mut chosen: Vec<usize> = (0..self.branches.len()).filter(is_new).collect();
        let is_last = chosen.len() == 1;
        match self.home.filter(is_new) {
            _ if chosen.is_empty() => self.phase = Phase::Running,
            _ if self.waits => chosen.truncate(1),
            Some(home) => chosen = vec![home],
            None => {}
        }
        for index in chosen {
            self.lock(index);
            // PREPARE releases a branch without changes, so that one must be the last.
            let may_prepare = is_last || !self.waits && self.branches[index].may_write;
            if self.is_committing && may_prepare && self.home != Some(index) {
                self.prepare_branch(index);
            }
        }
    }

    fn lock(&mut self, index: usize) {
        let lock =
            LockRequest { need: self.need, slots: self.branches[index].slots.clone(), waits: self.waits };
        self.branches[index].stage = Stage::Locked;
        self.send(index, Verb::Lock(lock), Awaited::Lock);
        self.send_calls(index);
    }

    fn send_all_calls(&mut self) {
        (0..self.branches.len()).for_each(|index| self.send_calls(index));
    }

    fn send_calls(&mut self, index: usize) {
        let branch = &mut self.branches[index];
        let Unsent { steps, indexes, may_write } = std::mem::take(&mut branch.unsent);
        if steps.is_empty() {
            return;
        }
        let is_queued = self.has_all_calls && may_write && !branch.may_write;
        branch.may_write |= may_write;
        branch.steps += steps.len();
        if is_queued {
            branch.queued = indexes;
            self.send(index, Verb::Queue(steps), Awaited::Queue);
        } else {
            self.send(index, Verb::Run(steps), Awaited::Run(indexes));
        }
    }

    fn prepare(&mut self) {
        self.phase = Phase::Preparing;
        for index in 0..self.branches.len() {
            if self.branches[index].stage == Stage::Locked && self.home != Some(index) {
                self.prepare_branch(index);
            }
        }
    }

    fn prepare_branch(&mut self, index: usize) {
        let home = self.home.and_then(|home| self.branches[home].slots.first()).unwrap_or(0);
        self.branches[index].stage = Stage::Prepared;
        self.send(index, Verb::Prepare { steps: self.branches[index].steps, home }, Awaited::Prepare);
    }

    fn decide(&mut self) {
        let mut others = self.branches.iter().enumerate().filter(|&(index, _)| self.home != Some(index));
        assert!(
            others.all(|(_, branch)| matches!(branch.stage, Stage::Prepared | Stage::Ended))
                && !self.is_waiting(),
            "the home would decide before the others are prepared"
        );
        self.phase = Phase::Deciding;
        if let Some(home) = self.home {
            let others = self.prepared().into_iter().map(|(_, slot)| slot).collect();
            self.send(home, Verb::Decide { steps: self.branches[home].steps, others }, Awaited::Commit);
        }
    }

    fn commit_others(&mut self) {
        self.phase = Phase::Committing;
        for (index, slot) in self.prepared() {
            self.send(index, Verb::Commit(slot), Awaited::Commit);
        }
    }

    fn finish(&mut self) {
        let may_forget = !self.is_incomplete || !Rule::CommitFirst.applies();
        if let Some(home) = self.home
            && may_forget
            && !self.prepared().is_empty()
        {
            self.messages.push((self.branches[home].peer, Message { id: self.id, verb: Verb::Forget }));
        }
        self.phase = Phase::Ended(self.replies.contains(&None).then_some(Failure::RepliesLost));
    }

    /// The prepared branches, each with one of its slots.
    fn prepared(&self) -> Vec<(usize, u16)> {
        let branches = self.branches.iter().enumerate().filter(|(_, branch)| branch.stage == Stage::Prepared);
        branches.filter_map(|(index, branch)| Some((index, branch.slots.first()?))).collect()
    }

    fn end_branches(&mut self, failure: Failure) {
        assert!(!matches!(self.phase, Phase::Committing | Phase::Ended(None)), "a committed span is aborted");
        for branch in &mut self.branches {
            branch.awaited.clear();
            if matches!(std::mem::replace(&mut branch.stage, Stage::Ended), Stage::Locked | Stage::Prepared) {
                self.messages.push((branch.peer, Message { id: self.id, verb: Verb::Abort }));
            }
        }
        self.phase = Phase::Ended(Some(failure));
    }

    fn send(&mut self, index: usize, verb: Verb, awaited: Awaited) {
        let branch = &mut self.branches[index];
        branch.steps += usize::from(awaited == Awaited::Lock);
        branch.awaited.push_back(awaited);
        self.messages.push((branch.peer, Message { id: self.id, verb }));
    }
}

impl Branch {
    fn new(peer: Peer, slots: SlotRanges) -> Self {
        Self {
            peer,
            slots,
            stage: Stage::New,
            steps: 0,
            may_write: false,
            write_bytes: 0,
            unsent: Unsent::default(),
            queued: Vec::new(),
            awaited: VecDeque::new(),
        }
    }
}

/// The slots of each node, in the order of the nodes. `None` if one has no owner.
fn by_owner(owners: Owners<'_>, slots: impl Iterator<Item = u16>) -> Option<Vec<(Peer, SlotRanges)>> {
    let mut groups: Vec<(Peer, SlotRanges)> = Vec::new();
    for slot in slots {
        let peer = owners(slot)?;
        // Neighbouring slots usually have the same owner.
        match groups.iter_mut().rfind(|(other, _)| *other == peer) {
            Some((_, slots)) => slots.insert(slot),
            None => groups.push((peer, SlotRanges::one(slot))),
        }
    }
    groups.sort_unstable_by_key(|(peer, _)| *peer);
    Some(groups)
}
