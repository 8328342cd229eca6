//! The context in which the handler of a data command runs.

use crate::database::{Database, Found};
use crate::entry::{Entry, NewValue};
use crate::keyspace::{Keyspace, StringRef};
use crate::snapshot::BadValue;
use crate::table::Item;
use crate::types::{Collection, Hash, Settings, Type};
use shoal_protocol::{ErrorReply, OwnedRequest, Reply, errors};
use shoal_state_machine::{Now, Rng};

/// A class of keyspace events, as the letters of `notify-keyspace-events` choose them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventClass {
    Generic,
    String,
    List,
    Set,
    Hash,
    SortedSet,
    Expired,
    Evicted,
    Stream,
    KeyMiss,
    New,
}

/// An event on a key, for keyspace notifications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEvent {
    pub class: EventClass,
    /// The name of the event: `set`, `del`, `expire`, …
    pub name: &'static str,
    pub database: usize,
    pub key: Vec<u8>,
}

/// The form in which a write command reaches replicas and the append-only file.
#[derive(Clone, Debug, Default)]
pub enum Propagation {
    /// The command as the client sent it.
    #[default]
    Verbatim,
    /// These commands replace the client's command. They have the same effect on every node.
    Instead(Vec<OwnedRequest>),
}

/// The effects of a command, collected for the caller. The value is reused for the next command.
#[derive(Debug, Default)]
pub struct Effects {
    /// The number of changes. A command without changes is not propagated.
    pub dirty: u64,
    /// The form in which the command is propagated.
    pub propagation: Propagation,
    /// Deletions of expired keys that the command found, as `(database, command)`. They are propagated before the command.
    pub expired_deletions: Vec<(usize, OwnedRequest)>,
    /// Keys that changed, collected if `track_changed_keys` is set.
    pub changed_keys: Vec<(usize, Vec<u8>)>,
    /// Databases that were emptied or swapped.
    pub changed_databases: Vec<usize>,
    /// Events, collected if `track_events` is set.
    pub events: Vec<KeyEvent>,
    /// A client watches keys.
    pub track_changed_keys: bool,
    /// Keyspace events have a receiver.
    pub track_events: bool,
    /// No replica and no append-only file receives effects. Commands skip recording them.
    pub skip_propagation: bool,
    /// Keys that reads found.
    pub hits: u64,
    /// Keys that reads did not find.
    pub misses: u64,
    /// Keys that were found expired and deleted.
    pub expired: u64,
    /// Fields of hashes that were found expired and deleted.
    pub expired_fields: u64,
    /// The command found no data and must block. It has written no reply.
    pub block: Option<Block>,
    /// The reason why a payload was refused, for the log. The client receives a shorter message.
    pub refusal: Option<BadValue>,
}

impl Effects {
    /// Clears the effects of the last command. Keeps the settings and the allocated memory.
    #[inline]
    pub fn reset(&mut self) {
        self.dirty = 0;
        if !matches!(self.propagation, Propagation::Verbatim) {
            self.propagation = Propagation::Verbatim;
        }
        // Most commands leave all of them empty.
        let kept = self.expired_deletions.len()
            | self.changed_keys.len()
            | self.changed_databases.len()
            | self.events.len();
        if kept > 0 {
            self.expired_deletions.clear();
            self.changed_keys.clear();
            self.changed_databases.clear();
            self.events.clear();
        }
        self.hits = 0;
        self.misses = 0;
        self.expired = 0;
        self.expired_fields = 0;
        self.block = None;
        self.refusal = None;
    }
}

/// The properties of the client that change the visible data or the reply.
#[derive(Clone, Copy, Debug, Default)]
pub struct Access {
    /// This node is a replica. It hides expired keys and deletes them when the primary does.
    pub on_replica: bool,
    /// The command comes from the primary or from a file. Expired keys are visible to it.
    pub from_primary: bool,
    /// Reads do not change the access clock (`CLIENT NO-TOUCH`, or a snapshot shares the pages).
    pub no_touch: bool,
    /// Blocking is not allowed: the command runs in a transaction, in a script, or in the stream of the primary. A blocking
    /// command then replies at once, as after a timeout.
    pub deny_blocking: bool,
    /// The command runs in a script. Replies in table order are sorted.
    pub in_script: bool,
    /// The user of the client has no right to read all keys. So SORT must not read keys that only its patterns name.
    pub denies_other_keys: bool,
    /// The limit for pending reply bytes, or 0 for no limit. The server disconnects a client above the limit, so commands with
    /// huge replies can stop early.
    pub reply_max_bytes: usize,
}

impl Access {
    /// Whether the pending reply exceeds the limit. The client then receives nothing more.
    pub fn gives_up(&self, reply: &Reply<'_>) -> bool {
        self.reply_max_bytes > 0 && reply.waiting_bytes() > self.reply_max_bytes
    }
}

/// Settings of the store that commands need.
#[derive(Clone, Copy, Debug)]
pub struct StoreOptions {
    /// `maxmemory-policy` is one of the LFU policies. The access clock holds a counter.
    pub lfu: bool,
    /// `maxmemory` is set, with an LRU or LFU policy. Redis does not share integer objects then, because each needs its own
    /// access clock.
    pub own_integers: bool,
    pub lfu_log_factor: u32,
    /// `lfu-decay-time` in minutes.
    pub lfu_decay_minutes: u32,
    /// `proto-max-bulk-len`: the maximum length of a string.
    pub max_string_bytes: usize,
    /// The newest RDB version of data that leaves the node. 10 is readable for Redis 7.0. 12 and 80 write the expiries of hash
    /// fields in the format of Redis 7.4 or of Valkey 9.
    pub rdb_version: u16,
    /// `sanitize-dump-payload`: RESTORE checks every byte of a payload.
    pub sanitize_payload: bool,
    /// `rdbcompression`.
    pub compress: bool,
    /// Lazy freeing by UNLINK and, with `lazyfree-lazy-user-del`, by DEL.
    pub lazy_user_del: bool,
    /// `lazyfree-lazy-server-del`.
    pub lazy_server_del: bool,
    /// `lazyfree-lazy-user-flush`.
    pub lazy_user_flush: bool,
    /// `lazyfree-lazy-expire`: replicas receive UNLINK instead of DEL for expired keys.
    pub lazy_expire: bool,
    /// RESTORE does not check the checksum. This is for debugging.
    pub skip_checksum: bool,
    /// The limits at which collections change their encoding.
    pub limits: EncodingLimits,
}

/// The limits at which collections change their encoding. The directives have the same names.
#[derive(Clone, Copy, Debug)]
pub struct EncodingLimits {
    /// `list-max-listpack-size`: the maximum number of elements in a node of a list. Values from -1 to -5 limit the bytes to 4
    /// to 64 KiB instead.
    pub list_max_listpack_size: i32,
    /// `list-compress-depth`: the number of uncompressed nodes at each end of a list. 0 disables compression.
    pub list_compress_depth: u32,
    pub set_max_intset_entries: usize,
    pub set_max_listpack_entries: usize,
    pub set_max_listpack_value_bytes: usize,
    /// `hash-max-listpack-entries`: the number of fields.
    pub hash_max_listpack_entries: usize,
    pub hash_max_listpack_value_bytes: usize,
    /// `zset-max-listpack-entries`: the number of members.
    pub zset_max_listpack_entries: usize,
    pub zset_max_listpack_value_bytes: usize,
    pub stream_node_max_bytes: usize,
    pub stream_node_max_entries: usize,
    pub hll_sparse_max_bytes: usize,
    /// List elements above this size have their own node. 0 uses the size limit of nodes. This is for debugging.
    pub quicklist_packed_threshold_bytes: usize,
}

impl Default for EncodingLimits {
    fn default() -> Self {
        Self {
            list_max_listpack_size: -2,
            list_compress_depth: 0,
            set_max_intset_entries: 512,
            set_max_listpack_entries: 128,
            set_max_listpack_value_bytes: 64,
            hash_max_listpack_entries: 512,
            hash_max_listpack_value_bytes: 64,
            zset_max_listpack_entries: 128,
            zset_max_listpack_value_bytes: 64,
            stream_node_max_bytes: 4096,
            stream_node_max_entries: 100,
            hll_sparse_max_bytes: 3000,
            quicklist_packed_threshold_bytes: 0,
        }
    }
}

/// The condition that a blocked client waits for.
#[derive(Clone, Debug)]
pub struct Block {
    /// The keys in the selected database, in the order in which they are checked.
    pub keys: Vec<Vec<u8>>,
    /// The type that a key must hold.
    pub kind: Type,
    /// The timeout in milliseconds; 0 for no timeout.
    pub timeout_ms: u64,
    pub on_timeout: TimeoutReply,
    /// The command to retry when one of the keys changes. `None` retries the client's request.
    pub retry: Option<OwnedRequest>,
    /// A retry also happens when a key is deleted or gets another type (XREADGROUP).
    pub until_key_goes: bool,
}

/// The reply when a blocking command times out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeoutReply {
    NullArray,
    Null,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            lfu: false,
            own_integers: false,
            lfu_log_factor: 10,
            lfu_decay_minutes: 1,
            max_string_bytes: 512 * 1024 * 1024,
            rdb_version: 11,
            sanitize_payload: false,
            compress: true,
            lazy_user_del: false,
            lazy_server_del: false,
            lazy_user_flush: false,
            lazy_expire: false,
            skip_checksum: false,
            limits: EncodingLimits::default(),
        }
    }
}

/// The context of one running command.
#[derive(Debug)]
pub struct KeyContext<'a, 'r> {
    /// The time, constant during the command.
    pub now: Now,
    pub keyspace: &'a mut Keyspace,
    /// The client's selected database.
    pub database_index: usize,
    pub reply: &'a mut Reply<'r>,
    /// The recorded effects of the command.
    pub effects: &'a mut Effects,
    /// The properties of the client.
    pub access: Access,
    pub options: &'a StoreOptions,
    pub rng: &'a mut Rng,
}

impl<'a> KeyContext<'a, '_> {
    pub fn database(&self) -> &Database {
        self.keyspace.database(self.database_index)
    }

    /// The selected database, to be changed.
    pub fn database_mut(&mut self) -> &mut Database {
        self.keyspace.database_mut(self.database_index)
    }

    /// The settings with which collections choose their encoding.
    pub fn settings(&self) -> Settings<'a> {
        Settings {
            limits: &self.options.limits,
            hasher: self.keyspace.hasher(),
            keep_size: self.keyspace.keeps_size(),
        }
    }

    /// Whether an expiry has passed, as this client sees it.
    pub fn is_expired(&self, expiry_ms: Option<u64>) -> bool {
        expiry_ms.is_some_and(|at| at <= self.now.unix_ms()) && !self.access.from_primary
    }

    /// Finds a key for a read. Counts a hit or miss, updates the access clock, and hides expired keys.
    pub fn find_for_read(&mut self, key: &[u8]) -> Option<Found> {
        let found = self.peek(key)?;
        self.record_access(found);
        Some(found)
    }

    /// Like [`KeyContext::find_for_read`], but does not update the access clock. Use it for commands that inspect a key without
    /// using its value.
    pub fn peek(&mut self, key: &[u8]) -> Option<Found> {
        let found = self.find(key);
        match found {
            Some(_) => self.effects.hits += 1,
            None => {
                self.effects.misses += 1;
                self.event(EventClass::KeyMiss, "keymiss", key);
            }
        }
        found
    }

    /// Finds a key for a write. Updates the access clock and deletes an expired key. A writable replica deletes it too, because
    /// the command may create a new key with this name.
    pub fn find_for_write(&mut self, key: &[u8]) -> Option<Found> {
        let found = self.find_for_write_in(self.database_index, key)?;
        self.record_access(found);
        Some(found)
    }

    /// Like [`KeyContext::find_for_write`], but in another database and without an update of the access clock.
    pub fn find_for_write_in(&mut self, database_index: usize, key: &[u8]) -> Option<Found> {
        self.look_up(database_index, key, true)
    }

    /// Finds a key. The only side effect is the deletion of an expired key.
    pub fn find(&mut self, key: &[u8]) -> Option<Found> {
        self.find_in(self.database_index, key)
    }

    /// Like [`KeyContext::find`], but in another database.
    pub fn find_in(&mut self, database_index: usize, key: &[u8]) -> Option<Found> {
        self.look_up(database_index, key, false)
    }

    #[inline]
    fn look_up(&mut self, database_index: usize, key: &[u8], for_write: bool) -> Option<Found> {
        let found = self.keyspace.database_mut(database_index).look_up(key)?;
        let database = self.keyspace.database(database_index);
        if database.expiring_len() > 0 && self.is_expired(database.entry(found).expiry_ms()) {
            if for_write || !self.access.on_replica {
                self.delete_expired(database_index, found, key);
            }
            return None;
        }
        Some(found)
    }

    #[cold]
    fn delete_expired(&mut self, database_index: usize, found: Found, key: &[u8]) {
        self.remove_from(database_index, found);
        self.effects.expired += 1;
        if !self.effects.skip_propagation {
            let name = if self.options.lazy_expire { b"UNLINK".as_slice() } else { b"DEL" };
            self.effects.expired_deletions.push((database_index, OwnedRequest::new([name, key])));
        }
        self.event_in(database_index, EventClass::Expired, "expired", key);
        self.touched_in(database_index, key);
    }

    /// Updates the access clock of an entry.
    #[inline]
    pub fn record_access(&mut self, found: Found) {
        self.record_access_from(found, self.database().entry(found).access());
    }

    /// Like [`KeyContext::record_access`], for callers that know the current access clock.
    #[inline]
    fn record_access_from(&mut self, found: Found, before: u32) {
        if self.access.no_touch || self.keyspace.frozen_pages {
            return;
        }
        let clock = if self.options.lfu {
            crate::access::lfu_after_access(before, self.now, self.options, self.rng)
        } else {
            crate::access::lru_clock(self.now)
        };
        // Most reads happen in the same second as the previous read. They do not write to memory.
        if before != clock {
            self.database_mut().entry_mut(found).set_access(clock);
        }
    }

    /// The access clock that a new entry begins with.
    pub fn initial_access(&self) -> u32 {
        if self.options.lfu {
            crate::access::lfu_initial(self.now)
        } else {
            crate::access::lru_clock(self.now)
        }
    }

    /// The value of an entry as a string.
    ///
    /// # Errors
    /// The key holds another type.
    pub fn string(&self, found: Found) -> Result<StringRef<'_>, ErrorReply> {
        self.check_type(Some(found), Type::String)?;
        Ok(self.keyspace.string(self.database_index, found))
    }

    /// Finds a collection for a read, see [`KeyContext::find_for_read`]. [`Keyspace::collection`] returns its value.
    ///
    /// # Errors
    /// The key holds another type.
    pub fn find_collection<T: Collection>(&mut self, key: &[u8]) -> Result<Option<Found>, ErrorReply> {
        let found = self.find_for_read(key);
        self.check_type(found, T::TYPE)
    }

    /// Finds a collection for a write, see [`KeyContext::find_for_write`]. [`Keyspace::collection_mut`] returns its value.
    ///
    /// # Errors
    /// The key holds another type.
    pub fn find_collection_for_write<T: Collection>(
        &mut self,
        key: &[u8],
    ) -> Result<Option<Found>, ErrorReply> {
        let Some(found) = self.find_for_write_in(self.database_index, key) else { return Ok(None) };
        let entry = self.database().entry(found);
        let (kind, access) = (entry.kind(), entry.access());
        self.record_access_from(found, access);
        if kind == T::TYPE { Ok(Some(found)) } else { Err(errors::WRONG_TYPE) }
    }

    /// Like [`KeyContext::find_collection_for_write`], but inserts an empty collection if the key does not exist. The caller
    /// must add an element before the command ends.
    ///
    /// # Errors
    /// The key holds another type.
    #[inline]
    pub fn find_or_insert<T: Collection>(&mut self, key: &[u8]) -> Result<Found, ErrorReply> {
        match self.find_collection_for_write::<T>(key)? {
            Some(found) => Ok(found),
            None => Ok(self.insert(key, NewValue::from(T::default()), None)),
        }
    }

    /// Finds a hash for a read, see [`KeyContext::find_for_read`]. A primary first deletes expired fields, up to a limit.
    /// [`crate::types::Hash::live`] with [`KeyContext::fields_now_ms`] hides the remaining expired fields.
    ///
    /// # Errors
    /// The key holds another type.
    pub fn find_hash(&mut self, key: &[u8]) -> Result<Option<Found>, ErrorReply> {
        let found = self.find_collection::<Hash>(key)?;
        Ok(found.filter(|found| self.access.on_replica || self.keeps_hash(*found, key)))
    }

    /// Finds a hash for a write to `fields`, see [`KeyContext::find_for_write`]. Deletes these fields first if they have
    /// expired.
    ///
    /// # Errors
    /// The key holds another type.
    pub fn find_hash_for_write<'q>(
        &mut self,
        key: &[u8],
        fields: impl Iterator<Item = &'q [u8]>,
    ) -> Result<Option<Found>, ErrorReply> {
        let Some(found) = self.find_collection_for_write::<Hash>(key)? else { return Ok(None) };
        if !self.keeps_hash(found, key) {
            return Ok(None);
        }
        let now_ms = self.fields_now_ms();
        let hash = self.keyspace.collection::<Hash>(self.database_index, found);
        if hash.first_expiry_ms().is_none_or(|first| first > now_ms) {
            return Ok(Some(found));
        }
        // The hash still has expired fields, because `keeps_hash` removes only a limited number. Remove the requested ones.
        let is_due = |name: &&[u8]| hash.expiry_ms(name).is_some_and(|at| at <= now_ms);
        let due: Vec<Vec<u8>> = fields.filter(is_due).map(<[u8]>::to_vec).collect();
        let settings = self.settings();
        let mut hash = self.keyspace.collection_mut::<Hash>(self.database_index, found);
        for name in &due {
            hash.remove(name, settings);
        }
        drop(hash);
        Ok(Some(found).filter(|_| due.is_empty() || self.fields_expired(found, key, &due)))
    }

    /// Like [`KeyContext::find_hash_for_write`], but inserts an empty hash if the key does not exist. The caller must add a
    /// field before the command ends.
    ///
    /// # Errors
    /// The key holds another type.
    pub fn find_or_insert_hash<'q>(
        &mut self,
        key: &[u8],
        fields: impl Iterator<Item = &'q [u8]>,
    ) -> Result<Found, ErrorReply> {
        match self.find_hash_for_write(key, fields)? {
            Some(found) => Ok(found),
            None => Ok(self.insert(key, NewValue::from(Hash::default()), None)),
        }
    }

    /// The time that decides which fields have expired for this client. Commands from the primary or a file see all fields.
    pub fn fields_now_ms(&self) -> u64 {
        if self.access.from_primary { 0 } else { self.now.unix_ms() }
    }

    /// Deletes at most `limit` expired fields of a key, if it is a hash, and the key with its last field. Returns their number.
    pub fn expire_fields(&mut self, key: &[u8], limit: usize) -> usize {
        let Ok(Some(found)) = self.check_type(self.database().find(key), Type::Hash) else { return 0 };
        let gone = self.remove_due_fields(found, limit);
        if gone.is_empty() {
            self.database_mut().record_field_expiries(found);
        } else {
            self.fields_expired(found, key, &gone);
        }
        gone.len()
    }

    /// Removes a limited number of expired fields. Returns false if the hash became empty and was deleted.
    fn keeps_hash(&mut self, found: Found, key: &[u8]) -> bool {
        /// The maximum number of fields that one look-up removes. The background search removes the others.
        const FIELDS_MAX: usize = 64;
        let hash = self.keyspace.collection::<Hash>(self.database_index, found);
        if hash.first_expiry_ms().is_none_or(|first| first > self.fields_now_ms()) {
            return true;
        }
        let gone = self.remove_due_fields(found, FIELDS_MAX);
        self.fields_expired(found, key, &gone)
    }

    fn remove_due_fields(&mut self, found: Found, limit: usize) -> Vec<Vec<u8>> {
        let (now_ms, settings, mut gone) = (self.fields_now_ms(), self.settings(), Vec::new());
        let mut hash = self.keyspace.collection_mut::<Hash>(self.database_index, found);
        hash.remove_due(now_ms, limit, settings, |name| gone.push(name.to_vec()));
        gone
    }

    /// Records the removal of expired fields, and deletes the key if the hash is empty. Returns false if the key was deleted.
    fn fields_expired(&mut self, found: Found, key: &[u8], fields: &[Vec<u8>]) -> bool {
        self.effects.expired_fields += fields.len() as u64;
        if !self.effects.skip_propagation {
            for field in fields {
                let request = OwnedRequest::new([b"HDEL".as_slice(), key, field]);
                self.effects.expired_deletions.push((self.database_index, request));
            }
        }
        self.event(EventClass::Hash, "hexpired", key);
        self.touched_in(self.database_index, key);
        if self.remove_if_empty::<Hash>(found, key) {
            return false;
        }
        self.database_mut().record_field_expiries(found);
        true
    }

    /// Returns `found` if the key has this type or does not exist.
    ///
    /// # Errors
    /// The key holds another type.
    #[inline]
    pub fn check_type(&self, found: Option<Found>, wanted: Type) -> Result<Option<Found>, ErrorReply> {
        match found {
            Some(found) if self.database().entry(found).kind() != wanted => Err(errors::WRONG_TYPE),
            found => Ok(found),
        }
    }

    /// Deletes a key if its collection is empty, and records the `del` event. Returns false if the collection is not empty.
    pub fn remove_if_empty<T: Collection>(&mut self, found: Found, key: &[u8]) -> bool {
        let is_empty = self.keyspace.collection::<T>(self.database_index, found).is_empty();
        if is_empty {
            self.remove(found);
            self.event(EventClass::Generic, "del", key);
        }
        is_empty
    }

    /// Blocks the client until one of the keys has the required data. If blocking is not allowed, replies as after a timeout.
    pub fn block(&mut self, block: Block) {
        if self.access.deny_blocking {
            match block.on_timeout {
                TimeoutReply::NullArray => self.reply.null_array(),
                TimeoutReply::Null => self.reply.null(),
            }
        } else {
            self.effects.block = Some(block);
        }
    }

    /// Inserts an entry for a key that does not exist.
    pub fn insert(&mut self, key: &[u8], value: NewValue<'_>, expiry_ms: Option<u64>) -> Found {
        let mut entry = Entry::new(key, value, expiry_ms);
        entry.set_access(self.initial_access());
        self.event(EventClass::New, "new", key);
        let database = self.database_mut();
        let place = database.hashed(key);
        database.insert(place, entry)
    }

    /// Inserts an entry into a database that does not have its key.
    pub fn put(&mut self, database_index: usize, entry: Entry) -> Found {
        self.event_in(database_index, EventClass::New, "new", entry.key());
        let database = self.keyspace.database_mut(database_index);
        let place = database.hashed(entry.key());
        database.insert(place, entry)
    }

    /// Sets the value of a key in the selected database. `found` is the existing entry, if there is one. With `expiry` `None`
    /// the key keeps its expiry. Otherwise `expiry` sets or removes it.
    pub fn store(
        &mut self,
        found: Option<Found>,
        key: &[u8],
        value: NewValue<'_>,
        expiry: Option<Option<u64>>,
    ) -> Found {
        let Some(found) = found else { return self.insert(key, value, expiry.flatten()) };
        let clock = (!self.options.lfu).then(|| crate::access::lru_clock(self.now));
        let database = self.keyspace.database_mut(self.database_index);
        let mut entry = database.entry_mut(found);
        if let Some(clock) = clock {
            entry.set_access(clock);
        }
        let before = entry.expiry_ms();
        let after = expiry.unwrap_or(before);
        // Replace the entry of a hash completely. The database may list it as a hash with expiring fields.
        let is_plain = !Keyspace::is_slow_to_free(&entry) && entry.kind() != Type::Hash;
        if before.is_some() == after.is_some() && is_plain {
            entry.set_value(value);
            drop(entry);
            if before != after {
                database.set_expiry(found, after);
            }
        } else {
            let mut replacement = Entry::new(key, value, after);
            replacement.set_access(entry.access());
            drop(entry);
            let old = database.replace(found, replacement);
            self.keyspace.discard_entry(old);
        }
        found
    }

    /// Removes an entry from the selected database and discards it.
    pub fn remove(&mut self, found: Found) {
        self.remove_from(self.database_index, found);
    }

    /// Like [`KeyContext::remove`], but in another database.
    pub fn remove_from(&mut self, database_index: usize, found: Found) {
        let keep_size = self.keyspace.keeps_size();
        let entry = self.keyspace.database_mut(database_index).remove(found, keep_size);
        self.keyspace.discard_entry(entry);
    }

    /// Records a change of a key in the selected database. Counts the change and notifies clients that watch the key.
    #[inline]
    pub fn changed(&mut self, key: &[u8]) {
        self.effects.dirty += 1;
        self.touched_in(self.database_index, key);
    }

    /// Records a changed key for the clients that watch it.
    #[inline]
    pub fn touched_in(&mut self, database_index: usize, key: &[u8]) {
        if self.effects.track_changed_keys {
            self.effects.changed_keys.push((database_index, key.to_vec()));
        }
    }

    /// Records an event on a key of the selected database.
    #[inline]
    pub fn event(&mut self, class: EventClass, name: &'static str, key: &[u8]) {
        self.event_in(self.database_index, class, name, key);
    }

    /// Records an event on a key of another database.
    #[inline]
    pub fn event_in(&mut self, database: usize, class: EventClass, name: &'static str, key: &[u8]) {
        if self.effects.track_events {
            self.effects.events.push(KeyEvent { class, name, database, key: key.to_vec() });
        }
    }

    /// Propagates these words instead of what the client sent.
    pub fn propagate_instead<I>(&mut self, words: I)
    where
        I: IntoIterator,
        I::Item: AsRef<[u8]>,
    {
        if !self.effects.skip_propagation {
            self.propagate_request_instead(OwnedRequest::new(words));
        }
    }

    /// Propagates this request instead of what the client sent.
    pub fn propagate_request_instead(&mut self, request: OwnedRequest) {
        match &mut self.effects.propagation {
            Propagation::Instead(requests) => requests.push(request),
            Propagation::Verbatim => self.effects.propagation = Propagation::Instead(vec![request]),
        }
    }

    /// Replies with a string value. Callers must check the type first; other types give a null reply.
    pub fn reply_value(&mut self, found: Found) {
        let entry = self.keyspace.database(self.database_index).entry(found);
        match entry.text() {
            Some(text) => text.write_to(self.reply),
            None => self.reply.null(),
        }
    }

    /// The name of the key of an entry, for callers that have only the entry.
    pub fn key_of(&self, found: Found) -> Vec<u8> {
        self.database().entry(found).key().to_vec()
    }
}
