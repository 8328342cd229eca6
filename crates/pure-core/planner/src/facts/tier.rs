//! The facts that a node reports about its disk tier.

use crate::text::printable;
use shoal_protocol::info::{info_count, info_field};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tier {
    /// `disk-tier-size`. It is 0 while the cold values return to the memory.
    pub size_bytes: u64,
    pub values: u64,
    /// The size of the cold values in their plain form and on the disk, and the room for further ones.
    pub plain_bytes: u64,
    pub used_bytes: u64,
    pub free_bytes: u64,
    /// The memory of the values that could become cold.
    pub movable_bytes: u64,
    pub reads: u64,
    pub waiting_clients: u64,
    pub fault: Option<TierFault>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TierFault {
    /// Old values that a snapshot still needs fill the files.
    Held,
    /// A read or a write has not ended for several seconds.
    Stalled,
    /// A file cannot be created or written, with this error.
    Failing(String),
}

impl Tier {
    /// Returns `None` for a node whose tier is off and empty.
    pub fn read(info: &str) -> Option<Self> {
        let number = |name| info_count(info, name);
        let error = || printable(info_field(info, "disk_tier_error").unwrap_or_default());
        let fault = match info_field(info, "disk_tier_state")? {
            "off" => return None,
            "held" => Some(TierFault::Held),
            "stalled" => Some(TierFault::Stalled),
            "failing" => Some(TierFault::Failing(error())),
            _ => None,
        };
        Some(Self {
            size_bytes: number("disk_tier_size"),
            values: number("disk_tier_values"),
            plain_bytes: number("disk_tier_plain_bytes"),
            used_bytes: number("disk_tier_used_bytes"),
            free_bytes: number("disk_tier_free_bytes"),
            movable_bytes: number("disk_tier_movable_bytes"),
            reads: number("disk_tier_reads").saturating_add(number("disk_tier_blocking_reads")),
            waiting_clients: number("disk_tier_waiting_clients"),
            fault,
        })
    }

    pub fn has_working_disk(&self) -> bool {
        matches!(self.fault, None | Some(TierFault::Held))
    }

    /// The most bytes that it can hold.
    pub fn capacity_bytes(&self) -> u64 {
        self.used_bytes.saturating_add(self.free_bytes)
    }

    /// The data that are cold, or could become so.
    pub fn wanted_bytes(&self) -> u64 {
        self.used_bytes.saturating_add(self.movable_bytes.min(self.free_bytes))
    }

    /// Whether the file system has much less room than `disk-tier-size` allows.
    pub fn lacks_disk(&self) -> bool {
        self.capacity_bytes() < self.size_bytes / 4 * 3
    }
}
