//! Applies each batch together with its record, or not at all. The record before it must be the expected one.
//!
//! | destination | a batch is | its record is |
//! |---|---|---|
//! | a cluster of Shoal | a span that locks all slots | at each primary |
//! | another Shoal | MULTI and EXEC | at the primary |
//! | one Redis, for a rollback | a script | in a key |
//!
//! [`Program`] has all differences between Shoal and Redis as a destination.

mod cluster;
mod program;
mod redis;
mod server;
mod shoal;
mod splitting;
mod translation;

pub(super) use program::Abilities;
pub(super) use redis::{CLOSED_MIN_REPLICAS, MIN_REPLICAS, may_evict};
pub(super) use shoal::claim;

use super::batch::DestinationCommand;
use super::definitions;
use super::libraries;
use super::position::{MinReplicas, Position, StreamPosition};
use crate::links::Link;
use crate::side::{Shard, Side};
use program::Program;
use redis::Redis;
use shoal::Shoal;
use shoal_formats::destination::CopyRecord;
use shoal_protocol::CommandId;
use shoal_protocol::ErrorCode;
use shoal_protocol::error_code::abort_cause;
use shoal_protocol::keys;
use shoal_protocol::value::Value;
use shoal_source::time::{lead_ms, uptime_ms};
use shoal_source::{Error, ErrorKind, Outcome};
use shoal_stream::command_of;
use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// The time for which a batch waits for replicas. One that is slower does not count for the next batch.
const REPLICA_WAIT_MS: &str = "500";

pub(super) struct Destination {
    pub side: Side,
    program: Box<dyn Program>,
    /// Names this process as the writer.
    token: u64,
    /// A few commands of JSON and time series have another result in Redis, so the nodes must know it.
    pub has_redis_source: bool,
    /// The number of databases that it is known to have.
    databases: u64,
    /// The run IDs of primaries that have got keys outside of batches. Their successors can lack these keys.
    pub witnesses: BTreeSet<String>,
    /// The error of the last library that a primary has refused.
    pub refused_library: Option<String>,
    /// The warnings about search definitions that were not copied.
    pub lost_definitions: BTreeSet<String>,
}

/// The way in which a process becomes the only writer of a destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// Fails while another writer is active.
    IfFree,
    /// Replaces that writer.
    TakeOver,
}

/// The answer of one primary.
#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    /// The default if it has none.
    pub record: CopyRecord,
    /// The time by which its clock is ahead of the uptime of this process.
    lead_ms: i64,
    /// The number of replicas that keep up.
    replicas: i64,
    /// The texts that `shoal copy switch` and the copy leave for each other.
    pub request: Vec<u8>,
    pub answer: Vec<u8>,
}

/// The answers of all primaries.
#[derive(Clone, Debug, Default)]
pub(super) struct Stored {
    /// The status of the primary with the first slot, but with the newest record of all primaries.
    pub status: Status,
    /// No shard has lost a batch, and all are open or all are closed.
    pub is_agreed: bool,
}

/// The result of a batch.
pub(super) enum Committed {
    /// The status is from before the batch. `failed_change` describes a step that has failed.
    Done { before: Stored, failed_change: Option<String> },
    /// The destination has another record, so nothing was changed.
    Other(Stored),
    /// Nothing was changed, because a transaction is too large.
    TooLarge,
}

/// A batch, and the condition for it.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    pub steps: &'a [DestinationCommand],
    /// `None` accepts any record.
    pub expected: Option<&'a CopyRecord>,
    pub record: &'a CopyRecord,
}

#[derive(Clone, Copy)]
pub(super) enum Note {
    Request,
    Answer,
}

/// Returns `None` if the server is not Shoal, or is too old.
pub(super) fn status_of(link: &mut Link) -> Outcome<Option<Status>> {
    match link.client.call(&["DESTINATION", "STATUS"])? {
        Value::Error(text) if ErrorCode::of(&text) == ErrorCode::UnknownCommand => Ok(None),
        // Managed services refuse unknown commands in their own words.
        Value::Error(text) if !link.is_shoal && ErrorCode::of(&text).is_general() => Ok(None),
        reply => Status::parse(&reply).map(Some),
    }
}

/// Reads the record of a side without taking a lock. The side does not have to be a destination.
pub(super) fn record_of(side: &mut Side) -> Option<CopyRecord> {
    let shard = side.serving().into_iter().next()?;
    if side.topology.parts.len() != 1 {
        return None;
    }
    let read = |link: &mut Link| status_of(link)?.map_or_else(|| Redis.status(link), Ok);
    side.at(&shard, read).ok().map(|status| status.record)
}

pub(super) fn new_token() -> u64 {
    (RandomState::new().hash_one(0) >> 1).max(1)
}

impl Destination {
    /// Call [`Side::survey`] first, so that the side knows its primaries.
    pub fn open(mut side: Side) -> Outcome<Self> {
        let first = first_shard(&side)?;
        let token = new_token();
        let program: Box<dyn Program> = match (side.at(&first, status_of)?, &first.slots) {
            _ if side.topology.parts.len() > 1 => return Err(not_shoal(&side.topology.name)),
            (Some(_), slots) => Box::new(Shoal::new(token, slots.is_some())),
            (None, None) => Box::new(Redis),
            (None, Some(_)) => return Err(not_shoal(&side.topology.name)),
        };
        Ok(Self {
            side,
            program,
            token,
            has_redis_source: false,
            databases: 1,
            witnesses: BTreeSet::new(),
            refused_library: None,
            lost_definitions: BTreeSet::new(),
        })
    }

    pub fn abilities(&self) -> Abilities {
        self.program.abilities()
    }

    /// The first request of the writer's other connections.
    pub fn greeting(&self) -> Vec<String> {
        vec!["DESTINATION".to_owned(), "CLAIM".to_owned(), self.token.to_string()]
    }

    /// Makes this process the only writer.
    pub fn claim(&mut self, claim: Claim) -> Outcome {
        self.program.claim(&mut self.side, claim, self.has_redis_source)
    }

    /// Waits for the end of a batch that another process has left.
    pub fn read(&mut self) -> Outcome<Stored> {
        match self.apply(None)? {
            Committed::Done { before: stored, .. } | Committed::Other(stored) => Ok(stored),
            Committed::TooLarge => unreachable!("a read has no steps"),
        }
    }

    /// Applies a batch. The batch may have been applied even if this returns an error. A repeated call then
    /// finds the batch's record.
    pub fn commit(&mut self, change: Change<'_>) -> Outcome<Committed> {
        self.claim(Claim::IfFree)?;
        self.require_database(change.steps.iter().map(|step| step.call.database as u64).max().unwrap_or(0))?;
        let libraries = Vec::from_iter(change.steps.iter().filter(|step| step.is_of_library()));
        let takes_libraries = self.abilities().takes_definitions_while_closed;
        if takes_libraries {
            self.change_libraries(&libraries, change.record)?;
        }
        if !change.steps.is_empty() {
            self.require_no_eviction()?;
        }
        self.change_definitions(change.steps)?;
        let committed = self.apply(Some(change))?;
        // One transaction can flush a database and then define an index.
        if matches!(committed, Committed::Done { .. })
            && change.steps.iter().any(DestinationCommand::is_flush)
        {
            self.change_definitions(change.steps)?;
        }
        if !takes_libraries && !change.record.is_closed() && matches!(committed, Committed::Done { .. }) {
            self.change_libraries(&libraries, change.record)?;
        }
        Ok(committed)
    }

    /// The positions from which the destination's own streams can be read. No batch may change keys after
    /// this call.
    pub fn origins(&mut self) -> Outcome<Vec<StreamPosition>> {
        let origins = self.side.serving().into_iter().map(|shard| {
            self.side.at(&shard, |link| self.program.origin(link, StreamPosition::of_shard(&shard, true)))
        });
        let positions = origins.collect();
        // A server that begins a backlog gets another ID.
        self.side.survey()?;
        positions
    }

    /// Lets each primary save its data in a file that stays. Returns a description of each file.
    pub fn set_aside(&mut self, reason: &str) -> Outcome<Vec<String>> {
        self.claim(Claim::IfFree)?;
        self.program.set_aside(&mut self.side, reason)
    }

    /// Asks only the primary with the first slot, and takes no lock.
    pub fn glance(&mut self) -> Outcome<Status> {
        self.side.at(&first_shard(&self.side)?, |link| self.program.status(link))
    }

    pub fn leave_note(&mut self, note: Note, text: &str) -> Outcome {
        self.side.at(&first_shard(&self.side)?, |link| self.program.leave_note(link, note, text))
    }

    pub fn forget_notes(&mut self) -> Outcome {
        self.program.forget_notes(&mut self.side)
    }

    pub fn require_no_eviction(&mut self) -> Outcome {
        self.program.require_no_eviction(&mut self.side)
    }

    pub fn finish_opening(&self, min_replicas: &MinReplicas) -> Outcome<Vec<String>> {
        self.program.finish_opening(&self.side, min_replicas)
    }

    pub fn is_indexing(&mut self) -> Outcome<bool> {
        self.program.is_indexing(&mut self.side)
    }

    /// Like [`Self::is_indexing`], but waits for a moment before it returns true.
    pub fn await_indexing(&mut self) -> Outcome<bool> {
        const PAUSE: Duration = Duration::from_millis(100);
        let is_indexing = self.is_indexing()?;
        if is_indexing {
            std::thread::sleep(PAUSE);
        }
        Ok(is_indexing)
    }

    pub fn require_database(&mut self, number: u64) -> Outcome {
        if number < self.databases {
            return Ok(());
        }
        for shard in &self.side.serving() {
            if !self.side.at(shard, |link| Ok(link.select(number)? && link.select(0)?))? {
                let directive = if shard.slots.is_some() { "cluster-databases" } else { "databases" };
                return Err(ErrorKind::Refused.error(format!(
                    "The source has keys in database {number}, which {} lacks. Raise its {directive}, or begin a new copy with --database.",
                    shard.address
                )));
            }
        }
        self.databases = self.databases.max(number + 1);
        Ok(())
    }

    fn apply(&mut self, change: Option<Change<'_>>) -> Outcome<Committed> {
        let result = self.program.apply(&mut self.side, &self.witnesses, change);
        if !matches!(result, Ok(Committed::Done { .. })) {
            // This also ends the branches of a span.
            self.side.disconnect();
        }
        result
    }

    fn change_definitions(&mut self, steps: &[DestinationCommand]) -> Outcome {
        let abilities = self.abilities();
        self.lost_definitions.extend(definitions::apply(&mut self.side, steps, abilities)?);
        Ok(())
    }

    fn change_libraries(&mut self, steps: &[&DestinationCommand], record: &CopyRecord) -> Outcome {
        for step in steps {
            if step.command.id == CommandId::FunctionFlush {
                let deletions = libraries::deletions(&mut self.side, &Position::of(record)?.own_libraries)?;
                deletions.iter().try_for_each(|step| self.change_library(step))?;
            } else {
                self.change_library(step)?;
            }
        }
        Ok(())
    }

    fn change_library(&mut self, step: &DestinationCommand) -> Outcome {
        let words = Vec::from_iter(step.call.words.iter());
        for shard in self.side.serving() {
            let reply = self.side.at(&shard, |link| Ok(link.client.call(&words)?))?;
            match reply.as_error().map(|text| error_of(&text)) {
                Some(error) if error.kind != ErrorKind::Refused => return Err(error),
                Some(error) if step.command.id != CommandId::FunctionDelete => {
                    self.refused_library = Some(error.to_string());
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Status {
    /// The time that this primary's clock shows at an uptime of this process.
    pub fn clock_ms(&self, uptime_ms: u64) -> u64 {
        uptime_ms.saturating_add_signed(self.lead_ms)
    }

    fn parse(reply: &Value) -> Outcome<Self> {
        if let Some(text) = reply.as_error() {
            return Err(error_of(&text));
        }
        let Some([record, clock, replicas, request, answer, ..]) = reply.as_elements() else {
            return Err(invalid_reply());
        };
        let clock_ms = clock.as_integer().unwrap_or(0).unsigned_abs();
        Ok(Self {
            replicas: replicas.as_integer().unwrap_or(0),
            ..Self::of([record, request, answer], clock_ms)
        })
    }

    fn of(fields: [&Value; 3], clock_ms: u64) -> Self {
        let [record, request, answer] = fields.map(|field| field.as_bytes().unwrap_or_default().to_vec());
        let record = CopyRecord::parse(&record).unwrap_or_default();
        Self { record, lead_ms: lead_ms(clock_ms, uptime_ms()), replicas: 0, request, answer }
    }
}

impl Stored {
    /// Each status comes with its shard, and with the run ID of its primary.
    fn of(answers: &[(&Shard, &str, &Status)], witnesses: &BTreeSet<String>) -> Self {
        let records = || answers.iter().map(|(_, _, status)| &status.record);
        let newest = records().max_by_key(|record| record.sequence).cloned().unwrap_or_default();
        let agrees = |(shard, _, Status { record, .. }): &(&Shard, &str, &Status)| match newest.is_closed() {
            true => {
                record.is_of_batch(&newest)
                    && shard.slots.iter().all(|slots| slots.minus(&record.slots).is_empty())
            }
            false => !record.is_closed(),
        };
        let is_present = |witness: &String| answers.iter().any(|(_, run_id, _)| run_id == witness);
        let is_agreed = answers.iter().all(agrees) && witnesses.iter().all(is_present);
        let first = answers.first().map(|(_, _, status)| (*status).clone()).unwrap_or_default();
        Self { status: Status { record: newest, ..first }, is_agreed }
    }

    pub fn record(&self) -> &CopyRecord {
        &self.status.record
    }

    pub fn has(&self, record: &CopyRecord) -> bool {
        self.is_agreed && self.record().is_of_batch(record)
    }
}

impl<'a> Change<'a> {
    fn fits(&self, stored: &Stored) -> bool {
        self.expected.is_none_or(|expected| stored.has(expected))
    }

    fn data_steps(&self) -> impl Iterator<Item = &'a DestinationCommand> + use<'a> {
        self.steps.iter().filter(|step| !step.is_of_library() && !step.is_of_definition())
    }
}

impl Note {
    fn name(self) -> &'static str {
        match self {
            Self::Request => "request",
            Self::Answer => "answer",
        }
    }
}

pub(super) fn not_shoal(name: &str) -> Error {
    ErrorKind::Refused.error(format!(
        "{name} cannot be a destination. That must be a release of Shoal that has `shoal copy`, or one Redis after `shoal copy switch --reverse`."
    ))
}

fn first_shard(side: &Side) -> Outcome<Shard> {
    let missing = || ErrorKind::Server.error(format!("{} has no working primary.", side.topology.name));
    side.serving().into_iter().next().ok_or_else(missing)
}

/// Sends a request that must succeed.
pub(super) fn run(link: &mut Link, words: &[impl AsRef<[u8]>]) -> Outcome<Value> {
    let reply = link.client.call(words)?;
    reply.as_error().map(|text| error_of(&text)).map_or(Ok(reply), Err)
}

fn invalid_reply() -> Error {
    ErrorKind::Server.error("its reply is invalid")
}

fn error_of(text: &str) -> Error {
    let reason = abort_cause(text.as_bytes()).and_then(|cause| str::from_utf8(cause).ok()).unwrap_or(text);
    let error = Error::of_reply(reason);
    if error.kind == ErrorKind::Access {
        return error;
    }
    match ErrorCode::of(reason) {
        ErrorCode::Taken => ErrorKind::Taken.error(reason),
        ErrorCode::OutOfMemory => {
            ErrorKind::Server.error("it has used all of maxmemory. The copy continues when you raise that")
        }
        // A copy runs for long, so it also waits until an operator has repaired the disk.
        ErrorCode::Misconf => ErrorKind::Server.error(reason),
        code if code.is_temporary() => ErrorKind::Server.error(reason),
        _ => ErrorKind::Refused.error(reason),
    }
}

/// Describes a step that has failed, with its first key.
fn describe_failed_change(words: &shoal_spanning::Words, error: &str) -> String {
    let request = words.request();
    let mut first_key = None;
    if let Some(command) = command_of(&request) {
        keys::for_each(command, &request, |key| first_key = first_key.or(Some(key)));
    }
    let subject = first_key.unwrap_or(words.get(1));
    format!("{} {} has failed with {error}", words.get(0).escape_ascii(), subject.escape_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_change_names_the_first_key() {
        for (line, expected) in [
            ("MSETEX 2 a 1 b 2", "MSETEX a"),
            ("BITOP AND a b", "BITOP a"),
            ("XGROUP DESTROY a g", "XGROUP a"),
            ("FLUSHALL SYNC", "FLUSHALL SYNC"),
        ] {
            let words = shoal_spanning::Words::new(line.split(' '));
            assert_eq!(describe_failed_change(&words, "ERR"), format!("{expected} has failed with ERR"));
        }
    }
}
