//! Vector sets: named vectors with attributes, and the search for similar ones.
//!
//! Replies, quantisation and the stored form are those of Redis 8.8. The stored vectors depend only on the
//! commands, so replicas have the same ones. Links can differ between processors, and are not a part of the
//! digest.

mod commands;
mod filter;
mod fuzz;
mod search;
mod set;
#[cfg(test)]
mod tests;

pub use fuzz::fuzz_vector_filter;

use shoal_store::family::Family;

pub static FAMILY: Family = Family { handlers: commands::HANDLERS, types: &[&set::TYPE], unnamed_keys: None };
