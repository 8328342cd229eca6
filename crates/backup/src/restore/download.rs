//! Gets the snapshots and streams that a time needs into local files, and checks them.

use crate::archive::{self, BATCHES};
use crate::catalog::{Line, LineId, Point, Snapshot};
use crate::periods::HANDOVER_MS;
use crate::target::spool_error;
use crate::{Outcome, Target};
use shoal_manager::Progress;
use shoal_manager::operator::Unit;
use std::fs::File;
use std::io::Write as _;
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
        let snapshot = line.snapshot.as_ref().ok_or("A line lacks its snapshot.")?;
        let snapshot = fetch_snapshot(target, snapshot, scratch.join(format!("{id}.snapshot")), &progress)?;
        let stream = scratch.join(format!("{id}.stream"));
        File::create(&stream).map_err(|error| spool_error(&error))?;
        let origin = line.origin;
        local.push(LocalLine {
            snapshot,
            stream,
            origin,
            points: Vec::new(),
            ends: (origin, origin),
            last_ms: 0,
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
    let mut copy =
        stored.is_none().then(|| File::create(&path)).transpose().map_err(|error| spool_error(&error))?;
    archive::read_snapshot(target, snapshot, |piece| {
        progress.advance(piece.len() as u64);
        copy.iter_mut().try_for_each(|file| file.write_all(piece)).map_err(|error| spool_error(&error))
    })?;
    Ok(stored.unwrap_or(path))
}

fn fetch_streams(
    target: &Target,
    lines: &[(LineId, &Line)],
    time_ms: u64,
    local: &mut [LocalLine],
) -> Outcome {
    let first = lines.iter().map(|(_, line)| line.first_batch).min().unwrap_or(0);
    let last = lines.iter().map(|(_, line)| line.last_batch).max().unwrap_or(0);
    let progress = Progress::alone("Reading changes", Unit::Bytes, None);
    let reaches = |local: &LocalLine, line: &Line| local.last_ms >= time_ms.saturating_add(line.margin_ms);
    for (number, read) in archive::batches(target, first..last.saturating_add(1)) {
        let added = read.map_err(String::from).and_then(|(batch, data)| {
            let damaged = |fault: String| target.fault(&BATCHES.name(number), &fault);
            progress.advance(data.len() as u64);
            for (chunk, bytes) in batch.with_data(&data).map_err(damaged)? {
                let Some(index) = lines.iter().position(|(id, _)| *id == chunk.line) else { continue };
                chunk.follow(&mut local[index].ends).map_err(damaged)?;
                local[index].add(chunk.start, bytes, &chunk.points, time_ms)?;
            }
            Ok(())
        });
        let mut pairs = local.iter().zip(lines).map(|(local, (_, line))| (local, *line));
        match added {
            // The look ahead matters only if a slot is on its way, and the cut then reports it.
            Err(_) if pairs.all(|(local, line)| reaches(local, line)) => break,
            Err(fault) => return Err(fault),
            Ok(())
                if pairs.all(|(local, line)| {
                    number >= line.last_batch || local.last_ms > time_ms + HANDOVER_MS
                }) =>
            {
                break;
            }
            Ok(()) => {}
        }
    }
    let short = local.iter().zip(lines).find(|(local, (_, line))| !reaches(local, line));
    short.map_or(Ok(()), |(_, (id, _))| Err(format!("{target} lacks changes that follow snapshot {id}.")))
}

impl LocalLine {
    fn add(&mut self, start: u64, bytes: &[u8], points: &[Point], time_ms: u64) -> Outcome {
        let written = File::options()
            .write(true)
            .open(&self.stream)
            .and_then(|file| file.write_all_at(bytes, start - self.origin));
        written.map_err(|error| spool_error(&error))?;
        for point in points {
            self.last_ms = self.last_ms.max(point.time_ms);
            // One point before the near ones stays, because it dates the changes up to them.
            self.points
                .pop_if(|last| last.holding.is_none() && self.last_ms.saturating_add(HANDOVER_MS) < time_ms);
            self.points.push(Point { time_ms: self.last_ms, ..point.clone() });
        }
        Ok(())
    }
}
