//! Terms and their postings.
//!
//! ```text
//!  blocks   (term, highest id) ──▶ block     (term, highest id) ──▶ block
//!  names    term ──▶ name, number of postings, whether it has blocks, tail
//! ```
//!
//! The tail is the block of the ids above all other blocks. Most terms have only a tail.

use super::postings::{self, Posting};
use super::{END, Names, Tree, varint};
use shoal_store::module::prefetch;
use std::ops::Range;

/// A longer tail becomes a block. With a usual last posting, it fits into 160 bytes.
const TAIL_MAX_BYTES: usize = 156;
const BLOCK_MIN_BYTES: usize = 40;
const BLOCK_MAX_BYTES: usize = 224;

#[derive(Clone, Debug, Default)]
pub struct Dictionary {
    pub names: Names<u32>,
    blocks: Tree<(u32, u32), Box<[u8]>>,
    /// The number of all postings.
    pub records: u64,
}

/// A position in the postings of a term. It is quickest when it moves forwards.
#[derive(Clone, Debug)]
pub struct Cursor<'a> {
    dictionary: &'a Dictionary,
    pub term: u32,
    /// The first posting at or after `target`.
    pub posting: Posting,
    target: u32,
    rest: &'a [u8],
    highest: u32,
    /// The items of the tree after the present block, as far as they are in its leaf.
    following: &'a [BlockItem],
    record: Record<'a>,
}

type BlockItem = ((u32, u32), Box<[u8]>);

#[derive(Clone, Copy, Debug)]
struct Record<'a> {
    count: u32,
    has_blocks: bool,
    tail: &'a [u8],
}

impl Dictionary {
    pub fn size_bytes(&self) -> usize {
        self.names.size_bytes() + self.blocks.size_bytes()
    }

    /// The id of a term. The caller must give a new term a posting.
    pub fn intern(&mut self, name: &[u8]) -> u32 {
        self.names.find(name).unwrap_or_else(|| self.names.add(name))
    }

    pub fn count(&self, term: u32) -> u64 {
        self.record(term).count.into()
    }

    pub fn cursor(&self, term: u32) -> Cursor<'_> {
        Cursor {
            dictionary: self,
            term,
            posting: Posting::new(END, 0),
            target: END,
            rest: &[],
            highest: END,
            following: &[],
            record: self.record(term),
        }
    }

    /// Adds or replaces a posting. The frequency 0 removes it, and a term without postings is removed too.
    pub fn set(&mut self, term: u32, posting: Posting) {
        let Record { count, mut has_blocks, tail } = self.record(term);
        let is_in_tail =
            !has_blocks || postings::decode(tail).next().is_some_and(|first| first.id <= posting.id);
        let (mut highest, block) = if is_in_tail { (END, tail) } else { self.block(term, posting.id) };
        let (mut block, was_present) = postings::with_posting(block, posting);
        let added = u64::from(posting.frequency > 0);
        let removed = u64::from(was_present);
        let count = u64::from(count) + added - removed;
        self.records = self.records + added - removed;
        if highest != END && block.len() < BLOCK_MIN_BYTES {
            self.blocks.remove((term, highest));
            has_blocks = self.block(term, 0).0 != END;
            let next = self.block(term, highest);
            highest = next.0;
            block = postings::encode(postings::decode(&block).chain(postings::decode(next.1)));
        }
        if highest != END {
            if block.len() > BLOCK_MAX_BYTES {
                let half = postings::decode(&block).count() / 2;
                self.add_block(term, &postings::encode(postings::decode(&block).take(half)));
                block = postings::encode(postings::decode(&block).skip(half));
            }
            self.blocks.insert((term, highest), block[..].into());
            block = self.record(term).tail.to_vec();
        } else if block.len() > TAIL_MAX_BYTES {
            self.add_block(term, &block);
            block.clear();
            has_blocks = true;
        }
        if count == 0 {
            self.names.remove(term);
        } else {
            self.names.set_record(term, u128::from(count) << 1 | u128::from(has_blocks), &block);
        }
    }

    fn add_block(&mut self, term: u32, block: &[u8]) {
        if let Some(last) = postings::decode(block).last() {
            self.blocks.insert((term, last.id), block.into());
        }
    }

    fn record(&self, term: u32) -> Record<'_> {
        let mut tail = self.names.record(term);
        let head = varint::take(&mut tail).unwrap_or(0);
        Record { count: (head >> 1) as u32, has_blocks: head & 1 == 1, tail }
    }

    /// The block to which an id belongs, and the highest id that it can have.
    fn block(&self, term: u32, id: u32) -> (u32, &[u8]) {
        match self.blocks.first(|key| *key < (term, id)) {
            Some(((owner, highest), block)) if *owner == term => (*highest, block),
            _ => (END, self.record(term).tail),
        }
    }
}

impl<'a> Cursor<'a> {
    /// Returns the first id at or after the target, or [`END`].
    #[inline]
    pub fn seek(&mut self, target: u32) -> u32 {
        if target > self.posting.id || target < self.target {
            self.move_to(target);
        }
        self.posting.id
    }

    fn move_to(&mut self, target: u32) {
        let mut rest = self.rest;
        let mut previous = self.posting.id;
        if target < self.target || target > self.highest {
            rest = self.enter_block(target);
            previous = 0;
        }
        self.posting = loop {
            match Posting::take(&mut rest, previous) {
                Some(posting) if posting.id >= target => break posting,
                Some(posting) => previous = posting.id,
                None if self.highest == END => break Posting::new(END, 0),
                None => {
                    rest = self.enter_block(self.highest + 1);
                    previous = 0;
                }
            }
        };
        self.rest = rest;
        self.target = target;
    }

    /// Returns the block to which an id belongs.
    fn enter_block(&mut self, id: u32) -> &'a [u8] {
        let wanted = (self.term, id);
        let is_next = id > self.highest && self.following.first().is_some_and(|item| item.0 >= wanted);
        if self.record.has_blocks && !is_next {
            self.following = self.dictionary.blocks.rest_of_leaf(|key| *key < wanted).unwrap_or_default();
        }
        let is_own = |item: &&BlockItem| item.0.0 == self.term;
        let Some(((_, highest), block)) = self.following.split_off_first().filter(is_own) else {
            self.highest = END;
            return self.record.tail;
        };
        if let Some((_, next)) = self.following.first().filter(is_own) {
            prefetch(&**next);
        }
        self.highest = *highest;
        block
    }

    /// Visits the postings in a range of ids.
    #[inline]
    pub fn for_each(&mut self, ids: Range<u32>, mut visit: impl FnMut(Posting)) {
        let mut target = ids.start;
        while self.seek(target) < ids.end {
            let mut rest = self.rest;
            let mut posting = self.posting;
            while posting.id < ids.end {
                visit(posting);
                target = posting.id + 1;
                let Some(next) = Posting::take(&mut rest, posting.id) else { break };
                posting = next;
            }
            self.rest = rest;
            self.posting = posting;
            self.target = target.min(posting.id);
        }
    }

    pub fn count(&self) -> u64 {
        self.record.count.into()
    }

    pub fn ids(mut self) -> impl Iterator<Item = u32> {
        std::iter::successors(Some(self.seek(0)), move |id| Some(self.seek(id.checked_add(1)?)))
            .take_while(|id| *id != END)
    }
}
