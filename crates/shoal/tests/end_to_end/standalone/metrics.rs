//! `metrics-port` of servers and Sentinels.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;

use crate::support::{Kind, LATER, Port, Server, Setup, wait_for};

/// The metrics that existing dashboards query.
const QUERIED: &str = include_str!("dashboards.txt");

/// The status and the text of a page.
fn get(port: &Port, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port.number())).unwrap();
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, text) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), text.to_owned())
}

fn start(lines: &str) -> (Server, Port) {
    let port = Port::take();
    let server = Setup::shoal().conf(&format!("metrics-port {}\n{lines}", port.number())).start();
    (server, port)
}

#[test]
fn dashboards_find_their_metrics() {
    let (primary, at_primary) = start("cluster-enabled yes\nrepl-diskless-sync-delay 0");
    let (replica, at_replica) = start("");
    let plain = Server::shoal("");
    assert_eq!(primary.call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]), "OK");
    wait_for("a served key", LATER, || primary.call(&["SET", "k", "1", "EX", "1000"]) == "OK");
    assert_eq!(replica.call(&["REPLICAOF", plain.host(), &plain.port().to_string()]), "OK");
    replica.wait_for_info("replication", "master_link_status", "up");
    let pages = [get(&at_primary, "/metrics"), get(&at_replica, "/metrics?x=1")];
    let mut found = BTreeSet::new();
    for (status, text) in &pages {
        assert_eq!(*status, 200);
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').unwrap();
            assert!(value.parse::<f64>().is_ok(), "{line}");
            found.insert(name.split('{').next().unwrap().to_owned());
        }
    }
    let missing: Vec<&str> =
        QUERIED.lines().filter(|line| !line.starts_with('#') && !found.contains(*line)).collect();
    assert!(missing.is_empty(), "{missing:?} are not in {found:?}");
    assert!(pages[0].1.contains("\nredis_db_keys{db=\"db0\"} 1\n"), "{}", pages[0].1);
    assert!(pages[0].1.contains("\nredis_commands_total{cmd=\"set\"} "), "{}", pages[0].1);
}

#[test]
fn health_follows_the_server() {
    let (mut primary, port) = start("");
    assert_eq!(get(&port, "/health").0, 200);
    assert_eq!(get(&port, "/").0, 404);
    assert_eq!(primary.call(&["REPLICAOF", "127.0.0.1", "1"]), "OK");
    assert_eq!(get(&port, "/health"), (503, "The replica has no connection to its primary.\n".to_owned()));
    assert_eq!(primary.call(&["REPLICAOF", "NO", "ONE"]), "OK");
    // The server is busy for longer than a load balancer waits.
    let mut busy = primary.connect();
    busy.send(&["DEBUG", "SLEEP", "7"]);
    wait_for("a server that does not answer", LATER, || get(&port, "/health").0 == 503);
    assert!(get(&port, "/metrics").1.contains("redis_up 0"));
    wait_for("a healthy server", LATER, || get(&port, "/health").0 == 200);
    primary.stop();
}

#[test]
fn a_replica_is_ready_after_its_synchronisation_and_stays_so_without_its_primary() {
    let mut primary = Setup::shoal().conf("repl-diskless-sync-delay 0").prepare();
    let (replica, port) = start(&format!("replicaof {} {}", primary.host(), primary.port()));
    assert_eq!(get(&port, "/live").0, 200);
    assert_eq!(get(&port, "/ready"), (503, "The replica has not reached its primary yet.\n".to_owned()));
    primary.start();
    wait_for("a ready replica", LATER, || get(&port, "/ready").0 == 200);
    primary.kill();
    replica.wait_for_info("replication", "master_link_status", "down");
    assert_eq!(get(&port, "/health").0, 503);
    assert_eq!(get(&port, "/ready").0, 200);
}

#[test]
fn a_node_that_waits_for_its_cluster_is_live_but_not_ready() {
    let line = |address: &str| {
        format!(
            "cluster-join {address}\ncluster-shards 1\ncluster-replicas 1\ncluster-secret 0123456789abcdef"
        )
    };
    let (first, at_first) = start(&line("127.0.0.1"));
    assert_eq!(get(&at_first, "/live").0, 200);
    let (status, reason) = get(&at_first, "/ready");
    assert!(status == 503 && reason.starts_with("The node has no role yet."), "{reason}");
    let (_second, at_second) = start(&line(&first.address()));
    wait_for("ready nodes", LATER, || {
        [&at_first, &at_second].iter().all(|port| get(port, "/ready").0 == 200)
    });
}

#[test]
fn a_server_that_hangs_is_not_live() {
    let (server, port) = start("");
    let mut busy = server.connect();
    busy.send(&["DEBUG", "SLEEP", "7"]);
    wait_for("a failed probe", LATER, || get(&port, "/live").0 == 503);
    wait_for("a live server", LATER, || get(&port, "/live").0 == 200);
}

#[test]
fn a_sentinel_has_metrics() {
    let watched = Server::shoal("");
    let port = Port::take();
    let lines =
        format!("metrics-port {}\nsentinel monitor mymaster 127.0.0.1 {} 1", port.number(), watched.port());
    let _sentinel = Setup::sentinel(Kind::Shoal, &lines).start();
    wait_for("the state of the primary", LATER, || {
        let text = get(&port, "/metrics").1;
        text.contains("redis_sentinel_masters 1\n") && text.contains("master_status=\"ok\"} 1\n")
    });
}

#[test]
fn a_server_that_writes_files_shows_its_free_disk_space() {
    let server = Server::shoal("save 3600 1");
    let free_bytes: u64 = server.info("persistence", "disk_free_bytes").unwrap().parse().unwrap();
    assert!(free_bytes > 0);
    assert_eq!(server.call(&["CONFIG", "SET", "save", ""]), "OK");
    assert_eq!(server.info("persistence", "disk_free_bytes"), None);
}
