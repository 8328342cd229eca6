//! A queue of events, sorted by virtual time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Events and their times. Events with the same time keep the order in which they were scheduled.
#[derive(Debug)]
pub(crate) struct Queue<E> {
    /// The order is reversed, because a heap returns its greatest entry first.
    heap: BinaryHeap<Reverse<Entry>>,
    /// The events. The heap has only their indexes, because it moves its entries often.
    events: Vec<Option<E>>,
    /// Free indexes in `events`.
    free: Vec<usize>,
    scheduled: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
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
        self.heap.push(Reverse(Entry { at_us, number: self.scheduled, index }));
    }

    /// Removes the first event if its time has come.
    pub(crate) fn pop_due(&mut self, now_us: u64) -> Option<E> {
        self.heap.peek().filter(|Reverse(entry)| entry.at_us <= now_us)?;
        self.pop().map(|(_, event)| event)
    }

    pub(crate) fn pop(&mut self) -> Option<(u64, E)> {
        let Reverse(Entry { at_us, index, .. }) = self.heap.pop()?;
        self.free.push(index);
        Some((at_us, self.events[index].take()?))
    }
}
