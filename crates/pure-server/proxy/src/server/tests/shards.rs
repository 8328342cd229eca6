//! Pools in front of clusters and groups: redirections, held requests, and the choice of servers for reads.

use super::*;

/// The slots of two nodes. `k1` and `{k1}x` belong to the second one, and `k2` to the first.
pub fn slots(second: u16) -> String {
    let node = |port: u16, id: &str| format!("*3\r\n$9\r\n127.0.0.1\r\n:{port}\r\n$1\r\n{id}\r\n");
    format!("*2\r\n*3\r\n:0\r\n:8191\r\n{}*3\r\n:8192\r\n:16383\r\n{}", node(7001, "a"), node(second, "b"))
}

pub fn cluster(settings: &str) -> (Fixture, Handle) {
    let keys = "listen = \"127.0.0.1:1\"\ntimeout_ms = 400\ncluster = [\"127.0.0.1:7001\"]";
    let mut fixture = Fixture::with(&format!("[pools.alpha]\n{keys}\n{settings}\n"));
    let client = fixture.connect();
    fixture.turn();
    assert_eq!(fixture.received(7001), ["CLUSTER SLOTS"]);
    fixture.answer(7001, &slots(7002));
    (fixture, client)
}

/// The slot of `k1`.
const SLOT: u16 = 12_706;

#[test]
fn a_moved_slot_is_followed_in_order() {
    let (mut fixture, client) = cluster("");
    for request in ["SET k1 a", "GET k1", "GET k2"] {
        fixture.ask(client, request);
    }
    assert_eq!(fixture.received(7002), ["SET k1 a", "GET k1"]);
    let moved = format!("-MOVED {SLOT} 127.0.0.1:7003\r\n");
    fixture.answer(7002, &moved);
    assert_eq!(fixture.ask(client, "SET k1 b"), RequestStatus::Deferred, "it would overtake the others");
    fixture.answer(7002, &moved);
    assert_eq!(fixture.received(7003), ["SET k1 a", "GET k1"]);
    fixture.answer(7003, "+OK\r\n$1\r\na\r\n");
    fixture.answer(7001, "$-1\r\n");
    assert_eq!(fixture.output(client), "+OK\r\n$1\r\na\r\n$-1\r\n");
    fixture.ask(client, "GET {k1}x");
    assert_eq!(fixture.received(7003), ["GET {k1}x"], "the slot has moved for all keys");
}

#[test]
fn a_redirected_request_keeps_its_database() {
    let (mut fixture, client) = cluster("databases = 2");
    fixture.ask(client, "SET k1 a");
    assert_eq!(fixture.ask(client, "SELECT 1"), RequestStatus::Deferred);
    fixture.answer(7002, &format!("-MOVED {SLOT} 127.0.0.1:7003\r\n"));
    assert_eq!(fixture.received(7003), ["SET k1 a"]);
}

#[test]
fn a_key_on_its_way_is_asked_for() {
    let (mut fixture, client) = cluster("");
    fixture.ask(client, "GET k1");
    fixture.answer(7002, &format!("-ASK {SLOT} 127.0.0.1:7001\r\n"));
    assert_eq!(fixture.received(7001), ["ASKING", "GET k1"]);
    fixture.answer(7001, "+OK\r\n$1\r\na\r\n");
    assert_eq!(fixture.output(client), "$1\r\na\r\n");
    fixture.received(7002);
    fixture.ask(client, "GET k1");
    assert_eq!(fixture.received(7002), ["GET k1"], "the slot has not moved");
}

#[test]
fn a_temporary_error_is_not_shown() {
    let (mut fixture, client) = cluster("");
    fixture.ask(client, "MSET k1 a {k1}x b");
    let error = "-TRYAGAIN Multiple keys request during rehashing of slot\r\n";
    fixture.answer(7002, error);
    assert_eq!((fixture.output(client).as_str(), fixture.received(7002).len()), ("", 1));
    fixture.wait_ms(10);
    assert_eq!(fixture.received(7002), ["MSET k1 a {k1}x b"]);
    fixture.answer(7002, "+OK\r\n");
    assert_eq!(fixture.output(client), "+OK\r\n");
    // At its time limit, the request gets the error.
    fixture.ask(client, "INCR k1");
    for _ in 0..39 {
        if !fixture.received(7002).is_empty() {
            fixture.answer(7002, error);
        }
        assert_eq!(fixture.output(client), "");
        fixture.wait_ms(10);
    }
    fixture.wait_ms(10);
    assert_eq!(fixture.output(client), error);
}

/// The copies of requests stay in step with the replies, also when the proxy has sent some of its own.
#[test]
fn a_redirected_request_is_complete() {
    let (mut fixture, client) = cluster("");
    fixture.ask(client, "GET k1");
    fixture.answer(7002, &format!("-ASK {SLOT} 127.0.0.1:7001\r\n"));
    fixture.answer(7001, "+OK\r\n$-1\r\n");
    fixture.received(7001);
    fixture.ask(client, "GET k2");
    fixture.answer(7001, "-MOVED 449 127.0.0.1:7003\r\n");
    assert_eq!(fixture.received(7003), ["GET k2"]);
}

/// A request that would change the result of a later one is not sent again.
#[test]
fn requests_of_a_client_do_not_overtake_each_other() {
    let (mut fixture, client) = cluster("");
    for request in ["SET k1 a", "SET k1 b", "SET k2 c"] {
        fixture.ask(client, request);
    }
    fixture.received(7002);
    fixture.answer(7001, "+OK\r\n");
    fixture.answer(7002, "-LOADING Redis is loading the dataset in memory\r\n");
    fixture.wait_ms(50);
    assert!(fixture.received(7002).is_empty(), "the second request is on its way");
    fixture.answer(7002, "+OK\r\n");
    assert_eq!(fixture.output(client), "-LOADING Redis is loading the dataset in memory\r\n+OK\r\n+OK\r\n");
    fixture.wait_ms(50);
    assert!(fixture.received(7002).is_empty());
}

/// A late reply for a client that has left does not count for the next client with the same handle.
#[test]
fn late_replies_do_not_change_the_order_of_another_client() {
    let (mut fixture, first) = cluster("");
    fixture.ask(first, "GET k1");
    fixture.server.disconnected(fixture.clock.now, &mut fixture.clock, first);
    let second = fixture.connect();
    assert_eq!(second, first);
    fixture.ask(second, "SET k1 a");
    fixture.ask(second, "SET k1 b");
    fixture.received(7002);
    fixture.answer(7002, "$-1\r\n-LOADING Redis is loading the dataset in memory\r\n");
    fixture.wait_ms(50);
    assert!(fixture.received(7002).is_empty(), "the second request is on its way");
}

/// While a primary is replaced, reads and requests that it cannot have received wait for the new one.
#[test]
fn requests_wait_for_the_new_primary() {
    let (mut fixture, client) = cluster("");
    let discovery = fixture.links[&7001];
    let other = fixture.connect();
    fixture.ask(client, "GET k1");
    fixture.ask(other, "SET k1 a");
    fixture.down.push(7002);
    fixture.hang_up(7002);
    assert!(fixture.output(other).starts_with("-ERR 127.0.0.1:7002: has closed the connection"));
    fixture.ask(other, "SET k1 b");
    fixture.links.insert(7001, discovery);
    for _ in 0..10 {
        fixture.wait_ms(20);
    }
    assert_eq!((fixture.output(client), fixture.output(other)), (String::new(), String::new()));
    assert_eq!(fixture.received(7001), ["CLUSTER SLOTS"]);
    fixture.answer(7001, &slots(7003));
    assert_eq!(fixture.received(7003), ["GET k1", "SET k1 b"]);
    fixture.answer(7003, "$-1\r\n+OK\r\n");
    assert_eq!((fixture.output(client).as_str(), fixture.output(other).as_str()), ("$-1\r\n", "+OK\r\n"));
    let names: Vec<String> = fixture.server.report().servers.into_iter().map(|server| server.name).collect();
    assert_eq!(names, ["127.0.0.1:7001", "127.0.0.1:7003"]);
}

#[test]
fn reads_go_to_the_servers_with_the_highest_priority() {
    let pool = |setting: &str| {
        let groups = "groups = [{ name = \"a\", servers = [\"127.0.0.1:7001\", \"127.0.0.1:7002\"] }]";
        format!("[pools.alpha]\nlisten = \"127.0.0.1:1\"\nfailure_limit = 1\n{groups}\n{setting}\n")
    };
    for (setting, usual, without_replica) in [
        ("", 7001, 7001),
        ("read_from = \"primary_first\"", 7001, 7001),
        ("read_from = \"replicas_first\"", 7002, 7001),
    ] {
        let mut fixture = Fixture::with(&pool(setting));
        let client = fixture.connect();
        fixture.ask(client, "SET k a");
        assert_eq!(fixture.received(7001), ["SET k a"]);
        fixture.answer(7001, "+OK\r\n");
        if !setting.is_empty() {
            assert_eq!(fixture.received(7002), ["INFO"]);
            fixture.answer(7002, "$21\r\nmaster_link_status:up\r\n");
        }
        fixture.ask(client, "GET k");
        assert_eq!(fixture.received(usual), ["GET k"], "{setting}");
        fixture.answer(usual, "$1\r\na\r\n");
        fixture.down.push(7002);
        if usual == 7002 {
            fixture.hang_up(7002);
        }
        fixture.ask(client, "GET k");
        assert_eq!(fixture.received(without_replica), ["GET k"], "{setting}");
    }
}

/// Programs for clusters see one node with all slots.
#[test]
fn the_proxy_looks_like_a_cluster() {
    let mut fixture = Fixture::full();
    let identity = Identity { local_address: "10.0.0.1:6379".to_owned(), ..Identity::default() };
    let client = fixture.server.core.connect(fixture.clock.now, identity).unwrap();
    fixture.ask(client, "CLUSTER SLOTS");
    let slots = fixture.output(client);
    assert!(
        slots.starts_with("*1\r\n*3\r\n:0\r\n:16383\r\n*4\r\n$8\r\n10.0.0.1\r\n:6379\r\n$40\r\n"),
        "{slots}"
    );
    for command in ["CLUSTER SHARDS", "CLUSTER NODES"] {
        fixture.ask(client, command);
        assert!(fixture.output(client).contains("10.0.0.1"), "{command}");
    }
}
