//! The handlers of FT.CURSOR.

use crate::catalogue::Catalogue;
use crate::indexes::DatabaseIndexes;
use crate::running::{self, Goal};
use shoal_index::Scope;
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply};
use shoal_query::{Cursors, Plan};
use shoal_state_machine::Monotonic;
use shoal_store::{Database, KeyContext};
use std::sync::Arc;

const NESTED: ErrorReply = ErrorReply::new(
    "ERR The cursor needs further rows of all shards. Read it outside of transactions and scripts",
);

/// Replies to FT.CURSOR READ, or returns the plan that gets further rows and then replies.
///
/// # Errors
/// The request is invalid, or the cursor does not exist.
pub fn read_cursor(
    cursors: &Cursors,
    catalogue: &Catalogue,
    mut arguments: Arguments<'_>,
    now: Monotonic,
    reply: &mut Reply<'_>,
) -> Result<Option<Plan>, ErrorReply> {
    let (index, id) = take_name(cursors, catalogue, &mut arguments)?;
    let count = arguments
        .take_keyword("COUNT")
        .then(|| arguments.take_count(0, ErrorReply::new("Bad value for COUNT")))
        .transpose()?;
    // Some libraries repeat the MAXIDLE of the query here, and Redis ignores it.
    arguments.take_keyword("MAXIDLE").then(|| arguments.take()).transpose()?;
    arguments.finish()?;
    cursors.read(&index, id, count, now.as_ms(), reply)
}

/// The prefixes of the index whose rows a cursor has.
pub fn cursor_prefixes(
    database: &Database,
    catalogue: &Catalogue,
    mut arguments: Arguments<'_>,
) -> Option<Vec<Vec<u8>>> {
    let (index, _) = take_name(DatabaseIndexes::of(database)?.cursors(), catalogue, &mut arguments).ok()?;
    Some(
        catalogue
            .definition(&index)
            .map_or_else(|| vec![Vec::new()], |definition| definition.prefixes.clone()),
    )
}

pub(crate) fn read(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let (cursors, catalogue) = find(context);
    let now_ms = context.now.unix_ms();
    let Some(plan) = read_cursor(&cursors, &catalogue, arguments, context.now.monotonic, context.reply)?
    else {
        return Ok(());
    };
    if context.options.is_cluster {
        return Err(NESTED);
    }
    let (subject, _) = catalogue.subject(&plan.subject().name)?;
    // A query can open its cursor after the index was replaced.
    if !subject.definition.fields.starts_with(&plan.subject().definition.fields) {
        return Err(ErrorReply::new("ERR The index of the cursor was dropped"));
    }
    running::begin(context, &subject.name, Scope { now_ms, ..Scope::default() }, Goal::Reply(Box::new(plan)))
}

pub(crate) fn delete(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (cursors, catalogue) = find(context);
    let (index, id) = take_name(&cursors, &catalogue, &mut arguments)?;
    cursors.delete(&index, id).map(|()| context.reply.ok())
}

pub(crate) fn expire(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let (cursors, catalogue) = find(context);
    take_name(&cursors, &catalogue, &mut arguments)?;
    context.reply.integer(cursors.expire(context.now.monotonic.as_ms()) as i64);
    Ok(())
}

fn find(context: &KeyContext<'_, '_>) -> (Cursors, Arc<Catalogue>) {
    let cursors = DatabaseIndexes::of(context.database()).map(|own| own.cursors().clone());
    (cursors.unwrap_or_default(), DatabaseIndexes::catalogue_of(context.database()))
}

/// The index and the id. A node can have a cursor before it knows its index, and an alias can have moved to
/// another one.
fn take_name(
    cursors: &Cursors,
    catalogue: &Catalogue,
    arguments: &mut Arguments<'_>,
) -> Result<(Vec<u8>, u64), ErrorReply> {
    let name = arguments.take()?;
    let id = arguments.take_count(0, ErrorReply::new("Bad cursor ID"))? as u64;
    let index = catalogue.resolve(name).unwrap_or(name);
    let of_cursor = if index == name { None } else { cursors.index_of(id) };
    Ok((of_cursor.unwrap_or_else(|| index.to_vec()), id))
}
