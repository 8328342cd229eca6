//! Commands on all keys of a database.

use super::{Course, Planned, array_reply, check, integer, integer_reply, is_null};
use crate::message::parse;
use shoal_protocol::CommandId;
use shoal_protocol::scanner::{CURSORS_PER_SERVER, elements, page};

const INVALID_CURSOR: &[u8] = b"-ERR invalid cursor\r\n";

pub(super) fn run(course: &mut Course<'_, '_>) -> Planned {
    let plan = course.plan;
    let shards = (course.surroundings.shards)();
    if plan.command.id == CommandId::Scan {
        return scan(course, &shards);
    }
    let replies =
        course.last(|| shards.iter().map(|&slot| plan.variant(slot, plan.step.words.clone())).collect())?;
    check(replies)?;
    Ok(match plan.command.id {
        CommandId::Dbsize => integer_reply(replies.iter().map(|reply| integer(reply)).sum()),
        CommandId::Keys => {
            array_reply(&replies.iter().filter_map(|reply| elements(reply)).flatten().collect::<Vec<_>>())
        }
        _ => replies.iter().min_by_key(|reply| is_null(reply)).cloned().unwrap_or_default(),
    })
}

/// The cursor names the shard, as outside of a span.
fn scan(course: &mut Course<'_, '_>, shards: &[u16]) -> Planned {
    let plan = course.plan;
    let Some(cursor) = parse::<u64>(plan.word(1)) else { return Ok(INVALID_CURSOR.to_vec()) };
    let shard = (cursor % CURSORS_PER_SERVER) as usize;
    let Some(&slot) = shards.get(shard) else { return Ok(INVALID_CURSOR.to_vec()) };
    let mut words = plan.step.words.clone();
    words[1] = (cursor / CURSORS_PER_SERVER).to_string().into_bytes();
    let reply = course.last(|| vec![plan.variant(slot, words)])?.concat();
    Ok(page(&reply, shard as u32, shards.len() as u32).unwrap_or(reply))
}
