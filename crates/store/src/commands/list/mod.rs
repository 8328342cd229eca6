//! List commands. `commands.json` lists them in the group `list`.

pub(super) mod blocking;
pub(super) mod edit;
pub(super) mod pop;
pub(super) mod push;
pub(super) mod read;
pub(super) mod relocate;

use crate::context::EncodingLimits;
use crate::types::list::{End, NewElement};
use crate::types::{Collection, List};
use shoal_protocol::{Arguments, ErrorReply, Reply, errors};

impl End {
    const fn push_event(self) -> &'static str {
        match self {
            Self::Head => "lpush",
            Self::Tail => "rpush",
        }
    }

    const fn pop_event(self) -> &'static str {
        match self {
            Self::Head => "lpop",
            Self::Tail => "rpop",
        }
    }

    const fn pop_command(self) -> &'static [u8] {
        match self {
            Self::Head => b"LPOP",
            Self::Tail => b"RPOP",
        }
    }

    const fn other(self) -> Self {
        match self {
            Self::Head => Self::Tail,
            Self::Tail => Self::Head,
        }
    }
}

/// The next word as `LEFT` or `RIGHT`.
fn take_end(arguments: &mut Arguments<'_>) -> Result<End, ErrorReply> {
    if arguments.take_keyword("RIGHT") {
        Ok(End::Tail)
    } else if arguments.take_keyword("LEFT") {
        Ok(End::Head)
    } else {
        Err(errors::SYNTAX)
    }
}

/// Reads the next word as an element. A long element can keep its shared block.
fn take_element<'q>(arguments: &mut Arguments<'q>) -> Result<NewElement<'q>, ErrorReply> {
    let (bytes, shared) = arguments.take_shared()?;
    Ok(NewElement { bytes, shared })
}

/// Reads the next word as an integer of at least `min`. `error` is the reply to anything else.
fn take_count(arguments: &mut Arguments<'_>, min: i64, error: &'static str) -> Result<usize, ErrorReply> {
    let number = arguments.take_i64().ok().filter(|number| *number >= min);
    number.map(|number| number as usize).ok_or(ErrorReply::new(error))
}

/// Converts `start` and `stop`, both inclusive, to the first index and the number of elements. Negative indexes count from
/// the end. `None` if the range is empty.
fn range_of(start: i64, stop: i64, length: usize) -> Option<(usize, usize)> {
    let length = length as i64;
    let from_front = |index: i64| if index < 0 { index.saturating_add(length) } else { index };
    let (start, stop) = (from_front(start).max(0), from_front(stop).min(length - 1));
    (start <= stop).then(|| (start as usize, (stop - start + 1) as usize))
}

/// Converts an index to a position. Negative indexes count from the end.
fn index_of(index: i64, length: usize) -> Option<usize> {
    let index = if index < 0 { index.checked_add(length as i64)? } else { index };
    usize::try_from(index).ok().filter(|index| *index < length)
}

/// Replies with `count` elements from an end, the outermost first.
fn reply_from_end(list: &List, end: End, count: usize, length: usize, reply: &mut Reply<'_>) {
    reply.array(count);
    let first = match end {
        End::Head => 0,
        End::Tail => length.saturating_sub(1),
    };
    list.visit_range(first, count, end.other(), |text| text.write_to(reply));
}

/// Returns a list to its compact encoding if it is small enough.
fn shrink(list: &mut List, limits: &EncodingLimits) {
    if !list.is_empty() {
        list.shrink(limits);
    }
}

#[cfg(test)]
mod tests;
