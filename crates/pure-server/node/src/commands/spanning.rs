//! SPAN: the part of a primary in a transaction across shards.
//! ECHO carries its records to replicas and files.

use super::span_steps::{self, NOT_SERVED, is_open};
use super::transaction::has_expired_watch;
use crate::base::{Base, Hold};
use crate::context::NodeContext;
use crate::dataset::{Use, Workspace};
use crate::node::Node;
use shoal_cluster::view::ViewRole;
use shoal_coordinator::{Operation, OperationKind, Origin, SCRIPTS_MAX, ShippedResults, find_command};
use shoal_formats::destination::CopyRecord;
use shoal_formats::mark::StreamTimestamp;
use shoal_protocol::command::Properties;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Arguments, ErrorReply, Outcome, SlotRanges, errors};
use shoal_replication::LineageRecord;
use shoal_server_core::ClientKind;
use shoal_spanning::{Answer, Commit, Message, Need, Record, Refusal, SlotCommand, SpanId, Verb, Wanted};
use shoal_state_machine::{Monotonic, Now};
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

/// The largest difference of clocks, including the time of the message, at which a node takes the time of the
/// coordinator.
const CLOCKS_APART_MAX_US: u64 = 250_000;

const NEW_PRIMARY: ErrorReply = ErrorReply::new("ERR This node has begun to lead its shard after the writes");
const NEEDS_ALL_PERMISSIONS: ErrorReply = ErrorReply::new("NOPERM SPAN needs a user with all permissions");
const OLD_REPLICA: ErrorReply = ErrorReply::new(
    "CROSSSLOT Keys in request don't hash to the same slot, and a replica of one of their shards runs Redis, Valkey or \
     an older Shoal. Upgrade it, or give the keys the same hash tag",
);

/// `None` means that a commit has written its replies.
type Answered = Result<Option<Answer>, ErrorReply>;

pub(super) fn span(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    context.require_cluster()?;
    if !context.node.base.core().is_unrestricted(context.session) {
        return Err(NEEDS_ALL_PERMISSIONS);
    }
    let Message { id, verb } = Message::parse(&arguments.request()).ok_or(errors::SYNTAX)?;
    let remote_waiters = &mut context.node.base.observers_mut().remote_waiters;
    if remote_waiters.end_await(context.handle) {
        context.session.reply().ok();
    }
    if verb == Verb::Await && remote_waiters.await_change(context.handle) {
        return Ok(());
    }
    if let Verb::Coordinate(steps) = verb {
        return coordinate(context, steps);
    }
    if verb == Verb::Watched {
        return check_watches(context, id);
    }
    if let Verb::Observe { database, wanted, keys } = verb {
        observe(context, id, database, wanted, keys);
        return context.reply_ok();
    }
    let is_hold = verb == Verb::Hold;
    let answered = if context.node.base.is_replica() { Err(NOT_SERVED) } else { answer(context, id, verb) };
    let spans = &mut context.node.base.dataset_mut().spans;
    match &answered {
        Ok(_) => spans.heard(context.host.now().monotonic, context.handle.0, id),
        Err(_) => spans.leave(context.handle.0, id),
    }
    let mark = context.session.output.mark();
    answered?.into_iter().for_each(|answer| answer.write(&mut context.reply()));
    if let Some(forwarding) = context.node.cluster.forwarding.as_mut()
        && is_hold
    {
        forwarding.withhold_behind_messages(context.now, context.handle, context.session, mark);
    }
    Ok(())
}

/// Applies a record or a mark from the primary or from a file. Other arguments have their usual reply.
pub(super) fn echo(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let text = arguments.take()?;
    let base = &mut context.node.base;
    let is_of_stream = context.session.kind == ClientKind::Primary || context.session.is_internal;
    if let Some(mark) = StreamTimestamp::parse(text)
        && is_of_stream
    {
        base.stream_mut().marks.follow(context.now.monotonic, &mark);
    }
    if let Some(record) = is_of_stream.then(|| CopyRecord::parse(text)).flatten() {
        base.dataset_mut().destination.set_record(Some(record), 0);
        base.effects_mut().dirty += 1;
        return Ok(());
    }
    if let Some(record) = is_of_stream.then(|| LineageRecord::parse(text)).flatten() {
        base.stream_mut().lineage.apply(&record);
        base.effects_mut().dirty += 1;
        return Ok(());
    }
    match (is_of_stream && base.is_cluster()).then(|| Record::parse(text)).flatten() {
        Some(record) => {
            base.dataset_mut().spans.apply(record);
            base.effects_mut().dirty += 1;
        }
        None => context.reply().bulk(text),
    }
    Ok(())
}

fn answer(context: &mut NodeContext<'_>, id: SpanId, verb: Verb) -> Answered {
    let connection = context.handle.0;
    let now = context.now;
    let base = &mut context.node.base;
    match verb {
        Verb::Lock(lock) if lock.need == Need::Lock && base.pauses().kind().is_some() => {
            return Err(Refusal::Locked.into());
        }
        Verb::Lock(lock) => {
            check_new_slots(context.node, now, &lock.slots)?;
            let was_full = context.node.scripts.is_out_of_memory();
            let spans = &mut context.node.base.dataset_mut().spans;
            spans.lock(now.monotonic, connection, id, &lock, || Workspace::new(now, was_full))?;
            let began = spans.work_of(id).map_or(now, |work| work.began);
            check_expiries(&context.node.base, &lock.slots, began.monotonic..now.monotonic)?;
        }
        Verb::Time { unix_us, age_us } => {
            let branch = base.dataset_mut().spans.branch(connection, id)?;
            let slots = branch.slots().clone();
            let work = branch.work().ok_or(Refusal::Lost)?;
            work.began = time_of_span(now, unix_us, age_us);
            let unlocked = work.began.monotonic..work.locked_at;
            check_expiries(base, &slots, unlocked)?;
        }
        Verb::Extend { silence_ms } => base.dataset_mut().spans.branch(connection, id)?.extend(silence_ms),
        Verb::Hold if context.node.cluster.failover_pause.is_waiting() => return Err(NOT_SERVED),
        Verb::Hold => base.dataset_mut().spans.hold(now.monotonic, connection, id)?,
        Verb::Run(steps) => return Ok(Some(Answer::Replies(span_steps::run(context, id, steps)?))),
        Verb::Queue(steps) => span_steps::queue(context, id, steps)?,
        Verb::Cover { age_ms } => {
            let leads_since = context.node.spanning.as_ref().map(|spanning| spanning.leads_since());
            if leads_since.is_none_or(|since| now.monotonic.ms_since(since) < age_ms) {
                return Err(NEW_PRIMARY);
            }
            (context.session.last_write.offset, context.session.last_write.aof_position) =
                base.changes().positions();
        }
        Verb::Prepare { steps, home } => return prepare(context, id, steps, home).map(Some),
        Verb::Decide { steps, others } => {
            check_branch(context, id, true)?;
            if !others.is_empty() {
                check_replicas(&context.node.base)?;
            }
            let commit = context.node.base.dataset_mut().spans.decide(connection, id, steps, others)?;
            apply(context, commit);
            return Ok(None);
        }
        Verb::Commit(slot) => return commit(context, id, slot),
        Verb::Abort => {
            base.dataset_mut().spans.abort(id).into_iter().for_each(|end| write_record(base, &end));
        }
        Verb::Forget => {
            base.dataset_mut().spans.forget(id).into_iter().for_each(|end| write_record(base, &end));
        }
        Verb::Leave => base.dataset_mut().spans.leave(connection, id),
        Verb::Ask(slot) => {
            check_owner(base, context.now, slot)?;
            return Ok(Some(if base.dataset_mut().spans.ask(id) {
                Answer::Committed
            } else {
                Answer::Aborted
            }));
        }
        Verb::Alive
        | Verb::Await
        | Verb::Watched
        | Verb::Observe { .. }
        | Verb::Yield(_)
        | Verb::Coordinate(_) => {}
    }
    Ok(Some(Answer::Done))
}

/// Lets this node run the scripts of another node's client. The connection waits for the replies.
fn coordinate(context: &mut NodeContext<'_>, steps: Vec<SlotCommand>) -> Outcome {
    let base = &context.node.base;
    let results = Rc::new(RefCell::new(ShippedResults {
        replies: vec![Vec::new(); steps.len()],
        ..ShippedResults::default()
    }));
    let operation = |(index, step): (usize, SlotCommand)| {
        let command = find_command(base.core(), &step.words.request())
            .filter(|command| command.has(Properties::SCRIPT))?;
        if step.database >= base.keys().database_count() {
            return None;
        }
        let origin = Origin::Node {
            database: step.database,
            is_resp3: step.is_resp3,
            index,
            results: results.clone(),
        };
        Some(Operation::new(
            context.handle,
            context.session.id,
            OperationKind::Command,
            vec![(command, step.words)],
            origin,
        ))
    };
    let operations: Option<Vec<Operation>> = steps.into_iter().enumerate().map(operation).collect();
    let operations = operations
        .filter(|operations| (1..=SCRIPTS_MAX).contains(&operations.len()))
        .ok_or(errors::SYNTAX)?;
    context.node.spanning.as_mut().ok_or(NOT_SERVED)?.add_operations(operations);
    context.session.choices.takes_trials = true;
    context.session.is_blocked = true;
    Ok(())
}

/// Lets the connection wait for keys that its branch has found empty. Without keys, its wait ends.
fn observe(context: &mut NodeContext<'_>, id: SpanId, database: usize, wanted: Wanted, keys: Vec<Vec<u8>>) {
    let base = &mut context.node.base;
    let has_seen = base.dataset().spans.slots_of(id).is_some() && database < base.keys().database_count();
    base.dataset_mut().spans.end_reservation(context.handle.0);
    let observers = base.observers_mut();
    if keys.is_empty() || !has_seen {
        return observers.remote_waiters.remove(context.handle);
    }
    let database_keys = keys.into_iter().map(|key| (database, key)).collect();
    observers.remote_waiters.add(context.handle, database_keys, wanted, observers.blocking.take_turn());
}

/// The time of the coordinator, unless the clocks differ.
/// A wrong clock must not let the keys of other nodes expire.
fn time_of_span(now: Now, unix_us: u64, age_us: u64) -> Now {
    let own_us = now.unix_us.saturating_sub(age_us);
    let is_close = own_us.abs_diff(unix_us) <= CLOCKS_APART_MAX_US;
    Now::new(Monotonic(now.monotonic.0.saturating_sub(age_us)), if is_close { unix_us } else { own_us })
}

/// Checks that the span does not miss a key that has expired between its time and its lock.
fn check_expiries(base: &Base, slots: &SlotRanges, unlocked: Range<Monotonic>) -> Result<(), Refusal> {
    let may_miss = !unlocked.is_empty() && base.keys().has_expired_since(slots.iter(), unlocked.start);
    if may_miss { Err(Refusal::Locked) } else { Ok(()) }
}

/// Replies with the ID if the watches of this connection hold, while the transaction has locked their keys
/// here.
fn check_watches(context: &mut NodeContext<'_>, id: SpanId) -> Outcome {
    // Commands could otherwise still change the keys that the transaction has not used.
    context
        .node
        .base
        .dataset_mut()
        .spans
        .work_of(id)
        .into_iter()
        .for_each(|work| work.footprint.add_all(Use::Read));
    let is_broken = context.session.watches.is_broken || has_expired_watch(context);
    // This node sees no changes of a key that has moved to another one.
    let has_all = |slots: &SlotRanges| {
        context.session.watches.keys.iter().all(|(_, key)| slots.contains(key_slot(key)))
    };
    if !context.node.base.dataset().spans.slots_of(id).is_some_and(has_all) || is_broken {
        context.reply().integer(0);
    } else {
        context.reply().simple(&id.to_string());
    }
    Ok(())
}

fn prepare(context: &mut NodeContext<'_>, id: SpanId, steps: usize, home: u16) -> Result<Answer, ErrorReply> {
    check_branch(context, id, false)?;
    let base = &mut context.node.base;
    let is_needed = base.changes().has_consumers();
    let Some(record) = base.dataset_mut().spans.prepare(context.handle.0, id, steps, home)? else {
        return Ok(Answer::Released);
    };
    let bytes = is_needed.then(|| record.encode());
    write_encoded(base, bytes);
    Ok(Answer::Prepared)
}

fn commit(context: &mut NodeContext<'_>, id: SpanId, slot: u16) -> Answered {
    let base = &mut context.node.base;
    // An operator has given the slot away, or has loaded the files of another cluster.
    let is_lost = base.view().filter(|view| view.role == ViewRole::Primary).is_some_and(|view| {
        let own_shard = view.my_facts().map(|myself| myself.shard_id);
        view.route(slot).owner.is_some_and(|owner| Some(owner.shard_id) != own_shard)
    });
    if is_lost && let Some(end) = base.dataset_mut().spans.abort(id) {
        write_record(base, &end);
    }
    if let Some(commit) = base.dataset_mut().spans.commit(id) {
        let mark = context.session.output.mark();
        let is_orphan = commit.work.is_none() && commit.changes.is_queued;
        apply(context, commit);
        if let Some(spanning) = context.node.spanning.as_mut()
            && is_orphan
        {
            let reply = context.session.output.split_off(mark);
            context.session.output.extend(&reply);
            spanning.kept_replies().add(context.now.monotonic, id, reply);
        }
        return Ok(None);
    }
    check_owner(base, context.now, slot)?;
    let Some(reply) = context.node.spanning.as_mut().and_then(|spanning| spanning.kept_replies().find(id))
    else {
        return Ok(Some(Answer::Done));
    };
    context.session.output.extend(reply);
    Ok(None)
}

/// Runs the changes of a branch and writes its record, as one transaction.
fn apply(context: &mut NodeContext<'_>, commit: Commit<Workspace>) {
    // Copies share parts with the keys, so they must end before the keys change.
    let recorded = Now::new(context.now.monotonic, commit.changes.time_us.unwrap_or(context.now.unix_us));
    let now = commit.work.map_or(recorded, |work| work.began);
    let closes_transaction = context.node.base.changes_mut().open_transaction();
    span_steps::apply(context, now, &commit.changes);
    commit.record.iter().for_each(|record| write_record(&mut context.node.base, record));
    if closes_transaction {
        context.node.base.changes_mut().close_transaction();
    }
}

fn write_record(base: &mut Base, record: &Record) {
    write_encoded(base, base.changes().has_consumers().then(|| record.encode()));
}

/// Without a reader of the changes, the record needs no bytes.
fn write_encoded(base: &mut Base, record: Option<Vec<u8>>) {
    if let Some(bytes) = record {
        base.changes_mut().add_own(0, [b"ECHO".as_slice(), &bytes]);
    }
    base.dataset_mut().count_changes(1);
}

/// Checks that this node still serves the slots of a branch, and that its replicas can keep a record of it.
fn check_branch(context: &mut NodeContext<'_>, id: SpanId, is_home: bool) -> Outcome {
    let branch = context.node.base.dataset_mut().spans.branch(context.handle.0, id)?;
    let slots = branch.slots().clone();
    let needs_record = branch.has_changes() && !is_home;
    check_slots(&context.node.base, context.now, &slots)?;
    if needs_record { check_replicas(&context.node.base) } else { Ok(()) }
}

fn check_replicas(base: &Base) -> Outcome {
    let has_old =
        base.view().is_some_and(|view| view.replicas_of(view.myself).any(|replica| replica.lacks_spans));
    if has_old { Err(OLD_REPLICA) } else { Ok(()) }
}

/// Checks that no other node can have a record for this slot.
fn check_owner(base: &Base, now: Now, slot: u16) -> Outcome {
    let is_owner =
        base.view().is_some_and(|view| view.is_ok && !view.is_stale(now.monotonic) && view.owns(slot));
    if is_owner && base.pauses().hold_of(slot) != Some(Hold::All) { Ok(()) } else { Err(NOT_SERVED) }
}

fn check_new_slots(node: &Node, now: Now, slots: &SlotRanges) -> Outcome {
    if slots.iter().any(|slot| node.cluster.migrations.exports.drains(slot)) {
        return Err(NOT_SERVED);
    }
    check_slots(&node.base, now, slots)
}

/// Checks that this node has all keys of these slots, and that they are not about to move.
fn check_slots(base: &Base, now: Now, slots: &SlotRanges) -> Outcome {
    let view =
        base.view().filter(|view| view.is_ok && !view.is_stale(now.monotonic)).ok_or(errors::CLUSTER_DOWN)?;
    // KEYS and FLUSHALL need no whole slots. Each command with a key is checked.
    let has_open = !(view.migrating.is_empty() && view.importing.is_empty());
    let own = &view.my_facts().ok_or(NOT_SERVED)?.slots;
    let needs_whole = has_open && own.iter().any(|slot| !slots.contains(slot));
    let is_stable = |slot| {
        own.contains(slot) && !(needs_whole && is_open(view, slot)) && base.pauses().hold_of(slot).is_none()
    };
    if slots.iter().all(is_stable) { Ok(()) } else { Err(NOT_SERVED) }
}
