//! Replies that were seen in Redis 8.10.

use super::after;

#[test]
fn values_near_the_limits_have_the_same_text() {
    after(&[
        "TS.CREATE a",
        "TS.MADD a 1 1e15 a 2 1e16 a 3 12345678901234568 a 4 90992800745259008 a 5 -1e-999",
    ])
    .check(
        "TS.RANGE a - +",
        "[[:1 +1000000000000000] [:2 +1E16] [:3 +12345678901234568] [:4 +9.0992800745259E16] [:5 +-0]]",
    );
}

#[test]
fn odd_requests_have_the_same_reply() {
    after(&["SET text x"]).check_all(&[
        ("TS.ADD a 1 1 ON_DUPLICATE other", ":1"),
        ("TS.ADD a 2 1 ON_DUPLICATE other", "-ERR TSDB: Unknown DUPLICATE_POLICY"),
        ("TS.CREATE b RETENTION -1", "-TSDB: Couldn't parse RETENTION"),
        ("TS.MRANGE - + room=a", "-ERR TSDB: missing FILTER argument"),
        ("TS.GET text", "-ERR WRONGTYPE Operation against a key holding the wrong kind of value"),
    ]);
}

#[test]
fn only_numbers_are_the_neighbours_of_buckets() {
    after(&["TS.CREATE a", "TS.MADD a 1 1 a 5 nan a 25 2 a 31 nan a 45 7 a 77 nan"]).check_all(&[
        ("TS.RANGE a 10 60 AGGREGATION last 10 EMPTY", "[[:10 +1] [:20 +2] [:30 +2] [:40 +7]]"),
        ("TS.RANGE a 40 60 AGGREGATION countall 10 EMPTY", "[[:40 +1]]"),
        ("TS.RANGE a 20 39 AGGREGATION last,countnan 10", "[[:20 +2 +0] [:30 +2 +1]]"),
        ("TS.RANGE a 30 39 AGGREGATION last,countnan 10", "[[:30 +NaN +1]]"),
        (
            "TS.RANGE a 10 40 FILTER_BY_TS 1 25 45 AGGREGATION last 10 EMPTY",
            "[[:10 +1] [:20 +2] [:30 +2] [:40 +2]]",
        ),
        ("TS.RANGE a 10 40 FILTER_BY_TS 1 25 45 AGGREGATION twa 10", "[[:20 +2.2604166666666665]]"),
    ]);
    after(&["TS.ADD a 290 nan", "TS.ADD a 380 6"])
        .check("TS.REVRANGE a 0 292 AGGREGATION sum 3 EMPTY", "[[:288 +0]]");
}

#[test]
fn replicas_get_values_in_a_form_that_redis_accepts() {
    let mut fixture = after(&["TS.CREATE a"]);
    for (line, propagated) in [
        ("TS.ADD a 1 .5", "TS.ADD a 1 5e-1"),
        ("TS.ADD a 0 -1e-999", "TS.ADD a 0 -0e0"),
        ("TS.ADD a 2 -0.5", "TS.ADD a 2 -0.5"),
        (
            "TS.MADD a 3 +1 a 4 5. a 5 0x10 a 6 -01 a 7 +nan",
            "TS.MADD a 3 1e0 a 4 5e0 a 5 1.6e1 a 6 -1e0 a 7 +nan",
        ),
    ] {
        fixture.run(line);
        assert_eq!(fixture.propagated(line), [propagated]);
    }
}

#[test]
fn last_looks_before_the_bounds_only_for_an_empty_bucket() {
    let mut fixture = after(&["TS.CREATE b", "TS.MADD b 5 2 b 25 nan b 45 nan b 85 1"]);
    fixture.check_all(&[
        ("TS.RANGE b 20 99 AGGREGATION last 20 EMPTY", "[[:20 +NaN] [:40 +NaN] [:60 +2] [:80 +1]]"),
        ("TS.RANGE b 26 99 AGGREGATION last 20 EMPTY", "[[:20 +2] [:40 +2] [:60 +2] [:80 +1]]"),
        ("TS.RANGE b 0 59 AGGREGATION last 20 EMPTY", "[[:0 +2] [:20 +2] [:40 +2]]"),
        ("TS.NRANGE 1 b 40 79 AGGREGATION last 20 EMPTY", "[[:40 [+NaN]] [:60 [+2]]]"),
    ]);
}
