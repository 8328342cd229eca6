//! Tests that list keys in steps while the keys change.

use super::Listing;
use crate::database::Layout;
use crate::entry::{Entry, NewValue};
use crate::keyspace::Keyspace;
use crate::table::Item;
use crate::testing::Fixture;
use shoal_protocol::glob::{Case, matches};
use shoal_protocol::slot::key_slot;
use shoal_protocol::{OutputBuffer, Reply};
use shoal_state_machine::Rng;
use std::ops::Range;

const KEYS: usize = 800;

/// `K` and `L` are keys, `N` is a number, and `D` a database.
const COMMANDS: &[&str] = &[
    "SET K v",
    "SET K v PX N",
    "SET K v PX N",
    "RPUSH K v",
    "DEL K L",
    "PEXPIRE K N",
    "PERSIST K",
    "RENAME K L",
    "MOVE K D",
    "SELECT D",
];

/// With one table for each slot, one table has most keys.
fn key_of(number: usize) -> String {
    format!("{{{}}}{number}", if number.is_multiple_of(8) { number } else { 0 })
}

fn set_keys(keyspace: &mut Keyspace, index: usize, numbers: Range<usize>, exists: bool) {
    let database = keyspace.database_mut(index);
    for key in numbers.map(key_of) {
        let key = key.as_bytes();
        match database.find(key) {
            None if exists => {
                _ = database.insert(database.hashed(key), Entry::new(key, NewValue::Integer(1), None));
            }
            Some(found) if !exists => drop(database.remove(found, false)),
            _ => {}
        }
    }
}

fn change(fixture: &mut Fixture, rng: &mut Rng) {
    let index = rng.index(2);
    let slot = key_slot(b"0");
    match rng.index(1000) {
        0 => drop(fixture.run("FLUSHDB")),
        1 => fixture.keyspace = fixture.keyspace.empty_like(),
        2..4 => drop(fixture.keyspace.database_mut(index).clear_slot(slot)),
        4..10 => fixture.keyspace.hide_slots(&[(slot, slot)][..index]),
        10..20 => fixture.keyspace.swap(0, 1),
        // Segments split and merge.
        20..34 => set_keys(&mut fixture.keyspace, index, 0..KEYS, true),
        34..42 => set_keys(&mut fixture.keyspace, index, rng.index(60)..KEYS, false),
        42..150 => fixture.now_ms += 3,
        _ => {
            let command = COMMANDS[rng.index(COMMANDS.len())];
            let keys = if rng.index(2) == 0 { 30 } else { KEYS };
            let words = command.split(' ').map(|word| match word {
                "K" | "L" => key_of(rng.index(keys)),
                "N" => (1 + rng.index(20)).to_string(),
                "D" => index.to_string(),
                word => word.to_owned(),
            });
            fixture.run_words(&words.collect::<Vec<_>>());
        }
    }
}

struct Reader {
    listing: Listing,
    slice_bytes: usize,
    output: OutputBuffer,
    expected: Vec<String>,
}

impl Reader {
    fn begin(fixture: &mut Fixture, rng: &mut Rng) -> Self {
        let pattern = ["*", "*", "*1*", "*77", "none"][rng.index(5)].as_bytes();
        let expired_at_ms = (rng.index(3) > 0).then_some(fixture.now_ms);
        let database = fixture.keyspace.database_mut(rng.index(2));
        let only_slot = (database.layout() == Layout::PerSlot && rng.index(4) == 0).then(|| key_slot(b"0"));
        let mut expected = Vec::new();
        let visit = |entry: &Entry| {
            let is_expired =
                entry.expiry_ms().zip(expired_at_ms).is_some_and(|(end_ms, at_ms)| end_ms <= at_ms);
            if !is_expired && matches(pattern, entry.key(), Case::Sensitive) {
                expected.push(String::from_utf8(entry.key().to_vec()).unwrap());
            }
        };
        match only_slot {
            Some(slot) => database.slot_entries(slot, usize::MAX, visit),
            None => database.for_each_visible(visit),
        }
        expected.sort_unstable();
        let listing = database.begin_listing(pattern, only_slot, expired_at_ms);
        let slice_bytes = [1, 300, 2000, 8000, 100_000][rng.index(5)];
        Self { listing, slice_bytes, output: OutputBuffer::new(), expected }
    }

    /// Returns true at the end, after a check of the reply.
    fn step(&mut self, keyspace: &Keyspace) -> bool {
        let is_over = self.listing.step(keyspace, &mut Reply::new(&mut self.output, false), self.slice_bytes);
        if is_over {
            let text = String::from_utf8(self.output.to_vec()).unwrap();
            let mut lines = text.lines();
            assert_eq!(lines.next(), Some(format!("*{}", self.expected.len()).as_str()));
            let mut keys: Vec<&str> = lines.skip(1).step_by(2).collect();
            keys.sort_unstable();
            assert_eq!(keys, self.expected);
        }
        is_over
    }
}

#[test]
#[ignore = "long"]
fn the_reply_has_the_keys_of_its_first_moment() {
    for seed in 0..8 {
        println!("seed {seed}");
        let rng = &mut Rng::new(seed);
        let layout = if seed % 2 == 0 { Layout::Single } else { Layout::PerSlot };
        let mut fixture = Fixture::new(layout);
        fixture.keyspace = Keyspace::new(2, layout, fixture.keyspace.hasher());
        (0..2).for_each(|index| set_keys(&mut fixture.keyspace, index, 0..KEYS, true));
        let mut readers = Vec::new();
        for _ in 0..400 {
            if readers.len() < 5 {
                readers.push(Reader::begin(&mut fixture, rng));
            }
            (0..rng.index(12)).for_each(|_| change(&mut fixture, rng));
            // Some readers give up.
            readers.retain_mut(|reader| !reader.step(&fixture.keyspace) && rng.index(200) > 0);
        }
        while !readers.is_empty() {
            readers.retain_mut(|reader| !reader.step(&fixture.keyspace));
        }
    }
}

#[test]
fn many_keys_need_little_memory_and_small_steps() {
    const SLICE_BYTES: usize = 8192;
    let mut keyspace = Fixture::new(Layout::Single).keyspace;
    set_keys(&mut keyspace, 0, 0..30_000, true);
    for pattern in ["*", "{*"] {
        let mut listing = keyspace.database_mut(0).begin_listing(pattern.as_bytes(), None, Some(0));
        // Keys that come and go leave nothing in the journal.
        set_keys(&mut keyspace, 0, 30_000..35_000, true);
        set_keys(&mut keyspace, 0, 30_000..35_000, false);
        let mut is_over = false;
        let mut written_bytes = 0;
        while !is_over {
            let mut output = OutputBuffer::new();
            is_over = listing.step(&keyspace, &mut Reply::new(&mut output, false), SLICE_BYTES);
            assert!(output.len() < SLICE_BYTES + 100 && listing.held_bytes() < 12 * SLICE_BYTES);
            written_bytes += output.len();
        }
        assert!(written_bytes > 40 * SLICE_BYTES);
    }
}
