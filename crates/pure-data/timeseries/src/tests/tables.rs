//! TS.NRANGE, TS.READ, TS.QUERYLABELS and EXCLUDEEMPTY.

use super::after;
use shoal_store::testing::Fixture;

fn series() -> Fixture {
    after(&[
        "TS.CREATE a LABELS room hall kind heat",
        "TS.CREATE b LABELS room attic floor 2",
        "TS.MADD a 10 1 a 11 3 a 20 2 b 20 5 b 30 6",
    ])
}

#[test]
fn series_become_the_columns_of_a_table() {
    let mut fixture = series();
    fixture.check_all(&[
        ("TS.NRANGE 2 a b 11 +", "[[:11 [+3 +NaN]] [:20 [+2 +5]] [:30 [+NaN +6]]]"),
        ("TS.NREVRANGE 3 b a b - + COUNT 2", "[[:30 [+6 +NaN +6]] [:20 [+5 +2 +5]]]"),
        ("TS.NRANGE 2 a b - + FILTER_BY_VALUE 3 5", "[[:11 [+3 +NaN]] [:20 [+NaN +5]]]"),
        (
            "TS.NRANGE 2 a b - + AGGREGATION avg,max count 10 BUCKETTIMESTAMP ~",
            "[[:15 [+2 +3 +NaN]] [:25 [+2 +2 +1]] [:35 [+NaN +NaN +1]]]",
        ),
        ("TS.NRANGE 1 a 50 +", "[]"),
        ("TS.NRANGE 2 a none - +", "-ERR TSDB: the key does not exist"),
        ("TS.NRANGE 0 a - +", "-ERR TSDB: numkeys must be a positive integer"),
        ("TS.NRANGE 3 a b - +", "-ERR wrong number of arguments for 'ts.nrange' command"),
    ]);
    for words in ["avg 10", "avg avg avg 10", "avg avg", ""] {
        let reply = fixture.run(&format!("TS.NRANGE 2 a b - + AGGREGATION {words}"));
        assert!(reply.contains("one list of aggregators for each key"), "{words}: {reply}");
    }
}

#[test]
fn a_read_begins_at_its_cursor() {
    let mut fixture = series();
    fixture.check_all(&[
        ("TS.READ a - MAX_COUNT 2", "[[:10 +1] [:11 +3]]"),
        ("TS.READ a 11 BLOCK 0 2", "[[:11 +3] [:20 +2]]"),
        ("TS.READ a +", "[[:20 +2]]"),
        ("TS.READ a $", "[]"),
        ("TS.READ none 0", "[]"),
        ("TS.ADD last 9223372036854775807 1", ":9223372036854775807"),
        ("TS.READ last $", "[]"),
        ("TS.READ a -1", "-ERR TSDB: invalid timestamp"),
        ("TS.READ a 0 BLOCK 5", "-ERR wrong number of arguments for 'ts.read' command"),
        ("TS.READ a 0 BLOCK 5 0", "-ERR TSDB: min_count must be a positive integer"),
        ("TS.READ a 0 MAX_COUNT 1 BLOCK 5 2", "-ERR TSDB: min_count must not be greater than MAX_COUNT"),
    ]);
    fixture.access.deny_blocking = true;
    assert!(fixture.run("TS.READ a $ BLOCK 5 1").contains("cannot block"));
}

#[test]
fn labels_are_listed_once() {
    let mut fixture = series();
    fixture.check_all(&[
        ("TS.QUERYLABELS LABELS", r#"["floor" "kind" "room"]"#),
        ("TS.QUERYLABELS LABELS FILTER room=hall", r#"["kind" "room"]"#),
        ("TS.QUERYLABELS VALUES room", r#"["attic" "hall"]"#),
        ("TS.QUERYLABELS VALUES ROOM", "[]"),
        ("TS.QUERYLABELS VALUES", "-ERR TSDB: expected LABELS, or VALUES and a label"),
        ("TS.QUERYLABELS LABELS FILTER", "-ERR TSDB: expected FILTER and at least one expression"),
        ("PEXPIRE b 1", ":1"),
    ]);
    fixture.now_ms += 5;
    fixture.check("TS.QUERYLABELS VALUES room", r#"["hall"]"#);
}

#[test]
fn series_without_rows_can_be_left_out() {
    series().check_all(&[
        ("TS.MRANGE 25 + EXCLUDEEMPTY FILTER room=(hall,attic)", r#"[["b" [] [[:30 +6]]]]"#),
        ("TS.MREVRANGE - 10 FILTER room=(hall,attic) EXCLUDEEMPTY", r#"[["a" [] [[:10 +1]]]]"#),
        (
            "TS.MRANGE - + FILTER room=hall GROUPBY room REDUCE sum EXCLUDEEMPTY",
            "-ERR TSDB: EXCLUDEEMPTY is not allowed with GROUPBY",
        ),
    ]);
}
