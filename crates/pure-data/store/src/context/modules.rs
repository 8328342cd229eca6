//! The way of handlers to the values of modules. Unlike a collection, such a value stays when it is empty.
//!
//! [`KeyContext::store`] creates or replaces one, with a [`crate::module::Module`]. A [`Found`] is valid only
//! until the next key is added or deleted, and each search can delete an expired key.

use super::{Change, Edited, Editor, Evicts, KeyContext};
use crate::database::Found;
use crate::entry::{Value, ValueMut};
use crate::module::ModuleValue;
use shoal_protocol::{ErrorReply, Outcome, Reply, errors};

const NO_ROOM: ErrorReply = ErrorReply::new("OOM The value would be larger than the memory limit");
const NO_FREE_ROOM: ErrorReply =
    ErrorReply::new("OOM The value needs more memory than is free. Raise maxmemory, or delete keys");
/// A growth up to this size can pass the memory limit, as any other write can.
const UNCHECKED_GROWTH_BYTES: u64 = 32 * 1024;

impl<'r> KeyContext<'_, 'r> {
    /// Finds a value for a read, see [`KeyContext::find_for_read`].
    ///
    /// # Errors
    /// The key holds another type.
    #[inline]
    pub fn find_module<T: ModuleValue>(&mut self, key: &[u8]) -> Result<Option<Found>, ErrorReply> {
        self.find_for_read(key).map(|found| self.require_module::<T>(found)).transpose()
    }

    /// Finds a value for a write, see [`KeyContext::find_for_write`].
    ///
    /// # Errors
    /// The key holds another type.
    #[inline]
    pub fn find_module_for_write<T: ModuleValue>(&mut self, key: &[u8]) -> Result<Option<Found>, ErrorReply> {
        self.find_for_write(key).map(|found| self.require_module::<T>(found)).transpose()
    }

    #[inline]
    fn require_module<T: ModuleValue>(&self, found: Found) -> Result<Found, ErrorReply> {
        self.database().entry(found).value().module::<T>().map(|_| found).ok_or(errors::WRONG_TYPE)
    }

    /// Passes a value and the reply to `read`. The caller has checked the type.
    #[inline]
    pub fn read_module<T: ModuleValue, R>(
        &mut self,
        found: Found,
        read: impl FnOnce(&T, &mut Reply<'r>) -> R,
    ) -> R {
        let entry = self.keyspace.database(self.database_index).entry(found);
        read(entry.value().module().expect("callers have looked at the type"), self.reply)
    }

    /// Changes a value, and records the change. The caller has checked the type.
    ///
    /// # Errors
    /// The error of `edit`.
    #[inline]
    pub fn edit_module<T: ModuleValue>(
        &mut self,
        found: Found,
        key: &[u8],
        edit: impl FnOnce(&mut T, Editor<'_, 'r>) -> Edited,
    ) -> Outcome {
        let editor = Editor { settings: self.settings(), reply: self.reply, rng: self.rng };
        let edited =
            self.keyspace.0.database_mut(self.database_index).edit_value(found, |value| match value {
                ValueMut::Module(module) => module.downcast_mut().map(|value| edit(value, editor)),
                _ => None,
            });
        let edited = edited.expect("callers have looked at the type");
        if !edited.as_ref().is_ok_and(|change| change.is_some()) {
            self.database_mut().note_same(found);
        }
        self.record(key, edited?);
        Ok(())
    }

    /// Checks a size that a client has chosen, before the memory is allocated. A replica obeys its primary.
    ///
    /// # Errors
    /// No value of this size can fit into the memory.
    pub fn require_room(&self, value_bytes: u64) -> Outcome {
        self.room()(value_bytes, 0)
    }

    /// Returns the check of [`KeyContext::require_room`] in a form that an edit can use. Its second argument
    /// is the part of the value that is about to be allocated. That part must fit beside the other keys,
    /// unless they can be evicted.
    #[inline]
    pub fn room(&self) -> impl Fn(u64, u64) -> Outcome + use<> {
        let max_bytes = if self.access.from_primary { u64::MAX } else { self.options.value_max_bytes };
        let kept_share = self.kept_share();
        let gauge = self.options.memory;
        move |value_bytes, added_bytes| {
            if value_bytes > max_bytes {
                return Err(NO_ROOM);
            }
            let fits = added_bytes <= UNCHECKED_GROWTH_BYTES
                || added_bytes
                    <= max_bytes.saturating_sub((gauge.counted_bytes() as f64 * kept_share) as u64);
            if fits { Ok(()) } else { Err(NO_FREE_ROOM) }
        }
    }

    /// The share of the memory that cannot be freed.
    /// It assumes that all keys are like those of this database.
    #[inline]
    fn kept_share(&self) -> f64 {
        match self.options.evicts {
            // The size of values that wait to be freed is unknown.
            _ if self.keyspace.has_garbage() || self.keyspace.garbage_memory().bytes() > 0 => 0.0,
            Evicts::Nothing => 1.0,
            Evicts::ExpiringKeys => {
                1.0 - self.database().expiring_len() as f64 / self.database().len().max(1) as f64
            }
            Evicts::AllKeys => 0.0,
        }
    }

    /// Lets the values that are linked with a key follow its new name. RENAME calls it first.
    pub(super) fn rename_links(&mut self, old: &[u8], new: &[u8]) {
        for key in self.database().direct_links(old) {
            let Some(found) = self.database().find(&key) else { continue };
            self.database_mut().edit_value(found, |value| {
                if let ValueMut::Module(module) = value {
                    module.value_mut().rename_link(old, new);
                }
            });
            self.record(&key, Change::QUIET.counted_as(0));
        }
    }

    /// Notes that the result of a command depends on `Access::from_redis` or `Access::from_release_0_3`. The
    /// handler must propagate that result. A replica passes on the bytes of its primary instead, so its own
    /// replicas need a snapshot.
    pub fn note_result_of_sender(&mut self) {
        self.effects.0.has_result_of_sender |= self.access.from_redis || self.access.from_release_0_3;
    }
}

impl<'a> Value<'a> {
    /// The value of a module, if it has this type.
    #[inline]
    pub fn module<T: ModuleValue>(self) -> Option<&'a T> {
        match self {
            Self::Module(module) => module.downcast(),
            _ => None,
        }
    }
}
