//! Commands whose keys do not depend on each other.

use super::{Plan, PlanRun, Planned, Stop, check, integer};
use crate::attempt::Call;
use shoal_protocol::encoded::integer_reply;
use shoal_protocol::join::{Join, JoinKind, PartErrors};
use shoal_protocol::slot::key_slot;
use shoal_protocol::{CommandId, errors};
use std::collections::BTreeMap;

/// Sends each key to its slot, and joins the replies.
pub(super) fn each_key(plan_run: &mut PlanRun<'_, '_>, kind: JoinKind) -> Planned {
    let plan = plan_run.plan;
    let width = plan.command.words_per_key();
    if !(plan.step.words.count() - 1 - plan.command.words_after_keys()).is_multiple_of(width) {
        return Ok(wrong_arity(plan));
    }
    let replies = plan_run.parts(|| parts(plan, width))?;
    let positions =
        |indexes: Vec<usize>| indexes.into_iter().map(|index| ((index - 1) / width) as u32).collect();
    let mut join =
        Join::of_keys(kind, by_slot(plan).into_values().map(positions).collect(), PartErrors::Shown);
    Ok(join.add_all(&replies).into_reply())
}

/// MSET, MSETNX and MSETEX.
pub(super) fn set(plan_run: &mut PlanRun<'_, '_>) -> Planned {
    let plan = plan_run.plan;
    let id = plan.command.id;
    if id != CommandId::Msetex && plan.step.words.count().is_multiple_of(2) {
        return Ok(wrong_arity(plan));
    }
    if id == CommandId::Mset {
        return Err(Stop::Write(parts(plan, 2), b"+OK\r\n".to_vec()));
    }
    if id == CommandId::Msetex {
        check([&plan_run.without_keys(&plan.step)])?;
    }
    let options = plan.step.words.iter().skip(plan.keys.last().map_or(0, |last| last + 2));
    let (conditions, options): (Vec<&[u8]>, Vec<&[u8]>) =
        options.partition(|word| word.eq_ignore_ascii_case(b"nx") || word.eq_ignore_ascii_case(b"xx"));
    if id == CommandId::Msetnx || !conditions.is_empty() {
        let wanted = i64::from(conditions.iter().any(|word| word.eq_ignore_ascii_case(b"xx")));
        let existing = plan_run.ask(|| plan.keys().map(|key| plan.read(&[b"EXISTS", key])).collect())?;
        if existing.iter().any(|reply| integer(reply) != wanted) {
            return Ok(integer_reply(0));
        }
    }
    let set = |&index: &usize| {
        let mut words = vec![b"SET", plan.word(index), plan.word(index + 1)];
        words.extend(&options);
        plan.write(&words)
    };
    Err(Stop::Write(plan.keys.iter().map(set).collect(), integer_reply(1)))
}

fn wrong_arity(plan: &Plan) -> Vec<u8> {
    [b"-", errors::wrong_arity(plan.command.name).as_bytes(), b"\r\n"].concat()
}

/// The same command for each slot. Each key has `width` words.
fn parts(plan: &Plan, width: usize) -> Vec<Call> {
    let count = plan.step.words.count();
    let part = |(slot, indexes): (u16, Vec<usize>)| {
        let indexes = indexes.into_iter().flat_map(|index| index..index + width);
        plan.part(slot, [0].into_iter().chain(indexes).chain(count - plan.command.words_after_keys()..count))
    };
    by_slot(plan).into_iter().map(part).collect()
}

/// The indexes of the keys of each slot.
fn by_slot(plan: &Plan) -> BTreeMap<u16, Vec<usize>> {
    let mut slots: BTreeMap<u16, Vec<usize>> = BTreeMap::new();
    plan.keys.iter().for_each(|&index| slots.entry(key_slot(plan.word(index))).or_default().push(index));
    slots
}
