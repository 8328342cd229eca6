//! The bytes of one cold value in a file. Files never outlast the process, so the format has no version.
//!
//! ```text
//! ┌ checksum 32 ┬ length 24 ┬ dictionary 8 ┬ database 32 ┬ handle 64 ┬ flat bytes, or their frame … ┐
//! ```
//!
//! The checksum also covers the place of the record. So it detects a disk that returns another record.

use super::Rule;
use crate::database::Handle;
use xxhash_rust::xxh3::xxh3_64;

pub(super) const HEADER_BYTES: usize = 20;
const CHECKSUM_BYTES: usize = 4;
const LENGTH_BITS: u32 = 24;
const EXTENT_BYTES: usize = 7;
/// An odd number whose multiples differ in their upper bits.
const SPREADING_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// A range of a segment: one record, or a block of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub offset: u32,
    pub length: u32,
}

/// The facts that lead from a record to its entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owner {
    /// See `Residents::number`.
    pub database: u32,
    pub handle: Handle,
}

#[derive(Clone, Copy)]
pub(super) struct Record<'a> {
    pub owner: Owner,
    /// The number of the frame's dictionary in the segment, from 1. It is 0 if the body is plain.
    pub dictionary: u8,
    pub body: &'a [u8],
}

impl Extent {
    pub fn encode(self) -> [u8; EXTENT_BYTES] {
        let [bytes @ .., _] = (u64::from(self.offset) | u64::from(self.length) << u32::BITS).to_le_bytes();
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Self {
        let mut word = [0; 8];
        word[..EXTENT_BYTES].copy_from_slice(bytes);
        let word = u64::from_le_bytes(word);
        Self { offset: word as u32, length: (word >> u32::BITS) as u32 }
    }
}

impl<'a> Record<'a> {
    pub fn length(self) -> usize {
        HEADER_BYTES + self.body.len()
    }

    /// Appends the record, which will be at `offset` in this segment.
    pub fn write(self, segment: u64, offset: u32, bytes: &mut Vec<u8>) {
        let start = bytes.len();
        bytes.extend([0; CHECKSUM_BYTES]);
        bytes.extend((self.body.len() as u32 | u32::from(self.dictionary) << LENGTH_BITS).to_le_bytes());
        bytes.extend(self.owner.database.to_le_bytes());
        bytes.extend(self.owner.handle.to_bits().to_le_bytes());
        bytes.extend_from_slice(self.body);
        let (stored, covered) = bytes[start..].split_at_mut(CHECKSUM_BYTES);
        stored.copy_from_slice(&checksum(segment, offset, covered));
    }

    /// Reads the record at the start of `bytes`. Returns `None` if it is damaged.
    pub fn read(segment: u64, offset: u32, bytes: &'a [u8]) -> Option<Self> {
        let (stored, covered) = bytes.split_first_chunk::<CHECKSUM_BYTES>()?;
        let (word, rest) = covered.split_first_chunk()?;
        let (database, rest) = rest.split_first_chunk()?;
        let (handle, rest) = rest.split_first_chunk()?;
        let word = u32::from_le_bytes(*word);
        let handle = Handle::from_bits(u64::from_le_bytes(*handle));
        let record = Self {
            owner: Owner { database: u32::from_le_bytes(*database), handle },
            dictionary: (word >> LENGTH_BITS) as u8,
            body: rest.get(..(word & ((1 << LENGTH_BITS) - 1)) as usize)?,
        };
        let is_intact = *stored == checksum(segment, offset, &covered[..record.length() - CHECKSUM_BYTES]);
        (is_intact || !Rule::Checksum.applies()).then_some(record)
    }

    /// Reads all records of an extent, each with its own extent. Returns `None` if one is damaged.
    pub fn read_all(segment: u64, extent: Extent, bytes: &'a [u8]) -> Option<Vec<(Extent, Self)>> {
        let bytes = bytes.get(..extent.length as usize)?;
        let mut records = Vec::new();
        let mut at = 0;
        while at < bytes.len() {
            let offset = extent.offset + at as u32;
            let record = Self::read(segment, offset, &bytes[at..])?;
            records.push((Extent { offset, length: record.length() as u32 }, record));
            at += record.length();
        }
        Some(records)
    }

    /// Finds the intact records of a damaged block. The checksum covers the place of a record, so no other
    /// bytes pass for one.
    pub fn salvage(segment: u64, block: Extent, bytes: &'a [u8]) -> Vec<(Extent, Self)> {
        let mut records = Vec::new();
        let mut at = 0;
        while at < bytes.len() {
            let offset = block.offset + at as u32;
            let record = Self::read(segment, offset, &bytes[at..]);
            records.extend(record.map(|record| (Extent { offset, length: record.length() as u32 }, record)));
            at += record.map_or(1, Self::length);
        }
        records
    }
}

fn checksum(segment: u64, offset: u32, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let place = (segment << u32::BITS | u64::from(offset)).wrapping_mul(SPREADING_FACTOR);
    (((xxh3_64(bytes) ^ place) >> u32::BITS) as u32).to_le_bytes()
}
