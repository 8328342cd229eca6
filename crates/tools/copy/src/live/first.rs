//! Replaces the data of the destination with snapshots of the source.

use super::admission::{loss_text, recovery_text};
use super::batch::{DestinationCommand, Filter, Flow, Halt};
use super::definitions;
use super::libraries;
use super::notices::{seconds_text, tell, warn};
use super::position::{Position, Progress};
use super::source_state::SourceState;
use super::streaming::{Snapshots, Streaming};
use super::writer::Writer;
use crate::side::Side;
use shoal_copy_control::{JudgedPermit, Primary};
use shoal_formats::destination::CopyState;
use shoal_manager::restore::{Arriving, Copied, Destination, Existing};
use shoal_manager::{Access, Context, Operator};
use shoal_protocol::CommandId;
use shoal_protocol::slot::key_slot;
use shoal_source::servers::Surveyor;
use shoal_source::time::uptime_ms;
use shoal_source::{Error, ErrorKind, Outcome, count_text, size_text};
use std::cell::Cell;
use std::time::Duration;

/// The time between two polls of a snapshot that is arriving, and between two lines of progress.
const POLL_TIME: Duration = Duration::from_millis(20);
const PROGRESS_MS: u64 = 10_000;
/// The number of keys between two readings of the clock.
const KEYS_PER_CLOCK_READING: u64 = 256;

/// Lets the destination save its data. It keeps them, and the copy ends, if that is impossible.
pub(super) fn set_aside(writer: &mut Writer, source: &str, reason: &str) -> Flow {
    if !writer.stored.is_agreed {
        // A shard that has lost its record is open.
        writer.write_position()?;
    }
    let files = match writer.persist(|destination| destination.set_aside(reason)) {
        Ok(files) => files,
        Err(error) if error.kind == ErrorKind::Refused => {
            let cause = error.to_string();
            let loss =
                format!("{reason} The copied data cannot be set aside: {}.", cause.trim_end_matches('.'));
            let remedy = format!(
                "To continue the copy, save these data with `shoal backup`, and then run `shoal copy reset {}`.",
                writer.name()
            );
            return Err(ErrorKind::Refused.error(loss_text(writer.name(), &loss, &remedy)).into());
        }
        Err(error) if error.kind == ErrorKind::Taken => return Err(Halt::Changed),
        Err(error) => return Err(error.into()),
    };
    let result = if files.is_empty() {
        "The destination has set-aside-files 0, so it gives up its data.".to_owned()
    } else {
        format!(
            "The destination has set its data aside in {}. {}",
            files.join(", "),
            recovery_text(writer.name(), source)
        )
    };
    warn(&writer.operator, &format!("{reason} {result}"));
    Ok(())
}

/// Closes the destination for this source, whose keys may then replace its own.
/// `source_state` is the origin of these keys.
pub(super) fn close(
    writer: &mut Writer,
    source: &Side,
    filter: &Filter,
    state: CopyState,
    source_state: SourceState,
    _permit: JudgedPermit,
) -> Flow {
    let was_open = !writer.record().is_closed();
    writer.peer.clone_from(&filter.topology.name);
    writer.position = Position {
        source: source.fingerprints().to_vec(),
        choice: filter.choice.clone(),
        placement: filter.topology.placement_digest(),
        ..writer.position.emptied()
    };
    source_state.store_in(&mut writer.position);
    if was_open {
        writer.position.own_libraries = libraries::names(&mut writer.destination.side)?;
        writer.position.own_definitions = definitions::names(&mut writer.destination.side)?;
    }
    writer.write(&[], state, None)?;
    if was_open && writer.key_count()? > 0 {
        writer.position = Position::default();
        writer.open_for_clients(&[])?;
        return Err(ErrorKind::Refused
            .error(format!("A client has written to {}. A destination must be empty.", writer.name()))
            .into());
    }
    Ok(())
}

/// Waits until checked snapshots are whole, and describes them. Others are sent while they arrive.
pub(super) fn receive(writer: &mut Writer, snapshots: &Snapshots) -> Outcome<Vec<Primary>> {
    let mut shown_ms = uptime_ms();
    while (snapshots.is_checked || snapshots.bytes() == 0)
        && snapshots.files.iter().any(|file| file.is_arriving(POLL_TIME))
    {
        snapshots.check()?;
        // This keeps the claim. The next batch notices a failure.
        _ = writer.destination.glance();
        if uptime_ms() >= shown_ms + PROGRESS_MS {
            tell(&writer.operator, &format!("Received {} of the snapshots.", size_text(snapshots.bytes())));
            shown_ms = uptime_ms();
        }
    }
    snapshots.check()?;
    if snapshots.is_checked { snapshots.primaries() } else { Ok(Vec::new()) }
}

/// Empties the destination, and sends the snapshots.
pub(super) fn replace(
    writer: &mut Writer,
    source: &Side,
    filter: &Filter,
    snapshots: Snapshots,
    permit: JudgedPermit,
) -> Flow<Streaming> {
    let began_ms = uptime_ms();
    let source_state = SourceState {
        points: snapshots.files.iter().map(|file| file.position.clone()).collect(),
        sizes: snapshots.files.iter().map(|file| file.size.clone()).collect(),
        ..SourceState::default()
    };
    close(writer, source, filter, CopyState::Copying, source_state, permit)?;
    writer.destination.witnesses = writer.persist(|destination| destination.side.processes())?;
    if writer.key_count()? > 0 {
        writer.write(
            &[DestinationCommand::of(CommandId::Flushall, 0, &[b"FLUSHALL", b"ASYNC"])],
            CopyState::Copying,
            None,
        )?;
    }
    let sent = send(writer, filter, &snapshots);
    let Copied { keys, libraries: codes, definitions: saved, warning } = snapshots.check().and(sent)?;
    warning.iter().for_each(|text| tell(&writer.operator, &format!("Warning: {text}")));
    let (streaming, positions) = snapshots.into_streaming()?;
    writer.position.progress = Progress::Streams(positions);
    let mut steps = libraries::deletions(&mut writer.destination.side, &writer.position.own_libraries)?;
    steps.extend(codes.iter().map(|code| DestinationCommand::load_library(code)));
    steps.extend(definitions::additions(saved.routed(|database| filter.database(database))));
    writer.write(&steps, CopyState::Copying, None)?;
    writer.destination.witnesses.clear();
    let duration = seconds_text(uptime_ms() - began_ms);
    tell(
        &writer.operator,
        &format!("Sent {} in {duration}. The changes since the snapshots follow.", count_text(keys, "key")),
    );
    Ok(streaming)
}

fn send(writer: &Writer, filter: &Filter, snapshots: &Snapshots) -> Outcome<Copied> {
    let side = &writer.destination.side;
    let servers = &side.topology.parts[0];
    let first = side.serving().into_iter().next();
    let first = first.ok_or_else(|| ErrorKind::Server.error("The destination has no working primary."))?;
    let context = Context::new(Access::clone(&servers.access), Operator::default());
    let keys = &Cell::new(0);
    let shown_ms = &Cell::new(uptime_ms());
    let misplaced = &Cell::new(0);
    let total: u64 = snapshots.files.iter().map(|file| file.size.keys).sum();
    let functions = Vec::from_iter(snapshots.files.iter().map(|file| {
        let route = move |database, key: &[u8]| {
            keys.set(keys.get() + 1_u64);
            if keys.get().is_multiple_of(KEYS_PER_CLOCK_READING)
                && uptime_ms() >= shown_ms.get() + PROGRESS_MS
            {
                tell(&writer.operator, &format!("Read {} of about {total} keys.", keys.get()));
                shown_ms.set(uptime_ms());
            }
            // A snapshot can have hidden keys of slots that have left.
            let is_own = !file.position.is_of_cluster || file.position.held.contains(key_slot(key));
            let own_database = filter.database(database)?;
            (is_own && filter.has_key(file.position.part, key)).then_some(own_database)
        };
        let left_out = move |database, key: &[u8]| {
            let is_chosen = filter.database(database).is_some() && filter.choice.has_key(key);
            if is_chosen && filter.topology.part_of(key) != file.position.part {
                misplaced.set(misplaced.get() + 1);
            }
        };
        (file.path.as_path(), || file.is_arriving(POLL_TIME), route, left_out)
    }));
    let files = Vec::from_iter(functions.iter().map(|(path, grows, route, left_out)| Arriving {
        path,
        grows,
        route,
        left_out,
    }));
    let opened = Destination::open(&first.address, &context, Existing::Replace, true);
    let mut destination = opened.map_err(|error| ErrorKind::Server.error(error.to_string()))?;
    if first.slots.is_none() {
        let mut surveyor = Surveyor::without_settings(servers.clone());
        destination.follow_primary(move || Some(surveyor.survey().ok()?.primaries.pop()?.address));
    }
    let copied = destination.copy(&files, &writer.destination.greeting());
    if let Some(text) = filter.topology.misplaced_warning(misplaced.get()) {
        warn(&writer.operator, &text);
    }
    copied.map_err(|error| match error.to_string() {
        // Further snapshots would only burden the source.
        text if text.contains(": OOM ") => {
            ErrorKind::Refused.error(format!("{text}\nRaise maxmemory, and start the copy again."))
        }
        text if text.contains(": ERR ") || text.contains(": NOPERM ") => ErrorKind::Refused.error(text),
        _ => Error::from(error),
    })
}
