//! The part of the stream that does not count for the output limits of a replica, because of its full
//! synchronisation.
//!
//! A replica of Redis 8 receives the stream beside the snapshot, and buffers it up to
//! `replica-full-sync-buffer-limit`. Only the rest counts at its primary. Shoal tolerates the same amount,
//! but the primary keeps these bytes. They are in the shared stream, so they exist once for all replicas,
//! belong to the budget beside `maxmemory`, and go to disk while memory is short.
//!
//! After the snapshot is loaded, the allowance shrinks with the lag.
//! So it ends when the replica has caught up.

use shoal_config::Config;

/// The stream of Redis also fills the buffers of two sockets.
/// Linux lets them grow to 4 MiB and 6 MiB by default.
pub(super) const SOCKET_BUFFERS_BYTES: u64 = 10 << 20;

/// The buffer that a replica of Redis 8 would have with these directives.
pub(super) fn own_buffer_bytes(config: &Config) -> u64 {
    if !config.repl_rdb_channel {
        return 0;
    }
    let limits = [
        config.replica_full_sync_buffer_limit_bytes,
        config.client_output_buffer_limit.replica.hard_bytes,
        config.available_memory_bytes,
    ];
    limits.into_iter().find(|bytes| *bytes > 0).unwrap_or(u64::MAX)
}

/// The allowance at the start of a synchronisation.
/// A replica that has announced no buffer gets that of the primary.
pub(super) fn allowance_bytes(config: &Config, announced_bytes: Option<u64>) -> u64 {
    let buffer_bytes = announced_bytes.unwrap_or_else(|| own_buffer_bytes(config));
    if buffer_bytes == 0 || !config.repl_rdb_channel {
        return 0;
    }
    buffer_bytes.saturating_add(SOCKET_BUFFERS_BYTES)
}
