//! The handlers of FT.CURSOR.

use crate::catalogue::Catalogue;
use crate::indexes::DatabaseIndexes;
use crate::running::{self, Goal};
use shoal_index::Scope;
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply};
use shoal_query::{Cursors, Plan};
use shoal_store::KeyContext;
use std::sync::Arc;

const NESTED: ErrorReply = ErrorReply::new(
    "ERR The cursor needs further rows of all shards. Read it outside of transactions and scripts",
);

/// Replies to FT.CURSOR READ, or returns the plan that gets further rows and then replies.
///
/// # Errors
/// The request is invalid, or the cursor does not exist.
pub fn read_cursor(
    (cursors, catalogue): (&Cursors, &Catalogue),
    mut arguments: Arguments<'_>,
    now_ms: u64,
    reply: &mut Reply<'_>,
) -> Result<Option<Plan>, ErrorReply> {
    let (index, id) = take_name(catalogue, &mut arguments)?;
    let count = arguments
        .take_keyword("COUNT")
        .then(|| arguments.take_count(0, ErrorReply::new("Bad value for COUNT")))
        .transpose()?;
    // Some libraries repeat the MAXIDLE of the query here, and Redis ignores it.
    arguments.take_keyword("MAXIDLE").then(|| arguments.take()).transpose()?;
    arguments.finish()?;
    cursors.read(&index, id, count, now_ms, reply)
}

pub(crate) fn read(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let ((cursors, catalogue), now_ms) = (find(context), context.now.unix_ms());
    let Some(plan) = read_cursor((&cursors, &catalogue), arguments, now_ms, context.reply)? else {
        return Ok(());
    };
    if context.options.is_cluster {
        return Err(NESTED);
    }
    let (subject, _) = catalogue.subject(arguments.peek().unwrap_or_default())?;
    // A query can open its cursor after the index was replaced.
    if !subject.definition.fields.starts_with(&plan.subject().definition.fields) {
        return Err(ErrorReply::new("ERR The index of the cursor was dropped"));
    }
    running::begin(
        context,
        &subject.name,
        Scope { now_ms, ..Scope::default() },
        Goal::Reply(Box::new(plan)),
        Some(arguments),
    )
}

pub(crate) fn delete(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (cursors, catalogue) = find(context);
    let (index, id) = take_name(&catalogue, &mut arguments)?;
    cursors.delete(&index, id).map(|()| context.reply.ok())
}

pub(crate) fn expire(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (cursors, catalogue) = find(context);
    take_name(&catalogue, &mut arguments)?;
    context.reply.integer(cursors.expire(context.now.unix_ms()) as i64);
    Ok(())
}

fn find(context: &KeyContext<'_, '_>) -> (Cursors, Arc<Catalogue>) {
    let cursors = DatabaseIndexes::of(context.database()).map(|own| own.cursors().clone());
    (cursors.unwrap_or_default(), DatabaseIndexes::catalogue_of(context.database()))
}

/// The index and the id. A node can have a cursor before it knows its index.
fn take_name(catalogue: &Catalogue, arguments: &mut Arguments<'_>) -> Result<(Vec<u8>, u64), ErrorReply> {
    let name = arguments.take()?;
    let id = arguments.take_count(0, ErrorReply::new("Bad cursor ID"))? as u64;
    Ok((catalogue.resolve(name).unwrap_or(name).to_vec(), id))
}
