//! Finds the indexes of a key. The time does not grow with the number of other indexes.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(crate) struct Routes {
    /// The names of the indexes for each prefix.
    names: BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>>,
    /// The lengths that prefixes have, or had.
    lengths: BTreeSet<usize>,
}

impl Routes {
    pub fn add(&mut self, name: &[u8], prefixes: &[Vec<u8>]) {
        // An index must not get a key twice.
        let mut shortest = Vec::from_iter(prefixes);
        shortest.sort_unstable();
        shortest.dedup_by(|longer, shorter| longer.starts_with(shorter));
        for prefix in shortest {
            self.lengths.insert(prefix.len());
            self.names.entry(prefix.clone()).or_default().insert(name.to_vec());
        }
    }

    pub fn remove(&mut self, name: &[u8]) {
        self.names.retain(|_, names| !(names.remove(name) && names.is_empty()));
    }

    pub fn prefixes(&self) -> Vec<Vec<u8>> {
        self.names.keys().cloned().collect()
    }

    pub fn names_for<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Vec<u8>> {
        self.lengths.range(..=key.len()).filter_map(|length| self.names.get(&key[..*length])).flatten()
    }
}
