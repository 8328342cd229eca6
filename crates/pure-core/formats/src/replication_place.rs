//! The position in the replication stream that snapshots and append-only files state.

/// A position in the replication stream. The data in the file up to this point are those of the stream up to
/// this position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationPlace {
    pub id: [u8; 40],
    /// The offset of the last byte of the stream.
    pub offset: u64,
    /// The selected database of the stream.
    pub database: u64,
}
