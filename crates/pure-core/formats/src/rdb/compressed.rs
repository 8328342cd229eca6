//! Decompresses the snapshots that Valkey 9.2 writes with `rdbcompression lz4`, block by block.
//!
//! ```text
//! "VCS"  version 1  codec 1  reserved 0  kind 1                      the envelope, seven bytes
//! magic  flags  block size  [content size]  checksum                 the head of one LZ4 frame
//! (length  block  [checksum])…  length 0  [checksum of the content]
//! ```
//!
//! Sources of the format: `compression_stream.h` of Valkey, and the LZ4 Frame Format Description 1.6.
//! The library decodes the blocks. Its reader of frames cannot wait for more bytes, so this module has one.

use super::RdbProblem;
use super::cursor::{Cursor, Stop};
use std::fmt;
use xxhash_rust::xxh32::{Xxh32, xxh32};

pub(super) const SIGNATURE: &[u8] = b"VCS";
const ENVELOPE: [u8; 7] = *b"VCS\x01\x01\x00\x01";
const FRAME_MAGIC: u32 = 0x184d_2204;

/// The flags of a frame. The other bits have its version, and must not ask for a dictionary.
const ARE_BLOCKS_INDEPENDENT: u8 = 0x20;
const HAS_BLOCK_CHECKSUMS: u8 = 0x10;
const HAS_CONTENT_SIZE: u8 = 0x08;
const HAS_CONTENT_CHECKSUM: u8 = 0x04;
const FIXED_BITS: u8 = 0xc3;
const FRAME_VERSION: u8 = 0x40;

/// The bit in the length of a block that is not compressed.
const IS_STORED: u32 = 1 << 31;
/// A block can refer to this much earlier content.
const WINDOW_MAX_BYTES: usize = 64 * 1024;

const MALFORMED: Stop = Stop::Problem(RdbProblem::MalformedCompression);

pub(super) struct Decompressor {
    input: Vec<u8>,
    /// The number of consumed bytes in `input`.
    consumed: usize,
    /// Bytes of the file before `input`.
    offset: u64,
    checks: bool,
    flags: u8,
    /// The room for one block, at most 4 MiB. It is empty before the head of the frame.
    block: Vec<u8>,
    window: Vec<u8>,
    content: Xxh32,
    is_done: bool,
}

impl Decompressor {
    /// `input` is the beginning of the file. With `checks`, the checksums of blocks and content are checked.
    pub fn new(input: Vec<u8>, checks: bool) -> Self {
        Self {
            input,
            consumed: 0,
            offset: 0,
            checks,
            flags: 0,
            block: Vec::new(),
            window: Vec::new(),
            content: Xxh32::new(0),
            is_done: false,
        }
    }

    pub fn feed(&mut self, bytes: &[u8]) {
        self.offset = self.offset();
        self.input.drain(..std::mem::take(&mut self.consumed));
        self.input.extend_from_slice(bytes);
    }

    /// Bytes of the file that have been read.
    pub fn offset(&self) -> u64 {
        self.offset + self.consumed as u64
    }

    pub fn is_done(&self) -> bool {
        self.is_done
    }

    pub fn has_checksum(&self) -> bool {
        self.flags & (HAS_BLOCK_CHECKSUMS | HAS_CONTENT_CHECKSUM) != 0
    }

    /// Removes and returns the bytes that were fed but not read.
    pub fn take_rest(&mut self) -> Vec<u8> {
        self.input.split_off(self.consumed)
    }

    /// Reads the head, one block or the end. Returns the content in it, which can be empty.
    pub fn advance(&mut self) -> Result<&[u8], Stop> {
        let length = match self.block.is_empty() {
            // The caller still lacks bytes, and no more can follow.
            _ if self.is_done => return Err(MALFORMED),
            true => self.read_head().map(|()| 0)?,
            false => self.read_block()?,
        };
        let content = &self.block[..length];
        if self.checks && self.flags & HAS_CONTENT_CHECKSUM != 0 {
            self.content.update(content);
        }
        if self.flags & ARE_BLOCKS_INDEPENDENT == 0 {
            self.window.extend_from_slice(&content[length.saturating_sub(WINDOW_MAX_BYTES)..]);
            // Tiny blocks must not move the whole window each time.
            if self.window.len() >= 2 * WINDOW_MAX_BYTES {
                self.window.drain(..self.window.len() - WINDOW_MAX_BYTES);
            }
        }
        Ok(content)
    }

    fn read_head(&mut self) -> Result<(), Stop> {
        let mut cursor = Cursor::new(&self.input, self.consumed);
        if cursor.array()? != ENVELOPE {
            return Err(RdbProblem::UnsupportedRecord(
                "a snapshot of Valkey with another compression than LZ4",
            )
            .into());
        }
        let magic = u32::from_le_bytes(cursor.array()?);
        let start = cursor.position();
        let [flags, size_code] = cursor.array()?;
        if flags & HAS_CONTENT_SIZE != 0 {
            cursor.take(size_of::<u64>())?;
        }
        let [_, checksum, ..] = xxh32(&self.input[start..cursor.position()], 0).to_le_bytes();
        if cursor.byte()? != checksum || magic != FRAME_MAGIC || flags & FIXED_BITS != FRAME_VERSION {
            return Err(MALFORMED);
        }
        let block_max_bytes = match size_code {
            0x40 => 64 << 10,
            0x50 => 256 << 10,
            0x60 => 1 << 20,
            0x70 => 4 << 20,
            _ => return Err(MALFORMED),
        };
        self.consumed = cursor.position();
        self.flags = flags;
        self.block = vec![0; block_max_bytes];
        Ok(())
    }

    /// Returns the length of the content in `block`.
    fn read_block(&mut self) -> Result<usize, Stop> {
        let mut cursor = Cursor::new(&self.input, self.consumed);
        let head = u32::from_le_bytes(cursor.array()?);
        let stored_length = (head & !IS_STORED) as usize;
        if stored_length > self.block.len() {
            return Err(MALFORMED);
        }
        let stored = cursor.take(stored_length)?;
        let is_end = head == 0;
        if self.flags & if is_end { HAS_CONTENT_CHECKSUM } else { HAS_BLOCK_CHECKSUMS } != 0 {
            let checksum = u32::from_le_bytes(cursor.array()?);
            if self.checks && checksum != if is_end { self.content.digest() } else { xxh32(stored, 0) } {
                return Err(MALFORMED);
            }
        }
        let length = if is_end || head & IS_STORED != 0 {
            self.block[..stored_length].copy_from_slice(stored);
            stored_length
        } else {
            lz4_flex::block::decompress_into_with_dict(stored, &mut self.block, &self.window)
                .map_err(|_| MALFORMED)?
        };
        self.consumed = cursor.position();
        self.is_done = is_end;
        Ok(length)
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Decompressor").field("offset", &self.offset()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::ENVELOPE;
    use crate::rdb::{RdbEvent, RdbProblem, RdbReader, RdbString, RdbValue, fuzz_rdb, is_snapshot};

    /// The output of `lz4 -BX -BD -B4` 1.9.4 for a snapshot whose only value has 50 times `ab`.
    const FRAME: &[u8] = b"\
        \x04\x22\x4d\x18\x74\x40\xbd\x21\x00\x00\x00\xff\x03\x56\x41\x4c\x4b\x45\x59\x30\x38\x31\xfe\x00\
        \x00\x01\x6b\x40\x64\x61\x62\x02\x00\x4f\x90\xff\x00\x00\x00\x00\x00\x00\x00\x00\x5d\x60\xb4\xce\
        \x00\x00\x00\x00\x74\xa4\x4c\x31";

    /// Returns the value and the bytes after the file.
    fn read(file: &[u8], piece_bytes: usize) -> Result<(Vec<u8>, Vec<u8>), RdbProblem> {
        let mut reader = RdbReader::new(true);
        let mut value = Vec::new();
        for piece in file.chunks(piece_bytes) {
            reader.feed(piece);
            while let Some(event) = reader.next().map_err(|error| error.problem)? {
                if let RdbEvent::Entry(entry) = event
                    && let RdbValue::String(RdbString::Bytes(bytes)) = entry.value
                {
                    value = bytes.to_vec();
                }
            }
        }
        let rest = reader.take_rest();
        assert_eq!(reader.offset() as usize + rest.len(), file.len());
        if reader.is_done() { Ok((value, rest)) } else { Err(RdbProblem::MalformedString) }
    }

    #[test]
    fn a_compressed_snapshot_is_read_in_any_pieces() {
        let file = [&ENVELOPE, FRAME, b"*1"].concat();
        assert_eq!((is_snapshot(&file), is_snapshot(b"VC")), (Some(true), None));
        for piece_bytes in [1, 7, file.len()] {
            assert_eq!(read(&file, piece_bytes), Ok((b"ab".repeat(50), b"*1".to_vec())));
        }
    }

    #[test]
    fn a_block_can_refer_to_the_one_before() {
        let head = b"\x04\x22\x4d\x18\x40\x40\xc0";
        let stored = b"\x11\0\0\x80VALKEY081\0\x01k\x08abcd";
        let repeating = b"\x0d\0\0\0\x00\x04\x00\x90\xff\0\0\0\0\0\0\0\0";
        let file = [&ENVELOPE[..], head, stored, repeating, &[0; 4]].concat();
        assert_eq!(read(&file, 3), Ok((b"abcdabcd".to_vec(), Vec::new())));
    }

    #[test]
    fn each_damage_is_refused() {
        let file = [&ENVELOPE, FRAME].concat();
        for at in 0..file.len() {
            assert!(read(&file[..at], 5).is_err(), "{at}");
            for bit in [1, 0x80] {
                let mut damaged = file.clone();
                damaged[at] ^= bit;
                assert!(read(&damaged, 5).is_err(), "{at}");
                fuzz_rdb(&[&[5], &damaged[..]].concat());
            }
        }
        assert!(read(b"VCS\x01\x02\x00\x01\x28\xb5", 1).unwrap_err().is_unsupported());
    }
}
