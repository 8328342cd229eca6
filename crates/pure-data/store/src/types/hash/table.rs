//! The fields of a large hash.

use crate::hasher::Hasher;
use crate::mover::Mover;
use crate::sample;
use crate::table::Table;
use crate::types::block::Field;
use crate::types::scaled;
use shoal_state_machine::Rng;

/// A request probably uses most fields of a table with this number.
const FEW_FIELDS: usize = 8;

/// A table of fields. Each field has its own block, which includes the value.
#[derive(Clone, Debug)]
pub struct Fields {
    table: Table<Field>,
    hasher: Hasher,
}

impl Fields {
    pub(super) fn with_capacity(count: usize, hasher: Hasher) -> Self {
        Self { table: Table::with_capacity(count), hasher }
    }

    /// The first step for a small table. [`Fields::prefetch_few_fields`] should follow a moment later.
    pub(crate) fn prefetch_few_buckets(&self) {
        if self.len() <= FEW_FIELDS {
            self.table.prefetch_bucket(0);
        }
    }

    pub(crate) fn prefetch_few_fields(&self) {
        if self.len() <= FEW_FIELDS {
            self.table.prefetch_segment(0);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.table.len()
    }

    #[inline]
    pub(super) fn value(&self, name: &[u8]) -> Option<&[u8]> {
        let position = self.table.find(self.hasher.hash(name), name)?;
        Some(Field::pair_in(&self.table.item(position)).1)
    }

    pub(super) fn prefetch<'k>(&self, fields: impl Iterator<Item = &'k [u8]>) {
        self.table.prefetch_keys(&self.hasher, fields);
    }

    pub(super) fn set(&mut self, name: &[u8], value: &[u8]) -> bool {
        let hash = self.hasher.hash(name);
        match self.table.find(hash, name) {
            Some(position) => {
                self.table.unshare_at(position, |_, _| ());
                self.table.item_mut(position).set_value(value);
                false
            }
            None => {
                self.table.unshare(hash, |_, _| ());
                self.table.insert(&self.hasher, hash, Field::new(name, value));
                true
            }
        }
    }

    pub(super) fn remove(&mut self, name: &[u8], keep_size: bool) -> bool {
        let hash = self.hasher.hash(name);
        let Some(position) = self.table.find(hash, name) else { return false };
        self.table.unshare(hash, |_, _| ());
        drop(self.table.remove(&self.hasher, position, hash, keep_size));
        true
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.table.iter().map(|item| Field::pair_in(&item))
    }

    #[inline]
    pub(super) fn visit_from(&self, at: &mut usize, mut visit: impl FnMut(&[u8], &[u8]) -> bool) -> bool {
        self.table.visit_from(at, |item| {
            let (name, value) = Field::pair_in(&item);
            visit(name, value)
        })
    }

    pub(super) fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8], &[u8])) -> u64 {
        self.table.scan(cursor, count, false, |item| {
            let (name, value) = Field::pair_in(&item);
            visit(name, value);
        })
    }

    pub(super) fn random(&self, rng: &mut Rng) -> Option<(&[u8], &[u8])> {
        self.table.random(false, || rng.next_u64()).map(|item| Field::pair_in(&item))
    }

    pub(super) fn sample(&self, count: usize, rng: &mut Rng, mut visit: impl FnMut(&[u8], &[u8])) {
        sample::distinct_items(&self.table, count, rng, |item| {
            let (name, value) = Field::pair_in(&item);
            visit(name, value);
        });
    }

    pub fn table(&self) -> &Table<Field> {
        &self.table
    }

    pub(super) fn size_bytes(&self, samples: usize) -> usize {
        let samples = if samples == 0 { usize::MAX } else { samples };
        let sizes = self.table.iter().take(samples).map(|field| field.size_bytes());
        let (count, bytes) = sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size));
        size_of::<Self>() + self.table.size_bytes() + scaled(bytes, count, self.len())
    }

    pub(super) fn measure(&self, at: &mut usize) -> (usize, bool) {
        let own_bytes = if *at == 0 { size_of::<Self>() } else { 0 };
        let (bytes, has_more) = self.table.measure(at, Field::size_bytes);
        (own_bytes + bytes, has_more)
    }

    pub(super) fn move_blocks(&mut self, hash: u64, mover: &mut Mover<'_>) -> Option<u64> {
        self.table.move_segment(hash, mover, Field::move_block)
    }
}
