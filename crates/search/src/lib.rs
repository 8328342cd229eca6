//! The search indexes of a database. See `docs/development/search.md`.
//!
//! | module | job |
//! |---|---|
//! | `catalogue` | the definitions, and the commands that read and change them |
//! | `indexes`, `live` | all indexes of a database; one index that follows the keys |
//! | `upkeep` | the work between commands |
//! | `running` | a query on this shard, at once or as a long read |
//! | `commands`, `shard` | the handlers for clients, and for other nodes |
//! | `suggestions` | the type of FT.SUGADD |

mod catalogue;
mod commands;
mod indexes;
mod live;
mod running;
pub mod shard;
mod suggestions;
#[cfg(test)]
mod tests;
pub mod upkeep;

pub use catalogue::{Catalogue, Reach, Role};
pub use indexes::DatabaseIndexes;
pub use running::Asker;

use shoal_store::module::Family;

pub static FAMILY: Family =
    Family { handlers: commands::HANDLERS, types: &[&suggestions::TYPE], unnamed_keys: None };
