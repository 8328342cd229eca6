//! Tests of a database with both layouts.

use super::*;
use crate::entry::NewValue;
use std::collections::BTreeSet;

fn filled(layout: Layout, count: u32) -> Database {
    let mut database = Database::new(layout, Hasher::new(3, 4));
    for number in 0..count {
        let key = format!("key:{number}");
        let expiry_ms = (number % 2 == 0).then_some(u64::from(number));
        let place = database.hashed(key.as_bytes());
        database.insert(place, Entry::new(key.as_bytes(), NewValue::Integer(i64::from(number)), expiry_ms));
    }
    database
}

#[test]
fn scan_visits_all_keys_in_both_layouts() {
    for layout in [Layout::Single, Layout::PerSlot] {
        let database = filled(layout, 5000);
        for count in [1, 10, 7000] {
            let mut seen = BTreeSet::new();
            let mut cursor = 0;
            loop {
                cursor = database.scan(cursor, count, |entry| {
                    assert!(seen.insert(entry.key().to_vec()), "no key twice");
                });
                if cursor == 0 {
                    break;
                }
            }
            assert_eq!(seen.len(), 5000);
        }
    }
}

#[test]
fn expired_keys_are_found_in_rounds() {
    for layout in [Layout::Single, Layout::PerSlot] {
        let mut database = filled(layout, 1000);
        let mut due = Vec::new();
        for _ in 0..10_000 {
            if database.find_expired(500, 3, |entry| due.push(entry.key().to_vec())) {
                break;
            }
        }
        assert_eq!(due.len(), 251, "{layout:?}");
        for key in &due {
            let found = database.find(key).unwrap();
            database.remove(found, false);
        }
        assert_eq!((database.len(), database.expiring_len()), (749, 249));
    }
}

#[test]
fn repeated_look_ups_find_the_current_position() {
    for layout in [Layout::Single, Layout::PerSlot] {
        let mut rng = shoal_state_machine::Rng::new(7);
        let mut database = filled(layout, 50);
        let mut repeats = 0;
        let mut next = 50;
        for _ in 0..20_000 {
            let key = format!("key:{}", rng.below(next));
            // Look up the same key several times.
            // Insert and remove other keys in between, and sometimes the key itself.
            for _ in 0..rng.below(5) {
                let found = database.look_up(key.as_bytes());
                assert_eq!(found, database.find(key.as_bytes()), "{key}");
                repeats += u64::from(database.recent.is_repeated);
                match rng.below(6) {
                    0 => {
                        let place = database.hashed(format!("key:{next}").as_bytes());
                        let entry = Entry::new(format!("key:{next}").as_bytes(), NewValue::Integer(1), None);
                        database.insert(place, entry);
                        next += 1;
                    }
                    1 => {
                        if let Some(found) = found {
                            database.remove(found, false);
                        }
                    }
                    2 if rng.chance(1, 100) => {
                        database.clear();
                    }
                    _ => {}
                }
            }
        }
        assert!(repeats > 1000, "{repeats}");
    }
}

#[test]
fn expiries_and_slots_are_counted() {
    let mut database = filled(Layout::PerSlot, 100);
    let found = database.find(b"key:1").unwrap();
    database.set_expiry(found, Some(5));
    assert_eq!(database.expiring_len(), 51);
    assert_eq!(database.entry(found).expiry_ms(), Some(5));
    let before = database.replace(found, Entry::new(b"key:1", NewValue::Integer(0), None));
    assert_eq!(before.expiry_ms(), Some(5));
    assert_eq!(database.expiring_len(), 50);
    let slot = key_slot(b"key:2");
    let in_slot = database.slot_len(slot);
    assert!(in_slot >= 1);
    assert_eq!(database.clear_slot(slot).cost(), in_slot);
    assert!(database.find(b"key:2").is_none());
    assert_eq!(database.len(), 100 - in_slot);
    let mut rng = shoal_state_machine::Rng::new(1);
    assert!((0..100).all(|_| database.random(&mut rng, true).unwrap().expiry_ms().is_some()));
    assert_eq!(database.clear().cost(), 100 - in_slot);
    assert!(database.random(&mut rng, false).is_none());
}

#[test]
fn an_empty_database_of_a_cluster_has_no_tables() {
    let mut database = filled(Layout::PerSlot, 10);
    assert!(database.table_bytes() > 0);
    drop(database.clear());
    assert_eq!((database.table_bytes(), database.scan(0, 10, |_| panic!("a key"))), (0, 0));
}
