//! Primaries that return before any node has missed them.

use std::fs;

use crate::support::Cluster;
use crate::support::cluster::key_of;

/// Writes a key that the replica of the first primary confirms.
fn write(cluster: &Cluster, value: &str) {
    let mut primary = cluster.nodes[0].connect();
    assert_eq!(primary.text(&["SET", &key_of(0, 3, 0), value]), "OK");
    assert_eq!(primary.text(&["WAIT", "1", "10000"]), "1");
}

fn assert_replica_takes_over(cluster: &Cluster) {
    cluster.wait_for_promotion(3);
    cluster.wait_for_state(3, "ok");
    assert_eq!(cluster.nodes[3].call(&["GET", &key_of(0, 3, 0)]), "new");
}

#[test]
fn a_primary_returns_empty_or_with_an_old_snapshot() {
    for has_snapshot in [false, true] {
        let mut cluster = Cluster::of_six("cluster-fast-failure-detection no");
        write(&cluster, "old");
        if has_snapshot {
            assert_eq!(cluster.nodes[0].call(&["SAVE"]), "OK");
        }
        write(&cluster, "new");
        cluster.nodes[0].kill();
        cluster.nodes[0].start();
        assert_replica_takes_over(&cluster);
    }
}

#[test]
fn an_unrelated_node_takes_the_address_of_a_primary() {
    let mut cluster = Cluster::of_six("cluster-fast-failure-detection no");
    write(&cluster, "new");
    let mut unrelated = cluster.nodes.swap_remove(0);
    unrelated.kill();
    fs::remove_file(unrelated.path("nodes.conf")).unwrap();
    let _ = fs::remove_file(unrelated.path("nodes.conf-journal"));
    unrelated.start();
    assert_eq!(unrelated.call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]), "OK");
    cluster.nodes[1].wait_for_log("mismatching sender ID");
    let reply = cluster.nodes[1].call(&["GET", &key_of(0, 3, 0)]);
    assert!(reply.starts_with("CLUSTERDOWN") || reply.ends_with(&cluster.nodes[3].address()), "{reply}");
    assert_replica_takes_over(&cluster);
}
