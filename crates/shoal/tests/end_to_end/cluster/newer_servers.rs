//! Clusters of Shoal with Redis 7.2, Redis 8 and Valkey 9.

use std::time::Duration;

use crate::support::cluster::key_of;
use crate::support::{Cluster, Kind, LATER, Server, Setup, always, wait_for};

const NEWER: [Kind; 2] = [Kind::Redis8, Kind::Valkey];

/// Nodes of both kinds form a cluster. All links last, and the log of Shoal has no complaint. A replica of the other kind takes
/// over in both directions.
#[test]
#[ignore = "needs Redis and Valkey"]
fn a_cluster_with_newer_servers() {
    for newer in Kind::OF_CONDA {
        let kinds = [newer, Kind::Shoal, newer, Kind::Shoal, newer, Kind::Shoal];
        let mut cluster = Cluster::start(kinds.into_iter().map(Cluster::setup).collect());
        cluster.join(3);
        always(Duration::from_secs(5), "all links last", || {
            (0..6).all(|index| {
                let lines = cluster.table(index);
                lines.len() == 6 && lines.iter().all(|line| line.link == "connected" && !line.has("fail?"))
            })
        });
        for (primary, replica) in [(0, 3), (1, 4)] {
            let key = key_of(primary, 3, 0);
            assert_eq!(cluster.nodes[primary].call(&["SET", &key, "kept"]), "OK", "{newer:?}");
            assert_eq!(cluster.nodes[primary].call(&["WAIT", "1", "10000"]), "1", "{newer:?}");
            cluster.nodes[primary].kill();
            cluster.wait_for_promotion(replica);
            cluster.wait_until_ok();
            assert_eq!(cluster.nodes[replica].call(&["GET", &key]), "kept", "{newer:?}");
            cluster.nodes[primary].start();
            cluster.wait_until_settled();
        }
        for node in cluster.nodes.iter().filter(|node| node.kind() == Kind::Shoal) {
            let log = node.log();
            assert!(!log.contains("Bad message") && !log.contains("Ignoring"), "{newer:?}: {log}");
        }
    }
}

/// Each program continues with the nodes.conf of the other, also if it contains addresses for clients.
#[test]
#[ignore = "needs Redis and Valkey"]
fn nodes_conf_is_exchanged_with_newer_servers() {
    let addresses = "cluster-announce-client-ipv4 192.0.2.7\ncluster-announce-client-ipv6 2001:db8::7";
    for newer in NEWER {
        let lines = "cluster-enabled yes\ncluster-announce-human-nodename blue";
        let is_valkey = newer == Kind::Valkey;
        let own = if is_valkey { format!("availability-zone zone-1\n{addresses}") } else { String::new() };
        let mut shoal = Setup::shoal().conf(lines).conf(addresses).start();
        assert_eq!(shoal.call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]), "OK");
        let id = shoal.call(&["CLUSTER", "MYID"]);
        shoal.stop();
        let mut other = Setup::new(newer).conf(lines).conf(&own).prepare();
        move_nodes_conf(&shoal, &other);
        other.start();
        assert_has_all_slots(&other, &id);
        other.stop();
        move_nodes_conf(&other, &shoal);
        shoal.start();
        assert_has_all_slots(&shoal, &id);
    }
}

fn move_nodes_conf(from: &Server, to: &Server) {
    std::fs::rename(from.path("nodes.conf"), to.path("nodes.conf")).unwrap();
}

fn assert_has_all_slots(node: &Server, id: &str) {
    assert_eq!(node.call(&["CLUSTER", "MYID"]), id);
    wait_for("all slots are served", LATER, || node.call(&["SET", "key", "value"]) == "OK");
}

/// An operator gives a slot to another node with DELSLOTS and ADDSLOTS. Its config epoch is smaller, but all nodes follow.
///
/// A node that has not yet heard that the old owner gave up the slot takes it away from the new one, because of the epochs. The
/// protocol asks for that, and the operator has to repeat the commands.
#[test]
#[ignore = "needs Redis and Valkey"]
fn a_slot_given_by_hand() {
    for kinds in
        [[Kind::Redis, Kind::Redis, Kind::Shoal], [Kind::Shoal, Kind::Shoal, Kind::Redis], [Kind::Shoal; 3]]
    {
        let cluster = Cluster::start(kinds.into_iter().map(Cluster::setup).collect());
        cluster.join(3);
        let new_owner_at = |observer: usize| {
            let line = cluster.line(observer, 0);
            line.is_some_and(|line| line.slots.iter().any(|slots| slots == "6000"))
        };
        // Node 1 has the greater epoch.
        assert_eq!(cluster.nodes[1].call(&["CLUSTER", "DELSLOTS", "6000"]), "OK", "{kinds:?}");
        wait_for("all nodes know the new owner", LATER, || {
            if !new_owner_at(0) {
                for command in ["DELSLOTS", "ADDSLOTS"] {
                    assert_eq!(cluster.nodes[0].call(&["CLUSTER", command, "6000"]), "OK", "{kinds:?}");
                }
            }
            (0..3).all(new_owner_at)
        });
        cluster.wait_until_settled();
    }
}
