//! The texts of a lineage and of its changes. Both are in files, so `docs/development/lineage.md` describes
//! them as a format.
//!
//! ```text
//! complete=SLOTS [writable] [released=SLOTS] [move=FIRST:SLOTS …] [stream=ID:FIRST:LAST:AGE:SLOTS …]
//! shoal-lineage-1 whole LINEAGE | inherited LINEAGE | assigned OFFSET SLOTS | imported OFFSET SLOTS
//!               | departed OFFSET SLOTS | taken OFFSET SLOTS | released OFFSET SLOTS | writable
//! ```

use super::{ANCESTORS_MAX, Ancestor, Lineage, MOVES_MAX, Move};
use crate::id::ReplicationId;
use shoal_protocol::SlotRanges;
use std::fmt;

/// The beginning of each record.
pub const LINEAGE_PREFIX: &str = "shoal-lineage-1 ";
/// A longer text was not written by Shoal.
const WORDS_MAX: usize = ANCESTORS_MAX + MOVES_MAX + 16;

/// A change of the lineage. It is the argument of an ECHO, so that replicas and append-only files get it in
/// its order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LineageRecord {
    /// The lineage in the base of an append-only file that consists of commands.
    Whole(Lineage),
    /// The shard has got slots without their keys, after this offset. Their history begins here.
    Assigned { offset: u64, slots: SlotRanges },
    /// It has got slots from a migration. Their history is unknown until [`LineageRecord::Inherited`]
    /// follows.
    Imported { offset: u64, slots: SlotRanges },
    /// Slots have left the shard, or an abandoned migration has taken some of their keys.
    Departed { offset: u64, slots: SlotRanges },
    /// The shard deletes keys of foreign slots, and nothing shows that their new owner has them.
    Taken { offset: u64, slots: SlotRanges },
    /// Slots have left the shard, and their new owner or a file has their keys.
    /// So each member may delete these.
    Released { offset: u64, slots: SlotRanges },
    /// A client has written to this replica. Only its append-only file has this record.
    Writable,
    /// The history that the former owner of slots has handed over.
    Inherited(Lineage),
}

impl Lineage {
    /// Parses the text of [`fmt::Display`]. Unknown words are ignored.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let words = Vec::from_iter(str::from_utf8(text).ok()?.split(' ').take(WORDS_MAX + 1));
        if words.len() > WORDS_MAX {
            return None;
        }
        let mut lineage = Self::default();
        for word in words {
            match word.split_once('=').unwrap_or((word, "")) {
                ("complete", slots) => lineage.complete = parse_slots(slots)?,
                ("writable", _) => lineage.has_own_writes = true,
                ("released", slots) => lineage.released = parse_slots(slots)?,
                ("move", value) => {
                    let (first, slots) = value.split_once(':')?;
                    lineage.moves.push(Move { first: first.parse().ok()?, slots: parse_slots(slots)? });
                }
                ("stream", value) => lineage.add(parse_ancestor(value)?),
                _ => {}
            }
        }
        lineage.limit();
        Some(lineage)
    }
}

impl LineageRecord {
    /// Returns `None` if the bytes are not such a record.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let text = str::from_utf8(bytes.strip_prefix(LINEAGE_PREFIX.as_bytes())?).ok()?;
        let (kind, rest) = text.split_once(' ').unwrap_or((text, ""));
        let change = || {
            let (offset, slots) = rest.split_once(' ')?;
            Some((offset.parse().ok()?, parse_slots(slots)?))
        };
        match kind {
            "whole" => Lineage::parse(rest.as_bytes()).map(Self::Whole),
            "inherited" => Lineage::parse(rest.as_bytes()).map(Self::Inherited),
            "assigned" => change().map(|(offset, slots)| Self::Assigned { offset, slots }),
            "imported" => change().map(|(offset, slots)| Self::Imported { offset, slots }),
            "departed" => change().map(|(offset, slots)| Self::Departed { offset, slots }),
            "released" => change().map(|(offset, slots)| Self::Released { offset, slots }),
            "writable" => Some(Self::Writable),
            "taken" => change().map(|(offset, slots)| Self::Taken { offset, slots }),
            _ => None,
        }
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "complete={}", self.complete.with_commas())?;
        if self.has_own_writes {
            formatter.write_str(" writable")?;
        }
        if !self.released.is_empty() {
            write!(formatter, " released={}", self.released.with_commas())?;
        }
        for Move { first, slots } in &self.moves {
            write!(formatter, " move={first}:{}", slots.with_commas())?;
        }
        for Ancestor { id, first, last, age, slots } in &self.ancestors {
            write!(formatter, " stream={id}:{first}:{last}:{age}:{}", slots.with_commas())?;
        }
        Ok(())
    }
}

impl fmt::Display for LineageRecord {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(LINEAGE_PREFIX)?;
        match self {
            Self::Whole(lineage) => write!(formatter, "whole {lineage}"),
            Self::Inherited(lineage) => write!(formatter, "inherited {lineage}"),
            Self::Assigned { offset, slots } => {
                write!(formatter, "assigned {offset} {}", slots.with_commas())
            }
            Self::Departed { offset, slots } => {
                write!(formatter, "departed {offset} {}", slots.with_commas())
            }
            Self::Released { offset, slots } => {
                write!(formatter, "released {offset} {}", slots.with_commas())
            }
            Self::Writable => formatter.write_str("writable"),
            Self::Taken { offset, slots } => write!(formatter, "taken {offset} {}", slots.with_commas()),
            Self::Imported { offset, slots } => {
                write!(formatter, "imported {offset} {}", slots.with_commas())
            }
        }
    }
}

/// The fields are read from the right, because the ID of another program can have a colon.
fn parse_ancestor(text: &str) -> Option<Ancestor> {
    let mut fields = text.rsplitn(5, ':');
    let slots = parse_slots(fields.next()?)?;
    let age = fields.next()?.parse().ok()?;
    let last = fields.next()?.parse().ok()?;
    let first = fields.next()?.parse().ok()?;
    let id = ReplicationId::parse(fields.next()?.as_bytes())?;
    Some(Ancestor { id, first, last, age, slots })
}

fn parse_slots(text: &str) -> Option<SlotRanges> {
    SlotRanges::parse(text.as_bytes())
}
