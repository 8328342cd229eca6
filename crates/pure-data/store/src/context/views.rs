//! The parts of the store that a handler can use directly.

use super::Change;
use crate::account::Kept;
use crate::database::{Database, Found, Indexes, Indexing, Listing};
use crate::entry::Entry;
use crate::garbage::Garbage;
use crate::keyspace::Keyspace;
use crate::removed::Removed;
use crate::types::Settings;
use shoal_protocol::{ErrorReply, Reply};
use shoal_state_machine::Rng;
use std::sync::Arc;

/// The result of a function that edits a value. With an error, the value must be unchanged.
pub type Edited = Result<Change, ErrorReply>;

/// The keys, as a handler sees them: it can only read.
#[derive(Debug)]
pub struct Keys<'a>(pub(super) &'a mut Keyspace);

impl<'a> From<&'a mut Keyspace> for Keys<'a> {
    fn from(keyspace: &'a mut Keyspace) -> Self {
        Self(keyspace)
    }
}

impl Keys<'_> {
    /// See [`Keyspace::with_indexes`].
    pub fn with_indexes<T: Indexes + Default, R>(
        &mut self,
        database: usize,
        run: impl FnOnce(&mut T, &mut Indexing, &Database) -> R,
    ) -> R {
        self.0.with_indexes(database, run)
    }

    /// Leaves the memory of dropped indexes to the shell.
    pub fn discard_removed(&mut self, removed: Removed) {
        self.0.discard(Garbage::Removed(removed));
    }

    /// See [`Entry::freeze`]. The value stays the same.
    pub(crate) fn frozen_twin(&mut self, database: usize, found: Found) -> Entry {
        self.0.database_mut(database).freeze(found)
    }

    /// A frozen view of a key, which counts for [`Keyspace::view_memory`].
    pub(crate) fn freeze(&mut self, database: usize, found: Found) -> Arc<Kept> {
        let twin = self.frozen_twin(database, found);
        self.view_memory().find_view(&twin).unwrap_or_else(|| self.view_memory().borrow(database, twin))
    }

    /// See [`crate::Database::begin_listing`].
    pub(crate) fn begin_listing(
        &mut self,
        database: usize,
        pattern: &[u8],
        only_slot: Option<u16>,
        expired_at_ms: Option<u64>,
    ) -> Listing {
        self.0.database_mut(database).begin_listing(pattern, only_slot, expired_at_ms)
    }
}

impl std::ops::Deref for Keys<'_> {
    type Target = Keyspace;

    #[inline]
    fn deref(&self) -> &Keyspace {
        self.0
    }
}

/// The parts of the context that a handler can use while it edits a collection.
#[derive(Debug)]
pub struct Editor<'a, 'r> {
    pub reply: &'a mut Reply<'r>,
    pub rng: &'a mut Rng,
    pub settings: Settings<'a>,
}
