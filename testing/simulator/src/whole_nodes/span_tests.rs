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

#[test]
fn no_transaction_writes_to_the_copy_that_a_replaced_primary_has_migrated() {
    Simulation::Spanning.passes(200..201, Options { promise: Promise::Linearizable, ..Options::default() });
}

#[test]
fn a_primary_with_an_unconfirmed_slot_lets_provisional_primaries_be_ratified() {
    Simulation::Spanning.passes(313..314, Options { promise: Promise::Linearizable, ..Options::default() });
}

#[test]
fn a_member_with_damaged_files_survives_bgrewriteaof() {
    Simulation::Spanning.passes(862..863, Options { promise: Promise::Linearizable, ..Options::default() });
}

#[test]
fn a_provisional_primary_gets_the_slot_that_its_predecessor_has_forgotten() {
    Simulation::Spanning.passes(382..383, Options { promise: Promise::Linearizable, ..Options::default() });
}

#[test]
fn a_slot_is_served_again_after_a_grant_that_waited_for_the_members() {
    Simulation::Spanning.passes(530..531, Options { promise: Promise::Linearizable, ..Options::default() });
}

#[test]
fn a_moving_slot_takes_no_half_of_an_unconfirmed_span_with_it() {
    for seed in [1330, 1398] {
        Simulation::Spanning
            .passes(seed..seed + 1, Options { promise: Promise::Linearizable, ..Options::default() });
    }
}
