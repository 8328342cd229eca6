//! Long changes of consumer groups. Another thread writes their replies, and replicas get many entries in one
//! claim.

use super::net::Net;

const CHANGES: [&str; 12] = [
    "XREADGROUP GROUP g ann COUNT 1100 STREAMS x y > >",
    "XDEL x 5 6 700",
    "XREADGROUP GROUP g ann STREAMS x y 3 0",
    "XNACK x g FAIL IDS 2 8 9",
    "XAUTOCLAIM x g bob 0 0 COUNT 1050",
    "XAUTOCLAIM x g ann 0 100 COUNT 500 JUSTID",
    "XAUTOCLAIM x g bob 100000 0 COUNT 500",
    "XREADGROUP GROUP g cleo COUNT 50 NOACK STREAMS x >",
    "XREADGROUP GROUP g cleo CLAIM 0 BLOCK 10 STREAMS x x > >",
    "XPENDING x g - + 2000 cleo",
    "XINFO STREAM x FULL COUNT 0",
    "XREADGROUP GROUP missing ann STREAMS x >",
];

/// Returns the replies of the primary, the groups of the replica, and the number of claims that it has run.
fn replies_and_claims(slice_bytes: &str, protocol: u8) -> (Vec<String>, u64) {
    let mut net = Net::new(2, &[("repl-diskless-sync-delay", "0"), ("reply-slice-size", slice_bytes)], 1);
    net.follow(1, 0);
    net.run(0, &format!("HELLO {protocol}"));
    for (key, length) in [("x", 1300), ("y", 3)] {
        net.run(0, &format!("XGROUP CREATE {key} g 0 MKSTREAM"));
        (1..=length).for_each(|id| drop(net.node(0).run(&format!("XADD {key} {id} f v{id}"))));
    }
    let mut replies = Vec::new();
    for line in CHANGES {
        let client = net.node(0).first();
        net.node(0).send_as(client, &Vec::from_iter(line.split(' ')));
        net.settle();
        let values = net.node(0).values(client);
        assert_eq!(values.len(), 1, "{line}");
        replies.push(format!("{line}: {values:?}"));
        let [primary, replica] = [0, 1].map(|node| net.run(node, "DEBUG DIGEST"));
        assert_eq!(primary, replica, "{line}");
        replies.push(net.run(1, "EVAL \"return redis.call('XPENDING', 'x', 'g', '-', '+', 2000)\" 0"));
    }
    assert_eq!(net.node(0).node.keyspace().view_memory().bytes(), 0);
    let statistics = net.run(1, "INFO commandstats");
    let calls = statistics.split("cmdstat_xclaim:calls=").nth(1).and_then(|rest| rest.split(',').next());
    (replies, calls.unwrap().parse().unwrap())
}

#[test]
fn a_long_change_has_the_usual_reply_and_effect_with_few_claims() {
    for protocol in [2, 3] {
        let [(usual, usual_claims), (long, long_claims)] =
            ["0", "300"].map(|bytes| replies_and_claims(bytes, protocol));
        usual.iter().zip(&long).for_each(|(usual, long)| assert_eq!(usual, long));
        assert!(usual_claims > 4000 && long_claims < 40, "{usual_claims} and {long_claims}");
    }
}
