//! The options and limits with which the values of a file or payload are built.

use crate::context::StoreOptions;
use crate::family::Family;
use crate::hasher::Hasher;
use crate::types::EncodingLimits;
use crate::types::Settings;

/// A table is prepared for the declared number of elements, but at most for this many.
/// That takes about 40 KiB.
pub(super) const RESERVED_ELEMENTS_MAX: usize = 4096;

#[derive(Clone, Copy, Debug)]
pub struct BuildOptions {
    /// The limits at which collections change their encoding.
    pub limits: EncodingLimits,
    /// Small collections are searched for duplicate members.
    pub check_duplicates: bool,
    /// The hasher for the members of large collections.
    pub hasher: Hasher,
    pub families: &'static [&'static Family],
    /// Long lists and streams are compressed while they are built.
    pub compresses: bool,
}

impl BuildOptions {
    pub fn new(options: &StoreOptions, hasher: Hasher) -> Self {
        Self {
            limits: options.limits,
            check_duplicates: options.sanitize_payload,
            hasher,
            families: options.families,
            compresses: options.value_compression,
        }
    }

    /// The settings with which collections choose their encoding.
    pub(super) fn settings(&self) -> Settings<'_> {
        Settings { limits: &self.limits, hasher: self.hasher, keep_size: false }
    }
}
