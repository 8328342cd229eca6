//! The records with which a stream recognises the messages that a producer sends again.
//!
//! A record maps the name of a message to the id of its entry. Each producer has a queue of records, with the
//! oldest first. A record ends when the queue is full, or when the time of its id is older than the duration.

use super::name_map::NameMap;
use crate::hasher::Hasher;
use crate::sharing::{Contents, Part};
use hashbrown::HashTable;
use shoal_formats::stream_id::StreamId;
use shoal_protocol::size_class;
use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::ops::RangeInclusive;

/// The work of one call of [`Idempotence::expire`], in visited producers and removed records.
const STEP_MAX: usize = 1024;
/// A producer with at most this many records needs no table.
const UNINDEXED_MAX: usize = 8;
/// The shortest time between two rounds of [`Idempotence::expire`].
pub const ROUND_INTERVAL_MS: u64 = 500;

/// The limits of the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub duration_s: u64,
    /// The maximum number of records of each producer.
    pub records_max: u64,
}

impl Window {
    pub const DEFAULT: Self = Self { duration_s: 100, records_max: 100 };
    pub const DURATIONS_S: RangeInclusive<u64> = 1..=86_400;
    pub const SIZES: RangeInclusive<u64> = 1..=10_000;
}

#[derive(Clone, Debug)]
pub struct Idempotence {
    window: Window,
    /// The number of records that were ever added.
    pub added: u64,
    /// The number of messages that were recognised.
    pub duplicates: u64,
    producers: NameMap<Part<Producer>>,
    record_count: usize,
    hasher: Hasher,
    /// The producer at which the running round of [`Idempotence::expire`] continues, and the earliest expiry
    /// in that round.
    round: Option<(Box<[u8]>, u64)>,
}

impl Idempotence {
    /// Creates an empty set of records. The window must be within its ranges.
    pub fn new(window: Window, hasher: Hasher) -> Self {
        Self {
            window,
            added: 0,
            duplicates: 0,
            producers: NameMap::default(),
            record_count: 0,
            hasher,
            round: None,
        }
    }

    pub fn window(&self) -> Window {
        self.window
    }

    /// Changes the window, and removes all records.
    pub fn restart(&mut self, window: Window) {
        *self = Self { added: self.added, duplicates: self.duplicates, ..Self::new(window, self.hasher) };
    }

    pub fn record_count(&self) -> usize {
        self.record_count
    }

    /// The producers with their records.
    pub fn producers(
        &self,
    ) -> impl ExactSizeIterator<Item = (&[u8], impl ExactSizeIterator<Item = (&[u8], StreamId)>)> {
        self.producers.iter().map(|(name, producer)| {
            (name, producer.records.iter().map(|record| (&*record.message, record.id)))
        })
    }

    /// The id of the entry for a message.
    pub fn find(&self, producer: &[u8], message: &[u8]) -> Option<StreamId> {
        let producer = self.producers.get(producer)?;
        Some(producer.records[producer.position(self.hasher.hash(message), message)?].id)
    }

    /// Adds a record. A replica can still have one for this message.
    /// The primary has then removed it and all older ones.
    pub fn add(&mut self, producer: &[u8], message: &[u8], id: StreamId) {
        let producer = self.producers.get_or_insert_with(producer, Part::default).edit();
        let hash = self.hasher.hash(message);
        let records_max = self.window.records_max as usize;
        let surplus = usize::from(producer.records.len() >= records_max);
        let removed = producer.position(hash, message).map_or(surplus, |position| position + 1);
        (0..removed).for_each(|_| producer.pop(self.hasher));
        producer.push(Record { id, message: message.into() }, hash, records_max, self.hasher);
        self.record_count = self.record_count + 1 - removed;
        self.added = self.added.wrapping_add(1);
    }

    /// Removes some of the records that have been expired for `grace_ms`. Returns the time for the next call,
    /// or `None` if no record is left. The time is `now_ms` while a round is not complete.
    pub fn expire(&mut self, now_ms: u64, grace_ms: u64) -> Option<u64> {
        let life_ms = self.window.duration_s * 1000 + grace_ms;
        let (start, mut next_ms) = self.round.take().unwrap_or((Box::default(), now_ms + life_ms));
        let mut work = 0;
        let mut due = Vec::new();
        for (name, producer) in self.producers.from(&start) {
            if work >= STEP_MAX {
                self.round = Some((name.into(), next_ms));
                break;
            }
            let seen_ms =
                producer.seen_ms.unwrap_or(NonZeroU64::MIN.saturating_add(now_ms.saturating_sub(1)));
            let ends_ms = producer.records.iter().map(|record| record.id.ms.min(seen_ms.get()) + life_ms);
            let remaining = ends_ms.enumerate().find(|(_, at_ms)| *at_ms > now_ms);
            let expired = remaining.map_or(producer.records.len(), |(position, _)| position);
            next_ms = remaining.map_or(next_ms, |(_, at_ms)| next_ms.min(at_ms));
            if expired > 0 || producer.seen_ms.is_none() {
                due.push((name.to_vec(), remaining.map(|_| (expired, seen_ms))));
            }
            self.record_count -= expired;
            work += 1 + expired;
        }
        for (name, change) in due {
            let Some((expired, seen_ms)) = change else {
                self.producers.remove(&name);
                continue;
            };
            let producer = self.producers.get_or_insert_with(&name, Part::default).edit();
            producer.seen_ms = Some(seen_ms);
            (0..expired).for_each(|_| producer.pop(self.hasher));
        }
        let next_ms = if self.round.is_some() { now_ms } else { next_ms.max(now_ms + ROUND_INTERVAL_MS) };
        (self.record_count > 0).then_some(next_ms)
    }

    /// The number of heap bytes, estimated from `samples` producers. 0 measures all.
    pub(super) fn size_bytes(&self, samples: usize) -> usize {
        let count = if samples == 0 { self.producers.len() } else { samples.min(self.producers.len()) };
        let sizes =
            self.producers.iter().take(count).map(|(name, producer)| name.len() + producer.clone_bytes());
        size_of::<Self>() + sizes.sum::<usize>() / count.max(1) * self.producers.len()
    }
}

#[derive(Clone, Debug)]
struct Record {
    id: StreamId,
    message: Box<[u8]>,
}

#[derive(Clone, Debug, Default)]
struct Producer {
    records: VecDeque<Record>,
    /// The numbers of the records by their messages. Numbers wrap around, which [`Window::SIZES`] allows.
    /// The table has all records or none.
    numbers: HashTable<u16>,
    first_number: u16,
    /// A time after the addition of all records. The next round of expiry sets it.
    /// It ends records with ids from the future.
    seen_ms: Option<NonZeroU64>,
}

impl Producer {
    fn position(&self, hash: u64, message: &[u8]) -> Option<usize> {
        if self.numbers.is_empty() {
            return self.records.iter().position(|record| *record.message == *message);
        }
        let position = |number: &u16| usize::from(number.wrapping_sub(self.first_number));
        self.numbers.find(hash, |number| *self.records[position(number)].message == *message).map(position)
    }

    fn push(&mut self, record: Record, hash: u64, records_max: usize, hasher: Hasher) {
        let length = self.records.len();
        let first = self.first_number;
        if length == self.records.capacity() {
            self.records.reserve_exact(length.min(records_max - length).max(1));
        }
        self.records.push_back(record);
        let rehash =
            |number: &u16| hasher.hash(&self.records[usize::from(number.wrapping_sub(first))].message);
        if length >= UNINDEXED_MAX || !self.numbers.is_empty() {
            for number in (self.numbers.len()..length).map(|position| first.wrapping_add(position as u16)) {
                self.numbers.insert_unique(rehash(&number), number, rehash);
            }
            self.numbers.insert_unique(hash, first.wrapping_add(length as u16), rehash);
        }
        self.seen_ms = None;
    }

    fn pop(&mut self, hasher: Hasher) {
        let Some(record) = self.records.pop_front() else { return };
        if !self.numbers.is_empty()
            && let Ok(entry) =
                self.numbers.find_entry(hasher.hash(&record.message), |number| *number == self.first_number)
        {
            entry.remove();
        }
        self.first_number = self.first_number.wrapping_add(1);
    }
}

impl Contents for Producer {
    /// Estimates the messages from the newest record.
    fn clone_bytes(&self) -> usize {
        size_of::<(Box<[u8]>, usize, Self)>()
            + size_class(self.records.capacity() * size_of::<Record>())
            + self.records.len() * self.records.back().map_or(0, |record| size_class(record.message.len()))
            + size_class(self.numbers.allocation_size())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_size(records_max: u64) -> Idempotence {
        Idempotence::new(Window { duration_s: 1, records_max }, Hasher::new(1, 2))
    }

    #[test]
    fn the_newest_records_stay_while_their_numbers_wrap_around() {
        let mut records = with_size(11);
        for number in 0..70_000_u64 {
            records.add(b"p", &number.to_le_bytes(), StreamId::new(number, 0));
            for (age, is_known) in [(0, true), (10, true), (11, false)] {
                let Some(old) = number.checked_sub(age) else { continue };
                assert_eq!(records.find(b"p", &old.to_le_bytes()), is_known.then_some(StreamId::new(old, 0)));
            }
        }
        assert_eq!((records.record_count(), records.added), (11, 70_000));
    }

    #[test]
    fn producers_that_never_return_expire_in_steps() {
        let mut records = with_size(5);
        for producer in 0..1500_u64 {
            records.add(&producer.to_be_bytes(), b"m", StreamId::new(5000, producer));
        }
        records.add(b"future", b"m", StreamId::MAX);
        assert_eq!([records.expire(5400, 0), records.expire(5400, 0)], [Some(5400), Some(6000)]);
        assert_eq!([(); 3].map(|()| records.expire(6000, 0)), [Some(6000), Some(6000), Some(6500)]);
        assert_eq!((records.producers().len(), records.record_count()), (1, 1));
        assert_eq!([records.expire(6500, 1000), records.expire(7400, 1000)], [Some(7400), None]);
    }
}
