//! Tests with seeds that must pass, scenarios with a known result, and a bug that the checkers must find.

use crate::world::World;
use crate::*;
use shoal_cluster::{ClusterCommand, FailoverKind};

fn script(scenario: &mut Scenario, faults: impl IntoIterator<Item = (u64, Fault)>) {
    scenario.script.extend(faults.into_iter().map(|(at_ms, fault)| TimedFault { at_ms, fault }));
}

/// Three shards with one replica each. These faults happen within the first `faults_ms`.
fn three_shards(faults_ms: u64, faults: impl IntoIterator<Item = (u64, Fault)>) -> Scenario {
    let mut scenario = Scenario { faults_ms, ..Scenario::calm(3, 1) };
    script(&mut scenario, faults);
    scenario
}

fn passes(seed: u64, scenario: &Scenario) -> Report {
    run(seed, scenario, false).unwrap_or_else(|failure| panic!("{failure}"))
}

#[test]
fn two_hundred_seeds() {
    let total = Simulation::Model.passes(0..200, Options::default());
    assert!(
        total["promotions"] > 100 && total["votes"] > 300 && total["crashes"] > 300,
        "the faults are too mild"
    );
}

/// The clusters have migrations and all faults during the whole run.
#[test]
fn slots_move_under_faults() {
    for (seeds, nodes) in [(0..25, Some(12)), (25..37, None)] {
        let runs = seeds.end - seeds.start;
        let total = Simulation::Moving.passes(seeds, Options { nodes, ..Options::default() });
        assert!(total["migrations done"] >= 3 * runs && total["safe writes"] > 50 * runs, "{total}");
    }
}

#[test]
fn containers_are_replaced_under_faults() {
    let total = Simulation::Containers.passes(0..42, Options::default());
    assert!(total["promotions"] > 40, "the faults are too mild");
}

#[test]
fn a_primary_that_returns_at_once_is_replaced_only_if_it_has_lost_files() {
    for (loss, promotions) in [(Loss::Nothing, 0), (Loss::Keys, 1), (Loss::AllFiles, 1)] {
        let mut scenario = Scenario::calm(3, 1);
        // The run is too short for a random fault.
        (scenario.faults_ms, scenario.rates.recreations) = (9000, 1);
        script(
            &mut scenario,
            [(2000, Fault::Recreate { nodes: vec![0], down_ms: 5, loss, relocation: Relocation::Same })],
        );
        let report = passes(1, &scenario);
        assert_eq!(report["promotions"], promotions, "{loss:?}");
        assert!(report["longest outage ms"] < 3000, "{loss:?}: {report}");
    }
}

/// Tests every fault at every step of a migration, for each of the four nodes that take part.
#[test]
fn faults_at_every_step_of_a_migration() {
    let mut failures = Vec::new();
    for step in Step::ALL {
        for victim in Victim::ALL {
            for kind in StepFaultKind::ALL {
                let scenario = Scenario::fault_at_step(StepFault { step, victim, kind });
                match run(step as u64, &scenario, false) {
                    Ok(report) => {
                        assert_eq!(report["migrations begun"], 1, "{step:?} {victim:?} {kind:?}");
                        assert!(report["safe writes"] > 20, "{step:?} {victim:?} {kind:?}: {report}");
                    }
                    Err(failure) => failures.push(format!("{step:?} {victim:?} {kind:?}: {failure}")),
                }
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let log = Simulation::Model.repeats(7);
    assert!(log.len() > 10_000);
    assert!(log != run(8, &Scenario::random(7, None), true).unwrap().log);
}

/// The checker of votes finds the deliberate bug. Without the bug, the same runs pass.
#[test]
fn a_double_vote_is_caught() {
    let sabotaged = Scenario::two_elections_in_one_epoch(Some(Sabotage::DoubleVote));
    let honest = Scenario::two_elections_in_one_epoch(None);
    let failure = (0..160).find_map(|seed| run(seed, &sabotaged, false).err()).expect("a run shows the bug");
    assert!(failure.text.starts_with("one vote per epoch"), "{failure}");
    for seed in 0..40 {
        passes(seed, &honest);
    }
}

#[test]
fn a_killed_primary_is_replaced_within_four_seconds() {
    for seed in 0..20 {
        // Unlike a dead process, a dead machine does not close its connections. The detection then takes longer, by up to half
        // of the node timeout.
        let noticed = seed % 2 == 0;
        let kill = Fault::Crash { node: seed as usize % 3, down_ms: None, noticed };
        let mut scenario = three_shards(8000, [(1000, kill)]);
        scenario.config.require_full_coverage = false;
        let report = passes(seed, &scenario);
        assert_eq!(report["promotions"], 1, "seed {seed}");
        let allowed_ms = if noticed { 4000 } else { 5000 };
        assert!(report["longest outage ms"] < allowed_ms, "seed {seed}: {} ms", report["longest outage ms"]);
    }
}

#[test]
fn a_hung_executor_is_failed_over() {
    for seed in 0..10 {
        let mut scenario = three_shards(32_000, [(1000, Fault::Hang { node: 0, for_ms: 30_000 })]);
        scenario.config.node_timeout_ms = 5000;
        let report = passes(seed, &scenario);
        assert_eq!(report["promotions"], 1, "seed {seed}");
    }
}

#[test]
fn a_long_command_raises_no_suspicion() {
    for seed in 0..10 {
        let mut scenario =
            three_shards(10_000, (0..6).map(|node| (1000, Fault::LongCommand { node, for_ms: 6000 })));
        scenario.config.node_timeout_ms = 5000;
        let report = passes(seed, &scenario);
        assert_eq!(
            (report["suspicions"], report["failures"], report["promotions"]),
            (0, 0, 0),
            "seed {seed}"
        );
    }
}

#[test]
fn a_short_partition_causes_no_failover() {
    for seed in 0..10 {
        let cut = Fault::Partition { group: [0].into(), others: None, one_way: false, for_ms: 900 };
        let report = passes(seed, &three_shards(10_000, [(1000, cut)]));
        assert_eq!((report["failures"], report["promotions"]), (0, 0), "seed {seed}");
    }
}

#[test]
fn no_election_without_a_majority() {
    for seed in 0..10 {
        // Two of three primaries are down, so the third primary and the replicas cannot elect a new one.
        let crash = |node| (1000, Fault::Crash { node, down_ms: Some(15_000), noticed: true });
        let scenario = three_shards(20_000, (0..2).map(crash));
        assert_eq!(passes(seed, &scenario)["promotions"], 0, "seed {seed}");
    }
}

/// A minute is far more than `cluster-replica-validity-factor` allows.
#[test]
fn a_replica_with_all_writes_is_elected_when_a_majority_returns_late() {
    for seed in 0..6 {
        let noticed = seed % 2 == 0;
        let crash = |node, down_ms| (1000, Fault::Crash { node, down_ms, noticed });
        let scenario = late_election([crash(0, Some(60_000)), crash(1, None)]);
        assert_eq!(passes(seed, &scenario)["promotions"], 1, "seed {seed}");
    }
}

/// Node 4 misses a minute of writes of its primary, node 1. In the second case, the only voter that has seen this restarts.
#[test]
fn a_replica_that_has_missed_many_writes_is_not_elected() {
    let cut_off = |group: &[usize]| {
        (
            1000,
            Fault::Partition {
                group: group.iter().copied().collect(),
                others: None,
                one_way: false,
                for_ms: 61_000,
            },
        )
    };
    let crash = |node, down_ms| (61_000, Fault::Crash { node, down_ms, noticed: false });
    for seed in 0..3 {
        let alone = late_election([cut_off(&[4]), crash(1, None)]);
        let with_a_voter = late_election([cut_off(&[2, 4, 5]), crash(1, None), crash(0, Some(2000))]);
        for scenario in [alone, with_a_voter] {
            let log = run(seed, &scenario, true).unwrap_or_else(|failure| panic!("{failure}")).log;
            assert!(log.contains("Disconnected from master for longer than allowed"), "seed {seed}");
            assert!(!log.contains("Failover election won"), "seed {seed}");
        }
    }
}

fn late_election(faults: impl IntoIterator<Item = (u64, Fault)>) -> Scenario {
    let mut scenario = three_shards(80_000, faults);
    scenario.config.replica_validity_factor = 10;
    scenario
}

#[test]
fn a_manual_failover_takes_no_time_and_no_failure() {
    for kind in [FailoverKind::Coordinated, FailoverKind::Force] {
        for seed in 0..10 {
            let scenario = three_shards(5000, [(1000, Fault::ManualFailover { node: 3, kind })]);
            let report = passes(seed, &scenario);
            assert_eq!((report["promotions"], report["suspicions"]), (1, 0), "{kind:?}, seed {seed}");
            assert!(
                report["longest outage ms"] < 1000,
                "{kind:?}, seed {seed}: {}",
                report["longest outage ms"]
            );
        }
    }
}

#[test]
fn a_replica_migrates_to_an_orphaned_primary() {
    let mut scenario = Scenario::calm(3, 2);
    scenario.faults_ms = 30_000;
    let crash = |node| Fault::Crash { node, down_ms: None, noticed: true };
    script(&mut scenario, [(1000, crash(3)), (1500, crash(6))]);
    let log = run(1, &scenario, true).unwrap().log;
    assert_eq!(log.matches("Migrating to orphaned master").count(), 1);
}

#[test]
fn a_hundred_nodes() {
    let mut scenario = Scenario::calm(50, 1);
    scenario.formation = Formation::Commands;
    // With five elections at once, two of them may use the same epoch. One of them is then repeated after a pause.
    scenario.faults_ms = 25_000;
    script(
        &mut scenario,
        (0..5).map(|node| (1000, Fault::Crash { node, down_ms: None, noticed: node % 2 == 0 })),
    );
    let report = passes(1, &scenario);
    println!("{report}");
    assert_eq!(report["promotions"], 5);
}

/// CLUSTER FORGET at one node removes a node from the lists of all nodes. No node adds it again, although it is running and
/// knows them.
#[test]
fn forget_removes_a_node_everywhere() {
    for seed in 0..5 {
        let scenario = Scenario::calm(3, 2);
        let (gone, others) = (8, 0..8);
        let mut world = World::new(seed, &scenario, false);
        (0..scenario.nodes()).for_each(|node| world.start(node).unwrap());
        world.run_until_healed(20_000).unwrap();
        let id = world.id(gone).unwrap();
        let node = id.as_bytes()[..].into();
        world.command(3, ClusterCommand::Forget { node }).unwrap();
        let knows = |world: &World, node| {
            let view = world.model(node).and_then(|model| model.view.clone()).unwrap();
            view.nodes.iter().any(|node| node.id == id)
        };
        assert!(others.clone().any(|node| knows(&world, node)), "others know it still");
        world.run_until(world.now_us + 1_000_000).unwrap();
        for _ in 0..90 {
            let who = others.clone().find(|&node| knows(&world, node));
            assert_eq!(who, None, "seed {seed}, {} s", world.now_us / 1_000_000);
            world.run_until(world.now_us + 1_000_000).unwrap();
        }
    }
}
