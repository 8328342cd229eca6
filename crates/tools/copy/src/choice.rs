//! The keys that the user has chosen.

use serde::{Deserialize, Serialize};
use shoal_protocol::glob::{self, Case};

/// The key in which a copy to Redis keeps its record. It is never copied or compared.
pub(crate) const STATE_KEY: &str = "shoal-copy:state";

/// A database, with the number that clients use for it, and a name.
pub(crate) type Key = (u64, Vec<u8>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// Only keys that match one of these patterns are chosen. An empty list chooses all keys.
    pub patterns: Vec<String>,
    /// The chosen databases. An empty list chooses all.
    pub databases: Vec<u64>,
}

impl Choice {
    pub(crate) fn is_everything(&self) -> bool {
        self.patterns.is_empty() && self.databases.is_empty()
    }

    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        let matches = |pattern: &String| glob::matches(pattern.as_bytes(), key, Case::Sensitive);
        key != STATE_KEY.as_bytes() && (self.patterns.is_empty() || self.patterns.iter().any(matches))
    }

    pub(crate) fn has_database(&self, database: u64) -> bool {
        self.databases.is_empty() || self.databases.contains(&database)
    }
}
