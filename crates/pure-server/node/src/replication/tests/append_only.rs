//! Tests for nodes with an append-only file.

use super::net::Net;
use crate::testing::Fixture;
use shoal_formats::ReplicationPlace;
use shoal_formats::aof::CommandReader;

const REPLICA: [(&str, &str); 1] = [("replicaof", "127.0.0.1 7000")];

/// Two nodes with append-only files. The second one follows the first one.
fn pair(seed: u64) -> Net {
    let mut net = Net::new(2, &[("repl-diskless-sync-delay", "0")], seed);
    net.restart_with_aof(0, &[("repl-diskless-sync-delay", "0")], true);
    net.restart_with_aof(1, &REPLICA, true);
    net.run(0, "SET n 1");
    net.pass_s(3);
    net.check(1, "GET n", "\"1\"");
    assert_eq!(net.statistic(0, "sync_full"), "1");
    net
}

#[test]
fn a_replica_continues_after_a_restart() {
    for (seed, is_clean) in [(1, true), (2, false)] {
        let mut net = pair(seed);
        // The stream and the file differ: here in a PING, a SELECT and a command without an effect.
        net.run(0, "INCR n");
        net.pass_s(12);
        net.run(0, "DEBUG REPLICATE SADD s a");
        net.run(0, "DEBUG REPLICATE SADD s a");
        net.run(0, "MULTI");
        net.run(0, "SELECT 3");
        net.run(0, "INCR other");
        net.run(0, "SELECT 0");
        net.run(0, "INCR n");
        net.run(0, "EXEC");
        net.restart_with_aof(1, &REPLICA, is_clean);
        net.run(0, "INCR n");
        net.pass_s(3);
        net.check(1, "GET n", "\"4\"");
        assert_eq!(net.statistic(0, "sync_full"), "1", "{is_clean}");
        assert_eq!(net.statistic(0, "sync_partial_ok"), "1", "{is_clean}");
        // After a rewrite, the position comes from the base.
        net.run(1, "BGREWRITEAOF");
        net.pass_s(1);
        net.restart_with_aof(1, &REPLICA, is_clean);
        net.run(0, "INCR n");
        net.pass_s(3);
        net.check(1, "GET n", "\"5\"");
        assert_eq!(net.statistic(0, "sync_full"), "1", "{is_clean}");
        net.run(0, "SELECT 3");
        net.run(0, "INCR other");
        net.run(1, "SELECT 3");
        net.check(1, "GET other", "\"2\"");
    }
}

#[test]
fn replicas_continue_after_a_restart_of_their_primary() {
    for (seed, is_clean) in [(1, true), (2, false)] {
        let mut net = pair(seed);
        net.run(0, "INCR n");
        net.pass_s(12);
        net.restart_with_aof(0, &[("repl-diskless-sync-delay", "0")], is_clean);
        net.pass_s(3);
        net.run(0, "INCR n");
        net.check(1, "GET n", "\"3\"");
        assert_eq!(net.statistic(0, "sync_full"), "0", "{is_clean}");
    }
}

/// A later primary needs only the changes to prove that it contains the data of this replica.
#[test]
fn the_first_heartbeat_after_a_restart_of_the_primary_is_not_a_change() {
    let mut net = pair(1);
    net.run(0, "INCR n");
    net.pass_s(1);
    let changed = net.node(1).node.base.stream().last_change();
    net.restart_with_aof(0, &[("repl-diskless-sync-delay", "0")], true);
    net.pass_s(15);
    let stream = net.node(1).node.base.stream();
    assert!(stream.offset() > changed);
    assert_eq!(stream.last_change(), changed);
}

/// The position that a reader computes for the end of a node's file.
fn place_in_file(net: &mut Net, index: usize) -> Option<ReplicationPlace> {
    let fixture = net.node(index);
    fixture.node.flush_aof(&mut fixture.host);
    let mut reader = CommandReader::new(0, None);
    reader.feed(open_file(fixture));
    while reader.next().unwrap().is_some() || reader.enter_short_block().is_some() {}
    reader.place()
}

fn open_file(fixture: &mut Fixture) -> &mut Vec<u8> {
    let name = fixture.host.aof.open.clone().expect("a file is open");
    fixture.host.aof.files.get_mut(&name).expect("the open file exists")
}

#[test]
fn the_position_ends_with_the_backlog() {
    for has_restarted in [false, true] {
        let mut net = pair(1);
        net.run(0, "INCR n");
        net.set_reachable(0, false);
        net.cut(1);
        net.pass_s(1);
        if has_restarted {
            net.restart_with_aof(0, &[], true);
        }
        assert!(place_in_file(&mut net, 0).is_some());
        net.node(0).configure(&["repl-backlog-ttl", "1"]);
        net.pass_s(3);
        net.run(0, "INCR n");
        assert_eq!(place_in_file(&mut net, 0), None, "later writes are in no stream");
    }
}

/// A crash can cut the file between a command and the position after it.
#[test]
fn a_file_without_its_last_position_is_not_continued_from_an_older_one() {
    let mut net = pair(1);
    net.run(0, "INCR n");
    // The PING is in the stream, but not in the file.
    net.pass_s(12);
    net.run(0, "INCR n");
    net.carry_once();
    assert!(place_in_file(&mut net, 1).is_some());
    let file = open_file(net.node(1));
    let last = file.windows(6).rposition(|bytes| bytes == b"#REPL:").expect("the file states a position");
    assert!(file[..last].ends_with(b"INCR\r\n$1\r\nn\r\n"));
    file.truncate(last);
    assert_eq!(place_in_file(&mut net, 1), None);
    net.restart_with_aof(1, &REPLICA, false);
    net.run(0, "INCR n");
    net.pass_s(3);
    net.check(1, "GET n", "\"4\"");
    assert_eq!(net.statistic(0, "sync_full"), "2");
}

#[test]
fn a_lost_end_of_the_file_needs_a_full_synchronisation() {
    let mut net = pair(1);
    net.run(0, "INCR n");
    let fixture = net.node(1);
    fixture.node.flush_aof(&mut fixture.host);
    let file = open_file(fixture);
    file.truncate(file.len() - 3);
    net.restart_with_aof(1, &REPLICA, false);
    net.pass_s(3);
    net.check(1, "GET n", "\"2\"");
    assert_eq!(net.statistic(0, "sync_full"), "2");
}

#[test]
fn a_replica_that_cannot_write_waits() {
    let mut net = pair(1);
    net.node(1).host.aof.error = Some("No space left on device".to_owned());
    net.run(0, "INCR n");
    net.pass_s(3);
    net.run(0, "INCR n");
    net.pass_s(3);
    assert_eq!(net.info(1, "master_link_status"), "down");
    net.check(1, "GET n", "\"2\"");
    net.node(1).host.aof.error = None;
    net.pass_s(3);
    net.check(1, "GET n", "\"3\"");
    assert_eq!(net.statistic(0, "sync_full"), "1");
    net.node(1).configure(&["replica-ignore-disk-write-errors", "yes"]);
    net.node(1).host.aof.error = Some("No space left on device".to_owned());
    net.run(0, "INCR n");
    net.pass_s(3);
    net.run(0, "INCR n");
    net.check(1, "GET n", "\"5\"");
}

#[test]
fn waitaof_counts_only_complete_files() {
    let mut net = Net::new(2, &[], 1);
    net.run(0, "SET n 1");
    net.follow(1, 0);
    net.check(0, "WAITAOF 0 0 0", "[:0, :0]");
    net.are_snapshots_held = true;
    for index in 0..2 {
        net.run(index, "CONFIG SET appendonly yes");
    }
    net.pass_s(2);
    net.check(0, "WAITAOF 0 0 0", "[:0, :0]");
    net.are_snapshots_held = false;
    net.pass_s(3);
    net.check(0, "WAITAOF 0 0 0", "[:1, :1]");
    net.run(1, "CONFIG SET appendonly no");
    net.pass_s(2);
    net.check(0, "WAITAOF 0 0 0", "[:1, :0]");
}

#[test]
fn a_transaction_gets_no_confirmation_for_its_own_writes() {
    let mut net = pair(1);
    for line in ["MULTI", "WAIT 1 0", "SET n 2", "WAIT 1 0", "WAITAOF 1 1 0"] {
        net.run(0, line);
    }
    net.check(0, "EXEC", "[:1, +OK, :0, [:0, :0]]");
}

#[test]
fn a_write_that_a_change_of_roles_has_undone_is_not_confirmed() {
    let mut net = pair(1);
    net.run(1, "REPLICAOF NO ONE");
    net.run(0, "SET lost 1");
    net.run(1, "SET kept 12345678901234567890");
    net.follow(0, 1);
    net.run(0, "REPLICAOF NO ONE");
    net.follow(1, 0);
    net.check(0, "WAIT 1 0", ":0");
    net.check(0, "WAITAOF 1 1 0", "[:0, :0]");
    net.run(0, "SET next 1");
    net.pass_s(2);
    net.check(0, "WAITAOF 1 1 0", "[:1, :1]");
}

#[test]
fn timeouts_do_not_overflow() {
    for command in ["WAIT 0", "WAITAOF 0 0", "CLIENT PAUSE"] {
        Fixture::with_configuration(&[])
            .check(&format!("{command} {}", i64::MAX), "-ERR timeout is out of range");
    }
}

/// A cluster compares this offset with those of the replicas.
/// It must cover each write that has reached the disk completely.
#[test]
fn a_lost_end_of_the_file_keeps_the_offset_that_was_reached() {
    let mut net = pair(1);
    let mut write = |lines: &[&str]| {
        lines.iter().for_each(|line| drop(net.run(0, line)));
        place_in_file(&mut net, 0);
        (net.node(0).node.base.stream().offset(), open_file(net.node(0)).len())
    };
    // Each request of WAIT is in the stream, but not in the file. So the position ends before the next write.
    write(&["INCR n", "WAIT 1 0"]);
    let (stored, stored_bytes) = write(&["INCR n"]);
    let (lost, _) = write(&["WAIT 1 0", "MULTI", "INCR n", "INCR n", "EXEC"]);
    let files = net.node(0).host.aof.files.clone();
    let name = net.node(0).host.aof.open.clone().unwrap();
    let exec_end = files[&name].windows(6).rposition(|bytes| bytes == b"EXEC\r\n").unwrap() + 6;
    for length in stored_bytes..files[&name].len() {
        net.node(0).host.aof.files = files.clone();
        net.node(0).host.aof.files.get_mut(&name).unwrap().truncate(length);
        // The second start finds the truncated file.
        for _ in 0..2 {
            net.restart_with_aof(0, &[], false);
            let offset = net.node(0).node.base.stream().offset();
            let expected = if length < exec_end { stored..stored + 1 } else { stored + 1..lost + 1 };
            assert!(expected.contains(&offset), "{length} bytes: {offset} is not in {expected:?}");
        }
    }
}
