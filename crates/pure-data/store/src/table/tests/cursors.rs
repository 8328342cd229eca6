//! Tests of scans over items whose hashes share the bits of a cursor.
//!
//! The tests choose the hashes of the items. So no test may move items to segments of another depth, because
//! that would hash the keys.

use super::*;
use crate::table::segment::Segment;

/// The number of hash bits that a cursor does not have.
const BELOW: u32 = 64 - CURSOR_BITS;

/// Cursors and keys of a scan, call by call.
fn pages(table: &Table<Boxed>, count: usize) -> Vec<(u64, Vec<Vec<u8>>)> {
    let mut pages = Vec::new();
    let mut cursor = 0;
    for _ in 0..1000 {
        let mut keys = Vec::new();
        cursor = table.scan(cursor, count, false, |item| keys.push(item.key().to_vec()));
        pages.push((cursor, keys));
        if cursor == 0 {
            return pages;
        }
    }
    panic!("the scan does not end");
}

/// In a table of 2^16 segments, an item keeps 40 bits of its hash. A cursor has fewer.
#[test]
#[cfg_attr(miri, ignore = "65536 segments take minutes")]
fn items_that_share_a_cursor_are_visited_together() {
    const DEPTH: u32 = 16;
    let mut table = Table::<Boxed>::new();
    let segment = |place: u64| Segment::with_room(place << (64 - DEPTH), DEPTH, 1);
    table.segments = (0..1 << DEPTH).map(segment).collect();
    table.directory = Directory::of(DEPTH, table.entries());
    // The last group reaches the end of all hashes, the first begins with hash 0.
    let groups = [0, 1 << BELOW, 0x1234_5678 << 32, u64::MAX << BELOW];
    let mut number = 0;
    for group in groups {
        for below in (0..100).map(|step| step % 4 * ((1 << BELOW) / 4)) {
            let key = key(number);
            table.insert(&HASHER, group | below, Boxed::new(&key, 0));
            number += 1;
        }
    }
    for count in [1, 99, 100] {
        let pages = pages(&table, count);
        let sizes: Vec<usize> = pages.iter().map(|(_, keys)| keys.len()).collect();
        assert_eq!(sizes, [100; 4], "{count} at once");
        let cursors = pages[..3].iter().map(|(cursor, _)| *cursor);
        assert!(cursors.clone().map(u64::reverse_bits).is_sorted_by(|one, other| one < other));
        assert!(cursors.clone().all(|cursor| cursor < 1 << CURSOR_BITS));
    }
}

/// The deepest segments keep the most bits, and many more than a cursor has.
#[test]
fn a_deep_segment_compares_only_the_bits_of_a_cursor() {
    let start = 0xabcd_ef01 << 32;
    let mut segment = Segment::<Boxed>::with_room(start, 32, 200);
    for number in 0..150u64 {
        // Three groups of 50.
        let hash = start + ((number / 50) << BELOW) + ((number % 50) << 8);
        segment.insert(hash, Boxed::new(&number.to_be_bytes(), 0));
    }
    let mut seen = Vec::new();
    let mut from = start;
    for turn in 1..=3u64 {
        let (visited, next) = segment.scan(from, 1, false, &mut |item| seen.push(item.key().to_vec()));
        assert_eq!(visited, 50);
        assert_eq!(next, (turn < 3).then_some(start | turn << BELOW));
        from = next.unwrap_or(from);
    }
    assert!(seen.iter().map(|key| key[7]).eq(0..150));
}

/// The hashes of neighbours in a table of 2^n items have about n to 2n equal bits.
#[test]
fn small_tables_have_short_cursors() {
    for bits in [4, 8, 12] {
        let mut table = Table::<Boxed>::new();
        for number in 0..1 << bits {
            let key = key(number);
            table.insert(&HASHER, HASHER.hash(&key), Boxed::new(&key, 0));
        }
        let pages = pages(&table, (1 << bits) / 16);
        let longest = pages.iter().map(|(cursor, _)| u64::BITS - cursor.leading_zeros()).max();
        assert!(longest.is_some_and(|longest| longest <= 2 * bits + 2), "{longest:?} for {bits}");
    }
}
