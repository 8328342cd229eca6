//! Tests of XDELEX and XACKDEL, and of trimming with KEEPREF, DELREF and ACKED.
//! The replies are those of Redis 8.2.

use crate::testing::{Fixture, WRONG_TYPE};

/// A stream `s` of entries 1-1, 2-1, and so on, with the groups `g` and `h`.
/// Both have read the first `read` entries, and `g` has acknowledged some of them. A node holds two entries.
fn stream(entries: u64, read: u64, acknowledged: &str) -> Fixture {
    let mut fixture = Fixture::default();
    fixture.options.limits.stream_node_max_entries = 2;
    for number in 1..=entries {
        fixture.run(&format!("XADD s {number}-1 f v"));
    }
    for group in ["g", "h"] {
        fixture.check(&format!("XGROUP CREATE s {group} 0"), "+OK");
        fixture.run(&format!("XREADGROUP GROUP {group} c COUNT {read} STREAMS s >"));
    }
    if !acknowledged.is_empty() {
        fixture.run(&format!("XACK s g {acknowledged}"));
    }
    fixture
}

/// The times of the entries that remain, and of the entries that are pending in `g`.
fn remaining(fixture: &mut Fixture) -> (String, String) {
    let times = |reply: String| {
        let words = reply.split(['[', ' ']).filter_map(|word| word.strip_prefix('"'));
        words.filter_map(|word| word.strip_suffix("-1\"")).collect::<Vec<_>>().join(" ")
    };
    (times(fixture.run("XRANGE s - +")), times(fixture.run("XPENDING s g - + 100")))
}

#[test]
fn entries_are_deleted_with_their_references() {
    // Each case has the command, the reply, the remaining entries, the entries pending in `g`, and whether it
    // is propagated.
    for (line, reply, entries, pending, is_propagated) in [
        ("XDELEX s IDS 2 1-1 9-9", "[:1 :-1]", "2 3 4", "1 2", true),
        ("XDELEX s KEEPREF IDS 1 1-1", "[:1]", "2 3 4", "1 2", true),
        ("XDELEX s IDS 1 1-1 delref", "[:1]", "2 3 4", "2", true),
        ("XDELEX s ACKED IDS 2 3-1 9-9", "[:2 :2]", "1 2 3 4", "1 2", false),
        ("XDELEX s ACKED IDS 3 1-1 2-2 4-1", "[:2 :-1 :2]", "1 2 3 4", "1 2", false),
        ("XACKDEL s g IDS 2 1-1 3-1", "[:1 :-1]", "2 3 4", "2", true),
        ("XACKDEL s g DELREF IDS 1 1-1", "[:1]", "2 3 4", "2", true),
        ("XACKDEL s g ACKED IDS 1 1-1", "[:2]", "1 2 3 4", "2", true),
        ("XACKDEL s nogroup IDS 1 1-1", "[:-1]", "1 2 3 4", "1 2", false),
    ] {
        let mut fixture = stream(4, 3, "3-1");
        fixture.check(line, reply);
        let propagated = if is_propagated { vec![line.to_owned()] } else { Vec::new() };
        assert_eq!(fixture.propagated(line), propagated, "{line}");
        let has_event = fixture.events() == ["xdel 0 s"];
        assert_eq!(has_event, entries == "2 3 4", "{line}");
        assert_eq!(remaining(&mut fixture), (entries.to_owned(), pending.to_owned()), "{line}");
    }
}

#[test]
fn references_outlive_their_entries() {
    let mut fixture = stream(3, 3, "");
    fixture.check("XDELEX s IDS 2 1-1 2-1", "[:1 :1]");
    fixture.check("XDELEX s DELREF IDS 1 1-1", "[:-1]");
    assert_eq!(fixture.propagated("line"), ["line"], "replicas also have the reference");
    fixture.check_all(&[
        ("XACKDEL s g ACKED IDS 1 2-1", "[:2]"),
        ("XACKDEL s h ACKED IDS 1 2-1", "[:1]"),
        ("XACKDEL s g IDS 2 3-1 3-1", "[:1 :-1]"),
        ("XPENDING s h", "[:1 \"3-1\" \"3-1\" [[\"c\" \"1\"]]]"),
        ("XACKDEL s h IDS 1 3-1", "[:1]"),
        ("XLEN s", ":0"),
        ("EXISTS s", ":1"),
        // Without groups, no entry has references.
        ("XADD new 1-1 f v", "\"1-1\""),
        ("XDELEX new ACKED IDS 1 1-1", "[:1]"),
    ]);
}

#[test]
fn trimming_respects_references() {
    // Each case has the acknowledged entries of eight, the trimming, and the entries that remain.
    for (acknowledged, trimming, entries) in [
        ("2-1 5-1 6-1 7-1", "MAXLEN 4 ACKED", "1 3 4 8"),
        ("2-1 5-1 6-1 7-1", "MAXLEN 5 ACKED", "1 3 4 7 8"),
        // Redis ends after the node of the entries 3 and 4.
        ("2-1 5-1 6-1 7-1", "MAXLEN 6 ACKED", "1 3 4 5 6 7 8"),
        ("2-1 5-1 6-1 7-1", "MINID 6 ACKED", "1 3 4 6 7 8"),
        ("1-1 2-1 3-1", "MINID 4 ACKED", "4 5 6 7 8"),
        ("3-1 4-1", "acked MAXLEN 0", "1 2 5 6 7 8"),
        ("", "MAXLEN 0 ACKED", "1 2 3 4 5 6 7 8"),
        ("", "MAXLEN 3 DELREF", "6 7 8"),
        ("", "MINID 4 DELREF", "4 5 6 7 8"),
        ("", "MAXLEN ~ 5 KEEPREF", "3 4 5 6 7 8"),
        // Every entry is checked, so the trimming is exact.
        ("", "MAXLEN ~ 5 DELREF", "4 5 6 7 8"),
    ] {
        let mut fixture = stream(8, 8, acknowledged);
        fixture.run("XGROUP DESTROY s h");
        let line = format!("XTRIM s {trimming}");
        let deleted = 8 - entries.split(' ').count();
        fixture.check(&line, &format!(":{deleted}"));
        assert_eq!(fixture.effects.dirty, deleted as u64);
        let (left, pending) = remaining(&mut fixture);
        assert_eq!(left, entries, "{line}");
        if trimming.ends_with("DELREF") {
            assert_eq!(pending, entries, "{line}");
        }
    }
}

#[test]
fn trimming_is_propagated_exactly() {
    for (line, propagated) in [
        ("XTRIM s MAXLEN ~ 3 DELREF", "XTRIM s MAXLEN = 3 DELREF"),
        ("XTRIM s ACKED MINID ~ 3-1", "XTRIM s ACKED MINID = 3-1"),
        ("XTRIM s MAXLEN 3 ACKED", "XTRIM s MAXLEN 3 ACKED"),
        ("XTRIM s MAXLEN ~ 3 KEEPREF", "XTRIM s MAXLEN = 4 KEEPREF"),
        ("XADD s MAXLEN ~ 3 DELREF 7-* f v", "XADD s MAXLEN = 3 DELREF 7-0 f v"),
        ("XADD s KEEPREF * f v", "XADD s KEEPREF 1700000000000-0 f v"),
        ("XADD s ACKED NOMKSTREAM MINID 3 7-1 f v", "XADD s ACKED NOMKSTREAM MINID 3 7-1 f v"),
    ] {
        let mut fixture = stream(6, 6, "1-1 2-1 3-1 4-1");
        fixture.run("XGROUP DESTROY s h");
        let reply = fixture.run(line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
        assert_eq!(fixture.propagated(line), [propagated]);
        let entries = remaining(&mut fixture);
        let mut replica = stream(6, 6, "1-1 2-1 3-1 4-1");
        replica.run("XGROUP DESTROY s h");
        replica.access.from_primary = true;
        replica.run(propagated);
        assert_eq!(remaining(&mut replica), entries, "{line}");
    }
}

#[test]
fn wrong_arguments_are_refused() {
    const SYNTAX: &str = "-ERR syntax error";
    const COUNT: &str = "-ERR Number of IDs must be a positive integer";
    const OTHER: &str = "-ERR The `numids` parameter must match the number of arguments";
    const INVALID: &str = "-ERR Invalid stream ID specified as stream command argument";
    let mut fixture = stream(2, 2, "");
    fixture.run("SET string v");
    fixture.check_all(&[
        ("XDELEX s IDS 0 1-1", COUNT),
        ("XDELEX s IDS x 1-1", COUNT),
        ("XDELEX s IDS 2 1-1", OTHER),
        ("XDELEX s IDS 9223372036854775807 1-1", OTHER),
        ("XDELEX s IDS 1 1-1 2-1", SYNTAX),
        ("XDELEX s KEEPREF DELREF IDS 1 1-1", SYNTAX),
        ("XDELEX s KEEPREF ACKED 1", SYNTAX),
        ("XDELEX s FOO IDS 1 1-1", SYNTAX),
        ("XDELEX s IDS 2 1-1 x", INVALID),
        ("XDELEX none IDS 1 x", "[:-1]"),
        ("XDELEX none FOO IDS 1 x", SYNTAX),
        ("XDELEX string FOO IDS 1 x", WRONG_TYPE),
        ("XACKDEL s g IDS 2 1-1 x", INVALID),
        ("XACKDEL s nogroup IDS 1 x", "[:-1]"),
        ("XACKDEL string g IDS 0 1-1", WRONG_TYPE),
        ("XACKDEL s g IDS 0 1-1", COUNT),
        ("XADD s MAXLEN 1 KEEPREF DELREF 9-1 f v", INVALID),
        ("XTRIM s MAXLEN 1 KEEPREF DELREF", SYNTAX),
        ("XTRIM s DELREF", "-ERR wrong number of arguments for 'xtrim' command"),
        ("XLEN s", ":2"),
        ("XPENDING s g - + 10 none", "[]"),
    ]);
}
