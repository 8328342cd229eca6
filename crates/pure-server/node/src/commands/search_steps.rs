//! The forms of `FT._SHARD` as steps of a transaction across shards. They see its uncommitted changes.

use super::span_steps::NOT_SERVED;
use crate::context::NodeContext;
use crate::dataset::Use;
use shoal_coordinator::search::{read_question, take_subject};
use shoal_protocol::{Arguments, Command, CommandId, ErrorReply, OutputBuffer, Reply, errors};
use shoal_search::shard;
use shoal_search::upkeep::{self, Delay};
use shoal_spanning::{Refusal, SlotCommand, SpanId};

const NOT_READY: ErrorReply = ErrorReply::new("TRYAGAIN The index is still being built");

/// Returns the reply of the step.
///
/// # Errors
/// The attempt must end. A later one can find the right definition, and a complete index.
pub(super) fn run(
    context: &mut NodeContext<'_>,
    id: SpanId,
    command: &'static Command,
    step: SlotCommand,
) -> Result<Vec<u8>, ErrorReply> {
    // The locks do not cover the keys that have moved to the target of an open slot.
    if context.node.base.view().is_some_and(|view| !view.migrating.is_empty() || !view.importing.is_empty()) {
        return Err(NOT_SERVED);
    }
    let (spans, keys, _) = context.node.base.dataset_mut().spans_and_keys();
    if step.database >= keys.database_count() {
        return Err(errors::DB_OUT_OF_RANGE);
    }
    let request = step.words.request();
    let is_merge = command.id == CommandId::FtShardMerge;
    let records = if is_merge { shard::take_records(Arguments::new(request, 3))? } else { Vec::new() };
    let branch = spans.branch(context.handle.0, id)?;
    let slots = branch.slots().to_set();
    let work = branch.work().ok_or(Refusal::Lost)?;
    work.footprint.add_all(Use::Read);
    let indexes = work.indexes(keys, step.database, slots, records);
    let mut output = OutputBuffer::new();
    let mut arguments = Arguments::of(command, request);
    let catalogue = indexes.catalogue(keys);
    let reply = &mut Reply::new(&mut output, false);
    let outcome = match command.id {
        CommandId::FtShardRecords => shard::write_records(&catalogue, arguments, reply),
        CommandId::FtShardPurge => {
            indexes.list_documents(keys, &take_subject(&catalogue, &mut arguments)?, reply)
        }
        CommandId::FtShardAsk => {
            let (asked, _) = read_question(arguments)?;
            let subject = take_subject(&catalogue, &mut arguments)?;
            let prepare =
                |query| upkeep::prepare(&mut (&mut *keys).into(), step.database, query, indexes.now);
            if asked.upcoming().and_then(prepare) == Some(Delay::Scan) {
                return Err(NOT_READY);
            }
            indexes.answer(keys, &subject, &asked, reply)
        }
        _ => is_merge.then(|| reply.ok()).ok_or(errors::SYNTAX),
    };
    if let Err(error) = outcome {
        reply.error(&error);
    }
    branch.add_run(Vec::from_iter(is_merge.then_some(step)))?;
    Ok(output.to_vec())
}
