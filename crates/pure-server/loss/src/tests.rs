//! The decisions about single keys. The tests of the node run whole recoveries.

use crate::{Evidence, Finding, KeyListHead, KeyRecord, Version};
use shoal_protocol::SlotRanges;
use shoal_protocol::value::Decoder;
use shoal_replication::{ChangedKeys, Lineage, ReplicationId, Start};
use shoal_store::{Entry, NewValue};
use std::collections::BTreeSet;

fn version(value: &str) -> Option<Version> {
    if value.is_empty() {
        return None;
    }
    Version::of(&Entry::new(b"k", NewValue::compact(value.as_bytes()), None), 0)
}

#[test]
fn a_lost_value_wins_only_over_an_unchanged_key() {
    let mut changed = ChangedKeys::new(Start::Place(ReplicationId::NONE, 1), 0);
    changed.add(b"changed");
    let evidence = Evidence { lost_writes: None, later_writes: Some(&changed) };
    let lost = |outdated| Some(Finding::Lost { outdated: version(outdated) });
    for (key, saved, later, expected) in [
        ("quiet", "new", "old", lost("old")),
        ("quiet", "new", "", lost("")),
        ("quiet", "", "old", lost("old")),
        ("quiet", "same", "same", None),
        ("changed", "new", "newer", Some(Finding::Conflict)),
        ("changed", "new", "", Some(Finding::Conflict)),
        ("changed", "", "newer", None),
    ] {
        assert_eq!(evidence.judge(key.as_bytes(), version(saved), version(later)), expected, "{key} {saved}");
    }
    assert_eq!(Evidence::default().judge(b"quiet", version("new"), None), Some(Finding::Conflict));
}

#[test]
fn a_key_without_a_lost_write_is_not_affected() {
    let lost_writes = BTreeSet::from([b"written".to_vec()]);
    let evidence = Evidence { lost_writes: Some(&lost_writes), later_writes: None };
    let found = ["written", "other"].map(|key| evidence.judge(key.as_bytes(), version("a"), version("b")));
    assert_eq!(found, [Some(Finding::Conflict), None]);
}

#[test]
fn the_expiry_is_a_part_of_a_version() {
    let at = |expiry_ms| Version::of(&Entry::new(b"k", NewValue::compact(b"v"), expiry_ms), 100);
    assert!(at(Some(100)).is_none() && at(Some(101)).is_some());
    assert!(at(Some(101)) != at(Some(102)) && at(Some(101)) != at(None));
}

#[test]
fn a_key_list_is_read_as_it_was_written() {
    let id = ReplicationId::parse(&[b'a'; 40]).unwrap();
    let lineage = Some(Lineage::of_empty_server().with_stream(id, 9));
    let head =
        KeyListHead { is_compared: true, slots: SlotRanges::one(5), lineage, last_change: Some((id, 7)) };
    let saved = |finding| KeyRecord::Saved { database: 3, key: b"a\r\n".to_vec(), finding };
    let records = [
        saved(Finding::Lost { outdated: None }),
        saved(Finding::Lost { outdated: version("old") }),
        saved(Finding::Conflict),
        KeyRecord::Deleted { database: 0, key: Vec::new(), outdated: version("old") },
        KeyRecord::End,
    ];
    let mut bytes = head.encode();
    records.iter().for_each(|record| record.encode(&mut bytes));
    let mut decoder = Decoder::new();
    decoder.feed(&bytes);
    let mut next = || decoder.next_value().unwrap().unwrap();
    assert_eq!(KeyListHead::decode(&next()), Some(head));
    for record in records {
        assert_eq!(KeyRecord::decode(&next()), Some(record));
    }
}
