//! Pub/Sub.

use crate::testing::Fixture;

#[test]
fn subscriptions_are_confirmed() {
    let mut fixture = Fixture::new();
    fixture.check_all(&[
        ("SUBSCRIBE a b", "[\"subscribe\", \"a\", :1] ; [\"subscribe\", \"b\", :2]"),
        ("PING", "[\"pong\", \"\"]"),
        ("PSUBSCRIBE a*", "[\"psubscribe\", \"a*\", :3]"),
        (
            "PUBLISH a x",
            "-ERR Can't execute 'publish': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
             allowed in this context",
        ),
        ("UNSUBSCRIBE", "[\"unsubscribe\", \"a\", :2] ; [\"unsubscribe\", \"b\", :1]"),
        ("UNSUBSCRIBE", "[\"unsubscribe\", nil, :1]"),
        ("PUNSUBSCRIBE zz", "[\"punsubscribe\", \"zz\", :1]"),
        ("PUNSUBSCRIBE", "[\"punsubscribe\", \"a*\", :0]"),
        ("SSUBSCRIBE q", "[\"ssubscribe\", \"q\", :1]"),
        ("SUNSUBSCRIBE", "[\"sunsubscribe\", \"q\", :0]"),
        ("GET k", "nil"),
        ("SUBSCRIBE", "-ERR wrong number of arguments for 'subscribe' command"),
    ]);
}

#[test]
fn messages_reach_subscribers() {
    let mut fixture = Fixture::new();
    let plain = fixture.connect();
    let pattern = fixture.connect();
    fixture.run_as(plain, "SUBSCRIBE news");
    fixture.run_as(plain, "SSUBSCRIBE news");
    fixture.run_as(pattern, "HELLO 3");
    fixture.run_as(pattern, "PSUBSCRIBE n*");
    fixture.check_all(&[
        ("PUBLISH news hello", ":2"),
        ("SPUBLISH news shard", ":1"),
        ("PUBLISH other x", ":0"),
        ("PUBSUB CHANNELS", "[\"news\"]"),
        ("PUBSUB CHANNELS x*", "[]"),
        (
            "PUBSUB CHANNELS a b",
            "-ERR unknown subcommand or wrong number of arguments for 'CHANNELS'. Try PUBSUB HELP.",
        ),
        ("PUBSUB NUMSUB news other", "[\"news\", :1, \"other\", :0]"),
        ("PUBSUB NUMPAT", ":1"),
        ("PUBSUB SHARDCHANNELS", "[\"news\"]"),
        ("PUBSUB SHARDNUMSUB news", "[\"news\", :1]"),
    ]);
    assert_eq!(
        fixture.received(plain),
        ["[\"message\", \"news\", \"hello\"]", "[\"smessage\", \"news\", \"shard\"]"]
    );
    assert_eq!(fixture.received(pattern), [">[\"pmessage\", \"n*\", \"news\", \"hello\"]"]);
    fixture.disconnect(plain);
    fixture.check("PUBLISH news gone", ":1");
}

/// As in Redis 7.2, messages from a command to its own client follow the reply.
#[test]
fn own_messages_follow_the_reply() {
    let mut fixture = Fixture::new();
    fixture.run("HELLO 3");
    fixture.check_all(&[
        ("SUBSCRIBE a", ">[\"subscribe\", \"a\", :1]"),
        ("PUBLISH a x", ":1 ; >[\"message\", \"a\", \"x\"]"),
        ("MULTI", "+OK"),
        ("PUBLISH a y", "+QUEUED"),
        ("PING", "+QUEUED"),
        ("EXEC", "[:1, +PONG] ; >[\"message\", \"a\", \"y\"]"),
        ("CLIENT REPLY OFF", ""),
        ("PUBLISH a z", ">[\"message\", \"a\", \"z\"]"),
        ("SUBSCRIBE b", ">[\"subscribe\", \"b\", :2]"),
    ]);
}
