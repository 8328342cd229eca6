//! The search indexes of a database. See `docs/development/search.md`.
//!
//! | module | job |
//! |---|---|
//! | `catalogue` | the definitions, and the commands that read and change them |
//! | `indexes`, `live` | all indexes of a database; one index that follows the keys |
//! | `routes`, `scan` | the indexes of a key; the walk over the existing keys |
//! | `upkeep`, `room`, `purge` | the work between commands; its memory; the deletion of all documents |
//! | `tentative` | the view of a transaction across shards |
//! | `running` | a query on this shard, at once or as a long read |
//! | `commands`, `cursors`, `shard` | the handlers for clients, and for other nodes |
//! | `suggestions` | the type of FT.SUGADD |

mod catalogue;
mod commands;
mod cursors;
mod indexes;
mod live;
mod purge;
mod room;
mod routes;
mod running;
mod scan;
pub mod shard;
mod suggestions;
mod tentative;
#[cfg(test)]
mod tests;
pub mod upkeep;

pub use catalogue::{Catalogue, Decision, Merger, Page, Reach, Role};
pub use cursors::{cursor_prefixes, read_cursor};
pub use indexes::DatabaseIndexes;
pub use purge::{OTHER_INDEX, delete_slice};
pub use room::Room;
pub use running::Asker;
pub use tentative::Tentative;

use shoal_store::family::Family;

pub static FAMILY: Family =
    Family { handlers: commands::HANDLERS, types: &[&suggestions::TYPE], unnamed_keys: None };
