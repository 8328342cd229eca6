//! Servers at the address of the primary that a replica must not copy.

use super::net::Net;

/// A primary and its replica with the key `k`. Node 2 is an unrelated server.
fn pair(protection: &str) -> Net {
    let mut net = Net::new(3, &[("replica-protect-data", protection)], 1);
    net.follow(1, 0);
    net.check(0, "SET k v", "+OK");
    net
}

fn snapshot(net: &mut Net, index: usize) -> Vec<u8> {
    net.run(index, "BGSAVE");
    net.file(index)
}

fn restart_primary(net: &mut Net, image: &[u8]) {
    net.cut(1);
    net.restart(0, &[], image);
    net.pass_s(10);
}

#[test]
fn a_protected_replica_keeps_its_keys_until_it_is_told() {
    for (source, write, reason) in
        [(2, "PING", "empty"), (2, "SET other v", "other_history"), (0, "PING", "behind")]
    {
        let mut net = pair("yes");
        net.run(source, write);
        let image = snapshot(&mut net, source);
        net.check(0, "SET last v", "+OK");
        restart_primary(&mut net, &image);
        assert_eq!(net.info(1, "master_sync_refused"), reason);
        assert_eq!(net.statistic(0, "sync_full"), "0");
        net.check(1, "EXISTS k last", ":2");
        net.follow(1, 0);
        assert_eq!(net.info(1, "master_link_status"), "up");
        net.check(1, "EXISTS last", ":0");
    }
}

#[test]
fn a_protected_replica_follows_a_primary_that_returns_with_its_data() {
    let mut net = pair("yes");
    let image = snapshot(&mut net, 0);
    restart_primary(&mut net, &image);
    assert_eq!(net.info(1, "master_link_status"), "up");
}

#[test]
fn by_default_a_replica_is_protected_under_sentinels() {
    for (library, keys) in [("shoal-sentinel", ":1"), ("other", ":0")] {
        let mut net = pair("auto");
        net.check(1, &format!("CLIENT SETINFO LIB-NAME {library}"), "+OK");
        let empty = snapshot(&mut net, 2);
        restart_primary(&mut net, &empty);
        net.check(1, "DBSIZE", keys);
    }
}

#[test]
fn the_default_protection_ends_when_the_sentinels_stay_away() {
    let mut net = pair("auto");
    net.check(1, "CLIENT SETINFO LIB-NAME shoal-sentinel", "+OK");
    let empty = snapshot(&mut net, 2);
    restart_primary(&mut net, &empty);
    net.check(1, "CLIENT SETINFO LIB-NAME other", "+OK");
    net.pass_s(170);
    net.check(1, "DBSIZE", ":1");
    net.pass_s(30);
    net.check(1, "DBSIZE", ":0");
}

#[test]
fn the_ids_of_one_dataset_begin_alike() {
    let mut net = pair("no");
    let first = net.info(0, "master_replid");
    for _ in 0..2 {
        let image = snapshot(&mut net, 0);
        restart_primary(&mut net, &image);
    }
    net.check(1, "REPLICAOF NO ONE", "+OK");
    let last = net.info(1, "master_replid");
    assert_eq!(first[..16], last[..16]);
    assert_ne!(first, last);
    let empty = snapshot(&mut net, 2);
    net.restart(0, &[], &empty);
    assert_ne!(first[..16], net.info(0, "master_replid")[..16]);
}

#[test]
fn no_server_follows_itself() {
    let mut net = pair("auto");
    net.follow(0, 0);
    net.check(0, "SET l v", "+OK");
    net.check(1, "DBSIZE", ":2");
    // A replica must not become a second primary.
    net.follow(1, 1);
    assert_eq!(net.info(1, "master_sync_refused"), "myself");
}

#[test]
fn a_sentinel_consents_to_one_history() {
    for (meant, keys) in [(0, ":1"), (2, ":0")] {
        let mut net = pair("auto");
        let id = net.info(meant, "master_replid");
        net.check(1, &format!("CLIENT SETNAME sentinel-01234567-for-{id}"), "+OK");
        net.follow(1, 2);
        net.check(1, "DBSIZE", keys);
    }
}

#[test]
fn a_replica_keeps_files_that_are_newer_than_those_of_its_primary() {
    let mut net = pair("no");
    let old = snapshot(&mut net, 0);
    net.check(0, "SET last v", "+OK");
    let new = snapshot(&mut net, 1);
    let primary = format!("127.0.0.1 {}", net.info(1, "master_port"));
    net.cut(1);
    net.restart(1, &[("replicaof", &primary)], &new);
    restart_primary(&mut net, &old);
    net.check(1, "EXISTS last", ":0");
    assert!(net.node(1).host.has_logged("kept in the file dump.rdb.before-sync"));
}

#[test]
fn a_replica_sets_its_own_keys_aside() {
    let mut net = pair("no");
    net.check(1, "CONFIG SET replica-read-only no", "+OK");
    net.check(1, "SET own v", "+OK");
    net.cut(1);
    net.check(0, "DEBUG CHANGE-REPL-ID", "+OK");
    net.pass_s(10);
    net.check(1, "EXISTS own", ":0");
    assert!(net.node(1).host.has_logged("Clients have written to this replica."));
}

#[test]
fn a_replica_that_catches_up_after_a_failover_has_the_whole_previous_stream() {
    let mut net = Net::new(3, &[], 1);
    net.follow(1, 0);
    net.follow(2, 0);
    net.check(0, "SET a 1", "+OK");
    net.set_reachable(0, false);
    net.cut(2);
    net.check(0, "SET b 1", "+OK");
    net.check(1, "REPLICAOF NO ONE", "+OK");
    net.follow(2, 1);
    assert_eq!(net.statistic(1, "sync_full"), "0");
    let [primary, replica] = [1, 2].map(|index| net.node(index).text("INFO lineage"));
    assert_eq!(replica, primary);
}
