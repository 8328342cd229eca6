//! Tests of replies that are written in slices.

use crate::testing::Fixture;
use shoal_protocol::OwnedRequest;
use shoal_protocol::value::Value;
use shoal_server_core::{ClientService as _, Close, Handle, Service as _};
use shoal_state_machine::Rng;

const READS: [&str; 31] = [
    "HGETALL h",
    "HKEYS h",
    "HVALS h",
    "HSCAN h 0 COUNT 100000",
    "SMEMBERS s",
    "SINTER s t",
    "SUNION s t missing",
    "SDIFF s t",
    "SINTERCARD 2 s t",
    "LRANGE l 0 -1",
    "LRANGE l 7 -9",
    "LPOS l 3 COUNT 0",
    "SORT l ALPHA DESC",
    "SORT s",
    "ZRANGE z 0 -1 WITHSCORES",
    "ZREVRANGEBYSCORE z 400 5",
    "ZUNION 2 z s WITHSCORES",
    "GEOSEARCH z FROMLONLAT -180 -85 BYRADIUS 500 km ASC",
    "XRANGE x - +",
    "XREVRANGE x + 2 COUNT 77",
    "XREAD STREAMS x 0",
    "ARSCAN a 0 1000",
    "AROP a 0 1000 SUM",
    "DUMP h",
    "DUMP s",
    "DUMP l",
    "DUMP z",
    "DUMP x",
    "DUMP a",
    "KEYS *",
    "KEYS k1*",
];

/// `?` is a random number.
const ADDITIONS: [&str; 10] = [
    "HSET h f? ? g? v?",
    "HPEXPIRE h ?0 FIELDS 1 f?",
    "SADD s m? n?",
    "SADD t m?",
    "RPUSH l ? e?",
    "ZADD z ? m? ? n?",
    "XADD x * f ?",
    "ARSET a ? ?",
    "SET k? v",
    "SET k? v PX ?1",
];

const OTHER_CHANGES: [&str; 10] = [
    "HDEL h f? g?",
    "SREM s m? n?",
    "SPOP t",
    "LPOP l 3",
    "LSET l 20 ?",
    "ZREMRANGEBYRANK z 5 9",
    "ZINCRBY z ? m?",
    "XTRIM x MAXLEN ?",
    "ARDEL a ?",
    "DEL k? k?",
];

const UPHEAVALS: [&str; 9] = [
    "FLUSHALL",
    "FLUSHDB SYNC",
    "SWAPDB 0 1",
    "DEL h s l z x a",
    "RENAME h l",
    "MOVE z 2",
    "COPY s z REPLACE",
    "PEXPIRE l 1",
    "CONFIG SET reply-slice-size 0",
];

fn run_one_of(fixture: &mut Fixture, lines: &[&str], rng: &mut Rng) {
    let line = lines[rng.index(lines.len())];
    let pieces = line.split('?').map(str::to_owned);
    let line = pieces.reduce(|line, piece| format!("{line}{}{piece}", 1 + rng.below(400))).unwrap();
    fixture.run(&line);
}

fn send(fixture: &mut Fixture, client: Handle, line: &str) {
    fixture.send_as(client, &line.split(' ').collect::<Vec<_>>());
}

/// Reads until `count` replies have arrived. `between` runs before each further slice.
fn receive(
    fixture: &mut Fixture,
    client: Handle,
    count: usize,
    mut between: impl FnMut(&mut Fixture),
) -> Vec<Value> {
    let mut values = fixture.values(client);
    for _ in 0..100_000 {
        if values.len() >= count {
            return values;
        }
        between(fixture);
        fixture.settle();
        values.append(&mut fixture.values(client));
    }
    panic!("the reply does not end");
}

/// The order of KEYS is arbitrary.
fn comparable(line: &str, reply: &Value) -> Vec<String> {
    let mut texts = match reply {
        Value::Array(keys) if line.starts_with("KEYS") => keys.iter().map(|key| format!("{key:?}")).collect(),
        other => vec![format!("{other:?}")],
    };
    texts.sort();
    texts
}

#[test]
#[ignore = "long"]
fn a_long_reply_is_that_of_its_first_moment() {
    for seed in 0..6 {
        println!("seed {seed}");
        let limits = ["hash", "set", "zset"].map(|kind| format!("{kind}-max-listpack-entries"));
        let mut directives: Vec<_> = limits.iter().map(|name| (name.as_str(), "8")).collect();
        directives.extend([("list-max-listpack-size", "7"), ("stream-node-max-entries", "5")]);
        let mut fixture = Fixture::with_configuration_and_seed(&directives, seed);
        let mut rng = Rng::new(seed);
        let reader = fixture.connect();
        fixture.run_as(reader, if seed % 2 == 0 { "HELLO 2" } else { "HELLO 3" });
        let mut needs_data = true;
        for line in READS {
            if std::mem::take(&mut needs_data) {
                fixture.run("FLUSHALL");
                (0..1500).for_each(|_| run_one_of(&mut fixture, &ADDITIONS, &mut rng));
            }
            fixture.run("CONFIG SET reply-slice-size 0");
            // The first read removes expired fields.
            for _ in 0..8 {
                fixture.run("HLEN h");
            }
            send(&mut fixture, reader, line);
            let expected = fixture.values(reader).remove(0);
            fixture.run(&format!("CONFIG SET reply-slice-size {}", [1, 40, 300][rng.index(3)]));
            send(&mut fixture, reader, line);
            send(&mut fixture, reader, "ECHO behind");
            let replies = receive(&mut fixture, reader, 2, |fixture| {
                let is_upheaval = rng.chance(1, 300);
                needs_data |= is_upheaval;
                let usual: &[&str] = if rng.chance(1, 2) { &ADDITIONS } else { &OTHER_CHANGES };
                run_one_of(fixture, if is_upheaval { &UPHEAVALS } else { usual }, &mut rng);
                fixture.advance_ms(rng.below(8));
            });
            assert_eq!(comparable(line, &replies[0]), comparable(line, &expected), "{line}");
            assert_eq!(replies[1].as_text().as_deref(), Some("behind"), "{line}");
            assert_eq!(fixture.node.keyspace().view_memory().bytes(), 0, "{line}");
        }
    }
}

/// A hash of about 400 KB, and a client that has asked for it.
fn with_reader(directives: &[(&str, &str)], first: &[&str]) -> (Fixture, Handle) {
    let mut fixture = Fixture::with_configuration(&[&[("reply-slice-size", "1000")], directives].concat());
    let fields = (0..4000).flat_map(|number| [format!("f{number}"), "v".repeat(90)]);
    fixture.send_as(
        fixture.first(),
        &["HSET".to_owned(), "h".to_owned()].into_iter().chain(fields).collect::<Vec<_>>(),
    );
    fixture.values(fixture.first());
    let reader = fixture.connect();
    for line in first {
        fixture.run_as(reader, line);
    }
    send(&mut fixture, reader, "HGETALL h");
    (fixture, reader)
}

fn length(reply: &Value) -> usize {
    match reply {
        Value::Array(values) => values.len() / 2,
        Value::Map(pairs) => pairs.len(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_client_that_does_not_read_holds_little_and_its_commands_run() {
    let (mut fixture, reader) = with_reader(&[], &[]);
    (0..10).for_each(|_| send(&mut fixture, reader, "HGETALL h"));
    send(&mut fixture, reader, "HDEL h f1");
    fixture.advance_ms(100);
    fixture.check("HLEN h", ":3999");
    assert!(fixture.node.output_waiting_bytes(reader).unwrap() < 4000);
    assert!(!fixture.node.has_more());
    assert!((1..11 * 10_000).contains(&fixture.node.keyspace().view_memory().bytes()));
    let replies = receive(&mut fixture, reader, 12, |_| ());
    assert!(replies[..11].iter().all(|reply| length(reply) == 4000));
}

#[test]
fn a_reply_beyond_the_limits_ends_with_its_key() {
    for limit in [("client-output-buffer-limit", "normal 200kb 0 0"), ("maxmemory-clients", "200kb")] {
        let (mut fixture, reader) = with_reader(&[], &[]);
        fixture.configure(&[limit.0, limit.1]);
        fixture.run("HDEL h f1");
        (0..3).for_each(|_| fixture.advance_ms(100));
        assert!(fixture.is_connected(reader), "{limit:?}");
        fixture.run("DEL h");
        (0..4).for_each(|_| fixture.advance_ms(100));
        assert!(!fixture.is_connected(reader), "{limit:?}");
        assert_eq!(fixture.node.keyspace().view_memory().bytes(), 0);
    }
}

#[test]
fn a_reply_within_the_limits_survives_its_key() {
    for limit in [("client-output-buffer-limit", "normal 200kb 0 0"), ("maxmemory-clients", "400kb")] {
        let (mut fixture, first) = with_reader(&[], &[]);
        fixture.disconnect(first);
        fixture.configure(&[limit.0, limit.1]);
        let reader = fixture.connect();
        send(&mut fixture, reader, "HKEYS h");
        fixture.run("DEL h");
        (0..4).for_each(|_| fixture.advance_ms(100));
        assert_eq!(fixture.node.keyspace().view_memory().bytes(), 0);
        assert_eq!(length(&fixture.values(reader)[0]), 2000, "{limit:?}");
    }
}

#[test]
fn an_invalidation_follows_the_reply() {
    let (mut fixture, reader) = with_reader(&[], &["HELLO 3", "CLIENT TRACKING ON"]);
    fixture.run("HSET h new 1");
    let replies = receive(&mut fixture, reader, 2, |_| ());
    assert_eq!(length(&replies[0]), 4000);
    assert!(matches!(replies[1], Value::Push(_)));
}

#[test]
fn the_logs_get_one_entry_at_the_end() {
    let directives = [("slowlog-log-slower-than", "0"), ("commandlog-reply-larger-than", "400000")];
    let (mut fixture, reader) = with_reader(&directives, &[]);
    let entries = |fixture: &mut Fixture, line| fixture.run(line).matches("HGETALL").count();
    assert_eq!(entries(&mut fixture, "SLOWLOG GET 100"), 0);
    send(&mut fixture, reader, "PING");
    receive(&mut fixture, reader, 2, |_| ());
    assert_eq!(entries(&mut fixture, "SLOWLOG GET 100"), 1);
    assert_eq!(entries(&mut fixture, "COMMANDLOG GET 100 large-reply"), 1);
}

#[test]
fn transactions_scripts_and_silent_clients_leave_no_gap() {
    let (mut fixture, reader) = with_reader(&[], &["MULTI"]);
    send(&mut fixture, reader, "EXEC");
    assert_eq!(fixture.values(reader).len(), 2);
    fixture.check("EVAL \"return #redis.call('HGETALL', 'h')\" 0", ":8000");
    send(&mut fixture, reader, "CLIENT REPLY SKIP");
    send(&mut fixture, reader, "HGETALL h");
    fixture.check_as(reader, "PING", "+PONG");
}

#[test]
fn a_view_claims_what_only_readers_have() {
    let claimed = |readers: usize, lines: &[&str]| {
        let (mut fixture, _) = with_reader(&[], &[]);
        let other = fixture.connect();
        for line in ["SELECT 1", "SADD s a"] {
            fixture.run_as(other, line);
        }
        for _ in 1..readers {
            let reader = fixture.connect();
            send(&mut fixture, reader, "HGETALL h");
        }
        for line in lines {
            fixture.run_as(if *line == "FLUSHDB" { other } else { fixture.first() }, line);
        }
        (0..3).for_each(|_| fixture.advance_ms(100));
        fixture.node.keyspace().view_memory().bytes()
    };
    assert!(claimed(1, &["HSET h f v", "FLUSHDB"]) < 20_000);
    let whole = 400_000..600_000;
    assert!(whole.contains(&claimed(1, &["FLUSHALL SYNC", "HSET h f v"])));
    assert!(whole.contains(&claimed(1, &["HSET h f v", "DEL h", "HSET h f v"])));
    assert!(whole.contains(&claimed(5, &["DEL h"])));
}

#[test]
fn a_client_that_has_ended_its_input_keeps_its_limits() {
    let (mut fixture, reader) = with_reader(&[("client-output-buffer-limit", "normal 200kb 0 0")], &[]);
    assert!(fixture.node.input_ended(reader));
    fixture.node.take_pending(&mut Vec::new());
    let delete = OwnedRequest::new(["DEL", "h"]);
    let first = fixture.first();
    fixture.node.execute(fixture.host.clock, &mut fixture.host, first, delete.as_request());
    for _ in 0..4 {
        fixture.host.advance_us(100_000);
        fixture.node.work(&mut fixture.host);
    }
    assert_eq!(fixture.node.core().close_of(reader), Close::Now);
}

#[test]
fn a_client_that_takes_its_reply_is_not_idle() {
    let (mut fixture, reader) = with_reader(&[], &[]);
    fixture.configure(&["timeout", "1"]);
    assert_eq!(length(&receive(&mut fixture, reader, 1, |fixture| fixture.advance_ms(100))[0]), 4000);
}

#[test]
fn a_tiny_output_limit_tears_no_reply() {
    let mut fixture = Fixture::with_configuration(&[("client-output-buffer-limit", "normal 1000 0 0")]);
    (0..20).for_each(|_| drop(fixture.run(&format!("RPUSH l {}", "v".repeat(100)))));
    fixture.check_all(&[("MULTI", "+OK"), ("LRANGE l 0 -1", "+QUEUED")]);
    assert_eq!(fixture.run("EXEC").matches('v').count(), 2000);
}

#[test]
fn only_a_few_searches_outlast_the_input_of_their_clients() {
    let (mut fixture, _) = with_reader(&[], &[]);
    let first = fixture.first();
    fixture.send_as(first, &["CONFIG", "SET", "reply-slice-size", "1"]);
    fixture.send_as(first, &["FT.CREATE", "i", "SCHEMA", "t", "TAG"]);
    let query = OwnedRequest::new(["FT.SEARCH", "i", "*"]);
    let stays = [(); 5].map(|()| fixture.connect()).map(|client| {
        fixture.node.execute(fixture.host.clock, &mut fixture.host, client, query.as_request());
        fixture.node.input_ended(client)
    });
    assert_eq!(stays, [true, true, true, true, false]);
}
