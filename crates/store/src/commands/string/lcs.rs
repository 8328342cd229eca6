//! LCS, which finds the longest common subsequence of two strings. It uses a table of all prefixes (Wagner and Fischer,
//! 1974).

use crate::context::KeyContext;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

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
    let (first, second) = (string_of(context, arguments.take()?), string_of(context, arguments.take()?));
    let (Some(first), Some(second)) = (first, second) else { return Err(NOT_STRINGS) };
    let options = Options::parse(&mut arguments)?;
    let table = Table::fill(&first, &second, context.options.max_string_bytes)?;
    let length = table.at(first.len(), second.len());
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

/// The length of the longest common subsequence for each pair of prefixes.
struct Table {
    cells: Vec<u32>,
    width: usize,
}

impl Table {
    fn fill(first: &[u8], second: &[u8], max_bytes: usize) -> Result<Self, ErrorReply> {
        let width = second.len() + 1;
        let count = (first.len() + 1).checked_mul(width).ok_or(NO_MEMORY)?;
        let bytes = count.checked_mul(size_of::<u32>()).ok_or(NO_MEMORY)?;
        if bytes > max_bytes {
            return Err(TABLE_TOO_LARGE);
        }
        let mut cells = Vec::new();
        cells.try_reserve_exact(count).map_err(|_| NO_MEMORY)?;
        cells.resize(count, 0);
        for (row, byte) in first.iter().enumerate() {
            let (above, current) = cells[row * width..].split_at_mut(width);
            // The first loop becomes vector instructions. Only the second one depends on the cell to the left.
            let current = &mut current[1..width];
            for (((cell, diagonal), up), other) in
                current.iter_mut().zip(&*above).zip(&above[1..]).zip(second)
            {
                *cell = (*up).max(diagonal + u32::from(byte == other));
            }
            let mut left = 0;
            for cell in current {
                left = left.max(*cell);
                *cell = left;
            }
        }
        Ok(Self { cells, width })
    }

    fn at(&self, first: usize, second: usize) -> u32 {
        self.cells[first * self.width + second]
    }

    /// The subsequence itself, and its matching ranges from the last to the first.
    fn walk_back(&self, first: &[u8], second: &[u8]) -> (Vec<u8>, Vec<Range>) {
        let mut common = Vec::new();
        let mut ranges = Vec::new();
        let mut open: Option<Range> = None;
        let (mut row, mut column) = (first.len(), second.len());
        while row > 0 && column > 0 {
            if first[row - 1] == second[column - 1] {
                common.push(first[row - 1]);
                row -= 1;
                column -= 1;
                // The previous step was always a match here, because any other step closes the range.
                let length = open.take().map_or(1, |range| range.length + 1);
                open = Some(Range { first: row, second: column, length });
            } else {
                if self.at(row - 1, column) > self.at(row, column - 1) {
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
