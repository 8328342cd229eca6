//! The keys that a command uses without naming them: those with a label, and those that values link with each
//! other.

use super::Database;
use crate::entry::Value;
use shoal_protocol::Features;
use std::sync::Arc;

impl Database {
    /// The keys with this label, in order. They can be expired, or in hidden slots. The size hint is exact.
    pub fn labelled(&self, name: &[u8], value: &[u8]) -> impl ExactSizeIterator<Item = &Arc<[u8]>> + use<'_> {
        self.labels.keys(name, value).map(|keys| keys.iter()).unwrap_or_default()
    }

    /// The keys whose values have labels, once for each label. They can be expired.
    pub fn all_labelled(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        self.labels.all_keys()
    }

    /// The other keys that links connect with a key, also through further keys. They can be expired.
    pub fn linked_keys(&self, key: &[u8]) -> Vec<Vec<u8>> {
        let mut linked = self.direct_links(key);
        let mut visited = 0;
        while let Some(next) = linked.get(visited) {
            let mut further = self.direct_links(next);
            further.retain(|other| other != key && !linked.contains(other));
            linked.extend(further);
            visited += 1;
        }
        linked
    }

    /// The keys that a key names, if they name it too. In a cluster, they must have its slot.
    pub fn direct_links(&self, key: &[u8]) -> Vec<Vec<u8>> {
        let mut names = self.named_links(key);
        names.retain(|other| {
            self.hashed(other).slot == self.hashed(key).slot
                && self.named_links(other).iter().any(|back| back == key)
        });
        names
    }

    /// The keys that the value of a key names. They can be missing, or have other slots.
    pub fn named_links(&self, key: &[u8]) -> Vec<Vec<u8>> {
        if !self.features().has(Features::MODULES) {
            return Vec::new();
        }
        match self.find(key).map(|found| self.entry(found)).as_ref().map(|entry| entry.value()) {
            Some(Value::Module(module)) => module.value().linked_keys().into_iter().map(Vec::from).collect(),
            _ => Vec::new(),
        }
    }
}
