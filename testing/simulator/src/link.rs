//! The parts of a faulty link that all simulations share: delay, order and partitions. Times may have any unit, unless a name
//! has one.

use shoal_state_machine::Rng;
use std::collections::{BTreeMap, VecDeque};

/// The faults of a network, apart from partitions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quality {
    pub loss_ppm: u64,
    pub duplicates_ppm: u64,
    pub refused_ppm: u64,
    pub min_delay_us: u64,
    pub max_delay_us: u64,
    pub reorder: bool,
}

impl Quality {
    pub fn good() -> Self {
        Self {
            loss_ppm: 0,
            duplicates_ppm: 0,
            refused_ppm: 0,
            min_delay_us: 50,
            max_delay_us: 3000,
            reorder: false,
        }
    }

    pub fn delay_us(&self, rng: &mut Rng) -> u64 {
        self.min_delay_us + rng.below(self.max_delay_us - self.min_delay_us + 1)
    }
}

/// One direction of a link. Items arrive late, but in their order.
#[derive(Debug)]
pub(crate) struct Flow<T> {
    items: VecDeque<(u64, T)>,
}

impl<T> Default for Flow<T> {
    fn default() -> Self {
        Self { items: VecDeque::new() }
    }
}

impl<T> Flow<T> {
    /// Sends an item. Returns the time of its arrival, which is later than `due` if an earlier item is slower.
    pub fn send(&mut self, due: u64, item: T) -> u64 {
        let due = self.items.back().map_or(due, |(last, _)| due.max(*last));
        self.items.push_back((due, item));
        due
    }

    /// Takes the next item, if it has arrived.
    pub fn receive(&mut self, now: u64) -> Option<T> {
        self.items.pop_front_if(|(due, _)| *due <= now).map(|(_, item)| item)
    }

    /// Gives back an item that the receiver cannot use yet.
    pub fn put_back(&mut self, item: T) {
        self.items.push_front((0, item));
    }

    /// The items that were not received yet.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.items.iter().map(|(_, item)| item)
    }
}

/// The directions in which nothing passes. Partitions may overlap.
#[derive(Debug, Default)]
pub(crate) struct Partitions {
    /// The end times of the partitions of each direction.
    ends: BTreeMap<(usize, usize), Vec<u64>>,
}

impl Partitions {
    /// Blocks one direction until this time.
    pub fn block(&mut self, from: usize, to: usize, until: u64) {
        self.ends.entry((from, to)).or_default().push(until);
    }

    /// Blocks both directions until this time.
    pub fn separate(&mut self, one: usize, other: usize, until: u64) {
        self.block(one, other, until);
        self.block(other, one, until);
    }

    /// Ends the newest partition of one direction early.
    pub fn unblock(&mut self, from: usize, to: usize) {
        self.ends.get_mut(&(from, to)).and_then(Vec::pop);
    }

    pub fn heal(&mut self) {
        self.ends.clear();
    }

    pub fn is_blocked(&self, from: usize, to: usize, now: u64) -> bool {
        self.ends.get(&(from, to)).is_some_and(|ends| ends.iter().any(|&until| until > now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_item_does_not_overtake_a_slow_one() {
        let mut flow = Flow::default();
        assert_eq!([flow.send(9, 'a'), flow.send(2, 'b')], [9, 9]);
        assert_eq!([flow.receive(8), flow.receive(9)], [None, Some('a')]);
        flow.put_back('a');
        assert_eq!([flow.receive(9), flow.receive(9), flow.receive(9)], [Some('a'), Some('b'), None]);
    }

    #[test]
    fn a_direction_is_blocked_until_its_last_partition_ends() {
        let mut partitions = Partitions::default();
        partitions.separate(0, 1, 5);
        partitions.block(0, 1, 9);
        assert!(partitions.is_blocked(1, 0, 4) && !partitions.is_blocked(1, 0, 5));
        assert!(partitions.is_blocked(0, 1, 8));
        partitions.unblock(0, 1);
        assert!(partitions.is_blocked(0, 1, 4) && !partitions.is_blocked(0, 1, 8));
    }
}
