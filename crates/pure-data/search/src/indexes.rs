//! The indexes of one database. They always agree with its catalogue.

use crate::catalogue::Catalogue;
use crate::live::{LiveIndex, SCAN_STAMP};
use crate::room::Room;
use crate::routes::Routes;
use crate::scan::Position;
use shoal_formats::catalogue::{Kind, Record, Stored};
use shoal_index::{Budget, Exhausted, Index};
use shoal_protocol::number::parse_i64;
use shoal_query::Cursors;
use shoal_state_machine::{Monotonic, Now};
use shoal_store::account::Booking;
use shoal_store::database::{FrozenIndexes, Indexes, Indexing};
use shoal_store::table::Item;
use shoal_store::{Database, Layout, Removed};
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The time in which a client must flush all shards to drop their indexes.
const FLUSH_MS: u64 = 5000;
/// The copies of a piece of a graph on its way into a snapshot.
const SAVING_BYTES: usize = 256 << 10;
/// The upkeep that a command does at once. So a small database has a complete index even inside a
/// transaction.
pub(crate) const SLICE_NS: usize = 1_000_000;

#[derive(Debug, Default)]
pub struct DatabaseIndexes {
    catalogue: Arc<Catalogue>,
    live: BTreeMap<Vec<u8>, LiveIndex>,
    routes: Routes,
    cursors: Cursors,
    /// The versions that a flush has removed, and the time until which other shards cannot bring them back.
    flushed: BTreeMap<u64, Option<Monotonic>>,
    last_stamp: u64,
    /// Only the leading node learns about each use of a TEMPORARY index.
    /// So idle times begin again when it takes over.
    leads_since: Monotonic,
    /// The indexes whose scan, removals or graph may be unfinished. A slice visits no others.
    busy: BTreeSet<Vec<u8>>,
}

/// The origin of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Age {
    /// A client has just asked for them, so SKIPINITIALSCAN applies.
    New,
    Old,
}

#[derive(Debug)]
struct Frozen {
    catalogue: Arc<Catalogue>,
    /// The indexes with vectors.
    indexes: Vec<(Vec<u8>, Index)>,
    booking: Option<Arc<Booking>>,
}

impl DatabaseIndexes {
    pub fn of(database: &Database) -> Option<&Self> {
        (database.indexes()? as &dyn Any).downcast_ref()
    }

    pub fn catalogue_of(database: &Database) -> Arc<Catalogue> {
        Self::of(database).map(|own| own.catalogue.clone()).unwrap_or_default()
    }

    /// Deletions count too.
    pub fn has_records(&self) -> bool {
        self.catalogue.digest() != 0
    }

    pub fn cursors(&self) -> &Cursors {
        &self.cursors
    }

    /// The names of the TEMPORARY indexes with queries or changes since this time.
    pub fn temporaries_used_since(&self, since: Monotonic) -> impl Iterator<Item = &Vec<u8>> {
        self.iter().filter(move |(_, live)| live.is_temporary_and_used_since(since)).map(|(name, _)| name)
    }

    /// The names of the TEMPORARY indexes with queries since the last call.
    pub(crate) fn take_queried(&mut self) -> impl Iterator<Item = &Vec<u8>> {
        self.live.iter_mut().filter_map(|(name, live)| live.take_new_use().then_some(name))
    }

    pub(crate) fn overdue(&self, now: Now) -> impl Iterator<Item = &Vec<u8>> {
        self.iter().filter(move |(_, live)| live.is_overdue(now, self.leads_since)).map(|(name, _)| name)
    }

    /// A copy with only one index, which shares its pages.
    pub(crate) fn copy_for(&self, name: &[u8]) -> Self {
        let live = self.live.get(name).map(|live| (name.to_vec(), live.clone()));
        Self { catalogue: self.catalogue.clone(), live: live.into_iter().collect(), ..Self::default() }
    }

    pub(crate) fn has_work(&self) -> bool {
        !self.busy.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Vec<u8>, &LiveIndex)> {
        self.live.iter()
    }

    /// The index with this name or alias.
    pub(crate) fn live_mut(&mut self, name: &[u8]) -> Option<&mut LiveIndex> {
        self.live.get_mut(self.catalogue.resolve(name).ok()?)
    }

    pub(crate) fn was_just_flushed(&self, record: &Record) -> bool {
        self.flushed.contains_key(&record.version)
    }

    /// Applies records, and keeps only those in the list that were news.
    /// Returns the memory of dropped indexes.
    pub(crate) fn merge(
        &mut self,
        indexing: &mut Indexing,
        keys: &Database,
        records: &mut Vec<Record>,
        age: Age,
        now: Now,
    ) -> Removed {
        self.catch_up(indexing, keys, now);
        let catalogue = Arc::make_mut(&mut self.catalogue);
        records.retain(|record| catalogue.merge(record));
        if keys.layout() == Layout::Single {
            catalogue.keep_deletions(0);
        }
        let mut dropped = Vec::new();
        let mut budget = Budget::of_ns(SLICE_NS);
        for name in
            records.iter().filter(|record| record.name.kind == Kind::Index).map(|record| &record.name.owner)
        {
            let definition = catalogue.definition(name);
            let mut old_fields = self.live.get(name).map(|live| live.index().definition().fields.len());
            if self.live.get_mut(name).is_some_and(|live| !definition.is_some_and(|new| live.extend(new))) {
                dropped.extend(self.live.remove(name));
                self.cursors.drop_index(name);
                self.routes.remove(name);
                old_fields = None;
            }
            let Some(definition) = definition else { continue };
            self.routes.add(name, &definition.prefixes);
            let live = self
                .live
                .entry(name.clone())
                .or_insert_with(|| LiveIndex::new(definition.clone(), keys, now));
            let skips = if old_fields.is_some() {
                definition.skips_later_scan
            } else {
                definition.skips_initial_scan
            };
            if age == Age::Old || !skips {
                live.begin_scan(age, old_fields);
                live.continue_scan(keys, now, &mut budget);
                self.busy.insert(name.clone());
            }
        }
        for record in records.iter().filter(|record| record.name.kind == Kind::Synonym) {
            let since_us = record
                .words
                .iter()
                .flatten()
                .skip(1)
                .step_by(2)
                .filter_map(|since| parse_i64(since))
                .max()
                .unwrap_or(0)
                .unsigned_abs();
            // The time is that of another clock, and later changes must come after it.
            self.last_stamp = self.last_stamp.max(since_us);
            self.live.get_mut(&record.name.owner).into_iter().for_each(|live| live.see_synonym(since_us));
        }
        indexing.watch(self.routes.prefixes());
        as_garbage(dropped)
    }

    /// Indexes the keys that have changed.
    pub(crate) fn catch_up(&mut self, indexing: &mut Indexing, keys: &Database, now: Now) {
        self.catch_up_within(indexing, keys, now, SLICE_NS);
    }

    /// After this much work for removals, it only retires deleted keys.
    /// Each other change removes a retired document, so these cannot pile up.
    pub(crate) fn catch_up_within(
        &mut self,
        indexing: &mut Indexing,
        keys: &Database,
        now: Now,
        mut left_ns: usize,
    ) {
        for (key, is_written) in indexing.take_changes() {
            self.last_stamp = now.unix_us.max(self.last_stamp + 1);
            let exists = keys.find(&key).is_some();
            for name in self.routes.names_for(&key) {
                let Some(live) = self.live.get_mut(name).filter(|live| is_written || !live.has_skipped(&key))
                else {
                    continue;
                };
                let retires = !exists && left_ns == 0;
                if exists {
                    live.refresh(keys, &key, now, self.last_stamp);
                    live.remove_retired();
                } else if retires {
                    live.retire(&key, now);
                } else {
                    left_ns = left_ns.saturating_sub(live.refresh(keys, &key, now, self.last_stamp));
                }
                if (retires || live.index().has_work()) && !self.busy.contains(name) {
                    self.busy.insert(name.clone());
                }
            }
        }
    }

    /// Continues all scans. Returns the indexes whose builds now pause for lack of memory.
    pub(crate) fn scan(
        &mut self,
        keys: &Database,
        now: Now,
        room: Room,
        budget: &mut Budget<'_>,
    ) -> Vec<Vec<u8>> {
        if self.busy.is_empty() {
            return Vec::new();
        }
        let pauses = |name: &&Vec<u8>| self.live.get_mut(*name).is_some_and(|live| live.fit_into(room));
        let paused = self.busy.iter().filter(pauses).cloned().collect();
        _ = budget.spend(0).and_then(|()| self.continue_scans(keys, now, budget));
        paused
    }

    /// Frees the indexes from a snapshot that have turned out not to fit. Their new scans leave the reserve.
    pub(crate) fn free_reserve(&mut self, keys: &Database, now: Now) -> Removed {
        as_garbage(
            self.busy.iter().filter_map(|name| self.live.get_mut(name)?.free_reserve(keys, now)).collect(),
        )
    }

    /// Continues the work for which no query waits.
    pub(crate) fn work(&mut self, budget: &mut Budget<'_>) {
        self.busy.retain(|name| {
            self.live.get_mut(name).is_some_and(|live| {
                live.scan_position().is_some() || budget.spend(0).and_then(|()| live.work(budget)).is_err()
            })
        });
    }

    /// The most advanced scan ends first, while newer indexes gather at one position.
    /// But the smallest index gets each other millisecond, so that it need not wait for a large one.
    fn next_scan(&self, now: Now) -> Option<Position> {
        let busy = self.busy.iter().filter_map(|name| self.live.get(name));
        let scans = busy.filter_map(|live| Some((live.scan_position()?, live.index())));
        if now.monotonic.as_ms().is_multiple_of(2) {
            scans.map(|(position, _)| position).max()
        } else {
            scans.min_by_key(|(_, index)| index.len()).map(|(position, _)| position)
        }
    }

    fn continue_scans(
        &mut self,
        keys: &Database,
        now: Now,
        budget: &mut Budget<'_>,
    ) -> Result<(), Exhausted> {
        while let Some(position) = self.next_scan(now) {
            let takes_part = |live: &&mut LiveIndex| live.scan_position() == Some(position);
            let next = position.advance(keys, budget, |entry| {
                let update =
                    |name| Some(self.live.get_mut(name).filter(takes_part)?.update(entry, now, SCAN_STAMP));
                self.routes.names_for(entry.key()).filter_map(update).sum()
            });
            for name in &self.busy {
                self.live.get_mut(name).filter(takes_part).into_iter().for_each(|live| live.move_scan(next));
            }
            budget.spend(0)?;
        }
        Ok(())
    }

    pub(crate) fn tick(&mut self, now: Now, is_leading: bool) {
        if !is_leading {
            self.leads_since = now.monotonic;
        }
        self.busy.extend(self.live.iter().filter(|(_, live)| live.is_paused()).map(|(name, _)| name.clone()));
        self.cursors.expire(now.monotonic.as_ms());
        self.live
            .values_mut()
            .filter(|live| live.scan_position().is_some())
            .for_each(|live| live.keep_alive(now));
        for name in self.cursors.indexes() {
            self.live.get_mut(&name).into_iter().for_each(|live| live.keep_alive(now));
        }
        self.flushed.retain(|_, until| *until.get_or_insert(now.monotonic.plus_ms(FLUSH_MS)) > now.monotonic);
    }
}

impl Indexes for DatabaseIndexes {
    fn is_used(&self) -> bool {
        self.catalogue.live_len() > 0
    }

    fn clear(&mut self) -> Removed {
        self.flushed
            .extend(std::mem::take(&mut self.catalogue).records().map(|record| (record.version, None)));
        (self.cursors, self.routes) = Default::default();
        as_garbage(std::mem::take(&mut self.live).into_values().collect())
    }

    fn freeze(&self) -> Box<dyn FrozenIndexes> {
        let indexes = self
            .live
            .iter()
            .filter(|(_, live)| live.index().has_vectors())
            .map(|(name, live)| (name.clone(), live.index().clone()))
            .collect();
        Box::new(Frozen { catalogue: self.catalogue.clone(), indexes, booking: None })
    }
}

impl FrozenIndexes for Frozen {
    fn size_bytes(&self) -> usize {
        self.indexes.iter().map(|(_, index)| index.size_bytes()).sum()
    }

    fn hold(&mut self, booking: Arc<Booking>) {
        self.booking = Some(booking);
    }

    fn save(&self, write: &mut dyn FnMut(Stored)) {
        let _buffers = self.booking.as_ref().map(|booking| booking.account().book(SAVING_BYTES));
        self.catalogue.records().for_each(|record| write(Stored::Record(record.clone())));
        for (name, index) in &self.indexes {
            index.save_graphs(&mut |piece| {
                write(Stored::Graph { index: name.clone(), piece: piece.to_vec() });
            });
        }
    }
}

fn as_garbage(indexes: Vec<LiveIndex>) -> Removed {
    let sum = |measure: fn(&Index) -> usize| indexes.iter().map(|live| measure(live.index())).sum();
    let effort = sum(Index::len);
    let size_bytes = sum(Index::size_bytes);
    Removed::new(indexes, effort, size_bytes)
}
