//! The places of keys in a database.

use super::{Handle, Layout};
use crate::hasher::Hasher;
use crate::table::Position;
use shoal_protocol::slot::key_slot;

/// The hash and slot of a key, computed once for all steps of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HashedKey {
    pub(crate) hash: u64,
    pub(super) slot: u16,
}

impl HashedKey {
    #[inline]
    pub(crate) fn new(key: &[u8], layout: Layout, hasher: &Hasher) -> Self {
        let slot = if layout == Layout::PerSlot { key_slot(key) } else { 0 };
        Self { hash: hasher.hash(key), slot }
    }
}

/// The position of an entry in a database. It is valid until the database changes.
///
/// It has two words, even in an `Option`, so that functions return it in registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    hash: u64,
    /// Its label is the slot.
    position: Position,
}

impl Found {
    #[inline]
    pub(super) fn new(place: HashedKey, position: Position) -> Self {
        Self { hash: place.hash, position: position.with_label(place.slot) }
    }

    #[inline]
    pub(crate) fn slot(self) -> u16 {
        self.position.label()
    }

    pub(crate) fn handle(self) -> Handle {
        Handle::of(self.place())
    }

    #[inline]
    pub(super) fn place(self) -> HashedKey {
        HashedKey { hash: self.hash, slot: self.slot() }
    }

    #[inline]
    pub(super) fn position(self) -> Position {
        self.position
    }
}
