//! Commands that combine values, such as SINTERSTORE.
//! They run at the node with the most data, on the keys of one message.
//!
//! ```text
//!  sizes ─▶ DUMP at the other nodes ─▶ RESTORE, the command, DUMP of its results ─▶ RESTORE at their nodes
//! ```

use super::gathered::{self, DatabaseKey, measure, named_keys, questions, store};
use super::narrowing::{self, Fetched};
use super::{Plan, PlanRun, Planned, Stop, check, integer, sum_order};
use crate::attempt::{Call, Peer};
use shoal_protocol::CommandId;
use shoal_protocol::command::{Flags, KeyFlags};
use shoal_protocol::keys::{self, KeyPosition};
use shoal_protocol::slot::key_slot;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn run(plan_run: &mut PlanRun<'_, '_>) -> Planned {
    let plan = plan_run.plan;
    let owners = plan_run.surroundings.owners;
    let owner = |database_key: &DatabaseKey| owners(key_slot(&database_key.1));
    let Some(large_bytes) = plan_run.surroundings.large_bytes else { return gathered::run(plan_run) };
    let named = BTreeSet::from_iter(named_keys(plan));
    let sizes = plan_run.ask(|| named.iter().map(|database_key| measure(plan, database_key)).collect())?;
    let sizes = named.iter().zip(sizes.iter().map(|reply| integer(reply).unsigned_abs()));
    if sizes.clone().all(|(_, bytes)| bytes < large_bytes) {
        return gathered::run(plan_run);
    }
    let operands = keys_with(plan, |position| !is_replaced(plan, position));
    let mut shares: BTreeMap<Option<Peer>, (u64, u16)> = BTreeMap::new();
    let operands = Vec::from_iter(sizes.filter(|(database_key, _)| operands.contains(database_key)));
    for &(database_key, bytes) in &operands {
        shares.entry(owner(database_key)).or_insert((0, key_slot(&database_key.1))).0 += bytes;
        plan_run.moved_bytes += bytes;
    }
    let Some((worker, (_, slot))) = shares.into_iter().max_by_key(|(_, share)| *share) else {
        return gathered::run(plan_run);
    };
    let guests = Vec::from_iter(
        operands
            .iter()
            .map(|(database_key, _)| *database_key)
            .filter(|database_key| owner(database_key) != worker),
    );
    let fetched =
        if guests.is_empty() { Fetched::default() } else { narrowing::fetch(plan_run, &guests, &operands)? };
    let own_steps = if fetched.is_narrowed { sum_order::steps(plan_run)? } else { vec![plan.step.clone()] };
    let reply_index = guests.len() + own_steps.len() - 1;
    let writes = plan.command.flags.contains(Flags::WRITE);
    let results = keys_with(plan, |position| writes && !position.flags.contains(KeyFlags::RO));
    let replies = plan_run.ask(|| {
        let arrivals = guests.iter().zip(&fetched.values);
        let arrivals =
            arrivals.map(|(database_key, [dump, expiry])| store(plan, database_key, dump, expiry).step);
        let departures =
            results.iter().flat_map(|database_key| questions(plan, database_key)).map(|call| call.step);
        let steps = arrivals.chain(own_steps).chain(departures);
        steps.map(|step| narrowing::on_scratch(slot, step)).collect()
    })?;
    check(replies)?;
    let Some((reply, values)) = replies.get(reply_index..).and_then(<[_]>::split_first) else {
        return Ok(Vec::new());
    };
    let stored = results.iter().zip(values.as_chunks().0);
    let calls: Vec<Call> =
        stored.map(|(database_key, [dump, expiry])| store(plan, database_key, dump, expiry)).collect();
    if calls.is_empty() { Ok(reply.clone()) } else { Err(Stop::Write(calls, reply.clone())) }
}

/// Whether the command ignores the earlier value of this key. Redis's table gives the destination of
/// SINTERSTORE the flag `RW`, although that command overwrites it too.
fn is_replaced(plan: &Plan, position: &KeyPosition) -> bool {
    position.flags.contains(KeyFlags::OW) || plan.command.id == CommandId::Sinterstore && position.index == 1
}

/// The keys that the command names at such positions.
fn keys_with(plan: &Plan, is_meant: impl Fn(&KeyPosition) -> bool) -> BTreeSet<DatabaseKey> {
    let mut positions = Vec::new();
    keys::find(plan.command, &plan.step.words.request(), &mut positions);
    let meant = positions.into_iter().filter(is_meant);
    meant.map(|position| (plan.step.database, plan.word(position.index).to_vec())).collect()
}
