//! The expected replies are those of Redis 8.8.

use super::idempotence::content_digest;
use crate::entry::Value;
use crate::snapshot::dump;
use crate::testing::Fixture;

/// Replaces the stream `s` by its payload. Returns the RDB type.
pub(super) fn dump_and_restore(fixture: &mut Fixture) -> u8 {
    let found = fixture.keyspace.database(0).find(b"s").unwrap();
    let payload = dump(b"", Value::Stream(&fixture.keyspace.collection(0, found)), &fixture.options);
    assert_eq!(fixture.run_words(&[b"RESTORE", &b"s"[..], b"0", &payload, b"REPLACE"]), b"+OK\r\n");
    payload[0]
}

fn id(sequence: u64) -> String {
    format!("\"{}-{sequence}\"", Fixture::START_MS)
}

#[test]
fn digests_are_those_of_redis() {
    assert_eq!(u128::from_be_bytes(content_digest(&[b"a", b"b"])), 0xd6d9_0858_9f09_6a89_4709_6f2d_dd9d_c09c);
    assert_eq!(
        u128::from_be_bytes(content_digest(&[b"c", b"d", b"a", b"b"])),
        0x6532_0e3f_13a7_1f52_e061_6326_fab8_9970
    );
}

#[test]
fn repeated_messages_add_nothing() {
    let mut fixture = Fixture::default();
    fixture.check_all(&[
        ("XADD s IDMP p m * a 1", &id(0)),
        ("XADD s IDMP q m * a 1", &id(1)),
        ("XADD s IDMPAUTO p MAXLEN 0 * a 1 b 2", &id(2)),
        (
            "XADD s IDMP p n 5-5 a 1",
            "-ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
        ),
        ("XADD s IDMP p '' * a 1", "-ERR syntax error, IDMP requires a non-empty idempotent ID"),
    ]);
    fixture.check_change("XADD s IDMP p m * other 2", &id(0), 0, &[]);
    assert_eq!(dump_and_restore(&mut fixture), 27);
    fixture.check_change("XADD s IDMPAUTO p * b 2 a 1", &id(2), 0, &[]);
    let fields =
        r#""idmp-maxsize" :100 "pids-tracked" :2 "iids-tracked" :3 "iids-added" :3 "iids-duplicates" :2"#;
    assert!(fixture.run("XINFO STREAM s").contains(fields));
}

#[test]
fn a_new_window_removes_the_records() {
    Fixture::after(&["XADD s IDMP p m * a 1"]).check_all(&[
        ("XCFGSET s IDMP-MAXSIZE 100", "+OK"),
        ("XCFGSET s IDMP-DURATION 5 IDMP-MAXSIZE 0", "-ERR IDMP-MAXSIZE must be between 1 and 10000 entries"),
        ("XADD s IDMP p m * a 1", &id(0)),
        ("XCFGSET s IDMP-MAXSIZE 1", "+OK"),
        ("XADD s IDMP p m * a 1", &id(1)),
        ("XIDMPRECORD s p n 5-5", "-ERR No such message in stream"),
        (
            "XIDMPRECORD s p m 1700000000000-0",
            "-ERR IID already exists for this producer with a different stream ID",
        ),
        ("XIDMPRECORD s p n 1700000000000-0", "+OK"),
        ("XADD s IDMP p n * a 1", &id(0)),
        ("XADD s IDMP p m * a 1", &id(2)),
    ]);
}

#[test]
fn replicas_add_exactly_the_entries_of_the_primary() {
    let mut fixture = Fixture::default();
    fixture.access.from_primary = true;
    for line in [
        "XADD s IDMP p m 1-1 a 1",
        "XADD s IDMP p m 2-1 a 1",
        "XADD s IDMP p unknown * a 1",
        "XIDMPRECORD s p trimmed 0-1",
    ] {
        fixture.run(line);
    }
    fixture.access.from_primary = false;
    fixture.check_all(&[
        ("XADD s IDMP p m * a 1", "\"2-1\""),
        ("XADD s IDMP p trimmed * a 1", "\"0-1\""),
        ("XLEN s", ":2"),
    ]);
}

#[test]
fn replicas_get_the_window_of_the_primary() {
    for (own_s, other_s) in [(7, 100), (100, 7)] {
        let mut primary = Fixture::default();
        let mut replica = Fixture::default();
        primary.options.limits.stream_idmp.duration_s = own_s;
        replica.options.limits.stream_idmp.duration_s = other_s;
        replica.access.from_primary = true;
        primary.run("XADD s IDMP p m * a 1");
        primary.propagated("").iter().for_each(|line| _ = replica.run(line));
        assert_eq!(replica.run("XINFO STREAM s FULL"), primary.run("XINFO STREAM s FULL"));
        assert!(replica.run("XINFO STREAM s").contains(&format!(r#""idmp-duration" :{own_s}"#)));
    }
}
