//! Finds the keys that a loss of data has affected, and brings them back.
//! `docs/development/lineage.md` has the design.
//!
//! ```text
//!  the last copy ─▶ SavedKeys ─▶ Evidence::judge ─▶ key list ─▶ Recovery ─▶ the present primaries
//!                                     ▲
//!                     the first data after the loss
//! ```
//!
//! A node makes the key list when it records a loss. For a backup, the recovery makes it from two snapshots.

mod evidence;
mod from_node;
mod from_snapshots;
mod key_list;
mod recovery;
mod saved_keys;
#[cfg(test)]
mod tests;
mod uncompared;

pub use evidence::{Evidence, Finding, Version};
pub use from_node::{Keeper, Part, head_at_node, recover_from_node};
pub use from_snapshots::{LaterSnapshot, Snapshot, recover_from_snapshots};
pub use key_list::{KeyListHead, KeyRecord, fuzz_key_list};
pub use recovery::{Conflicts, Fate, KeyRequest, Options, Primaries, Progress, Recovery, Tally};
pub use saved_keys::SavedKeys;
