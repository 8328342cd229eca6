//! Removes the entries of deleted names, without letting an old copy bring them back.
//!
//! When all nodes have the same table, one of them adds a *mark* for each origin. A table with this mark has
//! seen all changes of that origin up to the mark's time. If it lacks such an entry, the entry was deleted.
//! So marks travel only together with all other entries that the receiver lacks.
//!
//! A mark has the form of a deleted directive, which earlier versions pass on.

use super::table::{Entry, Key, Kind, Table};
use crate::NodeId;
use std::collections::BTreeMap;

const MARK_PREFIX: &[u8] = b"reclaimed-";
/// Fewer deleted names stay. They also remove the users and libraries that a new node brings along.
const RECLAIMED_MIN: usize = 128;

pub(super) fn is_mark(key: &Key) -> bool {
    key.0 == Kind::Directive && key.1.starts_with(MARK_PREFIX)
}

fn is_deletion(key: &Key, entry: &Entry) -> bool {
    key.0 != Kind::Directive && entry.value.is_none()
}

impl Table {
    /// The marks that reclaim all deleted names, if there are enough. All `members` have this table.
    pub(super) fn marks(&self, members: impl Iterator<Item = NodeId>) -> Option<Self> {
        // The generation 0 belongs to names that a node keeps because of its files.
        let deleted =
            self.entries().iter().filter(|(key, entry)| is_deletion(key, entry) && entry.generation > 0);
        let generations = deleted.map(|(_, entry)| entry.generation);
        generations.clone().nth(RECLAIMED_MIN - 1)?;
        let generation = generations.fold(self.reclaimed_generation(), u64::max);
        let mut times = BTreeMap::new();
        for entry in self.entries().values() {
            let time_us = times.entry(entry.origin).or_insert(0);
            *time_us = entry.time_us.max(*time_us);
        }
        // The next change of a member is later than all entries. Former members give no such promise.
        let latest_us = times.values().copied().max()?;
        times.extend(members.map(|member| (member, latest_us)));
        let mark = |(origin, time_us)| (mark_of(origin), Entry { generation, time_us, origin, value: None });
        Some(times.into_iter().map(mark).collect())
    }

    /// Whether a mark says that this table has seen an entry.
    pub(super) fn has_seen(&self, key: &Key, entry: &Entry) -> bool {
        key.0 != Kind::Directive
            && self.entries().get(&mark_of(entry.origin)).is_some_and(|mark| entry.time_us <= mark.time_us)
    }

    /// The greatest generation of a reclaimed name.
    pub(super) fn reclaimed_generation(&self) -> u64 {
        let marks = self
            .entries()
            .range((Kind::Directive, MARK_PREFIX.to_vec())..)
            .take_while(|(key, _)| is_mark(key));
        marks.map(|(_, mark)| mark.generation).max().unwrap_or(0)
    }

    /// Removes the deleted names that the marks cover, and returns them.
    pub(super) fn remove_reclaimed(&mut self) -> Vec<Key> {
        let covered =
            self.entries().iter().filter(|(key, entry)| is_deletion(key, entry) && self.has_seen(key, entry));
        let keys: Vec<Key> = covered.map(|(key, _)| key.clone()).collect();
        keys.iter().for_each(|key| self.remove(key));
        keys
    }
}

fn mark_of(origin: NodeId) -> Key {
    (Kind::Directive, [MARK_PREFIX, origin.as_str().as_bytes()].concat())
}
