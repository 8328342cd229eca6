//! Directives that change the replies of a primary or a replica.

use super::{QUIET, follow, setup, wait_until_equal};

use crate::support::{Kind, LATER, SOON, Server, Setup, always, signal, wait_for};
use std::time::Duration;

for_each_pair! {
    writes_need_enough_replicas,
    only_the_primary_deletes_expired_keys,
    role_on_both_sides,
}

for_each_kind! {
    a_client_can_follow_the_stream_without_the_data,
}

fn writes_need_enough_replicas(first: Kind, second: Kind) {
    let primary = setup(first).conf("min-replicas-to-write 1\nmin-replicas-max-lag 2").start();
    let refused = "NOREPLICAS Not enough good replicas to write.";
    assert_eq!(primary.call(&["SET", "a", "b"]), refused);
    assert_eq!(primary.call(&["GET", "a"]), "");
    let replica = setup(second).start();
    follow(&replica, &primary);
    wait_for("enough replicas", SOON, || primary.call(&["SET", "a", "b"]) == "OK");
    assert_eq!(primary.info("replication", "min_slaves_good_slaves").as_deref(), Some("1"));
    replica.signal("STOP");
    wait_for("lag", SOON, || primary.call(&["SET", "a", "c"]) == refused);
    // The longer maximum lag takes effect immediately.
    assert_eq!(primary.call(&["CONFIG", "SET", "min-replicas-max-lag", "100"]), "OK");
    assert_eq!(primary.call(&["SET", "a", "d"]), "OK", "{first:?}");
    replica.signal("CONT");
    wait_until_equal(&primary, &replica);
}

/// `redis-cli --replica` asks for a snapshot without data, and shows the commands that follow it.
fn a_client_can_follow_the_stream_without_the_data(kind: Kind) {
    let primary = setup(kind).conf("repl-diskless-sync-delay 0").start();
    assert_eq!(primary.call(&["SET", "first", "1"]), "OK");
    let mut follower = primary.connect();
    assert_eq!(follower.text(&["REPLCONF", "capa", "eof", "rdb-filter-only", ""]), "OK");
    follower.send(&["SYNC"]);
    primary.wait_for_info("replication", "connected_slaves", "1");
    wait_for("the replica is online", SOON, || {
        primary.call(&["INFO", "replication"]).contains("state=online")
    });
    assert_eq!(primary.call(&["SET", "second", "2"]), "OK");
    // Redis sends the stream only after the first acknowledgement.
    follower.send(&["REPLCONF", "ACK", "0"]);
    let mut received = Vec::new();
    wait_for("the stream", SOON, || {
        received.extend(follower.read_raw(1));
        received.windows(6).any(|part| part == b"second")
    });
    assert!(!received.windows(5).any(|part| part == b"first"), "{kind:?}");
}

/// A replica that does not read stops the transfer. The end of the process that writes the snapshot is still noticed.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_killed_snapshot_process_ends_the_transfer() {
    let primary = setup(Kind::Shoal).conf("snapshot-method fork\nrdbcompression no").start();
    assert_eq!(primary.call(&["DEBUG", "POPULATE", "4000", "key", "20000"]), "OK");
    let mut replica = primary.connect();
    assert_eq!(replica.text(&["REPLCONF", "capa", "eof"]), "OK");
    replica.send(&["SYNC"]);
    let started = "Background RDB transfer started by pid ";
    primary.wait_for_log(started);
    let log = primary.log();
    let process = log.split(started).nth(1).and_then(|rest| rest.lines().next()).unwrap().parse().unwrap();
    always(Duration::from_millis(500), "a waiting transfer", || {
        primary.info("persistence", "rdb_bgsave_in_progress").as_deref() == Some("1")
    });
    signal(process, "KILL");
    primary.wait_for_info("persistence", "rdb_bgsave_in_progress", "0");
    primary.wait_for_info("replication", "connected_slaves", "0");
}

#[test]
fn stale_data_is_served_or_refused() {
    let mut primary = setup(Kind::Shoal).start();
    let replica = setup(Kind::Shoal).start();
    assert_eq!(primary.call(&["SET", "a", "b"]), "OK");
    follow(&replica, &primary);
    wait_until_equal(&primary, &replica);
    primary.kill();
    replica.wait_for_info("replication", "master_link_status", "down");
    assert_eq!(replica.call(&["GET", "a"]), "b");
    assert_eq!(replica.call(&["CONFIG", "SET", "replica-serve-stale-data", "no"]), "OK");
    let refused = "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";
    assert_eq!(replica.call(&["GET", "a"]), refused);
    assert_eq!(replica.cli(&["get", "a"]), refused);
    assert!(replica.call(&["INFO", "replication"]).contains("role:slave"));
    primary.start();
    replica.wait_for_info("replication", "master_link_status", "up");
}

/// A writable replica keeps its own keys until the primary changes them, and expires them itself.
#[test]
fn writable_replicas() {
    let (primary, replica) = (setup(Kind::Shoal).start(), setup(Kind::Shoal).start());
    follow(&replica, &primary);
    wait_until_equal(&primary, &replica);
    let refused = replica.call(&["SET", "own", "1"]);
    assert_eq!(refused, "READONLY You can't write against a read only replica.");
    assert_eq!(replica.call(&["CONFIG", "SET", "replica-read-only", "no"]), "OK");
    assert_eq!(replica.call(&["SET", "own", "1", "PX", "200"]), "OK");
    assert_eq!(replica.call(&["SET", "kept", "1"]), "OK");
    wait_for("expiry of the replica's own key", LATER, || replica.call(&["DBSIZE"]) == "1");
    assert_eq!(primary.call(&["SET", "kept", "theirs"]), "OK");
    wait_for("the primary's word", SOON, || replica.call(&["GET", "kept"]) == "theirs");
    assert_eq!(primary.call(&["EXISTS", "own"]), "0");
}

/// Clients of a replica do not see expired keys, but only the primary deletes them.
fn only_the_primary_deletes_expired_keys(first: Kind, second: Kind) {
    let (primary, replica) = (setup(first).start(), setup(second).start());
    follow(&replica, &primary);
    wait_until_equal(&primary, &replica);
    assert_eq!(primary.call(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]), "OK");
    assert_eq!(primary.call(&["SET", "a", "b", "PX", "50"]), "OK");
    wait_for("arrival", SOON, || replica.call(&["DBSIZE"]) == "1");
    wait_for("expiry", SOON, || replica.call(&["GET", "a"]).is_empty());
    always(QUIET, "the replica keeps it", || replica.call(&["DBSIZE"]) == "1");
    assert_eq!(primary.call(&["GET", "a"]), "");
    wait_for("deletion", SOON, || replica.call(&["DBSIZE"]) == "0");
}

fn role_on_both_sides(first: Kind, second: Kind) {
    let (primary, replica) = (setup(first).start(), setup(second).start());
    follow(&replica, &primary);
    wait_until_equal(&primary, &replica);
    let shown = |server: &Server| server.cli(&["ROLE"]).lines().map(str::to_string).collect::<Vec<String>>();
    wait_for("the replica's offset", SOON, || {
        let lines = shown(&primary);
        lines[0] == "master" && lines.len() == 5 && lines[4] == lines[1]
    });
    assert_eq!(shown(&primary)[2..4], ["127.0.0.1".to_string(), replica.port().to_string()]);
    let lines = shown(&replica);
    let port = primary.port().to_string();
    assert_eq!(lines[..4], ["slave", "127.0.0.1", port.as_str(), "connected"]);
}

/// Hash fields expire on the primary, which informs the replica. The expiries survive a full synchronisation and a restart.
#[test]
fn fields_of_hashes_expire_on_both_sides() {
    let array = |server: &Server, words: &[&str]| format!("{:?}", server.connect().call(words));
    let mut primary = Setup::new(Kind::Shoal).conf("repl-diskless-sync-delay 0").start();
    primary.call(&["HSET", "h", "stays", "1", "goes", "2", "later", "3"]);
    assert_eq!(array(&primary, &["HEXPIRE", "h", "100000", "FIELDS", "1", "later"]), "Array([Integer(1)])");
    let expiry = array(&primary, &["HPEXPIRETIME", "h", "FIELDS", "1", "later"]);
    assert_eq!(primary.call(&["SAVE"]), "OK");
    primary.kill();
    primary.start();
    let replica = Setup::new(Kind::Shoal).start();
    follow(&replica, &primary);
    wait_until_equal(&primary, &replica);
    for server in [&primary, &replica] {
        assert_eq!(array(server, &["HPEXPIRETIME", "h", "FIELDS", "1", "later"]), expiry);
    }
    assert_eq!(array(&primary, &["HPEXPIRE", "h", "300", "FIELDS", "1", "goes"]), "Array([Integer(1)])");
    wait_for("the field goes", SOON, || replica.call(&["HEXISTS", "h", "goes"]) == "0");
    primary.wait_for_info("stats", "expired_subkeys", "1");
    wait_until_equal(&primary, &replica);
    assert_eq!(replica.info("stats", "expired_subkeys").as_deref(), Some("0"));
    assert_eq!(replica.call(&["HLEN", "h"]), "2");
}
