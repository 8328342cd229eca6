//! Turns a command into calls on single slots, and their replies into its reply.
//!
//! A plan is an ordinary function that asks for one round of calls after another. [`Plan::next`] runs it from
//! its beginning, with the replies so far. It stops at the first round that has none.

mod computed;
mod gathered;
mod linked;
mod moves;
mod narrowing;
mod sorted_moves;
mod split;
mod streams;
mod sum_order;
mod transfers;
mod whole;

use crate::attempt::{Call, Owners};
use crate::message::{Memory, SlotCommand, Wanted};
use crate::words::{Words, parse};
use shoal_formats::dump_payload;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::join::Targets;
use shoal_protocol::partners::needs_partners;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, CommandId, ErrorCode, Features, Request, SlotRanges, encoded, keys};
use std::borrow::Cow;

/// An empty keyspace of the coordinator, with the usual handlers.
pub trait Scratch {
    /// Removes all keys.
    fn clear(&mut self);
    fn run(&mut self, step: &SlotCommand) -> Scratched;
    /// The keys that the keys of a command name, or that it can create on the side.
    fn partners(&mut self, command: &Command, step: &SlotCommand) -> Vec<Vec<u8>>;
}

/// The result of a command on a [`Scratch`].
#[derive(Debug, Default)]
pub struct Scratched {
    pub reply: Vec<u8>,
    /// The changed keys with their databases.
    pub changed: Vec<(usize, Vec<u8>)>,
    /// The keys that a read did not find.
    pub missed: Vec<Vec<u8>>,
}

/// The things that a plan needs beside replies.
pub struct Surroundings<'a> {
    /// One slot of each shard, in their order.
    pub shards: &'a dyn Fn() -> Vec<u16>,
    pub scratch: &'a mut dyn Scratch,
    pub owners: Owners<'a>,
    /// The size from which a value stays at its node, and the others travel there. `None` with older nodes.
    pub large_bytes: Option<u64>,
    /// An earlier attempt was refused with [`NEEDS_PARTNERS`](shoal_protocol::partners::NEEDS_PARTNERS).
    pub expects_partners: bool,
    /// Whether the owner of a slot runs a release without the commands of Redis 8.12.
    pub lacks_redis_8_12: &'a dyn Fn(u16) -> bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// The plan needs the replies to these calls. With `is_last`, it will make no further ones.
    Calls {
        calls: Vec<Call>,
        is_last: bool,
    },
    Reply(Vec<u8>),
}

/// The first byte of the payload of a module's value.
const MODULE_PAYLOAD: u8 = 7;

/// The wait of a blocking command that has found no data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    pub keys: Vec<Vec<u8>>,
    /// 0 means no timeout.
    pub timeout_ms: u64,
    pub wanted: Wanted,
}

/// The next attempt of a blocking command that has found no data.
#[derive(Debug, Default)]
pub struct Retry {
    /// Its words, if they differ from the present ones.
    pub words: Option<Words>,
    /// The time after which it can succeed without a change, as XREADGROUP with CLAIM can.
    pub after_ms: Option<u64>,
}

/// A data command that is being carried out.
#[derive(Debug)]
pub struct Plan {
    command: &'static Command,
    step: SlotCommand,
    /// The indexes of its keys among the words.
    keys: Vec<usize>,
    /// The same keys, in the order of their slots.
    keys_by_slot: Vec<SlottedKey>,
    rounds: Vec<Vec<Vec<u8>>>,
    /// The reply, if the last calls do not change it. It holds after they have run.
    reply: Option<Vec<u8>>,
    retry: Retry,
    has_waited: bool,
    moved_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SlottedKey {
    slot: u16,
    /// Its index among the words.
    index: usize,
}

/// The state of one run of a plan's function.
struct PlanRun<'a, 's> {
    plan: &'a Plan,
    rounds: std::slice::Iter<'a, Vec<Vec<u8>>>,
    surroundings: &'a mut Surroundings<'s>,
    retry: Retry,
    moved_bytes: u64,
}

/// The reason why a plan's function has no reply yet.
enum Stop {
    Next(Next),
    /// These last calls must run before the reply.
    Write(Vec<Call>, Vec<u8>),
}

type Planned = Result<Vec<u8>, Stop>;

/// Whether a command concerns all keys of a database.
pub fn uses_all_keys(command: &Command) -> bool {
    matches!(command.targets, Targets::Database(_) | Targets::Cursor) || uses_indexes(command)
}

/// Whether a command needs the search indexes of all shards.
/// The node plans its rounds instead of [`Plan::next`].
pub fn uses_indexes(command: &Command) -> bool {
    command.has(Properties::INDEXED) && command.parent.is_none()
}

/// Whether a command may leave something for the commit.
pub fn may_write(command: &Command) -> bool {
    command.flags.contains(Flags::WRITE)
        || command.has(Properties::PROPAGATES)
        || command.has(Properties::SHARD_CHANNELS)
}

/// Whether a request is SORT with a pattern, which reads keys that it does not name.
pub fn reads_other_keys(command: &Command, request: &Request<'_>) -> bool {
    keys::option_with_other_keys(command, request).is_some()
}

impl Plan {
    /// Returns `None` if the request uses no data, or if its arguments do not show its keys.
    pub fn new(command: &'static Command, step: SlotCommand) -> Option<Self> {
        let mut positions = Vec::new();
        let is_valid = keys::find(command, &step.words.request(), &mut positions);
        let mut keys: Vec<usize> =
            if is_valid { positions.iter().map(|key| key.index).collect() } else { Vec::new() };
        keys.extend((command.id == CommandId::Spublish).then_some(1));
        let slotted = |&index: &usize| SlottedKey { slot: key_slot(step.words.get(index)), index };
        let mut keys_by_slot = Vec::from_iter(keys.iter().map(slotted));
        keys_by_slot.sort_unstable();
        (!keys.is_empty() || uses_all_keys(command)).then_some(Self {
            command,
            step,
            keys,
            keys_by_slot,
            rounds: Vec::new(),
            reply: None,
            retry: Retry::default(),
            has_waited: false,
            moved_bytes: 0,
        })
    }

    /// A command that waits already ignores the keys that have got another type meanwhile.
    pub fn after_wait(self, has_waited: bool) -> Self {
        Self { has_waited, ..self }
    }

    /// Whether the command only reads, and uses only the slots that it names.
    pub fn only_reads(&self) -> bool {
        self.command.flags.contains(Flags::READONLY)
            && !may_write(self.command)
            && !reads_other_keys(self.command, &self.step.words.request())
    }

    /// Whether the command gives one expiry to keys of several slots.
    pub fn sets_expiries(&self) -> bool {
        self.command.id == CommandId::Msetex
    }

    /// The slots that the command names.
    pub fn slots(&self) -> SlotRanges {
        if self.keys.is_empty() {
            SlotRanges::all()
        } else {
            self.keys_by_slot.iter().map(|key| key.slot).collect()
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(|&index| self.word(index))
    }

    pub fn next(&mut self, surroundings: &mut Surroundings<'_>) -> Next {
        if let Some(reply) = self.reply.take() {
            return Next::Reply(reply);
        }
        let mut plan_run = PlanRun {
            plan: self,
            rounds: self.rounds.iter(),
            surroundings,
            retry: Retry::default(),
            moved_bytes: 0,
        };
        let planned = match plan_run.follow() {
            Err(Stop::Write(calls, reply)) => {
                plan_run.require_types(&calls).and(Err(Stop::Write(calls, reply)))
            }
            planned => planned,
        };
        let moved_bytes = plan_run.moved_bytes;
        self.retry = plan_run.retry;
        self.moved_bytes = moved_bytes;
        match planned {
            Ok(reply) => Next::Reply(reply),
            Err(Stop::Next(next)) => next,
            Err(Stop::Write(calls, reply)) => {
                self.reply = Some(reply);
                Next::Calls { calls, is_last: true }
            }
        }
    }

    pub fn request(&self) -> (&'static Command, &SlotCommand) {
        (self.command, &self.step)
    }

    /// The replies of each round so far.
    pub fn rounds(&self) -> &[Vec<Vec<u8>>] {
        &self.rounds
    }

    /// Takes the replies to the last [`Next::Calls`].
    pub fn feed(&mut self, replies: Vec<Vec<u8>>) {
        self.rounds.push(replies);
    }

    /// Whether the reply does not depend on those of the last calls.
    pub fn has_reply(&self) -> bool {
        self.reply.is_some()
    }

    /// The memory of the values that the next calls handle as a whole.
    /// The nodes may be busy with them for long.
    pub fn moved_bytes(&self) -> u64 {
        self.moved_bytes
    }

    pub fn take_retry(&mut self) -> Retry {
        std::mem::take(&mut self.retry)
    }

    /// The way in which the command waits outside of a transaction, if it does.
    pub fn wait(&self) -> Option<Wait> {
        use CommandId as Id;
        let last = self.step.words.count() - 1;
        let (index, unit_ms, key_count) = match self.command.id {
            Id::Xread | Id::Xreadgroup => (streams::block_index(self)?, 1.0, self.keys.len()),
            Id::Blmpop | Id::Bzmpop => (1, 1000.0, self.keys.len()),
            Id::Blmovem => (5, 1000.0, 1),
            Id::Bzmove if self.word(1) == self.word(2) => return None,
            Id::Bzmove => (4, 1000.0, 1),
            // It has one key, so only transactions bring it here.
            Id::TsRead => return None,
            Id::Blmove | Id::Brpoplpush => (last, 1000.0, 1),
            _ if self.command.flags.contains(Flags::BLOCKING) => (last, 1000.0, self.keys.len()),
            _ => return None,
        };
        Some(Wait {
            keys: self.keys().take(key_count).map(<[u8]>::to_vec).collect(),
            timeout_ms: (parse::<f64>(self.word(index))? * unit_ms).ceil() as u64,
            wanted: match self.command.id {
                Id::Xread => Wanted::Change,
                Id::Xreadgroup => Wanted::Group(streams::group(self).to_vec()),
                Id::Bzmove | Id::Bzmpop | Id::Bzpopmin | Id::Bzpopmax => Wanted::SortedSet,
                _ => Wanted::List,
            },
        })
    }

    fn word(&self, index: usize) -> &[u8] {
        self.step.words.get(index)
    }

    fn ignores(&self, reply: &[u8]) -> bool {
        self.has_waited && ErrorCode::of_reply(reply) == Some(ErrorCode::WrongType)
    }

    /// The same command with other words. Its reply has the client's protocol.
    fn variant(&self, slot: u16, words: Words) -> Call {
        Call { slot, may_write: may_write(self.command), step: SlotCommand { words, ..self.step } }
    }

    /// The same command with only the words at these indexes.
    fn part(&self, slot: u16, indexes: impl Iterator<Item = usize> + Clone) -> Call {
        self.variant(slot, Words::chosen(self.step.words.request(), indexes))
    }

    /// A command that reads the key in its second word.
    fn read(&self, words: &[&[u8]]) -> Call {
        Call {
            slot: key_slot(words[1]),
            may_write: false,
            step: SlotCommand { kind: self.step.kind, ..SlotCommand::new(self.step.database, words) },
        }
    }

    /// A command that changes the key in its second word.
    fn write(&self, words: &[&[u8]]) -> Call {
        let mut call = Call { may_write: true, ..self.read(words) };
        call.step.memory = match self.step.memory {
            Memory::Usual if !self.command.flags.contains(Flags::DENYOOM) => Memory::Ignored,
            memory => memory,
        };
        call
    }
}

impl<'a> PlanRun<'a, '_> {
    fn follow(&mut self) -> Planned {
        use CommandId as Id;
        let plan = self.plan;
        let is_sort = matches!(plan.command.id, Id::Sort | Id::SortRo);
        if is_sort && reads_other_keys(plan.command, &plan.step.words.request()) {
            return gathered::run(self);
        }
        if let Some(&SlottedKey { slot, .. }) = plan.keys_by_slot.first()
            && plan.keys_by_slot.last().is_some_and(|last| last.slot == slot)
        {
            let reply = self.parts(|| vec![plan.variant(slot, plan.step.words.clone())])?.concat();
            return if self.follows_links() && needs_partners(&reply) {
                gathered::relink(self)
            } else {
                Ok(reply)
            };
        }
        match plan.command.id {
            Id::Mset | Id::Msetnx | Id::Msetex => split::set(self),
            _ if let Targets::Keys(kind) = plan.command.targets => split::each_key(self, kind),
            _ if let Targets::Database(kind) = plan.command.targets => whole::all_shards(self, kind),
            Id::Scan | Id::BlessScan => whole::scan(self),
            Id::Lmove | Id::Blmove | Id::Rpoplpush | Id::Brpoplpush => moves::element(self),
            Id::Lmovem | Id::Blmovem => moves::several(self),
            Id::Zmove | Id::Bzmove | Id::Zmovemember => sorted_moves::run(self),
            Id::Smove => moves::member(self),
            Id::Lmpop | Id::Zmpop => moves::pop_first(self),
            Id::Xread | Id::Xreadgroup => streams::read(self),
            _ if plan.command.flags.contains(Flags::BLOCKING) => moves::pop_first(self),
            Id::Rename | Id::Renamenx | Id::Copy if !self.follows_links() => transfers::run(self),
            _ if plan.command.has(Properties::FOLLOWS_LINKS) => gathered::relink(self),
            _ => computed::run(self),
        }
    }

    /// Asks the shards that will get values of newer types for a command of those types.
    /// An earlier release refuses it, and so ends the transaction. It would ignore the failure of RESTORE.
    fn require_types(&mut self, calls: &[Call]) -> Result<(), Stop> {
        let plan = self.plan;
        let question = |call: &Call| {
            let request = call.step.words.request();
            let key = request.argument(1);
            let payload = (request.argument(0) == b"RESTORE").then(|| request.argument(3))?;
            if has_later_type(payload) {
                Some(plan.read(&[b"SPEXPIRETIME", key, b"MEMBERS", b"1", b""]))
            } else {
                (payload.first() == Some(&MODULE_PAYLOAD)).then(|| plan.read(&[b"BF.EXISTS", key, b""]))
            }
        };
        let questions = Vec::from_iter(calls.iter().filter_map(question));
        if questions.is_empty() {
            return Ok(());
        }
        // The value that RESTORE replaces can have any type.
        let is_refusal = |reply: &&Vec<u8>| ErrorCode::of_reply(reply) != Some(ErrorCode::WrongType);
        check(self.ask(|| questions)?.iter().filter(is_refusal))
    }

    fn follows_links(&self) -> bool {
        self.surroundings.expects_partners && self.plan.command.has(Properties::FOLLOWS_LINKS)
    }

    /// The replies to calls of the command itself, after which the plan needs no other one.
    fn parts(&mut self, calls: impl FnOnce() -> Vec<Call>) -> Result<Cow<'a, [Vec<u8>]>, Stop> {
        Ok(if self.follows_links() { linked::run(self, &calls())?.into() } else { self.last(calls)?.into() })
    }

    /// The replies of the next round.
    fn ask(&mut self, calls: impl FnOnce() -> Vec<Call>) -> Result<&'a [Vec<u8>], Stop> {
        self.round(calls, false)
    }

    /// The replies of the last round.
    fn last(&mut self, calls: impl FnOnce() -> Vec<Call>) -> Result<&'a [Vec<u8>], Stop> {
        self.round(calls, true)
    }

    fn round(&mut self, calls: impl FnOnce() -> Vec<Call>, is_last: bool) -> Result<&'a [Vec<u8>], Stop> {
        self.rounds
            .next()
            .map(Vec::as_slice)
            .ok_or_else(|| Stop::Next(Next::Calls { calls: calls(), is_last }))
    }

    /// The reply of a command if no key exists. It shows errors in the arguments.
    fn without_keys(&mut self, step: &SlotCommand) -> Vec<u8> {
        self.surroundings.scratch.clear();
        self.surroundings.scratch.run(step).reply
    }
}

/// Whether a payload of DUMP has a type of Redis 8.12, which Shoal 0.4.0 lacks.
fn has_later_type(payload: &[u8]) -> bool {
    dump_payload::features_of(payload).has(Features::REDIS_8_12)
}

/// Stops with the first error among these replies.
fn check<'a>(replies: impl IntoIterator<Item = &'a Vec<u8>>) -> Result<(), Stop> {
    let error = replies.into_iter().find(|reply| reply.starts_with(b"-"));
    error.map_or(Ok(()), |error| Err(Stop::Next(Next::Reply(error.clone()))))
}

/// The value of an integer reply, or 0.
pub fn integer(reply: &[u8]) -> i64 {
    encoded::integer(reply).unwrap_or(0)
}
