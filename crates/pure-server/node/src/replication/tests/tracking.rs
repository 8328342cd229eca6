//! Client-side caching on replicas.

use super::net::Net;

#[test]
fn clients_of_a_replica_learn_about_changes_at_the_primary() {
    let mut net = Net::new(2, &[("repl-diskless-sync-delay", "0")], 1);
    let client = net.node(1).first();
    net.run(1, "HELLO 3");
    net.check(1, "CLIENT TRACKING ON", "+OK");
    net.check(1, "GET k", "nil");
    net.run(0, "SET k 1");
    // The replica replaces its dataset.
    net.follow(1, 0);
    assert_eq!(net.node(1).received(client), [">[\"invalidate\", nil]"]);
    for (line, expected) in [
        ("SET k 2", ">[\"invalidate\", [\"k\"]]"),
        ("SET k 3 PX 1000", ">[\"invalidate\", [\"k\"]]"),
        ("FLUSHALL", ">[\"invalidate\", nil]"),
    ] {
        net.run(1, "GET k");
        net.check(0, line, "+OK");
        assert_eq!(net.node(1).received(client), [expected], "{line}");
    }
}
