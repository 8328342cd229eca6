//! The move of a slot with CLUSTER SETSLOT and MIGRATE, as a primary describes it to its possible successors.

use crate::NodeId;
use shoal_protocol::slot::SLOT_COUNT;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyMove {
    pub slot: u16,
    pub side: MoveSide,
    /// The primary at the other side.
    pub other: NodeId,
}

/// The numbers are the signs in texts and on the bus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum MoveSide {
    Migrating = b'>',
    Importing = b'<',
    /// An operator has given the slot to the importing node, but not all nodes of both shards know that.
    Taken = b'=',
}

impl KeyMove {
    pub fn new(slot: u16, sign: u8, other: NodeId) -> Option<Self> {
        let sides = [MoveSide::Migrating, MoveSide::Importing, MoveSide::Taken];
        let side = sides.into_iter().find(|&side| side as u8 == sign)?;
        (slot < SLOT_COUNT).then_some(Self { slot, side, other })
    }

    /// Parses the text of [`fmt::Display`].
    pub fn parse(word: &str) -> Option<Self> {
        let (slot, rest) = word.split_at(word.find(|letter: char| !letter.is_ascii_digit())?);
        let (&sign, other) = rest.as_bytes().split_first()?;
        Self::new(slot.parse().ok()?, sign, NodeId::parse(other)?)
    }
}

impl fmt::Display for KeyMove {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}{}", self.slot, char::from(self.side as u8), self.other)
    }
}
