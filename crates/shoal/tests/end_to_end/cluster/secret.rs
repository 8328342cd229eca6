//! `cluster-secret` on the links between nodes.

use super::forwarding::Nodes;
use crate::support::certificates::ask;
use crate::support::cluster::key_of;
use crate::support::driver::Driver;
use crate::support::{Certificates, Cluster, Kind, LATER, Server, Setup, wait_for};
use shoal_protocol::slot::key_slot;
use std::io::{Read, Write};
use std::net::TcpStream;

const OLD: &str = "a-secret-of-20-bytes";
const NEW: &str = "another-secret-of-26-bytes";
const REQUIRED: &str = "cluster-secret a-secret-of-20-bytes\ncluster-secret-required yes";

fn answers_plain_ping(node: &Server) -> bool {
    let mut ping = [&b"RCmb\0\0\x08\xd0\0\x01"[..], &[0; 30], &[b'a'; 40]].concat();
    ping.resize(2256, 0);
    let mut link = TcpStream::connect((node.host(), node.bus_port())).unwrap();
    link.set_read_timeout(Some(LATER)).unwrap();
    link.write_all(&ping).and_then(|()| link.read_exact(&mut [0; 4])).is_ok()
}

/// The id of the connection on which a replica has proved the secret.
fn replica_link(primary: &Server) -> Option<String> {
    let list = primary.call(&["CLIENT", "LIST", "TYPE", "replica"]);
    list.split(' ').next().filter(|_| list.contains("user=(node)")).map(str::to_owned)
}

#[test]
fn a_second_line_in_the_secret_is_named() {
    let node = Setup::shoal().environment("SHOAL_CLUSTER_SECRET", &format!("{OLD}\n# of staging\n")).start();
    node.wait_for_log("SHOAL_CLUSTER_SECRET has a second line");
}

#[test]
fn no_link_needs_a_password() {
    let setup = Cluster::setup(Kind::Shoal)
        .conf(REQUIRED)
        .conf("requirepass word\nprimaryauth outdated")
        .password("word");
    let nodes = Nodes::of(vec![setup; 6], None);
    let servers = &nodes.cluster.nodes;
    assert!(!answers_plain_ping(&servers[0]));
    let key = key_of(1, 3, 0);
    let value = "x".repeat(2_000_000);
    let mut client = nodes.connect(0);
    assert_eq!(client.text(&["AUTH", "word"]), "OK");
    assert_eq!(
        servers[2].call(&["CONFIG", "SET", "proto-max-bulk-len", "1mb", "client-query-buffer-limit", "1mb"]),
        "OK"
    );
    assert_eq!(client.text(&["SET", &key, &value]), "OK");
    nodes.move_slot(&key, 1, 2);
    let slot = key_slot(key.as_bytes()).to_string();
    assert_eq!(servers[0].call(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &nodes.cluster.id(2)]), "OK");
    assert_eq!(servers[2].call(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &nodes.cluster.id(0)]), "OK");
    assert_eq!(
        servers[2].call(&["MIGRATE", servers[0].host(), &servers[0].port().to_string(), &key, "0", "20000"]),
        "OK"
    );
    assert!(client.text(&["GET", &key]) == value);
    wait_for("the replica has the key", LATER, || servers[3].call(&["DBSIZE"]) == "1");
}

#[test]
fn a_running_cluster_gets_and_replaces_its_secret() {
    let nodes = Nodes::start(6, "cluster-node-timeout 15000");
    let servers = &nodes.cluster.nodes;
    let key = key_of(1, 3, 0);
    let mut client = nodes.connect(0);
    let mut set_all = |words: &[&str]| {
        for server in servers {
            assert_eq!(server.call(&[&["CONFIG", "SET"], words].concat()), "OK");
            assert_eq!(client.text(&["SET", &key, "1"]), "OK");
        }
    };
    set_all(&["cluster-secret", OLD]);
    wait_for("the bus closes", LATER, || !servers.iter().any(answers_plain_ping));
    set_all(&["cluster-secret-required", "no"]);
    assert!(answers_plain_ping(&servers[0]));
    set_all(&["cluster-secret-required", "yes"]);
    assert!(!answers_plain_ping(&servers[0]));
    let first = wait_for("the replica uses the secret", LATER, || replica_link(&servers[1]));
    set_all(&["cluster-secret", NEW, "cluster-secret-previous", OLD]);
    set_all(&["cluster-secret-previous", ""]);
    wait_for("the replica uses the new secret", LATER, || {
        replica_link(&servers[1]).is_some_and(|link| link != first)
    });
    nodes.cluster.wait_until_ready();
    assert_eq!(client.text(&["GET", &key]), "1");
    assert_eq!(servers[1].info("stats", "sync_full").as_deref(), Some("1"));
}

#[test]
fn the_bus_is_open_only_while_a_known_node_lacks_the_secret() {
    let own = Cluster::setup(Kind::Shoal).conf(&format!("cluster-secret {OLD}"));
    let cluster = Cluster::start(vec![own.clone(), own, Cluster::setup(Kind::Shoal)]);
    let (first, last) = (&cluster.nodes[0], &cluster.nodes[2]);
    assert!(!answers_plain_ping(first));
    cluster.meet();
    assert!(answers_plain_ping(first));
    assert_eq!(last.call(&["CONFIG", "SET", "cluster-secret", OLD]), "OK");
    wait_for("the bus closes", LATER, || !cluster.nodes.iter().any(answers_plain_ping));
    // A program that takes the place of this node would look the same.
    assert_eq!(last.call(&["CONFIG", "SET", "cluster-secret", ""]), "OK");
    let id = cluster.id(2);
    wait_for("the node is suspected", LATER, || {
        cluster.table(0).iter().any(|line| line.id == id && (line.has("fail?") || line.has("fail")))
    });
    assert!(!answers_plain_ping(first));
}

#[test]
fn the_manager_invites_nodes_without_the_secret_and_passes_it_on() {
    let own = Cluster::setup(Kind::Shoal).conf(&format!("cluster-secret {OLD}"));
    let plain = Cluster::setup(Kind::Shoal);
    let cluster = Cluster::start(vec![own.clone(), own, plain.clone(), plain]);
    let addresses: Vec<String> = cluster.nodes.iter().map(Server::address).collect();
    let rule = |index: usize| cluster.nodes[index].info("cluster", "cluster_secret_required");
    let created =
        Driver::OURS.manage("create", &[&addresses[0], &addresses[1], &addresses[2], "--cluster-yes"]);
    assert_eq!(created.matches("has no cluster-secret").count(), 1, "{created}");
    assert_eq!((rule(0).as_deref(), rule(2)), (Some("auto"), None));
    let added = Driver::OURS.manage("add-node", &[&addresses[3], &addresses[0]]);
    assert!(added.contains("the cluster-secret of the cluster"), "{added}");
    assert!(cluster.nodes[3].call(&["CONFIG", "GET", "cluster-secret"]).contains(OLD));
}

#[test]
fn a_replica_with_a_removed_secret_is_disconnected() {
    let primary = Setup::shoal()
        .conf(REQUIRED)
        .conf("requirepass word\nrepl-diskless-sync-delay 0")
        .password("word")
        .start();
    let replica = Server::shoal(&format!(
        "{REQUIRED}\nprimaryauth word\nreplicaof {} {}",
        primary.host(),
        primary.port()
    ));
    replica.wait_until_it_follows(&primary);
    assert_eq!(primary.call(&["CONFIG", "SET", "cluster-secret", NEW]), "OK");
    replica.wait_for_log("lacks the cluster-secret");
    assert_eq!(primary.info("replication", "connected_slaves").as_deref(), Some("0"));
}

#[test]
fn the_secret_works_inside_tls() {
    let own = Certificates::new("test");
    let setup =
        Cluster::setup(Kind::Shoal).tls(&own).conf("tls-cluster yes\ncluster-port {bus-port}").conf(REQUIRED);
    let cluster = Cluster::start(vec![setup.conf("tls-replication yes"); 2]);
    cluster.join(1);
    assert!(replica_link(&cluster.nodes[0]).is_some());
    assert_eq!(ask(&mut own.connect(cluster.nodes[0].tls_port()), "INCR a"), ":1\r\n");
    assert_eq!(cluster.nodes[0].call(&["SET", "b", &"x".repeat(3_000_000)]), "OK");
    wait_for("the replica has the keys", LATER, || cluster.nodes[1].call(&["DBSIZE"]) == "2");
}

fn joins_without_the_secret(kind: Kind) {
    let own = Cluster::setup(Kind::Shoal).conf(&format!("cluster-secret {OLD}"));
    let nodes = Nodes::of(vec![own; 2], Some(Cluster::setup(kind)));
    assert_eq!(nodes.connect(0).text(&["INCR", &key_of(2, 3, 0)]), "1");
}

#[test]
fn a_secret_that_is_not_required_admits_other_nodes() {
    joins_without_the_secret(Kind::Shoal);
}

#[test]
#[ignore = "needs redis-server"]
fn a_secret_that_is_not_required_admits_redis() {
    joins_without_the_secret(Kind::Redis);
}
