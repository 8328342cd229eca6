//! The running background snapshot. It serves the snapshot file, the append-only file, replicas or a slot migration. Only one
//! can run at a time.

use crate::host::{Host, SnapshotContext, SnapshotStart, SnapshotTarget};
use shoal_config::LogLevel;
use shoal_formats::rdb::version_to_write;
use shoal_store::Keyspace;

/// A snapshot that is being written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunningSnapshot {
    pub target: SnapshotTarget,
    pub keys: u64,
    pub rdb_version: u16,
    /// The node has stopped the snapshot, so its end is not a failure.
    pub is_cancelled: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    running: Option<RunningSnapshot>,
}

impl Snapshots {
    #[inline]
    pub fn running(&self) -> Option<RunningSnapshot> {
        self.running
    }

    pub fn is_writing(&self, target: SnapshotTarget) -> bool {
        self.running.is_some_and(|snapshot| snapshot.target == target)
    }

    /// Whether a snapshot of the whole dataset is running. The base of the append-only file does not count.
    pub fn is_saving(&self) -> bool {
        self.is_writing(SnapshotTarget::File) || self.is_writing(SnapshotTarget::Stream)
    }

    /// # Errors
    /// A description of the failure, for the log.
    pub fn begin(
        &mut self,
        host: &mut dyn Host,
        keys: &mut Keyspace,
        target: SnapshotTarget,
        context: &SnapshotContext,
    ) -> Result<SnapshotStart, String> {
        if self.running.is_some() {
            return Err("a snapshot is being written already".to_owned());
        }
        let start = host.snapshots().begin(keys, target, context)?;
        keys.frozen_pages = true;
        let rdb_version = version_to_write(context.options.store.rdb_version, keys.has_timed_hashes());
        self.running =
            Some(RunningSnapshot { target, keys: keys.len() as u64, rdb_version, is_cancelled: false });
        Ok(start)
    }

    /// Stops a snapshot that is no longer needed. The shell still reports its end.
    pub fn cancel(&mut self, host: &mut dyn Host) {
        if let Some(snapshot) = &mut self.running {
            snapshot.is_cancelled = true;
        }
        host.snapshots().cancel();
    }

    /// Records the end of the snapshot, successful or not.
    pub fn end(&mut self, host: &mut dyn Host, keys: &mut Keyspace) -> Option<RunningSnapshot> {
        let snapshot = self.running.take()?;
        keys.frozen_pages = false;
        let progress = host.snapshots().progress();
        if progress.peak_copied_bytes > 0 {
            let kind = match snapshot.target {
                SnapshotTarget::AofBase => "AOF rewrite",
                SnapshotTarget::Slots => "Slot migration",
                SnapshotTarget::File | SnapshotTarget::Stream => "RDB",
            };
            let megabytes = |bytes: u64| bytes >> 20;
            let (current, peak) = (megabytes(progress.copied_bytes), megabytes(progress.peak_copied_bytes));
            let average = megabytes(progress.average_copied_bytes);
            let text =
                format!("Fork CoW for {kind}: current {current} MB, peak {peak} MB, average {average} MB");
            host.log(LogLevel::Notice, &text);
        }
        Some(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Ground;

    #[test]
    fn one_snapshot_runs_and_freezes_the_pages_until_its_end() {
        let mut ground = Ground::new("");
        let below = &mut ground.below();
        let context = below.snapshot_context();
        let (host, keys, mut snapshots) =
            (&mut *below.host, below.base.dataset.keys_mut(), Snapshots::default());
        snapshots.begin(host, keys, SnapshotTarget::AofBase, &context).unwrap();
        assert!(snapshots.begin(host, keys, SnapshotTarget::File, &context).is_err());
        snapshots.cancel(host);
        assert!(keys.frozen_pages && !snapshots.is_saving());
        assert!(snapshots.end(host, keys).unwrap().is_cancelled);
        assert!(!keys.frozen_pages && snapshots.end(host, keys).is_none());
    }
}
