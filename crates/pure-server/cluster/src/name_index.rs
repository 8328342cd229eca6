//! An index from node names to keys. Gossip needs it, because a message in a large cluster names a hundred
//! nodes.
//!
//! The table contains hashes and keys, but no names. A search reads one place here, and then compares the
//! name in the node. The order of the entries has no effect, because no code iterates over the table.

use crate::NodeId;
use crate::view::NodeKey;
use hashbrown::HashTable;
use siphasher::sip::SipHasher13;

/// See the module's comment.
#[derive(Clone, Debug)]
pub(crate) struct NameIndex {
    keys: HashTable<(u64, NodeKey)>,
    /// The hasher has a secret key. Peers choose their names, and without the key they cannot choose names
    /// with equal hashes.
    hasher: SipHasher13,
}

impl NameIndex {
    pub(crate) fn new(secret: u64) -> Self {
        Self { keys: HashTable::new(), hasher: SipHasher13::new_with_keys(secret, 0) }
    }

    pub(crate) fn find(&self, name: &NodeId, is_named: impl Fn(NodeKey) -> bool) -> Option<NodeKey> {
        let hash = self.hash(name);
        self.keys.find(hash, |&(other, key)| other == hash && is_named(key)).map(|&(_, key)| key)
    }

    /// Adds a key under a name. Replaces an existing key of this name.
    pub(crate) fn insert(&mut self, name: &NodeId, key: NodeKey, is_named: impl Fn(NodeKey) -> bool) {
        let hash = self.hash(name);
        match self.keys.find_mut(hash, |&(other, key)| other == hash && is_named(key)) {
            Some(entry) => entry.1 = key,
            None => drop(self.keys.insert_unique(hash, (hash, key), |&(hash, _)| hash)),
        }
    }

    pub(crate) fn remove(&mut self, name: &NodeId, is_named: impl Fn(NodeKey) -> bool) {
        let hash = self.hash(name);
        if let Ok(entry) = self.keys.find_entry(hash, |&(other, key)| other == hash && is_named(key)) {
            entry.remove();
        }
    }

    fn hash(&self, name: &NodeId) -> u64 {
        self.hasher.hash(name.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_state_machine::Rng;
    use std::collections::BTreeMap;

    /// The index finds the same keys as a map, after any sequence of insertions and removals.
    #[test]
    fn finds_what_a_map_finds() {
        let mut rng = Rng::new(3);
        let names: Vec<NodeId> = (0..300).map(|_| NodeId::random(&mut rng)).collect();
        let mut index = NameIndex::new(rng.next_u64());
        let mut map: BTreeMap<NodeId, NodeKey> = BTreeMap::new();
        let mut names_by_key: Vec<NodeId> = Vec::new();
        for _ in 0..20_000 {
            let name = *rng.choose(&names).unwrap();
            let is_named = |key: NodeKey| names_by_key[key.0 as usize] == name;
            assert_eq!(index.find(&name, is_named), map.get(&name).copied());
            if rng.chance(1, 2) {
                let key = NodeKey(names_by_key.len() as u32);
                index.insert(&name, key, is_named);
                map.insert(name, key);
                names_by_key.push(name);
            } else {
                index.remove(&name, is_named);
                map.remove(&name);
            }
            assert_eq!(index.keys.len(), map.len());
        }
    }
}
