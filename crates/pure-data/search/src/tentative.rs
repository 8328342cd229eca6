//! The indexes as a transaction across shards sees them before its commit.
//! Its changes go to a private copy of the index.

use crate::catalogue::Catalogue;
use crate::indexes::{Age, DatabaseIndexes};
use crate::live::{LiveIndex, SCAN_STAMP};
use crate::purge::check_ownership;
use crate::running::Run;
use crate::shard::Asked;
use shoal_formats::catalogue::Record;
use shoal_index::{Budget, Scope};
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Outcome, Reply, SlotSet};
use shoal_query::{Documents, Subject};
use shoal_state_machine::Now;
use shoal_store::database::Indexing;
use shoal_store::{Database, Entry, Keyspace};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The uncommitted changes of one database.
#[derive(Debug)]
pub struct Tentative<'a> {
    pub database: usize,
    pub now: Now,
    /// The slots that the transaction has locked here.
    pub slots: Arc<SlotSet>,
    pub records: &'a [Record],
    pub copies: &'a Database,
    /// The keys for which the copies count. They can be missing there.
    pub names: &'a BTreeSet<Vec<u8>>,
    /// Only the copies count.
    pub is_flushed: bool,
}

struct Values<'a>(&'a Tentative<'a>, &'a Database);

impl Tentative<'_> {
    pub fn catalogue(&self, keys: &Keyspace) -> Arc<Catalogue> {
        let mut catalogue = DatabaseIndexes::catalogue_of(self.ground(keys.database(self.database)));
        for record in self.records {
            Arc::make_mut(&mut catalogue).merge(record);
        }
        catalogue
    }

    /// Answers a question about an index of [`Self::catalogue`].
    ///
    /// # Errors
    /// The error of the query.
    pub fn answer(
        &self,
        keys: &mut Keyspace,
        subject: &Subject,
        asked: &Asked<'_>,
        reply: &mut Reply<'_>,
    ) -> Outcome {
        let goal = asked.goal(subject)?;
        let scope = Scope { now_ms: self.now.unix_ms(), slots: Some(self.slots.clone()), ..Scope::default() };
        self.with_index(keys, subject, self.is_flushed, |live, ground| {
            let condition = live.prepare(ground, self.now, goal.question().as_ref());
            Run::new(goal, scope, condition)?.finish_here(live.index(), &Values(self, ground), reply)
        })
    }

    /// Lists the keys that `FT.DROPINDEX … DD` must delete.
    ///
    /// # Errors
    /// The index can have documents that its user has not meant.
    pub fn list_documents(&self, keys: &mut Keyspace, subject: &Subject, reply: &mut Reply<'_>) -> Outcome {
        self.with_index(keys, subject, true, |live, ground| {
            check_ownership(live)?;
            _ = live.refresh_due(ground, self.now, &mut Budget::unlimited());
            let all = live.index().keys_from(0).map(|(_, key)| key);
            reply.bulks(Vec::from_iter(all.filter(|key| self.slots.contains(key_slot(key)))));
            Ok(())
        })
    }

    /// The keys on which the changes lie.
    fn ground<'a>(&'a self, shared: &'a Database) -> &'a Database {
        if self.is_flushed { self.copies } else { shared }
    }

    fn with_index(
        &self,
        keys: &mut Keyspace,
        Subject { name, definition, .. }: &Subject,
        completes_scan: bool,
        run: impl FnOnce(&mut LiveIndex, &Database) -> Outcome,
    ) -> Outcome {
        let changed = Vec::from_iter(self.names.iter().filter(|key| definition.covers(key)));
        let mut records =
            Vec::from_iter(self.records.iter().filter(|record| record.name.owner == *name).cloned());
        keys.with_indexes(self.database, |shared: &mut DatabaseIndexes, indexing, keys| {
            shared.catch_up(indexing, keys, self.now);
            let ground = self.ground(keys);
            let age = if self.is_flushed { Age::Old } else { Age::New };
            let indexes = if self.is_flushed {
                &mut DatabaseIndexes::default()
            } else if changed.is_empty() && records.is_empty() {
                shared
            } else {
                &mut shared.copy_for(name)
            };
            if !records.is_empty() {
                indexes.merge(&mut Indexing::default(), ground, &mut records, age, self.now);
            }
            let live = indexes.live_mut(name).expect("each definition has an index");
            if completes_scan {
                live.continue_scan(ground, self.now, &mut Budget::unlimited());
            }
            for key in changed {
                live.refresh(self.copies, key, self.now, SCAN_STAMP);
            }
            run(live, ground)
        })
    }
}

impl Documents for Values<'_> {
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&Entry)) {
        let keys = if self.0.names.contains(key) { self.0.copies } else { self.1 };
        if let Some(found) = keys.find(key) {
            keys.entry(found).with_plain(visit);
        }
    }
}
