//! Commands whose keys do not depend on each other.

use super::{Plan, PlanRun, Planned, SlottedKey, Stop, check, integer};
use crate::attempt::Call;
use crate::words::Words;
use shoal_protocol::encoded::integer_reply;
use shoal_protocol::join::{Join, JoinKind, PartErrors};
use shoal_protocol::{CommandId, errors};

/// Sends each key to its slot, and joins the replies.
pub(super) fn each_key(plan_run: &mut PlanRun<'_, '_>, kind: JoinKind) -> Planned {
    let plan = plan_run.plan;
    let width = plan.command.words_per_key();
    if !(plan.step.words.count() - 1 - plan.command.words_after_keys()).is_multiple_of(width) {
        return Ok(wrong_arity(plan));
    }
    let replies = plan_run.parts(|| parts(plan, width))?;
    let positions = |keys: &[SlottedKey]| keys.iter().map(|key| ((key.index - 1) / width) as u32).collect();
    let mut places = Vec::with_capacity(replies.len());
    places.extend(plan.keys_by_slot.chunk_by(have_same_slot).map(positions));
    let mut join = Join::of_keys(kind, places, PartErrors::Shown);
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
    let groups = || plan.keys_by_slot.chunk_by(have_same_slot);
    let indexes = groups().map(|keys| {
        let own = keys.iter().flat_map(move |key| key.index..key.index + width);
        [0].into_iter().chain(own).chain(count - plan.command.words_after_keys()..count)
    });
    let parts = Words::parts(plan.step.words.request(), indexes);
    parts.into_iter().zip(groups()).map(|(words, keys)| plan.variant(keys[0].slot, words)).collect()
}

fn have_same_slot(one: &SlottedKey, other: &SlottedKey) -> bool {
    one.slot == other.slot
}
