//! The entry point of a crate that adds [types of modules](crate::module) and their commands.

use crate::commands::Handler;
use crate::context::StoreOptions;
use crate::database::Database;
use crate::module::ModuleType;
use shoal_protocol::{Command, CommandId, Request};

/// The handlers and types of one crate.
#[derive(Debug)]
pub struct Family {
    /// The result of [`shoal_protocol::handlers`].
    pub handlers: [Option<Handler>; CommandId::COUNT],
    pub types: &'static [&'static ModuleType],
    pub unnamed_keys: Option<UnnamedKeys>,
}

/// Returns the keys that a request of the family finds by their labels, or can create, without naming them.
/// It need not follow [`crate::module::ModuleValue::linked_keys`]. The request can be invalid.
pub type UnnamedKeys = fn(&Command, &Request<'_>, &Database, &StoreOptions) -> Vec<Vec<u8>>;
