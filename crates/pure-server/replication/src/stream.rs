//! The replication stream. The backlog and all replicas share a single copy of its bytes.
//!
//! ```text
//!            kept_from                                  end
//! offset  ────┬──────────┬──────────┬──────────┬─────────┐
//!             │ block    │ block    │ block    │ block ▒ │
//!             └────▲─────┴──────────┴──▲───────┴─────────┘
//!              replica A           replica B      new bytes come here
//! ```
//!
//! Offsets count bytes from 1, as in PSYNC. `end` is the offset of the next byte. A reader is only an offset.
//! The owner calls [`Stream::trim`] with the oldest offset that is still needed.
//!
//! A large value is not copied. Its block is the one that has received it, and that its key holds too. A
//! write can span several blocks, but `kept_from` is always the start of a write, so commands can be read
//! from there.

use shoal_protocol::{Piece, Pieces, SharedBytes, block_bytes};
use std::collections::VecDeque;
use std::io::IoSlice;
use std::sync::Arc;

/// Bytes in one block. A block may be larger if a single write is.
const BLOCK_BYTES: usize = 16 * 1024;

#[derive(Debug)]
struct Block {
    /// The offset of the first byte.
    start: u64,
    /// The offset of the first write that begins in this block.
    first_write: Option<u64>,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Own(Vec<u8>),
    Shared(SharedBytes),
}

impl Block {
    fn bytes(&self) -> &Vec<u8> {
        match &self.content {
            Content::Own(bytes) => bytes,
            Content::Shared(bytes) => bytes,
        }
    }

    fn end(&self) -> u64 {
        self.start + self.bytes().len() as u64
    }

    fn size_bytes(&self) -> usize {
        block_bytes(self.bytes().capacity())
    }
}

/// The recorded bytes of the stream, from `kept_from` to its end.
#[derive(Debug)]
pub struct Stream {
    blocks: VecDeque<Block>,
    /// The offset of the first write that begins in `blocks`.
    kept_from: u64,
    /// The offset of the next byte.
    end: u64,
    size_bytes: usize,
    /// The length of the shared blocks, and its limit.
    shared_bytes: usize,
    shared_max_bytes: usize,
}

impl Stream {
    /// Creates an empty stream. `next_offset` is the offset of the next byte.
    pub fn new(next_offset: u64) -> Self {
        Self {
            blocks: VecDeque::new(),
            kept_from: next_offset,
            end: next_offset,
            size_bytes: 0,
            shared_bytes: 0,
            shared_max_bytes: 0,
        }
    }

    /// The offset of the next byte to be written.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// The offset of the oldest recorded byte. Equal to the end if the stream is empty.
    pub fn kept_from(&self) -> u64 {
        self.kept_from
    }

    /// The number of recorded bytes.
    pub fn len(&self) -> u64 {
        self.end - self.kept_from
    }

    /// Whether no bytes are recorded.
    pub fn is_empty(&self) -> bool {
        self.end == self.kept_from
    }

    /// The allocated memory in bytes. A shared value counts fully, because its key can drop it at any time.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes + block_bytes(self.blocks.capacity() * size_of::<Block>())
    }

    /// The part of [`Stream::size_bytes`] in values that still have another owner. This visits all blocks.
    pub fn lent_bytes(&self) -> usize {
        if self.shared_bytes == 0 {
            return 0;
        }
        let is_lent =
            |block: &&Block| matches!(&block.content, Content::Shared(value) if Arc::strong_count(value) > 1);
        self.blocks.iter().filter(is_lent).map(Block::size_bytes).sum()
    }

    /// Limits the total length of the shared values. The stream copies further ones, and also those that it
    /// already has beyond this limit.
    pub fn set_shared_max_bytes(&mut self, max_bytes: usize) {
        self.shared_max_bytes = max_bytes;
        for block in &mut self.blocks {
            if self.shared_bytes <= max_bytes {
                return;
            }
            if let Content::Shared(value) = &block.content {
                self.shared_bytes -= value.len();
                self.size_bytes -= block.size_bytes();
                block.content = Content::Own(value.to_vec());
                self.size_bytes += block.size_bytes();
            }
        }
    }

    /// Appends one write, which consists of whole commands.
    #[inline]
    pub fn append(&mut self, bytes: &[u8]) {
        self.copy(bytes, Some(self.end));
    }

    /// Like [`Stream::append`], without a copy of large values.
    #[inline]
    pub fn append_pieces(&mut self, pieces: &Pieces) {
        if let Some(bytes) = pieces.as_slice() {
            return self.append(bytes);
        }
        let mut first_write = Some(self.end);
        for piece in pieces.iter().filter(|piece| !piece.bytes().is_empty()) {
            match piece {
                Piece::Shared(value) if self.shared_bytes + value.len() <= self.shared_max_bytes => {
                    self.share(value, first_write.take());
                }
                piece => self.copy(piece.bytes(), first_write.take()),
            }
        }
    }

    /// Discards the blocks that hold only writes before `offset`.
    pub fn trim(&mut self, offset: u64) {
        let reached = self.blocks.partition_point(|block| block.start <= offset);
        let first_write = |(index, block): (usize, &Block)| Some((index, block.first_write?));
        let starts = self.blocks.range(..reached).enumerate().filter_map(first_write);
        let mut starts = starts.chain([(self.blocks.len(), self.end)]);
        let Some((count, kept_from)) = starts.rfind(|(_, start)| *start <= offset) else { return };
        self.kept_from = kept_from;
        for block in self.blocks.drain(..count) {
            self.size_bytes -= block.size_bytes();
            if let Content::Shared(value) = block.content {
                self.shared_bytes -= value.len();
            }
        }
        if self.blocks.len() < self.blocks.capacity() / 4 {
            self.blocks.shrink_to(2 * self.blocks.len());
        }
    }

    /// Discards all bytes.
    pub fn clear(&mut self) {
        self.restart(self.end);
    }

    /// Discards all bytes and continues at another offset.
    pub fn restart(&mut self, next_offset: u64) {
        *self = Self { shared_max_bytes: self.shared_max_bytes, ..Self::new(next_offset) };
    }

    /// Whether all bytes from `offset` on are available.
    pub fn reaches(&self, offset: u64) -> bool {
        (self.kept_from..=self.end).contains(&offset)
    }

    /// The bytes from `offset` on, as at most `limit` slices. Empty if some of them were discarded.
    pub fn slices(&self, offset: u64, limit: usize) -> Vec<IoSlice<'_>> {
        if !self.reaches(offset) {
            return Vec::new();
        }
        // This runs for each write to a replica, and a large backlog has many thousands of blocks.
        let first = self.blocks.partition_point(|block| block.end() <= offset);
        let blocks = self.blocks.range(first..).take(limit);
        blocks
            .map(|block| IoSlice::new(&block.bytes()[offset.saturating_sub(block.start) as usize..]))
            .collect()
    }

    /// Fills the last block, and puts the rest into a new one. `first_write` is the offset of these bytes, if
    /// a write begins with them.
    #[inline]
    fn copy(&mut self, mut bytes: &[u8], mut first_write: Option<u64>) {
        if let Some(Block { content: Content::Own(own), first_write: known, .. }) = self.blocks.back_mut()
            && own.len() < own.capacity()
            && !bytes.is_empty()
        {
            let (fitting, rest) = bytes.split_at(bytes.len().min(own.capacity() - own.len()));
            own.extend_from_slice(fitting);
            *known = known.or(first_write.take());
            self.end += fitting.len() as u64;
            bytes = rest;
        }
        if !bytes.is_empty() {
            let mut own = Vec::with_capacity(BLOCK_BYTES.max(bytes.len()));
            own.extend_from_slice(bytes);
            self.push(Content::Own(own), first_write);
        }
    }

    fn share(&mut self, value: &SharedBytes, first_write: Option<u64>) {
        // The last block will get no further bytes. Between two large values, it has only a few.
        if let Some(Block { content: Content::Own(own), .. }) = self.blocks.back_mut() {
            self.size_bytes -= block_bytes(own.capacity());
            own.shrink_to_fit();
            self.size_bytes += block_bytes(own.capacity());
        }
        self.shared_bytes += value.len();
        self.push(Content::Shared(value.clone()), first_write);
    }

    fn push(&mut self, content: Content, first_write: Option<u64>) {
        let block = Block { start: self.end, first_write, content };
        self.size_bytes += block.size_bytes();
        self.end = block.end();
        self.blocks.push_back(block);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(stream: &Stream, offset: u64) -> Vec<u8> {
        stream.slices(offset, usize::MAX).iter().flat_map(|slice| slice.to_vec()).collect()
    }

    #[test]
    fn any_offset_that_is_kept_can_be_read() {
        let mut stream = Stream::new(1);
        let mut written = Vec::new();
        for number in 0..20_000u32 {
            let line = format!("{number},");
            stream.append(line.as_bytes());
            written.extend_from_slice(line.as_bytes());
        }
        assert_eq!((stream.kept_from(), stream.end()), (1, written.len() as u64 + 1));
        for offset in [1, 2, 65_000, 65_536, 65_537, written.len() as u64] {
            assert_eq!(bytes(&stream, offset), written[offset as usize - 1..]);
        }
        assert!(bytes(&stream, stream.end()).is_empty());
        assert!(!stream.reaches(stream.end() + 1) && !stream.reaches(0));
        stream.trim(70_000);
        assert!(stream.kept_from() > 1 && stream.kept_from() <= 70_000);
        assert!(!stream.reaches(1));
        assert_eq!(bytes(&stream, 70_000), written[69_999..]);
        assert!(stream.slices(70_000, 1).len() == 1);
        stream.clear();
        assert!(stream.is_empty() && stream.reaches(stream.end()));
    }

    /// A write with a value of this length between two short texts.
    fn write_with(length: usize) -> (SharedBytes, Pieces) {
        let value = Arc::new(Vec::from_iter((0..length).map(|index| index as u8)));
        let mut write = Pieces::from(&b"head"[..]);
        write.share(&value);
        write.extend(b"end");
        (value, write)
    }

    #[test]
    fn the_kept_part_begins_with_a_write() {
        let seed = 7;
        let mut random = shoal_state_machine::Rng::new(seed);
        let mut stream = Stream::new(0);
        stream.set_shared_max_bytes(100_000);
        let mut written = Vec::new();
        let mut starts = vec![0];
        for _ in 0..500 {
            let length = (random.next_u64() % [50, 9000, 60_000][random.next_u64() as usize % 3]) as usize;
            let (_, write) = write_with(length);
            if random.next_u64().is_multiple_of(2) {
                stream.append(&write.to_vec());
            } else {
                stream.append_pieces(&write);
            }
            written.extend(write.to_vec());
            starts.push(stream.end());

            let kept_before = stream.kept_from();
            let offset = stream.end().saturating_sub(random.next_u64() % 400_000);
            stream.trim(offset);
            let kept_from = stream.kept_from();
            assert!(starts.contains(&kept_from), "seed {seed}");
            assert!((kept_before..=kept_before.max(offset)).contains(&kept_from), "seed {seed}");
            assert!(offset.saturating_sub(kept_from) < 60_000 + 2 * BLOCK_BYTES as u64, "seed {seed}");
            assert!(bytes(&stream, kept_from) == written[kept_from as usize..], "seed {seed}");
        }
        stream.trim(stream.end());
        assert_eq!((stream.size_bytes(), stream.shared_bytes), (0, 0));
    }

    #[test]
    fn large_values_are_shared_within_the_limit() {
        let mut stream = Stream::new(1);
        stream.set_shared_max_bytes(2 * 65_536);
        let mut values = Vec::new();
        for _ in 0..3 {
            let (value, write) = write_with(65_536);
            stream.append_pieces(&write);
            values.push(value);
        }
        let expected = bytes(&stream, 1);
        let owners = |values: &[SharedBytes]| Vec::from_iter(values.iter().map(Arc::strong_count));
        assert_eq!(owners(&values), [2, 2, 1]);
        assert!(stream.size_bytes() < 3 * 65_536 + 2 * BLOCK_BYTES);
        assert_eq!(stream.lent_bytes(), 2 * 65_536);

        values.remove(0);
        assert_eq!(stream.lent_bytes(), 65_536);
        stream.set_shared_max_bytes(0);
        assert_eq!(owners(&values), [1, 1]);
        assert!(bytes(&stream, 1) == expected);
    }

    #[test]
    fn a_write_larger_than_a_block() {
        let mut stream = Stream::new(100);
        stream.append(&vec![b'x'; BLOCK_BYTES * 3]);
        stream.append(b"y");
        assert_eq!(bytes(&stream, 100 + BLOCK_BYTES as u64 * 3), b"y");
    }
}
