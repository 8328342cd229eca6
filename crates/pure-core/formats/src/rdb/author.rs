//! Tells which program has written a snapshot. The commands that follow it come from the same program.
//! Also names the auxiliary fields of Shoal that tools read.

/// The Redis version in the header of Shoal's files. Clients and tools know it.
pub const HEADER_VERSION: &[u8] = b"7.2.4";
/// The auxiliary field with the lineage of the data.
pub const LINEAGE_AUX: &str = "shoal-lineage";
/// The auxiliary field with the open transactions across shards.
pub const SPANS_AUX: &str = "shoal-span";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Author {
    /// Shoal 0.4.0 or later, or an unknown program.
    #[default]
    Shoal,
    /// Shoal 0.3.0 or older. Valkey has the same header, but none of the commands for which that matters.
    Release0_3,
    Redis,
}

impl Author {
    /// `version` is the auxiliary field `redis-ver`. All snapshots since 0.4.0 have a lineage.
    pub fn of_snapshot(version: Option<&[u8]>, has_lineage: bool) -> Self {
        match version {
            Some(HEADER_VERSION) if !has_lineage => Self::Release0_3,
            Some(HEADER_VERSION) | None => Self::Shoal,
            Some(_) => Self::Redis,
        }
    }
}
