//! Tests of HSETEX, HGETEX and HGETDEL. The replies are those of Redis 8.2.

use crate::testing::{Fixture, WRONG_TYPE};

const AT: u64 = Fixture::START_MS + 10_000;

/// Runs each command and compares its reply, its propagated commands and its events.
/// `@` is the time in ten seconds.
#[track_caller]
fn check_effects(fixture: &mut Fixture, cases: &[(&str, &str, &[&str], &[&str])]) {
    for (line, reply, propagated, events) in cases {
        fixture.check(line, reply);
        let propagated: Vec<_> = propagated.iter().map(|line| line.replace('@', &AT.to_string())).collect();
        assert_eq!(fixture.propagated(line), propagated, "{line}");
        assert_eq!(fixture.events(), *events, "{line}");
        assert_eq!(fixture.effects.dirty > 0, !propagated.is_empty(), "{line}");
    }
}

#[test]
fn hsetex_sets_fields_with_an_expiry() {
    let mut fixture = Fixture::default();
    check_effects(
        &mut fixture,
        &[
            (
                "HSETEX h EX 10 FIELDS 2 a 1 b 2",
                ":1",
                &["HSETEX h PXAT @ FIELDS 2 a 1 b 2"],
                &["new 0 h", "hset 0 h", "hexpire 0 h"],
            ),
            ("HTTL h FIELDS 2 a b", "[:10 :10]", &[], &[]),
            (
                "HSETEX h keepttl FIELDS 2 a 3 c 3",
                ":1",
                &["HSETEX h KEEPTTL FIELDS 2 a 3 c 3"],
                &["hset 0 h"],
            ),
            ("HTTL h FIELDS 3 a b c", "[:10 :10 :-1]", &[], &[]),
            ("HSETEX h fields 1 a 4", ":1", &["HSETEX h FIELDS 1 a 4"], &["hset 0 h"]),
            ("HTTL h FIELDS 3 a b c", "[:-1 :10 :-1]", &[], &[]),
            ("HGETALL h", "[\"a\" \"4\" \"b\" \"2\" \"c\" \"3\"]", &[], &[]),
            (
                "HSETEX h px 10000 FXX FIELDS 1 c 5",
                ":1",
                &["HSETEX h PXAT @ FIELDS 1 c 5"],
                &["hset 0 h", "hexpire 0 h"],
            ),
            // An expiry in the past deletes the fields.
            (
                "HSETEX h EXAT 1 FIELDS 2 a 1 new 2",
                ":1",
                &["HDEL h a", "HDEL h new"],
                &["hset 0 h", "hdel 0 h"],
            ),
            ("HSETEX h EX 0 FIELDS 1 b 1", ":1", &["HDEL h b"], &["hset 0 h", "hdel 0 h"]),
            ("HSETEX h PXAT 1 FIELDS 1 c 1", ":1", &["HDEL h c"], &["hset 0 h", "hdel 0 h", "del 0 h"]),
            (
                "HSETEX h PX 0 FIELDS 1 c 1",
                ":1",
                &["HDEL h c"],
                &["new 0 h", "hset 0 h", "hdel 0 h", "del 0 h"],
            ),
        ],
    );
    fixture.check("EXISTS h", ":0");
    assert_eq!(fixture.keyspace.database(0).timed_collections_len(), 0);
}

#[test]
fn hsetex_checks_its_conditions() {
    // Each case has the condition, the fields, and whether they are set. Only the field `old` exists.
    for (condition, fields, is_set) in [
        ("FNX", "1 new 2", true),
        ("FNX", "2 new 2 old 2", false),
        ("FXX", "1 old 2", true),
        ("fxx", "2 old 2 new 2", false),
        ("NX", "1 new 2", false),
        ("XX", "1 new 2", true),
        ("XX FNX", "1 new 2", true),
        ("XX FNX", "1 old 2", false),
    ] {
        let mut fixture = Fixture::after(&["HSET h old 1"]);
        let line = format!("HSETEX h {condition} FIELDS {fields}");
        fixture.check(&line, if is_set { ":1" } else { ":0" });
        let propagated = if is_set { vec![format!("HSETEX h FIELDS {fields}")] } else { Vec::new() };
        assert_eq!(fixture.propagated(&line), propagated, "{line}");
    }
    let mut fixture = Fixture::default();
    fixture.check_all(&[
        ("HSETEX none XX FIELDS 1 a 1", ":0"),
        ("HSETEX none FXX FIELDS 1 a 1", ":0"),
        ("EXISTS none", ":0"),
        ("HSETEX none NX FIELDS 1 a 1", ":1"),
        ("HSETEX other FNX EX 10 FIELDS 1 a 1", ":1"),
    ]);
    // An expired field does not exist any more.
    fixture.now_ms += 10_001;
    fixture.check("HSETEX other FXX FIELDS 1 a 1", ":0");
    fixture.check("EXISTS other", ":0");
}

#[test]
fn hgetex_returns_values_and_changes_expiries() {
    let mut fixture = Fixture::after(&["HSET h a 1 b 2 c 3"]);
    check_effects(
        &mut fixture,
        &[
            ("HGETEX h FIELDS 2 a none", "[\"1\" nil]", &[], &[]),
            (
                "HGETEX h EX 10 FIELDS 3 a none b",
                "[\"1\" nil \"2\"]",
                &["HPEXPIREAT h @ FIELDS 2 a b"],
                &["hexpire 0 h"],
            ),
            ("HTTL h FIELDS 3 a b c", "[:10 :10 :-1]", &[], &[]),
            (
                "HGETEX h persist FIELDS 3 a c none",
                "[\"1\" \"3\" nil]",
                &["HPERSIST h FIELDS 1 a"],
                &["hpersist 0 h"],
            ),
            ("HGETEX h PERSIST FIELDS 1 a", "[\"1\"]", &[], &[]),
            ("HGETEX h EX 10 FIELDS 1 none", "[nil]", &[], &[]),
            ("HGETEX h PXAT 1 FIELDS 2 a b", "[\"1\" \"2\"]", &["HDEL h a", "HDEL h b"], &["hdel 0 h"]),
            ("HGETEX h PX 0 FIELDS 2 c c", "[\"3\" nil]", &["HDEL h c"], &["hdel 0 h", "del 0 h"]),
            ("HGETEX h PX 10 FIELDS 2 a b", "[nil nil]", &[], &[]),
        ],
    );
}

#[test]
fn hgetdel_returns_values_and_deletes_the_fields() {
    let mut fixture = Fixture::after(&["HSET h a 1 b 2 c 3", "HPEXPIRE h 5 FIELDS 1 c"]);
    check_effects(
        &mut fixture,
        &[
            ("HGETDEL h FIELDS 1 none", "[nil]", &[], &[]),
            ("HGETDEL h FIELDS 3 a none a", "[\"1\" nil nil]", &["HDEL h a"], &["hdel 0 h"]),
        ],
    );
    fixture.now_ms += 5;
    fixture.check("HGETDEL h FIELDS 2 c b", "[nil \"2\"]");
    assert_eq!(fixture.propagated(""), ["HDEL h c", "HDEL h b"]);
    assert_eq!(fixture.events(), ["hexpired 0 h", "hdel 0 h", "del 0 h"]);
    fixture.check("HGETDEL h FIELDS 2 a b", "[nil nil]");
}

#[test]
fn wrong_arguments_are_refused() {
    const CONDITIONS: &str = "-ERR Only one of FXX or FNX arguments can be specified";
    const EXPIRIES: &str = "-ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified";
    const ARITY: &str = "-ERR wrong number of arguments";
    const INTEGER: &str = "-ERR value is not an integer or out of range";
    const MISSING: &str = "-ERR Mandatory argument FIELDS is missing or not at the right position";
    const COUNT: &str = "-ERR Number of fields must be a positive integer";
    const OTHER: &str = "-ERR The `numfields` parameter must match the number of arguments";
    let mut fixture = Fixture::after(&["HSET h a 1", "SET s x"]);
    fixture.check_all(&[
        ("HSETEX s FIELDS 1 a 1", WRONG_TYPE),
        ("HSETEX s EX x FIELDS 1 a 1", INTEGER),
        ("HSETEX h EX -1 FIELDS 1 a 1", "-ERR invalid expire time, must be >= 0"),
        ("HSETEX h EX 99999999999999999 FIELDS 1 a 1", "-ERR invalid expire time in 'hsetex' command"),
        ("HSETEX h PX 999999999999999 FIELDS 1 a 1", "-ERR invalid expire time in 'hsetex' command"),
        ("HSETEX h FNX FXX FIELDS 1 a 1", CONDITIONS),
        ("HSETEX h FNX FNX FIELDS 1 a 1", CONDITIONS),
        ("HSETEX h NX XX FIELDS 1 a 1", "-ERR syntax error"),
        ("HSETEX h EX 10 PX 10 FIELDS 1 a 1", EXPIRIES),
        ("HSETEX h KEEPTTL EX 10 FIELDS 1 a 1", EXPIRIES),
        ("HSETEX h PERSIST FIELDS 1 a 1", "-ERR unknown argument: PERSIST"),
        ("HSETEX h EX 10 FIELDS 0 a 1", "-ERR invalid number of fields"),
        ("HSETEX h EX 10 FIELDS x a 1", "-ERR invalid number of fields"),
        ("HSETEX h EX 10 FIELDS 99999999999 a 1", "-ERR invalid number of fields"),
        ("HSETEX h EX 10 FIELDS 2 a 1", ARITY),
        ("HSETEX h EX 10 FIELDS 1 a 1 b 2", "-ERR unknown argument: b"),
        ("HSETEX h FIELDS 1 a 1 EX", "-ERR missing expire time"),
        ("HSETEX h NX FNX EX 10", "-ERR missing FIELDS argument"),
        ("HGETEX s EX x FIELDS 1 a", WRONG_TYPE),
        ("HGETEX h EX x FIELDS 1 a", INTEGER),
        ("HGETEX h EX 99999999999999999 FIELDS 1 a", "-ERR invalid expire time in 'hgetex' command"),
        ("HGETEX h EX 10 PERSIST FIELDS 1 a", &EXPIRIES.replace("KEEPTTL", "PERSIST")),
        ("HGETEX h KEEPTTL FIELDS 1 a", "-ERR unknown argument: KEEPTTL"),
        ("HGETEX h EX 10 FIELDS 0 a", "-ERR invalid number of fields"),
        ("HGETEX h EX 10 FIELDS 1 a b", "-ERR unknown argument: b"),
        ("HGETDEL s FIELDS 0 a", WRONG_TYPE),
        ("HGETDEL h FIELD 1 a", MISSING),
        ("HGETDEL none FIELDS x a", COUNT),
        ("HGETDEL h FIELDS 2 a", OTHER),
        ("HGETALL h", "[\"a\" \"1\"]"),
    ]);
}

/// These are the commands with which Redis 8 and Valkey 9 replicate HSETEX, HINCRBY and HINCRBYFLOAT.
#[test]
fn replicas_keep_fields_until_the_primary_deletes_them() {
    let mut fixture = Fixture::after(&["HSET h a 1 b 2"]);
    fixture.access.on_replica = true;
    fixture.access.from_primary = true;
    fixture.check_all(&[
        ("HSETEX h PXAT 1 FIELDS 1 a 1.75", ":1"),
        ("HSETEX h KEEPTTL FIELDS 2 a 2 b 3", ":1"),
        ("HLEN h", ":2"),
        ("HPEXPIRETIME h FIELDS 2 a b", "[:1 :-1]"),
        // Valkey accepts times that are too late for Redis.
        ("HSETEX h PXAT 1001797877661296 FIELDS 1 b 3", ":1"),
        ("HPEXPIRETIME h FIELDS 1 b", "[:281474976710655]"),
    ]);
}

#[test]
fn options_may_follow_the_fields() {
    Fixture::default().check_all(&[
        ("HSETEX h FIELDS 2 a 1 EX 2 EX 100 FNX", ":1"),
        ("HEXPIRE h 50 FIELDS 1 a GT", "[:0]"),
        ("HGETEX h FIELDS 1 EX PERSIST", "[\"2\"]"),
        ("HTTL h FIELDS 2 a EX", "[:100 :-1]"),
        ("HEXPIRE h 50 NX FIELDS 1 a XX", "-ERR Multiple condition flags specified"),
        ("HGETEX h FIELDS 1 a FIELDS 1 b", "-ERR FIELDS keyword specified multiple times"),
    ]);
}

#[test]
fn events_name_the_changed_fields() {
    let mut fixture = Fixture::after(&["HSET h stays 1"]);
    fixture.options.field_events = true;
    for (line, expected) in [
        ("HSET h a 1 b 2", "hset a b"),
        ("HSETNX h a 1", ""),
        ("HINCRBY h c 1", "hincrby c"),
        ("HSETEX h EX 9 FIELDS 1 d 1", "hset d, hexpire d"),
        ("HPERSIST h FIELDS 2 a d", "hpersist d"),
        ("HPEXPIRE h 1 FIELDS 2 a none", "hexpire a"),
        ("HDEL h a b b", "hexpired a, hdel b"),
        ("HGETDEL h FIELDS 2 c none", "hdel c"),
    ] {
        fixture.run(line);
        fixture.now_ms += 1;
        let events = fixture.effects.events.iter();
        let events =
            events.map(|event| format!("{} {}", event.name, event.fields.join(&b' ').escape_ascii()));
        assert_eq!(events.collect::<Vec<_>>().join(", "), expected, "{line}");
    }
}
