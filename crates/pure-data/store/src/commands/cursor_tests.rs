//! Tests of SCAN, SSCAN, HSCAN and ZSCAN while their tables grow and shrink between calls.

use crate::database::Layout;
use crate::testing::Fixture;
use shoal_protocol::value::{Decoder, Value};
use shoal_state_machine::Rng;
use std::collections::BTreeSet;

/// The limit for cursors. Clients that store numbers as floating point may misread or misprint larger ones.
const CURSOR_END: u64 = 1_000_000_000_000_000;
/// The number of elements that exist during the whole iteration.
const LASTING: u64 = 3000;
/// The maximum number of passing elements, which are added and removed during an iteration.
/// With this number, a single table has segments of more than eight bits.
const PASSING_MAX: u64 = 60_000;
const CALLS_MAX: usize = 200_000;

/// An iterating command, and the commands that add and remove elements.
/// In `element`, `*` means the name of an element.
#[derive(Clone, Copy, Debug)]
struct Scanned {
    scan: &'static str,
    add: &'static str,
    remove: &'static str,
    element: &'static str,
}

const KEYS: Scanned = Scanned { scan: "SCAN", add: "MSET", remove: "DEL", element: "* 1" };
const SET: Scanned = Scanned { scan: "SSCAN c", add: "SADD c", remove: "SREM c", element: "*" };
const HASH: Scanned = Scanned { scan: "HSCAN c", add: "HSET c", remove: "HDEL c", element: "* 1" };
const SORTED_SET: Scanned = Scanned { scan: "ZSCAN c", add: "ZADD c", remove: "ZREM c", element: "1 *" };

impl Scanned {
    fn add(&self, fixture: &mut Fixture, names: &[String]) {
        change(fixture, self.add, self.element, names);
    }

    fn remove(&self, fixture: &mut Fixture, names: &[String]) {
        change(fixture, self.remove, "*", names);
    }

    /// Runs one call. Returns the next cursor and the elements.
    fn page(&self, fixture: &mut Fixture, cursor: u64, count: u64) -> (u64, Vec<String>) {
        let cursor = cursor.to_string();
        let count = count.to_string();
        let words: Vec<&str> = self.scan.split(' ').chain([cursor.as_str(), "COUNT", &count]).collect();
        let mut decoder = Decoder::new();
        decoder.feed(&fixture.run_words(&words));
        let Some(Value::Array(reply)) = decoder.next_value().unwrap() else {
            panic!("no page for {words:?}")
        };
        let [next, Value::Array(elements)] = &reply[..] else { panic!("no page for {words:?}") };
        let step = if matches!(self.scan, "HSCAN c" | "ZSCAN c") { 2 } else { 1 };
        let elements = elements.iter().step_by(step).map(|element| element.as_text().unwrap().into_owned());
        (next.as_text().unwrap().parse().unwrap(), elements.collect())
    }
}

fn change(fixture: &mut Fixture, command: &str, element: &str, names: &[String]) {
    let elements = names
        .iter()
        .flat_map(|name| element.split(' ').map(move |word| if word == "*" { name } else { word }));
    let words: Vec<&str> = command.split(' ').chain(elements).collect();
    assert!(names.is_empty() || !fixture.run_words(&words).starts_with(b"-"));
}

fn names(kind: &str, range: std::ops::Range<u64>) -> Vec<String> {
    range.map(|number| format!("{kind}:{number}")).collect()
}

/// Runs one iteration while elements are added and removed between the calls.
fn iterate(scanned: &Scanned, layout: Layout, seed: u64) {
    let context = format!("seed {seed}, {layout:?}, {scanned:?}");
    let mut rng = Rng::new(seed);
    let mut fixture = Fixture::new(layout);
    let lasting = names("lasting", 0..LASTING);
    scanned.add(&mut fixture, &lasting);
    let mut missing: BTreeSet<&String> = lasting.iter().collect();
    // The passing elements `first..end` are present. Both bounds only grow.
    let mut first = 0;
    let mut end = 0;
    let mut is_growing = rng.chance(1, 2);
    let mut cursor = 0;
    for _ in 0..CALLS_MAX {
        let count = [1, 10, 100, 1000][rng.index(4)];
        let (next, elements) = scanned.page(&mut fixture, cursor, count);
        assert!(next < CURSOR_END, "{next} after {cursor}: {context}");
        elements.iter().for_each(|element| {
            missing.remove(element);
        });
        if next == 0 {
            assert!(missing.is_empty(), "{} elements are missing: {context}", missing.len());
            return;
        }
        cursor = next;
        if rng.chance(1, 10) {
            is_growing = !is_growing;
        }
        let change = rng.below(3000);
        if is_growing && end - first < PASSING_MAX {
            scanned.add(&mut fixture, &names("passing", end..end + change));
            end += change;
        } else {
            let until = (first + change).min(end);
            scanned.remove(&mut fixture, &names("passing", first..until));
            first = until;
        }
    }
    panic!("the iteration does not end: {context}");
}

/// The sets and hashes that are packed, although their encoding is `hashtable`.
fn packed(scanned: &Scanned) -> (Fixture, Vec<String>) {
    let mut fixture = Fixture::default();
    let lasting =
        if scanned.scan == SET.scan { names("lasting", 0..300) } else { names(&"x".repeat(70), 0..28) };
    for name in lasting.chunks(7) {
        scanned.add(&mut fixture, name);
    }
    fixture.check("OBJECT ENCODING c", "\"hashtable\"");
    (fixture, lasting)
}

#[test]
fn a_packed_collection_honours_count() {
    for scanned in [SET, HASH] {
        let (mut fixture, lasting) = packed(&scanned);
        let mut seen = Vec::new();
        let mut cursor = 0;
        for _ in 0..lasting.len() / 4 {
            let (next, elements) = scanned.page(&mut fixture, cursor, 4);
            assert_eq!(elements.len(), 4, "{scanned:?}");
            seen.extend(elements);
            cursor = next;
        }
        assert_eq!(cursor, 0);
        assert_eq!(BTreeSet::from_iter(seen), BTreeSet::from_iter(lasting));
    }
}

#[test]
fn a_packed_collection_can_change_and_become_a_table_during_a_scan() {
    for (scanned, calls_before_growth) in
        [SET, HASH].into_iter().flat_map(|own| [1, 3, 6].map(|calls| (own, calls)))
    {
        let (mut fixture, lasting) = packed(&scanned);
        let mut missing = BTreeSet::from_iter(lasting);
        let mut cursor = 0;
        for call in 1..CALLS_MAX {
            let (next, elements) = scanned.page(&mut fixture, cursor, if call > 6 { 100 } else { 3 });
            let returned = Vec::from_iter(elements.into_iter().filter(|element| missing.remove(element)));
            scanned.remove(&mut fixture, &returned[..returned.len() / 2]);
            if call == calls_before_growth {
                scanned.add(&mut fixture, &names("passing", 0..600));
            }
            cursor = next;
            if cursor == 0 {
                break;
            }
        }
        assert!(cursor == 0 && missing.is_empty(), "{scanned:?} after {calls_before_growth}: {missing:?}");
    }
}

#[test]
#[ignore = "long"]
fn lasting_elements_are_returned_while_tables_grow_and_shrink() {
    for seed in 1..=4 {
        for layout in [Layout::Single, Layout::PerSlot] {
            iterate(&KEYS, layout, seed);
        }
        for collection in [&SET, &HASH, &SORTED_SET] {
            iterate(collection, Layout::Single, seed);
        }
    }
}

/// A client may send any number as a cursor. An iteration from there must also end, and its cursors must be
/// small.
#[test]
#[ignore = "long"]
fn any_cursor_is_accepted() {
    for seed in 1..=3 {
        let mut rng = Rng::new(seed);
        for (scanned, layout) in [
            (KEYS, Layout::Single),
            (KEYS, Layout::PerSlot),
            (SET, Layout::Single),
            (HASH, Layout::Single),
            (SORTED_SET, Layout::Single),
        ] {
            let mut fixture = Fixture::new(layout);
            scanned.add(&mut fixture, &names("lasting", 0..LASTING));
            let edges = [1, (1 << 14) - 1, 1 << 14, 1 << 39, CURSOR_END - 1, CURSOR_END, 1 << 63, u64::MAX];
            let random: Vec<u64> = (0..50).map(|_| rng.next_u64() >> rng.below(64)).collect();
            for start in edges.into_iter().chain(random) {
                let mut cursor = start;
                let ended = (0..LASTING + 2).any(|_| {
                    cursor = scanned.page(&mut fixture, cursor, 100).0;
                    assert!(
                        cursor < CURSOR_END,
                        "{cursor} from {start}: seed {seed}, {layout:?}, {scanned:?}"
                    );
                    cursor == 0
                });
                assert!(ended, "no end from {start}: seed {seed}, {layout:?}, {scanned:?}");
            }
        }
    }
}
