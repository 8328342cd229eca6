//! Compares an RDB file with its own checksum while it arrives.
//! Unlike the reader, this needs no memory for large values, and also works for types that Shoal lacks.

use super::opcode;
use crate::crc64::Crc64;

const CHECKSUM_BYTES: usize = 8;
/// The opcode for the end, and the checksum.
const TRAILER_BYTES: usize = 1 + CHECKSUM_BYTES;

#[derive(Debug, Default)]
pub struct RdbChecksum {
    /// The checksum of all bytes before `last`.
    sum: Crc64,
    /// The last bytes so far, which may be the trailer.
    last: Vec<u8>,
}

impl RdbChecksum {
    /// Takes the next bytes of the file.
    pub fn feed(&mut self, bytes: &[u8]) {
        let (early, late) = bytes.split_at(bytes.len().saturating_sub(TRAILER_BYTES));
        let passed = (self.last.len() + late.len()).saturating_sub(TRAILER_BYTES);
        self.sum.update(&self.last[..passed]);
        self.sum.update(early);
        self.last.drain(..passed);
        self.last.extend_from_slice(late);
    }

    /// Whether the file has its end and the right checksum.
    /// A server with `rdbchecksum no` writes zeros, which always pass.
    pub fn is_intact(mut self) -> bool {
        let Some((&opcode::END, stored)) = self.last.split_first() else { return false };
        self.sum.update(&[opcode::END]);
        stored == [0; CHECKSUM_BYTES] || stored == self.sum.value().to_le_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rdb::{RdbString, RdbWriter, VERSION};

    fn file(has_checksum: bool) -> Vec<u8> {
        let mut writer = RdbWriter::new(VERSION, false, has_checksum);
        writer.aux("name", RdbString::Bytes(b"a value of some length"));
        writer.end();
        let mut bytes = Vec::new();
        writer.drain(&mut |piece| {
            bytes.extend_from_slice(piece);
            true
        });
        bytes
    }

    fn is_intact(bytes: &[u8], piece_bytes: usize) -> bool {
        let mut checksum = RdbChecksum::default();
        bytes.chunks(piece_bytes).for_each(|piece| checksum.feed(piece));
        checksum.is_intact()
    }

    #[test]
    fn a_whole_file_passes_in_pieces_of_any_size() {
        for whole in [file(true), file(false)] {
            assert!((1..=whole.len()).all(|piece_bytes| is_intact(&whole, piece_bytes)));
        }
    }

    #[test]
    fn each_changed_byte_and_each_cut_is_found() {
        let whole = file(true);
        for index in 0..whole.len() {
            let mut changed = whole.clone();
            changed[index] ^= 1;
            assert!(!is_intact(&changed, 7), "{index}");
            assert!(!is_intact(&whole[..index], 7), "{index}");
        }
    }
}
