//! Finds the numbers of writes in the memory of a node, and in its files.

use super::keys::numbers_in;
use shoal_protocol::value::Value as Reply;
use shoal_state_machine::{Monotonic, Now};
use shoal_store::snapshot::{BuildOptions, LoadOptions, Loader};
use shoal_store::{Collection as _, Entry, Hasher, Keyspace, Layout, StoreOptions, Text, Value};
use std::collections::BTreeSet;

/// No run uses more databases.
const DATABASES: usize = 16;
/// The number that the operator writes to its own keys. No check follows it.
pub(super) const FILLER: u64 = 0;

/// The numbers of writes.
pub(super) type Writes = BTreeSet<u64>;

/// Returns the writes in a snapshot, or the reason why it cannot be loaded.
pub(super) fn writes_in_snapshot(file: &[u8]) -> Result<Writes, String> {
    let hasher = Hasher::new(1, 2);
    let options =
        LoadOptions::new(Now::new(Monotonic(0), 0), BuildOptions::new(&StoreOptions::default(), hasher));
    let mut keys = Keyspace::new(DATABASES, Layout::Single, hasher);
    Loader::new(options).feed(&mut keys, file).map_err(|error| error.to_string())?;
    let mut writes = Writes::new();
    for database in keys.databases() {
        database.for_each(|entry| add_writes(entry, &mut writes));
    }
    Ok(writes)
}

/// Adds the writes that the value of a key has.
pub(super) fn add_writes(entry: &Entry, writes: &mut Writes) {
    let mut add = |text: Text<'_>| {
        let reply = text.with_bytes(|bytes| Reply::Bulk(bytes.into()));
        writes.extend(numbers_in(&reply).into_iter().flatten().filter(|number| *number != FILLER));
    };
    entry.with_plain(|entry| match entry.value() {
        Value::String(text) => add(text),
        Value::List(list) => (0..list.len()).for_each(|index| _ = list.get(index, &mut add)),
        _ => {}
    });
}

/// A number that grows with each write to a key.
pub(super) fn length(entry: &Entry) -> usize {
    entry.with_plain(|entry| match entry.value() {
        Value::String(text) => text.with_bytes(<[u8]>::len),
        Value::List(list) => list.len(),
        _ => 0,
    })
}
