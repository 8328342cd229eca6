//! The way of handlers to hashes and sets, whose elements can expire.
//!
//! Only a primary deletes an expired element, and it propagates that deletion. A command from the primary
//! sees all elements. So a write must first delete the expired elements on which its result depends, or a
//! replica would get another result. A read only has to hide them.

use super::{Change, EventClass, KeyContext};
use crate::database::Found;
use crate::types::hash::Live;
use crate::types::{Expiring, Hash, Set, Type};
use shoal_protocol::{ErrorReply, Outcome, OwnedRequest, Reply};

/// The most elements that one look-up removes. The background search removes the others.
const REMOVED_PER_LOOK_UP: usize = 64;

/// The words in which the commands and events of a type speak of its expiring elements.
pub(crate) trait ElementWords: Expiring {
    const CLASS: EventClass;
    /// The word before the list of elements in a command.
    const KEYWORD: &'static str;
    const REMOVE_COMMAND: &'static [u8];
    const EXPIRE_COMMAND: &'static [u8];
    const PERSIST_COMMAND: &'static [u8];
    const REMOVE_EVENT: &'static str;
    const EXPIRE_EVENT: &'static str;
    const PERSIST_EVENT: &'static str;
    const EXPIRED_EVENT: &'static str;
}

impl ElementWords for Hash {
    const CLASS: EventClass = EventClass::Hash;
    const KEYWORD: &'static str = "FIELDS";
    const REMOVE_COMMAND: &'static [u8] = b"HDEL";
    const EXPIRE_COMMAND: &'static [u8] = b"HPEXPIREAT";
    const PERSIST_COMMAND: &'static [u8] = b"HPERSIST";
    const REMOVE_EVENT: &'static str = "hdel";
    const EXPIRE_EVENT: &'static str = "hexpire";
    const PERSIST_EVENT: &'static str = "hpersist";
    const EXPIRED_EVENT: &'static str = "hexpired";
}

impl ElementWords for Set {
    const CLASS: EventClass = EventClass::Set;
    const KEYWORD: &'static str = "MEMBERS";
    const REMOVE_COMMAND: &'static [u8] = b"SREM";
    const EXPIRE_COMMAND: &'static [u8] = b"SPEXPIREAT";
    const PERSIST_COMMAND: &'static [u8] = b"SPERSIST";
    const REMOVE_EVENT: &'static str = "srem";
    const EXPIRE_EVENT: &'static str = "sexpire";
    const PERSIST_EVENT: &'static str = "spersist";
    const EXPIRED_EVENT: &'static str = "sexpired";
}

impl<'r> KeyContext<'_, 'r> {
    /// The time that decides which fields and members have expired for this client.
    pub fn fields_now_ms(&self) -> u64 {
        if self.access.sees_expired() { 0 } else { self.now.unix_ms() }
    }

    /// Finds a collection for a read, see [`KeyContext::find_for_read`]. A primary first deletes expired
    /// elements, up to a limit. The caller hides the remaining ones, with [`KeyContext::fields_now_ms`].
    #[inline]
    pub(crate) fn find_timed<T: ElementWords>(&mut self, key: &[u8]) -> Result<Option<Found>, ErrorReply> {
        let found = self.find_collection::<T>(key)?;
        if !self.access.reads_delete() || self.database().timed_collections_len() == 0 {
            return Ok(found);
        }
        Ok(found.filter(|found| self.expire_elements::<T>(*found, key, REMOVED_PER_LOOK_UP).keeps_key))
    }

    /// Finds a collection for a write to some elements, see [`KeyContext::find_for_write`].
    /// Deletes these elements first if they have expired.
    #[inline]
    pub(crate) fn find_timed_for_write<'q, T: ElementWords>(
        &mut self,
        key: &[u8],
        names: impl Iterator<Item = &'q [u8]>,
    ) -> Result<Option<Found>, ErrorReply> {
        let found = self.find_collection_for_write::<T>(key)?;
        if self.database().timed_collections_len() == 0 {
            return Ok(found);
        }
        Ok(found.filter(|found| self.expire_named::<T>(*found, key, names)))
    }

    /// Like [`KeyContext::find_timed_for_write`], but inserts an empty hash if the key does not exist.
    /// The caller must add a field before the command ends.
    pub(crate) fn find_or_insert_hash<'q>(
        &mut self,
        key: &[u8],
        fields: impl Iterator<Item = &'q [u8]>,
    ) -> Result<Found, ErrorReply> {
        Ok(self
            .find_timed_for_write::<Hash>(key, fields)?
            .unwrap_or_else(|| self.create(key, Hash::default())))
    }

    /// Like [`KeyContext::read`], for the fields of a hash that have not expired.
    #[inline]
    pub(crate) fn read_hash(
        &mut self,
        key: &[u8],
        read: impl FnOnce(Option<Live<'_>>, &mut Reply<'r>),
    ) -> Outcome {
        let found = self.find_timed::<Hash>(key)?;
        let hash = found.map(|found| self.keyspace.collection::<Hash>(self.database_index, found));
        read(hash.as_ref().map(|hash| hash.live(self.fields_now_ms())), self.reply);
        Ok(())
    }

    /// Deletes all expired members of a key, if it is a set. It must precede the look-ups of a write whose
    /// result depends on the whole set.
    #[inline]
    pub(crate) fn expire_all_members(&mut self, key: &[u8]) {
        if self.database().timed_collections_len() > 0
            && let Some(found) = self.find(key)
            && self.database().entry(found).kind() == Type::Set
        {
            self.expire_elements::<Set>(found, key, usize::MAX);
        }
    }

    /// Deletes at most `limit` expired fields or members of a key, and the key with its last element.
    /// Returns their number.
    pub fn expire_fields(&mut self, key: &[u8], limit: usize) -> usize {
        let Some(found) = self.database().find(key) else { return 0 };
        let kind = self.database().entry(found).kind();
        let count = match kind {
            Type::Hash => self.expire_elements::<Hash>(found, key, limit).count,
            Type::Set => self.expire_elements::<Set>(found, key, limit).count,
            _ => 0,
        };
        if count == 0 {
            self.database_mut().record_field_expiries(found);
        }
        count
    }

    /// Tells the search for expired elements that the expiries in a hash or set have changed.
    pub(crate) fn reschedule_fields(&mut self, key: &[u8]) {
        if let Some(found) = self.database().find(key) {
            self.database_mut().record_field_expiries(found);
        }
    }

    /// Adds the changed elements to the last event. Only the events of hashes name them.
    pub(crate) fn name_elements<T: ElementWords>(&mut self, names: impl IntoIterator<Item: AsRef<[u8]>>) {
        if T::TYPE == Type::Hash {
            self.effects.name_fields(self.options, names);
        }
    }

    /// Deletes some expired elements, and certainly the named ones. Returns false if the key was deleted.
    fn expire_named<'q, T: ElementWords>(
        &mut self,
        found: Found,
        key: &[u8],
        names: impl Iterator<Item = &'q [u8]>,
    ) -> bool {
        if !self.expire_elements::<T>(found, key, REMOVED_PER_LOOK_UP).keeps_key {
            return false;
        }
        let now_ms = self.fields_now_ms();
        let collection = self.keyspace.collection::<T>(self.database_index, found);
        if !collection.has_due(now_ms) {
            return true;
        }
        let mut due: Vec<&[u8]> = names.filter(|name| collection.is_due(name, now_ms)).collect();
        if due.is_empty() {
            return true;
        }
        let settings = self.settings();
        self.database_mut().edit(found, |collection: &mut T| {
            due.retain(|name| collection.remove_element(name, settings));
        });
        self.record_expired_elements::<T>(found, key, &due)
    }

    fn expire_elements<T: ElementWords>(&mut self, found: Found, key: &[u8], limit: usize) -> Expired {
        let now_ms = self.fields_now_ms();
        if !self.keyspace.collection::<T>(self.database_index, found).has_due(now_ms) {
            return Expired { count: 0, keeps_key: true };
        }
        let settings = self.settings();
        let mut gone = Vec::new();
        let count = self.database_mut().edit(found, |collection: &mut T| {
            collection.remove_due(now_ms, limit, settings, |name| gone.push(name.to_vec()))
        });
        Expired { count, keeps_key: self.record_expired_elements::<T>(found, key, &gone) }
    }

    /// Records the removal of expired elements, and deletes the key if none is left.
    /// Returns false if the key was deleted.
    fn record_expired_elements<T: ElementWords>(
        &mut self,
        found: Found,
        key: &[u8],
        names: &[impl AsRef<[u8]>],
    ) -> bool {
        self.keyspace.0.record_expired(found.slot(), self.now.monotonic);
        self.effects.0.expired_fields += names.len() as u64;
        if !self.effects.skip_propagation {
            for name in names {
                let request = OwnedRequest::new([T::REMOVE_COMMAND, key, name.as_ref()]);
                self.effects.0.expired_deletions.push((self.database_index, request));
            }
        }
        self.record(key, Change::new(T::CLASS, T::EXPIRED_EVENT).counted_as(0));
        self.name_elements::<T>(names);
        if self.keyspace.collection::<T>(self.database_index, found).is_empty() {
            self.remove_empty(found, key);
            return false;
        }
        self.database_mut().record_field_expiries(found);
        true
    }
}

/// The result of a deletion of expired elements.
struct Expired {
    count: usize,
    keeps_key: bool,
}
