//! One search index of one shard. See `docs/development/search.md`.

mod budget;
pub mod definition;

pub use budget::{Budget, Exhausted};
pub use definition::Definition;
