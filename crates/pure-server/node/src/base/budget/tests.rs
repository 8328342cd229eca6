//! Tests of the budget with snapshots and clients. `replication/tests/budget.rs` has those with replicas.

use super::{GRACE_MS, STUCK_MS, limit_of};
use crate::host::SnapshotTarget;
use crate::testing::{Fixture, Ground};
use shoal_server_core::{ClientService, Handle, Service};

const MIB: u64 = 1 << 20;

#[test]
fn the_budget_follows_the_container_and_the_data() {
    for (lines, available_mib, data_mib, expected_mib) in [
        ("maxmemory 75%", 400, 300, Some(51)),
        ("maxmemory 75%", 400, 100, Some(251)),
        ("maxmemory 75%", 128, 96, Some(16)),
        ("maxmemory 75%\nmaxmemory-servers 3", 1200, 300, Some(51)),
        ("maxmemory-servers 3", 1200, 300, Some(818)),
        ("", 100, 100, Some(8)),
        ("", 6400, 9600, Some(300)),
        ("", 0, 100, None),
        ("maxmemory-extra 20mb", 0, 100, Some(20)),
        ("maxmemory-extra 10%\nmaxmemory-servers 2", 400, 100, Some(20)),
    ] {
        let mut ground = Ground::new(lines);
        let config = &mut ground.below().base.core.config;
        config.follow_memory(available_mib * MIB);
        assert_eq!(limit_of(config, data_mib * MIB).map(|bytes| bytes / MIB), expected_mib, "{lines}");
    }
}

/// A node with 4000 keys of 10 kB, and a snapshot whose thread writes nothing.
fn stalled(target: SnapshotTarget, directives: &[(&str, &str)]) -> Fixture {
    let mut fixture = Fixture::with_configuration(directives);
    fixture.run("DEBUG POPULATE 4000 key 10000");
    fixture.host.is_disk_slow = true;
    let below = &mut fixture.node.base.below(fixture.host.clock, &mut fixture.host);
    let context = below.snapshot_context();
    below.begin_snapshot(target, &context).unwrap();
    fixture
}

/// Overwrites keys until a write waits. Returns the number of the next key.
fn write_until_slowed(fixture: &mut Fixture, first: usize) -> usize {
    let waits = |number: &usize| fixture.run(&format!("SET key:{number} v")).is_empty();
    (first..4000).find(waits).expect("a write waits") + 1
}

/// Lets time pass until the waiting write has its reply. Returns that time.
fn await_reply_ms(fixture: &mut Fixture) -> u64 {
    let began = fixture.host.clock.monotonic;
    let wait_ms = fixture.node.base.budget.pace.wake_at().expect("a write waits").ms_since(began) + 1;
    assert!(fixture.node.wake_at() <= Some(began.plus_ms(wait_ms)));
    fixture.advance_ms(wait_ms);
    assert_eq!(fixture.received(fixture.first()), ["+OK"]);
    wait_ms
}

fn snapshot_bytes(fixture: &Fixture) -> u64 {
    fixture.node.keyspace().snapshot_memory().bytes()
}

#[test]
fn only_the_writer_that_causes_old_values_waits() {
    let mut fixture = stalled(SnapshotTarget::File, &[("maxmemory-extra", "8mb")]);
    let other = fixture.connect();
    write_until_slowed(&mut fixture, 0);
    assert!((5 * MIB..8 * MIB).contains(&snapshot_bytes(&fixture)));
    assert!(fixture.node.has_deferred_request(fixture.first()), "the write runs even if the input ends");
    for _ in 0..100 {
        fixture.check_as(other, "STRLEN key:3999", ":10000");
        fixture.check_as(other, "SET new v", "+OK");
    }
    assert!(await_reply_ms(&mut fixture) <= 3);
    assert!(fixture.text("INFO stats").contains("\r\nslowed_writes:1\r\n"));
}

#[test]
fn waits_end_with_the_shortage() {
    let mut fixture = stalled(SnapshotTarget::File, &[("maxmemory-extra", "8mb")]);
    let other = fixture.connect();
    write_until_slowed(&mut fixture, 0);
    fixture.check_as(other, "CONFIG SET maxmemory-extra 1gb", "+OK");
    assert_eq!(fixture.received(fixture.first()), ["+OK"]);
}

#[test]
fn a_stuck_snapshot_is_cancelled_last_and_costs_no_key() {
    let directives = [("maxmemory-extra", "8mb"), ("maxmemory", "1gb"), ("maxmemory-policy", "allkeys-lru")];
    let mut fixture = stalled(SnapshotTarget::Stream, &directives);
    let began = fixture.host.clock.monotonic;
    let mut next = 0;
    let mut peak_bytes = 0;
    while fixture.host.cancelled_snapshots == 0 {
        next = write_until_slowed(&mut fixture, next);
        assert!(fixture.host.is_spooling);
        peak_bytes = peak_bytes.max(snapshot_bytes(&fixture));
        assert!(await_reply_ms(&mut fixture) <= 1002);
    }
    assert!(fixture.host.clock.monotonic.ms_since(began) >= STUCK_MS);
    assert!((8 * MIB..9 * MIB).contains(&peak_bytes), "{peak_bytes}");
    fixture.advance_ms(1);
    (3000..4000).for_each(|number| fixture.check(&format!("SET key:{number} v"), "+OK"));
    fixture.check("DBSIZE", ":4000");
}

#[test]
fn a_small_budget_does_not_end_a_snapshot_without_writers() {
    let mut fixture = Fixture::new();
    fixture.run("DEBUG POPULATE 20000 key 100");
    fixture.check("CONFIG SET maxmemory-extra 256kb", "+OK");
    fixture.host.is_disk_slow = true;
    fixture.advance_ms(100);
    fixture.check_start("BGSAVE", "+Background");
    (0..100).for_each(|_| fixture.advance_ms(1));
    assert!((1..64 << 10).contains(&snapshot_bytes(&fixture)), "{}", snapshot_bytes(&fixture));
    let memory = fixture.node.keyspace().snapshot_memory().clone();
    let _buffers = [MIB, MIB / 8].map(|bytes| {
        let claim = memory.book(bytes as usize);
        fixture.advance_ms(STUCK_MS);
        claim
    });
    assert_eq!(fixture.host.cancelled_snapshots, 0);
}

#[test]
fn a_snapshot_that_moves_survives_one_large_value_but_not_further_growth() {
    let mut fixture = stalled(SnapshotTarget::File, &[("maxmemory-extra", "8mb")]);
    let memory = fixture.node.keyspace().snapshot_memory().clone();
    let _large = memory.book(30_000_000);
    for _ in 0..20 {
        fixture.host.backlog.bytes += 1;
        fixture.advance_ms(1000);
    }
    assert_eq!(fixture.host.cancelled_snapshots, 0);
    let _further = memory.book(3_000_000);
    fixture.advance_ms(1);
    assert_eq!(fixture.host.cancelled_snapshots, 1);
}

#[test]
fn a_snapshot_for_the_disk_stays_small_although_memory_is_plentiful() {
    let mut fixture = stalled(SnapshotTarget::File, &[]);
    let mut next = 0;
    while snapshot_bytes(&fixture) < 34 * MIB {
        next = write_until_slowed(&mut fixture, next);
        assert!(snapshot_bytes(&fixture) > 16 * MIB && !fixture.host.is_spooling);
        fixture.host.backlog.bytes += 1;
        assert!(await_reply_ms(&mut fixture) <= 6);
    }
    assert_eq!(fixture.host.cancelled_snapshots, 0);
}

#[test]
fn the_directive_keeps_a_snapshot_off_the_disk() {
    let mut fixture =
        stalled(SnapshotTarget::Stream, &[("maxmemory-extra", "8mb"), ("maxmemory-extra-spool", "no")]);
    write_until_slowed(&mut fixture, 0);
    assert!(!fixture.host.is_spooling);
}

fn client_with_input(fixture: &mut Fixture, bytes: u64) -> Handle {
    let client = fixture.connect();
    fixture.node.input_arrived(fixture.host.clock, client, 1, bytes as usize, 0);
    fixture.host.facts.used_memory_bytes += bytes;
    fixture.settle();
    client
}

#[test]
fn the_largest_client_is_disconnected_before_a_snapshot_is_cancelled() {
    let mut fixture = stalled(SnapshotTarget::File, &[("maxmemory-extra", "16mb")]);
    let _old_values = fixture.node.keyspace().snapshot_memory().book(5 << 20);
    let [small, large] = [3, 9].map(|mib| client_with_input(&mut fixture, mib * MIB));
    fixture.advance_ms(GRACE_MS - 1);
    assert!(fixture.is_connected(large));
    fixture.advance_ms(STUCK_MS);
    fixture.advance_ms(STUCK_MS);
    assert_eq!([small, large].map(|client| fixture.is_connected(client)), [true, false]);
    assert_eq!(fixture.host.cancelled_snapshots, 0);
}

#[test]
fn clients_that_keep_growing_are_disconnected_at_once() {
    let mut fixture = Fixture::with_configuration(&[("maxmemory-extra", "16mb")]);
    for _ in 0..10 {
        client_with_input(&mut fixture, 5 * MIB);
        assert!(fixture.node.core().client_sizes().map(|(bytes, _)| bytes).sum::<u64>() <= 21 * MIB);
    }
    assert!(fixture.is_connected(fixture.first()));
}

#[test]
fn a_reply_that_shares_its_value_with_a_key_needs_no_budget() {
    let mut fixture = Fixture::with_configuration(&[("maxmemory-extra", "1mb")]);
    fixture.send_as(fixture.first(), &["SET", "large", &"v".repeat(10_000_000)]);
    let reader = fixture.connect();
    fixture.send_as(reader, &["GET", "large"]);
    (0..3).for_each(|_| fixture.advance_ms(GRACE_MS));
    assert!(fixture.is_connected(reader));
}
