//! Eviction as clients, replicas and INFO see it.

use super::{Eviction, Housekeeping, Pressure, time_limit_us};
use crate::testing::{Fixture, Ground};

const OUT_OF_MEMORY: &str = "-OOM command not allowed when used memory > 'maxmemory'.";
const BASE_BYTES: u64 = 1_000_000;

/// A node that uses 1 MB without its keys, and has 100 KB for the keys.
fn fixture(policy: &str) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.base_memory_bytes = Some(BASE_BYTES);
    fixture.configure(&["maxmemory", "1100000", "maxmemory-policy", policy]);
    fixture
}

fn used_bytes(fixture: &mut Fixture) -> u64 {
    fixture.measure_memory();
    fixture.host.facts.used_memory_bytes
}

fn stream_text(fixture: &Fixture) -> String {
    let stream = &fixture.node.base.changes.stream.bytes();
    let slices = stream.slices(stream.kept_from(), usize::MAX);
    slices.iter().map(|slice| String::from_utf8_lossy(slice).into_owned()).collect()
}

fn info(fixture: &mut Fixture, name: &str) -> u64 {
    let text = fixture.text("INFO stats");
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    line.and_then(|number| number.parse().ok()).unwrap()
}

#[test]
#[ignore = "long"]
fn every_policy_keeps_to_the_limit() {
    for policy in [
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-adaptive",
        "allkeys-random",
        "volatile-lru",
        "volatile-lfu",
        "volatile-random",
        "volatile-ttl",
    ] {
        let mut fixture = fixture(policy);
        let value = "x".repeat(1000);
        for number in 0..300 {
            fixture.check(&format!("SET key:{number} {value} EX 1000"), "+OK");
            assert!(used_bytes(&mut fixture) < 1_102_000, "{policy}");
        }
        let evicted = info(&mut fixture, "evicted_keys");
        let keys = fixture.node.keyspace().len() as u64;
        assert!((80..100).contains(&keys), "{policy}: {keys} keys are left");
        assert_eq!(evicted, 300 - keys);
    }
}

#[test]
fn writes_are_refused_when_no_key_can_be_evicted() {
    for policy in ["noeviction", "volatile-lru", "volatile-ttl", "volatile-random"] {
        let mut fixture = fixture(policy);
        fixture.check("SET big x", "+OK");
        fixture.run("MULTI");
        fixture.check("SET k v", "+QUEUED");
        fixture.base_memory_bytes = Some(2 * BASE_BYTES);
        fixture.check(
            "EXEC",
            "-EXECABORT Transaction discarded because of: OOM command not allowed when used memory > 'maxmemory'.",
        );
        fixture.check_all(&[
            ("SET k v", OUT_OF_MEMORY),
            ("GET big", "\"x\""),
            ("MULTI", "+OK"),
            ("GET big", "+QUEUED"),
            ("EXEC", "[\"x\"]"),
            ("HEXPIRE none 1 FIELDS 1 f", "[:-2]"),
            ("MULTI", "+OK"),
            ("SET k v", OUT_OF_MEMORY),
            ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
            ("MULTI", "+OK"),
            ("DISCARD", "+OK"),
            ("APPEND big y", OUT_OF_MEMORY),
            ("DEL big", ":1"),
        ]);
        fixture.advance_ms(250);
        assert_eq!(info(&mut fixture, "current_eviction_exceeded_time"), 250);
        assert!(fixture.text("INFO stats").contains("write_refusals:OOM\r"));
        fixture.base_memory_bytes = Some(BASE_BYTES);
        assert!(fixture.text("INFO stats").contains("write_refusals:none\r"));
        fixture.check("SET k v", "+OK");
        assert_eq!(info(&mut fixture, "current_eviction_exceeded_time"), 0);
        assert_eq!(info(&mut fixture, "total_eviction_exceeded_time"), 250);
        assert_eq!(info(&mut fixture, "evicted_keys"), 0);
    }
}

#[test]
fn volatile_policies_evict_only_keys_with_an_expiry() {
    let mut fixture = fixture("volatile-lru");
    let value = "x".repeat(1000);
    for number in 0..40 {
        fixture.check(&format!("SET kept:{number} {value}"), "+OK");
    }
    for number in 0..200 {
        fixture.check(&format!("SET {number} {value} EX 100"), "+OK");
    }
    for number in 0..40 {
        fixture.check(&format!("EXISTS kept:{number}"), ":1");
    }
}

#[test]
fn the_adaptive_policy_shows_and_saves_its_counters_like_lfu() {
    let mut fixture = fixture("allkeys-adaptive");
    fixture.check_all(&[("SET k v", "+OK"), ("OBJECT FREQ k", ":1"), ("GET k", "\"v\""), ("SET k w", "+OK")]);
    fixture.advance_ms(600_000);
    fixture.check("OBJECT FREQ k", ":3");
    assert!(fixture.run("OBJECT IDLETIME k").starts_with("-ERR An LFU maxmemory policy is selected"));
    fixture.check_all(&[("DEBUG RELOAD", "+OK"), ("GET k", "\"w\""), ("OBJECT FREQ k", ":4")]);
    fixture.configure(&["maxmemory-policy", "allkeys-lfu"]);
    fixture.check_all(&[("SET new v", "+OK"), ("OBJECT FREQ new", ":5")]);
    assert!(fixture.run("CONFIG SET maxmemory-policy none").ends_with("allkeys-random, noeviction"));
}

#[test]
fn a_full_cache_frees_a_little_more_than_it_must() {
    let mut fixture =
        Fixture::with_configuration(&[("maxmemory", "1000000"), ("maxmemory-policy", "allkeys-lru")]);
    fixture.host.facts.used_memory_bytes = 0;
    (0..100).for_each(|number| fixture.check(&format!("SET {number:08} 1"), "+OK"));
    // A part of the used memory does not count for the limit.
    for used_bytes in (1_000_001..2_000_000).step_by(8) {
        fixture.host.facts.used_memory_bytes = used_bytes;
        fixture.run("PING");
        if fixture.node.stats().evicted_keys > 0 {
            break;
        }
    }
    // One key has 24 bytes, and the share of the limit is 244 bytes.
    assert_eq!(fixture.node.stats().evicted_keys, 11);
}

#[test]
fn slow_clients_do_not_cause_eviction() {
    let mut fixture = Fixture::new();
    fixture.base_memory_bytes = Some(BASE_BYTES);
    // Each reply is written at once, as in a transaction.
    fixture.configure(&["maxmemory", "30000000", "maxmemory-policy", "allkeys-lru", "reply-slice-size", "0"]);
    let value = "x".repeat(10_000);
    (0..1000).for_each(|_| drop(fixture.run(&format!("RPUSH list {value}"))));
    fixture.check("LLEN list", ":1000");
    let clients: Vec<_> = (0..5).map(|_| fixture.connect()).collect();
    // None of the clients reads its replies.
    for _ in 0..2 {
        for &client in &clients {
            fixture.send_as(client, &["LRANGE", "list", "0", "199"]);
        }
        fixture.check("SET k v", "+OK");
        fixture.check("LLEN list", ":1000");
    }
    assert!(fixture.host.facts.used_memory_bytes > 30_000_000);
    assert_eq!(fixture.node.base.core.stats.evicted_clients, 0);
    // The data of clients may use as much memory as the keys. Then the largest client is disconnected.
    fixture.send_as(clients[2], &["LRANGE", "list", "0", "-1"]);
    fixture.settle();
    fixture.check("LLEN list", ":1000");
    let connected: Vec<_> = clients.iter().map(|&client| fixture.is_connected(client)).collect();
    assert_eq!(connected, [true, true, false, true, true]);
    // The end of a client does not hide the growth of another one.
    fixture.send_as(clients[0], &["LRANGE", "list", "0", "799"]);
    fixture.settle();
    fixture.check("LLEN list", ":1000");
    assert_eq!(info(&mut fixture, "evicted_keys"), 0);
}

#[test]
fn messages_about_evicted_keys_evict_no_further_keys() {
    let mut fixture = fixture("allkeys-lru");
    fixture.configure(&["notify-keyspace-events", "Ee"]);
    for _ in 0..10 {
        let listener = fixture.connect();
        fixture.run_as(listener, "SUBSCRIBE __keyevent@0__:evicted");
    }
    (0..80).for_each(|number| fixture.check(&format!("SET {number:01000} v"), "+OK"));
    fixture.check("CONFIG SET maxmemory 1060000", "+OK");
    (0..5).for_each(|_| fixture.check("PING", "+PONG"));
    assert!((50..60).contains(&fixture.node.keyspace().len()), "{}", fixture.node.keyspace().len());
}

#[test]
fn a_lower_limit_takes_effect_at_once() {
    let mut fixture = fixture("allkeys-random");
    let value = "x".repeat(1000);
    (0..80).for_each(|number| drop(fixture.run(&format!("SET {number} {value}"))));
    fixture.check("CONFIG SET maxmemory 1050000", "+OK");
    let keys = fixture.node.keyspace().len();
    assert!((40..50).contains(&keys), "{keys}");
    assert!(!fixture.node.eviction.has_work());
}

#[test]
fn replicas_watchers_and_subscribers_are_informed() {
    for (is_lazy, name) in [("no", "DEL"), ("yes", "UNLINK")] {
        let mut fixture = fixture("allkeys-lru");
        fixture.configure(&["lazyfree-lazy-eviction", is_lazy, "notify-keyspace-events", "Ke"]);
        let listener = fixture.connect();
        let watcher = fixture.connect();
        let replica = fixture.connect();
        fixture.check("SET gone x", "+OK");
        fixture.run_as(listener, "PSUBSCRIBE *");
        fixture.run_as(watcher, "WATCH gone");
        fixture.run_as(watcher, "MULTI");
        fixture.run("WATCH gone");
        fixture.run("MULTI");
        fixture.run_as(replica, "REPLCONF listening-port 7000");
        fixture.run_as(replica, "PSYNC ? -1");
        let before = stream_text(&fixture);
        fixture.base_memory_bytes = Some(2 * BASE_BYTES);
        fixture.check("DISCARD", "+OK");
        assert_eq!(fixture.node.keyspace().len(), 0);
        fixture.base_memory_bytes = Some(BASE_BYTES);
        fixture.check_as(watcher, "EXEC", "nil");
        let message = r#"["pmessage", "*", "__keyspace@0__:gone", "evicted"]"#;
        assert_eq!(fixture.received(listener), [message]);
        let after = stream_text(&fixture);
        assert!(after[before.len()..].contains(&format!("{name}\r\n$4\r\ngone\r\n")), "{after}");
    }
}

#[test]
fn replicas_evict_only_if_configured() {
    let mut fixture = fixture("allkeys-lru");
    fixture.configure(&["replica-read-only", "no"]);
    fixture.check("SET k x", "+OK");
    fixture.check("REPLICAOF 127.0.0.1 1", "+OK");
    fixture.base_memory_bytes = Some(2 * BASE_BYTES);
    fixture.check_all(&[("SET k y", "+OK"), ("DBSIZE", ":1")]);
    fixture.configure(&["replica-ignore-maxmemory", "no"]);
    fixture.check("DBSIZE", ":0");
}

#[test]
fn nothing_is_evicted_while_clients_are_paused() {
    let mut fixture = fixture("allkeys-lru");
    fixture.check_all(&[("SET k x", "+OK"), ("CLIENT PAUSE 1000 WRITE", "+OK")]);
    fixture.base_memory_bytes = Some(2 * BASE_BYTES);
    fixture.check_all(&[("GET k", "\"x\""), ("CLIENT UNPAUSE", "+OK"), ("GET k", "nil")]);
}

#[test]
fn the_backlog_costs_no_keys() {
    let mut fixture = fixture("allkeys-lru");
    let base = &mut fixture.node.base;
    base.changes.stream.begin_history(&mut base.rng);
    let value = "x".repeat(1000);
    for _ in 0..200 {
        fixture.check(&format!("SET k {value}"), "+OK");
    }
    let backlog_bytes = fixture.node.base.changes.stream.bytes().size_bytes() as u64;
    assert!(backlog_bytes > 200_000);
    fixture.base_memory_bytes = Some(BASE_BYTES + backlog_bytes);
    fixture.check("DBSIZE", ":1");
    assert_eq!(info(&mut fixture, "evicted_keys"), 0);
}

#[test]
fn small_buffers_of_clients_cost_no_keys() {
    let mut fixture = fixture("allkeys-lru");
    let queuing = fixture.connect();
    fixture.check("SET k x", "+OK");
    fixture.run_as(queuing, "MULTI");
    for _ in 0..300 {
        fixture.run_as(queuing, &format!("SET other {}", "x".repeat(500)));
    }
    assert!(used_bytes(&mut fixture) > 1_100_000);
    fixture.check("DBSIZE", ":1");
}

#[test]
fn a_moved_key_that_does_not_fit_evicts_nothing() {
    let mut fixture = fixture("allkeys-lru");
    // The payload is much smaller than the value.
    fixture.check("SETRANGE first 50000 x", ":50001");
    let client = fixture.first();
    fixture.send_as(client, &["DUMP", "first"]);
    let payload = fixture.values(client)[0].as_bytes().unwrap().to_vec();
    let mut restore = |key: &[u8]| {
        fixture.send_as(client, &[b"RESTORE-ASKING".as_slice(), key, b"0", &payload, b"REPLACE"]);
        fixture.received(client).concat()
    };
    assert!(restore(b"second").starts_with("-OOM The moved key does not fit"));
    assert_eq!(restore(b"first"), "+OK");
    fixture.check("DBSIZE", ":1");
    assert_eq!(info(&mut fixture, "evicted_keys"), 0);
}

#[test]
fn tenacity_sets_a_time_limit() {
    let limits: Vec<_> = [0, 1, 10, 11, 50, 99, 100].map(time_limit_us).to_vec();
    assert_eq!(limits[..4], [0, 50, 500, 575]);
    assert_eq!(limits[4] / 1000, 133);
    assert_eq!(limits[5] / 1_000_000, 126);
    assert_eq!(limits[6], u64::MAX);
}

#[test]
fn the_time_over_the_limit_counts_until_memory_is_free() {
    let mut ground = Ground::new("maxmemory 1000000");
    let mut eviction = Eviction::default();
    for (used_bytes, pressure, exceeded_us) in [
        (2_000_000, Pressure::Failed, (7, 7)),
        (2_000_000, Pressure::Failed, (14, 14)),
        (1, Pressure::Fine, (14, 0)),
    ] {
        ground.host.facts.used_memory_bytes = used_bytes;
        assert_eq!(eviction.evict(&mut ground.below(), None, Housekeeping::default()), pressure);
        ground.host.advance_us(7);
        assert_eq!(eviction.exceeded_us(&ground.below()), exceeded_us);
    }
}
