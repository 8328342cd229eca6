//! `FT._SHARD`: the requests of other nodes. The node chooses the slots for ASK and PURGE, and begins their replies.

use crate::catalogue::Decision;
use crate::commands::{apply, delete_documents};
use crate::indexes::{Age, DatabaseIndexes};
use crate::running::{self, Goal};
use shoal_formats::catalogue::Record;
use shoal_index::Scope;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Arguments, Command, ErrorReply, Outcome, SlotSet, errors};
use shoal_query::{Question, Subject};
use shoal_store::KeyContext;
use std::sync::Arc;

pub const COMMAND: &[u8] = b"FT._SHARD";

/// The request that gives records to another server. `are_new` says that a client has just asked for them.
pub fn merge_words<'a>(records: impl IntoIterator<Item = &'a Record>, are_new: bool) -> Vec<Vec<u8>> {
    let head = [COMMAND, b"MERGE", if are_new { b"NEW" } else { b"OLD" }].map(Vec::from);
    head.into_iter().chain(records.into_iter().map(Record::encode)).collect()
}

/// Answers a question for the documents in some slots, without the skipped keys.
///
/// # Errors
/// The error of the query.
pub fn answer(
    context: &mut KeyContext<'_, '_>,
    subject: &Subject,
    (question, timeout_ms): (&[u8], u64),
    (slots, skipped_keys): (SlotSet, Vec<Vec<u8>>),
) -> Outcome {
    let goal = Goal::Answer { question: Question::decode(question, subject.clone())?, timeout_ms };
    let scope = Scope { now_ms: context.now.unix_ms(), slots: Some(Arc::new(slots)), skipped_keys };
    running::begin(context, &subject.name, scope, goal)
}

/// Deletes the documents of an index in some slots.
///
/// # Errors
/// The index can have documents that its user has not meant.
pub fn purge(context: &mut KeyContext<'_, '_>, subject: &Subject, slots: &SlotSet) -> Outcome {
    delete_documents(context, &subject.name, |key| slots.contains(key_slot(key)))
}

pub(crate) fn records(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let catalogue = DatabaseIndexes::catalogue_of(context.database());
    if !arguments.is_empty() && arguments.take_i64()?.cast_unsigned() == catalogue.digest() {
        context.reply.null();
    } else {
        context.reply.bulks(catalogue.records().map(Record::encode));
    }
    Ok(())
}

pub(crate) fn merge(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let age = arguments.take_choice([("NEW", Age::New), ("OLD", Age::Old)]).ok_or(errors::SYNTAX)?;
    let records: Option<Vec<_>> = arguments.rest().map(Record::decode).collect();
    let records = records.ok_or(ErrorReply::new("ERR A record of the catalogue is invalid"))?;
    let indexes = DatabaseIndexes::of(context.database()).filter(|_| !context.access.from_primary);
    if indexes.is_some_and(|indexes| records.iter().any(|record| indexes.was_just_flushed(record))) {
        return Err(ErrorReply::new("TRYAGAIN A flush has just removed these records"));
    }
    apply(context, records, age);
    context.reply.ok();
    Ok(())
}

/// The reply has that of the command, and then the records.
pub(crate) fn change(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let command = Command::lookup(arguments.take()?).ok_or(errors::SYNTAX)?;
    let decision = Decision::new(
        &DatabaseIndexes::catalogue_of(context.database()),
        command.id,
        arguments,
        context.now.unix_us,
    )?;
    context.reply.array(2);
    decision.write_reply(context.reply);
    context.reply.bulks(decision.records.iter().map(Record::encode));
    apply(context, decision.records, Age::New);
    Ok(())
}
