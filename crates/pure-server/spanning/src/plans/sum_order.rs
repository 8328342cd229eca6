//! Keeps the order in which ZINTER and ZINTERSTORE add scores, although an operand was narrowed.
//!
//! The handler begins with the shortest operand, and that order decides the rounding. Operands of equal
//! length keep the order of the arguments. So all are reduced to their common members, and the command then
//! names them in the order of their original lengths.

use super::{PlanRun, Stop, integer};
use crate::message::SlotCommand;
use crate::words::Words;
use shoal_protocol::CommandId;

/// Returns the steps for a scratch that has all operands. The last one gives the reply.
/// The arguments of the command must be valid.
pub(super) fn steps(plan_run: &mut PlanRun<'_, '_>) -> Result<Vec<SlotCommand>, Stop> {
    let plan = plan_run.plan;
    let first_index = match plan.command.id {
        CommandId::Zinter => 2,
        CommandId::Zinterstore => 3,
        _ => return Ok(vec![plan.step.clone()]),
    };
    let words = Vec::from_iter(plan.step.words.iter());
    let (head, rest) = words.split_at(first_index);
    let (keys, options) = rest.split_at(plan.keys.iter().filter(|index| **index >= first_index).count());
    // The command for the other type gives an error, which counts as 0.
    let lengths_of = |key: &&[u8]| [plan.read(&[b"ZCARD", key]), plan.read(&[b"SCARD", key])];
    let replies = plan_run.ask(|| keys.iter().flat_map(lengths_of).collect())?;
    let mut order = Vec::from_iter(0..keys.len());
    order.sort_by_key(|index| replies.iter().skip(2 * index).take(2).map(|reply| integer(reply)).max());

    let mut ordered = head.to_vec();
    ordered.extend(order.iter().map(|index| keys[*index]));
    ordered.extend(options);
    // The last WEIGHTS counts.
    if let Some(at) = options.iter().rposition(|word| word.eq_ignore_ascii_case(b"WEIGHTS")) {
        ordered.push(b"WEIGHTS");
        ordered.extend(order.iter().filter_map(|index| options.get(at + 1 + index)));
    }
    let mut steps = reduction(plan.step.database, keys);
    steps.push(SlotCommand { words: Words::new(ordered), ..plan.step });
    Ok(steps)
}

/// The commands that leave each key with the members that all have. The scores stay.
fn reduction(database: usize, keys: &[&[u8]]) -> Vec<SlotCommand> {
    // No operand has this name.
    let common = [keys.iter().max().copied().unwrap_or_default(), b"+"].concat();
    let count = keys.len().to_string();
    let mut first = vec![b"ZINTERSTORE".as_slice(), &common, count.as_bytes()];
    first.extend(keys);
    first.push(b"WEIGHTS");
    first.extend(keys.iter().map(|_| b"0".as_slice()));
    let reduce =
        |key: &&[u8]| SlotCommand::new(database, [b"ZINTERSTORE".as_slice(), key, b"2", key, &common]);
    [SlotCommand::new(database, first)].into_iter().chain(keys.iter().map(reduce)).collect()
}
