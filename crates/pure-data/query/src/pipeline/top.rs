//! Keeps the first items of an order. The order needs a context, which `BinaryHeap` cannot pass.

use std::cmp::Ordering;

/// A list that becomes a heap when it is full. The root is the last item of the order.
#[derive(Debug, Default)]
pub struct Top<T>(Vec<T>);

impl<T> Top<T> {
    /// Returns the item that has no room. All calls must have the same capacity and order.
    #[inline]
    pub fn offer(&mut self, item: T, capacity: usize, compare: impl Fn(&T, &T) -> Ordering) -> Option<T> {
        if self.0.len() < capacity {
            self.0.push(item);
            if self.0.len() == capacity {
                (0..capacity / 2).rev().for_each(|parent| self.sink(parent, &compare));
            }
            return None;
        }
        let Some(last) = self.0.first_mut().filter(|last| compare(&item, last).is_lt()) else {
            return Some(item);
        };
        let loser = std::mem::replace(last, item);
        self.sink(0, &compare);
        Some(loser)
    }

    /// The last item of the order. The list must be full.
    pub fn last(&self) -> Option<&T> {
        self.0.first()
    }

    /// The items, in no special order.
    pub fn into_items(self) -> Vec<T> {
        self.0
    }

    fn sink(&mut self, mut parent: usize, compare: &impl Fn(&T, &T) -> Ordering) {
        loop {
            let mut last = parent;
            for child in [2 * parent + 1, 2 * parent + 2] {
                if self.0.get(child).is_some_and(|item| compare(item, &self.0[last]).is_gt()) {
                    last = child;
                }
            }
            if last == parent {
                return;
            }
            self.0.swap(parent, last);
            parent = last;
        }
    }
}
