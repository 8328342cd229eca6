//! The number of keys and a digest for each slot of a snapshot.
//! Equal keys give equal results, whatever their order and encoding.

use super::copy;
use crate::local_keys;
use shoal_formats::rdb::{RdbCopier, RdbWriter};
use shoal_manager::Operator;
use shoal_protocol::SlotRanges;
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use shoal_source::{ErrorKind, Outcome, head};
use shoal_state_machine::{Monotonic, Now};
use shoal_store::data_digest::content_digest;
use shoal_store::digest::Digest;
use shoal_store::snapshot::{BuildOptions, LoadOptions, Loader};
use shoal_store::table::Item as _;
use shoal_store::{Entry, Hasher, Keyspace, Layout, Text, Value};
use std::path::Path;

/// The first bytes of a HyperLogLog.
const SKETCH_PREFIX: &[u8] = b"HYLL";

pub(super) struct Census {
    slots: Vec<Count>,
    /// Keys that have expired by this time do not count, because no restore would send them.
    now_ms: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Count {
    keys: u64,
    digest: Digest,
}

impl Census {
    pub fn new(now_ms: u64) -> Self {
        Self { slots: vec![Count::default(); usize::from(SLOT_COUNT)], now_ms }
    }

    /// Adds the keys of a snapshot. `route` returns the database in which a key counts, or `None` to leave it
    /// out.
    pub fn add(
        &mut self,
        operator: &Operator,
        path: &Path,
        mut route: impl FnMut(u64, &[u8]) -> Option<u64>,
    ) -> Outcome {
        let mut databases = std::collections::BTreeSet::new();
        copy::names(operator, path, |database, key| databases.extend(route(database, key)))?;
        for database in databases {
            self.add_database(operator, path, database, &mut route)?;
        }
        Ok(())
    }

    /// The slots among `slots` in which the two differ.
    pub fn differences(&self, other: &Self, slots: &SlotRanges) -> SlotRanges {
        slots
            .iter()
            .filter(|slot| self.slots[usize::from(*slot)] != other.slots[usize::from(*slot)])
            .collect()
    }

    pub fn keys_in(&self, slots: &SlotRanges) -> u64 {
        slots.iter().map(|slot| self.slots[usize::from(slot)].keys).sum()
    }

    /// Loads a few keys at a time, so that a large snapshot needs little memory.
    fn add_database(
        &mut self,
        operator: &Operator,
        path: &Path,
        wanted: u64,
        route: &mut impl FnMut(u64, &[u8]) -> Option<u64>,
    ) -> Outcome {
        let version = head::read(path)?.version;
        let hasher = Hasher::new(self.now_ms, wanted);
        let options = local_keys::options();
        let now = Now::new(Monotonic(0), 0);
        let mut loader = Loader::new(LoadOptions {
            drop_expired: false,
            ..LoadOptions::new(now, BuildOptions::new(&options, hasher))
        });
        let mut keys = Keyspace::new(1, Layout::Single, hasher);
        let load = |bytes: &[u8]| {
            let loaded = loader.feed(&mut keys, bytes);
            loaded.map_err(|error| ErrorKind::Damaged.error(format!("Cannot load a snapshot: {error}")))?;
            keys.database(0).for_each(|entry| self.add_entry(wanted, entry));
            keys = keys.empty_like();
            Ok(())
        };
        let output = RdbCopier::new(RdbWriter::new(version, false, true), load);
        copy::keys_into(operator, path, output, |database, key| {
            (route(database, key) == Some(wanted)).then_some(0)
        })
    }

    fn add_entry(&mut self, database: u64, entry: &Entry) {
        let expiry_ms = entry.expiry_ms();
        if expiry_ms.is_some_and(|expiry_ms| expiry_ms <= self.now_ms) {
            return;
        }
        let value = entry.value();
        // A replay can give these other bytes than the server has, for example through random choices or its
        // own limits.
        let content = match value {
            Value::Module(_) => Digest::default(),
            Value::String(Text::Bytes(bytes)) if bytes.starts_with(SKETCH_PREFIX) => Digest::default(),
            Value::String(Text::Shared(bytes)) if bytes.starts_with(SKETCH_PREFIX) => Digest::default(),
            _ => content_digest(value),
        };
        let numbers = [database, expiry_ms.unwrap_or(0)].map(u64::to_le_bytes);
        let count = &mut self.slots[usize::from(key_slot(entry.key()))];
        count.keys += 1;
        count.digest.xor(&[numbers.as_flattened(), &content.0, entry.key()].concat());
    }
}
