//! A search and a query by labels meet the same fault at the same time. Both must find all their keys.

use crate::whole_nodes::caller::Caller;
use crate::whole_nodes::cluster::Cluster;
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::keys::Key;
use crate::whole_nodes::network::Actor;
use crate::whole_nodes::operator::{Layout, Operator};
use crate::whole_nodes::plan::{Fault, Step};
use crate::whole_nodes::tests::plan_with;
use shoal_node::testing::show;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;

const SHARDS: usize = 3;
/// A query can outlast a failover.
const REPLY_TIMEOUT_US: u64 = 30_000_000;
/// Each query, with the end of the names that it must find.
const QUERIES: [(&str, &str); 2] =
    [("FT.SEARCH documents * NOCONTENT LIMIT 0 100", "hash"), ("TS.QUERYINDEX kind=any", "series")];

/// An event in the first shard, or in the shard of the first key.
#[derive(Clone, Copy, Debug)]
enum Disturbance {
    /// A fault of the primary, and its duration in microseconds.
    Fault(Fault, u64),
    PlannedFailover,
    AtomicMigration,
    OpenSlot,
}

const DISTURBANCES: [Disturbance; 7] = [
    Disturbance::Fault(Fault::BreakConnections, 0),
    Disturbance::Fault(Fault::Pause, 300_000),
    Disturbance::Fault(Fault::Kill, 200_000),
    Disturbance::Fault(Fault::Kill, 5_000_000),
    Disturbance::PlannedFailover,
    Disturbance::AtomicMigration,
    Disturbance::OpenSlot,
];

#[test]
fn searches_and_queries_by_labels_are_complete_under_the_same_faults() {
    for (seed, delay_us) in [(0, 1000), (1, 30_000)] {
        run(seed, delay_us).unwrap_or_else(|text| panic!("seed {seed}: {text}"));
    }
}

/// The queries begin `delay_us` after each disturbance.
fn run(seed: u64, delay_us: u64) -> Result<(), String> {
    let mut settings = plan_with(Step::Join).settings;
    settings.directives.push(("search-on-timeout", "fail"));
    let cluster = &mut Cluster::new(settings, Journal::new(false), Rng::new(seed));
    let operator = &mut Operator::new(SHARDS);
    let (layout, _) = operator.settle(cluster)?;
    operator.ask(cluster, layout.primary(0), "FT.CREATE documents ON HASH SCHEMA code NUMERIC")?;
    for Key { slot, tag, .. } in keys() {
        let node = layout.owner(slot);
        operator.ask(cluster, node, &format!("HSET {{{tag}}}hash code 1"))?;
        operator.ask(cluster, node, &format!("TS.ADD {{{tag}}}series 1 1 LABELS kind any"))?;
    }
    for disturbance in DISTURBANCES {
        let (layout, _) = operator.settle(cluster)?;
        disturbance.begin(operator, cluster, &layout)?;
        cluster.run_for(delay_us)?;
        check_queries(cluster, layout.primary(SHARDS - 1))
            .map_err(|text| format!("{disturbance:?}: {text}"))?;
    }
    Ok(())
}

impl Disturbance {
    fn begin(self, operator: &mut Operator, cluster: &mut Cluster, layout: &Layout) -> Result<(), String> {
        let slot = Key::all(SHARDS)[0].slot;
        let other_shard = usize::from(layout.owners[&slot] == 0);
        match self {
            Self::Fault(fault, for_us) => {
                let now_us = cluster.network.now_us();
                cluster.schedule_fault(now_us, fault, vec![layout.primary(0)], for_us);
            }
            Self::PlannedFailover => _ = operator.ask(cluster, layout.shards[0][1], "CLUSTER FAILOVER")?,
            Self::AtomicMigration => operator.move_slot(cluster, layout, slot, other_shard),
            Self::OpenSlot => operator.move_keys(cluster, layout, slot, other_shard, true)?,
        }
        Ok(())
    }
}

/// Sends both queries before it waits for a reply.
fn check_queries(cluster: &mut Cluster, node: usize) -> Result<(), String> {
    let callers = QUERIES.map(|(line, _)| {
        let mut caller = Caller::new(Actor::Operator);
        caller.open(&mut cluster.network, node);
        caller.send(&mut cluster.network, node, line);
        caller
    });
    let deadline_us = cluster.network.now_us() + REPLY_TIMEOUT_US;
    for (mut caller, (line, suffix)) in callers.into_iter().zip(QUERIES) {
        let reply = cluster.await_reply(&mut caller, node, deadline_us);
        caller.close(&mut cluster.network, node);
        let reply = reply.and_then(Result::ok).ok_or_else(|| format!("{line}: no reply"))?;
        let names = reply.as_elements().into_iter().flatten().filter_map(Value::as_bytes);
        let mut found = Vec::from_iter(names.map(<[u8]>::to_vec));
        let mut expected = Vec::from_iter(keys().map(|key| format!("{{{}}}{suffix}", key.tag).into_bytes()));
        found.sort_unstable();
        expected.sort_unstable();
        if found != expected {
            return Err(format!("{line}: {}", show(&reply)));
        }
    }
    Ok(())
}

/// One key of each slot that can move.
fn keys() -> impl Iterator<Item = Key> {
    Key::all(SHARDS).into_iter().step_by(2)
}
