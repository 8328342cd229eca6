//! Byte strings by id. The short strings of a page follow each other without gaps.
//!
//! The allocator rounds a block up by as much as a quarter.
//! So a page fills a block of the next lower size, and keeps the remaining strings in a second, small block.

use super::paged::{Pages, Vacancy};
use super::{fit, part_bytes, slice_bytes};
use shoal_store::sharing::{Contents, Part};
use std::ops::Range;

const PAGE_LENGTH: usize = 128;
const SHORT_MAX_BYTES: usize = 320;
/// The allocator has this many sizes of blocks between two powers of two.
const SIZES_PER_DOUBLING: usize = 4;

/// Each id has the empty string at first.
#[derive(Clone, Debug, Default)]
pub struct Blobs {
    short: Pages<ShortPage>,
    long: Pages<LongPage>,
    long_bytes: usize,
}

/// The offsets count through both blocks. No string lies in both.
#[derive(Clone, Debug)]
struct ShortPage {
    ends: [u16; PAGE_LENGTH],
    front: Vec<u8>,
    back: Vec<u8>,
}

/// The long strings, ordered by their places in the page.
#[derive(Clone, Debug, Default)]
struct LongPage(Vec<(usize, Part<Long>)>);

#[derive(Clone, Debug)]
struct Long(Box<[u8]>);

impl Blobs {
    #[inline]
    pub fn at(&self, id: u32) -> &[u8] {
        let number = id as usize / PAGE_LENGTH;
        let at = id as usize % PAGE_LENGTH;
        let short = self.short.page(number).map(|page| page.at(at)).filter(|bytes| !bytes.is_empty());
        short.or_else(|| self.long.page(number)?.at(at)).unwrap_or_default()
    }

    pub fn set(&mut self, id: u32, bytes: &[u8]) {
        let old = self.at(id);
        if old == bytes {
            return;
        }
        let number = id as usize / PAGE_LENGTH;
        let at = id as usize % PAGE_LENGTH;
        let is_long = bytes.len() > SHORT_MAX_BYTES;
        if is_long || old.len() > SHORT_MAX_BYTES {
            self.set_long(number, at, is_long.then(|| Long(bytes.into())));
        }
        self.short.edit(number, |page| page.set(at, if is_long { &[] } else { bytes }));
    }

    pub fn size_bytes(&self) -> usize {
        self.short.size_bytes + self.long.size_bytes + self.long_bytes
    }

    fn set_long(&mut self, number: usize, at: usize, new: Option<Long>) {
        self.long.edit(number, |LongPage(items)| {
            let place = items.partition_point(|item| item.0 < at);
            if items.get(place).is_some_and(|item| item.0 == at) {
                self.long_bytes -= items.remove(place).1.clone_bytes();
            }
            fit(items, items.len() + usize::from(new.is_some()));
            if let Some(new) = new {
                self.long_bytes += new.clone_bytes();
                items.insert(place, (at, Part::new(new)));
            }
        });
    }
}

impl ShortPage {
    #[inline]
    fn at(&self, at: usize) -> &[u8] {
        let (is_in_back, range) = self.locate(at);
        &(if is_in_back { &self.back } else { &self.front })[range]
    }

    /// Whether a string is in the second block, and its range within its block.
    #[inline]
    fn locate(&self, at: usize) -> (bool, Range<usize>) {
        let start = self.start(at);
        let is_in_back = start >= self.front.len();
        let base = if is_in_back { self.front.len() } else { 0 };
        (is_in_back, start - base..usize::from(self.ends[at]) - base)
    }

    #[inline]
    fn start(&self, at: usize) -> usize {
        at.checked_sub(1).map_or(0, |before| self.ends[before].into())
    }

    fn set(&mut self, at: usize, bytes: &[u8]) {
        let (is_in_back, old) = self.locate(at);
        let growth = bytes.len().wrapping_sub(old.len()) as u16;
        self.ends[at..].iter_mut().for_each(|end| *end = end.wrapping_add(growth));
        replace(if is_in_back { &mut self.back } else { &mut self.front }, old, bytes);
        self.balance();
    }

    /// Moves strings between the blocks, until the first one is as full as possible.
    fn balance(&mut self) {
        let old_cut = self.front.len();
        let total = self.front.len() + self.back.len();
        let step = (total.next_power_of_two() / 2 / SIZES_PER_DOUBLING).max(1);
        let capacity = total / step * step;
        let cut = self.start(self.ends.partition_point(|end| usize::from(*end) <= capacity));
        if cut < old_cut {
            replace(&mut self.back, 0..0, &self.front[cut..]);
            replace(&mut self.front, cut..old_cut, &[]);
        } else if cut > old_cut {
            replace(&mut self.front, old_cut..old_cut, &self.back[..cut - old_cut]);
            replace(&mut self.back, 0..cut - old_cut, &[]);
        }
    }
}

impl LongPage {
    fn at(&self, at: usize) -> Option<&[u8]> {
        let found = self.0.binary_search_by_key(&at, |item| item.0).ok()?;
        Some(&self.0[found].1.0)
    }
}

impl Default for ShortPage {
    fn default() -> Self {
        Self { ends: [0; PAGE_LENGTH], front: Vec::new(), back: Vec::new() }
    }
}

impl Vacancy for ShortPage {
    fn is_vacant(&self) -> bool {
        self.front.is_empty() && self.back.is_empty()
    }
}

impl Vacancy for LongPage {
    fn is_vacant(&self) -> bool {
        self.0.is_empty()
    }
}

impl Contents for ShortPage {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + slice_bytes(&self.front) + slice_bytes(&self.back)
    }
}

impl Contents for LongPage {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + slice_bytes(&self.0)
    }
}

impl Contents for Long {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + slice_bytes(&self.0)
    }
}

/// Replaces a range of a block, and leaves no needless capacity.
fn replace(block: &mut Vec<u8>, old: Range<usize>, new: &[u8]) {
    let old_length = block.len();
    let length = old_length - old.len() + new.len();
    if length > old_length {
        fit(block, length);
        block.resize(length, 0);
    }
    block.copy_within(old.end..old_length, old.start + new.len());
    block[old.start..][..new.len()].copy_from_slice(new);
    block.truncate(length);
    fit(block, length);
}
