//! Reads a recorded stream as transactions, and keeps the commands that the destination needs.

use super::Recorded;
use super::narrowing::{self, Narrowed};
use crate::live::batch::{DestinationCommand, Filter, Flow, Halt};
use crate::live::position::{Counted, StreamPosition};
use shoal_formats::mark::StreamTimestamp;
use shoal_manager::definitions;
use shoal_protocol::command::Properties;
use shoal_protocol::request::Limits;
use shoal_protocol::{Command, CommandId, Request, RequestReader, SlotRanges};
use shoal_replication::LineageRecord;
use shoal_source::slots::Holding;
use shoal_source::{Error, ErrorKind};
use shoal_spanning::{Record, SlotCommand, Words};
use shoal_stream::{CutEvent, StreamEvent};
use std::sync::Arc;

const PIECE_BYTES: usize = 64 * 1024;
const LIMITS: Limits = Limits { max_bulk_bytes: i64::MAX, max_buffer_bytes: usize::MAX, authenticated: true };

/// A transaction, or a command outside of one.
#[derive(Debug, Default)]
pub(super) struct Unit {
    /// The offset of its last byte, and the database that is selected there.
    pub end: u64,
    pub database: u64,
    pub steps: Vec<DestinationCommand>,
    pub event: Option<CutEvent>,
    /// The number of prepared branches, for a decision.
    pub branches: usize,
    /// It changes the slots whose commands count.
    pub counted: Option<Box<Counted>>,
    /// The time of a mark.
    pub time_ms: Option<u64>,
    pub kind: Kind,
    /// The reason why the copy cannot continue past this unit.
    pub halt: Option<Halt>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    #[default]
    Usual,
    /// MIGRATE has brought its key.
    Arrival,
    /// It deletes keys of a slot that moves key by key. MIGRATE can be the cause.
    Departure,
    /// It empties databases of its server.
    Flush,
    /// Whole slots begin to arrive, in the way of Valkey.
    Import,
}

pub(super) struct Walker {
    recorded: Arc<dyn Recorded>,
    reader: RequestReader,
    /// The offset of the last byte that the reader has got.
    fed: u64,
    sorter: Sorter,
}

/// Builds the next unit.
struct Sorter {
    filter: Arc<Filter>,
    part: usize,
    is_of_cluster: bool,
    offset: u64,
    database: u64,
    counted: Counted,
    is_in_transaction: bool,
    unit: Unit,
}

impl Walker {
    /// The first unit is the one after the position.
    pub fn new(recorded: &Arc<dyn Recorded>, filter: &Arc<Filter>, position: &StreamPosition) -> Self {
        let &StreamPosition { part, is_of_cluster, offset, database, .. } = position;
        let filter = Arc::clone(filter);
        let counted = position.counted.clone();
        let unit = Unit::default();
        let sorter =
            Sorter { filter, part, is_of_cluster, offset, database, counted, is_in_transaction: false, unit };
        Self { recorded: Arc::clone(recorded), reader: RequestReader::new(), fed: offset, sorter }
    }

    /// The offset after the last command that was read.
    pub fn offset(&self) -> u64 {
        self.sorter.offset
    }

    /// Reads no byte after `limit`.
    pub fn next(&mut self, limit: u64) -> Flow<Option<Unit>> {
        let invalid = |_| Halt::Lost("a stream of the source is not made of commands".to_owned());
        loop {
            while let Some(request) = self.reader.next(&LIMITS).map_err(invalid)? {
                if let Some(unit) = self.sorter.take(request) {
                    return Ok(Some(unit));
                }
            }
            let mut piece = vec![0; limit.saturating_sub(self.fed).min(PIECE_BYTES as u64) as usize];
            let count = if piece.is_empty() { 0 } else { self.recorded.read(self.fed, &mut piece)? };
            if count == 0 {
                return Ok(None);
            }
            self.reader.feed(&piece[..count]);
            self.fed += count as u64;
        }
    }
}

impl Sorter {
    fn take(&mut self, request: Request<'_>) -> Option<Unit> {
        self.offset += request.encoded_bytes() as u64;
        if let Err(halt) = self.sort(request) {
            self.unit.halt.get_or_insert(halt);
        }
        (!self.is_in_transaction).then(|| Unit {
            end: self.offset,
            database: self.database,
            ..std::mem::take(&mut self.unit)
        })
    }

    fn sort(&mut self, request: Request<'_>) -> Flow {
        let is = |index: usize, word: &str| request.argument(index).eq_ignore_ascii_case(word.as_bytes());
        if is(0, "CLUSTER") && is(1, "SYNCSLOTS") {
            if is(2, "ESTABLISH") {
                self.unit.kind = Kind::Import;
            } else if is(3, "ASM-TASK") {
                self.see_task(&String::from_utf8_lossy(request.argument(4)))?;
            }
            return Ok(());
        }
        if is(0, "SFLUSH") || is(0, "CLUSTER") && is(1, "FLUSHSLOT") {
            return Err(Halt::Lost("slots of the source were emptied".to_owned()));
        }
        if definitions::is_change(request.argument(0)) {
            let step =
                |database| DestinationCommand::of_definition(database, &Vec::from_iter(request.iter()));
            self.unit.steps.extend(self.filter.database(self.database).map(step));
            return Ok(());
        }
        match StreamEvent::of(&request) {
            StreamEvent::TransactionBegins => self.is_in_transaction = true,
            StreamEvent::TransactionEnds => self.is_in_transaction = false,
            StreamEvent::DatabaseSelected(database) => self.database = database.unwrap_or(u64::MAX),
            StreamEvent::Mark(mark) => self.see_mark(&mark)?,
            StreamEvent::SpanRecord(record) => {
                self.unit.event = Some(CutEvent::of(&record));
                self.unit.branches =
                    if let Record::Decided { others, .. } = record { others.len() } else { 0 };
            }
            StreamEvent::LineageRecord(text) => {
                // The deletions that follow do not count, so the destination would keep these keys unnoticed.
                if let Some(LineageRecord::Taken { .. }) = LineageRecord::parse(text) {
                    return Err(Halt::Lost(
                        "slots have left a shard of the source without their keys".to_owned(),
                    ));
                }
            }
            StreamEvent::OtherText => {}
            StreamEvent::Flush(command) => self.see_flush(command),
            StreamEvent::Other(command) => self.see_command(command, request)?,
            StreamEvent::Unknown => self.see_unknown(request)?,
        }
        Ok(())
    }

    fn see_command(&mut self, command: &'static Command, request: Request<'_>) -> Flow {
        match command.id {
            CommandId::Swapdb => {
                return Err(Halt::Lost("the source has swapped two databases".to_owned()));
            }
            CommandId::FunctionLoad => {
                self.unit.steps.push(DestinationCommand::load_library(request.argument(request.len() - 1)));
            }
            CommandId::FunctionRestore => {
                self.unit.steps.extend(
                    request.argument(3).eq_ignore_ascii_case(b"FLUSH").then(|| {
                        DestinationCommand::of(CommandId::FunctionFlush, 0, &[b"FUNCTION", b"FLUSH"])
                    }),
                );
                self.unit.steps.push(DestinationCommand::of(
                    command.id,
                    0,
                    &[b"FUNCTION", b"RESTORE", request.argument(2), b"REPLACE"],
                ));
            }
            _ if command.parent == Some(CommandId::Function) => {
                self.unit.steps.push(DestinationCommand::new(command, SlotCommand::of(0, request)));
            }
            _ if command.has(Properties::SCRIPT) => {
                return Err(refusal(request, "The server sends its scripts instead of their effects").into());
            }
            id if id == CommandId::RestoreAsking || shoal_commands::handler(id).is_some() => {
                self.see_change(command, request)?;
            }
            // TRIMSLOTS is among these. It removes keys that another shard has.
            _ => {}
        }
        Ok(())
    }

    fn see_change(&mut self, command: &'static Command, request: Request<'_>) -> Flow {
        let mut step = match narrowing::narrow(&self.filter, self.part, self.database, command, request)? {
            Narrowed::Nothing => return Ok(()),
            Narrowed::Whole(database) => {
                DestinationCommand::new(command, SlotCommand::of(database as usize, request))
            }
            Narrowed::Part(step) => step,
        };
        let slot = if self.is_of_cluster { step.slot } else { None };
        if slot.is_some_and(|slot| !self.counted.has(slot)) {
            return Ok(());
        }
        let marked = slot.zip(self.counted.marked.as_ref());
        let is_imported = marked.is_some_and(|(slot, marked)| marked.importing.contains(slot));
        let is_leaving = marked.is_some_and(|(slot, marked)| marked.migrating.contains(slot));
        if command.id == CommandId::RestoreAsking || command.id == CommandId::Restore && is_imported {
            let words = [b"RESTORE".as_slice()]
                .into_iter()
                .chain(request.iter().skip(1))
                .chain([b"REPLACE".as_slice()]);
            step.command = CommandId::Restore.row();
            step.call.words = Words::new(words);
            self.unit.kind = Kind::Arrival;
        } else if is_leaving
            && !self.is_in_transaction
            && matches!(command.id, CommandId::Del | CommandId::Unlink)
        {
            self.unit.kind = Kind::Departure;
        }
        self.unit.steps.push(step);
        Ok(())
    }

    fn see_mark(&mut self, mark: &StreamTimestamp<'_>) -> Flow {
        self.unit.time_ms = Some(mark.time_ms);
        let Some((old, new)) = self.counted.marked.as_mut().zip(mark.slots.and_then(Holding::parse)) else {
            return Ok(());
        };
        if mark.is_first && *old != new {
            return Err(Halt::Lost(
                "slots of the source have moved while its streams had no marks".to_owned(),
            ));
        }
        *old = new;
        self.unit.counted = Some(Box::new(self.counted.clone()));
        Ok(())
    }

    /// Redis describes a move of whole slots as `NAME:SOURCE:TARGET:import|migrate:STATE:RANGES`.
    fn see_task(&mut self, text: &str) -> Flow {
        let [_, _, _, "import", state, ranges] = *Vec::from_iter(text.split(':')) else { return Ok(()) };
        let mut slots = SlotRanges::default();
        for range in ranges.split([' ', ',']).filter(|range| !range.is_empty()) {
            let unknown = || Halt::Lost("slots of the source move in an unknown way".to_owned());
            slots.add(&SlotRanges::parse(range.as_bytes()).ok_or_else(unknown)?);
        }
        if ["completed", "failed", "canceled"].contains(&state) {
            self.counted.imported = self.counted.imported.minus(&slots);
        } else {
            self.counted.imported.add(&slots);
        }
        self.unit.counted = Some(Box::new(self.counted.clone()));
        Ok(())
    }

    /// Handles a command that Shoal does not know. Commands of modules name their key first, so the user can
    /// skip them by leaving that key out of the copy.
    fn see_unknown(&self, request: Request<'_>) -> Flow {
        if self.filter.database(self.database).is_none() || !self.filter.choice.has_key(request.argument(1)) {
            return Ok(());
        }
        Err(refusal(request, "It belongs to a module, or was renamed").into())
    }

    fn see_flush(&mut self, command: &'static Command) {
        let database =
            if command.id == CommandId::Flushall { Some(0) } else { self.filter.database(self.database) };
        if let Some(database) = database {
            self.unit.steps.push(DestinationCommand::of(
                command.id,
                database,
                &[command.name.as_bytes(), b"ASYNC"],
            ));
            self.unit.kind = Kind::Flush;
        }
    }
}

fn refusal(request: Request<'_>, reason: &str) -> Error {
    let name = request.argument(0);
    let name = name[..name.len().min(64)].escape_ascii();
    ErrorKind::Refused.error(format!(
        "Cannot copy the command {name} of the source. {reason}. --scan needs no commands, and --match can leave keys out."
    ))
}
