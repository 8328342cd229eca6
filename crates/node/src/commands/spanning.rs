//! SPAN: the part of a primary in a transaction across shards. ECHO carries its records to replicas and files.

use super::transaction::has_expired_watch;
use crate::base::{Base, Hold, may_write};
use crate::context::{Caller, NodeContext, Source};
use crate::dataset::{Conditions, Workspace};
use crate::node::Node;
use crate::spanning::{error_reply, find_command};
use shoal_cluster::view::ViewRole;
use shoal_formats::mark::StreamTimestamp;
use shoal_protocol::command::Flags;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Arguments, Command, CommandId, ErrorReply, Outcome, SlotRanges, errors, keys};
use shoal_server_core::ClientKind;
use shoal_spanning::plans::uses_all_keys;
use shoal_spanning::{Answer, Commit, Message, Record, Refusal, SlotCommand, SpanId, Verb};
use shoal_state_machine::Now;
use shoal_store::Access;

const NOT_SERVED: ErrorReply =
    ErrorReply::new("TRYAGAIN A slot of the transaction is moving, or has another owner");
const NEEDS_ALL_RIGHTS: ErrorReply = ErrorReply::new("NOPERM SPAN needs a user with all rights");
const UNSUITABLE: ErrorReply =
    ErrorReply::new("ERR This command cannot be a part of a transaction across shards");
const OLD_REPLICA: ErrorReply = ErrorReply::new(
    "CROSSSLOT Keys in request don't hash to the same slot, and a replica of one of their shards runs Redis, Valkey or \
     an older Shoal. Upgrade it, or give the keys the same {tag}",
);

type Answered = Result<Answer, ErrorReply>;

pub(super) fn span(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    context.require_cluster()?;
    if !context.node.base.core().is_unrestricted(context.session) {
        return Err(NEEDS_ALL_RIGHTS);
    }
    let Message { id, verb } = Message::parse(&arguments.request()).ok_or(errors::SYNTAX)?;
    let remote_waiters = &mut context.node.base.observers_mut().remote_waiters;
    let ends_remote_waiter =
        remote_waiters.is_awaited(context.handle) || matches!(verb, Verb::Observe { .. } | Verb::Lock(_));
    if ends_remote_waiter && remote_waiters.remove(context.handle) {
        context.session.reply().ok();
    }
    if verb == Verb::Await && remote_waiters.await_change(context.handle) {
        return Ok(());
    }
    if verb == Verb::Watched {
        return check_watches(context, id);
    }
    let answered = if context.node.base.is_replica() { Err(NOT_SERVED) } else { answer(context, id, verb) };
    let spans = &mut context.node.base.dataset_mut().spans;
    match &answered {
        Ok(_) => spans.heard(context.host.now().monotonic, context.handle.0, id),
        Err(_) => spans.leave(context.handle.0, id),
    }
    answered?.write(&mut context.reply());
    Ok(())
}

/// Applies a record or a mark from the primary or from a file. Other arguments have their usual reply.
pub(super) fn echo(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let text = arguments.take()?;
    let base = &mut context.node.base;
    let is_of_stream = context.session.kind == ClientKind::Primary || context.session.is_internal;
    if let Some(mark) = StreamTimestamp::parse(text).filter(|_| is_of_stream) {
        base.stream_mut().marks.follow(context.now.monotonic, &mark);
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
        Verb::Lock(claim) => {
            check_new_slots(context.node, now, &claim.slots)?;
            let spans = &mut context.node.base.dataset_mut().spans;
            spans.lock(now.monotonic, connection, id, &claim, || Workspace::new(now))?;
        }
        Verb::Run(steps) => {
            let replies = steps.into_iter().map(|step| run(context, id, step));
            return Ok(Answer::Replies(replies.collect::<Result<_, _>>()?));
        }
        Verb::Queue(steps) => {
            steps.iter().try_for_each(|step| check_step(context, id, step).map(drop))?;
            context.node.base.dataset_mut().spans.branch(connection, id)?.add_queued(steps)?;
        }
        Verb::Prepare { steps, home } => {
            check_branch(context, id, false)?;
            let base = &mut context.node.base;
            let record = base.dataset_mut().spans.prepare(connection, id, steps, home)?.cloned();
            let Some(record) = record else { return Ok(Answer::Released) };
            write_record(base, &record);
            return Ok(Answer::Prepared);
        }
        Verb::Decide { steps, others } => {
            check_branch(context, id, true)?;
            if !others.is_empty() {
                check_replicas(&context.node.base)?;
            }
            let commit = context.node.base.dataset_mut().spans.decide(connection, id, steps, others)?;
            return Ok(apply(context, commit));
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
            return Ok(if base.dataset_mut().spans.ask(id) { Answer::Committed } else { Answer::Aborted });
        }
        Verb::Observe { database, takes, keys } => {
            if !keys.is_empty()
                && base.dataset().spans.slots_of(id).is_some()
                && database < base.keys().database_count()
            {
                let places = keys.into_iter().map(|key| (database, key)).collect();
                base.observers_mut().remote_waiters.add(context.handle, places, takes);
            }
        }
        Verb::Alive | Verb::Await | Verb::Watched => {}
    }
    Ok(Answer::Done)
}

/// Replies with the ID if the watches of this connection hold, while the transaction has locked their keys here.
fn check_watches(context: &mut NodeContext<'_>, id: SpanId) -> Outcome {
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
        return Ok(apply(context, commit));
    }
    check_owner(base, context.now, slot)?;
    Ok(Answer::Done)
}

/// Runs the changes of a branch and writes its record, as one transaction.
fn apply(context: &mut NodeContext<'_>, commit: Commit<Workspace>) -> Answer {
    // Copies share parts with the keys, so they must end before the keys change.
    let now = commit.work.map_or(context.now, |work| work.began);
    let is_queued = commit.changes.is_queued;
    let closes_transaction = context.node.base.changes_mut().open_transaction();
    let kind = if is_queued { ClientKind::Normal } else { ClientKind::Import };
    let mut replies = Vec::new();
    for step in &commit.changes.steps {
        let is_valid = step.database < context.keys().database_count();
        let command = find_command(context.node.base.core(), &step.words.request()).filter(|_| is_valid);
        let reply = command.map(|command| run_here(context, now, kind, command, step));
        replies.extend(is_queued.then(|| reply.unwrap_or_else(|| error_reply(&errors::DB_OUT_OF_RANGE))));
    }
    commit.record.iter().for_each(|record| write_record(&mut context.node.base, record));
    if closes_transaction {
        context.node.base.changes_mut().close_transaction();
    }
    Answer::Replies(replies)
}

/// Runs a command of RUN. Returns its reply.
fn run(context: &mut NodeContext<'_>, id: SpanId, step: SlotCommand) -> Result<Vec<u8>, ErrorReply> {
    let command = check_step(context, id, &step)?;
    let connection = context.handle.0;
    let is_valid = step.database < context.keys().database_count();
    let work = context.node.base.dataset_mut().spans.branch(connection, id)?.work().ok_or(Refusal::Lost)?;
    let now = work.began;
    let is_private = is_valid
        && shoal_store::commands::handler(command.id).is_some()
        && (may_write(command, command.flags)
            || !uses_all_keys(command) && work.concerns(command, step.database, &step.words.request()));
    let shared_reply = match command.id {
        _ if is_private => None,
        _ if !is_valid => Some(error_reply(&errors::DB_OUT_OF_RANGE)),
        CommandId::Spublish => Some(b":0\r\n".to_vec()),
        _ => {
            let closes_transaction = context.node.base.changes_mut().open_transaction();
            let reply = run_here(context, now, ClientKind::Normal, command, &step);
            if closes_transaction {
                context.node.base.changes_mut().close_transaction();
            }
            Some(reply)
        }
    };
    let (dataset, rng) = context.node.base.dataset_and_rng();
    let (spans, keys, options) = dataset.spans_and_keys();
    let branch = spans.branch(connection, id)?;
    let work = branch.work().ok_or(Refusal::Lost)?;
    let conditions = Conditions { now, options, rng, access: Access::default() };
    let (reply, effects) = match shared_reply {
        None => work.run(keys, conditions, command, step),
        Some(reply) if command.id == CommandId::Spublish => (reply, vec![step]),
        Some(reply) if uses_all_keys(command) || command.id == CommandId::Clusterscan => {
            (work.correct(keys, conditions, command, &step, reply), Vec::new())
        }
        Some(reply) => (reply, Vec::new()),
    };
    branch.add_run(effects)?;
    Ok(reply)
}

/// Runs a command on the keys of this node, as a part of a transaction of a client of this kind.
fn run_here(
    context: &mut NodeContext<'_>,
    now: Now,
    kind: ClientKind,
    command: &'static Command,
    step: &SlotCommand,
) -> Vec<u8> {
    let NodeContext { node, session, handle, host, dispatch, .. } = context;
    let own = (session.kind, session.database, session.is_resp3, session.is_in_exec);
    (session.kind, session.database, session.is_resp3, session.is_in_exec) =
        (kind, step.database, step.is_resp3, true);
    let mark = session.output.mark();
    let outer = node.base.begin_nested();
    let caller = Caller { handle: *handle, session, source: Source::Transaction(command) };
    dispatch(node, now, *host, caller, step.words.request());
    node.base.end_nested(outer);
    (session.kind, session.database, session.is_resp3, session.is_in_exec) = own;
    session.output.split_off(mark)
}

fn write_record(base: &mut Base, record: &Record) {
    if base.changes().has_consumers() {
        base.changes_mut().add_own(0, [b"ECHO".as_slice(), &record.encode()]);
    }
    base.dataset_mut().count_changes(1);
}

/// Checks that a command uses only the locked slots, and that this node can take its changes.
fn check_step(
    context: &mut NodeContext<'_>,
    id: SpanId,
    step: &SlotCommand,
) -> Result<&'static Command, ErrorReply> {
    let node = &mut *context.node;
    let request = step.words.request();
    let command = find_command(node.base.core(), &request).ok_or(UNSUITABLE)?;
    let locked = node.base.dataset_mut().spans.branch(context.handle.0, id)?.slots();
    let mut slots = SlotRanges::default();
    keys::for_each(command, &request, |key| slots.insert(key_slot(key)));
    let is_for_data = shoal_store::commands::handler(command.id).is_some()
        || matches!(command.id, CommandId::MemoryUsage | CommandId::Clusterscan);
    let has_its_slot = slots.len() == 1 && locked.intersects(&slots) || uses_all_keys(command);
    if !(is_for_data && has_its_slot || command.id == CommandId::Spublish) {
        return Err(UNSUITABLE);
    }
    if command.flags.contains(Flags::WRITE) {
        node.persistence.check_disk(node.config())?;
        node.replication.check_writable(node.config())?;
    }
    if node.scripts.is_out_of_memory() && command.flags.contains(Flags::DENYOOM) && !step.ignores_memory {
        return Err(errors::OUT_OF_MEMORY);
    }
    Ok(command)
}

/// Checks that this node still serves the slots of a branch, and that its replicas can keep a record of it.
fn check_branch(context: &mut NodeContext<'_>, id: SpanId, is_home: bool) -> Outcome {
    let branch = context.node.base.dataset_mut().spans.branch(context.handle.0, id)?;
    let (slots, needs_record) = (branch.slots().clone(), branch.has_changes() && !is_home);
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
    let is_open = |slot| view.migrating.contains_key(&slot) || view.importing.contains_key(&slot);
    let is_stable = |slot| view.owns(slot) && !is_open(slot) && base.pauses().hold_of(slot).is_none();
    if slots.iter().all(is_stable) { Ok(()) } else { Err(NOT_SERVED) }
}
