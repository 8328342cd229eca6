//! The first pass over a timeline. It finds the events that tie it to other timelines, and the keys that its
//! stream uses.

use super::commands;
use super::cut::Event;
use super::download::LocalTimeline;
use crate::catalog::HANDOVER_MS;
use shoal_formats::crc64::crc64;
use shoal_formats::rdb::{ModuleId, RdbEvent};
use shoal_manager::restore::read_events;
use shoal_protocol::command::Categories;
use shoal_protocol::number::parse_i64;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, CommandId, Request, SlotSet, keys};
use shoal_source::slots::Holding;
use shoal_source::{Outcome, head};
use shoal_spanning::plans::reads_other_keys;
use shoal_spanning::{Ledger, Record};
use shoal_stream::{CutEvent, StreamEvent};
use std::collections::HashSet;
use std::ops::ControlFlow;
use std::path::Path;

/// The maximum number of databases that a stream can use.
const DATABASES_MAX: usize = 1 << 16;

/// The keys that a stream uses, in any database. It can include others, which only costs memory.
#[derive(Default)]
pub(super) struct UsedKeys {
    hashes: HashSet<u32>,
    has_all: bool,
    /// A command can change the series that are linked with its keys.
    follows_links: bool,
    /// The stream uses no database from this one on.
    pub databases: usize,
    /// The slots of the keys that the commands name.
    pub slots: SlotSet,
}

impl UsedKeys {
    pub fn contains(&self, key: &[u8]) -> bool {
        self.has_all || self.hashes.contains(&(crc64(key) as u32))
    }

    pub fn is_empty(&self) -> bool {
        !self.has_all && self.hashes.is_empty()
    }

    fn add(&mut self, event: &StreamEvent<'_>, request: &Request<'_>) {
        match event {
            StreamEvent::DatabaseSelected(database) => {
                self.add_database(database.and_then(|index| usize::try_from(index).ok()).unwrap_or(0));
            }
            StreamEvent::Flush(command) | StreamEvent::Other(command) => self.add_command(command, request),
            _ => {}
        }
    }

    fn add_command(&mut self, command: &Command, request: &Request<'_>) {
        self.follows_links |= command.categories.contains(Categories::TIMESERIES)
            || matches!(command.id, CommandId::Rename | CommandId::Renamenx);
        self.has_all |= reads_other_keys(command, request);
        keys::for_each(command, request, |key| {
            self.hashes.insert(crc64(key) as u32);
            self.slots.insert(key_slot(key));
        });
        let swapped = if command.id == CommandId::Swapdb { 1..request.len() } else { 0..0 };
        for argument in swapped.chain(keys::target_databases(command, request)) {
            self.add_database(
                parse_i64(request.argument(argument))
                    .and_then(|index| usize::try_from(index).ok())
                    .unwrap_or(0),
            );
        }
    }

    fn add_record(&mut self, record: &Record) {
        let Record::Prepared { changes, .. } = record else { return };
        for step in &changes.steps {
            self.add_database(step.database);
            let request = step.words.request();
            self.add(&StreamEvent::of(&request), &request);
        }
    }

    fn add_series_of(&mut self, snapshot: &Path) -> Outcome {
        read_events(snapshot, None, |event| {
            if let RdbEvent::Open(open) = event
                && open.module_id().is_some_and(ModuleId::is_series)
            {
                self.hashes.insert(crc64(open.key) as u32);
            }
            Ok(ControlFlow::Continue(()))
        })
    }

    fn add_database(&mut self, index: usize) {
        self.databases = self.databases.max(index.min(DATABASES_MAX - 1) + 1);
    }
}

/// Returns the events near this time, and the older records that are still open.
pub(super) fn run(timeline: &LocalTimeline, time_ms: u64) -> Outcome<(Vec<Event>, UsedKeys)> {
    let mut events = Vec::<Event>::new();
    let mut used = UsedKeys::default();
    let mut old = Ledger::default();
    used.add_database(0);
    for record in head::read(&timeline.snapshot)?.records {
        used.add_record(&record);
        old.apply(record);
    }
    let mut points = timeline.points.iter().peekable();
    let no_slots = Holding::default();
    let mut holding = &no_slots;
    let mut now_ms = 0;
    // The first event of the open transaction.
    let mut open = None;
    commands::for_each(
        timeline,
        timeline.points.last().map_or(timeline.origin, |point| point.offset),
        |offset, request| {
            while let Some(point) = points.next_if(|point| point.offset < offset) {
                holding = point.holding.as_ref().unwrap_or(holding);
                now_ms = point.time_ms;
            }
            let found = StreamEvent::of(&request);
            used.add(&found, &request);
            let is_near = now_ms.saturating_add(HANDOVER_MS) >= time_ms;
            let mut add = |event| events.push(Event { offset, time_ms: now_ms, event });
            match found {
                StreamEvent::TransactionBegins => open = Some(events.len()),
                StreamEvent::TransactionEnds => {
                    let first = open.take().unwrap_or(usize::MAX);
                    events.iter_mut().skip(first).for_each(|event| event.offset = offset);
                }
                StreamEvent::SpanRecord(record) => {
                    used.add_record(&record);
                    if is_near { add(CutEvent::of(&record)) } else { _ = old.apply(record) }
                }
                StreamEvent::Other(command) if is_near => find_moves(command, &request, holding, add),
                _ => {}
            }
            Ok(())
        },
    )?;
    events.extend(old.iter().map(|record| Event { offset: 0, time_ms: 0, event: CutEvent::of(record) }));
    if used.follows_links {
        used.add_series_of(&timeline.snapshot)?;
    }
    Ok((events, used))
}

/// Passes an event to `add` for each key that arrives or leaves with this command.
fn find_moves(command: &Command, request: &Request<'_>, holding: &Holding, mut add: impl FnMut(CutEvent)) {
    match command.id {
        CommandId::Restore | CommandId::RestoreAsking
            if holding.importing.contains(key_slot(request.argument(1))) =>
        {
            add(CutEvent::Arrived(crc64(request.argument(1))));
        }
        CommandId::Del | CommandId::Unlink => {
            let leaving = request.iter().skip(1).filter(|key| holding.migrating.contains(key_slot(key)));
            leaving.for_each(|key| add(CutEvent::Left(crc64(key))));
        }
        _ => {}
    }
}
