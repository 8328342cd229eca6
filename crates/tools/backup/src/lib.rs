//! Backups with one moment for all shards, and their restore to a time.
//! `docs/development/backup.md` has the format and the reasons.
//!
//! ```text
//!  primaries ── PSYNC ─▶ save ─▶ snapshots, batches, catalogs (in a directory or in S3)
//!                                             │
//!                                             ▼
//!                                          restore ─▶ RDB files ─▶ the manager ─▶ any cluster
//! ```
//!
//! | modules | concern |
//! |---|---|
//! | `save`, `restore`, `recover`, `inspect`, `for_manager` | the commands |
//! | `periods`, `labels` | the times that a catalog can restore, and their names by the clocks |
//! | `flushes`, `losses` | the mistakes that have removed keys within these times |
//! | `succession`, `forks` | whether later timelines contain an earlier one, or have replaced it |
//! | `shortfalls`, `lost_keys` | the data that later timelines may lack, and the number of affected keys |
//! | `archive`, `batches`, `audit` | the objects of a storage location, and a check that none is missing |
//! | `catalog`, `object` | the stored format |
//! | `local_keys` | the settings of keys in the memory of a tool, which `shoal copy` uses too |
//! | `storage`, `source` | directories and S3; the source that each timeline belongs to |
//!
//! `shoal-source` finds and reads the primaries, and has the errors. Messages go to the operator of
//! `shoal-manager`.

mod archive;
mod audit;
mod batches;
mod bridges;
mod catalog;
mod flushes;
pub mod for_manager;
mod forks;
mod fuzzing;
mod importers;
pub mod inspect;
mod labels;
pub mod local_keys;
mod losses;
mod lost_keys;
mod object;
mod periods;
pub mod recover;
pub mod restore;
pub mod save;
mod shortfalls;
mod source;
mod storage;
mod succession;

pub use storage::{Storage, StorageOptions};

/// Passes any bytes to the readers of stored objects and of streams. It must not panic.
pub fn fuzz(bytes: &[u8]) {
    fuzzing::read_object(bytes);
    save::fuzz(bytes);
}
