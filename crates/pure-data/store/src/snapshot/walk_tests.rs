//! Tests that take a snapshot in steps while commands change the keys.

use super::{BuildOptions, LoadOptions, Loader, Snapshot, SnapshotOptions, Stopped};
use crate::batch::Batch;
use crate::data_digest::keyspace_digest;
use crate::database::Layout;
use crate::keyspace::{Census, Keyspace};
use crate::testing::Fixture;
use shoal_protocol::slot::key_slot;
use shoal_state_machine::Rng;

const KEYS: usize = 700;

/// `K` and `L` are keys, `N` is a number, `D` a database, and `V` a value of any size.
const COMMANDS: &[&str] = &[
    "SET K V",
    "SET K N PX N",
    "APPEND K V",
    "SETRANGE K 1 x",
    "SETBIT K 9 1",
    "INCR K",
    "GET K",
    "DEL K L",
    "PEXPIRE K N",
    "PERSIST K",
    "RENAME K L",
    "COPY K L REPLACE",
    "MOVE K D",
    "SELECT D",
    "RPUSH K V N",
    "LPOP K",
    "LMOVE K L LEFT RIGHT",
    "HSET K N V",
    "HPEXPIRE K N FIELDS 1 N",
    "HGETALL K",
    "SADD K N V",
    "SPOP K",
    "SUNIONSTORE K L",
    "ZADD K N V",
    "ZPOPMIN K",
    "XADD K * f V",
    "PFADD K N",
    "ARSET K N V",
    "ARRING K 3 N",
];

fn run_random(fixture: &mut Fixture, rng: &mut Rng) {
    let command = COMMANDS[rng.index(COMMANDS.len())];
    // With one table for each slot, some tables have many keys.
    let key = |number: usize| format!("{{{}}}{number}", if number.is_multiple_of(2) { 0 } else { number });
    let words = command.split(' ').map(|word| match word {
        "K" | "L" => key(rng.index(KEYS)),
        "N" => (1 + rng.index(50)).to_string(),
        "D" => (rng.index(8) / 7).to_string(),
        "V" => "v".repeat(if rng.index(30) == 0 { 20_000 } else { 1 + rng.index(80) }),
        word => word.to_owned(),
    });
    fixture.run_words(&words.collect::<Vec<_>>());
}

fn filled(layout: Layout, rng: &mut Rng) -> Fixture {
    let mut fixture = Fixture::new(layout);
    fixture.keyspace = Keyspace::new(2, layout, fixture.keyspace.hasher());
    (0..3 * KEYS).for_each(|_| run_random(&mut fixture, rng));
    fixture
}

/// Writes the batches as a file and loads it.
fn load(fixture: &Fixture, census: Census, batches: Vec<Batch>) -> Result<Keyspace, Stopped> {
    let mut keyspace = fixture.keyspace.empty_like();
    let mut options = SnapshotOptions::new(fixture.now(), fixture.options);
    options.now.unix_us = 0;
    let mut loader =
        Loader::new(LoadOptions::new(options.now, BuildOptions::new(&fixture.options, keyspace.hasher())));
    Snapshot::of_walk(census, &mut batches.into_iter(), &options).write_to(&mut |chunk| {
        loader.feed(&mut keyspace, chunk.bytes).unwrap();
        true
    })?;
    assert!(loader.is_done());
    Ok(keyspace)
}

#[test]
#[ignore = "long"]
fn the_file_has_the_keys_of_its_first_moment() {
    for seed in 0..12 {
        let mut rng = Rng::new(seed);
        let mut fixture = filled(if seed % 3 == 0 { Layout::PerSlot } else { Layout::Single }, &mut rng);
        // The second walk shows that the first has left no marks, also if it was abandoned.
        for is_abandoned in [seed % 2 == 0, false] {
            let expected = keyspace_digest(&fixture.keyspace);
            let census = fixture.keyspace.begin_walk(None);
            let mut batches = Vec::new();
            while !fixture.keyspace.continue_walk(rng.index(2000) as u64, &mut |batch| batches.push(batch)) {
                (0..rng.index(20)).for_each(|_| run_random(&mut fixture, &mut rng));
                fixture.now_ms += rng.index(2) as u64;
                match rng.index(300) {
                    0 => drop(fixture.run("FLUSHDB")),
                    1 => drop(fixture.keyspace.database_mut(0).clear_slot(key_slot(b"0"))),
                    2..6 => fixture.keyspace.swap(0, 1),
                    6..20 if is_abandoned => fixture.keyspace.abandon_walk(),
                    _ => {}
                }
            }
            if !is_abandoned {
                let loaded = load(&fixture, census, batches).map(|keyspace| keyspace_digest(&keyspace));
                assert_eq!(loaded, Ok(expected), "seed {seed}");
            }
        }
    }
}

#[test]
fn a_walk_over_slots_saves_no_other_keys() {
    let mut fixture = Fixture::new(Layout::PerSlot);
    fixture.run("MSET {a}1 old {a}2 old {b}1 old");
    let census = fixture.keyspace.begin_walk(Some(&[(key_slot(b"a"), key_slot(b"a"))]));
    fixture.run("MSET {a}1 new {a}3 new {b}1 new");
    let mut batches = Vec::new();
    assert!(fixture.keyspace.continue_walk(u64::MAX, &mut |batch| batches.push(batch)));
    fixture.keyspace = load(&fixture, census, batches).unwrap();
    fixture.check("MGET {a}1 {a}2 {a}3 {b}1", "[\"old\" \"old\" nil nil]");
}

#[test]
fn a_file_with_missing_keys_gets_no_end() {
    let mut fixture = Fixture::after(&["SET k v"]);
    let census = fixture.keyspace.begin_walk(None);
    assert_eq!(load(&fixture, census, Vec::new()).err(), Some(Stopped));
}

#[test]
fn a_large_collection_changes_while_a_batch_has_it() {
    let mut fixture = Fixture::after(&[&format!("RPUSH large {}", "v".repeat(300_000))]);
    let census = fixture.keyspace.begin_walk(None);
    let mut batches = Vec::new();
    assert!(fixture.keyspace.continue_walk(u64::MAX, &mut |batch| batches.push(batch)));
    fixture.check("RPUSH large w", ":2");
    fixture.keyspace = load(&fixture, census, batches).unwrap();
    fixture.check("LLEN large", ":1");
}

#[test]
fn tallies_equal_a_full_count() {
    for (seed, layout) in (0..).zip([Layout::Single, Layout::PerSlot]) {
        println!("seed {seed}");
        let rng = &mut Rng::new(seed);
        let mut fixture = filled(layout, rng);
        for round in 0..24 {
            let census = fixture.keyspace.begin_walk(None);
            let mut batches = Vec::new();
            (0..150).for_each(|_| run_random(&mut fixture, rng));
            fixture.keyspace.continue_walk(u64::MAX, &mut |batch| batches.push(batch));
            match round % 8 {
                0 | 6 => fixture.keyspace.count_memory(round % 8 == 0),
                1 => drop(fixture.keyspace.database_mut(0).clear_slot(key_slot(b"0"))),
                2 => drop(fixture.run("SWAPDB 0 1")),
                3 => fixture.keyspace = load(&fixture, census, batches).unwrap(),
                4 => fixture.now_ms += 1000,
                5 => drop(fixture.run("FLUSHDB")),
                _ => {}
            }
            fixture.keyspace.databases().for_each(crate::database::assert_tally);
        }
    }
}
