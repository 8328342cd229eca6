//! An array of bytes with a fixed length, for the bits, slots and counters of filters and sketches.
//!
//! ```text
//!  short:  ──▶ bytes
//!  long:   ──▶ [ group │ none │ group ]
//!                  └─▶ [ page │ none │ page │ … ]
//! ```
//!
//! Groups and pages are shared with clones. They exist only from their first write, and read as zeros before.
//! So a new array or a clone costs one word per 900 KB, and a change copies at most one page and one group.
//! A [`Reservation`] holds the memory of the missing pages.

use crate::reservation::{Reservation, UNIT_BYTES};
use shoal_protocol::{block_bytes, size_class};
use shoal_store::digest::Digest;
use shoal_store::module::FieldWriter;
use shoal_store::mover::Mover;
use shoal_store::sharing::{Contents, Part};
use std::ops::Range;

/// The longest string that the reader of snapshots accepts. Each offset fits into 32 bits.
pub(crate) const ARRAY_MAX_BYTES: u64 = 1 << 32;
/// With the count of its owners, a page fills a size class. The class is not a power of two, so that these
/// counts spread over several sets of the processor's cache.
pub(crate) const PAGE_BYTES: usize = UNIT_BYTES - OWNERS_BYTES;
const OWNERS_BYTES: usize = size_of::<usize>();
const GROUP_PAGES: usize = 128;
const GROUP_BYTES: usize = GROUP_PAGES * PAGE_BYTES;
/// An array up to this length is one block, which a clone copies.
const FLAT_MAX_BYTES: usize = 32 * 1024;

static ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

#[derive(Clone, Debug)]
pub(crate) struct Pages(Form);

#[derive(Clone, Debug)]
enum Form {
    Flat(Box<[u8]>),
    Paged { length: usize, groups: Vec<Option<Part<Group>>>, missing: Reservation },
}

#[derive(Clone, Debug)]
struct Group([Option<Part<Page>>; GROUP_PAGES]);

#[derive(Clone, Debug)]
struct Page([u8; PAGE_BYTES]);

impl Pages {
    /// The length must be at most [`ARRAY_MAX_BYTES`].
    pub fn zeroed(length: usize) -> Self {
        debug_assert!(length as u64 <= ARRAY_MAX_BYTES);
        Self(match length {
            ..=FLAT_MAX_BYTES => Form::Flat(vec![0; length].into()),
            _ => Form::Paged {
                length,
                groups: vec![None; length.div_ceil(GROUP_BYTES)],
                missing: Reservation::new(length.div_ceil(PAGE_BYTES)),
            },
        })
    }

    pub fn from_bytes(bytes: &[u8]) -> Self {
        let mut pages = Self::zeroed(bytes.len());
        pages.write(0, bytes);
        pages
    }

    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Flat(bytes) => bytes.len(),
            Form::Paged { length, .. } => *length,
        }
    }

    /// Reads a cell of an array whose cells have `N` bytes. `N` must divide 8.
    #[inline(always)]
    pub fn cell<const N: usize>(&self, index: usize) -> [u8; N] {
        self.written(index * N).and_then(<[u8]>::first_chunk).map_or([0; N], |cell| *cell)
    }

    #[inline]
    pub fn cell_mut<const N: usize>(&mut self, index: usize) -> &mut [u8; N] {
        self.run_mut(index * N).first_chunk_mut().expect("a cell is inside one page")
    }

    /// Reads a cell of two little-endian numbers.
    #[inline(always)]
    pub fn pair(&self, index: usize) -> (u32, u32) {
        let both = u64::from_le_bytes(self.cell(index));
        (both as u32, (both >> 32) as u32)
    }

    #[inline]
    pub fn set_pair(&mut self, index: usize, first: u32, second: u32) {
        *self.cell_mut(index) = (u64::from(first) | u64::from(second) << 32).to_le_bytes();
    }

    #[inline(always)]
    pub fn has_bit(&self, bit: u64) -> bool {
        self.cell::<1>((bit / 8) as usize)[0] >> (bit % 8) & 1 == 1
    }

    /// Sets bits, and returns whether one of them was clear. No branch depends on a bit, so the processor
    /// waits for the memory of all bits at once.
    #[inline(always)]
    pub fn set_bits(&mut self, bits: impl Iterator<Item = u64> + Clone) -> bool {
        let mut fresh = 0;
        let mut set = |word: Option<&mut [u8; 8]>, bit: u64| {
            let Some(word) = word else { return false };
            let old = u64::from_le_bytes(*word);
            let new = old | 1 << (bit % 64);
            *word = new.to_le_bytes();
            fresh |= old ^ new;
            true
        };
        let is_complete = match &mut self.0 {
            Form::Flat(bytes) => {
                let words = bytes.as_chunks_mut().0;
                bits.clone().all(|bit| set(words.get_mut((bit / 64) as usize), bit))
            }
            Form::Paged { groups, .. } => {
                let groups = &mut groups[..];
                bits.clone().all(|bit| set(unshared_word(groups, bit / 64), bit))
            }
        };
        (!is_complete && self.set_bits_anywhere(bits)) | (fresh != 0)
    }

    /// The bytes from an offset to the end of their block, unless they are in a page without any write.
    /// The last page continues with zeros behind the end of the array.
    #[inline(always)]
    pub fn written(&self, offset: usize) -> Option<&[u8]> {
        match &self.0 {
            Form::Flat(bytes) => Some(&bytes[offset..]),
            Form::Paged { groups, .. } => {
                let (group, page, at) = locate(offset);
                Some(&groups[group].as_ref()?.0[page].as_ref()?.0[at..])
            }
        }
    }

    /// The bytes of a range, in pieces.
    #[inline]
    pub fn runs(&self, mut range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        std::iter::from_fn(move || {
            if range.is_empty() {
                return None;
            }
            let run = self.written(range.start).unwrap_or_else(|| &ZEROS[range.start % PAGE_BYTES..]);
            let run = &run[..run.len().min(range.len())];
            range.start += run.len();
            Some(run)
        })
    }

    /// Divides the array into ranges of at most [`PAGE_BYTES`]. Each is inside one block.
    pub fn page_ranges(&self) -> impl Iterator<Item = Range<usize>> + use<> {
        let length = self.len();
        (0..length).step_by(PAGE_BYTES).map(move |start| start..length.min(start + PAGE_BYTES))
    }

    /// The bytes of one of the [`Pages::page_ranges`], unless all are zero.
    pub fn used_page(&self, range: &Range<usize>) -> Option<&[u8]> {
        self.written(range.start).map(|run| &run[..range.len()]).filter(|page| !is_zero(page))
    }

    /// Overwrites bytes inside the array. Zeros create no page.
    pub fn write(&mut self, mut offset: usize, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (piece, rest) = bytes.split_at(bytes.len().min(PAGE_BYTES - offset % PAGE_BYTES));
            if self.written(offset).is_some() || !is_zero(piece) {
                self.run_mut(offset)[..piece.len()].copy_from_slice(piece);
            }
            offset += piece.len();
            bytes = rest;
        }
    }

    pub fn save(&self, fields: &mut FieldWriter<'_>) {
        match &self.0 {
            Form::Flat(bytes) => fields.text(bytes),
            Form::Paged { length, .. } => {
                fields.text_in_pieces(*length, |write| self.runs(0..*length).for_each(write));
            }
        }
    }

    pub fn mix_into(&self, digest: &mut Digest) {
        for range in self.page_ranges() {
            if let Some(page) = self.used_page(&range) {
                mix_numbers(digest, [range.start as u64]);
                digest.mix(page);
            }
        }
    }

    /// Includes the missing pages.
    pub fn size_bytes(&self) -> usize {
        match &self.0 {
            Form::Flat(bytes) => block_bytes(bytes.len()),
            Form::Paged { length, groups, .. } => {
                block_bytes(size_of_val(&groups[..]))
                    + groups.len() * part_bytes::<Group>()
                    + length.div_ceil(PAGE_BYTES) * part_bytes::<Page>()
            }
        }
    }

    pub fn free_effort(&self) -> usize {
        self.len().div_ceil(PAGE_BYTES)
    }

    /// Moves the page with this number, and returns the next number.
    pub fn move_page(&mut self, number: u64, mover: &mut Mover<'_>) -> Option<u64> {
        let groups = match &mut self.0 {
            Form::Flat(bytes) => {
                mover.flat(bytes, |bytes| bytes);
                return None;
            }
            Form::Paged { groups, .. } => groups,
        };
        if number == 0 {
            mover.vector(groups);
        }
        let index = number as usize % GROUP_PAGES;
        let group = groups.get_mut(number as usize / GROUP_PAGES)?.as_mut();
        let group = group.and_then(|group| if index == 0 { mover.enter(group) } else { group.unshared() });
        let Some(group) = group else { return Some(number + (GROUP_PAGES - index) as u64) };
        group.0[index].iter_mut().for_each(|page| mover.part(page));
        Some(number + 1)
    }

    /// Like [`Pages::set_bits`], also in missing or shared pages, and behind the last whole word.
    #[cold]
    #[inline(never)]
    fn set_bits_anywhere(&mut self, bits: impl Iterator<Item = u64>) -> bool {
        let mut is_fresh = false;
        for bit in bits {
            if !self.has_bit(bit) {
                self.run_mut((bit / 8) as usize)[0] |= 1 << (bit % 8);
                is_fresh = true;
            }
        }
        is_fresh
    }

    /// Like [`Pages::written`], but creates or copies the page.
    #[inline]
    fn run_mut(&mut self, offset: usize) -> &mut [u8] {
        match &mut self.0 {
            Form::Flat(bytes) => &mut bytes[offset..],
            Form::Paged { groups, missing, .. } => {
                let (group, page, at) = locate(offset);
                let group = groups[group].get_or_insert_with(new_group).edit();
                &mut group.0[page].get_or_insert_with(|| new_page(missing)).edit().0[at..]
            }
        }
    }
}

/// The bytes of a table with these dimensions, if one array can hold it and it is not empty.
pub(crate) fn table_bytes(width: u64, depth: u64, cell_bytes: usize) -> Option<u64> {
    let bytes = width.checked_mul(depth)?.checked_mul(cell_bytes as u64);
    bytes.filter(|bytes| (1..=ARRAY_MAX_BYTES).contains(bytes))
}

/// The block of a [`Part`], without the further blocks of its contents.
pub(crate) const fn part_bytes<T>() -> usize {
    size_class(OWNERS_BYTES + size_of::<T>())
}

pub(crate) fn mix_numbers<const N: usize>(digest: &mut Digest, numbers: [u64; N]) {
    digest.mix(numbers.map(u64::to_le_bytes).as_flattened());
}

/// A word of 8 bytes, if its page exists and can be changed in place.
#[inline(always)]
fn unshared_word(groups: &mut [Option<Part<Group>>], index: u64) -> Option<&mut [u8; 8]> {
    let (group, page, at) = locate(index as usize * 8);
    let page = groups.get_mut(group)?.as_mut()?.unshared()?.0[page].as_mut()?.unshared()?;
    page.0.as_chunks_mut().0.get_mut(at / 8)
}

/// Returns the group, the page in the group, and the byte in the page.
#[inline(always)]
fn locate(offset: usize) -> (usize, usize, usize) {
    const PAGE_WORDS: u64 = PAGE_BYTES as u64 / 8;
    // This division is exact for the 29 bits of a word's index. The compiler's form takes more instructions.
    let page = ((offset as u64 / 8 * (1u64 << 39).div_ceil(PAGE_WORDS)) >> 39) as usize;
    (page / GROUP_PAGES, page % GROUP_PAGES, offset - page * PAGE_BYTES)
}

fn is_zero(bytes: &[u8]) -> bool {
    *bytes == ZEROS[..bytes.len()]
}

#[cold]
#[inline(never)]
fn new_group() -> Part<Group> {
    Part::default()
}

#[cold]
#[inline(never)]
fn new_page(missing: &mut Reservation) -> Part<Page> {
    missing.release_unit();
    Part::default()
}

impl Default for Group {
    fn default() -> Self {
        Self([const { None }; GROUP_PAGES])
    }
}

impl Default for Page {
    fn default() -> Self {
        Self([0; PAGE_BYTES])
    }
}

impl Contents for Group {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>()
    }
}

impl Contents for Page {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_store::sharing::left_bytes;

    fn bytes_of(pages: &Pages) -> Vec<u8> {
        pages.runs(0..pages.len()).collect::<Vec<_>>().concat()
    }

    fn digest_of(pages: &Pages) -> Digest {
        let mut digest = Digest::default();
        pages.mix_into(&mut digest);
        digest
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(30))]

        #[test]
        fn an_array_and_its_clones_behave_like_vectors(
            length in prop_oneof![1..100usize, FLAT_MAX_BYTES..FLAT_MAX_BYTES + 2, 1..2 * GROUP_BYTES],
            changes in prop::collection::vec((any::<usize>(), 0..3 * PAGE_BYTES, 0..3u8), 0..8),
        ) {
            let mut pages = Pages::zeroed(length);
            let mut model = vec![0; length];
            for (offset, count, byte) in changes {
                let before = (pages.clone(), model.clone());
                let offset = offset % length;
                let bytes = vec![byte; count.min(length - offset)];
                pages.write(offset, &bytes);
                model[offset..][..bytes.len()].copy_from_slice(&bytes);
                let bit = (offset + count) % (length * 8);
                let was_set = model[bit / 8] & 1 << (bit % 8) != 0;
                prop_assert_eq!(pages.has_bit(bit as u64), was_set);
                prop_assert_eq!(pages.set_bits([bit as u64].into_iter()), !was_set);
                model[bit / 8] |= 1 << (bit % 8);
                prop_assert!(bytes_of(&before.0) == before.1);
            }
            prop_assert!(bytes_of(&pages) == model);
            prop_assert_eq!(digest_of(&pages), digest_of(&Pages::from_bytes(&model)));
        }
    }

    #[test]
    fn each_border_of_a_page_is_located() {
        for offset in (PAGE_BYTES..ARRAY_MAX_BYTES as usize).step_by(PAGE_BYTES) {
            assert_eq!((locate(offset - 1).2, locate(offset).2), (PAGE_BYTES - 1, 0));
        }
    }

    #[test]
    fn the_largest_array_copies_only_what_is_written() {
        let last_bit = ARRAY_MAX_BYTES * 8 - 1;
        let mut pages = Pages::zeroed(ARRAY_MAX_BYTES as usize);
        assert!(pages.set_bits([0, last_bit].into_iter()));
        assert!(pages.size_bytes() > pages.len());
        let view = pages.clone();
        let before = left_bytes();
        assert!(!pages.set_bits([last_bit].into_iter()));
        assert_eq!(left_bytes(), before);
        assert!(pages.set_bits([last_bit - 1].into_iter()));
        assert!(left_bytes() - before < 10_000 && !view.has_bit(last_bit - 1));
    }
}
