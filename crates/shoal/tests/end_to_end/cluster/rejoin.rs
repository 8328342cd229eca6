//! A killed primary is replaced, and returns as a replica.

use crate::support::cluster::key_of;
use crate::support::{Cluster, LATER, wait_for};

for_each_client! {
    kill_master_failover_rejoin,
}

/// After `kill -9` of a primary, its replica takes over. The old primary follows it after a restart.
fn kill_master_failover_rejoin(client: &[&str]) {
    let mut cluster = Cluster::of_six("");
    let key = key_of(0, 3, 0);
    let mut primary = cluster.nodes[0].connect();
    assert_eq!(primary.text(&["SET", &key, "before"]), "OK");
    assert_eq!(primary.text(&["WAIT", "1", "10000"]), "1");
    let old = cluster.line(1, 0).unwrap();

    cluster.nodes[0].kill();
    cluster.wait_for_promotion(3);
    let new = cluster.line(1, 3).unwrap();
    assert_eq!(new.slots, ["0-5460"]);
    assert!(new.epoch > old.epoch, "{new:?} came after {old:?}");
    let dead = cluster.line(1, 0).unwrap();
    assert!(dead.has("master") && dead.has("fail") && dead.slots.is_empty(), "{dead:?}");
    assert_eq!(dead.link, "disconnected");
    cluster.wait_until_ok();
    assert_eq!(cluster.nodes[1].printed(client, &["-c", "get", &key]).lines().last(), Some("before"));
    assert!(cluster.nodes[1].printed(client, &["-c", "set", &key, "meanwhile"]).ends_with("OK"));

    cluster.nodes[0].start();
    let promoted = cluster.id(3);
    wait_for("the old primary follows the new one", LATER, || {
        (0..6).all(|observer| {
            let line = cluster.line(observer, 0);
            line.is_some_and(|line| line.has("slave") && !line.has("fail") && line.primary == promoted)
        })
    });
    cluster.wait_until_settled();
    let mut replica = cluster.nodes[0].connect();
    assert_eq!(replica.text(&["READONLY"]), "OK");
    wait_for("the write that it missed", LATER, || replica.text(&["GET", &key]) == "meanwhile");

    // The restarted node takes over when the new primary is killed.
    cluster.nodes[3].kill();
    cluster.wait_for_promotion(0);
    cluster.wait_until_ok();
    assert_eq!(cluster.nodes[1].printed(client, &["-c", "get", &key]).lines().last(), Some("meanwhile"));
}
