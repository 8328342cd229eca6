//! A queue of events, sorted by virtual time.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// Events and their times. Events with the same time keep the order in which they were scheduled.
#[derive(Debug)]
pub(crate) struct Queue<E> {
    heap: BinaryHeap<Entry>,
    /// The events. The heap has only their indexes, because it moves its entries often.
    events: Vec<Option<E>>,
    /// Free indexes in `events`.
    free: Vec<usize>,
    scheduled: u64,
}

#[derive(Debug)]
struct Entry {
    at_us: u64,
    number: u64,
    index: usize,
}

impl<E> Queue<E> {
    pub(crate) fn new() -> Self {
        Self { heap: BinaryHeap::new(), events: Vec::new(), free: Vec::new(), scheduled: 0 }
    }

    pub(crate) fn schedule(&mut self, at_us: u64, event: E) {
        self.scheduled += 1;
        let index = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        self.events[index] = Some(event);
        self.heap.push(Entry { at_us, number: self.scheduled, index });
    }

    /// Removes the first event if its time has come.
    pub(crate) fn pop_due(&mut self, now_us: u64) -> Option<E> {
        self.heap.peek().filter(|entry| entry.at_us <= now_us)?;
        self.pop().map(|(_, event)| event)
    }

    pub(crate) fn pop(&mut self) -> Option<(u64, E)> {
        let Entry { at_us, index, .. } = self.heap.pop()?;
        self.free.push(index);
        Some((at_us, self.events[index].take()?))
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    /// The earliest entry is the greatest, because the heap returns the greatest entry first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at_us, other.number).cmp(&(self.at_us, self.number))
    }
}
