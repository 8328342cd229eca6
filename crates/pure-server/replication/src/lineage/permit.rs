//! The gate that each deletion of data passes. `docs/development/lineage.md` lists its callers.

use super::{Lineage, Proof};

/// The permission to clear or replace a dataset, the keys of a slot, or a timeline.
/// Each function that does so takes one.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Permit(Basis);

/// The reason why data may be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// Nothing would be deleted.
    Empty,
    /// Other data provably contain them.
    Contained,
    /// They are a copy, and the server with the original must pass this gate itself.
    Duplicate,
    /// A complete file has them.
    Saved,
    /// The user has given them up, with a command, an option or a directive.
    GivenUp,
}

impl Permit {
    /// Returns `None` unless `count`, the number of things that would be deleted, is 0.
    pub fn if_empty(count: usize) -> Option<Self> {
        (count == 0).then_some(Self(Basis::Empty))
    }

    pub fn contained(_proof: Proof) -> Self {
        Self(Basis::Contained)
    }

    /// The caller has a live link to the original: a replica to its primary, or an import to its source.
    pub fn duplicate() -> Self {
        Self(Basis::Duplicate)
    }

    /// The caller has seen that a file with the data is complete.
    pub fn saved() -> Self {
        Self(Basis::Saved)
    }

    /// `_by` names the command, option or directive with which the user has given the data up.
    pub fn given_up(_by: &'static str) -> Self {
        Self(Basis::GivenUp)
    }

    pub fn basis(&self) -> Basis {
        self.0
    }
}

impl Lineage {
    /// The permit for a slot whose keys a confirmed export or a file has. See [`Lineage::released`].
    pub fn permit_for_released(&self, slot: u16) -> Option<Permit> {
        self.released.contains(slot).then_some(Permit(Basis::Contained))
    }
}
