//! Chooses the first locks of an attempt, and whether it waits for them.
//!
//! A first attempt is optimistic. It never waits for a lock, so it can ask all primaries at once, on
//! connections that other spans use too. If it fails, the next attempts wait in the queues of the locks. They
//! also lock the slots that the earlier ones have needed, and in the end all slots, so that no job starves.

use shoal_protocol::SlotRanges;

/// The number of conflicts after which a job locks all slots.
/// The first attempt waits for no lock, so it often has one.
const CONFLICTS_MAX: u32 = 5;
/// How often a job lets blocked clients go first.
const YIELDS_MAX: u32 = 2;
/// The maximum size of requests whose messages share their connections. Larger ones would delay the others.
const SHARING_MAX_BYTES: usize = 1024 * 1024;
/// The time after which KEYS and DBSIZE no longer try to see all shards at the same moment, because slots
/// keep moving.
const WHOLE_READ_MS: u64 = 1000;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct LockPlan {
    pub slots: FirstLocks,
    pub mode: LockMode,
}

/// The slots that an attempt locks before its commands run. A command on any other slot asks for that lock on
/// its way, and never waits for it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FirstLocks {
    /// None. Each lock travels with the first command that needs it, which saves a round trip.
    WithFirstCommands,
    Upfront(SlotRanges),
    /// One slot of each primary. This reaches all shards even while other slots move.
    OneSlotPerShard,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LockMode {
    /// The attempt fails if a slot is locked. It uses the connections that all spans share.
    TryOnSharedLinks,
    /// The same, on connections of its own.
    TryOnOwnLinks,
    /// The attempt waits for its first locks. That stops a connection, so it has its own ones.
    Wait,
}

/// The facts about the requests of an attempt on which its locks depend.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub kind: WorkloadKind,
    /// The slots of the named keys and of the watched ones. KEYS and similar commands name all slots.
    pub slots: SlotRanges,
    /// It is a command such as BLPOP, which keeps its connections while it waits for data.
    pub may_block: bool,
    pub size_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum WorkloadKind {
    /// One script, outside of a transaction.
    OneScript,
    /// One command that only reads, outside of a transaction.
    OneRead,
    Other,
}

/// The locks that the earlier attempts of a job have needed, and how often they have not got them.
#[derive(Debug, Default)]
pub(super) struct LockHistory {
    /// It includes the slots that scripts have used without declaring them.
    slots: SlotRanges,
    conflicts: u32,
    yields: u32,
}

impl LockPlan {
    /// `failing_ms` is the duration of the job's temporary failures, if it has any.
    pub fn choose(workload: &Workload, history: &LockHistory, failing_ms: Option<u64>) -> Self {
        let mode = if history.conflicts > 0 || !history.may_yield() || failing_ms.is_some() {
            LockMode::Wait
        } else if workload.may_block || workload.size_bytes > SHARING_MAX_BYTES {
            LockMode::TryOnOwnLinks
        } else {
            LockMode::TryOnSharedLinks
        };
        let mut needed = history.slots.clone();
        needed.add(&workload.slots);
        let keeps_failing = failing_ms.is_some_and(|failing_ms| failing_ms > WHOLE_READ_MS);
        let slots = match workload.kind {
            WorkloadKind::OneScript if mode != LockMode::Wait => FirstLocks::WithFirstCommands,
            WorkloadKind::OneRead if keeps_failing && needed == SlotRanges::all() => {
                FirstLocks::OneSlotPerShard
            }
            _ => FirstLocks::Upfront(needed),
        };
        Self { slots, mode }
    }
}

impl LockHistory {
    /// Records slots that a failed attempt has asked for.
    pub fn record_slots(&mut self, slots: &SlotRanges) {
        self.slots.add(slots);
    }

    /// Records an attempt that has not got a lock, or must be repeated. The next one locks `wanted` first.
    pub fn record_conflict(&mut self, wanted: &SlotRanges) {
        self.conflicts += 1;
        if self.conflicts < CONFLICTS_MAX {
            self.slots.add(wanted);
        } else {
            self.slots = SlotRanges::all();
        }
    }

    /// Whether the job may let another blocked client go first.
    pub fn may_yield(&self) -> bool {
        self.yields < YIELDS_MAX
    }

    pub fn record_yield(&mut self) {
        self.yields += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::FirstLocks::{OneSlotPerShard, Upfront, WithFirstCommands};
    use super::LockMode::{TryOnOwnLinks, TryOnSharedLinks, Wait};
    use super::*;

    /// The slot that the failed attempts of the table have used without declaring it.
    const UNDECLARED: u16 = 9;

    /// The earlier attempts of a job.
    #[derive(Clone, Copy)]
    enum Past {
        Nothing,
        Conflicts(u32),
        Yields(u32),
        FailingMs(u64),
    }

    fn choose(workload: &Workload, past: Past) -> LockPlan {
        let mut history = LockHistory::default();
        let mut failing_ms = None;
        match past {
            Past::Nothing => {}
            Past::Conflicts(count) => {
                history.record_slots(&SlotRanges::one(UNDECLARED));
                (0..count).for_each(|_| history.record_conflict(&workload.slots));
            }
            Past::Yields(count) => (0..count).for_each(|_| history.record_yield()),
            Past::FailingMs(duration_ms) => failing_ms = Some(duration_ms),
        }
        LockPlan::choose(workload, &history, failing_ms)
    }

    #[test]
    fn the_locks_depend_on_the_requests_and_on_the_earlier_attempts() {
        use Past::{Conflicts, FailingMs, Nothing, Yields};
        let named = || Upfront(SlotRanges::from_iter([1, 5]));
        let used = || Upfront(SlotRanges::from_iter([1, 5, UNDECLARED]));
        let all = || Upfront(SlotRanges::all());
        let slots = SlotRanges::from_iter([1, 5]);
        let mset = Workload { kind: WorkloadKind::Other, slots, may_block: false, size_bytes: 100 };
        let largest_shared = Workload { size_bytes: SHARING_MAX_BYTES, ..mset.clone() };
        let large = Workload { size_bytes: SHARING_MAX_BYTES + 1, ..mset.clone() };
        let blpop = Workload { may_block: true, ..mset.clone() };
        let flushall = Workload { slots: SlotRanges::all(), ..mset.clone() };
        let script = Workload { kind: WorkloadKind::OneScript, ..mset.clone() };
        let large_script = Workload { kind: WorkloadKind::OneScript, ..large.clone() };
        let mget = Workload { kind: WorkloadKind::OneRead, ..mset.clone() };
        let keys = Workload { kind: WorkloadKind::OneRead, ..flushall.clone() };
        let too_long = FailingMs(WHOLE_READ_MS + 1);
        for (case, workload, past, slots, mode) in [
            ("a first attempt", &mset, Nothing, named(), TryOnSharedLinks),
            ("the largest request that shares", &largest_shared, Nothing, named(), TryOnSharedLinks),
            ("a large request", &large, Nothing, named(), TryOnOwnLinks),
            ("a blocking command", &blpop, Nothing, named(), TryOnOwnLinks),
            ("a blocking command after a conflict", &blpop, Conflicts(1), used(), Wait),
            ("one conflict", &mset, Conflicts(1), used(), Wait),
            ("some conflicts", &mset, Conflicts(CONFLICTS_MAX - 1), used(), Wait),
            ("too many conflicts", &mset, Conflicts(CONFLICTS_MAX), all(), Wait),
            ("a blocked client went first", &mset, Yields(YIELDS_MAX - 1), named(), TryOnSharedLinks),
            ("too many went first", &mset, Yields(YIELDS_MAX), named(), Wait),
            ("a temporary failure", &mset, FailingMs(0), named(), Wait),
            ("a script", &script, Nothing, WithFirstCommands, TryOnSharedLinks),
            ("a large script", &large_script, Nothing, WithFirstCommands, TryOnOwnLinks),
            ("a script after a conflict", &script, Conflicts(1), used(), Wait),
            ("a script after a temporary failure", &script, FailingMs(0), named(), Wait),
            ("KEYS", &keys, Nothing, all(), TryOnSharedLinks),
            ("KEYS while slots move", &keys, FailingMs(WHOLE_READ_MS), all(), Wait),
            ("KEYS while slots keep moving", &keys, too_long, OneSlotPerShard, Wait),
            ("FLUSHALL while slots keep moving", &flushall, too_long, all(), Wait),
            ("MGET while slots keep moving", &mget, too_long, named(), Wait),
        ] {
            assert_eq!(choose(workload, past), LockPlan { slots, mode }, "{case}");
        }
    }
}
