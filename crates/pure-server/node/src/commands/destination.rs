//! DESTINATION: the requests of `shoal copy` to the servers that it writes.
//! `docs/development/copy.md` has the protocol.

use crate::base::{Base, Below, ROLE_CHANGED, end_blocking};
use crate::context::NodeContext;
use crate::dataset::ReverseCopy;
use crate::node::Parts;
use crate::persistence::{Class, Endangered, Persistence, Risk, Saving, Selection};
use shoal_formats::crc64::crc64;
use shoal_formats::destination::CopyRecord;
use shoal_loss::KeyListHead;
use shoal_protocol::{Arguments, ErrorReply, Outcome, Request, SlotRanges, errors};
use shoal_server_core::info::one_line;
use shoal_server_core::{ClientKind, Session};

/// The silence after which another process may become the writer.
const WRITER_SILENCE_MS: u64 = 10_000;
/// The maximum sizes of a record and of a note.
const RECORD_MAX_BYTES: usize = 16 << 20;
const NOTE_MAX_BYTES: usize = 64 << 10;

const HAS_WRITER: ErrorReply = ErrorReply::new("TAKEN Another process writes the copy");
const IS_PAUSED: ErrorReply = ErrorReply::new("TRYAGAIN A failover or a shutdown waits for a replica");
const NOT_CLOSED: ErrorReply = ErrorReply::new("ERR This server is open for clients");
const INVALID_RECORD: ErrorReply = ErrorReply::new("ERR Invalid record of a copy");

pub(super) fn command(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    match (arguments.take()?.to_ascii_uppercase().as_slice(), arguments.remaining()) {
        (b"CLAIM", 1 | 2) => claim(context, arguments),
        (b"STATUS", 0) => {
            status(context);
            Ok(())
        }
        (b"SET", 1) => set(context, arguments.take()?),
        (b"MERGE", 1) if context.session.kind == ClientKind::Import => merge(context, arguments.take()?),
        (b"REQUEST", 1) => note(context, 0, arguments.take()?),
        (b"ANSWER", 1) => note(context, 1, arguments.take()?),
        (b"INCOMPLETE", 1) => report(context, arguments.take()?, None),
        (b"FOLLOWED", 2) => {
            let name = arguments.take()?;
            let lag_ms = u64::try_from(arguments.take_i64()?).map_err(|_| errors::SYNTAX)?;
            report(context, name, Some(lag_ms))
        }
        (b"ORIGIN", 1) => origin(context, arguments),
        (b"SOURCE", 1) => source(context, arguments),
        (b"KEEP", 1) => keep(context, arguments.take()?),
        _ => Err(errors::SYNTAX),
    }
}

/// Forgets the record of a node without slots. It describes keys that the node has given away.
pub(super) fn forget_record(base: &mut Base) {
    if base.dataset().destination.record().is_some() {
        store(base, CopyRecord::default());
    }
}

/// Makes the connection one of the writer's.
fn claim(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let token = u64::try_from(arguments.take_i64()?).ok().filter(|token| *token > 0).ok_or(errors::SYNTAX)?;
    let is_forced = arguments.take_keyword("FORCE");
    if !arguments.is_empty() {
        return Err(errors::SYNTAX);
    }
    if context.node.base.dataset().destination.record().is_none() {
        context.node.replication.outdated.check_copy()?;
    }
    let base = &mut context.node.base;
    let writer = base.dataset().destination.writer();
    let has_other = writer != 0
        && writer != token
        && base.core().clients.iter().any(|(_, other)| {
            other.choices.copy_token == writer
                && context.now.monotonic.ms_since(other.last_input_at) < WRITER_SILENCE_MS
        });
    if has_other && !is_forced {
        return Err(HAS_WRITER);
    }
    base.dataset_mut().destination.has_redis_source &= writer == token;
    base.dataset_mut().destination.set_writer(token);
    // A batch can exceed `maxmemory-clients` of a small server, and the copy would repeat it without end.
    context.session.choices.copy_token = token;
    context.session.no_evict = true;
    context.reply_ok()
}

/// Takes the program whose stream the writer passes on. Without this request, that is Shoal.
fn source(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let is_redis = arguments.take_choice([("REDIS", true), ("SHOAL", false)]).ok_or(errors::SYNTAX)?;
    let destination = &mut context.node.base.dataset_mut().destination;
    destination.check_writer(context.session)?;
    destination.has_redis_source = is_redis;
    context.reply_ok()
}

/// Replies with the record, the clock, the number of replicas that keep up, and both notes.
fn status(context: &mut NodeContext<'_>) {
    let destination = &context.node.base.dataset().destination;
    let replicas = context.node.replication.primary.replicas.acknowledged(destination.record_offset());
    let mut reply = context.session.reply();
    reply.array(5);
    reply.bulk(destination.record().map(CopyRecord::to_string).unwrap_or_default().as_bytes());
    reply.integer(context.now.unix_ms().cast_signed());
    reply.integer(replicas as i64);
    destination.notes.iter().for_each(|note| reply.bulk(note));
}

fn set(context: &mut NodeContext<'_>, text: &[u8]) -> Outcome {
    let record = parse(text)?;
    let base = &mut context.node.base;
    // The commit of a span must not fail, and any connection can cause it.
    if context.session.kind != ClientKind::Import {
        base.dataset().destination.check_writer(context.session)?;
        if base.is_replica() {
            return Err(errors::READ_ONLY);
        }
        if base.pauses().awaits_replica() {
            return Err(IS_PAUSED);
        }
    }
    let closes = record.is_closed() && !base.dataset().destination.is_closed();
    store(base, record);
    if closes {
        // Their data will arrive at the other side.
        let Parts { below, .. } = &mut context.parts();
        for handle in Vec::from_iter(below.observers().blocking.iter().map(|(handle, ..)| handle)) {
            end_blocking(below, handle, Some(ROLE_CHANGED));
        }
    }
    context.reply_ok()
}

/// Takes the record that arrives with moving slots.
/// If this shard has another batch, the copy notices the slots that its record lacks.
fn merge(context: &mut NodeContext<'_>, text: &[u8]) -> Outcome {
    let mut record = parse(text)?;
    let has_slots = !context.view()?.shard_slots().is_empty();
    let base = &mut context.node.base;
    let own = base.dataset().destination.record().filter(|own| own.is_of_batch(&record));
    if own.is_some() || !has_slots {
        own.into_iter().for_each(|own| record.slots.add(&own.slots));
        store(base, record);
    }
    context.reply_ok()
}

fn note(context: &mut NodeContext<'_>, index: usize, text: &[u8]) -> Outcome {
    check_note(text)?;
    context.node.base.dataset_mut().destination.notes[index] = text.to_vec();
    context.reply_ok()
}

/// Takes the report of a reverse copy to the server `name`.
fn report(context: &mut NodeContext<'_>, name: &[u8], lag_ms: Option<u64>) -> Outcome {
    check_note(name)?;
    let copy = ReverseCopy { destination: one_line(&String::from_utf8_lossy(name)).into_owned(), lag_ms };
    context.node.base.dataset_mut().destination.reverse_copy = Some((copy, context.now.monotonic));
    context.reply_ok()
}

fn check_note(text: &[u8]) -> Outcome {
    if text.len() > NOTE_MAX_BYTES {
        return Err(format!("ERR The note is too long. The limit is {NOTE_MAX_BYTES} bytes").into());
    }
    Ok(())
}

/// Replies with the ID and the offset from which PSYNC can read the stream, with marks for this many seconds.
fn origin(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let lease_s = u64::try_from(arguments.take_i64()?).map_err(|_| errors::SYNTAX)?;
    if context.node.base.is_replica() {
        return Err(errors::READ_ONLY);
    }
    let Parts { below, replication, .. } = &mut context.parts();
    replication.primary.begin_marked_stream(below, lease_s);
    let id = below.stream().id().to_string();
    let offset = below.stream().offset();
    let mut reply = context.reply();
    reply.array(2);
    reply.bulk(id.as_bytes());
    reply.integer(offset.cast_signed());
    Ok(())
}

/// Sets the data aside, because the copy has no proof that its source contains them. Replies with the name of
/// the file. The name is empty if the server has no keys, or if `set-aside-files` is 0.
fn keep(context: &mut NodeContext<'_>, reason: &[u8]) -> Outcome {
    let Some(fingerprint) = fingerprint_to_keep(&context.node.base, context.session)? else {
        context.reply().bulk(b"");
        return Ok(());
    };
    let Parts { below, persistence, .. } = &mut context.parts();
    let saved = match persistence.set_aside.poll(below, fingerprint) {
        Saving::Saved(saved) => Ok(saved),
        Saving::Failed(error) => Err(error),
        // A transaction cannot wait for the file.
        Saving::Unrequested | Saving::Running => {
            let data = endangered(below, fingerprint, reason);
            persistence.set_aside.save_now(below, &data)
        }
    };
    let name = saved
        .map_err(|error| ErrorReply::from(format!("ERR Cannot set the data aside: {}", one_line(&error))))?
        .name;
    let reason = String::from_utf8_lossy(reason);
    below.warn(&format!("A copy replaces the data. They are kept in the file {name}. {}", one_line(&reason)));
    context.reply().bulk(name.as_bytes());
    Ok(())
}

/// Begins to save the data for DESTINATION KEEP. Returns true while that request must wait for the file.
pub(crate) fn waits_for_file(
    below: &mut Below<'_>,
    persistence: &mut Persistence,
    session: &Session,
    request: Request<'_>,
) -> bool {
    if request.len() != 3 || !request.argument(1).eq_ignore_ascii_case(b"KEEP") {
        return false;
    }
    let Ok(Some(fingerprint)) = fingerprint_to_keep(below, session) else { return false };
    if !persistence.set_aside.knows(below, fingerprint) {
        if below.snapshots().is_saving() {
            below.cancel_snapshot();
        }
        let data = endangered(below, fingerprint, request.argument(2));
        persistence.set_aside.request(below, data);
    }
    persistence.set_aside.is_saving(fingerprint)
}

/// Returns `None` if there is nothing to save.
fn fingerprint_to_keep(base: &Base, session: &Session) -> Result<Option<u64>, ErrorReply> {
    base.dataset().destination.check_writer(session)?;
    let record = base.dataset().destination.record().filter(|record| record.is_closed()).ok_or(NOT_CLOSED)?;
    let has_data = !base.dataset().is_empty() && base.config().set_aside_files_max > 0;
    Ok(has_data.then(|| crc64(record.to_string().as_bytes())))
}

/// The lineage of a destination says nothing about its source, so the key list gets none.
fn endangered(below: &Below<'_>, fingerprint: u64, reason: &[u8]) -> Endangered {
    let slots = below.view().map_or_else(SlotRanges::all, |view| view.shard_slots().iter().collect());
    Endangered {
        fingerprint,
        selection: Selection::All,
        class: Class::Counted,
        risk: Risk::Unknown.unless_cache(below.config()),
        since_unix_s: below.now.unix_s(),
        head: KeyListHead { slots, ..KeyListHead::default() },
        reason: String::from_utf8_lossy(reason).into_owned(),
    }
}

fn parse(text: &[u8]) -> Result<CopyRecord, ErrorReply> {
    if text.len() > RECORD_MAX_BYTES {
        return Err(INVALID_RECORD);
    }
    CopyRecord::parse(text).ok_or(INVALID_RECORD)
}

fn store(base: &mut Base, record: CopyRecord) {
    let offset = base.stream().offset();
    base.changes_mut().add_own(0, ["ECHO", &record.to_string()]);
    base.dataset_mut().count_changes(1);
    base.dataset_mut().destination.set_record(Some(record), offset);
}
