//! Byte strings by id. The short strings of a page share one block without gaps.

use super::paged::{Pages, Vacancy};
use super::{fit, part_bytes, slice_bytes};
use shoal_store::sharing::{Contents, Part};
use std::ops::Range;

const PAGE_LENGTH: usize = 64;
const SHORT_MAX_BYTES: usize = 320;

/// Each id has the empty string at first.
#[derive(Clone, Debug, Default)]
pub struct Blobs {
    pages: Pages<Page>,
    long_bytes: usize,
}

#[derive(Clone, Debug)]
struct Page {
    ends: [u16; PAGE_LENGTH],
    short: Vec<u8>,
    long: Vec<(usize, Part<Long>)>,
}

#[derive(Clone, Debug)]
struct Long(Box<[u8]>);

impl Blobs {
    #[inline]
    pub fn at(&self, id: u32) -> &[u8] {
        let Some(page) = self.pages.page(id as usize / PAGE_LENGTH) else { return &[] };
        let at = id as usize % PAGE_LENGTH;
        match &page.short[page.range(at)] {
            [] => page.find_long(at).map_or(&[], |found| &page.long[found].1.0),
            short => short,
        }
    }

    pub fn set(&mut self, id: u32, bytes: &[u8]) {
        if self.at(id) == bytes {
            return;
        }
        let at = id as usize % PAGE_LENGTH;
        self.pages.edit(id as usize / PAGE_LENGTH, |page| {
            if let Ok(found) = page.find_long(at) {
                self.long_bytes -= page.long.remove(found).1.clone_bytes();
            }
            if bytes.len() <= SHORT_MAX_BYTES {
                return page.set_short(at, bytes);
            }
            let long = Part::new(Long(bytes.into()));
            self.long_bytes += long.clone_bytes();
            page.long.insert(page.long.partition_point(|long| long.0 < at), (at, long));
            page.set_short(at, &[]);
        });
    }

    pub fn size_bytes(&self) -> usize {
        self.pages.size_bytes + self.long_bytes
    }
}

impl Page {
    #[inline]
    fn range(&self, at: usize) -> Range<usize> {
        at.checked_sub(1).map_or(0, |before| self.ends[before].into())..self.ends[at].into()
    }

    fn find_long(&self, at: usize) -> Result<usize, usize> {
        self.long.binary_search_by_key(&at, |long| long.0)
    }

    fn set_short(&mut self, at: usize, bytes: &[u8]) {
        let (old, old_length) = (self.range(at), self.short.len());
        let length = old_length - old.len() + bytes.len();
        if length > old_length {
            fit(&mut self.short, length);
            self.short.resize(length, 0);
        }
        self.short.copy_within(old.end..old_length, old.start + bytes.len());
        self.short[old.start..][..bytes.len()].copy_from_slice(bytes);
        self.short.truncate(length);
        fit(&mut self.short, length);
        let growth = length.wrapping_sub(old_length) as u16;
        self.ends[at..].iter_mut().for_each(|end| *end = end.wrapping_add(growth));
    }
}

impl Default for Page {
    fn default() -> Self {
        Self { ends: [0; PAGE_LENGTH], short: Vec::new(), long: Vec::new() }
    }
}

impl Vacancy for Page {
    fn is_vacant(&self) -> bool {
        self.short.is_empty() && self.long.is_empty()
    }
}

impl Contents for Page {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + slice_bytes(&self.short) + slice_bytes(&self.long)
    }
}

impl Contents for Long {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + slice_bytes(&self.0)
    }
}
