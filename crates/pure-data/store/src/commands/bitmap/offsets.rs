//! BITRANGEINTARRAY, which lists the offsets of set or clear bits.
//! Source of the rules: the documentation of Redis 8.12.

use super::bits::Bits;
use super::count::Unit;
use super::range::BitRange;
use crate::commands::reply_empty;
use crate::context::KeyContext;
use crate::long_read::read_value_in_steps;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

/// The size of the highest offset in a reply.
const OFFSET_MAX_BYTES: u64 = 15;
const NEGATIVE_LIMIT: ErrorReply = ErrorReply::new("ERR LIMIT can't be negative");

struct Query {
    start: i64,
    end: i64,
    unit: Unit,
    limit: u64,
    /// The value of the listed bits.
    wanted: bool,
}

impl Query {
    fn parse(mut arguments: Arguments<'_>) -> Result<Self, ErrorReply> {
        let start = arguments.take_i64()?;
        let end = arguments.take_i64()?;
        let mut query = Self { start, end, unit: Unit::Byte, limit: u64::MAX, wanted: true };
        while !arguments.is_empty() {
            if arguments.take_option("LIMIT") {
                query.limit = u64::try_from(arguments.take_i64()?).map_err(|_| NEGATIVE_LIMIT)?;
            } else if arguments.take_keyword("ZEROS") {
                query.wanted = false;
            } else {
                query.unit = arguments.take_choice(Unit::NAMES).ok_or(errors::SYNTAX)?;
            }
        }
        Ok(query)
    }

    /// The range that has the offsets of the reply, and their number.
    fn page(&self, bits: Bits<'_>) -> Option<(BitRange, u64)> {
        let range = self.unit.counted_range(self.start, self.end, bits.length_bytes())?;
        let count_in = |range: BitRange| {
            let ones = bits.count(range);
            if self.wanted { ones } else { range.last - range.first + 1 - ones }
        };
        if self.limit == 0 {
            return None;
        }
        let last = self.last_of_limit(range, count_in).unwrap_or(range.last);
        // With bytes as the unit, the next page can begin at the next byte.
        let last = if matches!(self.unit, Unit::Byte) { last | 7 } else { last };
        let range = BitRange { last, ..range };
        Some((range, count_in(range)))
    }

    /// The offset at which the limit is reached. It counts pieces that double, and then halves the last one,
    /// so the time depends on the range of the page, and not on that of the query.
    fn last_of_limit(&self, range: BitRange, count_in: impl Fn(BitRange) -> u64) -> Option<u64> {
        let mut left = self.limit;
        let mut piece = BitRange { first: range.first, last: range.first };
        if left > range.last - range.first {
            return None;
        }
        loop {
            let count = count_in(piece);
            if count >= left {
                break;
            }
            if piece.last == range.last {
                return None;
            }
            left -= count;
            let length = 2 * (piece.last - piece.first + 1);
            piece = BitRange { first: piece.last + 1, last: range.last.min(piece.last + length) };
        }
        while piece.first < piece.last {
            let half = BitRange { last: piece.first.midpoint(piece.last), ..piece };
            let count = count_in(half);
            if count >= left {
                piece = half;
            } else {
                left -= count;
                piece.first = half.last + 1;
            }
        }
        Some(piece.last)
    }
}

pub(crate) fn bitrangeintarray(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let query = Query::parse(arguments)?;
    let Some(found) = context.find_for_read(key) else { return reply_empty(context) };
    let Some((mut range, count)) = Bits::of_key(context, found, |bits| query.page(bits))? else {
        return reply_empty(context);
    };
    context.reply.array(count as usize);
    // Unlike other long reads, this reply can be far larger than its value. So it must meet its limit here.
    let slice_bytes = context.access.slice_bytes;
    let reply_bytes = count.saturating_mul(OFFSET_MAX_BYTES);
    if context.access.deny_blocking || reply_bytes > context.access.reply_room.bytes as u64 {
        context.access.slice_bytes = 0;
    }
    read_value_in_steps(context, found, move |value, slice| {
        let mut has_ended = true;
        let visited = Bits::of(value, |bits| {
            bits.visit(query.wanted, range, |offset| {
                slice.reply.integer(offset as i64);
                range.first = offset + 1;
                has_ended = slice.has_room();
                has_ended
            });
        });
        debug_assert!(visited.is_ok(), "the type was checked");
        has_ended
    });
    context.access.slice_bytes = slice_bytes;
    Ok(())
}
