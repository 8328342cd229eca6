//! Compaction rules, and the links between their series.

use super::{after, cluster, dump, info, restore, run_all};
use crate::FAMILY;
use shoal_protocol::module_defaults::{AGGREGATORS, CompactionPolicy};
use shoal_protocol::{Command, OwnedRequest};
use shoal_store::testing::Fixture;

const NO_RULE: &str = "-ERR TSDB: compaction rule does not exist";

fn linked() -> Fixture {
    after(&["TS.CREATE a", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION sum 10", "TS.MADD a 1 1 a 11 2"])
}

fn unnamed_keys(fixture: &Fixture, line: &str) -> Vec<String> {
    let request = OwnedRequest::new(line.split(' '));
    let command = Command::lookup(request.as_request().argument(0)).unwrap();
    let find = FAMILY.unnamed_keys.unwrap();
    let keys = find(command, &request.as_request(), fixture.keyspace.database(0), &fixture.options);
    keys.into_iter().map(|key| String::from_utf8(key).unwrap()).collect()
}

#[test]
fn only_a_closed_bucket_has_an_event() {
    linked().check_effects(&[
        ("TS.ADD a 21 1", &["TS.ADD a 21 1"], &["ts.add:dest 0 b", "ts.add 0 a"]),
        ("TS.ADD a 2 1", &["TS.ADD a 2 1"], &["ts.add 0 a"]),
        ("TS.DELETERULE a b", &["TS.DELETERULE a b"], &["ts.deleterule:src 0 a", "ts.deleterule:dest 0 b"]),
    ]);
}

#[test]
fn rules_form_no_chains() {
    let mut fixture = linked();
    run_all(&mut fixture, &["TS.CREATE c"]);
    for (keys, part) in
        [("b c", "source rule"), ("c a", "dst rule"), ("c b", "src rule"), ("c c", "different")]
    {
        assert!(fixture.run(&format!("TS.CREATERULE {keys} AGGREGATION min 1")).contains(part), "{keys}");
    }
}

#[test]
fn a_dangling_rule_is_hidden_and_counts_again_after_a_restore() {
    let mut fixture = linked();
    let payload = dump(&fixture, "b");
    run_all(&mut fixture, &["DEL b", "TS.ADD b 0 7", "TS.MADD a 21 3 a 22 4"]);
    assert_eq!(info(&mut fixture, "a", "rules"), "[]");
    fixture.check_all(&[("TS.RANGE b - + LATEST", "[[:0 +7]]"), ("TS.DELETERULE a b", NO_RULE)]);
    restore(&mut fixture, "b", &payload);
    assert_eq!(info(&mut fixture, "a", "rules"), r#"[["b" :10 +SUM :0]]"#);
    fixture.check("TS.RANGE b - + LATEST", "[[:0 +1] [:20 +7]]");
    run_all(&mut fixture, &["DEL b", "TS.CREATE c", "TS.CREATERULE a c AGGREGATION min 10"]);
    restore(&mut fixture, "b", &payload);
    assert_eq!(info(&mut fixture, "b", "sourceKey"), "nil");
}

#[test]
fn links_follow_a_rename_but_not_a_copy() {
    let mut fixture = linked();
    run_all(
        &mut fixture,
        &["COPY a twin", "TS.ADD twin 50 1", "TS.CREATE c", "TS.CREATERULE a c AGGREGATION max 5"],
    );
    run_all(&mut fixture, &["RENAME a raw", "RENAME b c", "TS.ADD raw 21 1"]);
    assert_eq!(info(&mut fixture, "raw", "rules"), r#"[["c" :10 +SUM :0]]"#);
    assert_eq!(info(&mut fixture, "c", "sourceKey"), r#""raw""#);
    fixture.check("TS.RANGE c - +", "[[:0 +1] [:10 +2]]");
}

#[test]
fn replicas_learn_about_an_expired_partner_first() {
    for line in ["TS.ADD a 21 1", "TS.CREATERULE c a AGGREGATION min 1"] {
        let mut fixture = linked();
        run_all(&mut fixture, &["PEXPIRE b 1", "TS.CREATE c"]);
        fixture.now_ms += 1;
        fixture.run(line);
        assert_eq!(fixture.propagated(line), ["DEL b", line]);
    }
}

#[test]
fn a_deletion_needs_all_samples_of_its_buckets() {
    let mut fixture = linked();
    run_all(&mut fixture, &["TS.ALTER a RETENTION 10", "TS.MADD a 15 4 a 23 1"]);
    assert!(fixture.run("TS.DEL a 15 15").contains("is not possible"));
    fixture.check("TS.RANGE b - +", "[[:0 +1] [:10 +6]]");
    fixture.access.from_primary = true;
    fixture.check("TS.DEL a 15 15", ":1");
}

#[test]
fn a_late_sample_never_drops_expired_samples_from_a_bucket() {
    let mut fixture = after(&[
        "TS.CREATE raw RETENTION 10 DUPLICATE_POLICY last",
        "TS.CREATE sums",
        "TS.CREATERULE raw sums AGGREGATION sum 100",
        "TS.MADD raw 1 700 raw 90 0.5 raw 95 0.25",
        "TS.MADD raw 95 1.25 raw 90 1.5 raw 91 4 raw 101 1",
    ]);
    fixture.check("TS.GET sums", "[:0 +706.75]");
    assert!(fixture.run("TS.ADD raw 99 1").contains("cannot correct the bucket"));
    fixture.check("TS.GET sums", "[:0 +706.75]");
    fixture.check("TS.RANGE raw 99 99", "[]");
}

#[test]
fn an_aggregate_outlives_the_samples_of_its_bucket() {
    let start = [
        "TS.CREATE raw RETENTION 150",
        "TS.CREATE sums",
        "TS.CREATERULE raw sums AGGREGATION sum 100",
        "TS.MADD raw 10 1 raw 90 1 raw 200 1",
    ];
    for lines in
        [&["TS.DEL raw 200 200"][..], &["TS.ALTER raw RETENTION 0", "TS.ADD raw 55 1", "TS.DEL raw 90 90"]]
    {
        let mut fixture = after(&start);
        for line in lines {
            assert_eq!(fixture.run(line).starts_with("-ERR"), !line.contains("ALTER"), "{line}");
        }
        fixture.check("TS.RANGE sums - +", "[[:0 +2]]");
    }
}

/// Runs the lines, and loads the source again from its stored form after each of them.
fn run_with_reloads(fixture: &mut Fixture, lines: &[&str]) {
    for line in lines {
        run_all(fixture, &[line]);
        let payload = dump(fixture, "a");
        restore(fixture, "a", &payload);
        assert_eq!(dump(fixture, "a"), payload, "{line}");
    }
}

#[test]
fn a_variance_of_large_values_is_exact() {
    let mut fixture =
        after(&["TS.CREATE a RETENTION 1", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION var.s 10"]);
    run_with_reloads(
        &mut fixture,
        &["TS.ADD a 1 1000000001", "TS.MADD a 4 1000000003 a 7 1000000005", "TS.ADD a 10 0"],
    );
    fixture.check("TS.GET b", "[:0 +4]");
    assert_eq!(info(&mut fixture, "a", "rules"), r#"[["b" :10 +VAR.S :0]]"#);
}

#[test]
fn a_bucket_continues_after_the_samples_of_a_wrong_clock_are_deleted() {
    let mut fixture =
        after(&["TS.CREATE a RETENTION 50", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION avg 10"]);
    let lines = [
        "TS.MADD a 1 7 a 11 1 a 12 2",
        "TS.MADD a 9000 0 a 9011 0",
        "TS.DEL a 9000 +",
        "TS.MADD a 15 6 a 20 0",
    ];
    run_with_reloads(&mut fixture, &lines);
    assert!(fixture.run("TS.ADD a 2 1").contains("cannot correct the bucket"));
    fixture.check("TS.RANGE b - +", "[[:0 +7] [:10 +3]]");
}

#[test]
fn a_series_that_is_older_than_its_rule_takes_late_samples() {
    for name in AGGREGATORS {
        let mut fixture =
            after(&["TS.ADD a 1 1", "TS.CREATE b", &format!("TS.CREATERULE a b AGGREGATION {name} 10")]);
        run_with_reloads(&mut fixture, &["TS.MADD a 5 2 a 6 nan a 7 9 a 10 0", "TS.ADD a 3 4"]);
        let expected = fixture.run(&format!("TS.RANGE a - + COUNT 1 AGGREGATION {name} 10"));
        fixture.check("TS.RANGE b - +", &expected);
    }
}

#[test]
fn a_weighted_average_is_not_computed_again_without_its_neighbour() {
    let mut fixture =
        after(&["TS.CREATE a RETENTION 250", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION twa 100"]);
    run_all(&mut fixture, &["TS.MADD a 90 1000 a 190 0 a 210 0 a 345 0"]);
    for line in ["TS.ADD a 205 0", "TS.ADD a 195 0", "TS.DEL a 210 210"] {
        assert!(fixture.run(line).starts_with("-ERR"), "{line}");
    }
    fixture.check("TS.RANGE b 100 100", "[[:100 +405]]");
}

#[test]
fn a_rule_completes_a_bucket_that_the_user_has_filled() {
    let rule = "TS.CREATERULE a b AGGREGATION sum 10";
    for lines in [[rule, "TS.ADD b 0 1"], ["TS.ADD b 0 1", rule]] {
        let mut fixture = after(&["TS.ADD a 1 1", "TS.CREATE b"]);
        run_with_reloads(&mut fixture, &lines);
        run_with_reloads(&mut fixture, &["TS.MADD a 2 50 a 11 4 a 21 0"]);
        fixture.check("TS.RANGE b - +", "[[:0 +51] [:10 +4]]");
        run_all(&mut fixture, &["DEL a", "TS.CREATE a", rule]);
        run_with_reloads(&mut fixture, &["TS.MADD a 1 2 a 11 3", "TS.ADD a 21 0"]);
        fixture.check("TS.RANGE b - +", "[[:0 +2] [:10 +3]]");
    }
}

#[test]
fn a_deletion_keeps_the_aggregates_outside_its_range() {
    let mut fixture = linked();
    run_all(&mut fixture, &["TS.MADD b 20 5 b 30 6 a 40 9 a 50 9", "TS.DEL a 40 50", "TS.ADD a 60 0"]);
    fixture.check("TS.RANGE b - +", "[[:0 +1] [:10 +2] [:20 +5] [:30 +6]]");
}

#[test]
fn rounding_is_told_from_a_loss_at_any_size() {
    let start = ["TS.CREATE a RETENTION 100", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION sum 100"];
    let mut fixture = after(&start);
    run_all(&mut fixture, &["TS.MADD a 10 50e-9 a 90 1e-9 a 150 1e-9", "TS.ALTER a RETENTION 1000"]);
    assert!(fixture.run("TS.ADD a 95 1e-9").contains("cannot correct the bucket"));
    run_all(&mut after(&start), &["TS.MADD a 1 1e13 a 3 -1e13 a 2 0.01 a 100 0", "TS.ADD a 4 1"]);
}

#[test]
fn an_interrupted_bucket_waits_for_a_later_sample() {
    let mut fixture =
        after(&["TS.CREATE a RETENTION 50", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION twa 10"]);
    run_all(&mut fixture, &["TS.MADD a 10 0 a 9000 -7", "TS.DEL a 9000 +"]);
    for line in ["TS.ADD a 5 1", "TS.ADD a 10 0"] {
        assert!(fixture.run(line).contains("cannot correct the bucket"), "{line}");
    }
    run_with_reloads(&mut fixture, &["TS.MADD a 25 15 a 30 20"]);
    fixture.check("TS.RANGE b - +", "[[:10 +5] [:20 +15]]");
}

#[test]
fn a_late_sample_among_older_ones_completes_the_first_bucket() {
    let mut fixture = after(&["TS.ADD a 3 10", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION sum 10"]);
    run_with_reloads(&mut fixture, &["TS.ADD a 5 1", "TS.MADD a 2 100 a 11 1", "TS.ADD a 9 1"]);
    fixture.check("TS.GET b", "[:0 +112]");
}

#[test]
fn all_samples_from_the_present_on_can_be_deleted() {
    let mut fixture =
        after(&["TS.CREATE a RETENTION 50", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION sum 100"]);
    run_all(&mut fixture, &["TS.MADD a 1000 1 a 9070 1", "TS.DEL a 1005 +", "TS.MADD a 1010 2 a 1100 0"]);
    fixture.check("TS.RANGE b - +", "[[:1000 +3]]");
}

#[test]
fn the_policy_links_a_source_that_returns() {
    let mut fixture = after(&[]);
    fixture.options.series.compaction = CompactionPolicy::parse(b"sum:10m:0m").unwrap();
    run_all(&mut fixture, &["TS.ADD a 1 5", "TS.ADD a 10 0", "DEL a"]);
    run_with_reloads(&mut fixture, &["TS.ADD a 20 3", "TS.ADD a 30 0"]);
    assert!(fixture.run("TS.ADD a 2 1").contains("cannot correct the bucket"));
    fixture.check("TS.RANGE a_SUM_10 - +", "[[:0 +5] [:20 +3]]");
}

#[test]
fn a_source_from_an_older_backup_replaces_only_the_aggregate_of_its_open_bucket() {
    for (from_primary, first) in [(false, 3), (true, 10)] {
        let mut fixture = after(&[
            "TS.CREATE raw",
            "TS.CREATE sums",
            "TS.CREATERULE raw sums AGGREGATION sum 100",
            "TS.ADD raw 1 3",
        ]);
        let payload = dump(&fixture, "raw");
        run_all(&mut fixture, &["TS.MADD raw 2 7 raw 100 6 raw 200 1", "DEL raw"]);
        restore(&mut fixture, "raw", &payload);
        fixture.access.from_primary = from_primary;
        fixture.run("TS.ADD raw 360 1");
        fixture.access.from_primary = false;
        assert!(fixture.run("TS.ADD raw 105 1").contains("cannot correct the bucket"));
        fixture.check("TS.RANGE sums - +", &format!("[[:0 +{first}] [:100 +6]]"));
    }
}

#[test]
fn the_policy_creates_destinations_for_missing_keys() {
    let mut fixture = after(&["SET a_MIN_5 text"]);
    fixture.options.series.compaction = CompactionPolicy::parse(b"min:5m:0m;avg:1s:1M:2m").unwrap();
    run_all(&mut fixture, &["TS.CREATE plain", "TS.ADD a 1 1 LABELS k v"]);
    let further = "ENCODING compressed CHUNK_SIZE 4096 DUPLICATE_POLICY block IGNORE 0 0 LABELS k v";
    let expected = [
        &format!("TS.CREATE a_AVG_1000_2 RETENTION 60000 {further} aggregation AVG time_bucket 1000"),
        &format!("TS.CREATE a RETENTION 0 {further}"),
        "TS.CREATERULE a a_AVG_1000_2 AGGREGATION avg 1000 2",
        "TS.ADD a 1 1",
    ];
    assert_eq!(fixture.propagated(""), expected);
    fixture.check_all(&[("DBSIZE", ":4"), ("TS.GET a_AVG_1000_2 LATEST", "[:0 +1]")]);
    assert_eq!(unnamed_keys(&fixture, "TS.INCRBY b 1"), ["b_MIN_5", "b_AVG_1000_2"]);
    assert_eq!(unnamed_keys(&fixture, "TS.MGET FILTER k=v aggregation="), ["a"]);
    assert!(unnamed_keys(&fixture, "TS.MGET FILTER k").is_empty());
}

#[test]
fn only_a_command_that_needs_another_slot_asks_for_a_span() {
    let mut fixture = cluster();
    fixture.options.series.compaction = CompactionPolicy::parse(b"min:5m:0m").unwrap();
    restore(&mut fixture, "a", &dump(&linked(), "a"));
    restore(&mut fixture, "b", &dump(&linked(), "b"));
    fixture.check_all(&[
        ("TS.ADD {c} 1 1", ":1"),
        ("TS.MADD a 15 1 a 13 1", "[:15 :13]"),
        ("TS.GET b", "[:0 +1]"),
    ]);
    let before = dump(&fixture, "a");
    for line in [
        "TS.ADD c 1 1",
        "TS.ADD a 20 1",
        "TS.MADD a 16 1 a 2 1",
        "TS.DEL a - +",
        "TS.GET b LATEST",
        "TS.INFO a",
        "RENAME a {a}2",
    ] {
        assert!(fixture.run(line).starts_with("-CROSSSLOT"), "{line}");
    }
    assert_eq!(dump(&fixture, "a"), before);
    fixture.access.from_primary = true;
    fixture.check_all(&[
        ("TS.ADD c 1 1", ":1"),
        ("TS.ADD a 20 1", ":20"),
        ("DBSIZE", ":5"),
        ("TS.GET b", "[:0 +1]"),
    ]);
}

/// A day of samples, half of which expire through the sample that `TS.DEL a 160 160` deletes.
fn with_outlier(aggregator: &str, settings: &str) -> Fixture {
    let mut fixture = after(&[
        &format!("TS.CREATE a RETENTION 100 {settings}"),
        "TS.CREATE b",
        &format!("TS.CREATERULE a b AGGREGATION {aggregator} 100"),
    ]);
    (0..24).for_each(|hour| run_all(&mut fixture, &[&format!("TS.ADD a {} {hour}", 4 * hour)]));
    run_all(&mut fixture, &["TS.ADD a 160 999"]);
    fixture.access.from_primary = true;
    fixture
}

#[test]
fn a_bucket_that_a_primary_reopens_continues_with_its_expired_samples() {
    for name in AGGREGATORS {
        let mut fixture = with_outlier(name, "");
        run_with_reloads(&mut fixture, &["TS.DEL a 160 160", "TS.ADD a 99 7", "TS.ADD a 170 1"]);
        let mut complete =
            after(&["TS.CREATE a", "TS.CREATE b", &format!("TS.CREATERULE a b AGGREGATION {name} 100")]);
        (0..24).for_each(|hour| run_all(&mut complete, &[&format!("TS.ADD a {} {hour}", 4 * hour)]));
        run_all(&mut complete, &["TS.MADD a 99 7 a 170 1"]);
        assert_eq!(fixture.run("TS.RANGE b - +"), complete.run("TS.RANGE b - +"), "{name}");
    }
}

#[test]
fn a_bucket_that_a_primary_reopens_keeps_its_aggregate_without_these_samples() {
    for from_redis in [false, true] {
        let mut fixture = with_outlier("sum", "UNCOMPRESSED CHUNK_SIZE 48");
        fixture.access.from_redis = from_redis;
        fixture.check("TS.DEL a 160 160", ":1");
        let propagated = fixture.propagated("TS.DEL a 160 160");
        assert_eq!(Vec::from_iter(propagated.iter().map(|line| &line[..9])), ["RESTORE b", "RESTORE a"]);
        run_all(&mut fixture, &["TS.ADD a 170 1"]);
        fixture.check("TS.RANGE b - +", "[[:0 +276]]");
    }
}

#[test]
fn a_closing_bucket_of_redis_replaces_a_provisional_sample() {
    for line in ["TS.ADD a 21 1", "TS.MADD a 21 1"] {
        for (from_redis, expected) in [(false, "[:10 +77]"), (true, "[:10 +2]")] {
            let [mut fixture, mut replica] = [linked(), linked()].map(|mut fixture| {
                fixture.access.from_primary = true;
                run_all(&mut fixture, &["TS.ADD b 10 77"]);
                fixture
            });
            fixture.access.from_redis = from_redis;
            run_all(&mut fixture, &[line]);
            fixture.propagated(line).iter().for_each(|line| run_all(&mut replica, &[line]));
            fixture.check("TS.GET b", expected);
            replica.check("TS.GET b", expected);
        }
    }
}

#[test]
fn an_open_count_or_sum_without_values_is_zero() {
    for (name, value) in [("countnan", "1"), ("count", "nan"), ("sum", "nan")] {
        let mut fixture =
            after(&["TS.CREATE a", "TS.CREATE b", &format!("TS.CREATERULE a b AGGREGATION {name} 10")]);
        fixture.check("TS.GET b LATEST", "[]");
        run_with_reloads(&mut fixture, &[&format!("TS.MADD a 1 {value} a 11 {value}")]);
        fixture.check_all(&[("TS.GET b LATEST", "[:10 +0]"), ("TS.RANGE b - + LATEST", "[[:10 +0]]")]);
    }
}
