//! The keyspace: tables, values, expiry and the handlers of data commands.

pub mod access;
pub mod commands;
pub mod context;
pub mod database;
pub mod digest;
pub mod entry;
pub mod eviction;
mod field_expiry;
pub mod geohash;
mod growth;
pub mod hasher;
pub mod keyspace;
mod known_keys;
mod long_double;
pub mod populate;
pub mod prefetch;
pub mod sample;
pub mod snapshot;
pub mod table;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod types;

pub use context::{Access, Block, Change, Effects, EncodingLimits, KeyContext, StoreOptions, TimeoutReply};
pub use database::{Database, Found, Garbage, Layout};
pub use entry::{Entry, NewValue, Text, Value, ValueMut};
pub use hasher::Hasher;
pub use keyspace::Keyspace;
pub use types::{Collection, Object, Settings, Type};
