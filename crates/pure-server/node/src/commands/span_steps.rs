//! The commands that a transaction across shards runs or queues at this node.

use crate::base::Base;
use crate::context::{Caller, NodeContext, Source};
use crate::dataset::{Conditions, Use, record_use, run_privately};
use shoal_cluster::ClusterView;
use shoal_commands::may_need_partners;
use shoal_coordinator::{error_reply, find_command};
use shoal_formats::dump_payload;
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::encoded::{array_reply, bulk_reply};
use shoal_protocol::partners::{Exchange, NEEDS_PARTNERS, Partners};
use shoal_protocol::scanner::bulk;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, CommandId, ErrorCode, ErrorReply, Outcome, ReplyRoom, errors, keys};
use shoal_script_store::may_write;
use shoal_server_core::ClientKind;
use shoal_spanning::plans::uses_all_keys;
use shoal_spanning::{Changes, Memory, PartOf, Refusal, SlotCommand, SpanId, StepKind, Words};
use shoal_state_machine::Now;
use shoal_store::prefetch::REQUESTS_MAX;
use shoal_store::{Access, Effects, Entry, Keyspace, Layout, Value};
use std::collections::BTreeSet;

pub(super) const NOT_SERVED: ErrorReply =
    ErrorReply::new("TRYAGAIN A slot of the transaction is moving, or has another owner");
const UNSUITABLE: ErrorReply =
    ErrorReply::new("ERR This command cannot be a part of a transaction across shards");

/// The keys of the steps of [`StepKind::Scratch`] in one message.
struct Scratch {
    keys: Keyspace,
    /// The locked keys that were copied to them.
    copied: BTreeSet<Vec<u8>>,
}

/// Handles RUN. Returns the replies.
///
/// # Errors
/// A step is refused, or the replies need too much memory. The span then ends, because the later steps of a
/// command can depend on such a reply.
pub(super) fn run(
    context: &mut NodeContext<'_>,
    id: SpanId,
    steps: Vec<SlotCommand>,
) -> Result<Vec<Vec<u8>>, ErrorReply> {
    let mut scratch = None;
    let mut left_bytes = context.node.base.copied_reply_room().bytes;
    let mut moved = BTreeSet::new();
    let mut run = |context: &mut NodeContext<'_>, step: SlotCommand| {
        let is_counted = !(step.moves_value() && moved.insert((step.database, step.words.get(1).to_vec())));
        if is_counted && left_bytes == 0 {
            return Err(errors::LONG_REPLY);
        }
        let reply = match step.kind {
            StepKind::Scratch => run_on_scratch(context, id, &step, &mut scratch),
            StepKind::Linked => run_linked(context, id, &step),
            _ => run_one(context, id, step),
        }?;
        if ErrorCode::of_reply(&reply) == Some(ErrorCode::LongReply) {
            return Err(errors::LONG_REPLY);
        }
        left_bytes = left_bytes.saturating_sub(if is_counted { reply.len() } else { 0 });
        Ok(reply)
    };
    let mut replies = Vec::with_capacity(steps.len());
    let mut rest = steps.into_iter();
    while let Some(next) = rest.as_slice().chunks(REQUESTS_MAX).next() {
        prefetch(&mut context.node.base, next);
        for step in rest.by_ref().take(REQUESTS_MAX) {
            replies.push(run(context, step)?);
        }
    }
    Ok(replies)
}

/// Handles QUEUE.
pub(super) fn queue(context: &mut NodeContext<'_>, id: SpanId, steps: Vec<SlotCommand>) -> Outcome {
    let mut awaited = Vec::new();
    for step in &steps {
        let command = check_step(context, id, step)?;
        awaited.append(&mut awaited_keys(&context.node.base, command, step));
    }
    // A pipeline may serve waiting clients only once. Those of other nodes can also wait at another shard.
    if awaited.len() > 1
        || awaited
            .iter()
            .any(|database_key| context.node.base.observers().remote_waiters.waits_for(database_key))
    {
        return Err(Refusal::ServeFirst.into());
    }
    let branch = context.node.base.dataset_mut().spans.branch(context.handle.0, id)?;
    let work = branch.work().ok_or(Refusal::Lost)?;
    work.footprint.add_all(Use::Changed);
    let time_us = work.began.unix_us;
    branch.set_time(time_us);
    Ok(branch.add_queued(steps)?)
}

/// Runs the changes of a commit. The reply is an array with the replies of queued commands.
pub(super) fn apply(context: &mut NodeContext<'_>, now: Now, changes: &Changes) {
    // A batch of `shoal copy` queues effects too, and ends with its record.
    let is_of_copy = changes.steps.last().is_some_and(|step| step.words.get(0) == b"DESTINATION");
    let kind = if changes.is_queued && !is_of_copy { ClientKind::Normal } else { ClientKind::Import };
    context.reply().array(if changes.is_queued { changes.steps.len() } else { 0 });
    let mark = context.session.output.mark();
    let is_redis = is_of_copy && context.node.base.dataset().destination.has_redis_source;
    let was_redis = context.session.choices.is_redis;
    context.session.choices.is_redis |= is_redis;
    let outer = context.node.base.begin_nested();
    context.session.output.begin_group(context.node.base.copied_reply_room());
    for steps in changes.steps.chunks(REQUESTS_MAX) {
        prefetch(&mut context.node.base, steps);
        for step in steps {
            let is_valid = step.database < context.keys().database_count();
            match find_command(context.node.base.core(), &step.words.request()) {
                Some(command) if is_valid => run_here(context, now, kind, command, step),
                _ => context.reply().error(&errors::DB_OUT_OF_RANGE),
            }
        }
    }
    context.session.output.end_group();
    context.node.base.end_nested(outer);
    context.session.choices.is_redis = was_redis;
    if !changes.is_queued {
        context.session.output.truncate(mark);
    }
}

/// Whether the keys of a slot move one by one.
pub(super) fn is_open(view: &ClusterView, slot: u16) -> bool {
    view.migrating.contains_key(&slot) || view.importing.contains_key(&slot)
}

/// Runs a nested command on the keys of this node, as a part of a transaction of a client of this kind.
fn run_here(
    context: &mut NodeContext<'_>,
    now: Now,
    kind: ClientKind,
    command: &'static Command,
    step: &SlotCommand,
) {
    let NodeContext { node, session, handle, host, dispatch, .. } = context;
    let own = (session.kind, session.database, session.is_resp3, session.is_in_exec);
    session.kind = kind;
    session.database = step.database;
    session.is_resp3 = step.is_resp3;
    session.is_in_exec = true;
    let caller = Caller { handle: *handle, session, source: Source::Transaction(command) };
    node.base.effects_mut().event_names = step.part_of.event_names();
    dispatch(node, now, *host, caller, step.words.request());
    node.base.effects_mut().event_names = &[];
    (session.kind, session.database, session.is_resp3, session.is_in_exec) = own;
}

fn prefetch(base: &mut Base, steps: &[SlotCommand]) {
    let [first, _, ..] = steps else { return };
    let words = steps
        .iter()
        .map(|step| step.words.request())
        .map(|request| [1, 2, 3].map(|index| request.argument(index)));
    if first.database < base.keys().database_count() {
        base.dataset_mut().prefetch(first.database, None, &Vec::from_iter(words));
    }
}

fn run_one(context: &mut NodeContext<'_>, id: SpanId, step: SlotCommand) -> Result<Vec<u8>, ErrorReply> {
    let command = check_step(context, id, &step)?;
    if command.parent == Some(CommandId::FtShard) {
        return super::search_steps::run(context, id, command, step);
    }
    let connection = context.handle.0;
    let access = private_access(context, &step);
    let is_valid = step.database < context.keys().database_count();
    let hasher = context.keys().hasher();
    let awaited = awaited_keys(&context.node.base, command, &step);
    // A command on a linked key would change the one that this step reads.
    let mut linked = Vec::new();
    if is_valid {
        keys::for_each(command, &step.words.request(), |key| {
            linked.extend(context.keys().database(step.database).linked_keys(key));
        });
    }
    let work = context.node.base.dataset_mut().spans.branch(connection, id)?.work().ok_or(Refusal::Lost)?;
    if awaited.iter().any(|(_, key)| work.footprint.conflicts(hasher, key, true)) {
        return Err(Refusal::ServeFirst.into());
    }
    work.footprint.add(hasher, command, &step.words.request());
    linked.iter().for_each(|key| work.footprint.add_key(hasher, key, Use::of(command)));
    let now = work.began;
    let is_private = is_valid
        && shoal_commands::handler(command.id).is_some()
        && (may_write(command, command.flags)
            || !uses_all_keys(command) && work.concerns(command, step.database, &step.words.request()));
    let shared_reply = match command.id {
        _ if is_private => None,
        _ if !is_valid => Some(error_reply(&errors::DB_OUT_OF_RANGE)),
        CommandId::Spublish | CommandId::Destination => Some(b":0\r\n".to_vec()),
        _ => {
            let closes_transaction = context.node.base.changes_mut().open_transaction();
            let mark = context.session.output.mark();
            let outer = context.node.base.begin_nested();
            context.session.output.begin_group(access.reply_room);
            run_here(context, now, ClientKind::Normal, command, &step);
            context.session.output.end_group();
            context.node.base.end_nested(outer);
            if closes_transaction {
                context.node.base.changes_mut().close_transaction();
            }
            Some(context.session.output.split_off(mark))
        }
    };
    let (dataset, rng) = context.node.base.dataset_and_rng();
    let (spans, keys, options) = dataset.spans_and_keys();
    let branch = spans.branch(connection, id)?;
    let work = branch.work().ok_or(Refusal::Lost)?;
    let conditions = Conditions { now, options, rng, access };
    // RENAME and COPY pass the protection of a key on.
    let is_blessed = command.id == CommandId::Dump
        && step.part_of != PartOf::Itself
        && is_valid
        && work
            .copy_of(keys, command, step.database, step.words.get(1))
            .is_some_and(|entry| entry.is_blessed());
    let (reply, effects) = match shared_reply {
        None => work.run(keys, conditions, &mut Partners::Unknown, command, step),
        Some(reply) if matches!(command.id, CommandId::Spublish | CommandId::Destination) => {
            (reply, vec![step])
        }
        Some(reply) if uses_all_keys(command) || command.id == CommandId::Clusterscan => {
            (work.correct(keys, conditions, command, &step, reply), Vec::new())
        }
        Some(reply) => (reply, Vec::new()),
    };
    branch.add_run(effects)?;
    if command.id == CommandId::Dump { release_payload(context, reply, is_blessed) } else { Ok(reply) }
}

/// Lets the reply to DUMP leave the shard. A mark in the payload makes RESTORE protect a blessed key.
fn release_payload(
    context: &NodeContext<'_>,
    reply: Vec<u8>,
    is_blessed: bool,
) -> Result<Vec<u8>, ErrorReply> {
    let Some(payload) = bulk(&reply) else { return Ok(reply) };
    let blessed = is_blessed.then(|| dump_payload::blessed(payload));
    context.node.replication.outdated.check_transfer(blessed.as_deref().unwrap_or(payload))?;
    Ok(blessed.map_or(reply, |payload| bulk_reply(&payload)))
}

/// Runs a step of [`StepKind::Linked`].
fn run_linked(context: &mut NodeContext<'_>, id: SpanId, sent: &SlotCommand) -> Result<Vec<u8>, ErrorReply> {
    let count = sent.words.count() - 1;
    if count == 0 || sent.database >= context.keys().database_count() {
        return Err(UNSUITABLE);
    }
    let last_word = sent.words.get(count);
    let step = SlotCommand { words: Words::chosen(sent.words.request(), 0..count), ..*sent };
    let command = check_step(context, id, &step)?;
    // A branch that only reads must not delete an expired key.
    let access =
        Access { keeps_expired: !may_write(command, command.flags), ..private_access(context, &step) };
    let (dataset, rng) = context.node.base.dataset_and_rng();
    let (spans, keys, options) = dataset.spans_and_keys();
    let branch = spans.branch(context.handle.0, id)?;
    let work = branch.work().ok_or(Refusal::Lost)?;
    work.footprint.add(keys.hasher(), command, &step.words.request());
    let conditions = Conditions { now: work.began, options, rng, access };
    let exchange = if command.id == CommandId::Exists {
        None
    } else {
        Some(Exchange::decode(last_word).ok_or(UNSUITABLE)?)
    };
    let mut partners = exchange.map_or(Partners::Unknown, |exchange| Partners::Asked(Box::new(exchange)));
    let (reply, effects) =
        work.run(keys, conditions, &mut partners, command, SlotCommand { kind: StepKind::Usual, ..step });
    let result = if let Partners::Asked(mut exchange) = partners {
        exchange.answers.clear();
        array_reply(&[bulk_reply(&reply), exchange.encode()])
    } else {
        let answer =
            match work.copy_of(keys, command, sent.database, sent.words.get(1)).as_ref().map(Entry::value) {
                Some(Value::Module(module)) if reply == b":1\r\n" => module.value().answer(last_word),
                _ => None,
            };
        bulk_reply(&answer.unwrap_or_default())
    };
    branch.add_run(effects)?;
    Ok(result)
}

/// Refuses an ordinary step that can need keys of other slots. Its coordinator then chooses another plan.
fn check_links(context: &mut NodeContext<'_>, id: SpanId, command: &Command, step: &SlotCommand) -> Outcome {
    let is_renamed = command.id == CommandId::Dump && step.part_of == PartOf::Rename;
    let may_use_links = is_renamed || command.has(Properties::FOLLOWS_LINKS) && step.kind != StepKind::Linked;
    if !may_use_links || step.database >= context.keys().database_count() {
        return Ok(());
    }
    let (spans, keys, options) = context.node.base.dataset_mut().spans_and_keys();
    let work = spans.branch(context.handle.0, id)?.work().ok_or(Refusal::Lost)?;
    let has_links = |keys: &Keyspace| {
        let database = keys.database(step.database);
        is_renamed && !database.named_links(step.words.get(1)).is_empty()
            || may_need_partners(command, &step.words.request(), database, options)
    };
    if has_links(keys) || work.copies().is_some_and(has_links) { Err(NEEDS_PARTNERS) } else { Ok(()) }
}

fn run_on_scratch(
    context: &mut NodeContext<'_>,
    id: SpanId,
    step: &SlotCommand,
    scratch: &mut Option<Scratch>,
) -> Result<Vec<u8>, ErrorReply> {
    let access = private_access(context, step);
    let base = &mut context.node.base;
    let request = step.words.request();
    if step.database >= base.keys().database_count() {
        return Err(UNSUITABLE);
    }
    let command = find_command(base.core(), &request);
    let command =
        command.filter(|command| shoal_commands::handler(command.id).is_some()).ok_or(UNSUITABLE)?;
    let (dataset, rng) = base.dataset_and_rng();
    let (spans, keys, options) = dataset.spans_and_keys();
    let new = || Scratch {
        keys: Keyspace::new(keys.database_count(), Layout::Single, keys.hasher()),
        copied: BTreeSet::new(),
    };
    let scratch = scratch.get_or_insert_with(new);
    let branch = spans.branch(context.handle.0, id)?;
    let mut own = Vec::new();
    keys::for_each(command, &request, |key| {
        own.extend(branch.slots().contains(key_slot(key)).then_some(key));
    });
    branch.add_run(Vec::new())?;
    let work = branch.work().ok_or(Refusal::Lost)?;
    work.footprint.add(keys.hasher(), command, &request);
    own.retain(|key| scratch.copied.insert(key.to_vec()));
    record_use(keys, Conditions { now: work.began, options, rng, access }, step.database, &own);
    for key in own {
        scratch.keys.put_copy(step.database, key, work.copy_of(keys, command, step.database, key));
    }
    let conditions = Conditions { now: work.began, options, rng, access };
    let mut effects = Effects::default();
    effects.skip_propagation = true;
    Ok(run_privately(&mut scratch.keys, conditions, &mut effects, command, step))
}

/// The source of a copy decides when its keys expire.
fn private_access(context: &NodeContext<'_>, step: &SlotCommand) -> Access {
    let reply_room =
        if step.moves_value() { ReplyRoom::UNLIMITED } else { context.node.base.copied_reply_room() };
    Access { from_primary: context.session.choices.copy_token != 0, reply_room, ..Access::default() }
}

/// Checks that a command uses only one locked slot, and that this node can take its changes.
fn check_step(
    context: &mut NodeContext<'_>,
    id: SpanId,
    step: &SlotCommand,
) -> Result<&'static Command, ErrorReply> {
    let node = &mut *context.node;
    let request = step.words.request();
    let command = find_command(node.base.core(), &request).ok_or(UNSUITABLE)?;
    if command.id == CommandId::Destination {
        return node.base.dataset().destination.check_writer(context.session).map(|()| command);
    }
    let mut first = None;
    let mut is_split = false;
    keys::for_each(command, &request, |key| {
        let slot = key_slot(key);
        is_split |= *first.get_or_insert(slot) != slot;
    });
    if first.zip(node.base.view()).is_some_and(|(slot, view)| is_open(view, slot)) {
        return Err(NOT_SERVED);
    }
    let branch = node.base.dataset_mut().spans.branch(context.handle.0, id)?;
    let is_for_data = shoal_commands::handler(command.id).is_some()
        || matches!(command.id, CommandId::MemoryUsage | CommandId::Clusterscan);
    let has_its_slot =
        !is_split && first.is_some_and(|slot| branch.slots().contains(slot)) || uses_all_keys(command);
    let is_for_search = command.parent == Some(CommandId::FtShard) && step.kind == StepKind::Usual;
    if !(is_for_data && has_its_slot || is_for_search || command.id == CommandId::Spublish) {
        return Err(UNSUITABLE);
    }
    let needs_memory = match step.memory {
        Memory::Usual => command.flags.contains(Flags::DENYOOM),
        memory => memory == Memory::Needed,
    };
    let is_full = branch.work().is_some_and(|work| work.was_full);
    if command.flags.contains(Flags::WRITE) {
        node.persistence.check_disk(node.config())?;
        node.replication.check_write(&node.base, context.session)?;
        node.replication.outdated.check(&node.base, command, &request)?;
    }
    check_links(context, id, command, step)?;
    if is_full && needs_memory { Err(errors::OUT_OF_MEMORY) } else { Ok(command) }
}

/// The keys of a step of [`StepKind::Pipelined`] for which clients wait.
/// A commit serves these only at its end.
fn awaited_keys(base: &Base, command: &Command, step: &SlotCommand) -> Vec<(usize, Vec<u8>)> {
    let blocking = &base.observers().blocking;
    let remote_waiters = &base.observers().remote_waiters;
    let mut awaited = Vec::new();
    if step.kind == StepKind::Pipelined && !(blocking.is_empty() && remote_waiters.is_empty()) {
        keys::for_each(command, &step.words.request(), |key| awaited.push((step.database, key.to_vec())));
        awaited.retain(|key| blocking.waits_for(key.0, &key.1) || remote_waiters.waits_for(key));
    }
    awaited
}
