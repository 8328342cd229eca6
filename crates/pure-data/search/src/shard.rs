//! `FT._SHARD`: the requests of other nodes. The node chooses the slots for ASK and PURGE, and begins their
//! replies.

use crate::catalogue::{Catalogue, Decision, Page};
use crate::commands::apply;
use crate::indexes::{Age, DatabaseIndexes};
use crate::purge::OTHER_INDEX;
use crate::running::{self, Goal};
use crate::upkeep::{self, Upcoming};
use shoal_formats::catalogue::Record;
use shoal_index::Scope;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{
    Arguments, Command, CommandId, ErrorReply, Outcome, OwnedRequest, Reply, SlotSet, errors,
};
use shoal_query::{Question, Subject};
use shoal_store::KeyContext;
use std::sync::Arc;

pub const COMMAND: &[u8] = b"FT._SHARD";

/// The question of ASK.
#[derive(Debug)]
pub struct Asked<'a> {
    pub index: &'a [u8],
    pub question: &'a [u8],
    pub timeout_ms: u64,
    /// The question needs all documents.
    pub awaits_scan: bool,
}

impl<'a> Asked<'a> {
    /// Returns `None` if the question never waits for its index.
    pub fn upcoming(&self) -> Option<Upcoming<'a>> {
        self.awaits_scan.then_some(Upcoming::Question { index: self.index, encoded: self.question })
    }

    pub(crate) fn goal(&self, subject: &Subject) -> Result<Goal, ErrorReply> {
        Ok(Goal::Answer {
            question: Question::decode(self.question, subject.clone())?,
            timeout_ms: self.timeout_ms,
        })
    }
}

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
    asked: &Asked<'_>,
    slots: SlotSet,
    skipped_keys: Vec<Vec<u8>>,
) -> Outcome {
    let scope = Scope { now_ms: context.now.unix_ms(), slots: Some(Arc::new(slots)), skipped_keys };
    running::begin(context, &subject.name, scope, asked.goal(subject)?)
}

/// The reply to RECORDS.
///
/// # Errors
/// The digest is not a number.
pub fn write_records(catalogue: &Catalogue, mut arguments: Arguments<'_>, reply: &mut Reply<'_>) -> Outcome {
    if !arguments.is_empty() && arguments.take_i64()?.cast_unsigned() == catalogue.digest() {
        reply.null();
    } else {
        reply.bulks(catalogue.records().map(Record::encode));
    }
    Ok(())
}

/// The records of MERGE.
///
/// # Errors
/// One of them is invalid.
pub fn take_records(arguments: Arguments<'_>) -> Result<Vec<Record>, ErrorReply> {
    let records: Option<Vec<_>> = arguments.rest().map(Record::decode).collect();
    records.ok_or(ErrorReply::new("ERR A record of the catalogue is invalid"))
}

pub(crate) fn records(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    write_records(&DatabaseIndexes::catalogue_of(context.database()), arguments, context.reply)
}

pub(crate) fn page(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let catalogue = DatabaseIndexes::catalogue_of(context.database());
    if arguments.take_i64()?.cast_unsigned() == catalogue.digest() {
        context.reply.null();
    } else {
        Page::of(&catalogue, take_records(arguments)?.first()).write(context.reply);
    }
    Ok(())
}

pub(crate) fn forget(context: &mut KeyContext<'_, '_>, _: Arguments<'_>) -> Outcome {
    upkeep::forget(context, context.database_index);
    context.propagate_only_deletions();
    context.reply.ok();
    Ok(())
}

pub(crate) fn touch(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    for name in arguments.rest() {
        upkeep::keep_alive(&mut context.keyspace, context.database_index, name, context.now);
    }
    context.reply.ok();
    Ok(())
}

pub(crate) fn merge(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let age = arguments.take_choice([("NEW", Age::New), ("OLD", Age::Old)]).ok_or(errors::SYNTAX)?;
    let records = take_records(arguments)?;
    let indexes = if context.access.from_primary { None } else { DatabaseIndexes::of(context.database()) };
    if indexes.is_some_and(|indexes| records.iter().any(|record| indexes.was_just_flushed(record))) {
        return Err(ErrorReply::new("TRYAGAIN A flush has just removed these records"));
    }
    apply(context, records, age);
    context.reply.ok();
    Ok(())
}

/// The reply has that of the command, and then the records.
/// The digest of the emptied index follows `FT.DROPINDEX … DD`.
pub(crate) fn change(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let mut arguments = arguments;
    let command = Command::lookup(arguments.take()?).ok_or(errors::SYNTAX)?;
    let plain;
    if let (CommandId::FtDropindex | CommandId::FtDropindexifx, &[name, _, digest]) =
        (command.id, &Vec::from_iter(arguments.rest())[..])
    {
        let digest = parse_i64(digest).ok_or(errors::SYNTAX)?.cast_unsigned();
        let subject = DatabaseIndexes::catalogue_of(context.database()).subject(name);
        subject.ok().filter(|(_, own)| *own == digest).ok_or(OTHER_INDEX)?;
        plain = OwnedRequest::new([name]);
        arguments = Arguments::new(plain.as_request(), 0);
    }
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
