//! RENAME, RENAMENX and COPY. The value travels once, and the coordinator does not unpack it.

use super::gathered::{self, measure, named_keys, questions, store};
use super::{PlanRun, Planned, Stop, check, integer};
use crate::attempt::Call;
use crate::message::{PartOf, SlotCommand};
use shoal_protocol::CommandId;
use shoal_protocol::encoded::{integer_reply, is_null};

pub(super) fn run(plan_run: &mut PlanRun<'_, '_>) -> Planned {
    let plan = plan_run.plan;
    let id = plan.command.id;
    let without_source = plan_run.without_keys(&plan.step);
    if id == CommandId::Copy {
        check([&without_source])?;
    }
    let Ok([source, target]) = <[_; 2]>::try_from(named_keys(plan)) else { return gathered::run(plan_run) };
    let exists = |(database, key): &gathered::DatabaseKey| Call {
        step: SlotCommand::new(*database, [b"EXISTS".as_slice(), key]),
        ..plan.read(&[b"", key])
    };
    let facts = plan_run.ask(|| vec![exists(&source), exists(&target), measure(plan, &source)])?;
    let [has_source, has_target, size_bytes] =
        [0, 1, 2].map(|index| facts.get(index).map_or(0, |reply| integer(reply)));
    let replaces = id == CommandId::Rename
        || plan.step.words.iter().skip(3).any(|word| word.eq_ignore_ascii_case(b"replace"));
    if has_source == 0 {
        return Ok(without_source);
    }
    if has_target > 0 && !replaces {
        return Ok(integer_reply(0));
    }
    plan_run.moved_bytes = size_bytes.unsigned_abs();
    let part_of = if id == CommandId::Copy { PartOf::Copy } else { PartOf::Rename };
    // The shard asks for another plan if the key is linked with others.
    let marked = |call: Call| Call { step: SlotCommand { part_of, ..call.step }, ..call };
    let [dump, expiry] = plan_run.ask(|| questions(plan, &source).map(marked).into())? else {
        return Ok(without_source);
    };
    check([dump, expiry])?;
    if is_null(dump) {
        return Ok(without_source);
    }
    let mut calls = vec![store(plan, &target, dump, expiry)];
    calls.extend((id != CommandId::Copy).then(|| plan.write(&[b"UNLINK", &source.1])));
    calls.iter_mut().for_each(|call| call.step.part_of = part_of);
    Err(Stop::Write(calls, if id == CommandId::Rename { b"+OK\r\n".to_vec() } else { integer_reply(1) }))
}
