//! Copies chosen keys from RDB files into others. No value is in memory as a whole, unless it is one string.

use crate::error::fail;
use crate::{Error, ErrorKind, Outcome};
use shoal_formats::rdb::{RdbEvent, RdbString, RdbWriter, ValueLayout};
use shoal_manager::Operator;
use shoal_manager::restore::read_events;
use shoal_spanning::{Ledger, Record};
use shoal_store::snapshot::SPANS_AUX;
use std::fs::File;
use std::io::Write as _;
use std::ops::ControlFlow;
use std::path::Path;

const PIECE_BYTES: usize = 256 * 1024;

/// The part of a snapshot before its keys.
#[derive(Default)]
pub(super) struct Head {
    pub version: u16,
    /// The open transactions across shards.
    pub records: Vec<Record>,
    pub libraries: Vec<Vec<u8>>,
    /// The file is the base of an append-only file, so other files have the later writes.
    pub is_append_only_base: bool,
}

/// An RDB file that is being written.
pub(super) struct Output<'a> {
    writer: RdbWriter,
    database: Option<u64>,
    keys: u64,
    sink: Sink<'a>,
}

type Sink<'a> = Box<dyn FnMut(&[u8]) -> Outcome + 'a>;

pub(super) fn head(path: &Path) -> Outcome<Head> {
    let mut head = Head::default();
    read_events(path, None, |event| {
        match event {
            RdbEvent::Begin { version } => head.version = version,
            RdbEvent::Aux { name, value } if name == SPANS_AUX.as_bytes() => {
                head.records = Ledger::records_in(value).ok_or_else(|| {
                    ErrorKind::Damaged.error("A snapshot has invalid records of transactions.")
                })?;
            }
            RdbEvent::Aux { name: b"aof-base", value } => head.is_append_only_base = value == b"1",
            RdbEvent::Function(code) => head.libraries.push(code.to_vec()),
            RdbEvent::SelectDatabase(_) => return Ok(ControlFlow::Break(())),
            _ => {}
        }
        Outcome::Ok(ControlFlow::Continue(()))
    })?;
    Ok(head)
}

/// `route` gets the database and the name of each key. It returns the index of an output and the database there.
pub(super) fn keys(
    operator: &Operator,
    path: &Path,
    outputs: &mut [Output<'_>],
    mut route: impl FnMut(u64, &[u8]) -> Option<(usize, u64)>,
) -> Outcome {
    let (mut database, mut chosen) = (0, None);
    read_events(path, Some(("Replaying", operator)), |event| {
        let key = match event {
            RdbEvent::Entry(entry) => Some(entry.key),
            RdbEvent::Open(open) => Some(open.key),
            RdbEvent::ModuleEntry { key, .. } => Some(key),
            RdbEvent::SelectDatabase(index) => {
                database = index;
                None
            }
            _ => None,
        };
        chosen = key.map_or(chosen, |key| route(database, key));
        chosen.map_or(Ok(()), |(output, database)| outputs[output].take(database, &event))?;
        Ok(ControlFlow::Continue(()))
    })
}

/// Passes the database and the name of each key to `see`.
pub(super) fn names(operator: &Operator, path: &Path, mut see: impl FnMut(u64, &[u8])) -> Outcome {
    keys(operator, path, &mut [], |database, key| {
        see(database, key);
        None
    })
}

impl<'a> Output<'a> {
    /// For a reader in this process, so without compression.
    pub fn to_sink(version: u16, sink: impl FnMut(&[u8]) -> Outcome + 'a) -> Self {
        Self { writer: RdbWriter::new(version, false, true), database: None, keys: 0, sink: Box::new(sink) }
    }

    pub fn to_file(path: &Path, version: u16, libraries: &[Vec<u8>]) -> Outcome<Self> {
        let mut file = File::create(path).map_err(Error::of_spool)?;
        let mut writer = RdbWriter::new(version, true, true);
        writer.aux("redis-bits", RdbString::Integer(64));
        libraries.iter().for_each(|code| writer.function(code));
        let sink = move |bytes: &[u8]| file.write_all(bytes).map_err(Error::of_spool);
        Ok(Self { writer, database: None, keys: 0, sink: Box::new(sink) })
    }

    /// Returns the number of keys.
    pub fn finish(mut self) -> Outcome<u64> {
        self.writer.end();
        self.drain()?;
        Ok(self.keys)
    }

    fn take(&mut self, database: u64, event: &RdbEvent<'_>) -> Outcome {
        if matches!(event, RdbEvent::Entry(_) | RdbEvent::Open(_)) {
            self.keys += 1;
            if self.database.replace(database) != Some(database) {
                self.writer.select_database(database);
            }
        }
        match event {
            RdbEvent::Entry(entry) => self.writer.entry(entry.key, entry.notes, entry.value),
            // The fields have absolute expiries. With a base of 0, the file keeps them as they are.
            RdbEvent::Open(open)
                if matches!(open.layout, ValueLayout::TimedHash | ValueLayout::ValkeyTimedHash) =>
            {
                self.writer.open_timed_hash(open.key, open.notes, 0, open.count);
            }
            RdbEvent::Open(open) => self.writer.open(open.key, open.notes, open.layout, open.count),
            RdbEvent::Element(element) => self.writer.element(element),
            RdbEvent::ModuleEntry { key, .. } => {
                fail!(Refused: "The key {} belongs to a module; it cannot be restored. --match can leave it out.", key.escape_ascii());
            }
            _ => {}
        }
        if self.writer.pending_bytes() >= PIECE_BYTES { self.drain() } else { Ok(()) }
    }

    fn drain(&mut self) -> Outcome {
        let mut outcome = Ok(());
        self.writer.drain(&mut |bytes| {
            outcome = (self.sink)(bytes);
            outcome.is_ok()
        });
        outcome
    }
}
