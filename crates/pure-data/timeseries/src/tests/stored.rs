//! The stored form.

use super::{after, cases, dump, info, quickly, restore};
use crate::Sample;
use crate::chunk::Chunk;
use crate::codec::Encoding;
use proptest::prelude::*;
use shoal_store::testing::Fixture;

/// The value of `k` in a snapshot of Redis 8.6.4, up to the zeros of its chunk. The file is
/// `test-data/rts-8.6-timeseries.rdb` of the project valkey-timeseries (Apache 2.0).
const FROM_REDIS: &[u8] = b"\
    \x07\x81\x4d\x20\xc1\xf9\x36\x0f\x10\x09\x05\x01k\x02\x80\0\0\xea\x60\x02\x50\0\x02\x02\
    \x02\x40\xc8\x04\0\0\0\0\0\0\x04\x40\x02\x02\x02\x01\x02\0\x02\0\x04\0\0\0\0\0\0\0\0\
    \x02\x01\x05\x06sensor\x05\x02s1\x02\0\x02\x01\x02\x50\0\x02\x02\x02\x25\x02\x81\x3f\xf8\0\0\0\0\0\0\
    \x02\x40\x64\x02\x40\xc8\x02\x40\x64\x02\x81\x40\x04\0\0\0\0\0\0\x02\x01\x02\x32\
    \x05\x50\0\x23\x3b\x30\xff\x1f";
const POLICY_AT: usize = 39;
const SAMPLES_AT: usize = 75;
/// The version and the checksum.
const TRAILER: &[u8] = b"\x0b\0\0\0\0\0\0\0\0\0";

fn unchecked() -> Fixture {
    let mut fixture = after(&[]);
    fixture.options.skip_checksum = true;
    fixture.options.compress = false;
    fixture
}

fn from_redis() -> Vec<u8> {
    [FROM_REDIS, &[0; 4096 - 5], b"\0", TRAILER].concat()
}

#[test]
fn the_same_commands_give_the_bytes_of_redis() {
    let mut fixture = unchecked();
    quickly(&mut fixture, "TS.ADD k 100 1.5 RETENTION 60000 LABELS sensor s1");
    quickly(&mut fixture, "TS.ADD k 200 2.5");
    let own = dump(&fixture, "k");
    assert_eq!(own[..own.len() - TRAILER.len()], from_redis()[..own.len() - TRAILER.len()]);
    assert_eq!(restore(&mut fixture, "k", &from_redis()), b"+OK\r\n");
    assert_eq!(dump(&fixture, "k"), own);
    fixture.check("TS.MRANGE - + FILTER sensor=s1", r#"[["k" [] [[:100 +1.5] [:200 +2.5]]]]"#);
}

#[test]
fn a_series_of_redis_stack_has_no_fields_for_ignore() {
    const VERSION_AT: usize = 9;
    let mut payload = from_redis();
    payload[VERSION_AT] = 7;
    // The absent source follows the policy.
    payload.drain(POLICY_AT + 3..POLICY_AT + 14);
    let mut fixture = unchecked();
    assert_eq!(restore(&mut fixture, "k", &payload), b"+OK\r\n");
    fixture.check("TS.MRANGE - + FILTER sensor=s1", r#"[["k" [] [[:100 +1.5] [:200 +2.5]]]]"#);
    assert_eq!(info(&mut fixture, "k", "retentionTime"), ":60000");
}

#[test]
fn a_rewritten_file_has_no_command_at_which_redis_drops_links() {
    use shoal_store::snapshot::{Snapshot, SnapshotOptions};
    let fixture = after(&["TS.CREATE a", "TS.CREATE b", "TS.CREATERULE a b AGGREGATION sum 10"]);
    let usual = SnapshotOptions::new(fixture.now(), fixture.options);
    let options = SnapshotOptions { as_commands: true, aof_base: true, checksum: false, ..usual };
    let file = Snapshot::new(&fixture.keyspace, &options).to_vec();
    let text = String::from_utf8_lossy(&file);
    assert_eq!(Vec::from_iter(text.lines().filter(|line| line.starts_with("TS."))), ["TS.GET", "TS.GET"]);
}

#[test]
fn a_chunk_must_have_its_samples() {
    for (at, byte) in [(SAMPLES_AT, 1), (SAMPLES_AT, 3), (SAMPLES_AT + 2, 36), (FROM_REDIS.len() - 4, 0x3f)] {
        let mut payload = from_redis();
        payload[at] = byte;
        assert!(restore(&mut unchecked(), "k", &payload).starts_with(b"-"), "{at}");
    }
}

#[test]
fn a_series_without_a_policy_names_the_directive_for_replicas() {
    let mut fixture = unchecked();
    let mut payload = from_redis();
    payload[POLICY_AT] = 0;
    restore(&mut fixture, "k", &payload);
    assert_eq!(info(&mut fixture, "k", "duplicatePolicy"), "nil");
    fixture.options.series.duplicate_policy = "sum";
    fixture.run("TS.CREATE a");
    fixture.run("TS.MADD a 1 1 k 200 1 a 2 1");
    assert_eq!(fixture.propagated(""), ["TS.MADD a 1 1", "TS.ADD k 200 1 ON_DUPLICATE sum", "TS.MADD a 2 1"]);
    fixture.check("TS.GET k", "[:200 +3.5]");
}

#[test]
fn a_damaged_rule_or_chunk_is_refused_or_usable() {
    const BASE: i64 = 1 << 62;
    for name in ["twa", "var.s"] {
        let mut fixture = unchecked();
        let rule = format!("TS.CREATERULE a b AGGREGATION {name} {} {BASE}", 1_i64 << 40);
        let add = format!("TS.MADD a {} 1 a {} 2.5 a {} 7", BASE - 1, BASE + 1, BASE + 9);
        super::run_all(&mut fixture, &["TS.CREATE a CHUNK_SIZE 48", "TS.CREATE b", &rule, &add]);
        let original = dump(&fixture, "a");
        let later = format!("TS.MADD a {} 1 a {} 1 a 0 1", BASE + 5, i64::MAX);
        for (at, byte) in (10..original.len() - 50).flat_map(|at| [0, 0x7f, 0xff].map(|byte| (at, byte))) {
            let mut payload = original.clone();
            payload[at] = byte;
            if restore(&mut fixture, "a", &payload) == b"+OK\r\n" {
                for line in ["TS.GET b LATEST", &later, "TS.REVRANGE a - + AGGREGATION twa 7", "TS.DEL a 1 +"]
                {
                    quickly(&mut fixture, line);
                }
            }
        }
    }
}

/// Runs of samples with equal intervals, and with small or large steps.
fn samples() -> impl Strategy<Value = Vec<Sample>> {
    let interval_ms = prop_oneof![1..40_i64, (0..50_u32).prop_map(|power| 1 << power)];
    let value = prop_oneof![
        30 => (-20..20).prop_map(f64::from),
        4 => (0..60_u32, any::<i64>()).prop_map(|(shift, number)| (number >> shift) as f64),
        1 => any::<u64>().prop_map(f64::from_bits),
        1 => Just(-0.0),
    ];
    prop::collection::vec((interval_ms, prop::collection::vec(value, 1..40)), 0..8).prop_map(|runs| {
        let pairs =
            runs.into_iter().flat_map(|(step_ms, values)| values.into_iter().map(move |own| (step_ms, own)));
        let sample = |time_ms: &mut i64, (step_ms, value)| {
            *time_ms += step_ms;
            Some(Sample { time_ms: *time_ms, value })
        };
        pairs.scan(-1, sample).collect()
    })
}

proptest! {
    #![proptest_config(cases(200))]

    #[test]
    fn each_encoding_keeps_all_bits(samples in samples()) {
        let bits = |sample: Sample| (sample.time_ms, sample.value.to_bits());
        for encoding in [Encoding::Plain, Encoding::Gorilla, Encoding::Steps] {
            let chunk = Chunk::of(encoding, samples.iter().copied());
            prop_assert!(chunk.samples().map(bits).eq(samples.iter().copied().map(bits)), "{encoding:?}");
        }
    }

    #[test]
    fn any_bits_are_safe(count in 0..9_u8, bytes in prop::collection::vec(any::<u8>(), 0..100)) {
        crate::fuzz_series_chunk(&[&[count], &bytes[..]].concat());
    }
}
