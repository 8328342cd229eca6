//! Replies, errors and payloads.

use super::*;
use shoal_store::data_digest::keyspace_digest;
use shoal_store::testing::WRONG_TYPE;

const BAD_VECTOR: &str = "-ERR invalid vector specification";
const BAD_DIMENSION: &str = "-ERR invalid vector specification: the dimension must be between 1 and 65536";
const NOT_FINITE: &str =
    "-ERR invalid vector specification: each number and the vector's length must be finite, and below 3.4e38";

fn compass() -> Fixture {
    let mut fixture = fixture();
    for rest in ["2 0 east SETATTR {}", "0 3 north", "-1 0 west CAS EF 5"] {
        fixture.check(&format!("VADD k VALUES 2 {rest}"), ":1");
    }
    fixture
}

#[test]
fn replies_in_both_protocols() {
    let mut fixture = compass();
    for (line, resp2, resp3) in [
        ("VADD k VALUES 2 2 0 east", ":0", "#false"),
        ("VISMEMBER k east", ":1", "#true"),
        ("VSETATTR k none x", ":0", "#false"),
        ("VREM none east", ":0", "#false"),
        ("VEMB k north", r#"["0" "3"]"#, "[,0 ,3]"),
        ("VEMB k north RAW", r#"[+int8 "\x00\x7f" "3" "1"]"#, r#"[+int8 "\x00\x7f" ,3 ,1]"#),
        (
            "VSIM k ELE east EPSILON 0.5 WITHSCORES",
            r#"["east" "1" "north" "0.5"]"#,
            r#"{"east" ,1 "north" ,0.5}"#,
        ),
        ("VSIM k VALUES 2 -1 0 COUNT 1 WITHATTRIBS", r#"["west" nil]"#, r#"{"west" nil}"#),
        ("VSIM k ELE west FILTER 1 WITHSCORES WITHATTRIBS", r#"["east" "0" "{}"]"#, r#"{"east" [,0 "{}"]}"#),
        ("VLINKS k east WITHSCORES", r#"[["north" "0.5" "west" "0"]]"#, r#"[{"north" ,0.5 "west" ,0}]"#),
    ] {
        for (is_resp3, expected) in [(false, resp2), (true, resp3)] {
            fixture.resp3 = is_resp3;
            fixture.check(line, expected);
        }
    }
}

#[test]
fn elements_are_listed_and_the_key_ends_with_the_last() {
    compass().check_all(&[
        ("VRANGE k (east [west", r#"["north" "west"]"#),
        ("VRANGE k [east (west 1", r#"["east"]"#),
        ("VRANGE k [x +", "[]"),
        ("VSETATTR k east ''", ":1"),
        ("VGETATTR k east", "nil"),
        ("VREM k east", ":1"),
        ("VREM k north", ":1"),
        ("VRANDMEMBER k", r#""west""#),
        ("VRANDMEMBER k 5", r#"["west"]"#),
        ("VRANDMEMBER k -2", r#"["west" "west"]"#),
        ("VDIM k", ":2"),
        ("VREM k west", ":1"),
        ("VCARD k", ":0"),
        ("VINFO k", "nil"),
        ("VRANDMEMBER k", "nil"),
        ("VRANDMEMBER k -1", "[]"),
        ("VSIM k ELE west", "[]"),
        ("VDIM k", "-ERR key does not exist"),
    ]);
}

#[test]
fn equal_vectors_are_all_found_and_give_several_levels() {
    let mut fixture = fixture();
    (0..100).for_each(|number| _ = call(&mut fixture, &format!("VADD k VALUES 2 1 1 elem{number} BIN M 8")));
    assert_eq!(texts(&call(&mut fixture, "VSIM k ELE elem9 COUNT 7 EF 1")).len(), 7);
    let info = fixture.run("VINFO k");
    assert!(info.contains("+size :100 +max-level :") && !info.contains("+max-level :0"), "{info}");
}

#[test]
fn errors_change_nothing() {
    let mut fixture = compass();
    fixture.options.value_max_bytes = 30;
    fixture.check_all(&[
        ("VADD new VALUES 2 inf 1 a", NOT_FINITE),
        ("VADD new VALUES 2 3e38 3e38 a", NOT_FINITE),
        ("VADD new VALUES 65537 1 a", BAD_DIMENSION),
        ("VADD new REDUCE 0 VALUES 1 1 a", BAD_DIMENSION),
        ("VADD new FP32 abc a", BAD_VECTOR),
        (
            "VADD new REDUCE 2 VALUES 1 1 a",
            "-ERR invalid vector specification: REDUCE cannot exceed the vector's dimension",
        ),
        ("VADD new REDUCE 3 VALUES 3 1 2 3 a", "-OOM The value would be larger than the memory limit"),
        ("VADD k VALUES 1 1 a", "-ERR Vector dimension mismatch - got 1 but set has 2"),
        ("VADD k VALUES 2 1 1 a BIN", "-ERR asked quantization mismatch with existing vector set"),
        ("VADD k VALUES 2 1 1 a M 8", "-ERR asked M value mismatch with existing vector set"),
        ("VADD k VALUES 2 1 1 a M", "-ERR invalid option after element"),
        ("VADD k REDUCE 1 VALUES 2 1 1 a", "-ERR cannot add projection to existing set without projection"),
        ("VSIM k ELE none", "-ERR element not found in set"),
        ("VSIM k ELE east EF 1000001", "-ERR invalid EF"),
        ("VSIM k ELE east COUNT", "-ERR syntax error in VSIM command"),
        ("VRANGE k [ +", "-ERR invalid start range format"),
        ("SET text 1", "+OK"),
        ("VADD text VALUES 1 1 a", WRONG_TYPE),
        ("VSIM text ELE a", WRONG_TYPE),
    ]);
    fixture.access.from_primary = true;
    fixture.check_all(&[("VADD k VALUES 2 inf 1 a", ":1"), ("VEMB k a", r#"["0" "0"]"#)]);
}

#[test]
fn only_long_reads_are_set_aside() {
    let mut fixture = compass();
    for line in ["VSIM k ELE east TRUTH", "VSIM k ELE east FILTER 1", "VRANGE k - +", "VRANDMEMBER k 3"] {
        for (slice_bytes, is_long) in [(1, true), (65_536, false)] {
            fixture.access.slice_bytes = slice_bytes;
            let reply = fixture.run_unchecked(&OwnedRequest::new(line.split(' ')));
            assert_eq!(reply.is_empty(), is_long, "{line}");
        }
    }
}

#[test]
fn a_payload_of_redis_has_the_same_data_as_its_commands() {
    let mut loaded = fixture();
    let mut built = fixture();
    let payload = include_bytes!("../../testdata/redis-8.8.dump");
    assert_eq!(loaded.run_words(&[b"RESTORE", &b"k"[..], b"0", payload]), b"+OK\r\n");
    for rest in [r#"1 2 3 a SETATTR {"n":1}"#, "3 -2 1 b", "0 5 1 c"] {
        call(&mut built, &format!("VADD k REDUCE 2 VALUES 3 {rest}"));
    }
    assert_eq!(keyspace_digest(&loaded.keyspace), keyspace_digest(&built.keyspace));
    loaded.check("VSIM k VALUES 3 3 -2 1", r#"["b" "a" "c"]"#);
}

#[test]
fn a_large_projection_of_a_query_is_set_aside() {
    let mut fixture = fixture();
    let vector = format!("VALUES 256{}", " 1".repeat(256));
    call(&mut fixture, &format!("VADD k REDUCE 256 {vector} a"));
    fixture.access.slice_bytes = 512;
    for (query, is_long) in [("ELE a", false), (&vector, true)] {
        let reply = fixture.run_unchecked(&OwnedRequest::new(format!("VSIM k {query}").split(' ')));
        assert_eq!(reply.is_empty(), is_long);
    }
}

#[test]
fn a_tiny_vector_is_normalised() {
    fixture().check_all(&[("VADD k VALUES 2 3e-23 0 a", ":1"), ("VSIM k ELE a WITHSCORES", r#"["a" "1"]"#)]);
}
