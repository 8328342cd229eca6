//! Replaces the data of the destination with snapshots of the source.

use super::admission::loss_text;
use super::batch::{Filter, Flow, Step};
use super::definitions;
use super::feed::{Feed, Snapshots};
use super::libraries;
use super::notices::{seconds_text, tell, warn};
use super::plan::key_count;
use super::position::{Look, Position, Size, loss};
use super::writer::Writer;
use crate::side::Side;
use shoal_backup::servers::Surveyor;
use shoal_backup::time::uptime_ms;
use shoal_backup::{Error, ErrorKind, Outcome, count_text, size_text};
use shoal_formats::destination::CopyState;
use shoal_manager::restore::{Arriving, Copied, Destination, Existing};
use shoal_manager::{Access, Context, Operator};
use shoal_protocol::CommandId;
use shoal_protocol::slot::key_slot;
use std::cell::Cell;
use std::time::Duration;

/// The time between two looks at a snapshot that is arriving, and between two lines of progress.
const LOOK_TIME: Duration = Duration::from_millis(20);
const PROGRESS_MS: u64 = 10_000;
/// The number of keys between two looks at the clock.
const KEYS_PER_LOOK: u64 = 256;

/// Ends the copy if the source has lost most of its keys since the position, or has `undone` writes. That holds until the user decides.
pub(super) fn refuse_loss(writer: &mut Writer, sizes: &[Size], undone: Option<String>) -> Flow {
    let has_more = writer.record().state == CopyState::Following
        && writer.position.sizes.iter().any(|size| size.keys > 0);
    let Some(loss) = loss(&writer.position.sizes, sizes).or(undone.filter(|_| has_more)) else {
        return Ok(());
    };
    let error = ErrorKind::Refused.error(loss_text(writer.name(), &loss));
    writer.position.loss = Some(loss);
    let state = if writer.stored.is_agreed { writer.record().state } else { CopyState::Copying };
    writer.write(&[], state, None)?;
    Err(error.into())
}

/// Closes the destination for this source. It then has no place in the source's streams. `sizes` describe the data that it keeps.
pub(super) fn close(
    writer: &mut Writer,
    source: &Side,
    filter: &Filter,
    state: CopyState,
    sizes: &[Size],
) -> Flow {
    let was_open = !writer.record().is_closed();
    writer.peer.clone_from(&filter.topology.name);
    writer.position = Position {
        source: source.fingerprints().to_vec(),
        choice: filter.choice.clone(),
        placement: filter.topology.placement_digest(),
        sizes: sizes.to_vec(),
        ..writer.position.emptied()
    };
    if was_open {
        writer.position.own_libraries = libraries::names(&mut writer.destination.side)?;
        writer.position.own_definitions = definitions::names(&mut writer.destination.side)?;
    }
    writer.write(&[], state, None)?;
    if was_open && writer.persist(|destination| key_count(&mut destination.side))? > 0 {
        writer.position = Position::default();
        writer.open_for_clients(&[])?;
        return Err(ErrorKind::Refused
            .error(format!("A client has written to {}. A destination must be empty.", writer.name()))
            .into());
    }
    Ok(())
}

/// A destination with a complete copy keeps it until all snapshots have arrived. `checked` is the last look before them.
pub(super) fn run(
    writer: &mut Writer,
    source: &Side,
    filter: &Filter,
    snapshots: Snapshots,
    checked: &Look,
) -> Flow<Feed> {
    let sizes = Vec::from_iter(snapshots.files.iter().map(|file| file.size.clone()));
    refuse_loss(writer, &sizes, checked.restart(&sizes))?;
    let (keeps_old, mut shown_ms) = (writer.record().state == CopyState::Following, uptime_ms());
    while (keeps_old || snapshots.bytes() == 0)
        && snapshots.files.iter().any(|file| file.is_arriving(LOOK_TIME))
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
    let began_ms = uptime_ms();
    close(writer, source, filter, CopyState::Copying, &[])?;
    writer.destination.witnesses = writer.persist(|destination| destination.side.processes())?;
    if writer.persist(|destination| key_count(&mut destination.side))? > 0 {
        writer.write(
            &[Step::of(CommandId::Flushall, 0, &[b"FLUSHALL", b"ASYNC"])],
            CopyState::Copying,
            None,
        )?;
    }
    let sent = send(writer, filter, &snapshots);
    let Copied { keys, libraries: codes, definitions: saved, warning } = snapshots.check().and(sent)?;
    warning.iter().for_each(|text| tell(&writer.operator, &format!("Warning: {text}")));
    writer.position.sizes = sizes;
    let (feed, places) = snapshots.into_feed()?;
    writer.position.streams = places;
    let mut steps = libraries::deletions(&mut writer.destination.side, &writer.position.own_libraries)?;
    steps.extend(codes.iter().map(|code| Step::load_library(code)));
    steps.extend(definitions::additions(saved.routed(|database| filter.database(database))));
    writer.write(&steps, CopyState::Copying, None)?;
    writer.destination.witnesses.clear();
    let duration = seconds_text(uptime_ms() - began_ms);
    tell(
        &writer.operator,
        &format!("Sent {} in {duration}. The changes since the snapshots follow.", count_text(keys, "key")),
    );
    Ok(feed)
}

fn send(writer: &Writer, filter: &Filter, snapshots: &Snapshots) -> Outcome<Copied> {
    let side = &writer.destination.side;
    let (servers, first) = (&side.topology.parts[0], side.serving().into_iter().next());
    let first = first.ok_or_else(|| ErrorKind::Server.error("The destination has no working primary."))?;
    let context = Context::new(Access::clone(&servers.access), Operator::default());
    let (keys, shown_ms) = (&Cell::new(0), &Cell::new(uptime_ms()));
    let misplaced = &Cell::new(0);
    let total: u64 = snapshots.files.iter().map(|file| file.size.keys).sum();
    let functions = Vec::from_iter(snapshots.files.iter().map(|file| {
        let route = move |database, key: &[u8]| {
            keys.set(keys.get() + 1_u64);
            if keys.get() % KEYS_PER_LOOK == 0 && uptime_ms() >= shown_ms.get() + PROGRESS_MS {
                tell(&writer.operator, &format!("Read {} of about {total} keys.", keys.get()));
                shown_ms.set(uptime_ms());
            }
            // A snapshot can have hidden keys of slots that have left.
            let is_own = !file.place.is_of_cluster || file.place.held.contains(key_slot(key));
            filter.database(database).filter(|_| is_own && filter.has_key(file.place.part, key))
        };
        let left_out = move |database, key: &[u8]| {
            let is_chosen = filter.database(database).is_some() && filter.choice.has_key(key);
            if is_chosen && filter.topology.part_of(key) != file.place.part {
                misplaced.set(misplaced.get() + 1);
            }
        };
        (file.path.as_path(), || file.is_arriving(LOOK_TIME), route, left_out)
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
