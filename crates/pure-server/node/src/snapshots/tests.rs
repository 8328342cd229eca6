//! Tests of both methods, and of writers during a snapshot without fork.

use crate::host::SnapshotTarget;
use crate::testing::{Fixture, Ground};

#[test]
fn one_child_runs_and_freezes_the_pages_until_its_end() {
    let mut ground = Ground::new("snapshot-method fork");
    let below = &mut ground.below();
    let context = below.snapshot_context();
    below.begin_snapshot(SnapshotTarget::AofBase, &context).unwrap();
    assert!(below.begin_snapshot(SnapshotTarget::File, &context).is_err());
    below.cancel_snapshot();
    assert!(below.keys().frozen_pages && !below.snapshots().is_saving());
    assert!(below.end_snapshot().unwrap().is_cancelled);
    assert!(!below.keys().frozen_pages && below.end_snapshot().is_none());
}

/// A node whose snapshot has begun, and whose thread writes nothing.
/// It has 40 strings of 1 MB and a large list.
fn stalled(target: SnapshotTarget) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.run("DEBUG POPULATE 40 key 1000000");
    fixture.run(&format!("RPUSH list {}", "v".repeat(300_000)));
    fixture.host.is_disk_slow = true;
    let below = &mut fixture.node.base.below(fixture.host.clock, &mut fixture.host);
    let context = below.snapshot_context();
    below.begin_snapshot(target, &context).unwrap();
    fixture
}

#[test]
fn no_writer_waits_for_a_stuck_disk_or_receiver_while_memory_is_plentiful() {
    for target in [SnapshotTarget::File, SnapshotTarget::Stream] {
        let mut fixture = stalled(target);
        fixture.advance_ms(1000);
        fixture.check("RPUSH list w", ":2");
        for number in 0..40 {
            fixture.advance_ms(1);
            fixture.check(&format!("SET key:{number} v"), "+OK");
        }
        fixture.advance_ms(1000);
        assert!(fixture.host.backlog.weight >= 40_000_000, "the thread has the old values");
        assert!(fixture.node.keyspace().snapshot_memory().bytes() >= 35_000_000);
        assert_eq!(fixture.host.cancelled_snapshots, 0);
    }
}

#[test]
fn the_walk_stays_a_little_ahead_of_the_thread() {
    let mut fixture = stalled(SnapshotTarget::File);
    (0..50).for_each(|_| fixture.advance_ms(1));
    assert!((500_000..2_000_000).contains(&fixture.host.backlog.weight));
}

#[test]
fn parts_of_large_collections_expire_during_a_snapshot() {
    let mut fixture = Fixture::new();
    let value = "v".repeat(300_000);
    for line in [
        "HSET h a # b #",
        "HPEXPIRE h 50 FIELDS 1 a",
        "XADD s * a #",
        "XCFGSET s IDMP-DURATION 1",
        "XADD s IDMP p m * a 1",
    ] {
        fixture.run(&line.replace('#', &value));
    }
    fixture.host.is_disk_slow = true;
    let below = &mut fixture.node.base.below(fixture.host.clock, &mut fixture.host);
    let context = below.snapshot_context();
    below.begin_snapshot(SnapshotTarget::File, &context).unwrap();
    (0..5).for_each(|_| fixture.advance_ms(1000));
    assert!(fixture.run("INFO stats").contains("expired_subkeys:1"));
    assert!(fixture.run("XINFO STREAM s").contains(r#""iids-tracked", :0"#));
}

#[test]
fn no_writer_waits_in_a_cache_that_evicts() {
    let mut fixture = stalled(SnapshotTarget::File);
    fixture.run("CONFIG SET maxmemory 100mb maxmemory-policy allkeys-random");
    fixture.host.facts.used_memory_bytes = (110 << 20) + fixture.node.keyspace().accounted_bytes();
    fixture.run("GET other");
    fixture.host.facts.used_memory_bytes = 0;
    fixture.advance_ms(1);
    fixture.check("SET new v", "+OK");
}
