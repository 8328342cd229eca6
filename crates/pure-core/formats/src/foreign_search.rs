//! The search indexes and dictionaries in snapshots of Redis and Valkey, as the commands that create them.
//!
//! `docs/development/rdb.md` describes the layouts.

mod redis;
mod valkey;

use crate::rdb::module_aux::{REDIS_DICTIONARIES, REDIS_INDEXES, VALKEY_INDEXES};
use crate::rdb::{ModuleField, ModuleId, aux_fields};

/// The words of a command.
type Words = Vec<Vec<u8>>;
type Field = ModuleField<Vec<u8>>;

/// An index or a dictionary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignDefinition {
    pub database: u64,
    /// Empty if the record has definitions whose names cannot be read.
    pub name: Vec<u8>,
    /// FT.CREATE, then each FT.SYNUPDATE and FT.ALIASADD; or FT.DICTADD.
    /// `None` if a part of the definition is unknown.
    pub commands: Option<Vec<Words>>,
}

impl ForeignDefinition {
    const UNREADABLE: Self = Self { database: 0, name: Vec::new(), commands: None };
}

/// Reads the data of [`crate::rdb::RdbEvent::ModuleAux`], which are not trusted.
/// Returns `None` if the record belongs to another module.
pub fn read(id: ModuleId, data: &[u8]) -> Option<Vec<ForeignDefinition>> {
    let fields = aux_fields(data);
    match id.name().as_str() {
        REDIS_INDEXES => Some(redis::read_indexes(id.version(), &fields)),
        REDIS_DICTIONARIES => Some(redis::read_dictionaries(&fields)),
        VALKEY_INDEXES => Some(valkey::read_indexes(id.version(), &fields)),
        _ => None,
    }
}

fn number(field: &Field) -> Option<u64> {
    match field {
        Field::Unsigned(number) => Some(*number),
        Field::Signed(number) => Some(number.cast_unsigned()),
        _ => None,
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}
