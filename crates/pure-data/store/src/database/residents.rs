//! The sums that the disk tier needs about one database: the values that it can move, and the cold ones.
//!
//! A movable entry has a mark, which says that it is in the sums. So the rule for movable values can change
//! without a visit to all keys at once.

use super::{Database, Found, Handle, HashedKey, SegmentPlace};
use crate::entry::{Entry, Flat};
use crate::table::Item;
use std::ops::Range;

/// The longest text of an integer with 64 bits.
const INTEGER_MAX_BYTES: usize = 20;

#[derive(Debug)]
pub(crate) struct Residents {
    /// The number of the database in its records. It stays when databases are swapped.
    pub number: u32,
    /// The plain size and the memory that a value must have to be movable.
    movable_sizes: Range<usize>,
    sums: Sums,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sums {
    /// The memory of the movable values.
    pub movable_bytes: u64,
    pub cold_values: u64,
    /// The size of the cold values in their plain form, and that of their records.
    pub cold_plain_bytes: u64,
    pub record_bytes: u64,
}

impl Sums {
    pub fn of_all(databases: &[Database]) -> Self {
        let all = databases.iter().map(Database::resident_sums);
        all.fold(Self::default(), |sums, own| sums.combine(own, u64::saturating_add))
    }

    fn of(entry: &Entry) -> Self {
        match entry.cold() {
            Some(cold) => Self {
                movable_bytes: 0,
                cold_values: 1,
                cold_plain_bytes: cold.plain_bytes as u64,
                record_bytes: cold.extent.length.into(),
            },
            None if entry.is_movable() => Self { movable_bytes: held_bytes(entry) as u64, ..Self::default() },
            None => Self::default(),
        }
    }

    fn combine(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            movable_bytes: combine(self.movable_bytes, other.movable_bytes),
            cold_values: combine(self.cold_values, other.cold_values),
            cold_plain_bytes: combine(self.cold_plain_bytes, other.cold_plain_bytes),
            record_bytes: combine(self.record_bytes, other.record_bytes),
        }
    }
}

impl Residents {
    /// Precedes the arrival of an entry. A record names its key and its database, so a cold value cannot take
    /// it along to others.
    #[inline(never)]
    pub(super) fn admit(entry: &mut Entry) {
        if entry.cold().is_some() {
            entry.make_plain();
        }
    }

    /// Precedes each change or removal of an entry.
    #[inline(never)]
    pub(super) fn leave(&mut self, entry: &Entry) {
        self.sums = self.sums.combine(Sums::of(entry), |sum, own| sum - own);
    }

    /// Follows each change or insertion.
    #[inline(never)]
    pub(super) fn enter_changed(&mut self, entry: &mut Entry) {
        entry.set_recent(true);
        self.enter(entry);
    }

    pub(super) fn clear(&mut self) {
        self.sums = Sums::default();
    }

    fn enter(&mut self, entry: &mut Entry) {
        let is_short = entry.compressed().is_none_or(|own| own.plain_bytes < self.movable_sizes.end);
        let bytes = held_bytes(entry);
        entry.set_movable(is_short && self.movable_sizes.contains(&bytes));
        if entry.is_movable() {
            self.sums.movable_bytes += bytes as u64;
        } else {
            self.sums = self.sums.combine(Sums::of(entry), |sum, own| sum + own);
        }
    }
}

impl Database {
    #[inline]
    pub(crate) fn residents(&self) -> Option<&Residents> {
        self.residents.as_deref()
    }

    pub(crate) fn resident_sums(&self) -> Sums {
        self.residents().map(|residents| residents.sums).unwrap_or_default()
    }

    /// Sets the rule for the values that change from now on. `sizes` does not include 0. Only the first call
    /// sets the number.
    pub(crate) fn count_residents(&mut self, number: u32, sizes: Range<usize>) {
        let new = || Box::new(Residents { number, movable_sizes: 0..0, sums: Sums::default() });
        self.residents.get_or_insert_with(new).movable_sizes = sizes;
    }

    /// Applies the present rule to the entries of a segment. Returns their number.
    pub(crate) fn recount_residents(&mut self, (slot, hash): SegmentPlace) -> u64 {
        let mut count = 0;
        if let (Some(residents), Some(table)) = (&mut self.residents, &mut self.tables[usize::from(slot)]) {
            table.prefetch_segment(hash);
            table.visit_segment(hash, |entry| {
                count += 1;
                residents.leave(entry);
                residents.enter(entry);
                true
            });
        }
        count
    }

    /// Adds the entries of a segment that could give up memory to `chosen`. Those that were used since the
    /// last call only lose that mark, unless `takes_recent` is set. Returns the number of entries.
    pub(crate) fn sweep_residents(
        &mut self,
        (slot, hash): SegmentPlace,
        takes_recent: bool,
        chosen: &mut Vec<Handle>,
    ) -> u64 {
        let hasher = self.hasher;
        let table = self.table_mut(slot);
        let mut count = 0;
        table.prefetch_segment(hash);
        table.visit_segment(hash, |entry| {
            count += 1;
            if entry.is_recent() && !takes_recent {
                entry.set_recent(false);
            } else if entry.is_movable() || entry.cold().is_some_and(|cold| cold.is_open) {
                chosen.push(Handle::of(HashedKey { hash: hasher.hash(entry.key()), slot }));
            }
            true
        });
        count
    }

    /// Takes a value out of the movable ones until its next change.
    pub(crate) fn keep_resident(&mut self, found: Found) {
        self.leave_residents(found);
        self.entry_to_reform(found).set_movable(false);
    }

    /// Changes the form of an entry, but not its value.
    pub(super) fn with_residents(&mut self, found: Found, reform: impl FnOnce(&mut Entry)) {
        self.leave_residents(found);
        reform(&mut self.entry_to_reform(found));
        self.tell_residents(found, Residents::enter);
    }

    /// See [`Residents::leave`].
    #[inline]
    pub(super) fn leave_residents(&mut self, found: Found) {
        self.tell_residents(found, |residents, entry| residents.leave(entry));
    }

    /// See [`Residents::enter_changed`].
    #[inline]
    pub(super) fn enter_residents(&mut self, found: Found) {
        self.tell_residents(found, Residents::enter_changed);
    }

    #[inline]
    fn tell_residents(&mut self, found: Found, tell: impl FnOnce(&mut Residents, &mut Entry)) {
        if let Some(residents) = &mut self.residents
            && let Some(table) = &mut self.tables[usize::from(found.slot())]
        {
            tell(residents, &mut table.item_mut(found.position()));
        }
    }

    /// Compares the sums with a full count.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn assert_residents(&self) {
        let Some(residents) = self.residents() else { return };
        let mut sums = Sums::default();
        self.for_each(|entry| sums = sums.combine(Sums::of(entry), u64::saturating_add));
        assert_eq!(residents.sums, sums, "residents");
    }
}

/// The memory of a value that has one block. It is 0 for other values, and for cold ones.
#[inline]
fn held_bytes(entry: &Entry) -> usize {
    // The header has the length of a string. A shorter one can be an integer, which has no block.
    if !entry.is_shrunk()
        && let Some(length) = entry.string_length().filter(|length| *length > INTEGER_MAX_BYTES)
    {
        return length;
    }
    match entry.plain_value() {
        Some(value) => Flat::size_of(value),
        None => entry.compressed().map_or(0, |compressed| compressed.frame.len()),
    }
}
