//! Seeds with transactions across shards, and a fault after each packet of a span.

use super::history::Promise;
use super::plan::{Durability, Fault, Plan, Settings, Step, Who};
use super::spans::Ambush;
use super::tests::plan_with;
use super::world::World;
use crate::{Options, Simulation};
use shoal_bank::Kind;

/// A replica, so that the coordinator is not a participant.
const COORDINATOR: Who = Who { shard: 0, rank: 1 };
const PACKETS_MAX: u64 = 100;

fn durable_plan(step: Step) -> Plan {
    let plan = plan_with(step);
    let settings = Settings {
        durability: Durability::Replicated,
        replicas: 2,
        directives: vec![("cluster-forwarding", "yes")],
        has_banks: true,
        ..plan.settings
    };
    Plan { settings, ..plan }
}

/// Kills the coordinator and each primary after each packet of a span.
fn ambush_everywhere(kind: Kind, fault: Fault) {
    for victim in (0..3).map(|shard| Who { shard, rank: 0 }).chain([COORDINATOR]) {
        let has_sprung = |&packets: &u64| {
            let ambush = Ambush { kind, coordinator: COORDINATOR, packets, victim, fault };
            let result = World::new(1, durable_plan(Step::Ambush(ambush)), false).run();
            result.unwrap_or_else(|failure| panic!("{ambush:?}: {failure}"))["ambushes"] > 0
        };
        let count = (1..=PACKETS_MAX).take_while(has_sprung).count() as u64;
        assert!((8..PACKETS_MAX).contains(&count), "a span has {count} packets");
    }
}

#[test]
fn spans_are_strictly_serializable() {
    for promise in [Promise::Asynchronous, Promise::Linearizable] {
        let total = Simulation::Spanning.passes(0..4, Options { promise, ..Options::default() });
        let names = ["promotions", "restarts", "ambushes", "judged banks", "unanswered bank requests"];
        assert!(names.iter().all(|name| total[name] > 0), "the faults are too mild: {total}");
        assert!(total["applied bank requests"] > total["refused bank requests"], "too many errors: {total}");
    }
}

#[test]
fn the_same_seed_gives_the_same_spans() {
    Simulation::Spanning.repeats(1);
}

#[test]
fn a_transaction_survives_a_crash_after_each_packet() {
    ambush_everywhere(Kind::SetMany, Fault::Kill);
}
