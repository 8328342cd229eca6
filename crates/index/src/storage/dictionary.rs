//! Terms and their postings.
//!
//! ```text
//!  blocks   (term, highest id) ──▶ block     (term, highest id) ──▶ block
//!  names    term ──▶ name, number of postings, tail
//! ```
//!
//! The tail is the block of the ids above all other blocks. Most terms have only a tail.

use super::postings::{self, Posting};
use super::{END, Names, Tree, varint};
use std::ops::Range;

/// A longer tail becomes a block. With a usual last posting, it fits into 128 bytes.
const TAIL_MAX_BYTES: usize = 124;
const BLOCK_MIN_BYTES: usize = 40;
const BLOCK_MAX_BYTES: usize = 192;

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
        self.count_and_tail(term).0
    }

    pub fn cursor(&self, term: u32) -> Cursor<'_> {
        Cursor { dictionary: self, term, posting: Posting::new(END, 0), target: END, rest: &[], highest: END }
    }

    /// Adds or replaces a posting. The frequency 0 removes it, and a term without postings is removed too.
    pub fn set(&mut self, term: u32, posting: Posting) {
        let (count, tail) = self.count_and_tail(term);
        let is_in_tail = postings::decode(tail).next().is_some_and(|first| first.id <= posting.id);
        let (mut highest, block) = if is_in_tail { (END, tail) } else { self.block(term, posting.id) };
        let (mut block, was_present) = postings::with_posting(block, posting);
        let (added, removed) = (u64::from(posting.frequency > 0), u64::from(was_present));
        let count = count + added - removed;
        self.records = self.records + added - removed;
        if highest != END && block.len() < BLOCK_MIN_BYTES {
            self.blocks.remove((term, highest));
            let next = self.block(term, highest);
            (highest, block) =
                (next.0, postings::encode(postings::decode(&block).chain(postings::decode(next.1))));
        }
        if highest != END {
            if block.len() > BLOCK_MAX_BYTES {
                let half = postings::decode(&block).count() / 2;
                self.add_block(term, &postings::encode(postings::decode(&block).take(half)));
                block = postings::encode(postings::decode(&block).skip(half));
            }
            self.blocks.insert((term, highest), block[..].into());
            block = self.count_and_tail(term).1.to_vec();
        } else if block.len() > TAIL_MAX_BYTES {
            self.add_block(term, &block);
            block.clear();
        }
        if count == 0 {
            self.names.remove(term);
        } else {
            self.names.set_record(term, count.into(), &block);
        }
    }

    fn add_block(&mut self, term: u32, block: &[u8]) {
        if let Some(last) = postings::decode(block).last() {
            self.blocks.insert((term, last.id), block.into());
        }
    }

    fn count_and_tail(&self, term: u32) -> (u64, &[u8]) {
        let mut record = self.names.record(term);
        (varint::take(&mut record).unwrap_or(0), record)
    }

    /// The block to which an id belongs, and the highest id that it can have.
    fn block(&self, term: u32, id: u32) -> (u32, &[u8]) {
        match self.blocks.first(|key| *key < (term, id)) {
            Some(((owner, highest), block)) if *owner == term => (*highest, block),
            _ => (END, self.count_and_tail(term).1),
        }
    }
}

impl Cursor<'_> {
    /// Returns the first id at or after the target, or [`END`].
    #[inline]
    pub fn seek(&mut self, target: u32) -> u32 {
        if target > self.posting.id || target < self.target {
            self.move_to(target);
        }
        self.posting.id
    }

    fn move_to(&mut self, target: u32) {
        let (mut rest, mut previous) = (self.rest, self.posting.id);
        if target < self.target || target > self.highest {
            ((self.highest, rest), previous) = (self.dictionary.block(self.term, target), 0);
        }
        self.posting = loop {
            match Posting::take(&mut rest, previous) {
                Some(posting) if posting.id >= target => break posting,
                Some(posting) => previous = posting.id,
                None if self.highest == END => break Posting::new(END, 0),
                None => {
                    ((self.highest, rest), previous) =
                        (self.dictionary.block(self.term, self.highest + 1), 0);
                }
            }
        };
        (self.rest, self.target) = (rest, target);
    }

    /// Visits the postings in a range of ids.
    #[inline]
    pub fn for_each(&mut self, ids: Range<u32>, mut visit: impl FnMut(Posting)) {
        let mut target = ids.start;
        while self.seek(target) < ids.end {
            let (mut rest, mut posting) = (self.rest, self.posting);
            while posting.id < ids.end {
                visit(posting);
                target = posting.id + 1;
                let Some(next) = Posting::take(&mut rest, posting.id) else { break };
                posting = next;
            }
            (self.rest, self.posting, self.target) = (rest, posting, target.min(posting.id));
        }
    }

    pub fn count(&self) -> u64 {
        self.dictionary.count(self.term)
    }

    pub fn ids(mut self) -> impl Iterator<Item = u32> {
        std::iter::successors(Some(self.seek(0)), move |id| Some(self.seek(id.checked_add(1)?)))
            .take_while(|id| *id != END)
    }
}
