//! Streams: a log of entries with ids, and the consumer groups of the log.
//!
//! ```text
//! Stream ─▶ Log ─▶ Tree ─▶ Node, Node, …      up to stream-node-max-entries entries each, see `node`
//!        ├▶ records of idempotent XADD, by producer
//!        └▶ groups by name ─▶ pending entries, consumers ─▶ their pending entries
//! ```
//!
//! The clones of a stream share nodes, producers, consumers and runs of pending entries.

mod group;
mod id_map;
mod idempotence;
mod log;
mod name_map;
mod node;
mod packing;
mod references;
mod seeker;
mod stored;
mod tree;

pub use group::{Consumer, ConsumerId, Group, Pending};
pub use idempotence::{Idempotence, ROUND_INTERVAL_MS, Window};
pub use log::{AppendError, Entries, Log, Trim, TrimTo};
pub use node::StreamEntry;
pub use references::{Deletion, References};
pub use seeker::Seeker;
pub use shoal_formats::stream_id::{IdText, StreamId};

use super::{Collection, collection_of, scaled};
use crate::digest::Digest;
use crate::mover::{Mover, Next};
use shoal_protocol::Features;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub struct Stream(Box<Parts>);

#[derive(Clone, Debug, Default)]
struct Parts {
    log: Log,
    groups: BTreeMap<Box<[u8]>, Group>,
    idempotence: Option<Box<Idempotence>>,
    /// The groups that may have pending entries without a consumer.
    /// It spares each change the search through all groups.
    giving_back: BTreeSet<Box<[u8]>>,
}

impl Stream {
    /// A stream of these entries, without groups.
    pub fn new(log: Log) -> Self {
        Self(Box::new(Parts { log, ..Parts::default() }))
    }

    pub fn log(&self) -> &Log {
        &self.0.log
    }

    /// The entries, to be changed.
    pub fn log_mut(&mut self) -> &mut Log {
        &mut self.0.log
    }

    /// The records of idempotent XADD. A stream has them from their first use on.
    pub fn idempotence(&self) -> Option<&Idempotence> {
        self.0.idempotence.as_deref()
    }

    pub fn idempotence_mut(&mut self) -> &mut Option<Box<Idempotence>> {
        &mut self.0.idempotence
    }

    /// Like [`Stream::log_and_group_mut`], for a change that may take entries from their consumers.
    pub fn log_and_group_to_give_back(&mut self, name: &[u8]) -> Option<(&Log, &mut Group)> {
        while self.0.giving_back.first().is_some_and(|first| **first != *name && !self.has_unowned(first)) {
            self.0.giving_back.pop_first();
        }
        if !self.0.giving_back.contains(name) && self.0.groups.contains_key(name) {
            self.0.giving_back.insert(name.into());
        }
        self.log_and_group_mut(name)
    }

    fn has_unowned(&self, group: &[u8]) -> bool {
        self.group(group).is_some_and(|group| group.unowned_len() > 0)
    }

    pub fn group_count(&self) -> usize {
        self.0.groups.len()
    }

    /// The groups in the order of their names.
    pub fn groups(&self) -> impl Iterator<Item = (&[u8], &Group)> {
        self.0.groups.iter().map(|(name, group)| (&**name, group))
    }

    pub fn group(&self, name: &[u8]) -> Option<&Group> {
        self.0.groups.get(name)
    }

    pub fn group_mut(&mut self, name: &[u8]) -> Option<&mut Group> {
        self.log_and_group_mut(name).map(|(_, group)| group)
    }

    /// The entries, and the group of this name to be changed.
    pub fn log_and_group_mut(&mut self, name: &[u8]) -> Option<(&Log, &mut Group)> {
        let group = self.0.groups.get_mut(name)?;
        Some((&self.0.log, group))
    }

    /// Adds a group. If the name exists already, returns false and keeps the old group.
    pub fn add_group(&mut self, name: &[u8], mut group: Group) -> bool {
        group.limit_entries_read(&self.0.log);
        if group.unowned_len() > 0 {
            self.0.giving_back.insert(name.into());
        }
        let is_new = !self.0.groups.contains_key(name);
        if is_new {
            self.0.groups.insert(name.into(), group);
        }
        is_new
    }

    /// Removes a group. Returns false if it does not exist.
    pub fn remove_group(&mut self, name: &[u8]) -> bool {
        self.0.giving_back.remove(name);
        self.0.groups.remove(name).is_some()
    }

    /// Lowers the counters of groups that claim to have read more entries than were ever added.
    pub fn limit_entries_read(&mut self) {
        let Parts { log, groups, .. } = &mut *self.0;
        groups.values_mut().for_each(|group| group.limit_entries_read(log));
    }

    /// The number of entries that the group has not read yet, if it is known.
    pub fn lag(&self, group: &Group) -> Option<i64> {
        let log = self.log();
        let read = match group.entries_read {
            _ if log.is_empty() => return Some(0),
            Some(read) if log.follows(group.last_id) => read,
            _ => log.entries_up_to(group.last_id)?,
        };
        Some((log.history().entries_added as i64).saturating_sub(read).max(0))
    }
}

impl Collection for Stream {
    collection_of!(Stream);

    fn len(&self) -> usize {
        self.log().len() as usize
    }

    fn encoding(&self) -> &'static str {
        "stream"
    }

    fn feature(&self) -> Features {
        let is_newest =
            self.0.idempotence.is_some() || self.0.giving_back.iter().any(|group| self.has_unowned(group));
        if is_newest { Features::REDIS_8_8 } else { Features::NONE }
    }

    fn size_bytes(&self, samples: usize) -> usize {
        let count = self.group_count().min(if samples == 0 { usize::MAX } else { samples });
        let groups = self
            .groups()
            .take(count)
            .map(|(name, group)| name.len() + size_of::<Group>() + group.size_bytes(samples));
        let records = self.idempotence().map_or(0, |records| records.size_bytes(samples));
        size_of::<Parts>()
            + records
            + self.log().size_bytes(samples)
            + scaled(groups.sum(), count, self.group_count())
    }

    fn mix_into(&self, digest: &mut Digest) {
        for entry in self.log().entries(StreamId::MIN, StreamId::MAX) {
            digest.mix(&entry.id.joined(b'.'));
            entry.words().for_each(|word| word.with_text(|text| digest.mix(text)));
        }
    }

    fn free_effort(&self) -> usize {
        // Estimate the other groups from the first one, so that this function stays fast.
        let pending = self.groups().next().map_or(0, |(_, group)| group.pending_len());
        let records = self.idempotence().map_or(0, Idempotence::record_count);
        self.log().node_count() + self.group_count() * (1 + pending) + records
    }

    /// The log is the first part. Each group is a further one.
    fn move_blocks(&mut self, part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        let Some(index) = part.checked_sub(1) else {
            mover.boxed(&mut self.0);
            return Next::or_part(self.0.log.move_blocks(at, mover));
        };
        self.0
            .groups
            .values_mut()
            .nth(index)
            .map_or(Next::End, |group| Next::or_part(group.move_blocks(at, mover)))
    }
}

#[cfg(test)]
mod tests;
