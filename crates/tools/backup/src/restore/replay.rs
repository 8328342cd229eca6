//! Runs the stream of a timeline with the handlers of the server. Only the keys that it uses are in memory.

use super::commands;
use super::copy;
use super::download::LocalTimeline;
use super::first_pass::UsedKeys;
use crate::local_keys;
use shoal_formats::function_payload;
use shoal_formats::rdb::{Author, RdbCopier, RdbWriter, VERSION, VERSION_OF_REDIS_7_0};
use shoal_manager::Operator;
use shoal_manager::definitions::{self, Definitions};
use shoal_manager::restore::library_name;
use shoal_protocol::Features;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::number::parse_i64;
use shoal_protocol::scanner::{bulk, elements};
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use shoal_protocol::{
    Arguments, Command, CommandId, OutputBuffer, OwnedRequest, Reply, Request, SlotRanges, keys,
};
use shoal_source::head::Head;
use shoal_source::{Error, ErrorKind, Outcome};
use shoal_spanning::{Ledger, Record, SpanId};
use shoal_state_machine::{Monotonic, Now, Rng};
use shoal_store::snapshot::{BuildOptions, LoadOptions, Loader, Snapshot, SnapshotOptions};
use shoal_store::{Access, Effects, KeyContext, Keyspace, Layout, StoreOptions};
use shoal_stream::{StreamEvent, command_of};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::Path;

pub(super) struct Replay {
    /// The RDB version of the snapshot.
    version: u16,
    /// The program that has written the snapshot and the stream.
    author: Author,
    keys: Keyspace,
    options: StoreOptions,
    rng: Rng,
    effects: Effects,
    reply: OutputBuffer,
    now: Now,
    database: usize,
    ledger: Ledger,
    libraries: BTreeMap<String, Vec<u8>>,
    pub definitions: Definitions,
    pub rest: Rest,
    /// The slots whose keys were deleted, but are still in `keys`.
    dropped: SlotRanges,
}

/// The effect of a stream on the keys that it does not name.
pub(super) struct Rest {
    /// For each database that the stream uses, the database of the snapshot whose keys it has.
    origins: Vec<Option<u64>>,
    has_higher_databases: bool,
    dropped: SlotRanges,
}

impl Rest {
    /// The database that has such a key of the snapshot, unless it was deleted.
    pub fn database_of(&self, database: u64, key: &[u8]) -> Option<u64> {
        if !self.dropped.is_empty() && self.dropped.contains(key_slot(key)) {
            None
        } else if database >= self.origins.len() as u64 {
            self.has_higher_databases.then_some(database)
        } else {
            self.origins.iter().position(|origin| *origin == Some(database)).map(|index| index as u64)
        }
    }
}

impl Replay {
    /// Loads the used keys of the snapshot.
    pub fn new(
        operator: &Operator,
        timeline: &LocalTimeline,
        head: Head,
        used: &UsedKeys,
        time_ms: u64,
    ) -> Outcome<Self> {
        let hasher = local_keys::random_hasher();
        let now = Now::new(Monotonic(0), time_ms.saturating_mul(1000));
        let rdb_version = head.version.max(VERSION);
        let options = StoreOptions { rdb_version, ..local_keys::options() };
        let mut keys = Keyspace::new(used.databases, Layout::Single, hasher);
        if !used.is_empty() {
            let mut loader = Loader::new(LoadOptions {
                drop_expired: false,
                ..LoadOptions::new(now, BuildOptions::new(&options, hasher))
            });
            let load = |bytes: &[u8]| {
                loader
                    .feed(&mut keys, bytes)
                    .map(drop)
                    .map_err(|error| ErrorKind::Damaged.error(format!("Cannot load a snapshot: {error}")))
            };
            // The reader is in this process, so compression would gain nothing.
            let output = RdbCopier::new(RdbWriter::new(head.version, false, true), load);
            copy::keys_into(operator, &timeline.snapshot, output, |database, key| {
                (database < used.databases as u64 && used.contains(key)).then_some(database)
            })?;
        }
        let mut ledger = Ledger::default();
        head.records.into_iter().for_each(|record| _ = ledger.apply(record));
        Ok(Self {
            version: head.version,
            author: head.author,
            keys,
            options,
            rng: Rng::new(local_keys::random_seed()),
            effects: Effects::default(),
            reply: OutputBuffer::new(),
            now,
            database: 0,
            ledger,
            libraries: head.libraries.into_iter().map(|code| (library_name(&code), code)).collect(),
            definitions: head.definitions,
            rest: Rest {
                origins: (0..used.databases as u64).map(Some).collect(),
                has_higher_databases: true,
                dropped: SlotRanges::default(),
            },
            dropped: SlotRanges::default(),
        })
    }

    /// Runs the stream up to this offset, and then the parts of spans that are committed but not applied
    /// there.
    pub fn run(&mut self, timeline: &LocalTimeline, end: u64, committed: &BTreeSet<SpanId>) -> Outcome {
        commands::for_each(timeline, end, |_, request| {
            self.take(request).map_err(|error| error.reworded(|reason| failure(&request, reason)))
        })?;
        for record in
            std::mem::take(&mut self.ledger).iter().filter(|record| committed.contains(&record.id()))
        {
            let Record::Prepared { changes, .. } = record else { continue };
            for step in &changes.steps {
                self.database = step.database;
                let request = step.words.request();
                // A command of the client can fail here as it did there.
                _ = command_of(&request).map(|command| self.execute(command, request, !changes.is_queued));
            }
        }
        self.delete_dropped()
    }

    pub fn libraries(&self) -> Vec<Vec<u8>> {
        self.libraries.values().cloned().collect()
    }

    /// Writes the used keys as a snapshot.
    pub fn save(&self, path: &Path) -> Outcome {
        let mut file = File::create(path).map_err(Error::of_spool)?;
        // The keys of Redis 7.0 must be able to return there.
        let is_plain = self.version == VERSION_OF_REDIS_7_0
            && self.keys.features().without(Features::MODULES).is_empty();
        let rdb_version = if is_plain { self.version } else { self.options.rdb_version };
        let options =
            SnapshotOptions::new(self.now, StoreOptions { compress: false, rdb_version, ..self.options });
        let mut written = Ok(());
        let saved = Snapshot::new(&self.keys, &options).write_to(&mut |chunk| {
            written = file.write_all(chunk.bytes);
            written.is_ok()
        });
        written.map_err(Error::of_spool)?;
        saved.map(drop).map_err(|_| ErrorKind::Local.error("Cannot write the replayed keys."))
    }

    fn take(&mut self, request: Request<'_>) -> Outcome {
        let number =
            |index: usize| parse_i64(request.argument(index)).and_then(|number| usize::try_from(number).ok());
        let is = |index: usize, word: &str| request.argument(index).eq_ignore_ascii_case(word.as_bytes());
        if is(0, "CLUSTER") || is(0, "TRIMSLOTS") || is(0, "SFLUSH") {
            let ends: Vec<usize> = if is(0, "CLUSTER") {
                match number(2) {
                    Some(slot) if is(1, "FLUSHSLOT") => vec![slot, slot],
                    _ => Vec::new(),
                }
            } else {
                (if is(1, "RANGES") { 3 } else { 1 }..request.len()).map_while(number).collect()
            };
            let slots = ends
                .as_chunks()
                .0
                .iter()
                .flat_map(|&[first, last]| first..=last.min(usize::from(SLOT_COUNT) - 1));
            let slots: SlotRanges = slots.map(|slot| slot as u16).collect();
            [&mut self.dropped, &mut self.rest.dropped].into_iter().for_each(|dropped| dropped.add(&slots));
            return Ok(());
        }
        if definitions::is_change(request.argument(0)) {
            self.definitions.at(self.database as u64).apply(&Vec::from_iter(request.iter()));
            return Ok(());
        }
        match StreamEvent::of(&request) {
            StreamEvent::DatabaseSelected(database) => {
                let database = database.and_then(|index| usize::try_from(index).ok());
                self.database = database.ok_or_else(|| refusal("its database is invalid"))?;
            }
            StreamEvent::SpanRecord(record) => _ = self.ledger.apply(record),
            StreamEvent::Flush(command) | StreamEvent::Other(command) => {
                self.take_command(command, request)?;
            }
            StreamEvent::Unknown => {
                return Err(refusal(
                    "it belongs to a module, or it needs --rename-command with the words of the server's directive",
                ));
            }
            // A cut never ends within a transaction, so its commands can run one by one.
            StreamEvent::TransactionBegins | StreamEvent::TransactionEnds => {}
            StreamEvent::Mark(_) | StreamEvent::LineageRecord(_) | StreamEvent::OtherText => {}
        }
        Ok(())
    }

    fn take_command(&mut self, command: &Command, request: Request<'_>) -> Outcome {
        if command.parent == Some(CommandId::Function) {
            return self.change_libraries(command, request);
        }
        if command.has(Properties::SCRIPT) {
            return Err(refusal("the server has sent the script instead of its effects"));
        }
        if !command.flags.contains(Flags::WRITE) && shoal_commands::handler(command.id).is_none() {
            return Ok(());
        }
        let mut meets_dropped = false;
        keys::for_each(command, &request, |key| {
            meets_dropped |= !self.dropped.is_empty() && self.dropped.contains(key_slot(key));
        });
        if meets_dropped {
            self.delete_dropped()?;
        }
        self.execute(command, request, true)
    }

    /// Runs a command. With `is_effect`, the command sees expired keys, because the stream deletes them
    /// explicitly.
    fn execute(&mut self, command: &Command, request: Request<'_>, is_effect: bool) -> Outcome {
        let id = if command.id == CommandId::RestoreAsking { CommandId::Restore } else { command.id };
        let handler = shoal_commands::handler(id).ok_or_else(|| refusal("a restore cannot run it"))?;
        if self.database >= self.keys.database_count() {
            return Err(refusal("its database is invalid"));
        }
        self.reply.clear();
        self.effects.reset();
        let mut context = KeyContext {
            now: self.now,
            keyspace: (&mut self.keys).into(),
            database_index: self.database,
            reply: &mut Reply::new(&mut self.reply, false),
            effects: (&mut self.effects).into(),
            access: Access {
                from_primary: is_effect,
                from_redis: is_effect && self.author == Author::Redis,
                from_release_0_3: is_effect && self.author == Author::Release0_3,
                deny_blocking: true,
                ..Access::default()
            },
            options: &self.options,
            rng: &mut self.rng,
        };
        handler(&mut context, Arguments::of(command, request))
            .map_err(|error| refusal(&error.to_string()))?;
        if self.keys.has_garbage() {
            drop(self.keys.take_garbage());
        }
        let database = |index: usize| parse_i64(request.argument(index)).unwrap_or(0) as usize;
        match command.id {
            CommandId::Flushall => {
                self.rest.origins.fill(None);
                self.definitions.0.clear();
                self.rest.has_higher_databases = false;
            }
            CommandId::Flushdb => {
                self.rest.origins[self.database] = None;
                self.definitions.0.remove(&(self.database as u64));
            }
            // The handler has checked both.
            CommandId::Swapdb => {
                self.rest.origins.swap(database(1), database(2));
                let one = database(1) as u64;
                let other = database(2) as u64;
                let moved =
                    [(other, self.definitions.0.remove(&one)), (one, self.definitions.0.remove(&other))];
                self.definitions.0.extend(moved.into_iter().filter_map(|(number, own)| Some((number, own?))));
            }
            _ => {}
        }
        Ok(())
    }

    fn change_libraries(&mut self, command: &Command, request: Request<'_>) -> Outcome {
        let last = request.argument(request.len() - 1);
        if command.id == CommandId::FunctionFlush
            || command.id == CommandId::FunctionRestore && last.eq_ignore_ascii_case(b"FLUSH")
        {
            self.libraries.clear();
        }
        if command.id == CommandId::FunctionDelete {
            self.libraries.remove(&*String::from_utf8_lossy(last));
        }
        let codes = match command.id {
            CommandId::FunctionLoad => vec![last.to_vec()],
            CommandId::FunctionRestore => {
                function_payload::read(request.argument(2)).map_err(|_| refusal("its payload is invalid"))?
            }
            _ => Vec::new(),
        };
        self.libraries.extend(codes.into_iter().map(|code| (library_name(&code), code)));
        Ok(())
    }

    /// Redis and Valkey delete whole slots. A search for their keys is slow, so it waits until a slot is used
    /// again.
    fn delete_dropped(&mut self) -> Outcome {
        let dropped = std::mem::take(&mut self.dropped);
        if dropped.is_empty() {
            return Ok(());
        }
        let selected = self.database;
        for database in 0..self.keys.database_count() {
            self.database = database;
            self.execute(CommandId::Keys.row(), OwnedRequest::new(["KEYS", "*"]).as_request(), true)?;
            let reply = self.reply.to_vec();
            for key in elements(&reply)
                .into_iter()
                .flatten()
                .filter_map(bulk)
                .filter(|key| dropped.contains(key_slot(key)))
            {
                self.execute(CommandId::Del.row(), OwnedRequest::new([b"DEL", key]).as_request(), true)?;
            }
        }
        self.database = selected;
        Ok(())
    }
}

fn refusal(reason: &str) -> Error {
    ErrorKind::Refused.error(reason)
}

fn failure(request: &Request<'_>, reason: &str) -> String {
    let name = request.argument(0);
    let name = name[..name.len().min(64)].escape_ascii();
    format!(
        "Cannot replay the command {name}: {reason}. A time before it, or after a later snapshot, does not need it."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_that_a_stream_can_have_is_replayed() {
        let is_missing = |command: &&Command| {
            command.flags.contains(Flags::WRITE)
                && command.parent != Some(CommandId::Function)
                && shoal_commands::handler(command.id).is_none()
        };
        let names: Vec<&str> = Command::top_level()
            .flat_map(|command| [command].into_iter().chain(command.subcommands()))
            .filter(is_missing)
            .map(|command| command.name)
            .collect();
        // The stream has other commands instead of MIGRATE and PURGE. The others have their own code.
        assert_eq!(names, ["cluster|flushslot", "migrate", "restore-asking", "trimslots", "ft._shard|purge"]);
    }
}
