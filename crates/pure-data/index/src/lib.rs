//! One search index of one shard. See `docs/development/search.md` and `docs/search-queries.md`.
//!
//! | module | job |
//! |---|---|
//! | `definition` | the arguments of FT.CREATE |
//! | `storage` | collections whose clones share pages |
//! | `document`, `fields` | the values of a key; the structures for each type of field |
//! | `index`, `failures`, `saved` | the changes of an index; documents with bad values; graphs in snapshots |
//! | `language`, `pattern` | words, stems and sounds; wildcards and similar words |
//! | `query`, `search` | the query language; matches and scores |

mod budget;
pub mod definition;
mod document;
mod errors;
mod failures;
mod fields;
mod fuzz;
mod index;
mod language;
mod pattern;
mod query;
mod saved;
mod search;
mod storage;
#[cfg(test)]
mod tests;

pub use budget::{Budget, Exhausted};
pub use definition::Definition;
pub use failures::Failure;
pub use fuzz::{fuzz_definition, fuzz_graph, fuzz_query};
pub use index::{Cell, DocumentId, Index, compare_keys};
pub use language::{fold, words as split_words};
pub use pattern::edit_distance;
pub use query::{Outline, Query, QueryOptions, Synonyms};
pub use search::{Best, Explanation, Facts, Hit, Reader, Scope, Scores, Searched, Statistics};
