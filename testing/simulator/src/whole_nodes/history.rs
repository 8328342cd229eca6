//! Records the operations of all clients, and checks the first three rules of [`super`].

use super::keys::Key;
use shoal_linearizability::{Action, Before, Operation, check, part};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The promise that a cluster must keep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Promise {
    /// Replies do not wait for replicas, so an unplanned failover may lose the latest writes.
    #[default]
    Asynchronous,
    /// The nodes have `durability replicated` or `disk`. All histories are linearizable under all faults that the level covers.
    Linearizable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// No reply has come. The write may take effect at any time, or never.
    Unknown,
    Refused,
    /// `is_replicated` tells that WAIT has confirmed the write for all replicas.
    Confirmed {
        node: usize,
        end_us: u64,
        is_replicated: bool,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    pub key: Key,
    pub begin_us: u64,
    pub outcome: Outcome,
    /// The connection to a forwarding port. Its writes must keep their order, although they overlap.
    pub connection: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// The index of a write is the number that it appends.
    writes: Vec<Write>,
    reads: BTreeMap<Key, Vec<Operation>>,
    /// Reads on forwarding ports: the last write of the same client, the end of the read, and its result.
    reads_after: Vec<(u64, u64, Option<u64>)>,
    /// The episodes with a takeover of each slot, in their order.
    takeovers: BTreeMap<u16, Vec<RangeInclusive<u64>>>,
    /// The time up to which all writes of a slot may be lost, because a takeover has hit MIGRATE.
    torn_until_us: BTreeMap<u16, u64>,
}

impl History {
    /// Returns the number that the write must append.
    pub fn begin_write(&mut self, key: Key, begin_us: u64) -> u64 {
        self.writes.push(Write { key, begin_us, outcome: Outcome::Unknown, connection: None });
        self.writes.len() as u64 - 1
    }

    pub fn begin_ordered_write(&mut self, key: Key, begin_us: u64, connection: u64) -> u64 {
        let number = self.begin_write(key, begin_us);
        self.writes[number as usize].connection = Some(connection);
        number
    }

    pub fn outcome_mut(&mut self, number: u64) -> &mut Outcome {
        &mut self.writes[number as usize].outcome
    }

    /// The numbers of all writes to a key that have begun.
    pub fn writes_to(&self, key: Key) -> impl Iterator<Item = u64> {
        (0..).zip(&self.writes).filter(move |(_, write)| write.key == key).map(|(number, _)| number)
    }

    /// Returns the write with this number, if a node has confirmed it.
    pub fn confirmed(&self, number: u64) -> Option<&Write> {
        self.writes.get(number as usize).filter(|write| matches!(write.outcome, Outcome::Confirmed { .. }))
    }

    pub fn record_read(&mut self, key: Key, begin_us: u64, end_us: u64, last: Option<u64>) {
        let read = Operation { begin: begin_us, end: Some(end_us), action: Action::Read(last) };
        self.reads.entry(key).or_default().push(read);
    }

    pub fn record_read_after(&mut self, write: u64, end_us: u64, last: Option<u64>) {
        self.reads_after.push((write, end_us, last));
    }

    pub fn record_takeover(&mut self, slot: u16, episode_us: RangeInclusive<u64>) {
        self.takeovers.entry(slot).or_default().push(episode_us);
    }

    pub fn record_torn_move(&mut self, slot: u16, end_us: u64) {
        self.torn_until_us.insert(slot, end_us);
    }

    pub fn may_lose_keys(&self, slot: u16) -> bool {
        self.torn_until_us.contains_key(&slot)
    }

    /// Checks the history of a key against the numbers that it holds at the end. Returns the confirmed writes that are lost.
    pub fn check(&self, key: Key, numbers: &[u64], promise: Promise) -> Result<Vec<Write>, String> {
        let takeovers = self.takeovers.get(&key.slot).filter(|_| promise == Promise::Asynchronous);
        let takeovers = takeovers.map_or(&[][..], Vec::as_slice);
        let present = self.check_numbers(key, numbers)?;
        self.check_reads_after(numbers, takeovers)?;
        let mut operations = self.reads.get(&key).cloned().unwrap_or_default();
        let is_read = |number| {
            self.reads.get(&key).into_iter().flatten().any(|read| read.action == Action::Read(Some(number)))
        };
        let mut lost = Vec::new();
        for (number, write) in (0..).zip(&self.writes).filter(|(_, write)| write.key == key) {
            let end = match write.outcome {
                Outcome::Refused => continue,
                Outcome::Unknown => None,
                Outcome::Confirmed { end_us, .. } if present.contains(&number) => Some(end_us),
                Outcome::Confirmed { end_us, is_replicated, .. } => {
                    let overlaps =
                        |span: &RangeInclusive<u64>| *span.start() <= end_us && write.begin_us <= *span.end();
                    let is_torn = self.torn_until_us.get(&key.slot) >= Some(&write.begin_us);
                    if !is_torn && (is_replicated || !takeovers.iter().any(overlaps)) {
                        return Err(format!("a confirmed write is lost: {number}, {write:?}"));
                    }
                    lost.push(*write);
                    None
                }
            };
            // Too many writes of pipelines overlap for the search.
            if write.connection.is_none() || is_read(number) {
                operations.push(Operation { begin: write.begin_us, end, action: Action::Write(number) });
            }
        }
        let (mut from_us, mut before) = (0, Before::Empty);
        for takeover in takeovers.iter().chain([&(u64::MAX..=u64::MAX)]) {
            check(&part(&operations, from_us, *takeover.start()), before)
                .map_err(|text| format!("not linearizable: {text}"))?;
            (from_us, before) = (*takeover.end(), Before::Unknown);
        }
        Ok(lost)
    }

    /// Checks that the reads of pipelines have seen the earlier writes of their clients, outside of takeovers.
    fn check_reads_after(&self, numbers: &[u64], takeovers: &[RangeInclusive<u64>]) -> Result<(), String> {
        let positions: BTreeMap<u64, usize> = numbers.iter().copied().zip(0..).collect();
        for &(write, end_us, last) in &self.reads_after {
            let Some(position) = positions.get(&write) else { continue };
            let begin_us = self.writes[write as usize].begin_us;
            let is_excused = takeovers.iter().any(|span| *span.start() <= end_us && begin_us <= *span.end());
            if !is_excused && last.is_none_or(|last| positions.get(&last).is_some_and(|seen| seen < position))
            {
                return Err(format!(
                    "the read that ends at {end_us} has overtaken the write {write} of its client"
                ));
            }
        }
        Ok(())
    }

    /// Checks that the numbers come from writes to this key, once each and in a possible order.
    fn check_numbers(&self, key: Key, numbers: &[u64]) -> Result<BTreeSet<u64>, String> {
        let mut present = BTreeSet::new();
        let (mut last_begin_us, mut last_numbers) = (0, BTreeMap::new());
        for &number in numbers {
            let write = self.writes.get(number as usize);
            let Some(write) = write.filter(|write| write.key == key && write.outcome != Outcome::Refused)
            else {
                return Err(format!("no node has accepted the write {number}"));
            };
            if !present.insert(number) {
                return Err(format!("the write {number} has taken effect twice"));
            }
            if matches!(write.outcome, Outcome::Confirmed { end_us, .. } if end_us < last_begin_us) {
                return Err(format!("the write {number} has taken effect after a later one"));
            }
            if let (Some(connection), Outcome::Confirmed { .. }) = (write.connection, write.outcome)
                && let Some(later) = last_numbers.insert(connection, number).filter(|&last| last > number)
            {
                return Err(format!("the write {later} has overtaken the write {number} of its connection"));
            }
            last_begin_us = last_begin_us.max(write.begin_us);
        }
        Ok(present)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Write n begins at 10 n. The writes 0 to 2 are confirmed, 1 also by all replicas. 3 is refused, and 4 has no reply.
    fn history() -> (History, Key) {
        let (mut history, key) = (History::default(), Key::all(1)[0]);
        let confirmed = |end_us, is_replicated| Outcome::Confirmed { node: 0, end_us, is_replicated };
        let outcomes = [
            confirmed(5, false),
            confirmed(15, true),
            confirmed(25, false),
            Outcome::Refused,
            Outcome::Unknown,
        ];
        for (begin_us, outcome) in (0..).step_by(10).zip(outcomes) {
            let number = history.begin_write(key, begin_us);
            *history.outcome_mut(number) = outcome;
        }
        history.record_takeover(key.slot, 8..=28);
        (history, key)
    }

    #[test]
    fn only_unreplicated_writes_of_a_takeover_may_be_lost() {
        let (history, key) = history();
        let lost = |numbers: &[u64], promise| history.check(key, numbers, promise).map(|lost| lost.len());
        assert_eq!(lost(&[0, 1, 2, 4], Promise::Linearizable), Ok(0));
        assert_eq!(lost(&[0, 1], Promise::Asynchronous), Ok(1));
        assert!(lost(&[0, 1], Promise::Linearizable).is_err());
        for (numbers, text) in [
            (&[1, 2][..], "is lost: 0"),
            (&[0, 2], "is lost: 1"),
            (&[0, 1, 2, 2], "twice"),
            (&[0, 1, 2, 3], "no node has accepted"),
            (&[0, 2, 1], "after a later one"),
        ] {
            assert!(lost(numbers, Promise::Asynchronous).unwrap_err().contains(text), "{numbers:?}");
        }
    }

    #[test]
    fn the_writes_of_a_connection_keep_their_order() {
        let (mut history, key) = (History::default(), Key::all(1)[0]);
        for connection in [7, 7, 8] {
            let number = history.begin_ordered_write(key, 0, connection);
            *history.outcome_mut(number) = Outcome::Confirmed { node: 0, end_us: 5, is_replicated: false };
        }
        assert!(history.check(key, &[2, 0, 1], Promise::Linearizable).is_ok());
        assert!(history.check(key, &[1, 2, 0], Promise::Linearizable).unwrap_err().contains("overtaken"));
        history.record_read_after(1, 6, Some(2));
        assert!(history.check(key, &[0, 1, 2], Promise::Linearizable).is_ok());
        assert!(history.check(key, &[2, 0, 1], Promise::Linearizable).unwrap_err().contains("the read"));
    }

    #[test]
    fn only_reads_during_a_takeover_may_be_stale() {
        let (mut history, key) = history();
        history.record_read(key, 26, 27, Some(0));
        assert!(history.check(key, &[0, 1, 2], Promise::Asynchronous).is_ok());
        assert!(history.check(key, &[0, 1, 2], Promise::Linearizable).is_err());
        history.record_read(key, 6, 7, None);
        assert!(history.check(key, &[0, 1, 2], Promise::Asynchronous).is_err());
    }
}
