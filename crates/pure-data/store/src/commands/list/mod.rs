//! List commands. `commands.json` lists them in the group `list`.

pub(super) mod blocking;
pub(super) mod edit;
pub(super) mod move_many;
pub(super) mod pop;
pub(super) mod push;
pub(super) mod read;
pub(super) mod relocate;

use crate::types::EncodingLimits;
use crate::types::list::{End, NewElement};
use crate::types::{Collection, List};
use shoal_protocol::{Arguments, ErrorReply, errors};

const ENDS: [(&str, End); 2] = [("LEFT", End::Head), ("RIGHT", End::Tail)];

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

    const fn push_command(self) -> &'static [u8] {
        match self {
            Self::Head => b"LPUSH",
            Self::Tail => b"RPUSH",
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
    arguments.take_choice(ENDS).ok_or(errors::SYNTAX)
}

/// Reads the next word as an element. A long element can keep its shared block.
fn take_element<'q>(arguments: &mut Arguments<'q>) -> Result<NewElement<'q>, ErrorReply> {
    let (bytes, shared) = arguments.take_shared()?;
    Ok(NewElement { bytes, shared })
}

/// Converts an index to a position. Negative indexes count from the end.
fn index_of(index: i64, length: usize) -> Option<usize> {
    let index = if index < 0 { index.checked_add(length as i64)? } else { index };
    usize::try_from(index).ok().filter(|index| *index < length)
}

/// Returns a list to its compact encoding if it is small enough.
fn shrink(list: &mut List, limits: &EncodingLimits) {
    if !list.is_empty() {
        list.shrink(limits);
    }
}

#[cfg(test)]
mod move_many_tests;
#[cfg(test)]
mod tests;
