//! Gets the snapshots and streams that a time needs into local files, and checks them.

use crate::catalog::{Catalog, Chunk, HANDOVER_MS, Point, Timeline, TimelineId, union};
use crate::{Storage, archive, batches, bridges, labels};
use shoal_config::RenamedCommand;
use shoal_manager::operator::Unit;
use shoal_manager::{Operator, Progress};
use shoal_source::{Error, Outcome, fail, time};
use std::fs::File;
use std::io::Write as _;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// A timeline in local files.
#[derive(Default)]
pub(super) struct LocalTimeline {
    pub snapshot: PathBuf,
    /// The bytes after the offset `origin`.
    pub stream: PathBuf,
    pub origin: u64,
    /// The points near the wanted time, and all that have slots. Their times do not decrease.
    pub points: Vec<Point>,
    pub renamed: Vec<RenamedCommand>,
    /// The replication ID that the next chunk must have, because it continues the stream of an earlier
    /// timeline.
    history: Option<String>,
    /// See [`crate::catalog::Chunk::follow`].
    ends: (u64, u64),
    last_ms: u64,
    /// The time before a long pause in the points that includes the wanted time.
    pause_ms: Option<u64>,
}

/// Returns the timelines in their order.
pub(super) fn timelines(
    operator: &Operator,
    storage: &Storage,
    catalog: &Catalog,
    timelines: &[(TimelineId, &Timeline)],
    time_ms: u64,
    scratch: &Path,
) -> Outcome<Vec<LocalTimeline>> {
    let total = timelines
        .iter()
        .filter_map(|(_, timeline)| timeline.snapshot.as_ref())
        .map(|snapshot| snapshot.bytes)
        .sum();
    let progress = Progress::alone("Reading", Unit::Bytes, Some(total), operator);
    let mut local = Vec::new();
    for &(id, timeline) in timelines {
        let stream = scratch.join(format!("{id}.stream"));
        File::create(&stream).map_err(Error::of_spool)?;
        // The timeline, and its predecessors up to one with a whole snapshot.
        let mut chain = vec![(id, timeline)];
        let (snapshot, origin) = loop {
            let (base_id, base) = chain[chain.len() - 1];
            let fetched = fetch_snapshot(storage, base, scratch.join(format!("{id}.snapshot")), &progress);
            match (fetched, bridges::predecessor(catalog, base_id, base)) {
                (Err(fault), Some(earlier)) if fault.is_loss() => {
                    operator.warn(&format!("{fault} The snapshot before it and its changes take its place."));
                    chain.push(earlier);
                }
                (fetched, _) => break (fetched?, base.origin),
            }
        };
        let mut fetched = LocalTimeline { snapshot, stream, origin, ..LocalTimeline::default() };
        for pair in chain.windows(2).rev() {
            let (id, predecessor) = pair[1];
            fetched.fetch_predecessor(storage, id, predecessor, pair[0].1.origin)?;
        }
        local.push(LocalTimeline { ends: (timeline.origin, timeline.origin), ..fetched });
    }
    drop(progress);
    fetch_streams(operator, storage, timelines, time_ms, &mut local)?;
    Ok(local)
}

/// Gets the snapshot of a timeline, and its stream up to the snapshot of `next`.
/// Also returns the file of that snapshot.
pub(super) fn up_to_next(
    storage: &Storage,
    id: TimelineId,
    timeline: &Timeline,
    next: &Timeline,
    scratch: &Path,
) -> Outcome<(LocalTimeline, PathBuf)> {
    let progress = Progress::alone("Reading", Unit::Bytes, None, &Operator::default());
    let stream = scratch.join("stream");
    File::create(&stream).map_err(Error::of_spool)?;
    let snapshot = fetch_snapshot(storage, timeline, scratch.join("earlier"), &progress)?;
    let points = vec![Point { offset: next.origin, ..Point::default() }];
    let mut local =
        LocalTimeline { snapshot, stream, origin: timeline.origin, points, ..LocalTimeline::default() };
    local.fetch_predecessor(storage, id, timeline, next.origin)?;
    Ok((local, fetch_snapshot(storage, next, scratch.join("later"), &progress)?))
}

/// Returns the file, which in a directory is the stored one.
fn fetch_snapshot(
    storage: &Storage,
    timeline: &Timeline,
    path: PathBuf,
    progress: &Progress,
) -> Outcome<PathBuf> {
    let Some(snapshot) = &timeline.snapshot else { fail!(Missing: "A timeline lacks its snapshot.") };
    let stored = storage.path().map(|root| root.join(&snapshot.name));
    let mut copy = stored.is_none().then(|| File::create(&path)).transpose().map_err(Error::of_spool)?;
    archive::read_snapshot(storage, snapshot, |piece| {
        progress.advance(piece.len() as u64);
        copy.iter_mut().try_for_each(|file| file.write_all(piece)).map_err(Error::of_spool)
    })?;
    Ok(stored.unwrap_or(path))
}

fn fetch_streams(
    operator: &Operator,
    storage: &Storage,
    timelines: &[(TimelineId, &Timeline)],
    time_ms: u64,
    local: &mut [LocalTimeline],
) -> Outcome {
    let progress = Progress::alone("Reading changes", Unit::Bytes, None, operator);
    let reaches = |local: &LocalTimeline, timeline: &Timeline| {
        local.last_ms >= time_ms.saturating_add(timeline.margin_ms)
    };
    let mut flow = ControlFlow::Continue(());
    for numbers in union(timelines.iter().flat_map(|(_, timeline)| timeline.batches())) {
        batches::for_each(storage, numbers, |number, found| {
            let added = found.and_then(|found| {
                let (batch, data) = found.decode()?;
                progress.advance(data.len() as u64);
                for (chunk, bytes) in batch.with_data(&data).map_err(|fault| found.damage(fault))? {
                    let Some(index) = timelines
                        .iter()
                        .position(|(id, timeline)| *id == chunk.timeline && timeline.needs(number))
                    else {
                        continue;
                    };
                    local[index].follow(chunk).map_err(|fault| found.damage(fault))?;
                    local[index].add(chunk.start, bytes, &chunk.points, time_ms)?;
                }
                Ok(())
            });
            let mut pairs = local.iter().zip(timelines).map(|(local, (_, timeline))| (local, *timeline));
            let is_done = match added {
                // The look ahead matters only if a slot is on its way, and the cut then reports it.
                Err(fault) if fault.is_loss() && pairs.all(|(local, timeline)| reaches(local, timeline)) => {
                    true
                }
                Err(fault) => return Err(fault),
                Ok(()) => pairs.all(|(local, timeline)| {
                    number >= timeline.last_batch || local.is_past(time_ms) && local.pause_ms.is_none()
                }),
            };
            flow = if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
            Ok(flow)
        })?;
        if flow.is_break() {
            break;
        }
    }
    match local.iter().zip(timelines).find(|(local, (_, timeline))| !reaches(local, timeline)) {
        Some((_, (id, _))) => fail!(Missing: "{storage} lacks changes that follow snapshot {id}."),
        None => Ok(()),
    }
}

impl LocalTimeline {
    /// Gets the stream of an earlier timeline up to the offset `end`, at which the next one begins.
    fn fetch_predecessor(
        &mut self,
        storage: &Storage,
        id: TimelineId,
        timeline: &Timeline,
        end: u64,
    ) -> Outcome {
        let mut history = None;
        self.ends = (timeline.origin, timeline.origin);
        for numbers in timeline.batches() {
            batches::for_each(storage, numbers, |_, found| {
                if self.ends.0 >= end && history.is_some() {
                    return Ok(ControlFlow::Break(()));
                }
                let found = found?;
                let (batch, data) = found.decode()?;
                for (chunk, bytes) in batch.with_data(&data).map_err(|fault| found.damage(fault))? {
                    if chunk.timeline == id {
                        self.follow(chunk).map_err(|fault| found.damage(fault))?;
                        self.write(chunk.start, bytes)?;
                        history =
                            (chunk.start <= end).then(|| chunk.replication_id.clone()).or(history.take());
                    }
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        if self.ends.0 < end || history.is_none() {
            fail!(Missing: "{storage} lacks changes that follow snapshot {id}.");
        }
        self.history = history;
        Ok(())
    }

    /// See [`Chunk::follow`]. After a failover, two streams can have other bytes at the same offsets.
    fn follow(&mut self, chunk: &Chunk) -> Outcome {
        if self.history.take().is_some_and(|history| history != chunk.replication_id) {
            fail!(Damaged: "has another history than the snapshot before the lost one");
        }
        chunk.follow(&mut self.ends)
    }

    fn write(&self, start: u64, bytes: &[u8]) -> Outcome {
        let file = File::options().write(true).open(&self.stream);
        file.and_then(|file| file.write_all_at(bytes, start - self.origin)).map_err(Error::of_spool)
    }

    fn is_past(&self, time_ms: u64) -> bool {
        self.points.last().is_some_and(|last| last.time_ms > time_ms.saturating_add(HANDOVER_MS))
    }

    /// Version 1 has stored the times of the marks unchanged.
    /// After a step back, they do not tell which changes a time has.
    fn check_order(&mut self, point: &Point, time_ms: u64) -> Outcome {
        if (1..time_ms).contains(&self.last_ms)
            && point.time_ms > time_ms.max(self.last_ms.saturating_add(HANDOVER_MS))
        {
            self.pause_ms = Some(self.last_ms);
        }
        let sure_ms = point.time_ms.min(self.pause_ms.unwrap_or(u64::MAX));
        if point.time_ms.saturating_add(labels::AGREEMENT_MS) < self.last_ms
            && sure_ms < time_ms
            && time_ms <= self.last_ms
        {
            let from = time::show(self.last_ms);
            let to = time::show(point.time_ms);
            fail!(
                Refused: "The clock of a primary went back from {from} to {to}, and an earlier release has stored these times. \
                 They cannot be restored. Choose a time before the error of the clock, or take a new backup."
            );
        }
        Ok(())
    }

    fn add(&mut self, start: u64, bytes: &[u8], points: &[Point], time_ms: u64) -> Outcome {
        let is_needed = !self.is_past(time_ms);
        if is_needed {
            self.write(start, bytes)?;
        }
        for point in points {
            self.check_order(point, time_ms)?;
            self.last_ms = self.last_ms.max(point.time_ms);
            if !is_needed {
                continue;
            }
            // One point before the near ones stays, because it dates the changes up to them.
            self.points
                .pop_if(|last| last.holding.is_none() && self.last_ms.saturating_add(HANDOVER_MS) < time_ms);
            self.points.push(Point { time_ms: self.last_ms, ..point.clone() });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_that_version_1_has_stored_out_of_order_are_refused() {
        let points =
            [1000, 2000, 900_000, 903_000, 5000, 6000].map(|time_ms| Point { time_ms, ..Point::default() });
        let file = tempfile::NamedTempFile::new().unwrap();
        let is_accepted = |time_ms| {
            let mut timeline = LocalTimeline { stream: file.path().to_owned(), ..LocalTimeline::default() };
            timeline.add(0, b"", &points, time_ms).is_ok()
        };
        assert_eq!([2000, 3000, 5500, 902_900, 904_000].map(is_accepted), [true, false, false, false, true]);
    }
}
