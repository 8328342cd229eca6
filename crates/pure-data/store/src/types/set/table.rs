//! The members of a large set.

use crate::hasher::Hasher;
use crate::mover::Mover;
use crate::sample;
use crate::table::Table;
use crate::types::block::ElementBlock;
use crate::types::draft::{self, Drafted};
use crate::types::scaled;
use shoal_state_machine::Rng;

/// A table of members. Each member has its own block.
#[derive(Clone, Debug)]
pub struct Members {
    table: Table<ElementBlock>,
    hasher: Hasher,
}

impl Members {
    pub(super) fn with_capacity(count: usize, hasher: Hasher) -> Self {
        Self { table: Table::with_capacity(count), hasher }
    }

    pub(super) fn from_distinct<'a>(
        members: impl ExactSizeIterator<Item = Drafted<'a>>,
        hasher: Hasher,
    ) -> Self {
        Self { table: draft::table_of(members, hasher, |member, _| ElementBlock::new(member)), hasher }
    }

    pub(super) fn len(&self) -> usize {
        self.table.len()
    }

    #[inline]
    pub(super) fn contains(&self, member: &[u8]) -> bool {
        self.table.find(self.hasher.hash(member), member).is_some()
    }

    pub(super) fn prefetch<'k>(&self, members: impl Iterator<Item = &'k [u8]>) {
        self.table.prefetch_keys(&self.hasher, members);
    }

    pub(super) fn insert(&mut self, member: &[u8]) -> bool {
        let hash = self.hasher.hash(member);
        if self.table.find(hash, member).is_some() {
            return false;
        }
        self.table.unshare(hash, |_, _| ());
        self.table.insert(&self.hasher, hash, ElementBlock::new(member));
        true
    }

    pub(super) fn remove(&mut self, member: &[u8], keep_size: bool) -> bool {
        let hash = self.hasher.hash(member);
        let Some(position) = self.table.find(hash, member) else { return false };
        self.table.unshare(hash, |_, _| ());
        drop(self.table.remove(&self.hasher, position, hash, keep_size));
        true
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.table.iter().map(|item| ElementBlock::bytes_in(&item))
    }

    #[inline]
    pub(super) fn visit_from(&self, at: &mut usize, mut visit: impl FnMut(&[u8]) -> bool) -> bool {
        self.table.visit_from(at, |item| visit(ElementBlock::bytes_in(&item)))
    }

    pub(super) fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8])) -> u64 {
        self.table.scan(cursor, count, false, |item| visit(ElementBlock::bytes_in(&item)))
    }

    pub(super) fn random(&self, rng: &mut Rng) -> Option<&[u8]> {
        self.table.random(false, || rng.next_u64()).map(|item| ElementBlock::bytes_in(&item))
    }

    pub(super) fn sample(&self, count: usize, rng: &mut Rng, mut visit: impl FnMut(&[u8])) {
        sample::distinct_items(&self.table, count, rng, |item| visit(ElementBlock::bytes_in(&item)));
    }

    pub fn table(&self) -> &Table<ElementBlock> {
        &self.table
    }

    pub(super) fn size_bytes(&self, samples: usize) -> usize {
        let samples = if samples == 0 { usize::MAX } else { samples };
        let sizes = self.table.iter().take(samples).map(|member| member.size_bytes());
        let (count, bytes) = sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size));
        size_of::<Self>() + self.table.size_bytes() + scaled(bytes, count, self.len())
    }

    pub(super) fn measure(&self, at: &mut usize) -> (usize, bool) {
        let own_bytes = if *at == 0 { size_of::<Self>() } else { 0 };
        let (bytes, has_more) = self.table.measure(at, ElementBlock::size_bytes);
        (own_bytes + bytes, has_more)
    }

    pub(super) fn move_blocks(&mut self, hash: u64, mover: &mut Mover<'_>) -> Option<u64> {
        self.table.move_segment(hash, mover, ElementBlock::move_block)
    }
}
