//! What a configuration says about how long its keys last.

use crate::{Config, MaxmemoryPolicy};

impl Config {
    /// Whether the server writes files from which a restart loads its keys.
    pub fn has_persistence(&self) -> bool {
        self.appendonly || !self.save.0.is_empty()
    }

    pub fn may_evict(&self) -> bool {
        self.maxmemory_bytes > 0 && self.maxmemory_policy != MaxmemoryPolicy::NoEviction
    }

    /// Whether keys without an expiry can be evicted too.
    pub fn may_evict_any_key(&self) -> bool {
        self.may_evict() && self.maxmemory_policy.name().starts_with("allkeys-")
    }
}
