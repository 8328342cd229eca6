//! The size of the stream that may wait for a replica during its full synchronisation, beyond the limits of
//! its output.
//!
//! A replica of Redis 8 buffers that much itself, so the directives of the replica decide the size. A replica
//! of Shoal leaves these bytes at its primary, and announces the size as a capability. Other servers and
//! older releases ignore it.

use shoal_protocol::number::parse_i64;

const PREFIX: &str = "shoal-sync-buffer=";

/// The size in bytes that a capability announces. `None` for another capability.
pub fn announced_sync_buffer(capability: &[u8]) -> Option<u64> {
    u64::try_from(parse_i64(capability.strip_prefix(PREFIX.as_bytes())?)?).ok()
}

pub(crate) fn sync_buffer_capability(bytes: u64) -> String {
    format!("{PREFIX}{}", bytes.min(i64::MAX.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_primary_reads_the_size_that_a_replica_announces() {
        for (bytes, expected) in [(0, 0), (1 << 28, 1 << 28), (u64::MAX, u64::MAX / 2)] {
            assert_eq!(announced_sync_buffer(sync_buffer_capability(bytes).as_bytes()), Some(expected));
        }
        for other in ["eof", "shoal-sync-buffer=", "shoal-sync-buffer=-1", "shoal-sync-buffer=1mb"] {
            assert_eq!(announced_sync_buffer(other.as_bytes()), None, "{other}");
        }
    }
}
