//! Finds the primaries of a source, and reads them as a replica would. `shoal backup` and `shoal copy` use
//! it. The pure crate `shoal-stream` decides when a reader starts, and what the commands of its stream mean.
//!
//! | modules | concern |
//! |---|---|
//! | `servers`, `view` | the survey of the primaries behind an address; the meaning of its replies |
//! | `election` | the wait for a failover that may replace a restarted primary |
//! | `fingerprint` | the identity of a source |
//! | `reader`, `tap` | the thread that reads a primary; its connection |
//! | `head`, `digests` | the part of a snapshot before its keys; the keys of each slot in it |
//! | `probe` | the state of a primary, from INFO and CLUSTER NODES |
//! | `slots` | the slots of a primary at one point of its stream |
//! | `error`, `scratch`, `time` | the errors of both tools; temporary files; times as users write them |

pub mod digests;
pub mod election;
mod error;
mod fingerprint;
pub mod head;
pub mod probe;
pub mod reader;
pub mod scratch;
pub mod servers;
pub mod slots;
pub mod tap;
pub mod time;
pub mod view;

pub use error::{Error, ErrorKind, Outcome};
pub use fingerprint::Fingerprint;

/// Formats a count with its noun, for example `1 key` or `2 keys`.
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
