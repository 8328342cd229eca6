//! The checksums of an append-only file. Each write is one block, behind an annotation that Redis ignores.
//!
//! ```text
//! #CRC:LENGTH:UNSYNCED:ZEROS:SUM:CHECK
//! ```
//!
//! The numbers are hexadecimal; see `BlockHead`. CHECK is the checksum of the part of the line before it.
//!
//! The head comes first and has its own checksum. So no changed command runs, and a changed length does not
//! look like a torn end. Commands outside of blocks are valid, because Redis and older versions continue the
//! same files.

use crc_fast::{CrcAlgorithm, Digest};
use std::io::Write as _;

/// The smallest unit that a disk writes completely or not at all.
pub const SECTOR_BYTES: u64 = 512;

const PREFIX: &str = "#CRC:";
const HEAD_MAX_BYTES: usize = 80;

/// The description of the bytes that follow it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockHead {
    pub length_bytes: u64,
    /// The bytes before the head that a power cut could still damage when the block was written.
    unsynced_bytes: u64,
    /// The number of zero bytes. It tells the zeros of a lost sector from those of a value.
    zeros: u64,
    /// CRC-32C.
    sum: u64,
}

/// The reason why a part of a file cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    NotACommand,
    /// A checksum is wrong.
    Changed,
    /// Zeros have replaced data, as after a power cut.
    Zeroed,
}

impl BlockHead {
    /// Describes the block that consists of these parts.
    pub fn of(parts: &[&[u8]], unsynced_bytes: u64) -> Self {
        Self {
            length_bytes: parts.iter().map(|part| part.len() as u64).sum(),
            unsynced_bytes,
            zeros: parts.iter().map(|part| memchr::memchr_iter(0, part).count() as u64).sum(),
            sum: checksum(parts),
        }
    }

    /// Whether a line, with or without its end, is a head. It may be damaged. A head with a damaged prefix
    /// differs from unknown annotations by its own checksum, which fits the right prefix.
    pub fn is_stated_in(line: &[u8]) -> bool {
        let Some((prefix, fields)) = line.split_at_checked(PREFIX.len()) else { return false };
        prefix == PREFIX.as_bytes()
            || Self::parse(&[PREFIX.as_bytes(), fields.trim_ascii_end()].concat()).is_some()
    }

    /// Parses a line without its end. Returns `None` for a damaged head.
    pub fn parse(line: &[u8]) -> Option<Self> {
        let (text, check) = std::str::from_utf8(line).ok()?.rsplit_once(':')?;
        let mut words = text.strip_prefix(PREFIX)?.split(':').chain([check]);
        let mut number = || u64::from_str_radix(words.next()?, 16).ok();
        let head =
            Self { length_bytes: number()?, unsynced_bytes: number()?, zeros: number()?, sum: number()? };
        // One flipped bit makes a capital letter with the same value.
        let has_capital = check.bytes().any(|byte| byte.is_ascii_uppercase());
        (number()? == checksum(&[text.as_bytes()]) && !has_capital).then_some(head)
    }

    /// The annotation with its line end.
    pub fn to_line(self) -> Vec<u8> {
        let Self { length_bytes, unsynced_bytes, zeros, sum } = self;
        let mut line = Vec::with_capacity(HEAD_MAX_BYTES);
        let _ = write!(line, "{PREFIX}{length_bytes:x}:{unsynced_bytes:x}:{zeros:x}:{sum:08x}");
        let check = checksum(&[&line]);
        let _ = write!(line, ":{check:08x}\r\n");
        line
    }

    /// Compares the head with its block, which begins at this offset of the file.
    ///
    /// # Errors
    /// The kind of the difference.
    pub fn check(&self, block: &[u8], offset: u64) -> Result<(), Flaw> {
        if checksum(&[block]) == self.sum {
            Ok(())
        } else if Self::of(&[block], 0).zeros > self.zeros && has_empty_sector(block, offset) {
            Err(Flaw::Zeroed)
        } else {
            Err(Flaw::Changed)
        }
    }
}

/// Whether a head in these bytes states that their beginning had reached the disk.
pub fn is_start_synced(bytes: &[u8]) -> bool {
    memchr::memmem::find_iter(bytes, PREFIX).any(|at| {
        let window = &bytes[at..bytes.len().min(at + HEAD_MAX_BYTES)];
        let head = window.split(|byte| *byte == b'\r').next().and_then(BlockHead::parse);
        head.is_some_and(|head| head.unsynced_bytes < at as u64)
    })
}

/// Whether the bytes at this offset of a file have only zeros in one of their sectors.
pub(super) fn has_empty_sector(bytes: &[u8], offset: u64) -> bool {
    let first_bytes = (SECTOR_BYTES - offset % SECTOR_BYTES) as usize;
    let (first, rest) = bytes.split_at(first_bytes.min(bytes.len()));
    let mut sectors = rest.chunks(SECTOR_BYTES as usize).chain([first]);
    sectors.any(|sector| !sector.is_empty() && sector.iter().all(|byte| *byte == 0))
}

fn checksum(parts: &[&[u8]]) -> u64 {
    if let [bytes] = parts {
        return crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, bytes);
    }
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    parts.iter().for_each(|part| digest.update(part));
    digest.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_state_crc32c() {
        let head = BlockHead::of(&[b"1234", b"56789"], 16);
        assert!(head.to_line().starts_with(b"#CRC:9:10:0:e3069283:"));
        assert_eq!(BlockHead::parse(head.to_line().trim_ascii_end()), Some(head));
        assert_eq!(head.check(b"123456789", 0), Ok(()));
    }

    #[test]
    fn a_head_with_a_damaged_prefix_is_recognised_with_its_line_end() {
        let mut line = BlockHead::of(&[b"1234"], 0).to_line();
        line[1..4].copy_from_slice(b"XYZ");
        assert!(BlockHead::is_stated_in(&line));
        assert_eq!(BlockHead::parse(line.trim_ascii_end()), None);
    }

    #[test]
    fn zeros_of_a_value_are_not_a_lost_sector() {
        let mut block = [[1; 512], [0; 512], [1; 512]].concat();
        let head = BlockHead::of(&[&block], 0);
        block[3] = 3;
        assert_eq!(head.check(&block, 0), Err(Flaw::Changed));
        block[..512].fill(0);
        assert_eq!(head.check(&block, 0), Err(Flaw::Zeroed));
    }
}
