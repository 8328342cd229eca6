//! Compares a file that was set aside with the data that have replaced it, and writes its key list.
//!
//! It works in short slices, while the node follows its primary. The change log adds the keys of the stream
//! to those that the primary had changed before its snapshot, so the evidence stays true meanwhile.

use super::list::{LossList, key_list_name};
use crate::base::{Base, Below};
use shoal_formats::crc64::crc64;
use shoal_loss::{Evidence, Finding, KeyListHead, KeyRecord, SavedKeys, Version};
use shoal_protocol::SlotSet;
use shoal_protocol::loss::{LastCopy, LossId};
use shoal_protocol::slot::key_slot;
use shoal_replication::{ChangedKeys, Permit, Start};
use shoal_store::table::Item as _;
use std::collections::BTreeSet;

/// The work of one slice, which takes about a millisecond.
const PIECE_BYTES: usize = 32 * 1024;
const SCANNED_KEYS: usize = 512;
/// The records are written when they have this size. Each write waits for the disk.
const BUFFER_BYTES: usize = 1024 * 1024;
/// The search for lost deletions remembers each saved key, in about 16 bytes. It is left out for more keys.
const REMEMBERED_KEYS_MAX: usize = 2_000_000;

/// The facts that a replica has when it decides to set its data aside.
#[derive(Debug)]
pub(crate) struct ComparisonPlan {
    pub head: KeyListHead,
    /// See [`Evidence`].
    pub lost_writes: Option<BTreeSet<Vec<u8>>>,
    pub later_writes: Option<ChangedKeys>,
    /// The file also has functions or search definitions, which are not compared.
    pub has_definitions: bool,
    /// The lost writes may include a flush that the user has meant to undo, so their deletions are conflicts.
    pub may_have_flush: bool,
}

#[derive(Debug)]
pub(super) struct Comparison {
    id: LossId,
    plan: ComparisonPlan,
    /// That of the record in the change log. A promotion or another snapshot replaces the record.
    start: Option<Start>,
    saved: SavedKeys,
    offset: u64,
    /// The digests of the saved keys' names. `None` if deletions cannot be found.
    remembered: Option<BTreeSet<u64>>,
    /// The database and the cursor of the search for deletions.
    cursor: (usize, u64),
    buffer: Vec<u8>,
    has_file: bool,
    keys: u64,
    slots: SlotSet,
}

impl Comparison {
    pub fn new(below: &mut Below<'_>, id: LossId, mut plan: ComparisonPlan) -> Self {
        let start = plan.later_writes.as_ref().map(ChangedKeys::start);
        below.changes_mut().set_changed_keys(plan.later_writes.take());
        // Without the lost writes, a key that the old data had evicted looks like one that a client has
        // deleted.
        let may_have_evicted = below.config().may_evict() && plan.lost_writes.is_none();
        let finds_deletions = start.is_some_and(|start| start != Start::Empty) && !may_have_evicted;
        Self {
            id,
            start,
            saved: SavedKeys::new(below.dataset().load_options(below.now).build),
            offset: 0,
            remembered: finds_deletions.then(BTreeSet::new),
            cursor: (0, 0),
            buffer: KeyListHead { is_compared: true, ..plan.head.clone() }.encode(),
            has_file: false,
            keys: 0,
            slots: SlotSet::empty(),
            plan,
        }
    }

    pub fn id(&self) -> LossId {
        self.id
    }

    /// Does one slice. Returns true at the end. After a failure, each key of the file counts as affected.
    pub fn step(&mut self, below: &mut Below<'_>, list: &mut LossList) -> bool {
        let Some(LastCopy::File(name)) = list.find(below, self.id).map(|loss| loss.last_copy) else {
            return true;
        };
        let result = self.try_step(below, list, &name);
        if let Err(reason) = &result {
            below.warn(&format!(
                "Cannot find the lost keys in the file {name}, so all of them count: {reason}"
            ));
        }
        result.unwrap_or(true)
    }

    /// Releases the record of changed keys, and an unfinished key list.
    pub fn end(self, below: &mut Below<'_>) {
        if below.is_replica() && self.later_writes(below).is_some() {
            below.changes_mut().set_changed_keys(None);
        }
        if self.has_file {
            let unfinished = self.unfinished_name(below);
            // No other file gets this name, so one that stays does no harm.
            let _ = below.host.configuration().remove_file(&unfinished);
        }
    }

    fn try_step(&mut self, below: &mut Below<'_>, list: &mut LossList, name: &str) -> Result<bool, String> {
        if !self.saved.is_done() {
            self.compare_piece(below, name)?;
        } else if !self.find_deletions(below) {
            self.finish(below, list, name)?;
            return Ok(true);
        }
        if self.buffer.len() >= BUFFER_BYTES {
            self.write_buffer(below)?;
        }
        Ok(false)
    }

    fn compare_piece(&mut self, below: &mut Below<'_>, name: &str) -> Result<(), String> {
        let mut piece = vec![0; PIECE_BYTES];
        let count = below.host.configuration().read_piece(name, self.offset, &mut piece)?;
        if count == 0 {
            return Err("it ends too early".to_owned());
        }
        self.offset += count as u64;
        self.saved.feed(&piece[..count.min(PIECE_BYTES)]);
        let now_ms = below.now.unix_ms();
        while let Some((database, entry)) = self.saved.next_key()? {
            let key = entry.key();
            let evidence = self.evidence(below);
            if !evidence.may_be_affected(key) {
                continue;
            }
            let lost = Version::of(&entry, now_ms);
            let finding = if self.plan.head.slots.contains(key_slot(key)) {
                evidence.judge(key, lost, present_version(below, database, key))
            } else {
                // The slot has moved to another shard. Only a lost write can make its keys differ.
                lost.and(evidence.lost_writes).map(|_| Finding::Conflict)
            };
            self.remembered.iter_mut().for_each(|names| _ = names.insert(name_digest(database, key)));
            self.remembered.take_if(|names| names.len() > REMEMBERED_KEYS_MAX);
            if let Some(finding) = finding {
                self.add(key_slot(key), &KeyRecord::Saved { database, key: key.to_vec(), finding });
            }
        }
        Ok(())
    }

    /// Looks at some present keys that the file lacks. Returns false if none are left.
    fn find_deletions(&mut self, below: &Below<'_>) -> bool {
        let (index, cursor) = self.cursor;
        let Some(remembered) = &self.remembered else { return false };
        if index >= below.keys().database_count() {
            return false;
        }
        let database = index as u64;
        let evidence = self.evidence(below);
        let mut deleted = Vec::new();
        let next = below.keys().database(index).scan(cursor, SCANNED_KEYS, |entry| {
            let key = entry.key();
            if evidence.may_be_affected(key)
                && !remembered.contains(&name_digest(database, key))
                && self.plan.head.slots.contains(key_slot(key))
                && let Some(present) = Version::of(entry, below.now.unix_ms())
                && let Some(finding) = evidence.judge(key, None, Some(present))
            {
                let is_conflict = finding == Finding::Conflict || self.plan.may_have_flush;
                deleted.push((key.to_vec(), (!is_conflict).then_some(present)));
            }
        });
        self.cursor = if next == 0 { (index + 1, 0) } else { (index, next) };
        for (key, outdated) in deleted {
            self.add(key_slot(&key), &KeyRecord::Deleted { database, key, outdated });
        }
        true
    }

    fn finish(&mut self, below: &mut Below<'_>, list: &mut LossList, name: &str) -> Result<(), String> {
        if self.keys == 0 && !self.plan.has_definitions {
            below.notice(&format!("The new data have all keys of the file {name}, so the file is deleted."));
            list.remove(below, self.id, Permit::duplicate());
            return Ok(());
        }
        KeyRecord::End.encode(&mut self.buffer);
        self.write_buffer(below)?;
        let unfinished = self.unfinished_name(below);
        let finished = key_list_name(below, self.id);
        below.host.configuration().rename(&unfinished, &finished)?;
        self.has_file = false;
        list.set_affected(below, self.id, self.keys, self.slots.iter().collect());
        if self.keys == 0 {
            below.notice(&format!(
                "The new data have all keys of the file {name}. It stays for its definitions."
            ));
            list.record_recovery(below, self.id, 0);
        } else {
            below.warn(&format!(
                "The number of keys that the loss {} has affected is {}.",
                self.id, self.keys
            ));
        }
        Ok(())
    }

    fn add(&mut self, slot: u16, record: &KeyRecord) {
        self.keys += 1;
        self.slots.insert(slot);
        record.encode(&mut self.buffer);
    }

    fn write_buffer(&mut self, below: &mut Below<'_>) -> Result<(), String> {
        let name = self.unfinished_name(below);
        let bytes = std::mem::take(&mut self.buffer);
        let files = below.host.configuration();
        if std::mem::replace(&mut self.has_file, true) {
            files.append(&name, &bytes)
        } else {
            files.write(&name, &bytes)
        }
    }

    fn evidence<'a>(&'a self, base: &'a Base) -> Evidence<'a> {
        Evidence { lost_writes: self.plan.lost_writes.as_ref(), later_writes: self.later_writes(base) }
    }

    fn later_writes<'a>(&self, base: &'a Base) -> Option<&'a ChangedKeys> {
        base.changes().changed_keys().filter(|changed| Some(changed.start()) == self.start)
    }

    fn unfinished_name(&self, base: &Base) -> String {
        format!("{}.new", key_list_name(base, self.id))
    }
}

fn present_version(below: &Below<'_>, database: u64, key: &[u8]) -> Option<Version> {
    let keys = below.keys().databases().nth(usize::try_from(database).ok()?)?;
    Version::of(&keys.entry(keys.find(key)?), below.now.unix_ms())
}

fn name_digest(database: u64, key: &[u8]) -> u64 {
    crc64(key) ^ database.rotate_right(16) ^ key.len() as u64
}
