//! Keys with an expiry that were written by clients of a writable replica.
//! The primary will not delete these keys.

use std::collections::BTreeSet;

/// The maximum number of keys in [`OwnKeys`]. Further keys look expired after their time, but they stay in
/// memory until a client reads them.
const OWN_KEYS_MAX: usize = 1_000_000;

const OWN_KEYS_PER_STEP: usize = 256;

/// A database and a key.
type DatabaseKey = (usize, Vec<u8>);

#[derive(Debug, Default)]
pub(crate) struct OwnKeys {
    keys: BTreeSet<DatabaseKey>,
    /// The position at which the next step continues.
    next: DatabaseKey,
}

impl OwnKeys {
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn add(&mut self, database_key: &DatabaseKey) {
        if self.keys.len() < OWN_KEYS_MAX {
            self.keys.insert(database_key.clone());
        }
    }

    pub fn remove(&mut self, database_key: &DatabaseKey) {
        self.keys.remove(database_key);
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// The keys that the next step of expiry checks.
    pub fn next_step(&mut self) -> Vec<DatabaseKey> {
        let mut keys = self.keys.range(std::mem::take(&mut self.next)..).cloned();
        let step = keys.by_ref().take(OWN_KEYS_PER_STEP).collect();
        self.next = keys.next().unwrap_or_default();
        step
    }
}
