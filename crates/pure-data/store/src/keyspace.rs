//! All databases of a node.

use crate::account::Account;
use crate::adaptive::Adaptive;
use crate::batch::Batch;
use crate::compression::{Balance, Compression, Mode};
use crate::database::{Database, Found, FrozenIndexes, Indexes, Indexing, Layout, slot_bits};
use crate::entry::{Entry, Text, Value};
use crate::garbage::Garbage;
use crate::hasher::Hasher;
use crate::relief::{Need, Relief};
use crate::table::{Item, ItemRef};
use crate::tier::{self, Data, Tier};
use crate::types::Collection;
use shoal_protocol::Features;
use shoal_state_machine::Monotonic;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;

/// A string of more bytes is freed in the background. For a shorter one, waking that thread would cost more,
/// and the next value could not reuse its pages.
pub(crate) const LAZY_FREE_BYTES: usize = 1024 * 1024;

/// More allocations than this are freed in the background.
pub(crate) const LAZY_FREE_EFFORT: usize = 64;

/// The measurements of one [`Keyspace::review_accounts`]. They take about a millisecond.
const MEASUREMENTS_PER_REVIEW: usize = 128;

/// The number of groups of slots for [`Keyspace::has_expired_since`].
const EXPIRY_GROUPS: usize = 1024;

/// The facts that a snapshot states before its keys.
#[derive(Debug)]
pub struct Census {
    /// For each database, the number of keys in the snapshot, and of all its keys with an expiry.
    pub databases: Vec<(usize, usize)>,
    pub features: Features,
    /// The search indexes, with their databases.
    pub indexes: Vec<(usize, Box<dyn FrozenIndexes>)>,
}

impl Census {
    pub fn keys(&self) -> u64 {
        self.databases.iter().map(|&(keys, _)| keys as u64).sum()
    }
}

/// The databases, and discarded memory that is not freed yet.
#[derive(Debug)]
pub struct Keyspace {
    databases: Vec<Database>,
    hasher: Hasher,
    layout: Layout,
    garbage: Vec<Garbage>,
    snapshot_memory: Account,
    garbage_memory: Account,
    view_memory: Account,
    /// The time of the last expiry in each group of slots. It is empty before the first one.
    expired_at: Vec<Monotonic>,
    /// The databases that have, or had, search indexes.
    indexed: Vec<usize>,
    /// It exists while `value-compression` is on, and afterwards until no value is compressed.
    compression: Option<Box<Compression>>,
    /// It exists once the disk tier has been turned on.
    tier: Option<Box<Tier>>,
    /// A forked process shares the memory pages. Tables do not shrink and access clocks do not change during
    /// this time.
    pub frozen_pages: bool,
    /// Tables do not shrink. This is for debugging.
    pub forbids_shrinking: bool,
    /// The state of `allkeys-adaptive`, while it is the policy.
    pub adaptive: Option<Box<Adaptive>>,
}

impl Keyspace {
    /// `count` empty databases.
    pub fn new(count: usize, layout: Layout, hasher: Hasher) -> Self {
        let databases = (0..count.max(1)).map(|_| Database::new(layout, hasher)).collect();
        Self {
            databases,
            hasher,
            layout,
            garbage: Vec::new(),
            snapshot_memory: Account::default(),
            garbage_memory: Account::default(),
            view_memory: Account::default(),
            expired_at: Vec::new(),
            indexed: Vec::new(),
            compression: None,
            tier: None,
            frozen_pages: false,
            forbids_shrinking: false,
            adaptive: None,
        }
    }

    /// An empty keyspace with the same databases. It can be loaded while this one is in use.
    pub fn empty_like(&self) -> Self {
        let adaptive = self.adaptive.is_some().then(Box::default);
        let mut empty = Self {
            adaptive,
            snapshot_memory: self.snapshot_memory.clone(),
            garbage_memory: self.garbage_memory.clone(),
            view_memory: self.view_memory.clone(),
            ..Self::new(self.databases.len(), self.layout, self.hasher)
        };
        empty.count_memory(self.counts_memory());
        empty.set_compression(self.compression_mode());
        empty.tier = self.tier().map(|tier| Box::new(tier.sibling(&mut empty.databases)));
        empty
    }

    pub fn compression_mode(&self) -> Mode {
        self.compression().map_or(Mode::Off, Compression::mode)
    }

    pub fn set_compression(&mut self, mode: Mode) {
        if mode != self.compression_mode() {
            self.compression.get_or_insert_default().set_mode(&mut self.databases, mode);
        }
    }

    #[inline]
    pub fn compression(&self) -> Option<&Compression> {
        self.compression.as_deref()
    }

    pub fn compression_mut(&mut self) -> Option<&mut Compression> {
        self.compression.as_deref_mut()
    }

    pub fn compression_balance(&self) -> Balance {
        self.compression().map(|compression| compression.balance(&self.databases)).unwrap_or_default()
    }

    /// See `Compression::begin_period`.
    pub fn begin_compression_period(&mut self, period_us: u64, room_bytes: u64) {
        if let Some(compression) = &mut self.compression {
            compression.begin_period(&mut self.databases, period_us, room_bytes);
        }
    }

    /// See `Compression::work`.
    pub fn compress(&mut self) {
        if self.compression.take_if(|compression| !compression.work(&mut self.databases)).is_some() {
            self.databases.iter_mut().for_each(Database::drop_candidates);
        }
    }

    #[inline]
    pub fn tier(&self) -> Option<&Tier> {
        self.tier.as_deref()
    }

    /// Turns the disk tier on or off, or changes its settings.
    pub fn set_tier(&mut self, settings: tier::Settings) {
        match &mut self.tier {
            Some(tier) => tier.configure(&mut self.databases, settings),
            None if settings.is_on() => self.tier = Some(Box::new(Tier::new(&mut self.databases, settings))),
            None => {}
        }
    }

    /// Lends the disk tier together with the keys. It changes only the forms of values.
    #[inline]
    pub fn with_tier<R>(&mut self, run: impl FnOnce(&mut Tier, &mut Data<'_>) -> R) -> Option<R> {
        let tier = self.tier.as_deref_mut()?;
        let codec = self.compression.as_deref_mut().and_then(Compression::codec_mut);
        Some(run(tier, &mut Data { databases: &mut self.databases, codec }))
    }

    /// `None` if the disk tier has never been on.
    pub fn tier_balance(&self) -> Option<tier::Balance> {
        Some(self.tier()?.balance(&self.databases))
    }

    /// The memory of the disk tier that does not count for `maxmemory`.
    pub fn tier_memory_bytes(&self) -> u64 {
        self.tier().map_or(0, |tier| tier.memory_bytes(&self.databases))
    }

    /// Passes the plain form of each cold entry to `visit`, with its database. It reads the files in order.
    pub(crate) fn for_each_cold(&self, visit: impl FnMut(usize, &Entry)) {
        if let Some(tier) = self.tier() {
            tier.for_each_cold(&self.databases, visit);
        }
    }

    /// Whether compression or the disk tier could free memory at the limit.
    #[inline]
    pub fn has_relief(&self) -> bool {
        self.compression.is_some() || self.tier.is_some()
    }

    /// The memory that a relief would free. Both ways can concern the same values, so the larger one counts.
    pub fn freeable_bytes(&self) -> u64 {
        let by_tier = self.tier_balance().map_or(0, |balance| balance.freeable_bytes);
        self.compression_balance().freeable_bytes.max(by_tier)
    }

    /// Frees memory for at most one slice, because the server would otherwise evict keys or refuse writes.
    /// Compression comes first, because a compressed value is quicker to read than a cold one.
    pub fn relieve(&mut self, need: Need) -> Relief {
        let beside_tier = self.tier().and_then(|tier| tier.need_of_compression(&self.databases, need));
        let relieve = |own: &mut Compression| own.relieve(&mut self.databases, beside_tier.unwrap_or(need));
        match self.compression.as_deref_mut().map_or(Relief::Exhausted, relieve) {
            Relief::Exhausted => {
                self.with_tier(|tier, data| tier.relieve(data, need)).unwrap_or(Relief::Exhausted)
            }
            relief => relief,
        }
    }

    /// Frees all that a relief can free, and runs the trainings itself.
    pub fn relieve_fully(&mut self) {
        while self.relieve(Need::ALL) != Relief::Exhausted {
            self.compression().into_iter().for_each(Compression::finish_training);
        }
    }

    /// Shrinks the keys that a file has just given, so that data load within the memory that they had.
    pub(crate) fn shrink_loaded(&mut self) {
        self.compression.iter_mut().for_each(|compression| compression.load(&mut self.databases));
        self.with_tier(Tier::load);
    }

    /// Finds a key for a command.
    #[inline]
    pub(crate) fn look_up(&mut self, index: usize, key: &[u8]) -> Option<Found> {
        let found = self.databases[index].look_up(key);
        if let Some(compression) = &mut self.compression {
            compression.note_use(&mut self.databases, index, found);
        }
        if let (Some(tier), Some(found)) = (&mut self.tier, found) {
            tier.note_use(&mut self.databases, index, found);
        }
        found
    }

    /// Whether the tallies count the memory of collections.
    pub fn counts_memory(&self) -> bool {
        self.database(0).tally().memory().is_some()
    }

    pub fn count_memory(&mut self, is_counted: bool) {
        self.databases.iter_mut().for_each(|database| database.count_memory(is_counted));
    }

    /// Whether tables keep their size when items are removed.
    pub fn keeps_size(&self) -> bool {
        self.frozen_pages || self.forbids_shrinking
    }

    pub fn database_count(&self) -> usize {
        self.databases.len()
    }

    /// Database `index`, which is below [`Keyspace::database_count`].
    pub fn database(&self, index: usize) -> &Database {
        &self.databases[index]
    }

    pub fn database_mut(&mut self, index: usize) -> &mut Database {
        &mut self.databases[index]
    }

    /// The hasher for keys and members.
    pub fn hasher(&self) -> Hasher {
        self.hasher
    }

    /// The string value of a key. The caller has checked the type (see [`crate::KeyContext::string`]).
    #[inline]
    pub fn string(&self, index: usize, found: Found) -> StringRef<'_> {
        StringRef { entry: self.database(index).entry(found) }
    }

    /// The collection of a key. The caller has checked the type (see [`crate::KeyContext::find_collection`]).
    pub fn collection<T: Collection>(&self, index: usize, found: Found) -> CollectionRef<'_, T> {
        CollectionRef { entry: self.database(index).entry(found), kind: PhantomData }
    }

    pub fn databases(&self) -> impl Iterator<Item = &Database> {
        self.databases.iter()
    }

    /// The features that a peer needs for the values.
    pub fn features(&self) -> Features {
        self.databases().map(Database::features).fold(Features::NONE, |all, more| all | more)
    }

    pub fn census(&self) -> Census {
        let databases = self.databases().map(|database| (database.len(), database.expiring_len())).collect();
        let frozen = |&index: &usize| Some((index, self.databases[index].indexes()?.freeze()));
        Census {
            databases,
            features: self.features(),
            indexes: self.indexed.iter().filter_map(frozen).collect(),
        }
    }

    /// The databases that can have search indexes.
    #[inline]
    pub fn indexed(&self) -> &[usize] {
        &self.indexed
    }

    /// Lends the search indexes of a database together with its keys. Creates them on first use.
    pub fn with_indexes<T: Indexes + Default, R>(
        &mut self,
        index: usize,
        run: impl FnOnce(&mut T, &mut Indexing, &Database) -> R,
    ) -> R {
        self.indexed.extend(self.databases[index].indexing().is_none().then_some(index));
        self.databases[index].with_indexes(run)
    }

    /// Begins a snapshot of this moment, of all keys or of those in some slots. An earlier one is abandoned.
    pub fn begin_walk(&mut self, slots: Option<&[(u16, u16)]>) -> Census {
        self.abandon_walk();
        self.continue_walk(u64::MAX, &mut drop);
        let mut census = self.census();
        if slots.is_some() {
            census.indexes.clear();
        }
        for (number, frozen) in &mut census.indexes {
            self.databases[*number].charge_snapshot(&mut **frozen, self.snapshot_memory.book(0));
        }
        for (number, (database, counts)) in self.databases.iter_mut().zip(&mut census.databases).enumerate() {
            counts.0 = database.begin_walk(Batch::new(number, &self.snapshot_memory), slots);
        }
        let keys = self.len() as u64;
        self.tier.iter_mut().for_each(|tier| tier.begin_snapshot(census.keys(), keys));
        census
    }

    /// Saves about `budget_bytes` of further keys, and hands out all that is saved.
    /// Returns true if no keys are left.
    pub fn continue_walk(&mut self, mut budget_bytes: u64, take: &mut dyn FnMut(Batch)) -> bool {
        if self.with_tier(|tier, data| tier.continue_snapshot(data, budget_bytes)) == Some(true) {
            budget_bytes = 0;
        }
        let ends = self.databases.iter_mut().map(|database| database.continue_walk(&mut budget_bytes, take));
        let is_over = ends.filter(|is_over| !is_over).count() == 0;
        if is_over {
            self.tier.iter_mut().for_each(|tier| tier.end_snapshot());
        }
        is_over
    }

    /// Saves no more keys. The walk must still be continued to its end, to remove its marks.
    pub fn abandon_walk(&mut self) {
        self.databases.iter_mut().for_each(Database::abandon_walk);
        self.tier.iter_mut().for_each(|tier| tier.end_snapshot());
    }

    /// The size of the saved keys that were not handed out yet, in bytes.
    pub fn saved_weight(&self) -> u64 {
        self.databases().map(Database::saved_weight).sum()
    }

    /// Lets all listings collect their remaining keys at once.
    /// Call it when another keyspace replaces this one.
    pub fn release_listings(&mut self) {
        self.databases.iter_mut().for_each(Database::release_listings);
    }

    /// A copy of a key, also of an expired one. Large collections share their parts with it.
    pub fn copy_of(&self, index: usize, key: &[u8]) -> Option<Entry> {
        let database = self.database(index);
        let entry = database.entry(database.find(key)?);
        let mut copy = entry.copied(key);
        copy.set_access(entry.access());
        Some(copy)
    }

    /// Gives a key the result of [`Keyspace::copy_of`], without any record of the change.
    pub fn put_copy(&mut self, index: usize, key: &[u8], copy: Option<Entry>) {
        if let Some(found) = self.database(index).find(key) {
            let keeps_size = self.keeps_size();
            let old = self.databases[index].remove(found, keeps_size);
            self.discard_entry(old);
        }
        if let Some(copy) = copy {
            let place = self.database(index).hashed(key);
            self.databases[index].insert(place, copy);
        }
    }

    /// Whether a key or a field in one of these slots may have expired at this time or later.
    pub fn has_expired_since(&self, mut slots: impl Iterator<Item = u16>, since: Monotonic) -> bool {
        slots
            .any(|slot| self.expired_at.get(usize::from(slot) % EXPIRY_GROUPS).is_some_and(|at| *at >= since))
    }

    pub(crate) fn record_expired(&mut self, slot: u16, now: Monotonic) {
        if self.layout == Layout::PerSlot {
            self.expired_at.resize(EXPIRY_GROUPS, Monotonic(0));
            let at = &mut self.expired_at[usize::from(slot) % EXPIRY_GROUPS];
            *at = now.max(*at);
        }
    }

    /// Exchanges the content of two databases.
    pub fn swap(&mut self, first: usize, second: usize) {
        self.databases.swap(first, second);
        self.compression.iter_mut().for_each(|compression| compression.note_swap());
        for index in self.indexed.iter_mut().filter(|index| [first, second].contains(index)) {
            *index = first + second - *index;
        }
    }

    /// The number of keys in all databases.
    pub fn len(&self) -> usize {
        self.databases.iter().map(Database::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.databases.iter().all(Database::is_empty)
    }

    /// The number of keys of a slot in all databases.
    pub fn slot_len(&self, slot: u16) -> usize {
        self.databases.iter().map(|database| database.slot_len(slot)).sum()
    }

    /// Hides the keys of the slots in `ranges` and shows all others. SCAN, KEYS, RANDOMKEY, eviction and the
    /// search for expired keys skip hidden keys. Commands that name a hidden key still find it.
    pub fn hide_slots(&mut self, ranges: &[(u16, u16)]) {
        let bits: Arc<[u64]> = if ranges.is_empty() { Arc::default() } else { slot_bits(ranges).into() };
        self.databases.iter_mut().for_each(|database| database.hide_slots(Arc::clone(&bits)));
    }

    /// Empties database `index`.
    pub fn clear(&mut self, index: usize) {
        let garbage = self.take_all(index);
        self.discard(garbage);
    }

    /// Empties database `index`, and leaves its memory to the caller.
    pub(crate) fn take_all(&mut self, index: usize) -> Garbage {
        self.end_frozen_values(|database, _| database == index);
        self.compression.iter_mut().for_each(|compression| compression.note_flush(&self.databases, index));
        self.databases[index].clear()
    }

    /// Tells the accounts that these keys have given up their whole values.
    /// The arguments are a database and a key.
    fn end_frozen_values(&self, is_meant: impl Fn(usize, &[u8]) -> bool) {
        self.snapshot_memory.end_frozen_values(&is_meant);
        self.view_memory.end_frozen_values(&is_meant);
    }

    /// Empties all databases.
    pub fn clear_all(&mut self) {
        for index in 0..self.databases.len() {
            self.clear(index);
        }
    }

    /// Keeps discarded memory until the shell frees it.
    pub fn discard(&mut self, garbage: Garbage) {
        if garbage.cost() > 0 {
            self.garbage.push(garbage);
        }
    }

    /// Frees an entry. Cheap entries are freed at once, others wait for the shell.
    pub fn discard_entry(&mut self, entry: Entry) {
        if !entry.is_string() && self.snapshot_memory.bytes() + self.view_memory.bytes() > 0 {
            self.end_frozen_values(|_, key| key == entry.key());
        }
        if Self::is_slow_to_free(&entry) {
            self.discard(Garbage::Entry(entry));
        }
    }

    /// Whether an entry takes long to free.
    fn is_slow_to_free(entry: &Entry) -> bool {
        match entry.plain_value() {
            Some(Value::String(Text::Shared(bytes))) => bytes.len() > LAZY_FREE_BYTES,
            Some(Value::String(_)) | None => false,
            Some(_) => entry.free_effort() > LAZY_FREE_EFFORT,
        }
    }

    /// Removes and returns the discarded memory, so that the shell can free it.
    pub fn take_garbage(&mut self) -> Vec<Garbage> {
        let garbage = std::mem::take(&mut self.garbage).into_iter();
        garbage.map(|part| Garbage::Counted(self.garbage_memory.keep(part))).collect()
    }

    /// The memory that only snapshots need.
    pub fn snapshot_memory(&self) -> &Account {
        &self.snapshot_memory
    }

    /// The memory from [`Keyspace::take_garbage`] that is not free yet.
    pub fn garbage_memory(&self) -> &Account {
        &self.garbage_memory
    }

    /// The memory that only long reads need.
    pub fn view_memory(&self) -> &Account {
        &self.view_memory
    }

    /// The sum of all accounts. It can be too low until [`Keyspace::measure_accounts`] runs.
    pub fn accounted_bytes(&self) -> u64 {
        self.snapshot_memory.bytes() + self.garbage_memory.bytes() + self.view_memory.bytes()
    }

    /// Measures values until the accounts have `wanted_bytes`. Returns whether they are complete.
    /// A value that another thread is freeing cannot be measured.
    pub fn measure_accounts(&mut self, wanted_bytes: u64) -> bool {
        self.review_frozen_values(&self.snapshot_memory);
        self.review_frozen_values(&self.view_memory);
        let accounts = [&self.snapshot_memory, &self.view_memory, &self.garbage_memory];
        for account in accounts {
            while self.accounted_bytes() < wanted_bytes && account.measure(&mut self.garbage) {}
        }
        accounts.iter().all(|account| account.is_complete()) && !self.has_garbage()
    }

    /// Keeps the accounts up to date. Call it regularly.
    pub fn review_accounts(&mut self) {
        self.garbage_memory.forget_freed();
        for account in [&self.snapshot_memory, &self.view_memory] {
            self.review_frozen_values(account);
            account.forget_freed();
            let _ = (0..MEASUREMENTS_PER_REVIEW).all(|_| account.measure(&mut self.garbage));
        }
    }

    fn review_frozen_values(&self, account: &Account) {
        account.review_frozen_values(|index, key| {
            let database = self.database(index);
            Some(database.entry(database.find(key)?))
        });
    }

    /// Whether discarded memory waits for the shell.
    pub fn has_garbage(&self) -> bool {
        !self.garbage.is_empty()
    }
}

/// A borrowed string value.
#[derive(Debug)]
pub struct StringRef<'a> {
    entry: ItemRef<'a, Entry>,
}

impl StringRef<'_> {
    #[inline]
    pub(crate) fn is_string(&self) -> bool {
        self.entry.is_string()
    }

    #[inline]
    pub fn text(&self) -> Text<'_> {
        self.entry.text().expect("callers have looked at the type")
    }
}

#[derive(Debug)]
pub struct CollectionRef<'a, T> {
    entry: ItemRef<'a, Entry>,
    kind: PhantomData<T>,
}

impl<T: Collection> Deref for CollectionRef<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        T::of(self.entry.value()).expect("callers have looked at the type")
    }
}
