//! The replies and effects of the commands.

use super::{after, info, quickly, run_all};
use shoal_protocol::{Command, OutputBuffer, OwnedRequest, Reply};
use shoal_store::long_read::Progress;
use shoal_store::testing::Fixture;

const DEFAULTS: &str = "RETENTION 0 ENCODING compressed CHUNK_SIZE 4096 DUPLICATE_POLICY block IGNORE 0 0";

#[test]
fn values_have_the_text_of_redis() {
    let mut fixture =
        after(&["TS.CREATE a", "TS.MADD a 1 18 a 2 0.74 a 3 1.78 a 4 1e100 a 5 nan a 6 -0 a 7 1000"]);
    fixture.check(
        "TS.RANGE a - +",
        "[[:1 +18] [:2 +7.4E-1] [:3 +1.78] [:4 +1E100] [:5 +NaN] [:6 +-0] [:7 +1000]]",
    );
    fixture.resp3 = true;
    fixture.check("TS.REVRANGE a 2 5 COUNT 3", "[[:5 ,nan] [:4 ,1e+100] [:3 ,1.78]]");
}

#[test]
fn wrong_requests_change_nothing() {
    let mut fixture = after(&["TS.ADD a 100 1 RETENTION 10", "TS.ADD n 1 nan", "SET text x"]);
    for (line, part) in [
        ("TS.CREATE text", "already exists"),
        ("TS.ADD text 1 1", "not a TSDB key"),
        ("TS.INCRBY text 1", "-ERR WRONGTYPE"),
        ("TS.ADD b -1 1", "nonnegative"),
        ("TS.ADD b 1 inf", "invalid value"),
        ("TS.ADD b 1 1 CHUNK_SIZE 50", "multiple of 8"),
        ("TS.ADD b 1 1 LABELS tags x,y", "LABELS"),
        ("TS.ADD b 1 1 IGNORE 1 -1", "negative"),
        ("TS.INCRBY b 1 TIMESTAMP", "invalid timestamp"),
        ("TS.ADD a 100 2", "BLOCK"),
        ("TS.ADD a 100 nan ON_DUPLICATE sum", "NaN"),
        ("TS.ADD a 89 2", "older than retention"),
        ("TS.INCRBY a 1 TIMESTAMP 99", "equal to or higher"),
        ("TS.INCRBY n 1", "NaN"),
        ("TS.ALTER a RETENTION 5 LABELS x (", "LABELS"),
        ("TS.MADD a 101 1 a", "wrong number"),
        ("TS.GET a FIRST", "3rd"),
        ("TS.RANGE a - + ALIGN - AGGREGATION sum 1", "explicit start"),
        ("TS.RANGE a - + ALIGN 1", "only be used with AGGREGATION"),
        ("TS.RANGE a - + AGGREGATION sum, 1", "Empty aggregation"),
        ("TS.RANGE a - + AGGREGATION sum 0", "greater than zero"),
        ("TS.RANGE a - + COUNT 0", "Invalid COUNT"),
        ("TS.MRANGE - + FILTER x!=1", "at least one matcher"),
        ("TS.MRANGE - + FILTER x=1 WITHLABELS", "failed parsing labels"),
        ("TS.MRANGE - + FILTER x=1 GROUPBY x REDUCE last", "Invalid reducer"),
        ("TS.MRANGE - + AGGREGATION min,max 1 FILTER x=1 GROUPBY x REDUCE sum", "multiple aggregators"),
        ("TS.MGET WITHLABELS SELECTED_LABELS x FILTER x=1", "together"),
    ] {
        let reply = fixture.run(line);
        assert!(reply.starts_with('-') && reply.contains(part), "{line}: {reply}");
        assert_eq!(fixture.effects.dirty, 0, "{line}");
    }
}

#[test]
fn labels_are_options_only_in_upper_case() {
    let mut fixture =
        after(&["TS.CREATE k LABELS retention 30 action ignore encoding utf8", "TS.MADD k 1 1 k 99 2"]);
    fixture.check("TS.RANGE k - + COUNT 1", "[[:1 +1]]");
    fixture.check("TS.ADD k 99 3 LABELS a b ON_DUPLICATE last", ":99");
}

#[test]
fn options_from_redis_can_follow_the_labels_in_any_case() {
    let mut fixture = after(&[]);
    fixture.access.from_primary = true;
    fixture.check_all(&[
        ("ts.create a labels x y retention 50 duplicate_policy sum", "+OK"),
        ("TS.MADD a 1 1 a 99 1 a 99 1", "[:1 :99 :99]"),
        ("TS.RANGE a - +", "[[:99 +2]]"),
        ("ts.add a 99 7 labels x y on_duplicate last", ":99"),
        ("ts.incrby a 1 labels x y timestamp 100", ":100"),
        ("ts.alter a labels duplicate_policy min", "+OK"),
        ("TS.ADD a 100 3", ":100"),
        // Shoal has written these two.
        ("TS.ALTER a LABELS encoding utf8", "+OK"),
        ("TS.ALTER a LABELS retention 1", "+OK"),
        ("TS.ADD a 102 1", ":102"),
        ("TS.RANGE a - +", "[[:99 +7] [:100 +3] [:102 +1]]"),
    ]);
}

#[test]
fn a_replica_takes_no_label_for_an_option() {
    let mut fixture = after(&["TS.ADD a 1 1 DUPLICATE_POLICY sum"]);
    fixture.run("TS.ADD a 1 1 LABELS on_duplicate last");
    assert_eq!(fixture.propagated("unchanged"), ["TS.ADD a 1 1"]);
    fixture.run("TS.ALTER a LABELS duplicate_policy last");
    let options = "RETENTION 0 ENCODING compressed CHUNK_SIZE 4096 DUPLICATE_POLICY sum IGNORE 0 0";
    assert_eq!(fixture.propagated(""), [format!("TS.ALTER a {options} LABELS duplicate_policy last")]);
}

#[test]
fn a_number_wins_over_nan_with_first_and_last() {
    for policy in ["first", "last"] {
        let create = format!("TS.CREATE a DUPLICATE_POLICY {policy}");
        after(&[&create, "TS.MADD a 1 17 a 1 nan a 2 nan a 2 17"])
            .check("TS.RANGE a - +", "[[:1 +17] [:2 +17]]");
    }
}

#[test]
fn a_refresh_of_the_cluster_succeeds() {
    after(&[]).check("timeseries.REFRESHCLUSTER", "+OK");
}

#[test]
fn an_increment_does_not_wait_for_a_slow_clock() {
    let mut fixture = after(&["TS.ADD k 9000000000000 1"]);
    fixture.check("TS.INCRBY k 2", ":9000000000000");
    fixture.check("TS.GET k", "[:9000000000000 +3]");
}

#[test]
fn replicas_get_explicit_forms() {
    let [create_a, create_b] = ["a", "b"].map(|key| format!("TS.CREATE {key} {DEFAULTS}"));
    after(&[]).check_effects(&[
        ("TS.CREATE a LABELS x 1", &[&format!("{create_a} LABELS x 1")], &["new 0 a", "ts.create 0 a"]),
        ("TS.ADD a 5 1", &["TS.ADD a 5 1"], &["ts.add 0 a"]),
        (
            "TS.DECRBY b 2",
            &[&create_b, "TS.DECRBY b 2 TIMESTAMP 1700000000000"],
            &["new 0 b", "ts.decrby 0 b"],
        ),
        ("TS.ADD b * 1 ON_DUPLICATE max", &["TS.ADD b 1700000000000 1 ON_DUPLICATE max"], &["ts.add 0 b"]),
        ("TS.MADD a 5 2 c 1 1 a * 3", &["TS.MADD a 1700000000000 3"], &["ts.add 0 a"]),
        ("TS.MADD a 5 2", &[], &[]),
        ("TS.ALTER a LABELS", &["TS.ALTER a LABELS"], &["ts.alter 0 a"]),
        ("TS.DEL a 5 5", &["TS.DEL a 5 5"], &["ts.del 0 a"]),
    ]);
}

#[test]
fn ignore_drops_close_samples_only_under_the_policy_last() {
    after(&["TS.CREATE a LABELS x 1 IGNORE 5 1 DUPLICATE_POLICY last", "TS.CREATE b IGNORE 5 1"]).check_all(
        &[
            ("TS.MADD a 10 1 a 15 2 a 16 2 a 17 4 a 12 4 a 18 nan", "[:10 :10 :16 :17 :12 :18]"),
            ("TS.MADD a 30 1 b 30 1 b 31 1", "[:30 :30 :31]"),
            ("TS.INCRBY a 1 TIMESTAMP 31", ":30"),
            ("TS.ADD a 30 1 ON_DUPLICATE sum", ":30"),
            ("TS.GET a", "[:30 +2]"),
        ],
    );
}

#[test]
fn info_shows_settings_and_chunks() {
    let mut fixture =
        after(&["TS.CREATE a RETENTION 10 UNCOMPRESSED LABELS x 1", "TS.MADD a 1 1 a 9 1 a 15 1"]);
    let memory = info(&mut fixture, "a", "memoryUsage");
    fixture.resp3 = true;
    let expected = format!(
        "{{+totalSamples :2 +memoryUsage {memory} +firstTimestamp :9 +lastTimestamp :15 +retentionTime :10 \
         +chunkCount :1 +chunkSize :4096 +chunkType +uncompressed +duplicatePolicy +block \
         +labels {{\"x\" \"1\"}} +sourceKey nil +rules {{}} +ignoreMaxTimeDiff :0 +ignoreMaxValDiff ,0 \
         +keySelfName \"a\" +Chunks [{{+startTimestamp :1 +endTimestamp :15 +samples :3 +size :4096 \
         +bytesPerSample ,1365.3333333333333}}]}}"
    );
    fixture.check("TS.INFO a DEBUG", &expected);
}

#[test]
fn filters_find_visible_series_in_order() {
    let lines = ["TS.CREATE c LABELS k 1", "TS.CREATE b LABELS k 2 x 1", "TS.ADD a 1 5 LABELS k 2 x 2 x 3"];
    let mut fixture = after(&lines);
    fixture.check_all(&[
        ("TS.QUERYINDEX k=(2,1,2)", r#"["a" "b" "c"]"#),
        ("TS.QUERYINDEX k=(1,2) x=", r#"["c"]"#),
        ("TS.QUERYINDEX x!= k=(1,2)", r#"["a" "b"]"#),
        ("TS.QUERYINDEX k=(1,2) x!=(1,4)", r#"["a" "c"]"#),
        ("TS.QUERYINDEX x=(2,3) k!=1", r#"["a"]"#),
        ("TS.MGET SELECTED_LABELS k count FILTER x=3", r#"[["a" [["k" "2"] ["count" nil]] [:1 +5]]]"#),
        ("PEXPIRE b 5", ":1"),
        ("TS.ALTER b LABELS k 1", "+OK"),
        ("TS.QUERYINDEX k=1", r#"["b" "c"]"#),
    ]);
    fixture.now_ms += 5;
    fixture.check("TS.MRANGE - + FILTER k=1", r#"[["c" [] []]]"#);
    let mut cluster = super::cluster();
    run_all(&mut cluster, &lines);
    let slot = shoal_protocol::slot::key_slot(b"a");
    cluster.keyspace.hide_slots(&[(slot, slot)]);
    cluster.check("TS.QUERYINDEX k=2", r#"["b"]"#);
}

#[test]
fn groups_show_their_reducer_and_sources() {
    let mut fixture = after(&["TS.ADD b 1 2 LABELS k v", "TS.ADD a 1 3 LABELS k v", "TS.ADD a 2 nan"]);
    let line = "TS.MREVRANGE - + WITHLABELS FILTER k=v GROUPBY k REDUCE SUM";
    let labels = r#"[["k" "v"] ["__reducer__" "sum"] ["__source__" "a,b"]]"#;
    fixture.check(line, &format!(r#"[["k=v" {labels} [[:2 +NaN] [:1 +5]]]]"#));
    fixture.resp3 = true;
    fixture
        .check(line, r#"{"k=v" [{"k" "v"} {"reducers" ["sum"]} {"sources" ["a" "b"]} [[:2 ,nan] [:1 ,5]]]}"#);
}

#[test]
fn extreme_times_and_values_are_safe() {
    const MAX: i64 = i64::MAX;
    let mut fixture = after(&["TS.ADD a 0 1 LABELS k v", &format!("TS.ADD a {MAX} 3"), "TS.CREATE b"]);
    for line in
        ["TS.RANGE a - + AGGREGATION sum 1 EMPTY", "TS.MREVRANGE - + AGGREGATION twa 9 EMPTY FILTER k=v"]
    {
        assert!(fixture.run(line).starts_with("-ERR TSDB: EMPTY would return more than 10000000 values"));
    }
    fixture.check_all(&[
        ("TS.RANGE a - + AGGREGATION sum 1 EMPTY COUNT 2", "[[:0 +1] [:1 +0]]"),
        ("TS.RANGE a 120 100 AGGREGATION twa 10 EMPTY", "[]"),
        (
            &format!("TS.REVRANGE a - + ALIGN 1 AGGREGATION twa,last {MAX} BUCKETTIMESTAMP + EMPTY"),
            &format!("[[:{MAX} +2 +3] [:{MAX} +1 +1]]"),
        ),
        ("TS.MADD b 1 1e308 b 2 1e308 b 11 1000000000001 b 12 1000000000003", "[:1 :2 :11 :12]"),
        ("TS.RANGE b - + AGGREGATION avg,std.p 10", "[[:0 +1E308 +0] [:10 +1000000000002 +1]]"),
    ]);
}

#[test]
fn samples_need_little_memory() {
    const COUNT: u64 = 60_000;
    let mut fixture = after(&["TS.ADD few 1 1", "TS.ADD few 2 2"]);
    let bytes = |fixture: &mut Fixture, key| info(fixture, key, "memoryUsage")[1..].parse::<u64>().unwrap();
    assert!(bytes(&mut fixture, "few") <= 400);
    let mut rng = Fixture::default().rng;
    for (key, is_random) in [("cycle", false), ("random", true)] {
        let mut request = OwnedRequest::new([b"TS.MADD"]);
        for index in 0..COUNT {
            let value = if is_random { rng.below(100) } else { index % 100 };
            [key, &(index * 1000).to_string(), &value.to_string()]
                .iter()
                .for_each(|word| request.push(word.as_bytes()));
        }
        quickly(&mut fixture, &format!("TS.CREATE {key}"));
        fixture.run_unchecked(&request);
        assert!(bytes(&mut fixture, key) <= COUNT * 11 / 10, "{key}: {}", bytes(&mut fixture, key));
    }
}

#[test]
fn another_thread_gives_the_same_reply_to_a_long_query() {
    let mut fixture =
        after(&["TS.CREATE a", "TS.CREATE b LABELS k v", "TS.CREATERULE a b AGGREGATION sum 2"]);
    (0..100).for_each(|time| drop(quickly(&mut fixture, &format!("TS.ADD a {time} 1"))));
    for line in [
        "TS.REVRANGE b - + LATEST",
        "TS.MRANGE - + LATEST FILTER k=v GROUPBY k REDUCE max",
        "TS.INFO b DEBUG",
    ] {
        fixture.access.slice_bytes = 0;
        let expected = quickly(&mut fixture, line);
        fixture.access.slice_bytes = 64;
        assert_eq!(quickly(&mut fixture, line), b"");
        let mut read = fixture.effects.long_read.take().unwrap();
        let request = OwnedRequest::new(line.split(' '));
        let command = Command::lookup(request.as_request().argument(0)).unwrap();
        let mut output = OutputBuffer::new();
        let mut step =
            || read.step(&fixture.keyspace, (command, &request), &mut Reply::new(&mut output, false), 64);
        let Progress::Needs(job) = step() else { panic!("{line} has no job") };
        job.run(|| 0);
        step();
        assert!(output.to_vec() == expected || line.contains("INFO"), "{line}");
        assert!(!line.contains("INFO") || output.to_vec().ends_with(&expected[expected.len() - 300..]));
    }
    fixture.access.slice_bytes = 1024;
    fixture.check("TS.RANGE a - + COUNT 1", "[[:0 +1]]");
}
