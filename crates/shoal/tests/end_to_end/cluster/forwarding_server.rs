//! The forwarding port describes one server, and keeps its clients apart like one.

use super::forwarding::{Nodes, check, keys};
use crate::support::{LATER, field, wait_for};

const SHARED: &str = "cluster-shared-settings yes\ncluster-secret only-for-this-small-cluster";

#[test]
fn a_replica_describes_one_primary_with_all_keys() {
    let nodes = Nodes::start(6, "cluster-databases 4");
    let [a, b, c] = keys();
    check(
        &mut nodes.connect(0),
        &[
            (&format!("MSET {a} 1 {b} 2 {c} 3"), "OK"),
            (&format!("EXPIRE {b} 1000"), "1"),
            ("SELECT 2", "OK"),
            (&format!("SET {c} 1"), "OK"),
        ],
    );
    for (index, protocol) in [(0, "2"), (4, "3")] {
        let mut client = nodes.connect(index);
        client.call(&["HELLO", protocol]);
        let info = client.text(&["INFO"]);
        assert_eq!(["role", "connected_slaves"].map(|name| field(&info, name).unwrap()), ["master", "0"]);
        assert!(!info.contains("master_host") && info.contains("\r\n\r\n# Keysizes"), "{info}");
        assert!(field(&info, "db0").unwrap().starts_with("keys=3,expires=1,avg_ttl=9"), "{info}");
        assert!(field(&info, "db2").unwrap().starts_with("keys=1,expires=0,avg_ttl=0,"), "{info}");
        check(&mut client, &[("ROLE", "master\n"), ("CLIENT SETNAME redis_exporter", "OK")]);
        let short = field(&client.text(&["INFO", "ALL"]), "db2");
        assert_eq!(short.unwrap(), "keys=1,expires=0,avg_ttl=0,subexpiry=0");
        for (name, value) in [("databases", "4"), ("cluster-enabled", "no")] {
            assert_eq!(nodes.connect(index).text(&["CONFIG", "GET", name]), format!("{name}\n{value}"));
        }
    }
    assert!(nodes.cluster.nodes[4].call(&["ROLE"]).starts_with("slave"));
}

#[test]
fn a_frozen_node_is_named_and_holds_up_no_client() {
    let nodes = Nodes::start(3, "cluster-node-timeout 60000");
    let [a, b, c] = keys();
    let mut client = nodes.connect(0);
    check(&mut client, &[(&format!("MSET {a} 1 {b} 2 {c} 3"), "OK")]);
    nodes.cluster.nodes[2].signal("STOP");
    let info = client.text(&["INFO", "keyspace"]);
    assert!(info.contains("db0:keys=2,") && info.contains("uncounted_shards:1"), "{info}");
    check(
        &mut client,
        &[("PUBLISH news x", "0"), ("CONFIG SET hz 20", "ERR CONFIG SET has changed only some")],
    );
    nodes.cluster.nodes[2].signal("CONT");
    wait_for("the node counts again", LATER, || client.text(&["INFO", "keyspace"]).contains("db0:keys=3,"));
}

#[test]
fn config_set_holds_for_all_nodes_or_is_refused() {
    for (lines, password_reply) in [("", "ERR A new requirepass would lock"), (SHARED, "OK")] {
        let nodes = Nodes::start(6, lines);
        let mut client = nodes.connect(4);
        wait_for("the node has the settings", LATER, || client.text(&["CONFIG", "SET", "hz", "20"]) == "OK");
        check(
            &mut client,
            &[
                ("CONFIG SET maxmemory-policy allkeys-lfu", "OK"),
                ("CONFIG SET maxmemory-policy none", "ERR CONFIG SET failed"),
                ("CONFIG SET nosuch 1", "ERR Unknown option"),
                ("CONFIG SET hz 30 replica-priority 1", "ERR 'replica-priority' belongs to one node"),
            ],
        );
        for node in &nodes.cluster.nodes {
            wait_for("the node has the policy", LATER, || {
                node.call(&["CONFIG", "GET", "maxmemory-policy"]).ends_with("allkeys-lfu")
            });
            assert!(node.call(&["CONFIG", "GET", "hz"]).ends_with("20"));
        }
        check(&mut client, &[("CONFIG SET requirepass word", password_reply)]);
        let is_closed = || nodes.connect(1).text(&["PING"]).starts_with("NOAUTH");
        wait_for("all nodes agree", LATER, || is_closed() == (password_reply == "OK"));
    }
}

#[test]
fn client_list_has_the_clients_of_all_nodes() {
    let nodes = Nodes::start(3, "");
    let [mut client, mut worker] = [0, 1].map(|index| nodes.connect(index));
    check(&mut client, &[("CLIENT SETNAME own", "OK")]);
    check(&mut worker, &[("CLIENT SETNAME worker", "OK")]);
    let list = client.text(&["CLIENT", "LIST"]);
    assert!(list.contains(" name=own ") && !list.contains("name=shoal-node"), "{list}");
    let line = list.lines().find(|line| line.contains(" name=worker ")).expect(&list);
    let id = line.split([' ', '=']).nth(1).unwrap();
    assert!(id.parse::<u64>().unwrap() > u64::from(u32::MAX), "no client of this node has the id: {line}");
}

#[test]
fn large_replies_have_their_own_links() {
    let nodes = Nodes::start(3, "");
    let [_, key, _] = keys();
    let [mut reader, mut other] = [0, 0].map(|index| nodes.connect(index));
    check(&mut other, &[(&format!("SETRANGE {key} 999999 x"), "1000000")]);
    for _ in 0..2 {
        assert_eq!(reader.text(&["GET", &key]).len(), 1_000_000);
    }
    check(&mut other, &[(&format!("GETRANGE {key} -1 -1"), "x"), (&format!("STRLEN {key}"), "1000000")]);
    let links = nodes.cluster.nodes[1].call(&["CLIENT", "LIST"]);
    for last_command in [" cmd=get ", " cmd=getrange ", " cmd=strlen "] {
        assert!(links.contains(last_command), "{last_command}: {links}");
    }
}
