//! Lets the node of a large operand send only the part that the command needs.

use super::gathered::{DatabaseKey, questions, store};
use super::{Plan, PlanRun, Stop, check};
use crate::attempt::Call;
use crate::message::{SlotCommand, StepKind};
use crate::words::Words;
use shoal_protocol::CommandId;
use shoal_protocol::scanner::{bulk, elements};
use shoal_protocol::slot::key_slot;

/// An operand is narrowed if it is at least this many times as large as the filter.
const GAIN_MIN: u64 = 4;

/// The operands that travel to the node that runs the command.
#[derive(Default)]
pub(super) struct Fetched<'a> {
    /// The replies to [`questions`] for each guest.
    pub values: Vec<[&'a [u8]; 2]>,
    pub is_narrowed: bool,
}

/// Fetches the guests. A large operand of an intersection or a difference keeps only the members that a small
/// one has too. `operands` has the sizes of all.
pub(super) fn fetch<'a>(
    plan_run: &mut PlanRun<'a, '_>,
    guests: &[&DatabaseKey],
    operands: &[(&DatabaseKey, u64)],
) -> Result<Fetched<'a>, Stop> {
    let plan = plan_run.plan;
    let size_of = |database_key: &DatabaseKey| {
        operands.iter().find(|(other, _)| *other == database_key).map_or(0, |(_, bytes)| *bytes)
    };
    let large_bytes = plan_run.surroundings.large_bytes.unwrap_or(u64::MAX);
    // The command itself decides which error comes first.
    let has_valid_arguments = !plan_run.without_keys(&plan.step).starts_with(b"-");
    let filter = if has_valid_arguments { filter_of(plan, operands) } else { None };
    let is_narrowed = |guest: &DatabaseKey| {
        filter.is_some_and(|(other, bytes)| {
            other != guest && size_of(guest) >= large_bytes.max(bytes.saturating_mul(GAIN_MIN))
        })
    };
    let mut arrival = None;
    if let Some((database_key, _)) = filter
        && guests.iter().any(|guest| is_narrowed(guest))
        && let [dump, expiry] = plan_run.ask(|| questions(plan, database_key).into())?
    {
        check([dump, expiry])?;
        arrival = Some((&database_key.1, store(plan, database_key, dump, expiry).step));
    }
    let calls_of = |guest: &DatabaseKey| match &arrival {
        Some((filter, arrival)) if is_narrowed(guest) => {
            let steps = [arrival.clone()].into_iter().chain(intersection(plan, &guest.1, filter));
            let steps = steps.chain(questions(plan, guest).map(|call| call.step));
            steps.map(|step| on_scratch(key_slot(&guest.1), step)).collect()
        }
        _ => Vec::from(questions(plan, guest)),
    };
    let mut replies = plan_run.ask(|| guests.iter().flat_map(|guest| calls_of(guest)).collect())?;
    check(replies)?;
    let value_of = |guest: &&DatabaseKey| {
        let count = if arrival.is_some() && is_narrowed(guest) { 5 } else { 2 };
        let [dump, expiry] = replies.split_off(..count)?.last_chunk()?;
        Some([dump.as_slice(), expiry])
    };
    Ok(Fetched { values: guests.iter().filter_map(value_of).collect(), is_narrowed: arrival.is_some() })
}

/// A step for the keys of one message, at the owner of this slot.
pub(super) fn on_scratch(slot: u16, step: SlotCommand) -> Call {
    Call { slot, may_write: false, step: SlotCommand { kind: StepKind::Scratch, ..step } }
}

/// Handles SORT with `LIMIT` that keeps the order of a list or a sorted set.
/// Returns the command that puts the chosen elements into a list, and a SORT that takes all of that list.
pub(super) fn page(plan_run: &mut PlanRun<'_, '_>) -> Result<Option<[SlotCommand; 2]>, Stop> {
    let plan = plan_run.plan;
    let key = plan.word(1);
    let mut index = 2;
    let mut words = vec![b"SORT_RO".as_slice(), key];
    let mut keeps_order = false;
    let mut has_limit = false;
    while index < plan.step.words.count() {
        let (count, is_for_source) = match plan.word(index).to_ascii_lowercase().as_slice() {
            b"by" if plan.word(index + 1).contains(&b'*') => return Ok(None),
            b"by" => (2, true),
            b"limit" => (3, true),
            b"get" | b"store" => (2, false),
            _ => (1, true),
        };
        keeps_order |= count == 2 && is_for_source;
        has_limit |= count == 3;
        if is_for_source {
            words.extend((index..index + count).map(|index| plan.word(index)));
        }
        index += count;
    }
    let replaces_source = plan.keys().skip(1).any(|target| target == key);
    if !(keeps_order && has_limit) || replaces_source || plan_run.without_keys(&plan.step).starts_with(b"-") {
        return Ok(None);
    }
    let [kind, chosen] = plan_run.ask(|| vec![plan.read(&[b"TYPE", key]), plan.read(&words)])? else {
        return Ok(None);
    };
    // A set has no order, and SORT sorts it before STORE and in a script.
    if !matches!(kind.as_slice(), b"+list\r\n" | b"+zset\r\n") {
        return Ok(None);
    }
    let Some(chosen) = elements(chosen) else { return Ok(None) };
    let name: &[u8] = if chosen.is_empty() { b"DEL" } else { b"RPUSH" };
    let filling = [name, key].into_iter().chain(chosen.into_iter().filter_map(bulk));
    let all = plan.step.words.iter().chain([b"LIMIT".as_slice(), b"0", b"-1", b"ASC"]);
    Ok(Some([
        SlotCommand::new(plan.step.database, filling),
        SlotCommand { words: Words::new(all), ..plan.step },
    ]))
}

/// The operand that has all members of the result, with its size.
fn filter_of<'p>(plan: &Plan, operands: &[(&'p DatabaseKey, u64)]) -> Option<(&'p DatabaseKey, u64)> {
    use CommandId as Id;
    let first_index = match plan.command.id {
        Id::Sinter | Id::Sinterstore | Id::Sintercard | Id::Zinter | Id::Zinterstore | Id::Zintercard => {
            return operands.iter().min_by_key(|(_, bytes)| *bytes).copied();
        }
        Id::Sdiff => 1,
        Id::Sdiffstore | Id::Sdiffcard | Id::Zdiff => 2,
        Id::Zdiffstore => 3,
        _ => return None,
    };
    operands.iter().find(|(database_key, _)| database_key.1 == plan.word(first_index)).copied()
}

/// The commands that remove from a key the members that the filter lacks. The scores stay.
fn intersection(plan: &Plan, key: &[u8], filter: &[u8]) -> [SlotCommand; 2] {
    let commands: [&[&[u8]]; 2] = if plan.command.name.starts_with('s') {
        [&[b"SCARD", filter], &[b"SINTERSTORE", key, key, filter]]
    } else {
        // In a sum, a weight of 0 for an infinite score would make the whole sum 0.
        [&[b"ZUNIONSTORE", filter, b"1", filter, b"WEIGHTS", b"0"], &[b"ZINTERSTORE", key, b"2", key, filter]]
    };
    commands.map(|words| SlotCommand::new(plan.step.database, words))
}
