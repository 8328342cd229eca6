//! The members of a set with the encoding `hashtable`. A set of medium size keeps them [`Dense`], and a
//! larger one in a table. A table never becomes dense again.

use super::dense::{self, Dense};
use crate::hasher::Hasher;
use crate::mover::Mover;
use crate::sample;
use crate::table::{Statistics, Table, scan_unordered};
use crate::types::block::ElementBlock;
use crate::types::draft::{self, Drafted};
use crate::types::{scaled, visit_from};
use shoal_formats::listpack::Element;
use shoal_state_machine::Rng;

/// Distinct strings in arbitrary order.
#[derive(Clone, Debug)]
pub struct Members {
    form: Form,
    hasher: Hasher,
}

#[derive(Clone, Debug)]
enum Form {
    Dense(Dense),
    /// Each member has its own block.
    Table(Table<ElementBlock>),
}

impl Members {
    pub(super) fn with_capacity(count: usize, hasher: Hasher) -> Self {
        let is_small = count <= dense::MEMBERS_MAX;
        let form =
            if is_small { Form::Dense(Dense::default()) } else { Form::Table(Table::with_capacity(count)) };
        Self { form, hasher }
    }

    pub(super) fn from_distinct<'a>(
        members: impl ExactSizeIterator<Item = Drafted<'a>>,
        hasher: Hasher,
    ) -> Self {
        if members.len() > dense::MEMBERS_MAX {
            let table = draft::table_of(members, hasher, |member, _| ElementBlock::new(member));
            return Self { form: Form::Table(table), hasher };
        }
        let mut small = Self::with_capacity(members.len(), hasher);
        members.for_each(|drafted| _ = drafted.member.with_text(|text| small.insert(text)));
        small
    }

    /// Becomes a table at once if `count` new members are too many for the dense form.
    pub(super) fn expect(&mut self, count: usize) {
        if count > dense::MEMBERS_MAX {
            self.become_table();
        }
    }

    pub(super) fn len(&self) -> usize {
        match &self.form {
            Form::Dense(dense) => dense.len(),
            Form::Table(table) => table.len(),
        }
    }

    #[inline]
    pub(super) fn contains(&self, member: &[u8]) -> bool {
        match &self.form {
            Form::Dense(dense) => dense.find(member, &self.hasher).is_some(),
            Form::Table(table) => table.find(self.hasher.hash(member), member).is_some(),
        }
    }

    pub(super) fn prefetch<'k>(&self, members: impl Iterator<Item = &'k [u8]>) {
        if let Form::Table(table) = &self.form {
            table.prefetch_keys(&self.hasher, members);
        }
    }

    pub(super) fn insert(&mut self, member: &[u8]) -> bool {
        if let Form::Table(table) = &mut self.form {
            return insert_into(table, &self.hasher, member);
        }
        let is_new = !self.contains(member);
        if is_new {
            self.insert_new(member);
        }
        is_new
    }

    pub(super) fn remove(&mut self, member: &[u8], keep_size: bool) -> bool {
        match &mut self.form {
            Form::Dense(dense) => {
                let Some(index) = dense.find(member, &self.hasher) else { return false };
                dense.remove(index);
            }
            Form::Table(table) => {
                let hash = self.hasher.hash(member);
                let Some(position) = table.find(hash, member) else { return false };
                table.unshare(hash, |_, _| ());
                drop(table.remove(&self.hasher, position, hash, keep_size));
            }
        }
        true
    }

    pub(super) fn iter(&self) -> Box<dyn Iterator<Item = Element<'_>> + '_> {
        match &self.form {
            Form::Dense(dense) => Box::new(dense.iter().map(Element::Bytes)),
            Form::Table(table) => {
                Box::new(table.iter().map(|item| Element::Bytes(ElementBlock::bytes_in(&item))))
            }
        }
    }

    #[inline]
    pub(super) fn visit_from(&self, at: &mut usize, mut visit: impl FnMut(&[u8]) -> bool) -> bool {
        match &self.form {
            Form::Dense(dense) => visit_from(dense.iter(), at, visit),
            Form::Table(table) => table.visit_from(at, |item| visit(ElementBlock::bytes_in(&item))),
        }
    }

    pub(super) fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8])) -> u64 {
        match &self.form {
            Form::Dense(dense) if cursor == 0 && count >= dense.len() => {
                dense.iter().for_each(visit);
                0
            }
            Form::Dense(dense) => {
                scan_unordered(dense.iter(), |member| self.hasher.hash(member), cursor, count, visit)
            }
            Form::Table(table) => {
                table.scan(cursor, count, false, |item| visit(ElementBlock::bytes_in(&item)))
            }
        }
    }

    pub(super) fn random(&self, rng: &mut Rng) -> Option<&[u8]> {
        match &self.form {
            Form::Dense(dense) if dense.len() == 0 => None,
            Form::Dense(dense) => Some(dense.member(rng.index(dense.len()))),
            Form::Table(table) => {
                table.random(false, || rng.next_u64()).map(|item| ElementBlock::bytes_in(&item))
            }
        }
    }

    pub(super) fn sample(&self, count: usize, rng: &mut Rng, mut visit: impl FnMut(&[u8])) {
        match &self.form {
            Form::Dense(dense) => {
                sample::distinct_indices(dense.len(), count, rng)
                    .for_each(|index| visit(dense.member(index)));
            }
            Form::Table(table) => {
                sample::distinct_items(table, count, rng, |item| visit(ElementBlock::bytes_in(&item)));
            }
        }
    }

    /// The statistics of the table. The dense form gives those of the table that it would have.
    pub fn statistics(&self) -> Statistics {
        match &self.form {
            Form::Dense(dense) => table_of(dense, &self.hasher).statistics(false),
            Form::Table(table) => table.statistics(false),
        }
    }

    pub(super) fn size_bytes(&self, samples: usize) -> usize {
        let table = match &self.form {
            Form::Dense(dense) => return size_of::<Self>() + dense.size_bytes(),
            Form::Table(table) => table,
        };
        let samples = if samples == 0 { usize::MAX } else { samples };
        let sizes = table.iter().take(samples).map(|member| member.size_bytes());
        let (count, bytes) = sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size));
        size_of::<Self>() + table.size_bytes() + scaled(bytes, count, table.len())
    }

    pub(super) fn measure(&self, at: &mut usize) -> (usize, bool) {
        let Form::Table(table) = &self.form else { return (self.size_bytes(0), false) };
        let own_bytes = if *at == 0 { size_of::<Self>() } else { 0 };
        let (bytes, has_more) = table.measure(at, ElementBlock::size_bytes);
        (own_bytes + bytes, has_more)
    }

    pub(super) fn move_blocks(&mut self, hash: u64, mover: &mut Mover<'_>) -> Option<u64> {
        match &mut self.form {
            Form::Dense(dense) => {
                dense.move_blocks(mover);
                None
            }
            Form::Table(table) => table.move_segment(hash, mover, ElementBlock::move_block),
        }
    }

    /// Inserts a member that the set lacks.
    fn insert_new(&mut self, member: &[u8]) {
        if let Form::Dense(dense) = &mut self.form
            && dense.push(member, &self.hasher)
        {
            return;
        }
        self.become_table();
        self.insert(member);
    }

    fn become_table(&mut self) {
        if let Form::Dense(dense) = &self.form {
            self.form = Form::Table(table_of(dense, &self.hasher));
        }
    }
}

/// The table grows step by step, which leaves it fuller than one with reserved room.
fn table_of(dense: &Dense, hasher: &Hasher) -> Table<ElementBlock> {
    let mut table = Table::with_capacity(0);
    dense.iter().for_each(|member| _ = insert_into(&mut table, hasher, member));
    table
}

#[inline]
fn insert_into(table: &mut Table<ElementBlock>, hasher: &Hasher, member: &[u8]) -> bool {
    let hash = hasher.hash(member);
    if table.find(hash, member).is_some() {
        return false;
    }
    table.unshare(hash, |_, _| ());
    table.insert(hasher, hash, ElementBlock::new(member));
    true
}
