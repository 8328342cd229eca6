//! Tests for files with flipped bits, lost sectors and missing ends.

use super::tests::{FIRST, started};
use crate::host::SnapshotReport;
use crate::testing::Fixture;
use shoal_change_log::encoded;
use shoal_formats::aof::BlockHead;
use std::collections::BTreeMap;

type Files = BTreeMap<String, Vec<u8>>;

fn write(fixture: &mut Fixture, lines: &[&str]) -> Files {
    lines.iter().for_each(|line| drop(fixture.run(line)));
    fixture.node.flush_aof(&mut fixture.host);
    fixture.host.aof.files.clone()
}

fn changed(files: &Files, name: &str, change: impl FnOnce(&mut Vec<u8>)) -> Files {
    let mut files = files.clone();
    change(files.get_mut(name).unwrap());
    files
}

fn load(files: Files, checksums: &str) -> Result<Fixture, String> {
    let mut fixture = Fixture::with_configuration(&[("appendonly", "yes"), ("aof-checksums", checksums)]);
    let Fixture { node, host, .. } = &mut fixture;
    host.aof.files = files;
    assert!(node.begin_startup_aof(host.clock, host)?);
    while !node.load_startup_aof(host.clock, host, &mut [0; 61])? {}
    node.finish_startup_load(host.clock, host).unwrap();
    node.open_aof(host.clock, host)?;
    Ok(fixture)
}

#[test]
fn no_flipped_bit_changes_the_data() {
    for name in [FIRST, "appendonly.aof.2.base.aof"] {
        let mut fixture = started(&[("aof-use-rdb-preamble", "no")]);
        write(&mut fixture, &["SET a balance=1000", "INCR b", "SET c 0123456789"]);
        if name != FIRST {
            fixture.run("BGREWRITEAOF");
            fixture.end_snapshot(Ok(SnapshotReport::default()));
        }
        let files = write(&mut fixture, &[]);
        for at in 0..files[name].len() {
            match load(changed(&files, name, |bytes| bytes[at] ^= 1 << (at % 8)), "yes") {
                Ok(mut loaded) => {
                    assert_eq!(loaded.run("MGET a b c"), fixture.run("MGET a b c"), "{name} {at}");
                }
                Err(reason) => assert!(reason.contains(name) && reason.contains("offset"), "{reason}"),
            }
        }
    }
}

#[test]
fn an_edited_file_loads_without_the_check() {
    let files = write(&mut started(&[]), &["SET a 1", "FLUSHDB", "SET b 2"]);
    let files = changed(&files, FIRST, |bytes| {
        *bytes = String::from_utf8_lossy(bytes).replace("*1\r\n$7\r\nFLUSHDB\r\n", "").into_bytes();
    });
    assert!(load(files.clone(), "yes").err().unwrap().contains("'aof-checksums no'"));
    assert_eq!(load(files, "no").unwrap().run("DBSIZE"), ":2");
}

#[test]
fn a_torn_block_keeps_its_whole_commands_and_can_be_continued() {
    let block = encoded(&["INCR", "n"]).repeat(3);
    let files = changed(&write(&mut started(&[]), &["INCR n"]), FIRST, |bytes| {
        bytes.extend(BlockHead::of(&[&block], 0).to_line());
        bytes.extend(block);
    });
    for size in 0..files[FIRST].len() {
        let whole = String::from_utf8_lossy(&files[FIRST][..size]).matches("\nn\r\n").count();
        let mut loaded = load(changed(&files, FIRST, |bytes| bytes.truncate(size)), "yes").unwrap();
        let mut again = load(write(&mut loaded, &["INCRBY n 10"]), "yes").unwrap();
        assert_eq!(again.run("GET n"), format!("\"{}\"", whole + 10), "{size}");
    }
}

#[test]
fn a_lost_sector_is_a_torn_end_only_before_its_sync() {
    let long = format!("SET long {}", "x".repeat(2000));
    for is_synced in [false, true] {
        let mut fixture = started(&[]);
        fixture.host.aof.synced_bytes = (!is_synced).then_some(0);
        let files = write(&mut fixture, &["SET a 1", &long, "SET b 1"]);
        let loaded = load(changed(&files, FIRST, |bytes| bytes[512..1024].fill(0)), "yes");
        assert_eq!(
            loaded.ok().map(|mut loaded| loaded.run("DBSIZE")).as_deref(),
            (!is_synced).then_some(":1")
        );
    }
}

#[test]
fn a_shortened_file_before_the_last_is_refused() {
    let mut fixture = started(&[]);
    let files = write(&mut fixture, &["SET a 1", "BGREWRITEAOF", "SET b 1"]);
    assert_eq!(load(files.clone(), "yes").unwrap().run("DBSIZE"), ":2");
    let reason = load(changed(&files, FIRST, Vec::clear), "yes").err().unwrap();
    assert!(reason.contains("1.incr.aof ends at offset 0"), "{reason}");
}
