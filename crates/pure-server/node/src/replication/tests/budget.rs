//! Slow replicas while the budget beside `maxmemory` is short.

use super::net::Net;
use crate::host::SnapshotTarget;
use crate::testing::Fixture;

const BUDGET_BYTES: usize = 1 << 20;
const DIRECTIVES: [(&str, &str); 4] = [
    ("repl-diskless-sync-delay", "0"),
    ("maxmemory-extra", "1mb"),
    ("repl-backlog-size", "64kb"),
    ("client-output-buffer-limit", "replica 2mb 0 0"),
];

fn following(replicas: usize, directives: &[(&str, &str)]) -> Net {
    let mut net = Net::new(1 + replicas, &[&DIRECTIVES, directives].concat(), 1);
    // With few keys, the fixture would compute a digest around each command.
    net.run(0, "DEBUG POPULATE 200");
    (1..=replicas).for_each(|replica| net.follow(replica, 0));
    net
}

/// Appends values of 5 kB, whose order shows in the data. Returns the number of writes that have waited.
fn write(primary: &mut Fixture, count: usize) -> usize {
    let mut waits = 0;
    for number in 0..count {
        let mut reply = primary.run(&format!("RPUSH list {}", format!("{number:05}").repeat(1000)));
        waits += usize::from(reply.is_empty());
        while reply.is_empty() {
            primary.advance_ms(20);
            reply = primary.received(primary.first()).concat();
        }
        assert!(primary.node.base.stream().bytes().size_bytes() < BUDGET_BYTES * 3 / 2);
    }
    waits
}

#[track_caller]
fn assert_equal_after(net: &mut Net, replicas: usize, full_syncs: usize) {
    net.are_wires_dead = false;
    net.are_snapshots_held = false;
    net.pass_s(3);
    let digest = net.run(0, "DEBUG DIGEST");
    (1..=replicas).for_each(|replica| net.check(replica, "DEBUG DIGEST", &digest));
    assert_eq!(net.statistic(0, "sync_full"), full_syncs.to_string());
    assert!(net.node(0).host.spool.file.is_empty(), "the file is deleted");
}

#[test]
fn a_replica_finishes_its_synchronisation_from_the_file() {
    for is_dual in ["no", "yes"] {
        let mut net =
            Net::new(2, &[&DIRECTIVES[..], &[("dual-channel-replication-enabled", is_dual)]].concat(), 1);
        net.run(0, "DEBUG POPULATE 200");
        net.are_snapshots_held = true;
        net.run(1, "REPLICAOF 127.0.0.1 7000");
        net.pass_s(2);
        assert_eq!(write(net.node(0), 700), 0);
        assert!(net.node(0).host.spool.file.len() > 3 << 20, "more than the limit of the replica's output");
        assert!(!net.node(0).text("INFO memory").contains("mem_extra_on_disk:0"));
        net.settle();
        assert!(net.node(1).node.replication.connection().unwrap().kept_bytes() < BUDGET_BYTES as u64);
        assert_equal_after(&mut net, 1, 1);
    }
}

#[test]
#[ignore = "long"]
fn replicas_that_stay_behind_use_the_file_as_a_ring() {
    let mut net = following(2, &[]);
    for _ in 0..30 {
        write(net.node(0), 50);
        while net.node(0).node.replication.primary.backlog.spool().file_bytes() > 1 << 20 {
            net.carry_once();
            net.node(0).settle();
        }
    }
    let primary = net.node(0);
    assert_eq!(primary.host.spool.file.len() as u64, 2 * primary.host.facts.used_memory_bytes);
    assert_equal_after(&mut net, 2, 2);
}

#[test]
fn without_room_on_disk_writers_are_slowed_and_then_the_replica_is_dropped() {
    for cause in ["full", "stalled", "directive", "capacity"] {
        let mut net =
            following(1, &[("maxmemory-extra-spool", if cause == "directive" { "no" } else { "yes" })]);
        net.are_wires_dead = true;
        let primary = net.node(0);
        write(primary, if cause == "capacity" { 800 } else { 120 });
        primary.host.spool.write_error = (cause == "full").then(|| "No space left on device".to_owned());
        primary.host.spool.is_stalled = cause == "stalled";
        assert!(write(primary, 400) > 0, "{cause}");
        assert!(primary.host.has_logged("Disconnecting the slowest replica"), "{cause}");
        assert_eq!(primary.host.has_logged("No space left on device"), cause == "full");
        assert_equal_after(&mut net, 1, 2);
    }
}

#[test]
fn a_replica_gets_the_stored_part_after_the_disk_has_filled() {
    let mut net = following(1, &[]);
    write(net.node(0), 200);
    net.node(0).host.spool.write_error = Some("No space left on device".to_owned());
    write(net.node(0), 50);
    assert_equal_after(&mut net, 1, 1);
    assert_eq!(net.statistic(0, "sync_partial_ok"), "0");
}

#[test]
fn a_replica_whose_stream_cannot_be_read_synchronises_again() {
    let mut net = following(1, &[]);
    write(net.node(0), 200);
    net.node(0).host.spool.file.clear();
    assert_equal_after(&mut net, 1, 2);
}

#[test]
fn a_backlog_that_the_user_has_set_wins_over_the_budget() {
    let mut net = following(1, &[("repl-backlog-size", "2mb")]);
    let value = "x".repeat(50_000);
    for _ in 0..60 {
        net.check(0, &format!("SET written {value}"), "+OK");
    }
    net.pass_s(3);
    for field in ["repl_backlog_histlen", "repl_backlog_effective_size"] {
        assert_eq!(net.info(0, field), (2 << 20).to_string());
    }
    assert!(net.node(0).host.has_logged("The backlog keeps its configured 2097152 bytes"));
    assert!(net.node(0).node.base.budget().used_bytes() < BUDGET_BYTES as u64, "the others keep their room");
    assert_equal_after(&mut net, 1, 1);
}

#[test]
fn the_budget_cuts_only_the_default_backlog_of_a_backup() {
    for (size, kept_bytes, text) in [
        ("64mb", BUDGET_BYTES / 2, "The backlog for backups keeps 524288 bytes instead of 67108864"),
        ("3mb", 3 << 20, "The backlog keeps its configured 3145728 bytes"),
    ] {
        let mut net = following(1, &[("backup-backlog-size", size)]);
        let primary = net.node(0);
        let backup = primary.connect();
        primary.run_as(backup, "REPLCONF backup 3600");
        primary.run_as(backup, "PSYNC ? -1");
        net.pass_s(3);
        assert_eq!(net.info(0, "repl_backlog_effective_size"), kept_bytes.to_string());
        let warnings = net.node(0).host.log.iter().filter(|(_, line)| line.contains(text));
        assert_eq!(warnings.count(), 1, "{size}");
    }
}

#[test]
fn a_replica_slows_its_stream_for_its_own_snapshot() {
    let mut net = following(1, &[]);
    for value in ["a", "b"].map(|letter| letter.repeat(5000)) {
        for number in 0..200 {
            net.node(0).run(&format!("SET key:{number} {value}"));
            net.settle();
        }
        if value.starts_with('a') {
            let Fixture { node, host, .. } = net.node(1);
            host.is_disk_slow = true;
            let below = &mut node.base.below(host.clock, host);
            let context = below.snapshot_context();
            below.begin_snapshot(SnapshotTarget::File, &context).unwrap();
            net.are_snapshots_held = true;
        }
    }
    let Fixture { node, host, .. } = net.node(1);
    assert!(node.stats().slowed_writes > 0 && node.next_deadline() > Some(host.clock.monotonic));
    assert!(node.synchronisation_bytes() < 100_000, "the rest of the stream waits at the primary");
    net.run(1, "CONFIG SET maxmemory-extra 1gb");
    assert_equal_after(&mut net, 1, 1);
}
