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

use shoal_protocol::block_bytes;
use std::collections::VecDeque;
use std::io::IoSlice;

/// Bytes in one block. A block may be larger if a single write is.
const BLOCK_BYTES: usize = 16 * 1024;

#[derive(Debug)]
struct Block {
    /// The offset of the first byte.
    start: u64,
    bytes: Vec<u8>,
}

impl Block {
    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

/// The recorded bytes of the stream, from `kept_from` to its end.
#[derive(Debug)]
pub struct Stream {
    blocks: VecDeque<Block>,
    /// The offset of the first byte in `blocks`.
    kept_from: u64,
    /// The offset of the next byte.
    end: u64,
    size_bytes: usize,
}

impl Stream {
    /// Creates an empty stream. `next_offset` is the offset of the next byte.
    pub fn new(next_offset: u64) -> Self {
        Self { blocks: VecDeque::new(), kept_from: next_offset, end: next_offset, size_bytes: 0 }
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

    /// The allocated memory in bytes.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes + block_bytes(self.blocks.capacity() * size_of::<Block>())
    }

    pub fn append(&mut self, bytes: &[u8]) {
        match self.blocks.back_mut().map(|block| &mut block.bytes) {
            Some(block) if block.len() + bytes.len() <= block.capacity() => block.extend_from_slice(bytes),
            _ => {
                let mut block = Vec::with_capacity(BLOCK_BYTES.max(bytes.len()));
                block.extend_from_slice(bytes);
                self.size_bytes += block_bytes(block.capacity());
                self.blocks.push_back(Block { start: self.end, bytes: block });
            }
        }
        self.end += bytes.len() as u64;
    }

    /// Discards blocks that end before `offset`.
    pub fn trim(&mut self, offset: u64) {
        while let Some(block) = self.blocks.front() {
            if block.end() > offset {
                return;
            }
            self.kept_from = block.end();
            self.size_bytes -= block_bytes(block.bytes.capacity());
            self.blocks.pop_front();
            if self.blocks.len() < self.blocks.capacity() / 4 {
                self.blocks.shrink_to(2 * self.blocks.len());
            }
        }
    }

    /// Discards all bytes.
    pub fn clear(&mut self) {
        self.restart(self.end);
    }

    /// Discards all bytes and continues at another offset.
    pub fn restart(&mut self, next_offset: u64) {
        *self = Self::new(next_offset);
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
        let blocks = self.blocks.range(first..).filter(|block| !block.bytes.is_empty()).take(limit);
        blocks
            .map(|block| IoSlice::new(&block.bytes[offset.saturating_sub(block.start) as usize..]))
            .collect()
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

    #[test]
    fn a_write_larger_than_a_block() {
        let mut stream = Stream::new(100);
        stream.append(&vec![b'x'; BLOCK_BYTES * 3]);
        stream.append(b"y");
        assert_eq!(bytes(&stream, 100 + BLOCK_BYTES as u64 * 3), b"y");
    }
}
