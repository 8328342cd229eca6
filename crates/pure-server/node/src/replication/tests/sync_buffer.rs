//! Full synchronisations under more writes than the output limit of a replica allows.

use super::net::Net;
use crate::replication::sync_buffer::SOCKET_BUFFERS_BYTES;
use crate::testing::Fixture;

const LIMIT: &str = "client-output-buffer-limit";
const SOCKETS_MIB: u64 = SOCKET_BUFFERS_BYTES >> 20;
const DIRECTIVES: [(&str, &str); 2] = [("repl-diskless-sync-delay", "0"), (LIMIT, "replica 2mb 0 0")];

/// Node 1 waits for its snapshot from node 0. Each node has got its own directive before.
fn begin(of_primary: &str, of_replica: &str) -> Net {
    let mut net = Net::new(2, &DIRECTIVES, 1);
    // With few keys, the fixture would compute a digest around each command.
    net.run(0, "DEBUG POPULATE 200");
    for (node, directives) in [of_primary, of_replica].into_iter().enumerate() {
        if !directives.is_empty() {
            net.check(node, &format!("CONFIG SET {directives}"), "+OK");
        }
    }
    net.are_snapshots_held = true;
    net.run(1, "REPLICAOF 127.0.0.1 7000");
    net.pass_s(2);
    net
}

fn write_mib(primary: &mut Fixture, count: u64) {
    for number in 0..8 * count {
        let value = format!("{number:08}").repeat(16 << 10);
        primary.send_as(primary.first(), &["SET", "written", &value]);
        assert_eq!(primary.received(primary.first()), ["+OK"]);
    }
}

fn is_dropped(primary: &mut Fixture) -> bool {
    !primary.text("INFO stats").contains("client_output_buffer_limit_disconnections:0")
}

#[track_caller]
fn assert_finishes(net: &mut Net) {
    net.are_snapshots_held = false;
    net.pass_s(3);
    let digest = net.run(0, "DEBUG DIGEST");
    net.check(1, "DEBUG DIGEST", &digest);
    assert_eq!(net.statistic(0, "sync_full"), "1");
}

#[test]
fn a_synchronisation_finishes_with_more_writes_than_the_hard_limit() {
    let dual = "dual-channel-replication-enabled yes";
    for (of_primary, of_replica) in
        [("", ""), ("repl-diskless-sync no", ""), ("", "repl-diskless-load swapdb"), (dual, dual)]
    {
        let mut net = begin(of_primary, of_replica);
        write_mib(net.node(0), SOCKETS_MIB + 3);
        assert_finishes(&mut net);
    }
}

#[test]
fn the_directives_of_the_replica_decide_when_it_is_dropped() {
    for (of_primary, of_replica, allowance_mib) in [
        ("", "", SOCKETS_MIB + 2),
        ("", "replica-full-sync-buffer-limit 5mb", SOCKETS_MIB + 5),
        ("", "client-output-buffer-limit \"replica 5mb 0 0\"", SOCKETS_MIB + 5),
        ("replica-full-sync-buffer-limit 5mb", "", SOCKETS_MIB + 2),
        ("repl-rdb-channel no", "", 0),
        ("", "repl-rdb-channel no", 0),
    ] {
        let mut net = begin(of_primary, of_replica);
        write_mib(net.node(0), allowance_mib + 1);
        assert!(!is_dropped(net.node(0)), "{of_primary}, {of_replica}");
        write_mib(net.node(0), 2);
        assert!(is_dropped(net.node(0)), "{of_primary}, {of_replica}");
    }
}

#[test]
fn a_replica_that_announces_no_buffer_gets_that_of_the_primary() {
    for (request, allowance_mib) in [("PSYNC ? -1", SOCKETS_MIB + 4), ("SYNC", 0)] {
        let mut primary = Fixture::with_configuration(&DIRECTIVES);
        primary.run("DEBUG POPULATE 200");
        primary.run("CONFIG SET replica-full-sync-buffer-limit 4mb");
        let replica = primary.connect();
        primary.run_as(replica, request);
        write_mib(&mut primary, allowance_mib + 1);
        assert!(!is_dropped(&mut primary), "{request}");
        write_mib(&mut primary, 2);
        assert!(is_dropped(&mut primary), "{request}");
    }
}

#[test]
fn the_soft_limit_counts_beyond_the_allowance() {
    let mut net = begin("client-output-buffer-limit \"replica 8mb 2mb 1\"", "");
    for (count, is_expected) in [(SOCKETS_MIB + 3, false), (2, true)] {
        write_mib(net.node(0), count);
        net.pass_s(3);
        assert_eq!(is_dropped(net.node(0)), is_expected);
    }
}

#[test]
fn the_allowance_shrinks_while_the_replica_catches_up() {
    let mut net = begin("", "");
    write_mib(net.node(0), 6);
    net.are_snapshots_held = false;
    net.carry_until(1, "master_link_status", "up");
    net.carry_once();
    net.carry_once();
    write_mib(net.node(0), 1);
    assert_finishes(&mut net);
    net.are_wires_dead = true;
    write_mib(net.node(0), 3);
    assert!(is_dropped(net.node(0)));
}

#[test]
fn a_replica_that_takes_no_snapshot_is_dropped_within_its_allowance() {
    let mut net = begin("repl-timeout 5", "");
    write_mib(net.node(0), 3);
    net.are_wires_dead = true;
    net.are_snapshots_held = false;
    net.pass_s(8);
    assert!(net.node(0).host.has_logged("Disconnecting timedout replica"));
}

#[test]
fn the_allowance_waits_on_disk_while_memory_is_short() {
    let mut net = begin("maxmemory-extra 6mb repl-backlog-size 64kb", "");
    write_mib(net.node(0), SOCKETS_MIB + 3);
    assert!(net.node(0).node.base.stream().bytes().size_bytes() < 4 << 20);
    assert_eq!(net.statistic(0, "slowed_writes"), "0");
    assert_finishes(&mut net);
}
