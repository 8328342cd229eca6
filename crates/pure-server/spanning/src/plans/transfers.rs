//! RENAME, RENAMENX and COPY. The value travels once, and the coordinator does not unpack it.

use super::gathered::{self, measure, named_keys, questions, store};
use super::{MODULE_PAYLOAD, PlanRun, Planned, Stop, check, has_later_type, integer};
use crate::attempt::Call;
use crate::message::{PartOf, SlotCommand};
use shoal_protocol::CommandId;
use shoal_protocol::encoded::{integer_reply, is_null};
use shoal_protocol::scanner::bulk;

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
    if bulk(dump).is_some_and(may_be_refused) {
        // The replies to the last calls are not checked, and the source must stay if its value cannot arrive.
        let restore = vec![calls.remove(0)];
        plan_run.require_types(&restore)?;
        check(plan_run.ask(|| restore)?)?;
    }
    let reply = if id == CommandId::Rename { b"+OK\r\n".to_vec() } else { integer_reply(1) };
    if calls.is_empty() { Ok(reply) } else { Err(Stop::Write(calls, reply)) }
}

/// Whether a shard with a node of an older release can refuse a payload of DUMP.
fn may_be_refused(payload: &[u8]) -> bool {
    payload.first() == Some(&MODULE_PAYLOAD) || has_later_type(payload)
}

#[cfg(test)]
mod tests {
    use crate::message::SlotCommand;
    use crate::plans::*;
    use shoal_protocol::encoded::bulk_reply;

    struct NoKeys;

    impl Scratch for NoKeys {
        fn clear(&mut self) {}

        fn run(&mut self, _: &SlotCommand) -> Scratched {
            Scratched::default()
        }

        fn partners(&mut self, _: &Command, _: &SlotCommand) -> Vec<Vec<u8>> {
            Vec::new()
        }
    }

    #[test]
    fn a_renamed_key_stays_if_the_other_shard_refuses_its_type() {
        const REFUSAL: &[u8] = b"-ERR Bad data format\r\n";
        let later_type = [&[33, 0, 17, 0][..], &[0; 8]].concat();
        let module_type = [&[MODULE_PAYLOAD, 0, 11, 0][..], &[0; 8]].concat();
        for payload in [later_type, module_type] {
            let answer = |call: &Call| match call.step.words.get(0) {
                b"DUMP" => bulk_reply(&payload),
                b"RESTORE" => REFUSAL.to_vec(),
                b"UNLINK" => panic!("the source must stay"),
                _ => b":1\r\n".to_vec(),
            };
            let step = SlotCommand::new(0, [b"RENAME".as_slice(), b"a", b"b"]);
            let mut plan = Plan::new(CommandId::Rename.row(), step).unwrap();
            let mut surroundings = Surroundings {
                shards: &Vec::new,
                scratch: &mut NoKeys,
                owners: &|_| None,
                large_bytes: None,
                expects_partners: false,
                lacks_redis_8_12: &|_| false,
            };
            let reply = loop {
                match plan.next(&mut surroundings) {
                    Next::Calls { calls, .. } => plan.feed(calls.iter().map(answer).collect()),
                    Next::Reply(reply) => break reply,
                }
            };
            assert_eq!(reply, REFUSAL);
        }
    }
}
