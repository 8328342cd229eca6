//! The changes on their way from a supply to the destination, and the reasons why a supply ends.

use super::position::Position;
use crate::choice::{Choice, Key};
use crate::topology::Topology;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, CommandId, keys};
use shoal_source::Error;
use shoal_spanning::SlotCommand;

/// A batch that has reached one of these sizes takes no further transaction, because clients that read from
/// the destination wait for each batch.
const BATCH_BYTES: usize = 4 << 20;
const BATCH_STEPS: usize = 10_000;
/// A command with keys of several slots can need round trips of its own.
const BATCH_SPLIT_STEPS: usize = 256;

pub(super) type Flow<T = ()> = Result<T, Halt>;

/// The reason why the copy cannot continue from its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Halt {
    /// The changes cannot be followed, so all keys must be copied again. The text continues "because".
    Lost(String),
    /// The destination has another record than this process expects.
    Changed,
    Failed(Error),
}

/// One command for the destination.
#[derive(Clone, Debug)]
pub(super) struct DestinationCommand {
    pub command: &'static Command,
    /// `None` without keys, and for keys of several slots.
    pub slot: Option<u16>,
    pub call: SlotCommand,
}

/// Whole transactions. The destination applies all of them or none.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub steps: Vec<DestinationCommand>,
    bytes: usize,
    split_steps: usize,
    /// Search definitions are applied before their batch. So those after a flush belong to the next one.
    has_flush: bool,
    /// With this batch, the destination has all keys, and all writes up to this uptime of the process.
    pub reached_ms: Option<u64>,
    /// The same for the writes that have sent an event. That suffices for a cutover, which compares all keys.
    pub drained_ms: Option<u64>,
    /// A transaction across the source's shards is prepared, and can still change keys.
    pub has_open_spans: bool,
}

/// A producer of batches. It reads either the replication streams or the results of SCAN.
pub(super) trait Supply {
    /// Returns the next batch, and waits a moment if nothing has changed. `position` becomes the position
    /// after the batch.
    fn next(&mut self, position: &mut Position) -> Flow<Batch>;

    /// The destination has the last batch, so its changes are not needed any more.
    fn release(&mut self) {}

    /// While `_is_hurried` is true, the supply polls the source more often.
    fn hurry(&mut self, _is_hurried: bool) {}

    /// Asks the source now. The result grows whenever the source has taken writes that no batch will have in
    /// time, because they have sent no event.
    fn unseen_writes(&mut self, _position: &mut Position) -> Flow<u64> {
        Ok(0)
    }

    /// A sentence about a primary for which [`Supply::unseen_writes`] shows nothing.
    fn blindness(&self) -> Option<String> {
        None
    }

    /// The reason why the supply does not advance.
    fn trouble(&self) -> Option<String> {
        None
    }
}

/// Decides which keys of the source's servers are copied.
#[derive(Clone)]
pub(super) struct Filter {
    pub choice: Choice,
    pub topology: Topology,
}

impl From<Error> for Halt {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl DestinationCommand {
    pub fn new(command: &'static Command, call: SlotCommand) -> Self {
        let mut first = None;
        let mut is_split = false;
        keys::for_each(command, &call.words.request(), |key| {
            let slot = key_slot(key);
            is_split |= *first.get_or_insert(slot) != slot;
        });
        let slot = if is_split { None } else { first };
        Self { command, slot, call }
    }

    /// `words` begin with the name of the command.
    pub fn of(id: CommandId, database: u64, words: &[&[u8]]) -> Self {
        Self::new(id.row(), SlotCommand::new(database as usize, words))
    }

    pub fn load_library(code: &[u8]) -> Self {
        Self::of(CommandId::FunctionLoad, 0, &[b"FUNCTION", b"LOAD", b"REPLACE", code])
    }

    /// Whether this command changes a function library. Each primary needs such a command, and may get it
    /// twice.
    pub fn is_of_library(&self) -> bool {
        self.command.parent == Some(CommandId::Function)
    }

    /// `words` are any command of Shoal or Redis that changes search definitions.
    pub fn of_definition(database: u64, words: &[&[u8]]) -> Self {
        Self::of(CommandId::FtShardMerge, database, words)
    }

    pub fn is_of_definition(&self) -> bool {
        self.command.id == CommandId::FtShardMerge
    }

    pub fn is_flush(&self) -> bool {
        matches!(self.command.id, CommandId::Flushall | CommandId::Flushdb)
    }

    pub fn for_each_key<'a>(&'a self, visit: impl FnMut(&'a [u8])) {
        keys::for_each(self.command, &self.call.words.request(), visit);
    }

    pub fn keys(&self) -> Vec<Key> {
        let mut keys = Vec::new();
        self.for_each_key(|key| keys.push((self.call.database as u64, key.to_vec())));
        keys
    }
}

impl Batch {
    pub fn add(&mut self, steps: impl IntoIterator<Item = DestinationCommand>) {
        for step in steps {
            self.bytes += step.call.size_bytes();
            self.split_steps += usize::from(step.slot.is_none());
            self.has_flush |= step.is_flush();
            self.steps.push(step);
        }
    }

    pub fn is_full(&self) -> bool {
        self.has_flush
            || self.bytes >= BATCH_BYTES
            || self.steps.len() >= BATCH_STEPS
            || self.split_steps >= BATCH_SPLIT_STEPS
    }
}

impl Filter {
    /// The database of the destination for one of the source's servers.
    pub fn database(&self, database: u64) -> Option<u64> {
        self.topology.databases.at_clients(database).filter(|database| self.choice.has_database(*database))
    }

    /// Whether a key of this part is copied. A server of a pool can have keys that clients would look for on
    /// another server. Such keys are left out.
    pub fn has_key(&self, part: usize, key: &[u8]) -> bool {
        self.choice.has_key(key) && self.topology.part_of(key) == part
    }

    pub fn has_all_keys(&self) -> bool {
        self.choice.patterns.is_empty() && self.topology.parts.len() == 1
    }
}
