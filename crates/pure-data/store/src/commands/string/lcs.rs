//! LCS, which finds the longest common subsequence of two strings. It uses a table of all prefixes with one
//! bit for each cell (Crochemore et al., "A fast and practical bit-vector algorithm for the longest common
//! subsequence problem", 2001).

use crate::context::KeyContext;
use crate::long_read::sets_aside;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

/// Filling this many cells of the table takes as long as the computation with one element.
const CELLS_PER_ELEMENT: usize = 2048;
/// The error for a key of another type. LCS has a different text from other commands.
const NOT_STRINGS: ErrorReply = ErrorReply::new("ERR The specified keys must contain string values");
const LENGTH_OR_INDEX: ErrorReply =
    ErrorReply::new("ERR If you want both the length and indexes, please just use IDX.");
const TABLE_TOO_LARGE: ErrorReply =
    ErrorReply::new("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len");
const NO_MEMORY: ErrorReply =
    ErrorReply::new("ERR Insufficient memory, failed allocating transient memory for LCS");

#[derive(Default)]
struct Options {
    length_only: bool,
    index: bool,
    with_match_length: bool,
    shortest_match: i64,
}

impl Options {
    fn parse(arguments: &mut Arguments<'_>) -> Result<Self, ErrorReply> {
        let mut options = Self::default();
        while !arguments.is_empty() {
            let Self { index, length_only, with_match_length, shortest_match } = &mut options;
            if arguments.take_option("MINMATCHLEN") {
                *shortest_match = arguments.take_i64()?.max(0);
            } else if !arguments.take_flag([
                ("IDX", index),
                ("LEN", length_only),
                ("WITHMATCHLEN", with_match_length),
            ]) {
                return Err(errors::SYNTAX);
            }
        }
        if options.length_only && options.index { Err(LENGTH_OR_INDEX) } else { Ok(options) }
    }
}

pub(crate) fn lcs(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    // Both keys are looked up, and their misses counted, before the types are checked.
    let keys = [arguments.take()?, arguments.take()?];
    let [first, second] = keys.map(|key| string_of(context, key));
    let first = first.ok_or(NOT_STRINGS)?;
    let second = second.ok_or(NOT_STRINGS)?;
    let options = Options::parse(&mut arguments)?;
    if sets_aside(context, first.len().saturating_mul(second.len()) / CELLS_PER_ELEMENT, keys) {
        return Ok(());
    }
    let table = Table::fill(&first, &second, context.options.max_string_bytes)?;
    let length = table.length();
    if options.length_only {
        context.reply.integer(i64::from(length));
        return Ok(());
    }
    let (common, ranges) = table.walk_back(&first, &second);
    if options.index {
        reply_ranges(context, &ranges, length, &options);
    } else {
        context.reply.bulk(&common);
    }
    Ok(())
}

/// The string of a key, or an empty string for a missing key. `None` for a key of another type.
fn string_of(context: &mut KeyContext<'_, '_>, key: &[u8]) -> Option<Vec<u8>> {
    match context.find_for_read(key) {
        Some(found) => Some(context.string(found).ok()?.text().to_vec()),
        None => Some(Vec::new()),
    }
}

/// A contiguous match. It has its start in each string and its length.
struct Range {
    first: usize,
    second: usize,
    length: usize,
}

fn reply_ranges(context: &mut KeyContext<'_, '_>, ranges: &[Range], length: u32, options: &Options) {
    context.reply.map(2);
    context.reply.bulk(b"matches");
    let long_enough = |range: &&Range| range.length as i64 >= options.shortest_match;
    context.reply.array(ranges.iter().filter(long_enough).count());
    for range in ranges.iter().filter(long_enough) {
        context.reply.array(2 + usize::from(options.with_match_length));
        for start in [range.first, range.second] {
            context.reply.array(2);
            context.reply.integer(start as i64);
            context.reply.integer((start + range.length - 1) as i64);
        }
        if options.with_match_length {
            context.reply.integer(range.length as i64);
        }
    }
    context.reply.field("len").integer(i64::from(length));
}

/// One row for each prefix of the first string, and one bit for each byte of the second.
/// The bit is zero if this byte makes the longest common subsequence longer.
struct Table {
    words: Vec<u64>,
    /// The number of words in a row.
    width: usize,
}

impl Table {
    fn fill(first: &[u8], second: &[u8], max_bytes: usize) -> Result<Self, ErrorReply> {
        // The limit is that of Redis, which has four bytes for each cell.
        let cells = (first.len() + 1).checked_mul(second.len() + 1);
        if cells.and_then(|cells| cells.checked_mul(size_of::<u32>())).ok_or(NO_MEMORY)? > max_bytes {
            return Err(TABLE_TOO_LARGE);
        }
        let width = second.len().div_ceil(64);
        let rows = |count: usize, word: u64| {
            let mut words = Vec::new();
            words.try_reserve_exact(count * width).map_err(|_| NO_MEMORY)?;
            words.resize(count * width, word);
            Ok::<_, ErrorReply>(words)
        };
        // Each byte of the first string has a row of its positions in the second.
        // All other bytes share row 0.
        let mut row_of = [0_u16; 256];
        let mut count = 0;
        for &byte in first {
            if row_of[usize::from(byte)] == 0 {
                count += 1;
                row_of[usize::from(byte)] = count;
            }
        }
        let start_of = |byte: u8| usize::from(row_of[usize::from(byte)]) * width;
        let mut positions = rows(usize::from(count) + 1, 0)?;
        let mut words = rows(first.len() + 1, u64::MAX)?;
        for (column, &byte) in second.iter().enumerate() {
            positions[start_of(byte) + column / 64] |= 1 << (column % 64);
        }
        for (row, &byte) in first.iter().enumerate() {
            let (above, current) = words[row * width..].split_at_mut(width);
            let mut carry = false;
            for ((word, &above), &equal) in current.iter_mut().zip(&*above).zip(&positions[start_of(byte)..])
            {
                let sum;
                (sum, carry) = above.carrying_add(above & equal, carry);
                *word = sum | above & !equal;
            }
        }
        Ok(Self { words, width })
    }

    /// The length of the longest common subsequence.
    fn length(&self) -> u32 {
        self.words[self.words.len() - self.width..].iter().map(|word| word.count_zeros()).sum()
    }

    fn grows_with(&self, row: usize, column: usize) -> bool {
        self.words[row * self.width + column / 64] & 1 << (column % 64) == 0
    }

    /// The subsequence itself, and its matching ranges from the last to the first.
    fn walk_back(&self, first: &[u8], second: &[u8]) -> (Vec<u8>, Vec<Range>) {
        let mut common = Vec::new();
        let mut ranges = Vec::new();
        let mut open: Option<Range> = None;
        let mut row = first.len();
        let mut column = second.len();
        while row > 0 && column > 0 {
            if first[row - 1] == second[column - 1] {
                common.push(first[row - 1]);
                row -= 1;
                column -= 1;
                // The previous step was always a match here, because any other step closes the range.
                let length = open.take().map_or(1, |range| range.length + 1);
                open = Some(Range { first: row, second: column, length });
            } else {
                if self.grows_with(row, column - 1) {
                    row -= 1;
                } else {
                    column -= 1;
                }
                ranges.extend(open.take());
            }
        }
        ranges.extend(open);
        common.reverse();
        (common, ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::Table;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn bits_are_the_steps_of_the_plain_table(
            first in prop::collection::vec(0u8..5, 0..40),
            second in prop::collection::vec(1u8..7, 0..200),
        ) {
            let table = Table::fill(&first, &second, usize::MAX).unwrap();
            let mut lengths = vec![0; second.len() + 1];
            for (row, byte) in first.iter().enumerate() {
                let above = lengths.clone();
                for (column, other) in second.iter().enumerate() {
                    let diagonal = above[column] + u32::from(byte == other);
                    lengths[column + 1] = diagonal.max(above[column + 1]).max(lengths[column]);
                    prop_assert_eq!(table.grows_with(row + 1, column), lengths[column + 1] > lengths[column]);
                }
            }
            prop_assert_eq!(table.length(), lengths[second.len()]);
        }
    }
}
