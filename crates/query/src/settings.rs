//! The inputs of a plan, besides the words of its command.

use crate::Cursors;
use shoal_index::{Definition, Synonyms};
use std::collections::BTreeSet;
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
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub dialect: u8,
    pub min_prefix: usize,
    pub max_expansions: usize,
    pub max_search_results: usize,
    pub max_aggregate_results: usize,
    /// 0 means no limit.
    pub timeout_ms: u64,
    /// A gap in the results is a warning, not an error.
    pub allows_partial: bool,
    pub cursor_idle_ms: u64,
    pub tanh_factor: f64,
    pub default_scorer: &'static str,
    /// The limit for the rows of one query, on each node.
    pub memory_max_bytes: usize,
}

/// The index that a command names.
#[derive(Clone, Debug)]
pub struct Subject {
    pub name: Vec<u8>,
    pub definition: Arc<Definition>,
    pub synonyms: Arc<Synonyms>,
}

/// The terms of FT.DICTADD.
pub type Dictionary = Arc<BTreeSet<Vec<u8>>>;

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
    pub user: &'a [u8],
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

impl Default for Settings {
    fn default() -> Self {
        Self {
            dialect: 1,
            min_prefix: 2,
            max_expansions: 200,
            max_search_results: 1_000_000,
            max_aggregate_results: usize::MAX,
            timeout_ms: 500,
            allows_partial: false,
            cursor_idle_ms: 300_000,
            tanh_factor: 4.0,
            default_scorer: "BM25STD",
            memory_max_bytes: 256 << 20,
        }
    }
}

impl fmt::Debug for Circumstances<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Circumstances").field("settings", &self.settings).finish_non_exhaustive()
    }
}
