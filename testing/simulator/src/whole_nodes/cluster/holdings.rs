//! Watches the memory of all nodes, and records when a node deletes a write that no other running node has.
//!
//! The end of a process is a fault, and not a deletion. So only two turns of one process are compared.

use super::Cluster;
use crate::whole_nodes::contents::{Writes, add_writes, length, writes_in_snapshot};
use crate::whole_nodes::keys::Key;
use shoal_store::{Entry, Keyspace, Layout};
use std::collections::BTreeMap;

pub(in crate::whole_nodes) struct Holdings {
    /// The deletions that no check has judged yet.
    pub deletions: Vec<Deletion>,
    slots: Vec<u16>,
    databases: usize,
    running: BTreeMap<usize, Holding>,
}

/// A node has removed the last copy of writes from its memory.
pub(in crate::whole_nodes) struct Deletion {
    pub node: usize,
    pub at_us: u64,
    pub writes: Writes,
    /// The writes that the files of all nodes had set aside at that moment.
    pub saved: Writes,
}

#[derive(Default)]
struct Holding {
    /// The length of each value. The writes are read again only if it changes.
    lengths: Vec<usize>,
    writes: Writes,
}

impl Holdings {
    pub fn new(shards: usize, databases: usize) -> Self {
        let mut slots = Vec::from_iter(Key::all(shards).iter().map(|key| key.slot));
        slots.dedup();
        Self { deletions: Vec::new(), slots, databases, running: BTreeMap::new() }
    }

    pub(super) fn end_process(&mut self, node: usize) {
        self.running.remove(&node);
    }

    /// Returns the writes whose last copy the node has deleted since its previous turn.
    fn see(&mut self, node: usize, keys: &Keyspace) -> Writes {
        let mut now = Holding::default();
        self.visit(keys, |entry| now.lengths.push(length(entry)));
        if self.running.get(&node).is_some_and(|before| before.lengths == now.lengths) {
            return Writes::new();
        }
        self.visit(keys, |entry| add_writes(entry, &mut now.writes));
        let mut deleted = self.running.insert(node, now).unwrap_or_default().writes;
        let own = &self.running[&node].writes;
        deleted.retain(|write| {
            !own.contains(write) && !self.running.values().any(|other| other.writes.contains(write))
        });
        deleted
    }

    /// Includes hidden keys. A visit of all slots would take most of the time of a run.
    fn visit(&self, keys: &Keyspace, mut visit: impl FnMut(&Entry)) {
        for database in keys.databases().take(self.databases) {
            if database.layout() == Layout::Single {
                database.for_each(&mut visit);
            } else {
                self.slots.iter().for_each(|slot| database.slot_entries(*slot, usize::MAX, &mut visit));
            }
        }
    }
}

impl Cluster {
    /// The writes in the files in which the present nodes have set data aside.
    pub fn saved_writes(&self) -> Writes {
        let files = self.nodes().flat_map(|node| &self.members[node].files.host.files);
        let saved = files.filter(|(name, _)| is_set_aside(name));
        saved.flat_map(|(_, file)| writes_in_snapshot(file).unwrap_or_default()).collect()
    }

    /// Must follow each turn of a node.
    pub(super) fn see_holding(&mut self, node: usize, keys: &Keyspace) {
        let Some(holdings) = &mut self.holdings else { return };
        let writes = holdings.see(node, keys);
        if writes.is_empty() {
            return;
        }
        self.record(|| format!("n{node} deletes the last copy in memory of {writes:?}"));
        let deletion = Deletion { node, at_us: self.network.now_us(), writes, saved: self.saved_writes() };
        if let Some(holdings) = &mut self.holdings {
            holdings.deletions.push(deletion);
        }
    }
}

/// A file counts only after it has got its final name.
fn is_set_aside(name: &str) -> bool {
    let has_dataset = name.ends_with(".before-sync") || name.contains(".before-sync.older");
    has_dataset || name.contains(".loss-") && name.ends_with(".rdb")
}
