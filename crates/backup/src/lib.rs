//! Backups with one moment for all shards, and their restore to a time. `docs/development/backup.md` has the format and the
//! reasons.
//!
//! ```text
//!  primaries ── PSYNC ─▶ save ─▶ snapshots, batches, catalogs ─▶ restore ─▶ RDB files ─▶ the manager ─▶ any cluster
//!                                   (a directory or S3)
//! ```
//!
//! | modules | concern |
//! |---|---|
//! | `save`, `restore`, `inspect`, `for_manager` | the commands |
//! | `periods`, `labels`, `flushes`, `losses` | the times that a catalog can restore, their names by the clocks, and mistakes in them |
//! | `succession`, `rehearsal` | whether later timelines provably contain an earlier one; these decisions for the simulator |
//! | `archive`, `batches`, `audit` | the objects of a target, and a check that none is missing |
//! | `tap` | a connection that reads a primary |
//! | `catalog`, `object`, `slots` | the stored format |
//! | `target`, `scratch`, `servers`, `source`, `time` | directories and S3; temporary files; the primaries behind an address, and their identity; times as users write them |
//!
//! Messages go to the operator of `shoal-manager`.

mod archive;
mod audit;
mod batches;
mod bridges;
mod catalog;
mod error;
mod flushes;
pub mod for_manager;
pub mod inspect;
mod labels;
mod losses;
mod object;
mod periods;
#[cfg(feature = "testing")]
pub mod rehearsal;
pub mod restore;
pub mod save;
pub mod scratch;
pub mod servers;
pub mod slots;
mod source;
mod succession;
pub mod tap;
mod target;
pub mod time;

pub use error::{Error, ErrorKind, Outcome};
pub use source::Fingerprint;
pub use target::{Target, TargetOptions, temporary_directory};

/// Passes any bytes to the readers of stored objects and of streams. It must not panic.
pub fn fuzz(bytes: &[u8]) {
    catalog::fuzz(bytes);
    save::fuzz(bytes);
}

/// Such as `1 key` or `2 keys`.
pub fn count_text(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A size with a unit that suits it.
pub fn size_text(bytes: u64) -> String {
    let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let unit = units.into_iter().find(|&(_, size)| bytes >= size);
    unit.map_or(format!("{bytes} bytes"), |(name, size)| format!("{:.1} {name}", bytes as f64 / size as f64))
}

/// Starts a thread that ends by itself.
///
/// # Errors
/// The system has no room for it.
pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Outcome {
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(work);
    spawned.map(drop).map_err(|error| ErrorKind::Local.error(format!("Cannot start a thread: {error}")))
}
