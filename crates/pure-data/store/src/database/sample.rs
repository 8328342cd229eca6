//! Samples the keys of a database, at random or with a sweep for eviction.
//! A sweep visits each key about once per round.
//!
//! The keys of one slot can be alike, because clients choose slots with hash tags. So a sample mixes several
//! tables. A large table keeps its hand, and has about the share of each sample that it has in the database.

use super::{Database, Layout};
use crate::entry::Entry;
use crate::table::{Hand, ItemRef, Spot, Table};
use shoal_protocol::slot::SLOT_COUNT;
use shoal_state_machine::Rng;

/// The number of tables that a sweep is in at the same time.
const HANDS: usize = 8;

/// The number of random tables to try for a fair choice. After that any table is taken.
const FAIR_TRIES: usize = 32;
/// The number of random slots to try before the slots with keys are counted.
const GUESSES: usize = 32;

/// The progress of sampling in one database.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sweep {
    /// Each hand is in a different slot.
    hands: [Option<(u16, Hand)>; HANDS],
    /// The index of the hand that has moved last.
    turn: usize,
    /// The slot at which a hand continues after the end of its table.
    next_slot: usize,
}

/// A sampled entry. The processor is still loading it, so collect many samples before you read the first one.
#[derive(Debug)]
pub(crate) struct Sample<'a> {
    pub slot: u16,
    pub spot: Spot,
    pub entry: ItemRef<'a, Entry>,
}

impl Database {
    /// A random entry. With `expiring_only`, only entries with an expiry are candidates.
    pub fn random(&self, rng: &mut Rng, expiring_only: bool) -> Option<ItemRef<'_, Entry>> {
        let wanted = if expiring_only { self.expiring } else { self.length };
        if wanted == 0 {
            return None;
        }
        if self.layout == Layout::Single {
            return self.table(0)?.random(expiring_only, || rng.next_u64());
        }
        // Choose slots in proportion to their size. Accept a random slot if a random number below the largest
        // size so far is below the size of the slot.
        let mut largest = 1;
        let mut candidate = None;
        for _ in 0..FAIR_TRIES {
            let Some(slot) = self.random_slot(rng) else { break };
            let Some(table) = self.table(slot as u16) else { continue };
            let size = if expiring_only { table.marked_len() } else { table.len() };
            largest = largest.max(size);
            if size > 0 {
                candidate = Some(table);
                if rng.index(largest) < size {
                    break;
                }
            }
        }
        let candidate = candidate.or_else(|| {
            let all = self.tables.iter().enumerate();
            let visible = all.filter(|(slot, _)| !self.is_hidden(*slot as u16));
            visible
                .filter_map(|(_, table)| table.as_deref())
                .find(|table| if expiring_only { table.marked_len() > 0 } else { !table.is_empty() })
        })?;
        candidate.random(expiring_only, || rng.next_u64())
    }

    /// One of the visible slots with keys, each with the same chance.
    fn random_slot(&self, rng: &mut Rng) -> Option<usize> {
        let mut guesses = (0..GUESSES).map(|_| rng.index(usize::from(SLOT_COUNT)));
        if let Some(slot) =
            guesses.find(|slot| self.visible_bits(slot / 64).is_some_and(|bits| bits >> (slot % 64) & 1 == 1))
        {
            return Some(slot);
        }
        let words = (0..).map_while(|word| self.visible_bits(word));
        let count: usize = words.clone().map(|bits| bits.count_ones() as usize).sum();
        let mut rank = rng.index(count.max(1));
        for (word, bits) in words.enumerate().filter(|(_, bits)| *bits != 0) {
            match rank.checked_sub(bits.count_ones() as usize) {
                Some(rest) => rank = rest,
                None => {
                    return (0..64).filter(|bit| bits >> bit & 1 == 1).nth(rank).map(|bit| word * 64 + bit);
                }
            }
        }
        None
    }

    /// Adds about `count` visible entries to the empty list `samples`, or all if there are fewer.
    /// With `expiring_only`, only entries with an expiry count. Adds nothing only if no such entry exists.
    pub(crate) fn sample<'a>(
        &'a self,
        sweep: &mut Sweep,
        count: usize,
        expiring_only: bool,
        samples: &mut Vec<Sample<'a>>,
    ) {
        let (keys, expiring) = self.visible_len();
        let total = if expiring_only { expiring } else { keys };
        let count = count.min(total);
        let size_of = |table: &Table<Entry>| if expiring_only { table.marked_len() } else { table.len() };
        let is_large = |size: &usize| size * HANDS > total;
        let entered = sweep.hands.iter().flatten().filter_map(|&(slot, _)| self.visible_table(slot));
        let in_large_tables: usize = entered.map(size_of).filter(is_large).sum();
        let small_share = (count * (total - in_large_tables) / total.max(1) / HANDS).max(1);
        let mut turn_end = 0;
        // The hands reach every visible table, so the loop finds enough entries.
        while samples.len() < count {
            if samples.len() >= turn_end {
                sweep.turn = (sweep.turn + 1) % HANDS;
                turn_end = samples.len() + small_share;
            }
            let hand = sweep.hands[sweep.turn].take().or_else(|| self.enter_next_table(sweep));
            let Some((slot, hand)) = hand else {
                turn_end = 0;
                continue;
            };
            let Some(table) = self.visible_table(slot).filter(|table| size_of(table) > 0) else { continue };
            let size = size_of(table);
            let share = (count * size / total).max(turn_end - samples.len()).min(count - samples.len());
            let add = |spot, entry| samples.push(Sample { slot, spot, entry });
            let next = table.sweep(hand, share, expiring_only, add);
            let next = next.or_else(|| is_large(&size).then(Hand::default));
            sweep.hands[sweep.turn] = next.map(|hand| (slot, hand));
        }
    }

    /// Finds a sampled entry again, if it is still visible and `is_wanted` accepts it.
    #[inline]
    pub(crate) fn sampled(
        &self,
        slot: u16,
        spot: Spot,
        is_wanted: impl Fn(&Entry) -> bool,
    ) -> Option<ItemRef<'_, Entry>> {
        self.visible_table(slot)?.item_at(spot, is_wanted)
    }

    /// Returns a hand at the start of the next table, unless that table has one.
    fn enter_next_table(&self, sweep: &mut Sweep) -> Option<(u16, Hand)> {
        let slot = self.next_visible(sweep.next_slot).or_else(|| self.next_visible(0))?;
        sweep.next_slot = slot + 1;
        let is_free = sweep.hands.iter().flatten().all(|&(other, _)| usize::from(other) != slot);
        is_free.then(|| (slot as u16, Hand::default()))
    }

    fn visible_table(&self, slot: u16) -> Option<&Table<Entry>> {
        let table = self.table(slot)?;
        if self.is_hidden(slot) { None } else { Some(table) }
    }
}

#[cfg(test)]
mod tests {
    use crate::database::Layout;
    use crate::testing::Fixture;
    use std::collections::BTreeMap;

    #[test]
    #[ignore = "long"]
    fn the_gaps_between_slots_favour_no_key() {
        let keyspace = crate::Keyspace::new(1, Layout::PerSlot, crate::hasher::Hasher::new(1, 2));
        let mut fixture = Fixture { keyspace, ..Fixture::default() };
        // The slots are 3300, 3443 and 15495.
        for key in ["b", "user1000", "a"] {
            fixture.check(&format!("SET {key} v"), "+OK");
        }
        let mut counts = BTreeMap::new();
        (0..900).for_each(|_| *counts.entry(fixture.run("RANDOMKEY")).or_insert(0) += 1);
        assert!(counts.len() == 3 && counts.values().all(|count| *count > 200), "{counts:?}");
    }
}
