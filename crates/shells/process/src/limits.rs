//! The limit of open files, which `maxclients` must fit into.

use std::io;

use crate::log_line;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The number of files that the server itself needs for listeners, logs, data files and the bus.
pub const RESERVED_FILES: u64 = 32;
/// Further files for links between nodes, as far as they need no privileges.
const LINK_FILES: u64 = 4096;
/// The files of a small disk tier. It needs as many again for each doubling beyond [`SMALL_TIER_BYTES`], and
/// one more for each [`TIER_FILE_BYTES`]. `docs/development/disk-tier.md` has the sizes of its segments.
const TIER_FILES: u64 = 40;
const SMALL_TIER_BYTES: u64 = 128 << 20;
const TIER_FILE_BYTES: u64 = 2 << 30;
/// The step by which the requested limit is lowered until the operating system accepts it.
const STEP: u64 = 16;
/// The first attempt if the hard limit is unlimited. macOS has such a limit, but can refuse large values.
const FILES_MAX: u64 = 1 << 20;

/// The limit of open files is too low for a single client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooFewFiles;

/// Raises the limit of open files for `maxclients` clients and a disk tier of this size, and logs the result
/// as Redis does. Returns the number of clients that are possible.
///
/// # Errors
/// [`TooFewFiles`] if not even one client is possible.
pub fn raise_file_limit(maxclients: u32, tier_bytes: u64) -> Result<u32, TooFewFiles> {
    let reserved = RESERVED_FILES + files_of_tier(tier_bytes);
    let possible = raise_for_clients(maxclients, reserved)?;
    let (current, highest) = file_limits();
    raise(current, highest, highest.min(u64::from(possible) + reserved + LINK_FILES));
    Ok(possible)
}

fn files_of_tier(size_bytes: u64) -> u64 {
    let doublings = size_bytes.div_ceil(SMALL_TIER_BYTES).next_power_of_two().ilog2();
    if size_bytes == 0 { 0 } else { TIER_FILES * (1 + u64::from(doublings)) + size_bytes / TIER_FILE_BYTES }
}

fn raise_for_clients(maxclients: u32, reserved: u64) -> Result<u32, TooFewFiles> {
    let needed = u64::from(maxclients) + reserved;
    let (current, highest) = file_limits();
    if current >= needed {
        return Ok(maxclients);
    }
    let (best, error) = raise(current, highest, needed);
    if best >= needed {
        log_line!(
            Notice,
            "Increased maximum number of open files to {needed} (it was originally set to {current})."
        );
        return Ok(maxclients);
    }
    if best <= reserved {
        log_line!(
            Warning,
            "Your current 'ulimit -n' of {current} is not enough for the server to start. Please increase your open \
             file limit to at least {needed}. Exiting."
        );
        return Err(TooFewFiles);
    }
    let fitting = u32::try_from(best - reserved).unwrap_or(maxclients);
    log_line!(
        Warning,
        "You requested maxclients of {maxclients} requiring at least {needed} max file descriptors."
    );
    if let Some(error) = error {
        log_line!(Warning, "Server can't set maximum open files to {needed} because of OS error: {error}.");
    }
    log_line!(
        Warning,
        "Current maximum open files is {best}. maxclients has been reduced to {fitting} to compensate for low \
         ulimit. If you need higher maxclients increase 'ulimit -n'."
    );
    Ok(fitting)
}

/// Raises the limit of open files as far as this needs no privileges. Returns it.
pub fn raise_file_limit_to_highest() -> u64 {
    let (current, highest) = file_limits();
    raise(current, highest, highest).0
}

/// Returns the limits of open files: the current one, and the highest one that needs no privileges.
fn file_limits() -> (u64, u64) {
    let limits = getrlimit(Resource::Nofile);
    (limits.current.unwrap_or(u64::MAX), limits.maximum.unwrap_or(u64::MAX))
}

/// Sets the highest limit between `current` and `needed` that the operating system accepts.
/// Returns this limit and the last error.
fn raise(current: u64, highest: u64, needed: u64) -> (u64, Option<io::Error>) {
    let mut last_error = None;
    for wanted in attempts(current, highest, needed) {
        let maximum = (highest != u64::MAX).then(|| highest.max(wanted));
        match setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }) {
            Ok(()) => return (wanted, last_error),
            Err(error) => last_error = Some(error.into()),
        }
    }
    (current, last_error)
}

fn attempts(current: u64, highest: u64, needed: u64) -> impl Iterator<Item = u64> {
    let first = if highest == u64::MAX { needed.min(FILES_MAX) } else { needed };
    // Without privileges, the system refuses all values above the hard limit.
    // So the hard limit is the next attempt.
    let next = move |wanted: &u64| if *wanted > highest { Some(highest) } else { wanted.checked_sub(STEP) };
    std::iter::successors(Some(first), next).take_while(move |wanted| *wanted > current)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_in_force_is_enough_for_few_clients() {
        let (current, _) = file_limits();
        assert_eq!(raise_file_limit(10, 0), Ok(10));
        assert!(file_limits().0 >= current);
    }

    #[test]
    fn too_many_clients_are_reduced() {
        let clients = raise_file_limit(u32::MAX, 0).unwrap();
        let (current, _) = file_limits();
        assert!(clients < u32::MAX);
        assert!(u64::from(clients) + RESERVED_FILES <= current);
        assert_eq!(raise_file_limit(u32::MAX, 100 << 30), Ok(clients - 490));
    }

    #[test]
    fn the_attempts_end_also_without_a_hard_limit() {
        assert_eq!(Vec::from_iter(attempts(256, 300, 10_000)), [10_000, 300, 284, 268]);
        assert_eq!(attempts(256, u64::MAX, 10_032).next(), Some(10_032));
        assert_eq!(attempts(256, u64::MAX, u64::MAX).next(), Some(FILES_MAX));
    }
}
