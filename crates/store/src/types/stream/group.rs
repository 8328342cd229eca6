//! Consumer groups, with the entries that were delivered to a consumer and not acknowledged yet.
//!
//! A pending entry is in two lists. The list of the group stores the consumer of the entry. The list of the consumer stores
//! only the id.

use super::id_map::IdMap;
use super::log::Log;
use crate::mover::Mover;
use shoal_formats::stream_id::StreamId;
use std::collections::BTreeMap;

/// A group of consumers that share a stream's entries.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// The id of the last delivered entry.
    pub last_id: StreamId,
    /// The number of stream entries up to `last_id`, if it is known.
    pub entries_read: Option<i64>,
    pending: IdMap<Pending>,
    names: BTreeMap<Box<[u8]>, ConsumerId>,
    /// The consumers by id. A removed consumer leaves a gap, which the next new consumer fills.
    consumers: Vec<Option<Consumer>>,
    gaps: Vec<ConsumerId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerId(u32);

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The consumer that received the entry.
    pub consumer: ConsumerId,
    /// The time of the last delivery, in milliseconds since 1970.
    pub delivered_ms: i64,
    pub deliveries: u64,
}

#[derive(Clone, Debug)]
pub struct Consumer {
    name: Box<[u8]>,
    /// The time when the consumer last asked for entries, in milliseconds since 1970.
    pub seen_ms: i64,
    /// The time when the consumer last received entries, if ever.
    pub active_ms: Option<i64>,
    pending: IdMap<()>,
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
        self.names.values().filter_map(|id| self.consumers[id.0 as usize].as_ref())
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
        self.consumers[id.0 as usize].as_mut().expect("a consumer that is there")
    }

    /// Adds a consumer. Returns `None` if the name exists already.
    pub fn add_consumer(&mut self, name: &[u8], seen_ms: i64) -> Option<ConsumerId> {
        if self.names.contains_key(name) {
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
        self.consumers[id.0 as usize] = Some(consumer);
        self.names.insert(name.into(), id);
        Some(id)
    }

    /// Removes a consumer with its pending entries. Returns the number of these entries, or `None` if the consumer does not
    /// exist.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let id = self.names.remove(name)?;
        let consumer = self.consumers[id.0 as usize].take()?;
        self.gaps.push(id);
        for entry in consumer.pending_from(StreamId::MIN) {
            self.pending.remove(entry);
        }
        Some(consumer.pending.len())
    }

    pub fn pending_len(&self) -> usize {
        self.pending.len()
    }

    pub fn pending(&self, id: StreamId) -> Option<Pending> {
        self.pending.get(id).copied()
    }

    /// The ids of the first and the last pending entry.
    pub fn pending_ends(&self) -> Option<(StreamId, StreamId)> {
        Some((self.pending.first()?, self.pending.last()?))
    }

    /// The pending entries from `start` on, in order.
    pub fn pending_from(&self, start: StreamId) -> impl Iterator<Item = (StreamId, Pending)> + use<'_> {
        self.pending.from(start).map(|(id, pending)| (id, *pending))
    }

    /// Makes an entry pending, or changes the consumer, time and number of its deliveries.
    pub fn deliver(&mut self, id: StreamId, pending: Pending) {
        let before = self.pending.insert(id, pending);
        if let Some(before) = before
            && before.consumer != pending.consumer
        {
            self.consumer_mut(before.consumer).pending.remove(id);
        }
        if before.is_none_or(|before| before.consumer != pending.consumer) {
            self.consumer_mut(pending.consumer).pending.insert(id, ());
        }
    }

    /// Removes an entry from the pending ones. Returns false if it is not pending.
    pub fn release(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.pending.remove(id) else { return false };
        self.consumer_mut(pending.consumer).pending.remove(id);
        true
    }

    /// The approximate number of heap bytes.
    pub(super) fn size_bytes(&self) -> usize {
        /// The memory of a B-tree relative to its items. The nodes are a little more than half full.
        const SHARE: usize = 2;
        let consumers =
            self.consumers().map(|consumer| 2 * consumer.name.len() + consumer.pending.size_bytes());
        consumers.sum::<usize>()
            + self.consumers.capacity() * size_of::<Option<Consumer>>()
            + self.names.len() * size_of::<(Box<[u8]>, ConsumerId)>() * SHARE
            + self.pending.size_bytes()
    }

    /// Moves one run of pending entries. The upper half of a position is 0 for the group's list, or else 1 more than the id of a
    /// consumer. The lower half is the index of the run.
    pub(super) fn move_blocks(&mut self, at: u64, mover: &mut Mover<'_>) -> Option<u64> {
        let (list, run) = (at >> u32::BITS, at & u64::from(u32::MAX));
        let next = match (list as usize).checked_sub(1) {
            None => self.pending.move_run(run, mover, |_, _| ()),
            Some(id) => self
                .consumers
                .get_mut(id)?
                .as_mut()
                .and_then(|consumer| consumer.pending.move_run(run, mover, |(), _| ())),
        };
        Some(next.map_or((list + 1) << u32::BITS, |run| list << u32::BITS | run))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_state_machine::Rng;

    /// Both lists stay consistent after any sequence of changes.
    #[test]
    fn pending_entries_are_in_both_lists() {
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
                _ => {
                    let found = group.find_consumer(&[name]);
                    let consumer = found.or_else(|| group.add_consumer(&[name], 0)).unwrap();
                    group.deliver(id, Pending { consumer, delivered_ms: 0, deliveries: step });
                    model.insert(id, (name, step));
                }
            }
            let listed = group.pending_from(StreamId::MIN);
            let listed =
                listed.map(|(id, entry)| (id, (group.consumer(entry.consumer).name()[0], entry.deliveries)));
            assert!(listed.eq(model.iter().map(|(id, entry)| (*id, *entry))));
            for consumer in group.consumers() {
                let own = model.iter().filter(|(_, (owner, _))| *owner == consumer.name()[0]);
                assert!(consumer.pending_from(StreamId::MIN).eq(own.map(|(id, _)| *id)));
            }
        }
    }
}
