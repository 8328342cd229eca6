//! Consumer groups, with the entries that were delivered to a consumer and not acknowledged yet.
//!
//! A pending entry is in two lists. The list of the group stores the consumer of the entry. The list of the
//! consumer stores only the id. An entry that XNACK has given back has no consumer, and is only in the list
//! of the group.

use super::id_map::IdMap;
use super::log::Log;
use super::name_map::NameMap;
use crate::mover::Mover;
use crate::sharing::{Contents, Part};
use shoal_formats::stream_id::StreamId;
use shoal_protocol::size_class;
use std::collections::BTreeSet;

/// A group of consumers that share a stream's entries.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// The id of the last delivered entry.
    pub last_id: StreamId,
    /// The number of stream entries up to `last_id`, if it is known.
    pub entries_read: Option<i64>,
    pending: IdMap<Stored>,
    /// The number of pending entries without a consumer.
    unowned: usize,
    by_age: AgeIndex,
    /// The value of `Stored::turn` for the next change.
    next_turn: u32,
    names: NameMap<ConsumerId>,
    /// The consumers by id. A removed consumer leaves a gap, which the next new consumer fills.
    consumers: Vec<Option<Part<Consumer>>>,
    gaps: Vec<ConsumerId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerId(u32);

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The consumer that received the entry. `None` after XNACK.
    pub consumer: Option<ConsumerId>,
    /// The time of the last delivery, in milliseconds since 1970. It is 0 without a consumer.
    pub delivered_ms: i64,
    pub deliveries: u64,
}

impl Pending {
    /// The number of deliveries that marks an entry as failed permanently.
    pub const FATAL: u64 = i64::MAX as u64;

    /// The number of deliveries after one more.
    pub fn next_deliveries(self) -> u64 {
        self.deliveries.wrapping_add(u64::from(self.deliveries != Self::FATAL))
    }

    /// Whether the last delivery is at least this long ago. An entry without a consumer is always idle.
    pub fn is_idle_for(self, min_idle_ms: i64, now_ms: i64) -> bool {
        min_idle_ms == 0 || self.consumer.is_none() || now_ms.wrapping_sub(self.delivered_ms) >= min_idle_ms
    }
}

/// A [`Pending`] in its compact form.
#[derive(Clone, Copy, Debug)]
struct Stored {
    consumer: u32,
    /// Orders the entries that have the same time.
    turn: u32,
    delivered_ms: i64,
    deliveries: u64,
}

/// A time, a turn and an id. Entries without a consumer come first.
type Age = (i64, u32, StreamId);

/// The pending entries by age. The index exists only after the first use, because most groups never need it.
/// A clone starts without it.
#[derive(Debug, Default)]
struct AgeIndex(Option<BTreeSet<Age>>);

impl Clone for AgeIndex {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Stored {
    const NO_CONSUMER: u32 = u32::MAX;

    fn pending(&self) -> Pending {
        let consumer = (self.consumer != Self::NO_CONSUMER).then_some(ConsumerId(self.consumer));
        Pending { consumer, delivered_ms: self.delivered_ms, deliveries: self.deliveries }
    }

    fn age(&self, id: StreamId) -> Age {
        (if self.consumer == Self::NO_CONSUMER { i64::MIN } else { self.delivered_ms }, self.turn, id)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Consumer {
    name: Box<[u8]>,
    /// The time when the consumer last asked for entries, in milliseconds since 1970.
    pub seen_ms: i64,
    /// The time when the consumer last received entries, if ever.
    pub active_ms: Option<i64>,
    pending: IdMap<()>,
}

impl Contents for Consumer {
    fn clone_bytes(&self) -> usize {
        size_of::<Self>() + size_class(self.name.len()) + self.pending.clone_bytes()
    }
}

impl Consumer {
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }

    /// The ids of the pending entries from `start` on, in order.
    pub fn pending_from(&self, start: StreamId) -> impl Iterator<Item = StreamId> + use<'_> {
        self.pending.from(start).map(|(id, ())| id)
    }
}

impl Group {
    /// A group without consumers that has read up to `last_id`.
    pub fn new(last_id: StreamId, entries_read: Option<i64>) -> Self {
        Self { last_id, entries_read, ..Self::default() }
    }

    /// Records the delivery of the next entry, which has this id.
    pub fn advance(&mut self, id: StreamId, log: &Log) {
        match self.entries_read {
            Some(read) if log.follows(self.last_id) => self.entries_read = Some(read.saturating_add(1)),
            _ if log.history().entries_added > 0 => self.entries_read = log.entries_up_to(id),
            _ => {}
        }
        self.last_id = id;
        self.limit_entries_read(log);
    }

    /// Lowers the counter to the number of entries that were ever added.
    pub fn limit_entries_read(&mut self, log: &Log) {
        self.entries_read =
            self.entries_read.min(Some(i64::try_from(log.history().entries_added).unwrap_or(i64::MAX)));
    }

    pub fn consumer_count(&self) -> usize {
        self.names.len()
    }

    /// The consumers in the order of their names.
    pub fn consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.names.iter().map(|(_, id)| self.consumer(*id))
    }

    pub fn find_consumer(&self, name: &[u8]) -> Option<ConsumerId> {
        self.names.get(name).copied()
    }

    /// The consumer with this id.
    ///
    /// # Panics
    /// The consumer was removed.
    pub fn consumer(&self, id: ConsumerId) -> &Consumer {
        self.consumers[id.0 as usize].as_ref().expect("a consumer that is there")
    }

    /// Like [`Group::consumer`], but to be changed.
    ///
    /// # Panics
    /// The consumer was removed.
    pub fn consumer_mut(&mut self, id: ConsumerId) -> &mut Consumer {
        self.consumers[id.0 as usize].as_mut().expect("a consumer that is there").edit()
    }

    /// Adds a consumer. Returns `None` if the name exists already.
    pub fn add_consumer(&mut self, name: &[u8], seen_ms: i64) -> Option<ConsumerId> {
        if self.names.get(name).is_some() {
            return None;
        }
        let consumer = Consumer { name: name.into(), seen_ms, active_ms: None, pending: IdMap::default() };
        let id = match self.gaps.pop() {
            Some(id) => id,
            None => {
                self.consumers.push(None);
                ConsumerId(self.consumers.len() as u32 - 1)
            }
        };
        self.consumers[id.0 as usize] = Some(Part::new(consumer));
        self.names.get_or_insert_with(name, || id);
        Some(id)
    }

    /// Removes a consumer with its pending entries.
    /// Returns the number of these entries, or `None` if the consumer does not exist.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let id = self.names.remove(name)?;
        let consumer = self.consumers[id.0 as usize].take()?;
        self.gaps.push(id);
        for entry in consumer.pending_from(StreamId::MIN) {
            self.remove_pending(entry);
        }
        Some(consumer.pending.len())
    }

    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }

    pub fn pending(&self, id: StreamId) -> Option<Pending> {
        self.pending.get(id).map(Stored::pending)
    }

    /// The ids of the first and the last pending entry.
    pub fn pending_ends(&self) -> Option<(StreamId, StreamId)> {
        Some((self.pending.first()?, self.pending.last()?))
    }

    /// The pending entries from `start` on, in order.
    pub fn pending_from(&self, start: StreamId) -> impl Iterator<Item = (StreamId, Pending)> + use<'_> {
        self.pending.from(start).map(|(id, stored)| (id, stored.pending()))
    }

    /// The number of pending entries without a consumer.
    pub fn unowned_len(&self) -> usize {
        self.unowned
    }

    /// The pending entries without a consumer, in the order in which they were given back.
    /// Visits all pending entries.
    pub fn unowned(&self) -> Vec<(StreamId, Pending)> {
        let all =
            self.pending.from(StreamId::MIN).filter(|(_, stored)| stored.consumer == Stored::NO_CONSUMER);
        let mut unowned: Vec<_> = all.take(self.unowned).collect();
        unowned.sort_unstable_by_key(|(id, stored)| stored.age(*id));
        unowned.into_iter().map(|(id, stored)| (id, stored.pending())).collect()
    }

    /// All pending entries: first those without a consumer, then the others by the time of their delivery.
    pub fn oldest_first(&mut self) -> impl Iterator<Item = (StreamId, Pending)> + use<'_> {
        let pending = &self.pending;
        let by_age = self
            .by_age
            .0
            .get_or_insert_with(|| pending.from(StreamId::MIN).map(|(id, stored)| stored.age(id)).collect());
        by_age.iter().filter_map(|&(_, _, id)| Some((id, pending.get(id)?.pending())))
    }

    /// The name of an entry's consumer. It is empty without a consumer.
    pub fn owner_name(&self, pending: Pending) -> &[u8] {
        pending.consumer.map_or(&[], |id| self.consumer(id).name())
    }

    /// Makes an entry pending, or changes the consumer, time and number of its deliveries.
    pub fn deliver(&mut self, id: StreamId, pending: Pending) {
        let Pending { consumer, delivered_ms, deliveries } = pending;
        let owner = consumer.map_or(Stored::NO_CONSUMER, |id| id.0);
        let stored = Stored { consumer: owner, turn: self.next_turn, delivered_ms, deliveries };
        self.next_turn = self.next_turn.wrapping_add(1);
        let before = self.pending.insert(id, stored);
        if let Some(by_age) = &mut self.by_age.0 {
            before.inspect(|before| _ = by_age.remove(&before.age(id)));
            by_age.insert(stored.age(id));
        }
        match before {
            Some(before) if before.consumer == owner => return,
            Some(before) => self.disown(id, before),
            None => {}
        }
        match consumer {
            Some(consumer) => _ = self.consumer_mut(consumer).pending.insert(id, ()),
            None => self.unowned += 1,
        }
    }

    /// Removes an entry from the pending ones. Returns false if it is not pending.
    pub fn release(&mut self, id: StreamId) -> bool {
        self.remove_pending(id).map(|stored| self.disown(id, stored)).is_some()
    }

    /// Removes an entry from the lists of the group.
    fn remove_pending(&mut self, id: StreamId) -> Option<Stored> {
        let stored = self.pending.remove(id)?;
        if let Some(by_age) = &mut self.by_age.0 {
            by_age.remove(&stored.age(id));
        }
        Some(stored)
    }

    /// Removes an entry from the list of its consumer.
    fn disown(&mut self, id: StreamId, stored: Stored) {
        match stored.pending().consumer {
            Some(consumer) => _ = self.consumer_mut(consumer).pending.remove(id),
            None => self.unowned -= 1,
        }
    }

    /// The number of heap bytes, estimated from `samples` consumers. 0 measures all.
    pub(super) fn size_bytes(&self, samples: usize) -> usize {
        /// The memory of a map relative to its items. Its blocks are a little more than half full.
        const SHARE: usize = 2;
        let count = self.consumer_count().min(if samples == 0 { usize::MAX } else { samples });
        let consumers = self
            .consumers()
            .take(count)
            .map(|consumer| 2 * size_class(consumer.name.len()) + consumer.pending.size_bytes());
        crate::types::scaled(consumers.sum(), count, self.consumer_count())
            + size_class(self.consumers.capacity() * size_of::<Option<Part<Consumer>>>())
            + self.consumer_count() * size_class(size_of::<usize>() + size_of::<Consumer>())
            + self.names.len() * size_of::<(Box<[u8]>, ConsumerId)>() * SHARE
            + self.pending.size_bytes()
            + self.by_age.0.as_ref().map_or(0, BTreeSet::len) * size_of::<Age>() * SHARE
    }

    /// Moves one run of pending entries. The upper half of a position is 0 for the group's list, or else 1
    /// more than the id of a consumer. The lower half is the index of the run.
    pub(super) fn move_blocks(&mut self, at: u64, mover: &mut Mover<'_>) -> Option<u64> {
        let list = at >> u32::BITS;
        let run = at & u64::from(u32::MAX);
        let next = match (list as usize).checked_sub(1) {
            None => self.pending.move_run(run, mover, |_, _| ()),
            Some(id) => self
                .consumers
                .get_mut(id)?
                .as_mut()
                .and_then(|consumer| mover.enter(consumer))
                .and_then(|consumer| consumer.pending.move_run(run, mover, |(), _| ())),
        };
        Some(next.map_or((list + 1) << u32::BITS, |run| list << u32::BITS | run))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_state_machine::Rng;
    use std::collections::BTreeMap;

    /// All lists stay consistent after any sequence of changes.
    #[test]
    #[ignore = "long"]
    fn pending_entries_are_in_all_lists() {
        let mut rng = Rng::new(5);
        let mut group = Group::default();
        let mut model: BTreeMap<StreamId, (u8, u64)> = BTreeMap::new();
        for step in 0..20_000 {
            let name = b'a' + rng.below(5) as u8;
            let id = StreamId::new(rng.below(40), 0);
            match rng.below(10) {
                0 => {
                    let removed = group.remove_consumer(&[name]).unwrap_or(0);
                    let before = model.len();
                    model.retain(|_, (owner, _)| *owner != name);
                    assert_eq!(removed, before - model.len());
                }
                1..=3 => assert_eq!(group.release(id), model.remove(&id).is_some()),
                4 => {
                    group.deliver(id, Pending { consumer: None, delivered_ms: 0, deliveries: step });
                    model.insert(id, (0, step));
                }
                _ => {
                    let found = group.find_consumer(&[name]);
                    let consumer = found.or_else(|| group.add_consumer(&[name], 0)).unwrap();
                    group
                        .deliver(id, Pending { consumer: Some(consumer), delivered_ms: 0, deliveries: step });
                    model.insert(id, (name, step));
                }
            }
            let listed = group.pending_from(StreamId::MIN);
            let listed = listed.map(|(id, entry)| {
                (id, (group.owner_name(entry).first().copied().unwrap_or(0), entry.deliveries))
            });
            assert!(listed.eq(model.iter().map(|(id, entry)| (*id, *entry))));
            let mut by_age: Vec<_> =
                model.iter().map(|(id, (owner, step))| (*owner != 0, *step, *id)).collect();
            by_age.sort_unstable();
            let ids = || by_age.iter().map(|entry| entry.2);
            assert_eq!(group.unowned_len(), by_age.iter().filter(|entry| !entry.0).count());
            assert!(group.unowned().iter().map(|entry| entry.0).eq(ids().take(group.unowned_len())));
            assert!(step < 100 || group.oldest_first().map(|entry| entry.0).eq(ids()));
            for consumer in group.consumers() {
                let own = model.iter().filter(|(_, (owner, _))| *owner == consumer.name()[0]);
                assert!(consumer.pending_from(StreamId::MIN).eq(own.map(|(id, _)| *id)));
            }
        }
    }
}
