//! Commands on all keys of a database.

use super::{PlanRun, Planned, array_reply, check, integer, integer_reply, is_null};
use crate::words::Words;
use shoal_protocol::scanner::elements;
use shoal_protocol::{CommandId, SlotCursor};

const INVALID_CURSOR: &[u8] = b"-ERR invalid cursor\r\n";

pub(super) fn run(plan_run: &mut PlanRun<'_, '_>) -> Planned {
    let plan = plan_run.plan;
    if plan.command.id == CommandId::Scan {
        return scan(plan_run);
    }
    let shards = (plan_run.surroundings.shards)();
    let replies =
        plan_run.last(|| shards.iter().map(|&slot| plan.variant(slot, plan.step.words.clone())).collect())?;
    check(replies)?;
    Ok(match plan.command.id {
        CommandId::Dbsize => integer_reply(replies.iter().map(|reply| integer(reply)).sum()),
        CommandId::Keys => {
            array_reply(&replies.iter().filter_map(|reply| elements(reply)).flatten().collect::<Vec<_>>())
        }
        _ => replies.iter().min_by_key(|reply| is_null(reply)).cloned().unwrap_or_default(),
    })
}

fn scan(plan_run: &mut PlanRun<'_, '_>) -> Planned {
    let plan = plan_run.plan;
    let Some(cursor) = SlotCursor::parse(plan.word(1)) else { return Ok(INVALID_CURSOR.to_vec()) };
    let words = cursor.request(plan.step.words.iter().skip(2));
    Ok(plan_run.last(|| vec![plan.variant(cursor.slot, Words::new(words))])?.concat())
}
