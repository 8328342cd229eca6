//! Adds the digests of its slots to a snapshot that has arrived. They become the last auxiliary field, so
//! the result is still an RDB file that Redis can load.

use super::reports::ArrivedSnapshot;
use shoal_formats::crc64::Crc64;
use shoal_formats::rdb::{RdbString, RdbWriter, VERSION};
use shoal_source::digests::{self, SlotDigests};
use shoal_source::tap::Contents;
use xxhash_rust::xxh3::Xxh3;

/// The end of an RDB file has an opcode and the CRC-64 of all bytes before that checksum.
const END_BYTES: usize = 9;
const END_OPCODE: u8 = 0xff;
/// Older RDB files cannot have auxiliary fields.
const AUX_SINCE_VERSION: u16 = 7;

/// Reads a snapshot while it arrives.
#[derive(Default)]
pub(super) struct Sealer {
    /// The size and both checksums of the bytes before `last`.
    bytes: u64,
    crc: Crc64,
    checksum: Xxh3,
    /// The last bytes so far, which may be the end of the file.
    last: Vec<u8>,
}

/// The bytes that replace the end of a snapshot.
pub(super) struct Seal {
    pub position: u64,
    /// It is never shorter than the old end.
    pub end: Vec<u8>,
    pub snapshot: ArrivedSnapshot,
}

impl Sealer {
    pub fn feed(&mut self, piece: &[u8]) {
        let (early, late) = piece.split_at(piece.len().saturating_sub(END_BYTES));
        let mut last = std::mem::take(&mut self.last);
        let passed = (last.len() + late.len()).saturating_sub(END_BYTES);
        self.add(&last[..passed]);
        self.add(early);
        last.drain(..passed);
        last.extend_from_slice(late);
        self.last = last;
    }

    /// A snapshot without `contents` could not be parsed, and stays as it is.
    pub fn finish(mut self, contents: Option<Contents>) -> Seal {
        let end = match &contents {
            Some(contents) if contents.version >= AUX_SINCE_VERSION => self.new_end(&contents.digests),
            _ => std::mem::take(&mut self.last),
        };
        self.checksum.update(&end);
        let bytes = self.bytes + end.len() as u64;
        let snapshot = ArrivedSnapshot { bytes, checksum: self.checksum.digest(), contents };
        Seal { position: self.bytes, end, snapshot }
    }

    fn add(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.crc.update(bytes);
        self.checksum.update(bytes);
    }

    fn new_end(&mut self, digests: &SlotDigests) -> Vec<u8> {
        let mut writer = RdbWriter::new(VERSION, false, false);
        // The file has its signature already.
        writer.drain(&mut |_| true);
        writer.aux(digests::AUX, RdbString::Bytes(&digests.encode()));
        let mut end = Vec::new();
        writer.drain(&mut |bytes| {
            end.extend_from_slice(bytes);
            true
        });
        end.push(END_OPCODE);
        self.crc.update(&end);
        end.extend(self.crc.value().to_le_bytes());
        end
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_formats::rdb::{EntryNotes, RdbValue};
    use shoal_replication::Lineage;
    use shoal_source::tap::SnapshotParser;

    fn parse(file: &[u8]) -> Option<Contents> {
        let mut parser = SnapshotParser::new(Lineage::default());
        parser.feed(file);
        parser.finish()
    }

    fn seal(file: &[u8], piece_bytes: usize) -> Vec<u8> {
        let mut sealer = Sealer::default();
        file.chunks(piece_bytes).for_each(|piece| sealer.feed(piece));
        let Seal { position, end, snapshot } = sealer.finish(parse(file));
        let sealed = [&file[..position as usize], &end].concat();
        assert_eq!(snapshot.bytes, sealed.len() as u64);
        assert_eq!(snapshot.checksum, xxhash_rust::xxh3::xxh3_64(&sealed));
        sealed
    }

    #[test]
    fn a_sealed_snapshot_is_valid_and_has_the_digests_of_its_keys() {
        let mut writer = RdbWriter::new(VERSION, false, true);
        writer.select_database(3);
        writer.entry(b"key", EntryNotes::default(), RdbValue::String(RdbString::Bytes(b"value")));
        writer.end();
        let mut file = Vec::new();
        writer.drain(&mut |bytes| {
            file.extend_from_slice(bytes);
            true
        });
        let mut expected = SlotDigests::default();
        expected.add(3, b"key", None);
        for piece_bytes in [1, 5, 9, 10, 1000] {
            let contents = parse(&seal(&file, piece_bytes)).unwrap();
            assert_eq!(contents.stored_digests.as_ref(), Some(&expected));
            assert_eq!(contents.digests, expected);
        }
    }

    #[test]
    fn an_unreadable_snapshot_stays_as_it_is() {
        assert_eq!(seal(b"REDIS9999 of the future", 4), b"REDIS9999 of the future");
    }
}
