//! The targets of earlier MIGRATE commands.

use std::collections::BTreeMap;

/// The maximum number of targets whose selected database the node remembers.
/// The shell keeps the same number of connections.
pub const TARGETS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Targets {
    /// The selected database on the connection to each target.
    databases: BTreeMap<String, i64>,
    /// The RDB version that a target has accepted, if it is not the usual one.
    rdb_versions: BTreeMap<String, u16>,
}

impl Targets {
    pub fn is_selected(&self, name: &str, database: i64) -> bool {
        self.databases.get(name) == Some(&database)
    }

    /// Records that the selected database of a connection is unknown.
    pub fn unselect(&mut self, name: &str) {
        self.databases.remove(name);
    }

    pub fn rdb_version(&self, name: &str) -> Option<u16> {
        self.rdb_versions.get(name).copied()
    }

    pub fn select(&mut self, name: &str, database: i64) {
        if self.databases.len() >= TARGETS_MAX {
            // A superfluous SELECT is harmless.
            self.databases.clear();
        }
        self.databases.insert(name.to_owned(), database);
    }

    pub fn accept(&mut self, name: String, rdb_version: u16) {
        if self.rdb_versions.len() >= TARGETS_MAX {
            self.rdb_versions.clear();
        }
        self.rdb_versions.insert(name, rdb_version);
    }
}
