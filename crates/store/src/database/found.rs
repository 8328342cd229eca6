//! The places of keys in a database.

use crate::table::Position;
use std::num::NonZeroU64;

/// The hash and slot of a key, computed once for all steps of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HashedKey {
    pub(super) hash: u64,
    pub(super) slot: u16,
}

/// The position of an entry in a database. It is valid until the database changes.
///
/// It has two words, also in an `Option`, so that functions return it in registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    hash: u64,
    /// The position in the upper 48 bits, then the slot, then a set bit.
    bits: NonZeroU64,
}

impl Found {
    #[inline]
    pub(super) fn new(place: HashedKey, position: Position) -> Self {
        Self {
            hash: place.hash,
            bits: NonZeroU64::MIN | position.to_bits() << 16 | u64::from(place.slot) << 1,
        }
    }

    #[inline]
    pub(super) fn slot(self) -> u16 {
        self.bits.get() as u16 >> 1
    }

    #[inline]
    pub(super) fn place(self) -> HashedKey {
        HashedKey { hash: self.hash, slot: self.slot() }
    }

    #[inline]
    pub(super) fn position(self) -> Position {
        Position::from_bits(self.bits.get() >> 16)
    }
}
