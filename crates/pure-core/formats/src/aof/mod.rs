//! The append-only file. A directory holds a snapshot, the commands since the snapshot, and a list of these
//! files.
//!
//! ```text
//! appendonlydir/
//!   appendonly.aof.manifest         the list of files, see [`Manifest`]
//!   appendonly.aof.3.base.rdb       a snapshot (RDB), or commands
//!   appendonly.aof.7.incr.aof       the commands since the snapshot, see [`CommandReader`]
//! ```
//!
//! Source of the format: files written by Redis 7.0.

mod block;
mod commands;
mod manifest;
mod place;

pub use block::{BlockHead, Flaw, SECTOR_BYTES, is_start_synced};
pub use commands::{CommandReader, MalformedCommand, PREVIOUS_SIZE_PREFIX, ShortBlock, fuzz_aof};
pub use manifest::{BaseForm, Manifest, ManifestError, ManifestFile};
