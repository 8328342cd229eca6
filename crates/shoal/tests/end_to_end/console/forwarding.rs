//! The console in a cluster with forwarding. The key `b` is in the first shard, and `a` in the second.

use super::program::{Console, column, contains};
use crate::support::lines::{Forwarded, call};
use crate::support::{LATER, wait_for};
use serde_json::{Value as Json, json};

fn run(console: &Console, line: &str) -> Json {
    console.call("command", &json!({"line": line}))
}

fn texts(console: &Console, line: &str) -> Vec<String> {
    column(&run(console, line)["answers"], "text")
}

#[test]
fn commands_use_the_keys_of_several_slots() {
    let nodes = Forwarded::start(2, 0, "");
    let console = Console::ready(&nodes.address(), &["--allow-changes"], 2);
    assert_eq!(texts(&console, "MSET a 1 b 2"), ["OK"]);
    assert_eq!(texts(&console, "MGET a b"), ["1) \"1\"\n2) \"2\""]);
    assert_eq!(texts(&console, r#"EVAL 'return redis.call("GET", "a")' 1 b"#), ["\"1\""]);
    assert_eq!(texts(&console, "DBSIZE"), ["(integer) 2"]);
    for line in ["GET a", "CLUSTER NODES"] {
        let reply = run(&console, line);
        assert!(reply["is_forwarded"] == false && reply["answers"][0]["is_error"] == false, "{reply}");
    }
    for (node, port) in nodes.cluster.nodes.iter().zip(&nodes.ports) {
        let answers = |line: &str| {
            console.call("command", &json!({"line": line, "node": node.address()}))["answers"].take()
        };
        assert_eq!(column(&answers("DBSIZE"), "text"), ["(integer) 1"]);
        assert_eq!(column(&answers("MGET a b"), "node"), [format!("{}:{}", node.host(), port.number())]);
    }
    console.assert_refuses("command", &json!({"line": "FLUSHALL"}), 428, "It will run on 2 nodes");
    assert_eq!(nodes.call("DBSIZE"), "2");
}

#[test]
fn forwarding_adds_no_permissions() {
    let users = "user reader on >secret ~* +@all -@write\nuser limited on >secret ~* +@all -config";
    let nodes = Forwarded::start(2, 0, users);
    nodes.call("MSET a 1 b 2");
    let start = |options: &[&str]| Console::ready(&nodes.address(), options, 2);
    let console = start(&[]);
    assert_eq!(texts(&console, "EXISTS a b"), ["(integer) 2"]);
    console.assert_refuses("command", &json!({"line": "MSET a 3 b 4"}), 403, "--allow-changes");
    let console = start(&["--allow-changes", "--user", "reader", "-a", "secret"]);
    assert_eq!(texts(&console, "EXISTS a b"), ["(integer) 2"]);
    assert!(texts(&console, "MSET a 3 b 4")[0].contains("NOPERM"));
    let reply = run(&start(&["--user", "limited", "-a", "secret"]), "EXISTS a b");
    assert!(contains(&reply["answers"][0]["text"], "CROSSSLOT"), "{reply}");
    assert!(contains(&reply["forwarding_problem"], "NOPERM"), "{reply}");
    assert_eq!(nodes.call("MGET a b"), "1\n2");
}

#[test]
fn a_write_whose_connection_closes_is_not_sent_again() {
    const VALUE_BYTES: usize = 2000;
    let nodes = Forwarded::start(2, 0, "");
    let node = &nodes.cluster.nodes[0];
    let console = Console::ready(&nodes.address(), &["--allow-changes"], 2);
    let port = format!("{}:{}", node.host(), nodes.ports[0].number());
    let script = r#"EVAL 'return redis.call("APPEND", KEYS[1], ARGV[1])' 1 b"#;
    assert_eq!(call(node, "CLIENT PAUSE 600000 WRITE"), "OK");
    let answer = std::thread::scope(|scope| {
        let write = scope.spawn(|| texts(&console, &format!("{script} {}", "x".repeat(VALUE_BYTES))));
        // CLIENT LIST does not name a command that waits, so its size identifies it.
        let waits = |line: &str| {
            let received = line.split(' ').find_map(|field| field.strip_prefix("tot-net-in="));
            line.contains(&format!("laddr={port} "))
                && received.unwrap().parse::<usize>().unwrap() > VALUE_BYTES
        };
        wait_for("the write waits", LATER, || call(node, "CLIENT LIST").lines().any(waits));
        call(node, &format!("CLIENT KILL LADDR {port}; CLIENT UNPAUSE"));
        write.join().unwrap()
    });
    assert!(answer[0].contains("The outcome is unknown"), "{answer:?}");
    assert_eq!(nodes.call("EXISTS b"), "0");
}

#[test]
fn the_links_of_nodes_are_not_applications() {
    let nodes = Forwarded::start(2, 2, "");
    let mut application = nodes.connect();
    application.call(&["CLIENT", "SETNAME", "shop"]);
    application.call(&["MSET", "a", "1", "b", "2"]);
    let console = Console::ready(&nodes.address(), &[], 4);
    wait_for("one application beside the links", LATER, || {
        let clients = console.call("clients", &json!({}));
        let kinds = column(&clients["links"], "kind");
        let has_links = ["primary", "replica", "requests"]
            .into_iter()
            .all(|kind| kinds.iter().any(|other| other == kind));
        has_links && column(&clients["rows"], "name") == ["shop"] && clients["count"] == 1
    });
}
