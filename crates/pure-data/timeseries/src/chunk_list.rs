//! The closed chunks of a series, in the order of their times. They are listed in pages, so that a clone or a
//! removal at the front touches few pointers. No chunk or page is empty. A listed chunk never changes.

use crate::chunk::{Chunk, part_bytes};
use shoal_protocol::block_bytes;
use shoal_store::mover::Mover;
use shoal_store::sharing::{Contents, Part};
use std::ops::Range;

/// The most chunks of a page. Tests reach several pages with few samples.
const PAGE_CHUNKS: usize = if cfg!(test) { 4 } else { 128 };

#[derive(Clone, Debug, Default)]
pub(crate) struct ChunkList {
    pages: Vec<Part<Page>>,
    totals: Totals,
}

#[derive(Clone, Debug, Default)]
struct Page(Vec<Part<Chunk>>);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub chunks: usize,
    pub samples: usize,
    bytes: usize,
}

impl ChunkList {
    pub fn totals(&self) -> Totals {
        self.totals
    }

    #[inline]
    pub fn first(&self) -> Option<&Chunk> {
        Some(self.pages.first()?.0.first()?)
    }

    /// The chunks whose bounds overlap these.
    pub fn overlapping(&self, from_ms: i64, to_ms: i64) -> impl DoubleEndedIterator<Item = &Chunk> {
        let pages = self.pages[overlap(&self.pages, from_ms, to_ms, Page::bounds)].iter();
        let chunks = pages.flat_map(move |page| &page.0[overlap(&page.0, from_ms, to_ms, Chunk::bounds)]);
        chunks.map(|chunk| &**chunk)
    }

    /// Adds a chunk that overlaps no other.
    pub fn insert(&mut self, chunk: Part<Chunk>) {
        self.totals.chunks += 1;
        self.totals.samples += chunk.len();
        self.totals.bytes += chunk.clone_bytes();
        let time_ms = chunk.first().time_ms;
        let mut index = self.pages.partition_point(|page| page.bounds().1 < time_ms);
        if index == self.pages.len() {
            if self.pages.last().is_none_or(|page| page.0.len() == PAGE_CHUNKS) {
                return self.pages.push(Part::new(Page(vec![chunk])));
            }
            index -= 1;
        }
        let chunks = &mut self.pages[index].edit().0;
        chunks.insert(chunks.partition_point(|other| other.first().time_ms < time_ms), chunk);
        if chunks.len() > PAGE_CHUNKS {
            let upper = Page(chunks.split_off(PAGE_CHUNKS / 2));
            chunks.shrink_to_fit();
            self.pages.insert(index + 1, Part::new(upper));
        }
    }

    /// Removes the chunks whose bounds overlap these. Returns the last of them.
    pub fn remove(&mut self, from_ms: i64, to_ms: i64) -> Option<Part<Chunk>> {
        let pages = overlap(&self.pages, from_ms, to_ms, Page::bounds);
        let mut last = None;
        for page in &mut self.pages[pages.clone()] {
            let chunks = &mut page.edit().0;
            for chunk in chunks.drain(overlap(chunks, from_ms, to_ms, Chunk::bounds)) {
                self.totals.chunks -= 1;
                self.totals.samples -= chunk.len();
                self.totals.bytes -= chunk.clone_bytes();
                last = Some(chunk);
            }
        }
        self.pages.extract_if(pages, |page| page.0.is_empty()).for_each(drop);
        last
    }

    pub fn pop(&mut self) -> Option<Part<Chunk>> {
        let (_, last_ms) = self.pages.last()?.bounds();
        self.remove(last_ms, last_ms)
    }

    /// The heap bytes. An estimate assumes that the pages have no spare capacity.
    pub fn size_bytes(&self, is_exact: bool) -> usize {
        let page_bytes = if is_exact {
            self.pages.iter().map(|page| page.clone_bytes()).sum()
        } else {
            self.pages.len() * part_bytes::<Page>() + self.totals.chunks * size_of::<Part<Chunk>>()
        };
        block_bytes(self.pages.capacity() * size_of::<Part<Page>>()) + page_bytes + self.totals.bytes
    }

    /// Moves one chunk, and the lists that begin with it. Returns the next position.
    pub fn move_blocks(&mut self, at: u64, mover: &mut Mover<'_>) -> Option<u64> {
        if at == 0 {
            mover.vector(&mut self.pages);
        }
        let index = at as usize % PAGE_CHUNKS;
        let page = self.pages.get_mut(at as usize / PAGE_CHUNKS)?;
        if index == 0
            && let Some(page) = mover.enter(page)
        {
            mover.vector(&mut page.0);
        }
        let Some(chunk) = page.unshared().and_then(|page| page.0.get_mut(index)) else {
            return Some((at + 1).next_multiple_of(PAGE_CHUNKS as u64));
        };
        Chunk::move_blocks(chunk, mover);
        Some(at + 1)
    }
}

impl Page {
    fn bounds(&self) -> (i64, i64) {
        (self.0[0].bounds().0, self.0[self.0.len() - 1].bounds().1)
    }
}

impl Contents for Page {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + block_bytes(self.0.capacity() * size_of::<Part<Chunk>>())
    }
}

fn overlap<T: Contents>(
    parts: &[Part<T>],
    from_ms: i64,
    to_ms: i64,
    bounds: fn(&T) -> (i64, i64),
) -> Range<usize> {
    let start = parts.partition_point(|part| bounds(part).1 < from_ms);
    start..start + parts[start..].partition_point(|part| bounds(part).0 <= to_ms)
}
