//! A storage location in memory, and the shipped restore from it.

use crate::archive::Archive;
use crate::catalog::Catalog;
use crate::recover::BackupLosses;
use crate::restore::stage::{self, Selection};
use crate::storage::{Backend, Sink};
use crate::{Storage, importers, losses, periods};
use shoal_formats::mark::STEP_MS;
use shoal_loss::{Recovery, Tally};
use shoal_manager::Operator;
use shoal_protocol::loss::LossId;
use shoal_source::{Error, Outcome, fail};
use std::collections::BTreeMap;
use std::fs::File;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// All times here are steady times. They describe the storage as of the last [`MemoryStorage::read_catalog`].
pub struct MemoryStorage {
    storage: Storage,
    catalog: Catalog,
}

#[derive(Default)]
struct Objects(Mutex<BTreeMap<String, Vec<u8>>>);

impl Default for MemoryStorage {
    fn default() -> Self {
        Self { storage: Storage::of("memory".to_owned(), Objects::default()), catalog: Catalog::default() }
    }
}

impl MemoryStorage {
    pub fn storage(&self) -> &Storage {
        &self.storage
    }

    /// # Errors
    /// A part of the storage is missing or damaged.
    pub fn read_catalog(&mut self) -> Outcome {
        let Archive { catalog, faults, .. } = Archive::open(&self.storage)?;
        self.catalog = catalog;
        Error::join(&faults).map_or(Ok(()), Err)
    }

    /// The newest time that has all shards.
    pub fn newest_ms(&self) -> Option<u64> {
        importers::newest_ms(&self.catalog)
    }

    /// All times that have at least one shard, the newest first.
    pub fn times_ms(&self) -> Vec<u64> {
        let periods = periods::of_any_shard(&self.catalog);
        let mut times_ms = Vec::from_iter(
            periods.iter().flat_map(|(first, last)| (*first..=*last).step_by(STEP_MS as usize)),
        );
        times_ms.reverse();
        times_ms
    }

    /// The number of timelines that were begun, but are no longer in the catalog.
    pub fn removed_timelines(&self) -> u64 {
        self.catalog.next_timeline - self.catalog.timelines.len() as u64
    }

    /// A line of JSON for each timeline, for the log of a simulation.
    pub fn describe(&self) -> String {
        let line = |(id, timeline)| format!("\n    {id} {}", serde_json::json!(timeline));
        self.catalog.timelines.iter().map(line).collect()
    }

    /// The reason for the oldest state that is set aside.
    pub fn set_aside(&self) -> Option<String> {
        Some(self.catalog.set_aside.first()?.reason())
    }

    /// The times that `shoal backup list` marks with `LOSS`, the oldest first. With `awaits_counts`, it
    /// leaves out a fall of the number of keys that no backup has examined yet. No warning or report names
    /// such a fall.
    pub fn loss_times_ms(&self, awaits_counts: bool) -> Vec<u64> {
        let mut losses = losses::of(&self.catalog, &periods::of(&self.catalog));
        losses.retain(|loss| {
            let is_uncounted = loss.shortfall.as_ref().is_some_and(|found| found.counted_keys.is_none());
            !(awaits_counts && is_uncounted && !loss.is_recoverable())
        });
        losses.iter().map(|loss| loss.times_ms.0).collect()
    }

    /// Runs [`BackupLosses::recover`] for servers that evict nothing, without its handler for signals.
    ///
    /// # Errors
    /// The recovery has failed.
    pub fn recover(&self, id: LossId, recovery: Recovery<'_>) -> Outcome<Tally> {
        let scratch = tempfile::tempdir().map_err(Error::of_spool)?;
        BackupLosses::open(&self.storage)?.recover_in(
            scratch.path(),
            &Operator::default(),
            id,
            false,
            recovery,
        )
    }

    /// Returns the RDB files that a restore of this time would send. `is_partial` allows missing shards.
    ///
    /// # Errors
    /// The restore refuses this time.
    pub fn restore(&self, time_ms: u64, is_partial: bool) -> Outcome<Vec<Vec<u8>>> {
        let scratch = tempfile::tempdir().map_err(Error::of_spool)?;
        let selection = Selection { is_partial, ..Selection::default() };
        let shards = stage::at(
            &Operator::default(),
            &self.storage,
            &self.catalog,
            time_ms,
            selection,
            scratch.path(),
        )?;
        shards.iter().map(|shard| std::fs::read(&shard.path).map_err(Error::of_spool)).collect()
    }
}

impl Objects {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Backend for Objects {
    fn list(&self, folder: &str, _after: Option<&str>) -> Outcome<Vec<String>> {
        Ok(self.lock().keys().filter(|name| name.starts_with(folder)).cloned().collect())
    }

    fn read(&self, name: &str, sink: Sink<'_>) -> Outcome {
        let Some(bytes) = self.lock().get(name).cloned() else { fail!(Missing: "it does not exist") };
        _ = sink(&bytes);
        Ok(())
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Outcome {
        if self.lock().get(name).is_some_and(|old| old != bytes) {
            fail!(Taken: "it has other bytes");
        }
        self.replace(name, bytes)
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> Outcome {
        self.lock().insert(name.to_owned(), bytes.to_vec());
        Ok(())
    }

    fn write_file(&self, _name: &str, _file: &File) -> Outcome {
        fail!(Local: "a rehearsal keeps its snapshots in memory")
    }

    fn delete(&self, names: &[String]) -> Outcome {
        self.lock().retain(|name, _| !names.contains(name));
        Ok(())
    }
}
