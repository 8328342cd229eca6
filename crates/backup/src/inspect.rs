//! `shoal backup list` and `shoal backup verify`.

use crate::archive::{self, Archive, BATCHES};
use crate::catalog::{Catalog, LineId, Snapshot};
use crate::flushes::{self, Series};
use crate::restore::directory_of_manager;
use crate::{Outcome, Target, count_text, periods, say, size_text, time};
use serde_json::json;
use shoal_formats::mark::STEP_MS;
use shoal_formats::rdb::{RdbEvent, RdbReader};
use shoal_manager::Progress;
use shoal_manager::operator::Unit;
use shoal_manager::restore::{read_events, snapshots_in};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

/// The maximum number of faults that `verify` names.
const FAULTS_MAX: usize = 100;

/// Shows the times that can be restored.
///
/// # Errors
/// The target has no backup, or its newest parts cannot be read. The times before them were shown.
pub fn list(target: &Target, is_json: bool) -> Outcome {
    if directory_of_manager(target).is_some() {
        return Err(format!(
            "{target} is a backup of `--cluster backup`. It has no times, and `shoal restore` needs none for it."
        ));
    }
    let Archive { catalog, faults, .. } = Archive::open_existing(target)?;
    let (periods, flushes) = (periods::of(&catalog), flushes::of(&catalog));
    if is_json {
        let span = |first, last| json!({"from": time::show(first), "to": time::show(last), "from_ms": first, "to_ms": last});
        let flush = |Series { first, primaries, .. }: &Series| {
            let at = time::show(first.time_ms);
            json!({"command": first.command, "at": at, "at_ms": first.time_ms, "primaries": primaries})
        };
        let answer = json!({
            "periods": periods.iter().map(|&(first, last)| span(first, last)).collect::<Vec<_>>(),
            "gaps": periods.windows(2).map(|pair| span(pair[0].1, pair[1].0)).collect::<Vec<_>>(),
            "flushes": flushes.iter().map(flush).collect::<Vec<_>>(),
            "snapshots": snapshots(&catalog).map(|snapshot| json!({"name": snapshot.name, "bytes": snapshot.bytes})).collect::<Vec<_>>(),
            "faults": faults,
        });
        say(&format!("{answer:#}"));
    } else {
        show(&catalog, &periods, &flushes);
    }
    if faults.is_empty() { Ok(()) } else { Err(faults.join("\n")) }
}

/// Reads all parts that a restore can need.
///
/// # Errors
/// The parts that are missing or damaged.
pub fn verify(target: &Target) -> Outcome {
    if let Some(directory) = directory_of_manager(target) {
        let snapshots = snapshots_in(directory)?;
        snapshots
            .iter()
            .try_for_each(|path| read_events(path, Some("Checking"), |_| Ok(ControlFlow::Continue(()))))?;
        say(&format!("All {} snapshots are whole.", snapshots.len()));
        return Ok(());
    }
    let Archive { catalog, mut faults, .. } = Archive::open_existing(target)?;
    let bytes = snapshots(&catalog).map(|snapshot| snapshot.bytes).sum();
    let progress = Progress::alone("Checking", Unit::Bytes, Some(bytes));
    faults.extend(
        snapshots(&catalog).filter_map(|snapshot| verify_snapshot(target, snapshot, &progress).err()),
    );
    drop(progress);
    let batches = verify_batches(target, &catalog, &mut faults);
    if !faults.is_empty() {
        // A follower may have removed these parts meanwhile.
        let now = Archive::open(target)?.catalog;
        let removed = snapshots(&catalog)
            .filter(|old| snapshots(&now).all(|kept| kept != *old))
            .map(|old| old.name.clone());
        let removed: Vec<String> = removed
            .chain((catalog.first_batch()..now.first_batch()).map(|number| BATCHES.name(number)))
            .collect();
        faults.retain(|fault| !removed.iter().any(|name| *fault == target.fault(name, "is missing")));
    }
    if faults.is_empty() && periods::newest_ms(&catalog).is_none() {
        return Err(format!("{target} can restore no time. No backup into it has finished."));
    }
    faults.sort_unstable();
    faults.dedup();
    if !faults.is_empty() {
        return Err(format!("{}\nA restore of a time that needs such a part fails.", faults.join("\n")));
    }
    let count = count_text(snapshots(&catalog).count() as u64, "snapshot");
    say(&format!(
        "All parts are whole: {count} with {}, and {} of changes.",
        size_text(bytes),
        count_text(batches, "file")
    ));
    Ok(())
}

fn show(catalog: &Catalog, periods: &[periods::Period], flushes: &[Series]) {
    let length =
        |time_ms: u64| humantime::format_duration(Duration::from_millis(time_ms / STEP_MS * STEP_MS));
    say(if periods.is_empty() { "No time can be restored yet." } else { "Times that can be restored:" });
    for (index, &(first, last)) in periods.iter().enumerate() {
        index
            .checked_sub(1)
            .into_iter()
            .for_each(|earlier| say(&format!("    a gap of {}", length(first - periods[earlier].1))));
        // A much smaller size shows a server that has returned without its data.
        let lines = periods::lines_at(catalog, first);
        let bytes =
            lines.iter().filter_map(|(_, line)| line.snapshot.as_ref()).map(|snapshot| snapshot.bytes).sum();
        let source = lines.first().map_or("", |(_, line)| &line.address);
        say(&format!(
            "  {}  to  {}  from {source}, at first {}",
            time::show(first),
            time::show(last),
            size_text(bytes)
        ));
    }
    periods.last().into_iter().for_each(|period| {
        say(&format!("The newest was {} ago.", length(time::now_ms().saturating_sub(period.1))));
    });
    if !flushes.is_empty() {
        say("Flushes, each with the last time that has its keys:");
    }
    for Series { first, primaries, .. } in flushes {
        let place = match &primaries[..] {
            [primary] => primary.clone(),
            _ => format!("{} shards", primaries.len()),
        };
        say(&format!("  {}  {} on {place}", time::show(first.time_ms), first.command));
    }
    let bytes = snapshots(catalog).map(|snapshot| snapshot.bytes).sum();
    say(&format!(
        "Stored: {}, with {}.",
        count_text(snapshots(catalog).count() as u64, "snapshot"),
        size_text(bytes)
    ));
}

fn snapshots(catalog: &Catalog) -> impl Iterator<Item = &Snapshot> {
    catalog.lines.values().filter_map(|line| line.snapshot.as_ref())
}

fn verify_snapshot(target: &Target, snapshot: &Snapshot, progress: &Progress) -> Outcome {
    let mut reader = RdbReader::new(true).skipping_modules();
    let mut result = None;
    archive::read_snapshot(target, snapshot, |piece| {
        progress.advance(piece.len() as u64);
        result.is_none().then(|| reader.feed(piece));
        while result.is_none() {
            match reader.next() {
                Ok(None) => break,
                Ok(Some(RdbEvent::End { .. })) => result = Some(Ok(())),
                Ok(Some(_)) => {}
                Err(error) => result = Some(Err(error.to_string())),
            }
        }
        Ok(())
    })?;
    let result = result.unwrap_or_else(|| Err("it ends too early".to_owned()));
    result.map_err(|reason| target.fault(&snapshot.name, &format!("is not a valid snapshot: {reason}")))
}

/// Returns the number of batches that were read.
fn verify_batches(target: &Target, catalog: &Catalog, faults: &mut Vec<String>) -> u64 {
    let progress = Progress::alone("Checking changes", Unit::Bytes, None);
    let mut ends: BTreeMap<LineId, (u64, u64)> =
        catalog.lines.iter().map(|(id, line)| (*id, (line.origin, line.origin))).collect();
    let mut count = 0;
    for (number, read) in archive::batches(target, catalog.first_batch()..catalog.next_batch) {
        let needs = |id: &LineId| {
            catalog.lines.get(id).is_some_and(|line| (line.first_batch..=line.last_batch).contains(&number))
        };
        let checked = read.map_err(String::from).and_then(|(batch, data)| {
            progress.advance(data.len() as u64);
            let mut chunks = batch.chunks.iter();
            let follows = batch.with_data(&data).and_then(|_| {
                chunks
                    .try_for_each(|chunk| ends.get_mut(&chunk.line).map_or(Ok(()), |ends| chunk.follow(ends)))
            });
            follows.map_err(|fault| target.fault(&BATCHES.name(number), &fault))
        });
        count += 1;
        if let Some(fault) = checked.err().filter(|_| catalog.lines.keys().any(needs)) {
            faults.push(fault);
            // The later chunks of these lines cannot follow either.
            ends.retain(|id, _| !needs(id));
        }
        if faults.len() >= FAULTS_MAX {
            faults.push(format!("{target} can have further faults after {}.", BATCHES.name(number)));
            break;
        }
    }
    count
}
