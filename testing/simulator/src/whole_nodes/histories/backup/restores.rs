//! Restores from the storage, and checks that each write that was once restorable still is.

use crate::whole_nodes::contents::{Writes, writes_in_snapshot};
use shoal_backup::save::rehearsal::MemoryStorage;

#[derive(Default)]
pub(super) struct Restores {
    /// The writes that a restore has returned at any earlier check.
    saved: Writes,
    /// The times that have had writes which the newest one lacks. They are tried first.
    witnesses_ms: Vec<u64>,
}

impl Restores {
    /// Returns the writes of the newest time, or the reason why that cannot be restored.
    pub fn newest(&mut self, memory: &MemoryStorage) -> Result<Writes, String> {
        let Some(time_ms) = memory.newest_ms() else { return Ok(Writes::new()) };
        let writes = restore(memory, time_ms, false)?;
        self.saved.extend(&writes);
        Ok(writes)
    }

    pub fn saved(&self) -> &Writes {
        &self.saved
    }

    /// Looks for the saved writes that are neither in `newest` nor `flushed`.
    pub fn check(&mut self, memory: &MemoryStorage, newest: &Writes, flushed: &Writes) -> Result<(), String> {
        let mut missing = &(&self.saved - newest) - flushed;
        if missing.is_empty() {
            return Ok(());
        }
        let times_ms = memory.times_ms();
        let mut witnesses_ms = std::mem::take(&mut self.witnesses_ms);
        witnesses_ms.retain(|time_ms| times_ms.contains(time_ms));
        // The last time before a gap is the most likely one to have lost writes.
        let before_gaps = times_ms.windows(2).filter(|pair| pair[0] - pair[1] > 100).map(|pair| pair[1]);
        for time_ms in witnesses_ms.into_iter().chain(before_gaps).chain(times_ms.iter().copied()) {
            let writes = restore(memory, time_ms, true).unwrap_or_default();
            if !missing.is_disjoint(&writes) {
                missing = &missing - &writes;
                self.witnesses_ms.push(time_ms);
            }
            if missing.is_empty() {
                return Ok(());
            }
        }
        Err(format!("the backup deletes the last copy of the writes {missing:?}"))
    }
}

fn restore(memory: &MemoryStorage, time_ms: u64, is_partial: bool) -> Result<Writes, String> {
    let files = memory
        .restore(time_ms, is_partial)
        .map_err(|error| format!("the restore of {time_ms} fails: {error}"))?;
    let mut writes = Writes::new();
    for file in files {
        writes
            .extend(writes_in_snapshot(&file).map_err(|error| format!("a restored file is wrong: {error}"))?);
    }
    Ok(writes)
}
