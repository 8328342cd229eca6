//! Right and wrong deliveries, and episodes in which workers lose replies or must notice nothing.

use super::deliveries::Deliveries;
use super::kinds::KINDS;
use crate::report::Report;
use crate::whole_nodes::history::Promise;
use crate::whole_nodes::ordering::Pace;
use crate::whole_nodes::plan::{Durability, Fault, Plan, Step, Who};
use crate::whole_nodes::tests::{PRIMARY, REPLICA, passes, plan_with};
use crate::whole_nodes::world::World;
use shoal_protocol::Command;
use shoal_protocol::command::Flags;
use shoal_upstream::resending::Rule;
use std::collections::BTreeSet;

/// The most seeds that a plan may need to lose a reply.
const SEEDS_MAX: u64 = 60;

fn with_workers(step: Step, durability: Durability) -> Plan {
    let mut plan = plan_with(step);
    plan.settings.directives.push(("cluster-forwarding", "yes"));
    plan.settings.visitors = Some(Pace::Serial);
    plan.settings.durability = durability;
    plan.settings.replicas = if durability == Durability::Async { 1 } else { 2 };
    plan
}

/// The primary and its replicas work, but the other shards get none of its replies. Then it loses its power.
fn losing_replies(durability: Durability) -> Plan {
    let deaf = [1, 2].into_iter().flat_map(|shard| [0, 1].map(|rank| Who { shard, rank }));
    let nodes = [PRIMARY].into_iter().chain(deaf).collect();
    let mut plan = with_workers(Step::Fault { fault: Fault::Silence, nodes, for_us: 400_000 }, durability);
    let cut = Step::Fault { fault: Fault::PowerCut, nodes: vec![PRIMARY], for_us: 4_000_000 };
    plan.episodes[0].steps.push((450_000, cut));
    if durability == Durability::Async {
        plan.promise = Promise::Asynchronous;
    }
    plan
}

#[test]
fn workers_use_every_blocking_command() {
    let used: BTreeSet<String> =
        KINDS.iter().map(|kind| kind.request.split(' ').next().unwrap().to_lowercase()).collect();
    let blocking = Command::top_level().filter(|command| command.flags.contains(Flags::BLOCKING));
    // A time series holds no jobs.
    let blocking = blocking.filter(|command| command.name != "ts.read");
    assert_eq!(used, blocking.map(|command| command.name.to_owned()).collect());
}

#[test]
fn each_missing_job_needs_its_own_error() {
    let deliveries = |doubted| Deliveries { jobs: vec![0, 3], doubted, first_failure: None };
    assert_eq!(deliveries(0).check_complete(&[0, 3]), Ok(()));
    assert_eq!(deliveries(2).check_complete(&[0, 1, 2, 3]), Ok(()));
    assert!(deliveries(1).check_complete(&[0, 1, 2, 3]).unwrap_err().contains("[1, 2]"));
}

#[test]
fn no_error_excuses_a_second_delivery() {
    let deliveries = |jobs| Deliveries { jobs, doubted: 5, first_failure: None };
    assert_eq!(deliveries(vec![1, 0]).check_once(), Ok(()));
    assert!(deliveries(vec![1, 0, 1]).check_once().unwrap_err().contains("job 1"));
}

#[test]
fn a_worker_learns_that_its_reply_is_lost() {
    for durability in [Durability::Async, Durability::Replicated] {
        let plan = losing_replies(durability);
        let loses_reply = |&seed: &u64| passes(seed, plan.clone())["jobs lost with an error"] > 0;
        let fail = |seed| Rule::BlockedWrites.without(|| World::new(seed, plan.clone(), false).run().err());
        let failure = (0..SEEDS_MAX)
            .filter(loses_reply)
            .find_map(fail)
            .expect("the check allows a blocked write to run twice");
        assert!(failure.text.contains("[lost job]"), "{failure}");
    }
}

#[test]
fn workers_notice_no_planned_change() {
    let terminate = Step::Fault { fault: Fault::Terminate, nodes: vec![PRIMARY], for_us: 500_000 };
    for (step, sign) in [
        (Step::Command(REPLICA, "CLUSTER FAILOVER"), "promotions"),
        (terminate, "promotions"),
        (Step::MoveSlot { to: 1 }, "atomic migrations"),
        (Step::MoveKeys { to: 1 }, "migrations by key"),
    ] {
        for durability in [Durability::Async, Durability::Replicated] {
            let mut total = Report::default();
            (0..3).for_each(|seed| total.include(&passes(seed, with_workers(step.clone(), durability))));
            assert!(total[sign] + total["deputies"] > 0 && total["delivered jobs"] > 0, "{step:?}: {total}");
            assert_eq!(total["errors of workers"], 0, "{step:?}, {durability:?}");
        }
    }
}

#[test]
fn the_shutdown_of_a_forwarding_node_loses_no_job() {
    let nodes = (0..3).map(|shard| Who { shard, rank: 1 }).collect();
    let plan =
        with_workers(Step::Fault { fault: Fault::Terminate, nodes, for_us: 500_000 }, Durability::Async);
    let lost_jobs = |seed| passes(seed, plan.clone())["jobs lost with an error"];
    let seed = (0..SEEDS_MAX).find(|&seed| Rule::RecallAtEnd.without(|| lost_jobs(seed)) > 0);
    assert_eq!(lost_jobs(seed.expect("no shutdown meets a job")), 0);
}
