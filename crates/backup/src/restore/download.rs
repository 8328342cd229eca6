//! Gets the snapshots and streams that a time needs into local files, and checks them.

use crate::archive;
use crate::catalog::{Line, LineId, Point, Snapshot, union};
use crate::error::fail;
use crate::periods::HANDOVER_MS;
use crate::{Error, Outcome, Target, batches, labels, time};
use shoal_manager::Progress;
use shoal_manager::operator::Unit;
use std::fs::File;
use std::io::Write as _;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// A line in local files.
pub(super) struct LocalLine {
    pub snapshot: PathBuf,
    /// The bytes after the offset `origin`.
    pub stream: PathBuf,
    pub origin: u64,
    /// The points near the wanted time, and all that have slots. Their times do not decrease.
    pub points: Vec<Point>,
    /// See [`crate::catalog::Chunk::follow`].
    ends: (u64, u64),
    last_ms: u64,
    /// The time before a long pause in the points that includes the wanted time.
    pause_ms: Option<u64>,
}

/// Returns the lines in their order.
pub(super) fn lines(
    target: &Target,
    lines: &[(LineId, &Line)],
    time_ms: u64,
    scratch: &Path,
) -> Outcome<Vec<LocalLine>> {
    let total =
        lines.iter().filter_map(|(_, line)| line.snapshot.as_ref()).map(|snapshot| snapshot.bytes).sum();
    let progress = Progress::alone("Reading", Unit::Bytes, Some(total));
    let mut local = Vec::new();
    for (id, line) in lines {
        let Some(snapshot) = &line.snapshot else { fail!(Missing: "A line lacks its snapshot.") };
        let snapshot = fetch_snapshot(target, snapshot, scratch.join(format!("{id}.snapshot")), &progress)?;
        let stream = scratch.join(format!("{id}.stream"));
        File::create(&stream).map_err(Error::of_spool)?;
        let origin = line.origin;
        local.push(LocalLine {
            snapshot,
            stream,
            origin,
            points: Vec::new(),
            ends: (origin, origin),
            last_ms: 0,
            pause_ms: None,
        });
    }
    drop(progress);
    fetch_streams(target, lines, time_ms, &mut local)?;
    Ok(local)
}

/// Returns the file, which in a directory is the stored one.
fn fetch_snapshot(
    target: &Target,
    snapshot: &Snapshot,
    path: PathBuf,
    progress: &Progress,
) -> Outcome<PathBuf> {
    let stored = target.path().map(|root| root.join(&snapshot.name));
    let mut copy = stored.is_none().then(|| File::create(&path)).transpose().map_err(Error::of_spool)?;
    archive::read_snapshot(target, snapshot, |piece| {
        progress.advance(piece.len() as u64);
        copy.iter_mut().try_for_each(|file| file.write_all(piece)).map_err(Error::of_spool)
    })?;
    Ok(stored.unwrap_or(path))
}

fn fetch_streams(
    target: &Target,
    lines: &[(LineId, &Line)],
    time_ms: u64,
    local: &mut [LocalLine],
) -> Outcome {
    let progress = Progress::alone("Reading changes", Unit::Bytes, None);
    let reaches = |local: &LocalLine, line: &Line| local.last_ms >= time_ms.saturating_add(line.margin_ms);
    let mut flow = ControlFlow::Continue(());
    for numbers in union(lines.iter().flat_map(|(_, line)| line.batches())) {
        batches::for_each(target, numbers, |number, found| {
            let added = found.and_then(|found| {
                let (batch, data) = found.decode()?;
                progress.advance(data.len() as u64);
                for (chunk, bytes) in batch.with_data(&data).map_err(|fault| found.damage(fault))? {
                    let Some(index) =
                        lines.iter().position(|(id, line)| *id == chunk.line && line.needs(number))
                    else {
                        continue;
                    };
                    chunk.follow(&mut local[index].ends).map_err(|fault| found.damage(fault))?;
                    local[index].add(chunk.start, bytes, &chunk.points, time_ms)?;
                }
                Ok(())
            });
            let mut pairs = local.iter().zip(lines).map(|(local, (_, line))| (local, *line));
            let is_done = match added {
                // The look ahead matters only if a slot is on its way, and the cut then reports it.
                Err(fault) if fault.is_loss() && pairs.all(|(local, line)| reaches(local, line)) => true,
                Err(fault) => return Err(fault),
                Ok(()) => pairs.all(|(local, line)| {
                    number >= line.last_batch || local.is_past(time_ms) && local.pause_ms.is_none()
                }),
            };
            flow = if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
            Ok(flow)
        })?;
        if flow.is_break() {
            break;
        }
    }
    match local.iter().zip(lines).find(|(local, (_, line))| !reaches(local, line)) {
        Some((_, (id, _))) => fail!(Missing: "{target} lacks changes that follow snapshot {id}."),
        None => Ok(()),
    }
}

impl LocalLine {
    fn is_past(&self, time_ms: u64) -> bool {
        self.points.last().is_some_and(|last| last.time_ms > time_ms.saturating_add(HANDOVER_MS))
    }

    /// Version 1 has stored the times of the marks unchanged. After a step back, they do not tell which changes a time has.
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
            let (from, to) = (time::show(self.last_ms), time::show(point.time_ms));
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
            let file = File::options().write(true).open(&self.stream);
            file.and_then(|file| file.write_all_at(bytes, start - self.origin)).map_err(Error::of_spool)?;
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
            let (snapshot, stream) = (PathBuf::new(), file.path().to_owned());
            let mut line = LocalLine {
                snapshot,
                stream,
                origin: 0,
                points: Vec::new(),
                ends: (0, 0),
                last_ms: 0,
                pause_ms: None,
            };
            line.add(0, b"", &points, time_ms).is_ok()
        };
        assert_eq!([2000, 3000, 5500, 902_900, 904_000].map(is_accepted), [true, false, false, false, true]);
    }
}
