//! Maps by id, for keys that mostly arrive in order.
//! Streams use them for nodes and for lists of pending entries.
//!
//! With ascending keys, a B-tree leaves its nodes half empty. This map stores its items in sorted runs, and
//! finds a run by a lower bound of its ids. If the next id comes after a full run, the run stays full. The
//! clones of a map share its runs.

use crate::mover::Mover;
use crate::sharing::{Contents, Part};
use shoal_formats::stream_id::StreamId;
use shoal_protocol::size_class;
use std::collections::{VecDeque, vec_deque};
use std::slice;

const RUN_MAX: usize = 128;

/// Items in order. A run is never empty.
#[derive(Clone, Debug)]
struct Run<V: Clone> {
    /// A lower bound of the ids in the run. It is greater than all ids in earlier runs.
    bound: StreamId,
    items: Part<Vec<(StreamId, V)>>,
}

impl<V: Clone> Run<V> {
    fn new(items: Vec<(StreamId, V)>) -> Self {
        Self { bound: items[0].0, items: Part::new(items) }
    }
}

impl<V: Clone> Contents for Vec<(StreamId, V)> {
    fn clone_bytes(&self) -> usize {
        size_of::<usize>() + size_of::<Self>() + size_class(self.capacity() * size_of::<(StreamId, V)>())
    }
}

#[derive(Clone, Debug)]
pub(super) struct IdMap<V: Clone> {
    /// The runs in order. Ids are mostly added at the end and removed at the front, so a new run moves few
    /// others.
    runs: VecDeque<Run<V>>,
    length: usize,
}

impl<V: Clone> Default for IdMap<V> {
    fn default() -> Self {
        Self { runs: VecDeque::new(), length: 0 }
    }
}

impl<V: Clone> IdMap<V> {
    pub(super) fn len(&self) -> usize {
        self.length
    }

    /// The run where an id belongs, or `None` if the id is below all runs.
    fn run_of(&self, id: StreamId) -> Option<usize> {
        if self.runs.back()?.bound <= id {
            return Some(self.runs.len() - 1);
        }
        self.runs.partition_point(|run| run.bound <= id).checked_sub(1)
    }

    pub(super) fn get(&self, id: StreamId) -> Option<&V> {
        let items = &self.runs.get(self.run_of(id)?)?.items;
        let index = items.binary_search_by_key(&id, |item| item.0).ok()?;
        items.get(index).map(|item| &item.1)
    }

    /// The number of maps that share the run of an id.
    pub(super) fn run_owners(&self, id: StreamId) -> usize {
        self.run_of(id).map_or(1, |index| self.runs[index].items.owners())
    }

    pub(super) fn first(&self) -> Option<StreamId> {
        self.first_item().map(|(id, _)| id)
    }

    pub(super) fn first_item(&self) -> Option<(StreamId, &V)> {
        self.runs.front()?.items.first().map(|item| (item.0, &item.1))
    }

    pub(super) fn last(&self) -> Option<StreamId> {
        self.runs.back().and_then(|run| run.items.last()).map(|item| item.0)
    }

    /// The items from `start` on, in order.
    pub(super) fn from(&self, start: StreamId) -> Range<'_, V> {
        self.range(start, StreamId::MAX)
    }

    /// The items from `start` to `end`, both included, in order.
    pub(super) fn range(&self, start: StreamId, end: StreamId) -> Range<'_, V> {
        let first = self.run_of(start).unwrap_or(0);
        let behind = self.runs.partition_point(|run| run.bound <= end).max(first);
        Range { runs: self.runs.range(first..behind), front: [].iter(), back: [].iter(), start, end }
    }

    /// The last item that is not greater than `id`.
    pub(super) fn at_or_before(&self, id: StreamId) -> Option<(StreamId, &V)> {
        self.range(StreamId::MIN, id).next_back()
    }

    /// The last item that is not greater than `id`.
    pub(super) fn at_or_before_mut(&mut self, id: StreamId) -> Option<(StreamId, &mut V)> {
        let (found, _) = self.at_or_before(id)?;
        let index = self.run_of(found)?;
        let items = self.runs.get_mut(index)?.items.edit();
        let index = items.partition_point(|item| item.0 <= id).checked_sub(1)?;
        items.get_mut(index).map(|item| (item.0, &mut item.1))
    }

    pub(super) fn first_mut(&mut self) -> Option<(StreamId, &mut V)> {
        let item = self.runs.front_mut()?.items.edit().first_mut()?;
        Some((item.0, &mut item.1))
    }

    pub(super) fn last_mut(&mut self) -> Option<(StreamId, &mut V)> {
        let item = self.runs.back_mut()?.items.edit().last_mut()?;
        Some((item.0, &mut item.1))
    }

    /// Inserts an item. Returns the old item with the same id.
    pub(super) fn insert(&mut self, id: StreamId, value: V) -> Option<V> {
        let Some(place) = self.run_of(id) else {
            self.insert_first(id, value);
            return None;
        };
        let items = self.runs[place].items.edit();
        let index = match items.binary_search_by_key(&id, |item| item.0) {
            Ok(index) => return Some(std::mem::replace(&mut items[index].1, value)),
            Err(index) => index,
        };
        self.length += 1;
        if items.len() < RUN_MAX {
            reserve_one(items);
            items.insert(index, (id, value));
        } else if index == items.len() {
            self.runs.insert(place + 1, Run::new(vec![(id, value)]));
        } else {
            let mut upper = items.split_off(RUN_MAX / 2);
            match index.checked_sub(items.len()) {
                Some(index) => upper.insert(index, (id, value)),
                None => items.insert(index, (id, value)),
            }
            self.runs.insert(place + 1, Run::new(upper));
        }
        None
    }

    /// Inserts an item whose id is below the bounds of all runs.
    fn insert_first(&mut self, id: StreamId, value: V) {
        self.length += 1;
        match self.runs.front_mut().filter(|run| run.items.len() < RUN_MAX) {
            Some(run) => {
                run.bound = id;
                reserve_one(run.items.edit());
                run.items.edit().insert(0, (id, value));
            }
            None => self.runs.push_front(Run::new(vec![(id, value)])),
        }
    }

    pub(super) fn remove(&mut self, id: StreamId) -> Option<V> {
        let place = self.run_of(id)?;
        let items = &mut self.runs.get_mut(place)?.items;
        let index = items.binary_search_by_key(&id, |item| item.0).ok()?;
        let items = items.edit();
        let (_, value) = items.remove(index);
        self.length -= 1;
        if items.is_empty() {
            self.runs.remove(place);
        } else if items.len() <= items.capacity() / 4 {
            items.shrink_to(items.len() * 2);
        }
        Some(value)
    }

    /// Removes the first `count` items and returns them. Whole runs move without a copy.
    pub(super) fn take_first(&mut self, count: usize) -> Self {
        let mut runs = VecDeque::new();
        let mut left = count;
        while let Some(run) = self.runs.pop_front_if(|run| run.items.len() <= left) {
            left -= run.items.len();
            runs.push_back(run);
        }
        if left > 0 {
            runs.push_back(Run::new(self.runs[0].items.edit().drain(..left).collect()));
        }
        self.runs.shrink_to(2 * self.runs.len());
        self.length -= count;
        Self { runs, length: count }
    }

    /// The heap bytes of a clone, which shares the runs.
    pub(super) fn clone_bytes(&self) -> usize {
        self.runs.len() * size_of::<Run<V>>()
    }

    /// The approximate number of heap bytes.
    pub(super) fn size_bytes(&self) -> usize {
        let items: usize = self.runs.iter().map(|run| run.items.clone_bytes()).sum();
        items + size_class(self.runs.capacity() * size_of::<Run<V>>())
    }

    /// Moves the run with an index, and passes its values to `visit`. Skips a shared run.
    /// Returns the next index.
    pub(super) fn move_run(
        &mut self,
        index: u64,
        mover: &mut Mover<'_>,
        mut visit: impl FnMut(&mut V, &mut Mover<'_>),
    ) -> Option<u64> {
        if index == 0 {
            mover.ring(&mut self.runs);
        }
        if let Some(items) = mover.enter(&mut self.runs.get_mut(index as usize)?.items) {
            mover.vector(items);
            items.iter_mut().for_each(|(_, value)| visit(value, mover));
        }
        Some(index + 1)
    }
}

/// Makes room for one more item. The copy of a shared run can have any capacity, and doubling that could pass
/// [`RUN_MAX`].
fn reserve_one<T>(items: &mut Vec<T>) {
    if items.len() == items.capacity() {
        items.reserve_exact((items.len() + 1).next_power_of_two().max(4) - items.len());
    }
}

/// A part of a map, in order from both ends.
#[derive(Clone, Debug)]
pub(super) struct Range<'a, V: Clone> {
    /// The runs that neither end has reached.
    runs: vec_deque::Iter<'a, Run<V>>,
    front: slice::Iter<'a, (StreamId, V)>,
    back: slice::Iter<'a, (StreamId, V)>,
    start: StreamId,
    end: StreamId,
}

impl<'a, V: Clone> Range<'a, V> {
    fn part(&self, run: &'a Run<V>) -> slice::Iter<'a, (StreamId, V)> {
        let first = run.items.partition_point(|item| item.0 < self.start);
        let end = run.items.partition_point(|item| item.0 <= self.end);
        run.items.get(first..end).unwrap_or_default().iter()
    }
}

impl<'a, V: Clone> Iterator for Range<'a, V> {
    type Item = (StreamId, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(item) = self.front.next() {
                return Some((item.0, &item.1));
            }
            match self.runs.next() {
                Some(run) => self.front = self.part(run),
                None => return self.back.next().map(|item| (item.0, &item.1)),
            }
        }
    }
}

impl<V: Clone> DoubleEndedIterator for Range<'_, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(item) = self.back.next_back() {
                return Some((item.0, &item.1));
            }
            match self.runs.next_back() {
                Some(run) => self.back = self.part(run),
                None => return self.front.next_back().map(|item| (item.0, &item.1)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_state_machine::Rng;
    use std::collections::BTreeMap;

    #[test]
    #[ignore = "long"]
    fn an_id_map_behaves_like_a_btree_map() {
        let mut rng = Rng::new(17);
        for spread in [10, 300, 5000] {
            let mut map = IdMap::default();
            let mut model = BTreeMap::new();
            for step in 0..20_000u64 {
                let id = match rng.below(3) {
                    0 => StreamId::new(step, 0),
                    1 => StreamId::new(rng.below(spread), 0),
                    _ => StreamId::new(20_000 - step, 1),
                };
                // The map grows at first and shrinks afterwards.
                if rng.chance(if step < 12_000 { 1 } else { 9 }, 10) {
                    let gone = match rng.below(3) {
                        0 => model.keys().next().copied().unwrap_or(id),
                        1 => model.range(id..).next().map_or(id, |(id, _)| *id),
                        _ => id,
                    };
                    assert_eq!(map.remove(gone), model.remove(&gone));
                } else {
                    assert_eq!(map.insert(id, step), model.insert(id, step));
                }
                assert_eq!(map.len(), model.len());
                assert_eq!(map.get(id), model.get(&id));
                assert_eq!(map.first(), model.keys().next().copied());
                assert_eq!(map.last(), model.keys().next_back().copied());
                let start = StreamId::new(rng.below(20_000), rng.below(2));
                let expected = model.range(start..).map(|(id, value)| (*id, value));
                assert!(map.from(start).take(300).eq(expected.take(300)));
                let end = StreamId::new(rng.below(20_000), rng.below(2)).max(start);
                let expected: Vec<_> = model.range(start..=end).map(|(id, value)| (*id, *value)).collect();
                let mut range = map.range(start, end);
                let mut both = (Vec::new(), Vec::new());
                // Read from both ends, in random order.
                loop {
                    let is_front = rng.chance(1, 2);
                    let Some((id, value)) = (if is_front { range.next() } else { range.next_back() }) else {
                        break;
                    };
                    if is_front { both.0.push((id, *value)) } else { both.1.push((id, *value)) }
                }
                both.0.extend(both.1.into_iter().rev());
                assert_eq!(both.0, expected);
                let around = model.range(..=end).next_back().map(|(id, value)| (*id, *value));
                assert_eq!(map.at_or_before(end).map(|(id, value)| (id, *value)), around);
                assert_eq!(map.at_or_before_mut(end).map(|(id, value)| (id, *value)), around);
                let last = model.last_key_value().map(|(id, value)| (*id, *value));
                assert_eq!(map.last_mut().map(|(id, value)| (id, *value)), last);
                let first = model.first_key_value().map(|(id, value)| (*id, *value));
                assert_eq!(map.first_mut().map(|(id, value)| (id, *value)), first);
            }
            let all = model.iter().map(|(id, value)| (*id, value));
            assert!(map.from(StreamId::MIN).eq(all));
        }
    }

    #[test]
    fn runs_of_ascending_ids_are_full() {
        let mut map = IdMap::default();
        for ms in 0..128_000 {
            map.insert(StreamId::new(ms, 0), ());
        }
        assert_eq!(map.runs.len(), 1000);
        assert!(map.size_bytes() < 128_000 * 17);
        for ms in (0..128_000).filter(|ms| ms % 64 != 0) {
            map.remove(StreamId::new(ms, 0));
        }
        assert_eq!((map.len(), map.runs.len()), (2000, 1000));
        // Each run has a shared block of 32 bytes, which is 16 of the bytes for each of its two items.
        assert!(map.size_bytes() < 2000 * 144);
    }
}
