//! The parts of the store that a handler can use directly.

use super::Change;
use crate::keyspace::Keyspace;
use crate::types::Settings;
use shoal_protocol::{ErrorReply, Reply};
use shoal_state_machine::Rng;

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
