//! Lets commands such as MGET and MSET of several clients share one span, and so its messages and records.
//!
//! A *group* has commands that arrive in the same turn and need the same primaries. So the failure of a shard
//! concerns all of them or none. Either all of them read, or all of them write. No command waits for further
//! ones, but it waits for a running group whose locks it would meet.
//!
//! A group is only an optimisation. It has one attempt, which waits for no lock. If that fails, each command
//! continues in a job of its own.

use crate::forwarding::{Operation, OperationKind, Origin};
use shoal_cluster::ClusterView;
use shoal_cluster::view::NodeKey;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{CommandId, SlotSet, keys};
use shoal_spanning::plans::may_write;
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;

/// A group takes no further command after this number of them, or of bytes.
const COMMANDS_MAX: usize = 32;
const GROUP_MAX_BYTES: usize = 64 * 1024;
/// The longest time for which a command waits here. An older group stops no command, because it may wait for
/// a failed node.
const WAIT_MS: u64 = 20;

/// Each client has at most one command here. `T` is [`Operation`], except in tests.
pub(super) struct Groups<T> {
    /// Groups of one command, the oldest first.
    waiting: Vec<Group<T>>,
    /// The claims of the running jobs by their numbers, each with its start.
    running: BTreeMap<u64, (Monotonic, Claim)>,
    /// The present limit for the commands of a group. A larger group meets the locks of other coordinators
    /// more often, so each failure halves the limit, and each new group raises it by one.
    commands_max: usize,
    /// A command has arrived or a job has ended since the last [`Groups::take_ready`].
    has_news: bool,
}

pub(super) struct Group<T> {
    pub commands: Vec<T>,
    pub claim: Claim,
    /// The arrival of the first command.
    pub since: Monotonic,
}

/// The needs of a command, or of a group.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    kind: Kind,
    slots: Vec<u16>,
    size_bytes: usize,
}

/// Only commands of the same kind form a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    writes: bool,
    primaries: Vec<NodeKey>,
}

/// The slots that earlier commands have claimed.
#[derive(Default)]
struct Taken {
    used: SlotSet,
    written: SlotSet,
}

impl<T> Groups<T> {
    pub fn new() -> Self {
        Self { waiting: Vec::new(), running: BTreeMap::new(), commands_max: COMMANDS_MAX, has_news: false }
    }

    pub fn add(&mut self, now: Monotonic, command: T, claim: Claim) {
        self.waiting.push(Group { commands: vec![command], claim, since: now });
        self.has_news = true;
    }

    /// The time at which [`Groups::take_ready`] must run again, unless a job ends earlier.
    #[inline]
    pub fn wake_at(&self) -> Option<Monotonic> {
        self.waiting.first().map(|oldest| oldest.since.plus_ms(WAIT_MS))
    }

    /// Returns the groups that can begin now. [`Groups::record_start`] must follow for each.
    pub fn take_ready(&mut self, now: Monotonic) -> Vec<Group<T>> {
        let has_news = std::mem::take(&mut self.has_news);
        if !self.wake_at().is_some_and(|at| has_news || at <= now) {
            return Vec::new();
        }
        let mut taken = Taken::default();
        let recent = self.running.values().filter(|(began_at, _)| now.ms_since(*began_at) < WAIT_MS);
        recent.for_each(|(_, claim)| taken.add(claim));

        let mut ready = Vec::new();
        for candidates in by_kind(std::mem::take(&mut self.waiting)) {
            // Its claim is not taken yet, because the commands of one group can have common slots.
            let mut open: Option<Group<T>> = None;
            for candidate in candidates {
                if let Some(full) = open.take_if(|group| group.is_full(self.commands_max)) {
                    taken.add(&full.claim);
                    ready.push(full);
                }
                if taken.stops(&candidate.claim) && now.ms_since(candidate.since) < WAIT_MS {
                    // Otherwise later commands could keep its slots busy.
                    taken.add(&candidate.claim);
                    self.waiting.push(candidate);
                } else if let Some(group) = &mut open {
                    group.join(candidate);
                } else {
                    open = Some(candidate);
                }
            }
            if let Some(last) = open {
                taken.add(&last.claim);
                ready.push(last);
            }
        }
        self.waiting.sort_by_key(|group| group.since);
        self.commands_max = COMMANDS_MAX.min(self.commands_max + ready.len());
        ready
    }

    pub fn record_start(&mut self, now: Monotonic, job: u64, claim: Claim) {
        self.running.insert(job, (now, claim));
    }

    /// Records the end of any job.
    pub fn record_end(&mut self, job: u64) {
        self.has_news |= self.running.remove(&job).is_some();
    }

    /// Records that a group with this number of commands has failed.
    pub fn record_failure(&mut self, commands: usize) {
        self.commands_max = (self.commands_max.min(commands) / 2).max(1);
    }
}

/// Whether an operation can be a part of a group. These commands make all their calls in one round, and never
/// block.
pub(super) fn is_suitable(operation: &Operation) -> bool {
    use CommandId as Id;
    let [(command, words)] = operation.requests.as_slice() else { return false };
    matches!(command.id, Id::Mget | Id::Mset | Id::Exists | Id::Del | Id::Unlink)
        && operation.kind == OperationKind::Command
        && matches!(operation.origin, Origin::Client(_))
        && words.size_bytes() < GROUP_MAX_BYTES
}

impl Claim {
    /// Returns `None` if the operation is not [suitable](is_suitable), or if one of its slots has no owner.
    pub fn of(view: &ClusterView, operation: &Operation) -> Option<Self> {
        if !is_suitable(operation) {
            return None;
        }
        let (command, words) = operation.requests.first()?;
        let mut slots = Vec::with_capacity(words.count());
        keys::for_each(command, &words.request(), |key| slots.push(key_slot(key)));
        let mut primaries = slots.iter().map(|&slot| view.owners.get(slot)).collect::<Option<Vec<_>>>()?;
        primaries.sort_unstable();
        primaries.dedup();
        Some(Self {
            kind: Kind { writes: may_write(command), primaries },
            slots,
            size_bytes: words.size_bytes(),
        })
    }
}

impl<T> Group<T> {
    fn is_full(&self, commands_max: usize) -> bool {
        self.commands.len() >= commands_max || self.claim.size_bytes >= GROUP_MAX_BYTES
    }

    fn join(&mut self, other: Self) {
        self.commands.extend(other.commands);
        self.claim.slots.extend(other.claim.slots);
        self.claim.size_bytes += other.claim.size_bytes;
    }
}

impl Taken {
    fn add(&mut self, claim: &Claim) {
        for &slot in &claim.slots {
            self.used.insert(slot);
            if claim.kind.writes {
                self.written.insert(slot);
            }
        }
    }

    /// Readers share their locks.
    fn stops(&self, claim: &Claim) -> bool {
        let obstacles = if claim.kind.writes { &self.used } else { &self.written };
        claim.slots.iter().any(|&slot| obstacles.contains(slot))
    }
}

/// Returns one list for each kind. The lists have the order of their first commands.
fn by_kind<T>(groups: Vec<Group<T>>) -> Vec<Vec<Group<T>>> {
    let mut indexes: BTreeMap<Kind, usize> = BTreeMap::new();
    let mut lists: Vec<Vec<Group<T>>> = Vec::new();
    for group in groups {
        if let Some(&index) = indexes.get(&group.claim.kind) {
            lists[index].push(group);
        } else {
            indexes.insert(group.claim.kind.clone(), lists.len());
            lists.push(vec![group]);
        }
    }
    lists
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The slots below 100 belong to one primary, the next hundred to another one, and so on.
    fn claim(writes: bool, slots: &[u16]) -> Claim {
        let primaries = slots.iter().map(|slot| NodeKey(u32::from(slot / 100))).collect();
        Claim { kind: Kind { writes, primaries }, slots: slots.to_vec(), size_bytes: 100 }
    }

    /// Adds commands that are named by letters, and begins all that are ready. Capitals write. The number of
    /// a job is its first letter. Returns the letters of each new group.
    fn start(groups: &mut Groups<char>, now_ms: u64, commands: &[(char, &[u16])]) -> Vec<String> {
        let now = Monotonic::from_ms(now_ms);
        for &(name, slots) in commands {
            groups.add(now, name, claim(name.is_uppercase(), slots));
        }
        let mut names = Vec::new();
        for group in groups.take_ready(now) {
            groups.record_start(now, group.commands[0].into(), group.claim);
            names.push(String::from_iter(group.commands));
        }
        names
    }

    #[test]
    fn a_group_has_one_set_of_primaries_and_either_reads_or_writes() {
        let commands: [(char, &[u16]); 5] =
            [('A', &[1, 101]), ('b', &[2, 102]), ('C', &[1, 103]), ('D', &[4, 204]), ('e', &[2, 105])];
        assert_eq!(start(&mut Groups::new(), 0, &commands), ["AC", "be", "D"]);
    }

    #[test]
    fn a_command_waits_only_for_locks_that_it_would_meet() {
        let groups = &mut Groups::new();
        assert_eq!(start(groups, 0, &[('a', &[1, 101])]), ["a"]);
        assert_eq!(start(groups, 1, &[('b', &[1, 102])]), ["b"], "readers share their locks");
        assert_eq!(start(groups, 2, &[('C', &[3, 101]), ('D', &[4, 104])]), ["D"]);
        assert!(start(groups, 3, &[('e', &[5, 101])]).is_empty(), "a reader does not pass a writer");
        groups.record_end('a'.into());
        assert_eq!(start(groups, 4, &[]), ["C"]);
        groups.record_end('C'.into());
        assert_eq!(start(groups, 5, &[]), ["e"]);
        assert_eq!(groups.wake_at(), None);
    }

    #[test]
    fn a_slow_group_delays_others_for_a_limited_time() {
        let groups = &mut Groups::new();
        assert_eq!(start(groups, 0, &[('A', &[1, 101, 201]), ('B', &[1, 102])]), ["A"]);
        assert_eq!(groups.wake_at(), Some(Monotonic::from_ms(WAIT_MS)));
        assert!(start(groups, WAIT_MS - 1, &[]).is_empty());
        assert_eq!(start(groups, WAIT_MS, &[]), ["B"]);
        assert_eq!(start(groups, WAIT_MS, &[('C', &[3, 101])]), ["C"]);
    }

    #[test]
    fn groups_shrink_after_a_failure_and_grow_again() {
        let groups = &mut Groups::new();
        let sizes = |groups: &mut Groups<char>, count: usize| {
            let commands: Vec<(char, &[u16])> = vec![('a', &[1, 101]); count];
            Vec::from_iter(start(groups, 0, &commands).iter().map(String::len))
        };
        assert_eq!(sizes(groups, COMMANDS_MAX + 1), [COMMANDS_MAX, 1]);
        groups.record_failure(4);
        assert_eq!(sizes(groups, 5), [2, 2, 1]);
        assert_eq!(sizes(groups, 6), [5, 1]);
    }

    #[test]
    fn a_group_has_a_limited_size() {
        let now = Monotonic(0);
        let mut groups = Groups::new();
        for name in ['a', 'b', 'c'] {
            groups.add(now, name, Claim { size_bytes: GROUP_MAX_BYTES / 2, ..claim(false, &[1, 101]) });
        }
        assert_eq!(Vec::from_iter(groups.take_ready(now).iter().map(|group| group.commands.len())), [2, 1]);
    }
}
