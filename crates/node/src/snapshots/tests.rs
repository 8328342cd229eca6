//! Tests of both methods, and of writers that wait for a snapshot without fork.

use crate::host::SnapshotTarget;
use crate::testing::{Fixture, Ground};
use shoal_store::batch::Weight;

#[test]
fn one_child_runs_and_freezes_the_pages_until_its_end() {
    let mut ground = Ground::new("snapshot-method fork");
    let below = &mut ground.below();
    let context = below.snapshot_context();
    below.begin_snapshot(SnapshotTarget::AofBase, &context).unwrap();
    assert!(below.begin_snapshot(SnapshotTarget::File, &context).is_err());
    below.cancel_snapshot();
    assert!(below.dataset.keys().frozen_pages && !below.snapshots().is_saving());
    assert!(below.end_snapshot().unwrap().is_cancelled);
    assert!(!below.dataset.keys().frozen_pages && below.end_snapshot().is_none());
}

/// A node whose snapshot has begun, and whose thread writes nothing. It has 40 strings of 1 MB and a large list.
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

fn write_backlog(fixture: &mut Fixture) {
    fixture.host.walk.iter_mut().for_each(|(_, _, batches)| batches.clear());
    fixture.host.backlog.weight = Weight::default();
    fixture.host.backlog.batches += 1;
    fixture.advance_ms(1);
}

#[test]
fn only_the_writer_of_a_large_collection_waits() {
    let mut fixture = stalled(SnapshotTarget::File);
    let writer = fixture.connect();
    fixture.check_as(writer, "RPUSH list w", "");
    fixture.advance_ms(1000);
    fixture.check_all(&[("LLEN list", ":1"), ("SET key:1 v", "+OK"), ("RPUSH other w", ":1")]);
    write_backlog(&mut fixture);
    assert_eq!(fixture.received(writer), [":2"]);
}

#[test]
fn expiry_copies_no_large_collection_of_a_snapshot() {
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
    let has_expired = |fixture: &mut Fixture| {
        (0..5).for_each(|_| fixture.advance_ms(1000));
        [("INFO stats", "expired_subkeys:1"), ("XINFO STREAM s", r#""iids-tracked", :0"#)]
            .map(|(line, sign)| fixture.run(line).contains(sign))
    };
    assert_eq!(has_expired(&mut fixture), [false; 2]);
    write_backlog(&mut fixture);
    assert_eq!(has_expired(&mut fixture), [true; 2]);
}

#[test]
fn a_slow_disk_bounds_the_old_values() {
    let mut fixture = stalled(SnapshotTarget::File);
    let writer = fixture.connect();
    let waits = |number| {
        fixture.advance_ms(1);
        fixture.run_as(writer, &format!("SET key:{number} v")).is_empty()
    };
    assert!((0..40).position(waits).is_some());
    assert!((1_000_000..2_500_000).contains(&fixture.host.backlog.weight.changed));
    assert!(fixture.node.keyspace().accounted_bytes() >= fixture.host.backlog.weight.changed);
    fixture.check("SET new v", "+OK");
    write_backlog(&mut fixture);
    assert_eq!(fixture.received(writer), ["+OK"]);
}

#[test]
fn a_stall_of_the_disk_opens_a_reserve_that_closes_gradually() {
    let mut fixture = stalled(SnapshotTarget::File);
    let writer = fixture.connect();
    fixture.host.backlog.weight.changed = 1_700_000;
    fixture.advance_ms(1);
    fixture.check_as(writer, "MSET key:1 v key:2 v key:3 v key:4 v key:5 v", "");
    let wake_at = fixture.node.base.snapshots().wake_at().unwrap();
    fixture.advance_ms(wake_at.ms_since(fixture.host.clock.monotonic));
    assert_eq!(fixture.received(writer), ["+OK"]);

    // The thread writes a part of the old values, but more than the usual limit is left.
    fixture.advance_ms(1);
    fixture.host.backlog.weight.changed = 1_600_000;
    fixture.advance_ms(1);
    (fixture.host.backlog.weight.changed, fixture.host.backlog.batches) = (1_400_000, 1);
    fixture.advance_ms(1);
    fixture.check_as(writer, "DEL key:6 key:7 key:8 key:9 key:10", ":5");
    fixture.advance_ms(1);
    fixture.check_as(writer, "DEL key:11 key:12 key:13 key:14 key:15", "");
}

#[test]
fn evicted_keys_count_as_old_values() {
    let mut fixture = stalled(SnapshotTarget::File);
    let writer = fixture.connect();
    fixture.run("CONFIG SET maxmemory 100mb maxmemory-policy allkeys-random");
    fixture.host.facts.used_memory_bytes = (110 << 20) + fixture.node.keyspace().accounted_bytes();
    fixture.run("GET other");
    fixture.host.facts.used_memory_bytes = 0;
    fixture.advance_ms(1);
    fixture.check_as(writer, "SET new v", "");
    write_backlog(&mut fixture);
    assert_eq!(fixture.received(writer), ["+OK"]);
}

#[test]
fn a_stuck_receiver_stops_no_writer() {
    let mut fixture = stalled(SnapshotTarget::Stream);
    let writer = fixture.connect();
    fixture.check_as(writer, "RPUSH list w", "");
    fixture.advance_ms(250);
    assert_eq!(fixture.received(writer), [":2"]);
    for number in 0..40 {
        fixture.advance_ms(1);
        fixture.check(&format!("SET key:{number} v"), "+OK");
    }
    assert_eq!(fixture.host.cancelled_snapshots, 0);
    fixture.host.backlog.weight.changed += 300_000_000;
    fixture.advance_ms(1);
    assert_eq!(fixture.host.cancelled_snapshots, 1);
}

#[test]
fn no_writer_waits_longer_than_five_seconds() {
    // The disk hangs, or it writes a large collection slowly.
    for bytes_per_s in [0, 1] {
        let mut fixture = stalled(SnapshotTarget::File);
        let writer = fixture.connect();
        fixture.check_as(writer, "RPUSH list w", "");
        for _ in 0..5 {
            assert!(fixture.received(writer).is_empty());
            fixture.host.backlog.bytes += bytes_per_s;
            fixture.advance_ms(1000);
        }
        assert_eq!(fixture.received(writer), [":2"]);
    }
}
