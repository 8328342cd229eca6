//! Reads the part of a snapshot that precedes its keys.

use crate::{ErrorKind, Outcome};
use shoal_formats::rdb::RdbEvent;
use shoal_manager::definitions::Definitions;
use shoal_manager::restore::read_events;
use shoal_spanning::{Ledger, Record};
use shoal_store::snapshot::SPANS_AUX;
use std::ops::ControlFlow;
use std::path::Path;

/// The part of a snapshot before its keys.
#[derive(Default)]
pub struct Head {
    pub version: u16,
    /// The open transactions across shards.
    pub records: Vec<Record>,
    pub libraries: Vec<Vec<u8>>,
    pub definitions: Definitions,
    /// The file is the base of an append-only file, so other files have the later writes.
    pub is_append_only_base: bool,
}

/// Reads a snapshot up to its first database.
///
/// # Errors
/// The file cannot be read, or is damaged.
pub fn read(path: &Path) -> Outcome<Head> {
    let mut head = Head::default();
    read_events(path, None, |event| {
        match event {
            RdbEvent::Begin { version } => head.version = version,
            RdbEvent::Aux { name, value } if name == SPANS_AUX.as_bytes() => {
                head.records = Ledger::records_in(value).ok_or_else(|| {
                    ErrorKind::Damaged.error("A snapshot has invalid records of transactions.")
                })?;
            }
            RdbEvent::Aux { name: b"aof-base", value } => head.is_append_only_base = value == b"1",
            RdbEvent::Function(code) => head.libraries.push(code.to_vec()),
            RdbEvent::SelectDatabase(_) => return Ok(ControlFlow::Break(())),
            _ => head.definitions.see(&event),
        }
        Outcome::Ok(ControlFlow::Continue(()))
    })?;
    Ok(head)
}

/// The records of the transactions across shards that are open in a snapshot.
///
/// # Errors
/// The file cannot be read.
pub fn open_records(path: &Path) -> Outcome<Vec<Record>> {
    Ok(read(path)?.records)
}
