//! XNACK and the option CLAIM. The expected replies are those of Redis 8.8.

use crate::testing::Fixture;

/// A stream of four entries, of which three are pending.
fn delivered() -> Fixture {
    let mut fixture = Fixture::after(&["XGROUP CREATE s g 0 MKSTREAM"]);
    (1..=4).for_each(|ms| _ = fixture.run(&format!("XADD s {ms} f v")));
    fixture.run("XREADGROUP GROUP g a COUNT 3 STREAMS s >");
    fixture
}

#[test]
fn entries_lose_their_consumer() {
    delivered().check_all(&[
        ("XNACK s g SILENT IDS 2 1 4", ":1"),
        ("XNACK s g FATAL IDS 1 2", ":1"),
        ("XNACK s g FAIL FORCE IDS 2 4 9 RETRYCOUNT 5", ":1"),
        ("XNACK s g FAIL IDS 2 3 x", "-ERR Invalid stream ID specified as stream command argument"),
        ("XPENDING s g", r#"[:4 "1-0" "4-0" [["a" "1"]]]"#),
        (
            "XPENDING s g IDLE 9 - + 9",
            r#"[["1-0" "" :-1 :0] ["2-0" "" :-1 :9223372036854775807] ["4-0" "" :-1 :5]]"#,
        ),
        ("XCLAIM s g b 9000000000000 2 3", r#"[["2-0" ["f" "v"]]]"#),
        ("XPENDING s g - + 9 b", r#"[["2-0" "b" :0 :9223372036854775807]]"#),
        ("XACKDEL s g IDS 1 4", "[:1]"),
        ("XGROUP DELCONSUMER s g a", ":1"),
        ("XPENDING s g", r#"[:2 "1-0" "2-0" [["b" "1"]]]"#),
    ]);
}

#[test]
fn a_deleted_entry_without_a_consumer_is_acknowledged_on_replicas() {
    let mut fixture = delivered();
    fixture.check_all(&[("XNACK s g FAIL IDS 1 1", ":1"), ("XDEL s 1", ":1")]);
    fixture.check_effects(&[("XAUTOCLAIM s g a 50 0", &["XACK s g 1-0"], &[])]);
}

#[test]
fn claim_takes_returned_then_idle_then_new_entries() {
    let mut fixture = delivered();
    fixture.run("XNACK s g FAIL IDS 2 3 2");
    fixture.now_ms += 50;
    let entry = |id, idle_ms: u64, deliveries| format!(r#"["{id}-0" ["f" "v"] :{idle_ms} :{deliveries}]"#);
    let now_ms = fixture.now_ms;
    fixture.check(
        "XREADGROUP GROUP g b COUNT 1 CLAIM 50 STREAMS s >",
        &format!(r#"[["s" [{}]]]"#, entry(3, now_ms, 1)),
    );
    let rest = [entry(2, now_ms, 1), entry(1, 50, 1), entry(4, 0, 0)].join(" ");
    fixture.check("XREADGROUP GROUP g b CLAIM 50 STREAMS s >", &format!(r#"[["s" [{rest}]]]"#));
    fixture.now_ms += 20;
    fixture.run_words(&"XREADGROUP GROUP g b BLOCK 0 CLAIM 50 STREAMS s >".split(' ').collect::<Vec<_>>());
    assert_eq!(fixture.effects.block.unwrap().retry_after_ms, Some(30));
}

#[test]
fn payloads_keep_the_order_and_need_a_new_type_only_meanwhile() {
    let mut fixture = delivered();
    fixture.run("XNACK s g FAIL IDS 2 3 1");
    assert_eq!(super::idempotence_tests::dump_and_restore(&mut fixture), 27);
    assert!(fixture.run("XINFO STREAM s FULL").contains(r#""nacked-count" :2"#));
    assert!(fixture.run("XREADGROUP GROUP g b COUNT 2 CLAIM 1 STREAMS s >").starts_with(r#"[["s" [["3-0""#));
    assert_eq!(super::idempotence_tests::dump_and_restore(&mut fixture), 21);
}

#[test]
fn plus_reads_the_last_entry() {
    delivered().check_all(&[
        ("XDEL s 4", ":1"),
        ("XREAD COUNT 5 STREAMS s missing + +", r#"[["s" [["3-0" ["f" "v"]]]]]"#),
        ("XTRIM s MAXLEN 0", ":3"),
        ("XREAD STREAMS s +", "nil"),
    ]);
}
