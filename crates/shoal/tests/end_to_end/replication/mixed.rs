//! Full and partial synchronisation between all kinds of servers, and related features.

use super::{follow, setup, wait_until_equal};
use crate::support::data::{change_collections, fill_collections};
use crate::support::{Kind, LATER, SOON, Server, wait_for};

for_each_pair! {
    full_synchronisation_of_all_kinds,
    partial_synchronisation_after_a_cut_link,
    a_small_backlog_forces_a_full_synchronisation,
    passwords_between_servers,
    wait_counts_acknowledgements,
    writes_during_the_synchronisation_arrive,
    replicas_keep_an_append_only_file,
}

fn count(server: &Server, name: &str) -> u64 {
    server.info("stats", name).unwrap().parse().unwrap()
}

fn full_synchronisation_of_all_kinds(first: Kind, second: Kind) {
    for (diskless, load) in [("yes", "disabled"), ("no", "disabled"), ("yes", "swapdb")] {
        let primary = setup(first).conf(&format!("repl-diskless-sync {diskless}")).start();
        let replica = setup(second).conf(&format!("repl-diskless-load {load}")).start();
        fill(&primary);
        assert_eq!(replica.call(&["SET", "mine", "vanishes"]), "OK");
        follow(&replica, &primary);
        wait_until_equal(&primary, &replica);
        assert_eq!(replica.call(&["EXISTS", "mine"]), "0");
        change(&primary);
        wait_until_equal(&primary, &replica);
        assert_eq!(count(&primary, "sync_full"), 1, "{first:?} {second:?} {diskless} {load}");
        assert!(replica.call(&["SET", "a", "b"]).starts_with("READONLY "), "{second:?}");
    }
}

/// The test cuts the link from each side. The replica continues at the same offset.
fn partial_synchronisation_after_a_cut_link(first: Kind, second: Kind) {
    let (primary, replica) = (setup(first).start(), setup(second).start());
    fill(&primary);
    follow(&replica, &primary);
    wait_until_equal(&primary, &replica);
    for (cutter, kind, round) in [(&primary, "REPLICA", 1), (&replica, "MASTER", 2)] {
        assert_eq!(cutter.call(&["CLIENT", "KILL", "TYPE", kind]), "1", "{first:?} {second:?}");
        change(&primary);
        wait_for("a partial resync", SOON, || count(&primary, "sync_partial_ok") == round);
        wait_until_equal(&primary, &replica);
    }
    assert_eq!(count(&primary, "sync_full"), 1, "{first:?} {second:?}");
}

/// The backlog no longer contains the missing data. So the replica needs a full synchronisation.
fn a_small_backlog_forces_a_full_synchronisation(first: Kind, second: Kind) {
    let primary = setup(first).conf("repl-backlog-size 16kb").start();
    let mut replica = setup(second).conf(&format!("replicaof 127.0.0.1 {}", primary.port())).start();
    wait_until_equal(&primary, &replica);
    replica.kill();
    for index in 0..50 {
        primary.call(&["SET", &format!("big{index}"), &"x".repeat(10_000)]);
    }
    replica.start();
    wait_until_equal(&primary, &replica);
    assert_eq!(count(&primary, "sync_full"), 2, "{first:?} {second:?}");
}

cases!(chains_of_replicas {
    #[ignore = "needs Redis"]
    with_redis_7_2([Kind::Redis72, Kind::Shoal, Kind::Redis72]),
    shoal([Kind::Shoal; 3]),
    #[ignore = "needs Redis"]
    between_redis([Kind::Redis, Kind::Shoal, Kind::Redis]),
    #[ignore = "needs Redis"]
    around_redis([Kind::Shoal, Kind::Redis, Kind::Shoal]),
});

/// A replica of a replica gets the same stream, for each kind of server in the middle.
fn chains_of_replicas(kinds: [Kind; 3]) {
    let [first, middle, last] = kinds.map(|kind| setup(kind).start());
    fill(&first);
    follow(&middle, &first);
    wait_until_equal(&first, &middle);
    follow(&last, &middle);
    wait_until_equal(&first, &last);
    change(&first);
    wait_until_equal(&first, &middle);
    wait_until_equal(&first, &last);
    // The server in the middle loses its primary and continues later. The link of the last replica stays open.
    assert_eq!(middle.call(&["CLIENT", "KILL", "TYPE", "MASTER"]), "1", "{kinds:?}");
    change(&first);
    wait_until_equal(&first, &middle);
    wait_until_equal(&first, &last);
    assert_eq!(count(&middle, "sync_full"), 1, "{kinds:?}");
}

cases!(a_promoted_replica_is_followed_without_a_full_synchronisation {
    shoal([Kind::Shoal; 3]),
    #[ignore = "needs Redis"]
    between_redis([Kind::Redis, Kind::Shoal, Kind::Redis]),
    #[ignore = "needs Redis"]
    around_redis([Kind::Shoal, Kind::Redis, Kind::Shoal]),
});

/// After the promotion of a replica, the other replica and the old primary follow it without a full synchronisation.
fn a_promoted_replica_is_followed_without_a_full_synchronisation(kinds: [Kind; 3]) {
    let quiet = |kind| setup(kind).conf("repl-ping-replica-period 3600").start();
    let [old, new, sibling] = kinds.map(quiet);
    fill(&old);
    follow(&new, &old);
    follow(&sibling, &old);
    wait_until_equal(&old, &new);
    wait_until_equal(&old, &sibling);
    assert_eq!(new.call(&["REPLICAOF", "NO", "ONE"]), "OK");
    follow(&sibling, &new);
    wait_until_equal(&new, &sibling);
    follow(&old, &new);
    wait_until_equal(&new, &old);
    change(&new);
    wait_until_equal(&new, &sibling);
    wait_until_equal(&new, &old);
    assert_eq!(count(&new, "sync_full"), 0, "{kinds:?}");
    assert_eq!(count(&new, "sync_partial_ok"), 2, "{kinds:?}");
}

fn passwords_between_servers(first: Kind, second: Kind) {
    let primary = setup(first).password("secret").start();
    let replica = setup(second).conf("masterauth wrong").start();
    fill(&primary);
    follow(&replica, &primary);
    replica.wait_for_log("Unable to AUTH to MASTER");
    assert_eq!(replica.info("replication", "master_link_status").as_deref(), Some("down"));
    assert_eq!(replica.call(&["CONFIG", "SET", "masterauth", "secret"]), "OK");
    wait_until_equal(&primary, &replica);
}

fn wait_counts_acknowledgements(first: Kind, second: Kind) {
    let (primary, replica) = (setup(first).start(), setup(second).start());
    let mut client = primary.connect();
    assert_eq!(client.text(&["SET", "a", "0"]), "OK");
    assert_eq!(client.text(&["WAIT", "1", "100"]), "0", "no replica is connected");
    follow(&replica, &primary);
    wait_until_equal(&primary, &replica);
    assert_eq!(client.text(&["SET", "a", "1"]), "OK");
    assert_eq!(client.text(&["WAIT", "1", "10000"]), "1", "{first:?} {second:?}");
    assert_eq!(replica.call(&["GET", "a"]), "1");
    replica.signal("STOP");
    assert_eq!(client.text(&["SET", "a", "2"]), "OK");
    assert_eq!(client.text(&["WAIT", "1", "300"]), "0");
    replica.signal("CONT");
    assert_eq!(client.text(&["WAIT", "1", "20000"]), "1");
    let refused = replica.call(&["WAIT", "1", "1"]);
    assert!(refused.starts_with("ERR WAIT cannot be used with replica instances"), "{refused}");
}

/// An old replica sends SYNC. It gets the snapshot with its length, and then the stream.
#[test]
fn old_replicas_use_sync() {
    let primary = setup(Kind::Shoal).conf("repl-diskless-sync no").start();
    fill(&primary);
    let mut replica = primary.connect();
    replica.send_raw(b"SYNC\r\n");
    let mut bytes = Vec::new();
    wait_for("the snapshot", LATER, || {
        bytes.extend(replica.read_raw(1));
        snapshot_end(&bytes).is_some_and(|end| bytes.len() >= end)
    });
    let end = snapshot_end(&bytes).unwrap();
    assert!(bytes[..end].windows(9).any(|window| window == b"REDIS0010"), "the snapshot");
    assert_eq!(bytes[end - 9], 0xff, "it ends where its length says: end mark and checksum");
    assert_eq!(primary.call(&["SET", "streamed", "yes"]), "OK");
    wait_for("the stream", LATER, || {
        bytes.extend(replica.read_raw(1));
        String::from_utf8_lossy(&bytes[end..]).contains("$8\r\nstreamed\r\n$3\r\nyes\r\n")
    });
}

/// Returns the end of a snapshot that begins with its length.
fn snapshot_end(bytes: &[u8]) -> Option<usize> {
    let start = bytes.iter().position(|byte| *byte == b'$')?;
    let line = bytes[start..].iter().position(|byte| *byte == b'\n')? + start;
    let length: usize = String::from_utf8_lossy(&bytes[start + 1..line]).trim().parse().ok()?;
    Some(line + 1 + length)
}

/// Writes during the transfer of the snapshot also arrive, in order and exactly once.
fn writes_during_the_synchronisation_arrive(first: Kind, second: Kind) {
    let (primary, replica) = (setup(first).start(), setup(second).start());
    assert_eq!(primary.call(&["DEBUG", "POPULATE", "20000", "key", "200"]), "OK");
    follow(&replica, &primary);
    let mut client = primary.connect();
    for index in 0..2000 {
        client.text(&["SET", &format!("key:{}", index * 7), &"new ".repeat(index % 50)]);
        client.text(&["INCR", "counter"]);
    }
    wait_until_equal(&primary, &replica);
    assert_eq!(replica.call(&["GET", "counter"]), "2000", "{first:?} {second:?}");
    assert_eq!(count(&primary, "sync_full"), 1, "{first:?} {second:?}");
}

/// The append-only file of a replica contains the stream of its primary. It restarts with each full synchronisation.
fn replicas_keep_an_append_only_file(first: Kind, second: Kind) {
    let primary = setup(first).start();
    let mut replica = setup(second).conf("appendonly yes\nauto-aof-rewrite-percentage 0").start();
    assert_eq!(replica.call(&["SET", "mine", "vanishes"]), "OK");
    fill(&primary);
    follow(&replica, &primary);
    wait_until_equal(&primary, &replica);
    for name in ["aof_rewrite_in_progress", "aof_rewrite_scheduled"] {
        replica.wait_for_info("persistence", name, "0");
    }
    let size = |replica: &Server| -> u64 {
        replica.info("persistence", "aof_current_size").unwrap().parse().unwrap()
    };
    let before = size(&replica);
    change(&primary);
    wait_until_equal(&primary, &replica);
    assert!(size(&replica) > before, "{second:?} writes what {first:?} sends");
    let digest = primary.call(&["DEBUG", "DIGEST"]);
    replica.kill();
    replica.start();
    assert_eq!(replica.call(&["DEBUG", "DIGEST"]), digest, "{first:?} {second:?}");
}

/// Writes strings of all encodings, with and without expiry, in several databases, and collections of every type.
fn fill(server: &Server) {
    let mut connection = server.connect();
    for database in ["0", "5", "15"] {
        assert_eq!(connection.text(&["SELECT", database]), "OK");
        assert_eq!(connection.text(&["DEBUG", "POPULATE", "500", &format!("key{database}"), "30"]), "OK");
        for words in [
            &["SET", "integer", "-12345678901"][..],
            &["SET", "short", "a\r\nb\0c"],
            &["SET", "repetitive", &"abcabc ".repeat(2000)],
            &["SET", "lasting", "x", "EX", "100000"],
            &["APPEND", "raw", "grown"],
            &["INCRBYFLOAT", "float", "3.25"],
        ] {
            let reply = connection.text(words);
            assert!(!reply.starts_with("ERR"), "{words:?}: {reply}");
        }
    }
    assert_eq!(connection.text(&["SELECT", "11"]), "OK");
    fill_collections(&mut connection);
}

/// Makes changes of all kinds, which the stream of commands contains.
fn change(server: &Server) {
    let mut connection = server.connect();
    assert_eq!(connection.text(&["SELECT", "11"]), "OK");
    change_collections(&mut connection);
    for words in [
        &["SELECT", "5"][..],
        &["SET", "fresh", "1", "PX", "500000"],
        &["INCRBY", "fresh", "10"],
        &["GETEX", "lasting", "PERSIST"],
        &["GETDEL", "raw"],
        &["RENAME", "short", "renamed"],
        &["SETRANGE", "repetitive", "10", "XYZ"],
        &["MULTI"],
        &["SET", "one", "1"],
        &["SELECT", "0"],
        &["INCRBYFLOAT", "float", "0.5"],
        &["EXEC"],
        &["COPY", "integer", "copied", "DB", "7"],
        &["MOVE", "float", "9"],
        &["SWAPDB", "5", "15"],
        &["EXPIRE", "integer", "5000"],
        &["SET", "gone", "x", "PX", "1"],
    ] {
        let reply = connection.text(words);
        assert!(!reply.starts_with("ERR"), "{words:?}: {reply}");
    }
    wait_for("expiry", LATER, || connection.text(&["EXISTS", "gone"]) == "0");
}
