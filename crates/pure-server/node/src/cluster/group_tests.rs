//! Commands of several clients that share one span.

use super::guess_tests::Shards;
use crate::testing::Fixture;
use shoal_protocol::OwnedRequest;
use shoal_protocol::slot::key_slot;
use shoal_server_core::Handle;

/// Sends each line as a new client, all in one turn.
fn send_together<const N: usize>(shards: &mut Shards, lines: [&str; N]) -> [Handle; N] {
    let clients = lines.map(|_| shards.coordinator.connect());
    let Fixture { node, host, .. } = &mut shards.coordinator;
    for (client, line) in clients.into_iter().zip(lines) {
        node.execute(host.clock, host, client, OwnedRequest::new(line.split(' ')).as_request());
    }
    clients
}

fn replies_of<const N: usize>(shards: &mut Shards, clients: [Handle; N]) -> [String; N] {
    (0..10).for_each(|_| shards.exchange());
    clients.map(|client| shards.coordinator.received(client).concat())
}

#[test]
fn each_command_of_a_group_gets_its_own_reply() {
    let shards = &mut Shards::new();
    let writers =
        send_together(shards, ["MSET k1 x k2 x", "MSET k1 y k2 y a z", "MSET k1 w k2", "DEL k2 {a}b"]);
    let [first, second, third, fourth] = replies_of(shards, writers);
    assert_eq!([first, second, fourth], ["+OK", "+OK", ":1"]);
    assert!(third.starts_with("-ERR wrong number of arguments"), "{third}");
    shards.coordinator.check("SET k2 v", "+OK");
    let readers = send_together(shards, ["MGET a k2 k1", "EXISTS k1 k2 k1", "MGET k2 a"]);
    assert_eq!(replies_of(shards, readers), [r#"["z", "v", "y"]"#, ":3", r#"["v", "z"]"#]);
    assert_eq!(shards.coordinator.node.base.stats().coordinator.span_retries, 0);
}

#[test]
fn the_commands_of_a_failed_group_continue_alone() {
    let shards = &mut Shards::new();
    shards.other.check("SET k1 x", "+OK");
    shards.other.check(&format!("SPAN LOCK 1-1 {}", key_slot(b"k1")), "+OK");
    let clients = send_together(shards, ["EXISTS k1 k2", "EXISTS a k2"]);
    (0..2).for_each(|_| shards.exchange());
    shards.other.check("SPAN ABORT 1-1", "+OK");
    assert_eq!(replies_of(shards, clients), [":1", ":0"]);
    let retries = shards.coordinator.node.base.stats().coordinator.span_retries;
    assert_eq!(retries, 2, "the group and then the first command have met the lock");
}
