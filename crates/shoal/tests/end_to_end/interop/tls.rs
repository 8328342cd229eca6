//! Links with TLS between Shoal, Redis and Valkey.

use crate::support::cluster::key_of;
use crate::support::{Certificates, Cluster, Kind, LATER, Setup, wait_for};

#[test]
#[ignore = "needs Redis and Valkey"]
fn replicas_of_both_kinds_follow_over_tls() {
    let own = Certificates::new("test");
    let start = |kind| Setup::new(kind).tls(&own).conf("tls-replication yes").start();
    for (primary, replica) in [
        (Kind::Shoal, Kind::Shoal),
        (Kind::Shoal, Kind::Redis),
        (Kind::Redis, Kind::Shoal),
        (Kind::Shoal, Kind::Valkey),
        (Kind::Valkey, Kind::Shoal),
    ] {
        let (primary, replica) = (start(primary), start(replica));
        let value = "x".repeat(1_000_000);
        assert_eq!(primary.call(&["SET", "early", &value]), "OK");
        let port = primary.tls_port().to_string();
        assert_eq!(replica.call(&["REPLICAOF", "127.0.0.1", &port]), "OK");
        replica.wait_for_info("replication", "master_link_status", "up");
        assert_eq!(primary.call(&["SET", "late", &value]), "OK");
        wait_for("both keys", LATER, || {
            ["early", "late"].iter().all(|key| replica.call(&["GET", key]) == value)
        });
    }
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn nodes_of_both_kinds_form_a_cluster_over_tls() {
    for other in [Kind::Redis, Kind::Valkey] {
        form_a_cluster([Kind::Shoal, other, Kind::Shoal, other, Kind::Shoal, Kind::Shoal]);
    }
}

fn form_a_cluster(kinds: [Kind; 6]) {
    let own = Certificates::new("test");
    let setup = |kind| {
        Cluster::setup(kind).tls(&own).conf("tls-cluster yes\ntls-replication yes\ncluster-port {bus-port}")
    };
    let cluster = Cluster::start(kinds.into_iter().map(setup).collect());
    cluster.join(3);
    for index in 0..3 {
        let key = key_of(index, 3, 1);
        assert_eq!(cluster.nodes[index].call(&["SET", &key, "value"]), "OK");
        let replica = &cluster.nodes[index + 3];
        wait_for("the key on the replica", LATER, || {
            let mut connection = replica.connect();
            connection.text(&["READONLY"]) == "OK" && connection.text(&["GET", &key]) == "value"
        });
    }
}
