//! MAXCOUNT and MAXSIZE, which limit the entries of all streams of one read together.
//! Source of the rules: the documentation of Redis 8.10.

use super::at_most;
use crate::types::stream::{StreamEntry, StreamId};
use shoal_protocol::{ErrorReply, number};

const BAD_COUNT: ErrorReply = ErrorReply::new("ERR MAXCOUNT must be a positive integer");
const BAD_SIZE: ErrorReply = ErrorReply::new("ERR MAXSIZE must be a positive integer");
const BELOW_COUNT: ErrorReply = ErrorReply::new("ERR MAXCOUNT must be greater than or equal to COUNT");

/// The size of the shortest entry in a reply, which is a deleted one.
const ENTRY_MIN_BYTES: u64 = 16;

/// The part of the limits that earlier streams have left. `None` means no limit.
#[derive(Clone, Copy, Default)]
pub(super) struct Caps {
    entries: Option<u64>,
    bytes: Option<u64>,
}

impl Caps {
    pub fn set_count(&mut self, word: &[u8]) -> Result<(), ErrorReply> {
        self.entries = Some(positive(word).ok_or(BAD_COUNT)?);
        Ok(())
    }

    pub fn set_size(&mut self, word: &[u8]) -> Result<(), ErrorReply> {
        self.bytes = Some(positive(word).ok_or(BAD_SIZE)?);
        Ok(())
    }

    /// The most entries that one stream can give with this COUNT. 0 means all, for both numbers.
    pub fn bound(self, count: u64) -> Result<u64, ErrorReply> {
        if self.entries.is_some_and(|entries| entries < count) {
            return Err(BELOW_COUNT);
        }
        let by_size = self.bytes.map(|bytes| bytes.div_ceil(ENTRY_MIN_BYTES));
        Ok([(count > 0).then_some(count), self.entries, by_size].into_iter().flatten().min().unwrap_or(0))
    }

    pub fn is_reached(self) -> bool {
        self.entries == Some(0) || self.bytes == Some(0)
    }

    /// Returns the COUNT for one stream, whose next entries have these sizes, and deducts those entries.
    /// The entry that reaches MAXSIZE is the last one. So a reply never lacks its first entry.
    pub fn take<I: Iterator<Item = u64>>(&mut self, count: u64, sizes: impl FnOnce() -> I) -> u64 {
        if self.entries.is_none() && self.bytes.is_none() {
            return count;
        }
        let mut taken = 0;
        for size in sizes().take(at_most(count)) {
            self.entries = self.entries.map(|entries| entries.saturating_sub(1));
            self.bytes = self.bytes.map(|bytes| bytes.saturating_sub(size));
            taken += 1;
            if self.is_reached() {
                break;
            }
        }
        taken.max(1)
    }
}

/// The bytes of an entry in a reply.
pub(super) fn entry_bytes(entry: &StreamEntry<'_>) -> u64 {
    let words: u64 = entry.words().map(|word| word.with_text(|text| bulk_bytes(text.len()))).sum();
    header_bytes(2) + bulk_bytes(entry.id.text().len()) + header_bytes(2 * entry.field_count()) + words
}

/// The bytes of a deleted entry in the history of a consumer.
pub(super) fn deleted_bytes(id: StreamId) -> u64 {
    header_bytes(2) + bulk_bytes(id.text().len()) + b"*-1\r\n".len() as u64
}

fn bulk_bytes(length: usize) -> u64 {
    header_bytes(length) + length as u64 + 2
}

fn header_bytes(number: usize) -> u64 {
    u64::from(number.checked_ilog10().unwrap_or(0)) + 4
}

fn positive(word: &[u8]) -> Option<u64> {
    u64::try_from(number::parse_i64(word)?).ok().filter(|number| *number > 0)
}
