//! The settings of the keys that a tool holds in its own memory, to replay commands or to compare values.

use shoal_store::{Hasher, StoreOptions};
use std::hash::{BuildHasher as _, RandomState};

/// The options with all types. The server that has accepted a string can have a higher limit than the
/// default.
pub fn options() -> StoreOptions {
    StoreOptions { max_string_bytes: u32::MAX as usize, ..shoal_commands::store_options() }
}

pub fn random_hasher() -> Hasher {
    Hasher::new(random_seed(), random_seed())
}

/// Each call returns another number.
pub fn random_seed() -> u64 {
    RandomState::new().hash_one(0)
}
