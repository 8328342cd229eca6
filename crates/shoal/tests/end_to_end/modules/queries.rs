//! Queries by labels answer for the whole cluster, at each node and port.

use crate::support::driver::Driver;
use crate::support::lines::{Forwarded, call, requests};
use crate::support::{Connection, LATER, Server, wait_for};
use std::thread;

const SERIES: usize = 60;

fn fill(connection: &mut Connection) {
    let add = |number: usize| {
        let labels = format!("LABELS kind heat room {}", number % 4);
        format!("TS.ADD s{number} 1 {number} {labels}; TS.ADD s{number} 12 1; TS.ADD s{number} 15 2")
    };
    connection.pipeline(&requests(&Vec::from_iter((0..SERIES).map(add)).join("; ")));
}

fn filled(replicas: usize) -> Forwarded {
    let nodes = Forwarded::start(3, replicas, "");
    fill(&mut nodes.connect());
    nodes
}

#[test]
fn each_port_answers_as_one_server_does() {
    let (nodes, single) = (filled(1), Server::shoal(""));
    fill(&mut single.connect());
    let ordinary = nodes.cluster.nodes.iter().map(Server::port);
    for port in ordinary.chain(nodes.ports.iter().map(|port| port.number())) {
        let mut connections = [Connection::open("127.0.0.1", port).unwrap(), single.connect()];
        for protocol in ["2", "3"] {
            connections.iter_mut().for_each(|connection| drop(connection.call(&["HELLO", protocol])));
            for line in [
                "TS.QUERYINDEX kind=heat room!=1",
                "TS.QUERYINDEX kind=none",
                "TS.MGET WITHLABELS FILTER room=(0,2)",
                "TS.MRANGE - + AGGREGATION max 10 FILTER kind=heat",
                "TS.MREVRANGE - + COUNT 2 WITHLABELS FILTER kind=heat GROUPBY room REDUCE avg",
                "TS.MRANGE - + SELECTED_LABELS kind FILTER kind=heat GROUPBY room REDUCE sum",
                "TS.MRANGE - + FILTER room!=1",
            ] {
                let words = Vec::from_iter(line.split(' '));
                let [found, expected] = connections.each_mut().map(|connection| connection.call(&words));
                assert_eq!(found, expected, "{line} in RESP{protocol} at {port}");
            }
        }
    }
}

#[test]
fn a_long_reply_keeps_its_place_in_a_pipeline() {
    let nodes = filled(0);
    let samples = String::from_iter((100..100_100).map(|time| format!(" s1 {time} 1")));
    nodes.call(&format!("TS.MADD{samples}"));
    for mut connection in [nodes.connect(), nodes.cluster.nodes[1].connect()] {
        let replies = connection.pipeline(&requests("ECHO a; TS.MRANGE 100 + FILTER room=1; ECHO b"));
        let ones = replies[1].lines().filter(|line| *line == "1").count();
        assert_eq!((&*replies[0], ones, &*replies[2]), ("a", 100_000, "b"));
    }
}

#[test]
fn each_series_counts_once_while_slots_move() {
    let nodes = filled(0);
    let cluster = &nodes.cluster;
    let (address, ids) = (nodes.address(), [cluster.id(0), cluster.id(1)]);
    for (driver, from, to) in [(Driver::REDIS_CLI, 0, 1), (Driver::OURS, 1, 0)] {
        let options = ["--cluster-from", &ids[from], "--cluster-to", &ids[to], "--cluster-slots", "2000"];
        let words = [&[&*address][..], &options, &["--cluster-yes"]].concat();
        thread::scope(|scope| {
            let reshard = scope.spawn(|| driver.manage("reshard", &words));
            let mut connection = cluster.nodes[2].connect();
            let query = requests("TS.MRANGE 12 12 FILTER kind=heat GROUPBY kind REDUCE sum");
            while !reshard.is_finished() {
                assert_eq!(connection.pipeline(&query)[0].lines().last(), Some(&*SERIES.to_string()));
            }
        });
        cluster.wait_until_settled();
    }
}

#[test]
fn a_missing_shard_is_an_error_and_a_failover_is_not() {
    let mut nodes = filled(1);
    let count = |nodes: &Forwarded| call(&nodes.cluster.nodes[1], "TS.QUERYINDEX kind=heat");
    wait_for("the replica has the series", LATER, || {
        nodes.cluster.nodes[3].call(&["DBSIZE"]) == nodes.cluster.nodes[0].call(&["DBSIZE"])
    });
    nodes.cluster.nodes[0].kill();
    wait_for("the whole answer", LATER, || {
        let reply = count(&nodes);
        assert!(reply.starts_with("CLUSTERDOWN") || reply.lines().count() == SERIES, "{reply}");
        reply.lines().count() == SERIES
    });
    call(&nodes.cluster.nodes[1], "CONFIG SET cluster-require-full-coverage no");
    nodes.cluster.nodes[2].kill();
    assert!(count(&nodes).starts_with("CLUSTERDOWN"));
}

#[test]
fn a_user_gets_no_series_that_the_permissions_forbid() {
    let nodes = filled(0);
    for node in &nodes.cluster.nodes {
        node.call(&["ACL", "SETUSER", "few", "on", "nopass", "+@all", "~s1", "~s2"]);
    }
    nodes.call("TS.ALTER s1 LABELS open yes; TS.ALTER s2 LABELS open yes");
    for mut connection in [nodes.connect(), nodes.cluster.nodes[1].connect()] {
        let replies =
            connection.pipeline(&requests("AUTH few x; TS.QUERYINDEX open=yes; TS.MGET FILTER kind=heat"));
        assert!(replies[1] == "s1\ns2" && replies[2].contains("NOPERM TSDB"), "{replies:?}");
        assert!(connection.text(&["TS.QUERYLABELS", "VALUES", "kind"]).contains("NOPERM TSDB"));
    }
}

#[test]
fn a_transaction_never_gets_the_answer_of_one_shard() {
    let nodes = filled(0);
    let lines = "MULTI; TS.QUERYINDEX kind=heat; EXEC";
    assert_eq!(nodes.call(lines).lines().count(), SERIES);
    assert!(call(&nodes.cluster.nodes[0], lines).contains("cannot be a part of a transaction"));
}
