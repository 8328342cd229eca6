//! The append-only file. A directory holds a snapshot, the commands since the snapshot, and a list of these files.
//!
//! ```text
//! appendonlydir/
//!   appendonly.aof.manifest         the list of files, see [`Manifest`]
//!   appendonly.aof.3.base.rdb       a snapshot (RDB), or commands
//!   appendonly.aof.7.incr.aof       the commands since the snapshot, see [`CommandReader`]
//! ```
//!
//! Source of the format: files written by Redis 7.0.

mod commands;
mod manifest;
mod place;

pub use commands::{CommandReader, MalformedCommand, fuzz_aof};
pub use manifest::{BaseForm, Manifest, ManifestError, ManifestFile};
