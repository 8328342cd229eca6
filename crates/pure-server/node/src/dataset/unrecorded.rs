//! All operations on the keys that `Base::record` does not see. Every other change goes through a
//! `KeyContext`.

use super::{Dataset, OwnKeys, Workspace};
use shoal_protocol::request::UpcomingWords;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, CommandId, Request, SlotRanges, keys};
use shoal_replication::Permit;
use shoal_spanning::Participant;
use shoal_spanning::plans::reads_other_keys;
use shoal_state_machine::{Now, Rng};
use shoal_store::Value;
use shoal_store::batch::Batch;
use shoal_store::compression::Compression;
use shoal_store::defragmentation::{KeyCounts, Pass};
use shoal_store::eviction::{EvictionContext, EvictionPolicy, EvictionPool, Victim};
use shoal_store::excerpt::Excerpt;
use shoal_store::mover::Mover;
use shoal_store::populate::{Populate, populate};
use shoal_store::relief::{Need, Relief};
use shoal_store::snapshot::{LoadError, Loader};
use shoal_store::table::Item;
use shoal_store::tier::{Data, Tier};
use shoal_store::{Census, Entry, Garbage, Keyspace, StoreOptions, prefetch};

/// The keys that one step of a search has found.
#[derive(Debug, Default)]
pub(crate) struct DueKeys {
    pub keys: Vec<Vec<u8>>,
    pub is_round_done: bool,
}

/// These operations change which keys clients see. The caller informs the observers of keys.
impl Dataset {
    /// Adds the keys in the next bytes of a snapshot. Returns true at its end. See [`Loader::feed`].
    pub fn load(&mut self, loader: &mut Loader, bytes: &[u8]) -> Result<bool, LoadError> {
        loader.feed(&mut self.keyspace, bytes)
    }

    /// Replaces all keys. Returns the old ones.
    pub fn replace_keys(&mut self, keyspace: Keyspace, _: &Permit) -> Keyspace {
        self.keyspace.release_listings();
        let old = std::mem::replace(&mut self.keyspace, keyspace);
        self.keyspace.frozen_pages = old.frozen_pages;
        self.keyspace.forbids_shrinking = old.forbids_shrinking;
        // The policy may have changed while the new keys were loaded.
        self.use_adaptive(old.adaptive.is_some());
        self.keyspace.count_memory(old.counts_memory());
        self.keyspace.set_compression(old.compression_mode());
        old.tier().into_iter().for_each(|tier| self.keyspace.set_tier(tier.settings().clone()));
        self.own_keys = OwnKeys::default();
        self.unsaved_changes += 1;
        old
    }

    pub fn clear_keys(&mut self, _: Permit) {
        self.keyspace.clear_all();
        self.spans.clear();
        self.destination.set_record(None, 0);
    }

    /// Undoes changes that no observer and no reader of the change log has seen. See [`Keyspace::put_copy`].
    pub fn put_back(&mut self, database: usize, key: &[u8], copy: Option<Entry>) {
        self.keyspace.put_copy(database, key, copy);
    }

    /// See [`Keyspace::hide_slots`].
    pub fn hide_slots(&mut self, ranges: &[(u16, u16)]) {
        self.keyspace.hide_slots(ranges);
    }

    /// Undoes such changes within a long string. See [`Keyspace::write_excerpt`].
    pub fn put_excerpt_back(&mut self, database: usize, key: &[u8], excerpt: &Excerpt) {
        self.keyspace.write_excerpt(database, key, excerpt, None);
    }

    /// The parts that a [`super::Workspace`] needs. It leaves the keys as they are.
    pub fn spans_and_keys(&mut self) -> (&mut Participant<Workspace>, &mut Keyspace, &StoreOptions) {
        (&mut self.spans, &mut self.keyspace, &self.options)
    }

    pub fn populate(&mut self, now: Now, database: usize, keys: Populate<'_>) {
        populate(&mut self.keyspace, database, now, self.options.lfu, keys);
    }
}

/// Snapshots. See [`Keyspace::begin_walk`].
impl Dataset {
    pub fn begin_walk(&mut self, slots: Option<&[(u16, u16)]>) -> Census {
        self.keyspace.begin_walk(slots)
    }

    pub fn continue_walk(&mut self, budget_bytes: u64, take: &mut dyn FnMut(Batch)) -> bool {
        self.keyspace.continue_walk(budget_bytes, take)
    }

    pub fn abandon_walk(&mut self) {
        self.keyspace.abandon_walk();
    }

    /// Records whether a forked process shares the pages. Returns the previous state.
    pub fn freeze_pages(&mut self, is_frozen: bool) -> bool {
        std::mem::replace(&mut self.keyspace.frozen_pages, is_frozen)
    }
}

/// Searches, which move only their cursors.
impl Dataset {
    pub fn find_expired(&mut self, now_ms: u64, database: usize, segments: usize) -> DueKeys {
        let database = self.keyspace.database_mut(database);
        let mut keys = Vec::new();
        let is_round_done = database.find_expired(now_ms, segments, |entry| keys.push(entry.key().to_vec()));
        keys.retain(|key| !self.is_locked(key));
        DueKeys { keys, is_round_done }
    }

    /// Finds hashes and sets that may have expired elements.
    pub fn find_due_collections(&mut self, now_ms: u64, database: usize, limit: usize) -> DueKeys {
        let mut keys = Vec::new();
        let found = self.keyspace.database_mut(database);
        let is_round_done = found.timed_collections_len() == 0
            || found.find_due_collections(now_ms, limit, |key| keys.push(key.to_vec()));
        keys.retain(|key| self.can_expire_parts(database, key));
        DueKeys { keys, is_round_done }
    }

    /// Finds streams that may have old records of idempotent XADD.
    pub fn find_due_streams(&mut self, now_ms: u64, database: usize, limit: usize) -> DueKeys {
        let mut keys = Vec::new();
        let found = self.keyspace.database_mut(database);
        let is_round_done = found.find_due_streams(now_ms, limit, |key| keys.push(key.to_vec()));
        keys.retain(|key| self.can_expire_parts(database, key));
        DueKeys { keys, is_round_done }
    }

    pub fn find_victim(
        &mut self,
        now: Now,
        pool: &mut EvictionPool,
        policy: EvictionPolicy,
        samples: usize,
        rng: &mut Rng,
    ) -> Option<Victim> {
        pool.choose(
            &mut self.keyspace,
            &mut EvictionContext { policy, samples, now, options: &self.options, rng },
        )
    }

    /// See [`prefetch::prefetch`].
    #[inline]
    pub fn prefetch(
        &mut self,
        database: usize,
        last: Option<&Command>,
        requests: &[UpcomingWords<'_>],
    ) -> bool {
        prefetch::prefetch(self.keyspace.database_mut(database), last, requests)
    }

    /// Whether a command on a key must wait for a transaction across shards, or for a blocked client of
    /// another node.
    pub fn is_taken(&self, key: &[u8], only_reads: bool) -> bool {
        let conflicts = |work: &Workspace| work.footprint.conflicts(self.keyspace.hasher(), key, only_reads);
        !self.spans.is_idle() && self.spans.stops(key_slot(key), conflicts)
    }

    /// The slots in which a request has a key that [is taken](Dataset::is_taken).
    pub fn taken_slots(
        &self,
        now: Now,
        command: &Command,
        request: &Request<'_>,
        only_reads: bool,
    ) -> SlotRanges {
        // A transaction that lists all keys must find a moving one on exactly one node.
        let needs_slot = command.id == CommandId::Migrate || reads_other_keys(command, request);
        let mut slots = SlotRanges::default();
        keys::for_each(command, request, |key| {
            if self.is_taken(key, only_reads)
                || self.is_locked(key) && (needs_slot || self.has_expired(now, key))
            {
                slots.insert(key_slot(key));
            }
        });
        slots
    }

    /// Whether a transaction across shards has the slot of a key. The key must then not expire.
    pub fn is_locked(&self, key: &[u8]) -> bool {
        !self.spans.is_idle() && self.spans.is_locked(key_slot(key))
    }

    /// Whether a key or one of its fields or members has expired, in any database.
    /// A transaction has an earlier time, and could renew it.
    fn has_expired(&self, now: Now, key: &[u8]) -> bool {
        let databases = (0..self.keyspace.database_count()).map(|index| self.keyspace.database(index));
        databases.filter_map(|database| Some(database.entry(database.find(key)?))).any(|entry| {
            let of_fields = entry.plain_value().and_then(Value::first_element_expiry_ms);
            entry.expiry_ms().into_iter().chain(of_fields).any(|at| at <= now.unix_ms())
        })
    }

    /// Hidden keys expire at the owner of their slot.
    fn can_expire_parts(&self, database: usize, key: &[u8]) -> bool {
        !self.keyspace.database(database).is_hidden(key_slot(key)) && !self.is_locked(key)
    }
}

/// Memory.
impl Dataset {
    /// See [`Pass::step`].
    pub fn defragment(
        &mut self,
        pass: &mut Pass,
        mover: &mut Mover<'_>,
        blocks_max: u64,
        counts: &mut KeyCounts,
    ) -> bool {
        pass.step(&mut self.keyspace, mover, blocks_max, counts)
    }

    pub fn compression_mut(&mut self) -> Option<&mut Compression> {
        self.keyspace.compression_mut()
    }

    /// See [`Keyspace::begin_compression_period`].
    pub fn begin_compression_period(&mut self, period_us: u64, room_bytes: u64) {
        self.keyspace.begin_compression_period(period_us, room_bytes);
    }

    /// Continues `value-compression` for one slice.
    pub fn compress(&mut self) {
        self.keyspace.compress();
    }

    /// See [`Keyspace::with_tier`].
    #[inline]
    pub fn with_tier<R>(&mut self, run: impl FnOnce(&mut Tier, &mut Data<'_>) -> R) -> Option<R> {
        self.keyspace.with_tier(run)
    }

    /// See [`Keyspace::relieve`].
    pub fn relieve(&mut self, need: Need) -> Relief {
        self.keyspace.relieve(need)
    }

    pub fn allow_shrinking(&mut self, is_allowed: bool) {
        self.keyspace.forbids_shrinking = !is_allowed;
    }

    pub fn discard(&mut self, garbage: Garbage) {
        self.keyspace.discard(garbage);
    }

    pub fn take_garbage(&mut self) -> Vec<Garbage> {
        self.keyspace.take_garbage()
    }

    /// See [`Keyspace::measure_accounts`].
    pub fn measure_accounts(&mut self, wanted_bytes: u64) -> bool {
        self.keyspace.measure_accounts(wanted_bytes)
    }

    pub fn review_accounts(&mut self) {
        self.keyspace.review_accounts();
    }
}
