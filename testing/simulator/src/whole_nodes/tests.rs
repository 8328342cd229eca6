//! Seeds that must pass, the known loss of writes, and deliberate bugs that the checks must find.

use super::history::{Outcome, Promise};
use super::operator::OUTAGE_MAX_US;
use super::plan::{Durability, Episode, Fault, Plan, Settings, Step, Storage, Topology, Who, fault};
use super::sabotage::Sabotage;
use super::world::World;
use crate::{Options, Report, Simulation};

pub(super) const PRIMARY: Who = Who { shard: 0, rank: 0 };
pub(super) const REPLICA: Who = Who { shard: 0, rank: 1 };

/// A plan with one step in the first shard, which must not lose anything although the nodes are not durable.
pub(super) fn plan_with(step: Step) -> Plan {
    let settings = Settings { storage: Storage::Always, ..Settings::plain(Topology::Cluster, 3, 1) };
    Plan {
        settings,
        episodes: vec![Episode { shard: 0, steps: vec![(200_000, step)] }],
        promise: Promise::Linearizable,
    }
}

/// Runs a seed that must pass.
#[track_caller]
pub(super) fn passes(seed: u64, plan: Plan) -> Report {
    World::new(seed, plan, false).run().unwrap_or_else(|failure| panic!("{failure}"))
}

fn under_sentinels(mut plan: Plan) -> Plan {
    (plan.settings.topology, plan.settings.shards, plan.settings.replicas) = (Topology::Sentinels, 1, 2);
    plan
}

#[track_caller]
fn check_durable_seeds(simulation: Simulation) {
    let total = simulation.passes(0..10, Options { promise: Promise::Linearizable, ..Options::default() });
    let names = ["promotions", "restarts", "joined nodes", "removed nodes", "NOREPLICAS"];
    assert!(names.iter().all(|name| total[name] > 0), "the faults are too mild: {total}");
}

#[track_caller]
fn check_passes(plan: &Plan) {
    for seed in 0..3 {
        passes(seed, plan.clone());
    }
}

/// Checks that one plan passes with the same seeds with which the other one fails.
#[track_caller]
fn check_failure(passing: &Plan, failing: &Plan, reason: &str) {
    for seed in 0..5 {
        passes(seed, passing.clone());
        if let Err(failure) = World::new(seed, failing.clone(), false).run() {
            println!("{failure}");
            return assert!(failure.text.contains(reason), "{failure}");
        }
    }
    panic!("no seed fails");
}

#[track_caller]
fn check_bug_is_found(sabotage: Sabotage, step: Step, reason: &str) {
    let honest = plan_with(step);
    let sabotaged = Plan { settings: Settings { sabotage, ..honest.settings.clone() }, ..honest.clone() };
    check_failure(&honest, &sabotaged, reason);
}

#[test]
fn keys_survive_failovers_restarts_and_moving_slots() {
    let total = Simulation::WholeNodes.passes(0..20, Options::default());
    let names =
        ["promotions", "restarts", "atomic migrations", "failed migrations", "migrations by key", "ASK"];
    assert!(names.iter().all(|name| total[name] > 5), "the faults are too mild: {total}");
    assert!(total["judged searches"] > total["failed searches"], "too few searches succeed: {total}");
    assert!(total["episodes"] > 2 * total["episodes with takeovers"], "too much may be lost: {total}");
}

#[test]
fn forwarded_writes_keep_their_order_and_run_once() {
    for promise in [Promise::Asynchronous, Promise::Linearizable] {
        let total = Simulation::Forwarding.passes(0..5, Options { promise, ..Options::default() });
        let names = ["promotions", "restarts", "returned slots", "forwarding errors", "changes of users"];
        assert!(names.iter().all(|name| total[name] > 0), "the faults are too mild: {total}");
        assert!(total["audits of aggregates"] > 0, "no rule was checked: {total}");
        assert!(total["forwarded writes"] > 2 * total["forwarding errors"], "too many errors: {total}");
    }
}

#[test]
fn the_same_seed_gives_the_same_events() {
    Simulation::WholeNodes.repeats(1);
    Simulation::WholeGroup.repeats(1);
    Simulation::Forwarding.repeats(1);
}

#[test]
fn a_durable_cluster_is_linearizable() {
    check_durable_seeds(Simulation::WholeNodes);
}

#[test]
fn durable_shards_serve_without_most_primaries() {
    for shards in [1, 3] {
        let nodes = (0..shards).map(|shard| Who { shard, rank: 0 }).collect();
        let mut plan = plan_with(Step::Fault { fault: Fault::PowerCut, nodes, for_us: OUTAGE_MAX_US });
        plan.episodes[0].steps.push((1_000_000, Step::ExpectService));
        plan.settings = Settings { durability: Durability::Disk, shards, replicas: 2, ..plan.settings };
        check_passes(&plan);
    }
}

#[test]
fn a_durable_group_under_sentinels_is_linearizable() {
    check_durable_seeds(Simulation::WholeGroup);
}

#[test]
fn a_group_under_sentinels_survives_gentle_faults() {
    let total = Simulation::WholeGroup.passes(0..10, Options::default());
    assert!(total["promotions"] > 5 && total["restarts"] > 5, "the faults are too mild: {total}");
}

#[test]
fn a_primary_that_is_cut_off_from_its_sentinels_loses_confirmed_writes() {
    let step = fault(Fault::CutOff { clients: 2 }, &[PRIMARY], 4_000_000);
    let strict = under_sentinels(plan_with(step));
    check_failure(
        &Plan { promise: Promise::Asynchronous, ..strict.clone() },
        &strict,
        "a confirmed write is lost",
    );
}

/// The only client of the old primary never writes. So no write is lost.
#[test]
fn stale_reads_of_a_replaced_primary_are_found() {
    let step = |fault, for_us| Step::Fault { fault, nodes: vec![PRIMARY], for_us };
    let mut strict = under_sentinels(plan_with(Step::Join));
    strict.episodes[0].steps = vec![
        (900_000, step(Fault::Pause, 3_700_000)),
        (900_000, step(Fault::CutOff { clients: 1 }, 4_000_000)),
    ];
    check_failure(&Plan { promise: Promise::Asynchronous, ..strict.clone() }, &strict, "not linearizable");
}

#[test]
fn a_spare_node_replaces_a_dead_one() {
    for who in [PRIMARY, REPLICA] {
        let mut plan = Plan { promise: Promise::Asynchronous, ..plan_with(Step::Leave(who)) };
        plan.episodes[0].steps.push((210_000, Step::Join));
        check_passes(&plan);
        check_passes(&under_sentinels(plan));
    }
}

/// The primary serves its client until it notices that it has lost the majority. The others elect its replica.
#[test]
fn a_primary_that_is_cut_off_with_a_client_loses_confirmed_writes() {
    let strict = plan_with(fault(Fault::CutOff { clients: 1 }, &[PRIMARY], 4_000_000));
    let mut world = World::new(0, Plan { promise: Promise::Asynchronous, ..strict.clone() }, false);
    let report = world.run().unwrap_or_else(|failure| panic!("{failure}"));
    let ends_us = world.lost.iter().map(|write| match write.outcome {
        Outcome::Confirmed { node: 0, end_us, .. } => end_us,
        _ => panic!("the primary has not confirmed {write:?}"),
    });
    let span_ms = (ends_us.clone().max().unwrap() - ends_us.min().unwrap()) / 1000;
    println!(
        "{} of {} confirmed writes are lost, within {span_ms} ms",
        report["lost writes"], report["confirmed writes"]
    );
    assert_eq!(report["promotions"], 1);
    assert!(report["lost writes"] > 1 && span_ms < 2000, "the node timeout limits the loss: {report}");

    let failure = World::new(0, strict, false).run().unwrap_err();
    assert!(failure.text.contains("a confirmed write is lost"), "{failure}");
}

#[test]
fn a_primary_that_returns_with_a_torn_file_keeps_replicated_writes() {
    let mut plan = plan_with(fault(Fault::PowerCut, &[PRIMARY], 10_000));
    (plan.settings.storage, plan.promise) = (Storage::EverySecond, Promise::Asynchronous);
    check_passes(&plan);
}

#[test]
fn a_power_cut_while_keys_move_loses_nothing() {
    let mut plan = plan_with(Step::MoveKeys { to: 1 });
    let step = fault(Fault::PowerCut, &[PRIMARY], 10_000);
    plan.episodes[0].steps.push((230_000, step));
    plan.settings.has_automatic_failover = false;
    check_passes(&plan);
}

#[test]
fn a_target_that_is_replaced_as_it_claims_leaves_no_slots_behind() {
    let target = Who { shard: 1, rank: 0 };
    let cut_off = |nodes, for_us| Step::Fault { fault: Fault::CutOff { clients: 0 }, nodes, for_us };
    for (absence_us, name) in [(100_000, "handed slots"), (4_000_000, "inherited slots")] {
        let is_reached = (215_000..290_000).step_by(3000).any(|at_us| {
            let mut plan = Plan { promise: Promise::Asynchronous, ..plan_with(Step::Join) };
            plan.settings.shards = 5;
            plan.episodes[0].steps = vec![
                (200_000, Step::MoveSlot { to: 1 }),
                (at_us, cut_off(vec![target, PRIMARY], 400_000)),
                (at_us, Step::Command(Who { shard: 1, rank: 1 }, "CLUSTER FAILOVER FORCE")),
                (at_us + 100_000, cut_off(vec![target], absence_us)),
            ];
            passes(at_us, plan)[name] > 0
        });
        assert!(is_reached, "no run has {name}");
    }
}

#[test]
fn a_node_that_waits_for_its_disk_or_its_replica_rests() {
    let mut plan = plan_with(fault(Fault::FullDisk, &[PRIMARY], 1_000_000));
    plan.settings.durability = Durability::Disk;
    plan.settings.storage = Storage::EverySecond;
    check_passes(&plan);
    let nodes = vec![Who { shard: 1, rank: 1 }];
    let mut plan = plan_with(Step::Fault { fault: Fault::Pause, nodes, for_us: 1_000_000 });
    plan.episodes[0].steps.push((200_000, Step::MoveSlot { to: 1 }));
    plan.settings.storage = Storage::EverySecond;
    check_passes(&plan);
}

#[test]
fn a_primary_that_starts_again_and_again_is_replaced() {
    let mut plan = plan_with(fault(Fault::FullDisk, &[PRIMARY], 10_000_000));
    plan.episodes[0].steps.push((1_500_000, Step::ExpectService));
    plan.settings.durability = Durability::Replicated;
    plan.settings.replicas = 2;
    plan.settings.directives.push(("cluster-fast-failure-detection", "no"));
    check_passes(&plan);
}

#[test]
fn a_disk_that_does_not_sync_is_found() {
    let nodes = (0..3).flat_map(|shard| [0, 1].map(|rank| Who { shard, rank })).collect();
    let step = Step::Fault { fault: Fault::PowerCut, nodes, for_us: 100_000 };
    check_bug_is_found(Sabotage::LyingDisk, step, "a confirmed write is lost");
}

#[test]
fn a_primary_that_writes_during_its_failover_is_found() {
    let step = Step::Command(REPLICA, "CLUSTER FAILOVER");
    check_bug_is_found(Sabotage::PauseEndsAtOnce, step, "a confirmed write is lost");
}

#[test]
fn a_migration_that_loses_changes_is_found() {
    check_bug_is_found(Sabotage::LostChanges, Step::MoveSlot { to: 1 }, "a confirmed write is lost");
}

#[test]
fn a_source_that_keeps_moved_keys_is_found() {
    check_bug_is_found(Sabotage::KeptKeys, Step::MoveSlot { to: 1 }, "keys are in the wrong shard");
}

#[test]
fn a_replica_with_other_data_is_found() {
    check_bug_is_found(Sabotage::ChangedStream, Step::MoveKeys { to: 1 }, "a replica differs");
}
