//! The places of the fields of an object, sorted by hash and then by name.
//!
//! A search compares names only where hashes are equal. So a client that chooses colliding names still gets a
//! binary search. The entries are in pages, so a change moves few bytes.

use super::{hash, insert_exact, part_bytes, slice_bytes};
use shoal_store::mover::Mover;
use shoal_store::sharing::{Contents, Part};
use std::ops::Range;

/// A page then has 1 KB.
const PAGE_ENTRIES_MAX: usize = 127;

#[derive(Clone, Debug, Default)]
pub struct Index {
    /// No page is empty.
    pages: Vec<Page>,
}

#[derive(Clone, Debug)]
struct Page {
    last_hash: u32,
    length: u32,
    slots: Part<Slots>,
}

#[derive(Clone, Debug)]
struct Slots([Entry; PAGE_ENTRIES_MAX]);

#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    hash: u32,
    place: u32,
}

/// A function that returns the name at a place.
pub trait Names<'a>: Fn(usize) -> &'a [u8] {}

impl<'a, F: Fn(usize) -> &'a [u8]> Names<'a> for F {}

impl Index {
    pub fn list_bytes(&self) -> usize {
        slice_bytes(&self.pages)
    }

    pub fn parts_bytes(&self) -> usize {
        self.pages.len() * part_bytes::<Slots>()
    }

    pub fn page_count(&self) -> usize {
        self.pages.len()
    }

    /// The place of the first name with this hash. Hashes are spread evenly, so a guess saves the cache
    /// misses of a binary search.
    #[inline]
    pub fn first_with(&self, hash: u32) -> Option<usize> {
        let number = self.pages.partition_point(|page| page.last_hash < hash);
        let page = self.pages.get(number)?;
        let entries = page.entries();
        let low = number.checked_sub(1).map_or(0, |before| self.pages[before].last_hash);
        let mut at =
            (u64::from(hash - low) * entries.len() as u64 / (u64::from(page.last_hash - low) + 1)) as usize;
        while entries[at].hash < hash {
            at += 1;
        }
        while at > 0 && entries[at - 1].hash >= hash {
            at -= 1;
        }
        (entries[at].hash == hash).then_some(entries[at].place as usize)
    }

    /// The place of this name, or else of the next one in the index.
    pub fn find<'a>(&self, hash: u32, name: &[u8], names: impl Names<'a>) -> Option<usize> {
        let (page, at) = self.search(hash, name, names);
        Some(self.pages[page].entries().get(at)?.place as usize)
    }

    pub fn insert<'a>(&mut self, name: &[u8], place: usize, names: impl Names<'a>) {
        const HALF: usize = PAGE_ENTRIES_MAX / 2;
        let entry = Entry { hash: hash(name), place: place as u32 };
        if self.pages.is_empty() {
            return insert_exact(&mut self.pages, 0, Page::new(&[entry]));
        }
        let (mut page, mut at) = self.search(entry.hash, name, names);
        if self.pages[page].entries().len() == PAGE_ENTRIES_MAX {
            let second = Page::new(&self.pages[page].entries()[HALF..]);
            self.pages[page].splice(HALF..PAGE_ENTRIES_MAX, &[]);
            insert_exact(&mut self.pages, page + 1, second);
            if at > HALF {
                page += 1;
                at -= HALF;
            }
        }
        self.pages[page].splice(at..at, &[entry]);
    }

    /// Changes the place of a name that the index has.
    pub fn set_place<'a>(&mut self, name: &[u8], place: usize, names: impl Names<'a>) {
        let (page, at) = self.search(hash(name), name, names);
        self.pages[page].slots.edit().0[at].place = place as u32;
    }

    /// Removes a name that the index has.
    pub fn remove<'a>(&mut self, name: &[u8], names: impl Names<'a>) {
        let (page, at) = self.search(hash(name), name, names);
        self.pages[page].splice(at..at + 1, &[]);
        let length = self.pages[page].entries().len();
        if length == 0 {
            self.pages.remove(page);
        } else if self
            .pages
            .get(page + 1)
            .is_some_and(|next| length + next.entries().len() <= PAGE_ENTRIES_MAX * 3 / 4)
        {
            let next = self.pages.remove(page + 1);
            self.pages[page].splice(length..length, next.entries());
        }
        self.pages.shrink_to_fit();
    }

    pub fn move_page(&mut self, page: usize, mover: &mut Mover<'_>) {
        if page == 0 {
            mover.vector(&mut self.pages);
        }
        mover.part(&mut self.pages[page].slots);
    }

    /// The page and the position where a name is, or belongs. The index must have a page.
    fn search<'a>(&self, hash: u32, name: &[u8], names: impl Names<'a>) -> (usize, usize) {
        let is_before =
            |entry: &Entry| entry.hash < hash || entry.hash == hash && names(entry.place as usize) < name;
        let is_page_before = |page: &Page| {
            page.last_hash < hash || page.last_hash == hash && page.entries().last().is_some_and(is_before)
        };
        let page = self.pages[..self.pages.len() - 1].partition_point(is_page_before);
        (page, self.pages[page].entries().partition_point(is_before))
    }
}

impl Page {
    fn new(entries: &[Entry]) -> Self {
        let slots = Part::new(Slots([Entry::default(); PAGE_ENTRIES_MAX]));
        let mut page = Self { last_hash: 0, length: 0, slots };
        page.splice(0..0, entries);
        page
    }

    #[inline]
    fn entries(&self) -> &[Entry] {
        &self.slots.0[..self.length as usize]
    }

    fn splice(&mut self, range: Range<usize>, new: &[Entry]) {
        let slots = &mut self.slots.edit().0;
        slots.copy_within(range.end..self.length as usize, range.start + new.len());
        slots[range.start..][..new.len()].copy_from_slice(new);
        self.length = self.length + new.len() as u32 - range.len() as u32;
        self.last_hash = self.entries().last().map_or(0, |entry| entry.hash);
    }
}

impl Contents for Slots {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>()
    }
}
