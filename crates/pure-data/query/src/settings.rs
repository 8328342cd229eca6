//! The inputs of a plan, besides the words of its command.

use crate::Cursors;
use shoal_index::{Definition, Synonyms};
use std::fmt;
use std::sync::Arc;

/// A command that reads an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Search,
    Aggregate,
    Hybrid,
    Profile,
    Explain,
    ExplainCli,
    Info,
    TagValues,
    SpellCheck,
}

/// The directives of the node that got the command. They also apply on the other shards.
pub type Settings = shoal_protocol::module_defaults::SearchDefaults;

/// The index that a command names.
#[derive(Clone, Debug)]
pub struct Subject {
    pub name: Vec<u8>,
    pub definition: Arc<Definition>,
    pub synonyms: Arc<Synonyms>,
}

/// The terms of FT.DICTADD. Clones share them.
pub type Dictionary = rpds::RedBlackTreeSetSync<Vec<u8>>;

/// The state of the node and of the client.
pub struct Circumstances<'a> {
    pub settings: Settings,
    pub is_resp3: bool,
    /// Each round has only one answer.
    pub is_alone: bool,
    /// The source of samples and of cursor ids.
    pub seed: u64,
    pub dictionary: &'a dyn Fn(&[u8]) -> Option<Dictionary>,
    pub cursors: &'a Cursors,
    /// The monotonic time.
    pub now_ms: u64,
}

impl Kind {
    pub(crate) const ALL: [Self; 9] = [
        Self::Search,
        Self::Aggregate,
        Self::Hybrid,
        Self::Profile,
        Self::Explain,
        Self::ExplainCli,
        Self::Info,
        Self::TagValues,
        Self::SpellCheck,
    ];
}

impl fmt::Debug for Circumstances<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Circumstances").field("settings", &self.settings).finish_non_exhaustive()
    }
}
