//! The catalog of a running backup, and the batch that is being filled. It decides when each goes to the target.

use super::SaveOptions;
use super::uploads::{Needed, Uploads};
use crate::archive::{Archive, BATCHES, CATALOGS};
use crate::catalog::{Batch, Catalog, Chunk, Dated, Line, LineId, Point, Settings, Snapshot};
use crate::{Outcome, object, periods, time};
use shoal_spanning::Slots;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The size at which a batch is complete.
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// The minimum time between two batches after the streams have had only marks for this time. Each batch is a request that S3 charges for.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// A reader of the target needs the batches after the last catalog, so their number has this bound.
const BATCHES_PER_CATALOG: u64 = 300;

/// The maximum number of versions of the settings. The first one and the newest ones stay.
const SETTINGS_MAX: usize = 256;

pub(super) struct Journal {
    pub uploads: Uploads,
    catalog: Catalog,
    next_catalog: u64,
    /// The first batch that the last catalog lacks.
    catalogued: u64,
    /// The catalog has changes that no batch describes.
    is_changed: bool,
    /// The next catalog begins the removal of the parts that it does not need.
    must_clean: bool,
    chunks: BTreeMap<LineId, (Chunk, Vec<u8>)>,
    batch_time: Duration,
    sealed_at: Instant,
    changed_at: Instant,
}

impl Journal {
    pub fn new(archive: Archive, uploads: Uploads, options: &SaveOptions) -> Self {
        let Archive { mut catalog, next_catalog, next_batch, faults } = archive;
        catalog.lines.retain(|_, line| line.snapshot.is_some() && line.times_ms.is_some());
        if !faults.is_empty() {
            // The streams must not continue behind a damaged part.
            catalog.lines.values_mut().for_each(|line| line.replication_id.clear());
        }
        (catalog.next_batch, catalog.is_followed) = (next_batch, options.follows);
        Self {
            uploads,
            catalog,
            next_catalog,
            catalogued: next_batch,
            is_changed: true,
            must_clean: false,
            chunks: BTreeMap::new(),
            batch_time: options.batch_time,
            sealed_at: Instant::now(),
            changed_at: Instant::now(),
        }
    }

    /// It includes the batch that is being filled.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub fn newest_ms(&self) -> Option<u64> {
        periods::newest_ms(&self.catalog)
    }

    /// The catalog must name a line before a batch does.
    pub fn add_line(&mut self, line: Line) -> Outcome<LineId> {
        self.seal()?;
        let (id, batch) = (self.catalog.next_line, self.catalog.next_batch);
        self.catalog.next_line += 1;
        self.catalog.lines.insert(id, Line { first_batch: batch, last_batch: batch, ..line });
        self.write_catalog()?;
        Ok(id)
    }

    /// Drops a line that can never be used.
    pub fn drop_line(&mut self, id: LineId) {
        self.catalog.lines.remove(&id);
        self.chunks.remove(&id);
        self.is_changed = true;
    }

    /// Drops the lines whose stored snapshot is not among the `found` ones. Returns them.
    pub fn see_target(&mut self, found: &BTreeSet<LineId>, has_catalog: bool) -> Vec<LineId> {
        let is_lost = |(id, line): &(&LineId, &Line)| line.snapshot.is_some() && !found.contains(id);
        let lost: Vec<LineId> = self.catalog.lines.iter().filter(is_lost).map(|(id, _)| *id).collect();
        lost.iter().for_each(|id| self.drop_line(*id));
        self.is_changed |= !has_catalog;
        lost
    }

    pub fn set_snapshot(&mut self, id: LineId, snapshot: Snapshot, margin_ms: u64) {
        if let Some(line) = self.catalog.lines.get_mut(&id) {
            (line.snapshot, line.margin_ms) = (Some(snapshot), margin_ms);
        }
        (self.is_changed, self.must_clean) = (true, true);
    }

    pub fn see_cluster(&mut self, unserved: &Slots, settings: Option<&Settings>) {
        let time_ms = time::now_ms();
        if self.catalog.unserved_at(u64::MAX) != *unserved {
            self.catalog.unserved.push(Dated { time_ms, slots: unserved.clone() });
            self.is_changed = true;
        }
        if let Some(settings) =
            settings.filter(|&settings| self.catalog.settings_at(u64::MAX) != Some(settings))
        {
            // The clocks of the primaries may be behind this one.
            let since_ms =
                if self.catalog.settings.is_empty() && self.catalog.lines.is_empty() { 0 } else { time_ms };
            if self.catalog.settings.len() >= SETTINGS_MAX {
                self.catalog.settings.remove(1);
            }
            self.catalog.settings.push((since_ms, settings.clone()));
            self.is_changed = true;
        }
    }

    pub fn add_stream(
        &mut self,
        line: LineId,
        replication_id: &str,
        start: u64,
        bytes: &[u8],
        points: Vec<Point>,
    ) -> Outcome {
        let follows = |(chunk, _): &(Chunk, Vec<u8>)| {
            chunk.start + chunk.bytes == start && chunk.replication_id == replication_id
        };
        if !self.chunks.get(&line).is_none_or(follows) {
            self.seal()?;
        }
        let added = Chunk { line, replication_id: replication_id.to_owned(), start, bytes: 0, points };
        self.catalog.apply(self.catalog.next_batch, &added);
        let (chunk, data) = self
            .chunks
            .entry(line)
            .or_insert_with(|| (Chunk { points: Vec::new(), ..added.clone() }, Vec::new()));
        chunk.points.extend(added.points);
        chunk.bytes += bytes.len() as u64;
        data.extend_from_slice(bytes);
        if self.chunks.values().map(|(_, data)| data.len()).sum::<usize>() >= BATCH_BYTES {
            self.seal()
        } else {
            Ok(())
        }
    }

    /// A stream has had more than marks.
    pub fn see_change(&mut self) {
        self.changed_at = Instant::now();
    }

    /// Drops the lines that only serve times older than `keep`. The newest time that can be restored always stays.
    pub fn drop_old(&mut self, keep: Duration, is_in_use: impl Fn(LineId) -> bool) {
        let oldest_ms = time::now_ms().saturating_sub(u64::try_from(keep.as_millis()).unwrap_or(u64::MAX));
        if self
            .newest_ms()
            .is_some_and(|newest_ms| self.catalog.drop_before(oldest_ms.min(newest_ms), is_in_use))
        {
            (self.is_changed, self.must_clean) = (true, true);
        }
    }

    /// Queues what is due.
    pub fn tick(&mut self) -> Outcome {
        let pause = if self.changed_at.elapsed() < IDLE_TIME {
            self.batch_time
        } else {
            self.batch_time.max(IDLE_TIME)
        };
        if self.is_changed || self.sealed_at.elapsed() >= pause {
            self.seal()?;
        }
        if self.is_changed || self.catalog.next_batch >= self.catalogued + BATCHES_PER_CATALOG {
            self.write_catalog()?;
        }
        Ok(())
    }

    /// Queues all that remains.
    pub fn close(&mut self) -> Outcome {
        (self.catalog.is_followed, self.is_changed) = (false, true);
        self.tick()
    }

    fn seal(&mut self) -> Outcome {
        self.sealed_at = Instant::now();
        if self.chunks.is_empty() {
            return Ok(());
        }
        let (chunks, data): (Vec<Chunk>, Vec<Vec<u8>>) =
            std::mem::take(&mut self.chunks).into_values().unzip();
        let number = self.catalog.next_batch;
        self.catalog.next_batch += 1;
        let bytes =
            object::encode(number, &Batch { chunks }, &data.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
        // Without its catalog, the target does not know a new snapshot.
        let newest_ms = self.newest_ms().filter(|_| !self.is_changed);
        self.uploads.add(BATCHES.name(number), &bytes, newest_ms, None)
    }

    /// No batch may be open.
    fn write_catalog(&mut self) -> Outcome {
        let (number, catalog) = (self.next_catalog, &self.catalog);
        let needed = std::mem::take(&mut self.must_clean).then(|| Needed {
            catalog: number,
            first_batch: catalog.first_batch(),
            lines: catalog.lines.keys().copied().collect(),
            next_line: catalog.next_line,
        });
        (self.next_catalog, self.catalogued, self.is_changed) = (number + 1, catalog.next_batch, false);
        let bytes = object::encode(number, catalog, &[])?;
        self.uploads.add(CATALOGS.name(number), &bytes, self.newest_ms(), needed)
    }
}
