//! Pub/Sub on the forwarding port: each node serves its own subscribers.

use super::forwarding::{Nodes, check, keys};
use crate::support::connection::{text_of, words};
use crate::support::{Connection, LATER, wait_for};

const EVENT: &str = "__keyevent@0__:set";

/// The number of connections with subscriptions at a node.
fn subscribers(nodes: &Nodes, index: usize) -> usize {
    nodes.cluster.nodes[index].call(&["CLIENT", "LIST", "TYPE", "pubsub"]).matches(" addr=").count()
}

/// The channels and texts of the next messages, sorted.
fn next_messages(subscriber: &mut Connection, count: usize) -> Vec<String> {
    let mut next = || {
        let text = text_of(&subscriber.read());
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len() - 2..].join(" ")
    };
    let mut messages: Vec<String> = (0..count).map(|_| next()).collect();
    messages.sort();
    messages
}

#[test]
fn subscribers_stay_on_their_node_and_are_counted_by_all() {
    let nodes = Nodes::start(6, "");
    let mut clients: Vec<Connection> = (0..12).map(|number| nodes.connect(number % 6)).collect();
    for client in &mut clients {
        check(client, &[("SUBSCRIBE news", "subscribe\nnews\n1")]);
    }
    assert_eq!(Vec::from_iter((0..6).map(|index| subscribers(&nodes, index))), [2; 6]);
    check(&mut clients[1], &[("PSUBSCRIBE n* other*", "psubscribe\nn*\n2")]);
    clients[1].read();
    check(&mut clients[4], &[("PSUBSCRIBE n*", "psubscribe"), ("SUBSCRIBE rare", "subscribe\nrare\n3")]);

    let mut publisher = nodes.connect(5);
    let mut ask = |line: &str| publisher.text(&Vec::from_iter(line.split(' ')));
    assert_eq!(ask("PUBSUB NUMSUB news rare none"), "news\n12\nrare\n1\nnone\n0");
    assert_eq!(ask("PUBSUB CHANNELS"), "news\nrare");
    assert_eq!(ask("PUBSUB CHANNELS r*"), "rare");
    assert_eq!(ask("PUBSUB NUMPAT"), "2");
    assert!(ask("PUBSUB CHANNELS news RECEIVERS").starts_with("ERR"), "this form is only for nodes");
    let requests: Vec<_> = (0..50).map(|number| words(&["PUBLISH", "news", &number.to_string()])).collect();
    assert_eq!(publisher.pipeline(&requests), ["14"; 50]);
    for number in 0..50 {
        assert_eq!(text_of(&clients[0].read()), format!("message\nnews\n{number}"));
    }
}

#[test]
fn a_subscriber_has_the_rules_of_one_server() {
    let nodes = Nodes::start(3, "");
    let [_, key, _] = keys();
    let mut client = nodes.connect(0);
    check(
        &mut client,
        &[
            ("SUBSCRIBE news", "subscribe"),
            (&format!("GET {key}"), "ERR Can't execute 'get'"),
            ("MULTI", "ERR Can't execute 'multi'"),
            ("PING", "pong"),
            (&format!("SSUBSCRIBE {key}"), "ssubscribe"),
            ("UNSUBSCRIBE", "unsubscribe\nnews\n0"),
            ("RESET", "RESET"),
            (&format!("INCR {key}"), "1"),
        ],
    );
    client.call(&["HELLO", "3"]);
    check(&mut client, &[("SUBSCRIBE news", "subscribe")]);
    let replies = client.pipeline(&[words(&["INCR", &key]), words(&["PUBLISH", "news", "own"])]);
    assert_eq!(replies, ["2", "1"]);
    assert_eq!(text_of(&client.read()), "message\nnews\nown");
}

#[test]
fn each_key_event_arrives_once_through_one_feed() {
    let mut nodes = Nodes::start(6, "notify-keyspace-events E$");
    let keys = keys();
    let mut clients = Vec::new();
    for index in [0, 3] {
        for line in [format!("SUBSCRIBE {EVENT}"), "PSUBSCRIBE *".to_owned(), "PSUBSCRIBE __key*".to_owned()]
        {
            let mut client = nodes.connect(index);
            assert!(client.text(&Vec::from_iter(line.split(' '))).ends_with("\n1"));
            clients.push(client);
        }
    }
    assert_eq!([1, 2, 4].map(|index| subscribers(&nodes, index)), [2, 2, 0]);
    let mut writer = nodes.connect(2);
    let mut write_and_listen = || {
        for key in &keys {
            wait_for("the write succeeds", LATER, || writer.text(&["SET", key, "1"]) == "OK");
        }
        let mut expected = Vec::from_iter(keys.iter().map(|key| format!("{EVENT} {key}")));
        expected.sort();
        clients.iter_mut().for_each(|client| assert_eq!(next_messages(client, 3), expected));
        // A second copy of an event would come before one of these messages.
        for text in ["first", "second"] {
            assert_eq!(writer.text(&["PUBLISH", EVENT, text]), "6");
            clients
                .iter_mut()
                .for_each(|client| assert_eq!(next_messages(client, 1), [format!("{EVENT} {text}")]));
        }
    };
    write_and_listen();
    nodes.cluster.nodes[1].kill();
    let feeds_of_heir = || nodes.cluster.nodes[4].call(&["CLIENT", "LIST"]).matches(" sub=1 psub=2 ").count();
    wait_for("the feeds follow the failover", LATER, || feeds_of_heir() == 2);
    write_and_listen();
    drop(clients);
    wait_for("the feeds end", LATER, || subscribers(&nodes, 2) == 0);
}
