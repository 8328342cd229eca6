//! Reads the part of a snapshot that precedes its keys.

use crate::{ErrorKind, Outcome};
use shoal_formats::rdb::{Author, LINEAGE_AUX, RdbEvent, SPANS_AUX};
use shoal_manager::definitions::Definitions;
use shoal_manager::restore::read_events;
use shoal_spanning::{Ledger, Record};
use std::ops::ControlFlow;
use std::path::Path;

/// The part of a snapshot before its keys.
#[derive(Default)]
pub struct Head {
    pub version: u16,
    pub author: Author,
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
    read_events_of(path, false)
}

/// Like [`read`], with all search definitions. Valkey writes its indexes after the keys, and Redis its
/// dictionaries. So this reads the whole file, unless its lineage shows that Shoal has written it.
///
/// # Errors
/// The file cannot be read, or is damaged.
pub fn read_with_definitions(path: &Path) -> Outcome<Head> {
    read_events_of(path, true)
}

fn read_events_of(path: &Path, mut reads_on: bool) -> Outcome<Head> {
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
            RdbEvent::Aux { name: b"redis-ver", value } => {
                head.author = Author::of_snapshot(Some(value), false);
            }
            RdbEvent::Aux { name, .. } if name == LINEAGE_AUX.as_bytes() => {
                head.author = Author::Shoal;
                reads_on = false;
            }
            RdbEvent::Function(code) => head.libraries.push(code.to_vec()),
            RdbEvent::SelectDatabase(_) if !reads_on => return Ok(ControlFlow::Break(())),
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

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_formats::rdb::ModuleId;

    #[test]
    fn an_index_after_the_keys_is_found() {
        let schema = b"\x0a\x01i\x18\x01\x40\x03\x32\x0a\x0a\x01n\x12\x01n\x1a\x02\x12\x00";
        let bytes = [
            &b"REDIS0011\xfe\x00\x00\x01k\x01v\xf7\x81"[..],
            &ModuleId::new("Vk-Search", 1).0.to_be_bytes(),
            b"\x02\x02\x02\x01\x02\x01\x05\x15\x1a\x13",
            schema,
            b"\x00\xff\0\0\0\0\0\0\0\0",
        ];
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes.concat()).unwrap();
        assert!(read(file.path()).unwrap().definitions.0.is_empty());
        let mut head = read_with_definitions(file.path()).unwrap();
        assert_eq!(head.definitions.at(3).titles().len(), 1);
    }
}
