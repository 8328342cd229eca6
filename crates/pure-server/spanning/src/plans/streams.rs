//! XREAD and XREADGROUP. Each stream gets the command for itself.

use super::{Plan, PlanRun, Planned, check, integer};
use crate::attempt::Call;
use crate::message::SlotCommand;
use crate::words::{Words, parse};
use shoal_protocol::encoded::is_null;
use shoal_protocol::scanner::{ReplyScanner, bulk, elements};
use shoal_protocol::slot::key_slot;
use shoal_protocol::{CommandId, ErrorCode};

/// The time between two checks for idle entries, if none is known to become idle.
/// XCLAIM can make one idle at any time.
const RETRY_MS: u64 = 1000;
/// The longest time without a check while entries are pending. A later entry can have an earlier delivery.
const RETRY_MAX_MS: u64 = 10_000;

pub(super) fn read(plan_run: &mut PlanRun<'_, '_>) -> Planned {
    let plan = plan_run.plan;
    if plan.command.id == CommandId::Xread {
        fix_ends(plan_run)?;
    } else if let Some(wrong) = find_wrong_stream(plan_run)? {
        return Ok(plan_run.last(|| vec![of_stream(plan, wrong)])?.concat());
    }
    let replies = if option_index(plan, b"maxcount").or(option_index(plan, b"maxsize")).is_some() {
        read_in_turn(plan_run)?
    } else {
        Vec::from_iter(plan_run.last(|| plan.keys.iter().map(|&index| of_stream(plan, index)).collect())?)
    };
    let replies = replies.into_iter().filter(|reply| !plan.ignores(reply));
    check(replies.clone())?;
    // Each reply with entries is an array or a map with one stream.
    let found: Vec<&[u8]> = replies.filter(|reply| !is_null(reply)).map(Vec::as_slice).collect();
    let Some(&kind) = found.first().and_then(|reply| reply.first()) else {
        return Ok(if plan.step.is_resp3 { b"_\r\n".to_vec() } else { b"*-1\r\n".to_vec() });
    };
    let mut reply = format!("{}{}\r\n", char::from(kind), found.len()).into_bytes();
    found.iter().for_each(|one| reply.extend_from_slice(one.get(b"*1\r\n".len()..).unwrap_or_default()));
    Ok(reply)
}

/// The index of the value of BLOCK.
pub(super) fn block_index(plan: &Plan) -> Option<usize> {
    option_index(plan, b"block")
}

/// The group of XREADGROUP.
pub(super) fn group(plan: &Plan) -> &[u8] {
    option_index(plan, b"group").map_or(&[][..], |index| plan.word(index))
}

/// The index of the value of an option. A group or a consumer can have the name of an option.
pub(super) fn option_index(plan: &Plan, name: &[u8]) -> Option<usize> {
    let mut found = None;
    let mut index = 1;
    while index + 1 < *plan.keys.first()? {
        if plan.word(index).eq_ignore_ascii_case(name) {
            found = Some(index + 1);
        }
        index += if plan.word(index).eq_ignore_ascii_case(b"group") { 3 } else { 1 };
    }
    found
}

/// The command for the key at this index.
fn of_stream(plan: &Plan, index: usize) -> Call {
    let indexes = (0..plan.keys[0]).chain([index, index + plan.keys.len()]);
    plan.part(key_slot(plan.word(index)), indexes)
}

/// Reads one stream after the other, each with the part of MAXCOUNT and MAXSIZE that is left.
fn read_in_turn<'a>(plan_run: &mut PlanRun<'a, '_>) -> Result<Vec<&'a Vec<u8>>, super::Stop> {
    let plan = plan_run.plan;
    check([&plan_run.without_keys(&plan.step)].into_iter().filter(|reply| !is_without_group(reply)))?;
    let option = |name: &[u8]| option_index(plan, name).and_then(|index| parse::<i64>(plan.word(index)));
    let count = option(b"count").filter(|count| *count > 0).unwrap_or(i64::MAX);
    let mut entries_left = option(b"maxcount").unwrap_or(i64::MAX);
    let mut bytes_left = option(b"maxsize").unwrap_or(i64::MAX);
    let mut replies = Vec::new();
    for &index in &plan.keys {
        if entries_left <= 0 || bytes_left <= 0 {
            break;
        }
        let call = || {
            let limits =
                format!("COUNT {} MAXCOUNT {entries_left} MAXSIZE {bytes_left}", count.min(entries_left));
            // The last of two equal options counts.
            let options =
                plan.step.words.iter().take(plan.keys[0] - 1).chain(limits.split(' ').map(str::as_bytes));
            let stream = [b"STREAMS".as_slice(), plan.word(index), plan.word(index + plan.keys.len())];
            vec![plan.variant(key_slot(plan.word(index)), Words::new(Vec::from_iter(options.chain(stream))))]
        };
        for reply in plan_run.ask(call)? {
            let entries = entries_in(reply).unwrap_or_default();
            entries_left -= entries.len() as i64;
            bytes_left -= entries.iter().map(|entry| entry.len() as i64).sum::<i64>();
            replies.push(reply);
        }
    }
    Ok(replies)
}

fn is_without_group(reply: &[u8]) -> bool {
    ErrorCode::of_reply(reply) == Some(ErrorCode::NoGroup)
}

/// The entries in the reply for one stream.
fn entries_in(reply: &[u8]) -> Option<Vec<&[u8]>> {
    let pair = reply.strip_prefix(b"*1\r\n*2\r\n").or(reply.strip_prefix(b"%1\r\n"))?;
    elements(pair.get(ReplyScanner::default().end(pair).ok()??..)?)
}

/// Replaces `$` for the next attempt, so that it finds the entries of the meantime.
fn fix_ends(plan_run: &mut PlanRun<'_, '_>) -> Result<(), super::Stop> {
    let plan = plan_run.plan;
    let is_open = |index: &usize| plan.word(index + plan.keys.len()) == b"$";
    let open: Vec<usize> = plan.keys.iter().copied().filter(is_open).collect();
    if open.is_empty() || block_index(plan).is_none() {
        return Ok(());
    }
    let question = |&index: &usize| plan.read(&[b"XREVRANGE", plan.word(index), b"+", b"-", b"COUNT", b"1"]);
    let ends = plan_run.ask(|| open.iter().map(question).collect())?;
    let mut words: Vec<&[u8]> = plan.step.words.iter().collect();
    for (index, end) in open.iter().zip(ends) {
        let id = elements(end).and_then(|entries| bulk(elements(entries.first()?)?.first()?));
        words[index + plan.keys.len()] = id.unwrap_or(b"0-0");
    }
    plan_run.retry.words = Some(Words::new(words));
    Ok(())
}

/// The first key for which XREADGROUP would fail. The command must then read no other stream.
fn find_wrong_stream(plan_run: &mut PlanRun<'_, '_>) -> Result<Option<usize>, super::Stop> {
    let plan = plan_run.plan;
    let group = group(plan);
    let min_idle_ms = option_index(plan, b"claim").and_then(|index| parse(plan.word(index)));
    let count: &[u8] = if min_idle_ms.is_some() { b"16" } else { b"1" };
    let question = |key| plan.read(&[b"XPENDING", key, group, b"-", b"+", count]);
    let groups = plan_run.ask(|| plan.keys().map(question).collect())?;
    plan_run.retry.after_ms = min_idle_ms.map(|min_idle_ms| time_until_idle_ms(groups, min_idle_ms));
    let mut is_wrong_id = |id: &[u8]| match id {
        b">" => false,
        b"$" | b"+" => true,
        id => plan_run
            .without_keys(&SlotCommand::new(0, [b"XREAD".as_slice(), b"STREAMS", b"key", id]))
            .starts_with(b"-"),
    };
    let mut streams = plan.keys.iter().zip(groups);
    let wrong = streams
        .find(|(index, group)| group.starts_with(b"-") || is_wrong_id(plan.word(*index + plan.keys.len())));
    Ok(wrong.map(|(index, _)| *index))
}

/// `groups` has the first pending entries of each stream.
/// An entry that is delivered later needs the whole time.
fn time_until_idle_ms(groups: &[Vec<u8>], min_idle_ms: u64) -> u64 {
    let entries = groups.iter().filter_map(|reply| elements(reply)).flatten();
    let idle_ms = entries.filter_map(|entry| Some(integer(elements(entry)?.get(2)?).unsigned_abs())).max();
    idle_ms.map_or(min_idle_ms.max(RETRY_MS), |idle_ms| {
        // An idle entry that the command has not taken is deleted.
        min_idle_ms
            .checked_sub(idle_ms)
            .filter(|left_ms| *left_ms > 0)
            .map_or(RETRY_MS, |left_ms| left_ms.min(RETRY_MAX_MS))
    })
}
