//! Broadcast mode: the prefixes of clients, and the keys with these prefixes that changed in this turn of the
//! event loop.

use shoal_server_core::Handle;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The maximum number of changed keys that wait for the end of the turn.
/// A key counts once for each of its prefixes. When the limit is reached, the messages are sent immediately.
pub(super) const WAITING_KEYS_MAX: usize = 10_000;

/// The keys that changed, each with its client if one client made all changes.
pub(super) type ChangedKeys = BTreeMap<Vec<u8>, Option<Handle>>;

/// All prefixes of the clients in broadcast mode.
#[derive(Debug, Default)]
pub(super) struct Broadcasts {
    clients: BTreeMap<Vec<u8>, BTreeSet<Handle>>,
    /// The changed keys that wait, by their prefixes.
    changed: BTreeMap<Vec<u8>, ChangedKeys>,
    waiting_count: usize,
}

impl Broadcasts {
    pub fn prefix_count(&self) -> usize {
        self.clients.len()
    }

    /// The number of changed keys that wait to be sent.
    pub fn waiting_count(&self) -> usize {
        self.waiting_count
    }

    /// Sends a client the changed keys with this prefix from now on.
    pub fn add(&mut self, prefix: &[u8], client: Handle) {
        self.clients.entry(prefix.to_vec()).or_default().insert(client);
    }

    /// No longer sends a client the changed keys with this prefix.
    pub fn remove(&mut self, prefix: &[u8], client: Handle) {
        let Some(clients) = self.clients.get_mut(prefix) else { return };
        clients.remove(&client);
        if clients.is_empty() {
            self.clients.remove(prefix);
            self.waiting_count -= self.changed.remove(prefix).map_or(0, |keys| keys.len());
        }
    }

    pub fn record(&mut self, key: &[u8], changed_by: Option<Handle>) {
        let mut end = Bound::Included(key);
        // The last prefix up to `end` is a prefix of the key, or it shares fewer bytes with the key than
        // `end` has. All others that match are shorter than that.
        while let Some((prefix, _)) = self.clients.range::<[u8], _>((Bound::Unbounded, end)).next_back() {
            let common = prefix.iter().zip(key).take_while(|(left, right)| left == right).count();
            if common < prefix.len() {
                end = Bound::Included(&key[..common]);
                continue;
            }
            let changed = self.changed.entry(prefix.clone()).or_default();
            let is_only_writer =
                changed_by.is_some() && changed.get(key).is_none_or(|earlier| *earlier == changed_by);
            let changed_by = if is_only_writer { changed_by } else { None };
            self.waiting_count += usize::from(changed.insert(key.to_vec(), changed_by).is_none());
            end = Bound::Excluded(&key[..common]);
        }
    }

    /// Removes the keys that wait to be sent. Returns them for each prefix, with its clients.
    pub fn take_changed(&mut self) -> Vec<(Vec<Handle>, ChangedKeys)> {
        self.waiting_count = 0;
        let clients = |prefix: &[u8]| self.clients.get(prefix).into_iter().flatten().copied().collect();
        let changed = std::mem::take(&mut self.changed);
        changed.into_iter().map(|(prefix, keys)| (clients(&prefix), keys)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_prefixes_of_a_key_are_found() {
        let mut broadcasts = Broadcasts::default();
        let prefixes = ["", "a", "ab", "abcd", "abd", "ac", "b", "user:", "user:1"];
        for (index, prefix) in prefixes.iter().enumerate() {
            broadcasts.add(prefix.as_bytes(), Handle(index as u32));
        }
        for key in ["", "a", "abc", "abcde", "abz", "ad", "b", "c", "user:0", "user:10", "use"] {
            broadcasts.record(key.as_bytes(), None);
            let expected: Vec<Vec<Handle>> = (0..)
                .zip(prefixes)
                .filter(|(_, prefix)| key.starts_with(prefix))
                .map(|(index, _)| vec![Handle(index)])
                .collect();
            assert_eq!(broadcasts.waiting_count(), expected.len());
            let found: Vec<Vec<Handle>> =
                broadcasts.take_changed().into_iter().map(|(clients, _)| clients).collect();
            assert_eq!(found, expected, "{key}");
        }
        broadcasts.record(b"user:", None);
        prefixes
            .iter()
            .zip(0..)
            .for_each(|(prefix, index)| broadcasts.remove(prefix.as_bytes(), Handle(index)));
        assert_eq!((broadcasts.prefix_count(), broadcasts.waiting_count()), (0, 0));
    }

    #[test]
    fn an_own_change_does_not_hide_that_of_another_client() {
        let mut broadcasts = Broadcasts::default();
        broadcasts.add(b"", Handle(1));
        for client in [2, 1, 1] {
            broadcasts.record(b"k", Some(Handle(client)));
        }
        assert_eq!(broadcasts.take_changed()[0].1[b"k".as_slice()], None);
    }
}
