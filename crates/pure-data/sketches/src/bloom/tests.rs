//! The commands, error rates and stored forms of Bloom filters.

use super::*;
use crate::testing::Field::{D, S, U};
use crate::testing::*;
use shoal_store::testing::WRONG_TYPE;

/// The chunks after `BF.RESERVE k 0.1 10` and `BF.ADD k item1`, from the documentation of Redis.
const HEADER: &[u8] = b"\x01\0\0\0\0\0\0\0\x01\0\0\0\x05\0\0\0\x02\0\0\0\x08\0\0\0\0\0\0\0@\0\0\0\0\0\0\0\
    \x01\0\0\0\0\0\0\0\x9a\x99\x99\x99\x99\x99\xa9?J\xf7\xd4\x9e\xde\xf0\x18@\x05\0\0\0\n\0\0\0\0\0\0\0\0";
const CHUNK: &[u8] = b"\x01\x08\0\x80\0\x04 \0";

fn bitmap(bytes: usize, bits: impl IntoIterator<Item = usize>) -> Vec<u8> {
    let mut bitmap = vec![0; bytes];
    bits.into_iter().for_each(|bit| bitmap[bit / 8] |= 1 << (bit % 8));
    bitmap
}

#[test]
fn the_stored_form_is_that_of_redis() {
    let bits = bitmap(144, [77, 97, 497, 517, 537, 789, 809, 957]);
    let layer = [U(100), D(0.005), U(8), D(11.027_753_418_256_411), U(1152), U(0), S(&bits), U(1)];
    let fields = [&[U(1), U(1), U(5), U(2)][..], &layer].concat();
    assert_eq!(dump(&mut fixture(&["BF.ADD k hello"]), "k"), payload("MBbloom--", 4, &fields));
    let sizes = [(1, U(0)), (1, U(2)), (3, U(1 << 32)), (4, U(0)), (8, U(0)), (8, U(1153)), (9, U(11))];
    let others = [(2, U(7)), (2, U(1)), (2, U(0)), (5, D(1.0)), (5, D(f64::NAN)), (6, U(0)), (6, U(1101))];
    check_refusals("MBbloom--", 4, &fields, &[sizes, others].concat());
}

#[test]
fn chunks_are_those_of_redis() {
    let mut fixture = fixture(&["BF.RESERVE k 0.1 10", "BF.ADD k item1"]);
    assert_eq!(chunks(&mut fixture, "BF"), [(1, HEADER.to_vec()), (9, CHUNK.to_vec())]);
    fixture.check_all(&[("BF.SCANDUMP k 9", "[:0 \"\"]"), ("BF.SCANDUMP k -1", "[:0 \"\"]")]);
    let original = dump(&mut fixture, "k");
    let narrow = [&HEADER[..68], &HEADER[72..]].concat();
    let oldest = [&narrow[..16], &narrow[20..]].concat();
    for header in [HEADER, &narrow, &oldest] {
        assert_eq!(load_chunk(&mut fixture, "BF", 1, header), "+OK");
        assert_eq!(fixture.propagated("")[0], "DEL k");
        fixture.check("BF.EXISTS k item1", ":0");
        assert_eq!(load_chunk(&mut fixture, "BF", 9, CHUNK), "+OK");
        assert_eq!(dump(&mut fixture, "k"), original);
    }
}

#[test]
fn wrong_chunks_change_nothing() {
    fixture(&["BF.RESERVE k 0.1 10"]).check_all(&[
        ("BF.LOADCHUNK k 1 header", "-ERR received bad data"),
        ("BF.LOADCHUNK k 3 abc", "-ERR invalid offset - no link found"),
        ("BF.LOADCHUNK k -5 abc", "-ERR invalid offset - no link found"),
        ("BF.LOADCHUNK k 12 abc", "-ERR invalid offset - no link found"),
        ("BF.LOADCHUNK k 10 abc", "-ERR invalid chunk - Too big for current filter"),
        ("BF.LOADCHUNK other 9 abc", "-ERR not found"),
    ]);
    check_damaged_headers(HEADER, CHUNK);
}

#[test]
fn a_filter_with_large_layers_survives_a_copy_in_chunks() {
    let mut fixture = fixture(&["BF.RESERVE k 0.01 25 EXPANSION 32768"]);
    (0..60).for_each(|item| _ = fixture.run(&format!("BF.ADD k {item}")));
    assert_eq!(chunks(&mut fixture, "BF").len(), 4);
    check_chunks_round_trip(&mut fixture, "BF");
}

#[test]
fn old_filters_keep_their_rounding_unless_their_hashes_are_unknown() {
    let layer = [U(6), D(0.01), U(7), D(9.585), U(64), U(6), S(&[0; 8]), U(0)];
    let stored =
        |version, options| payload("MBbloom--", version, &[&[U(0), U(1), U(options)][..], &layer].concat());
    for version in [2, 3] {
        let mut fixture = fixture(&[]);
        assert!(restore(&mut fixture, "k", &stored(version, 0)).starts_with("-ERR"));
        assert_eq!(restore(&mut fixture, "k", &stored(version, 4)), "+OK");
        fixture.run("BF.MADD k a b c d e f g h");
        fixture.check("BF.MEXISTS k a h other", "[:1 :1 :0]");
        let layers = fixture.run("BF.DEBUG k");
        assert!(layers.contains("bytes:32 bits:256 hashes:8 hashwidth:64 capacity:23"), "{layers}");
        assert!(restore(&mut fixture, "k", &stored(1, 4)).contains("version 1"));
    }
    // The figures of RedisBloom's issue 55.
    let shape = Shape::largest(10_000_000, 1e-7, true).unwrap();
    assert_eq!((shape.bytes, shape.hashes, shape.capacity), (67_108_864, 24, 16_003_208));
}

#[test]
fn a_filter_keeps_its_items_and_its_error_rate() {
    for (capacity, error_rate, expansion) in [(30_000, 0.01, 0), (1000, 0.01, 2), (3000, 0.1, 1)] {
        let mut filter = Bloom::new(Settings { capacity, error_rate, expansion }, &any_room).unwrap();
        let items = || (0..30_000u32).map(u32::to_le_bytes);
        let added = items().filter(|item| filter.add(item, &any_room).unwrap()).count();
        assert_eq!(filter.items(), added as u64);
        assert!(items().all(|item| filter.contains(&item)));
        let wrong = (0..30_000u64).filter(|item| filter.contains(&item.to_le_bytes())).count();
        assert!((wrong as f64) < 30_000.0 * error_rate * 1.15, "{wrong} with expansion {expansion}");
    }
}

#[test]
fn growth_ends_at_the_limits() {
    let mut filter =
        Bloom::new(Settings { capacity: 1, error_rate: 1e-320, expansion: 1 }, &any_room).unwrap();
    assert_eq!((0..20).find_map(|item| filter.add(&[item], &any_room).err()), Some(CANNOT_GROW));
    assert!(Bloom::from_header(&filter.header(), &any_room).is_ok());
    for is_rounded in [false, true] {
        let bytes = Shape::largest(u64::MAX, 0.01, is_rounded).unwrap().bytes;
        assert!((ARRAY_MAX_BYTES - 16..=ARRAY_MAX_BYTES).contains(&bytes));
    }
}

#[test]
fn replies_have_the_forms_of_redis() {
    let mut fixture =
        fixture(&["SET text a", "BF.RESERVE large 0.001 2000", "BF.RESERVE fixed 0.9 2 NONSCALING"]);
    let info =
        "[+Capacity :100 +Size :240 +Number of filters :1 +Number of items inserted :2 +Expansion rate :2]";
    let layers = "[\"size:2\" \"bytes:8 bits:64 hashes:3 hashwidth:64 capacity:2 size:2 ratio:0.25\"]";
    fixture.check_all(&[
        ("BF.MADD k a b a", "[:1 :1 :0]"),
        ("BF.INFO k", info),
        ("BF.INFO large size", "[:4056]"),
        ("BF.INFO fixed EXPANSION", "[nil]"),
        ("BF.MADD fixed a b a c d", "[:1 :1 :0 -ERR non scaling filter is full]"),
        ("BF.DEBUG fixed", layers),
        ("BF.CARD k", ":2"),
        ("BF.CARD none", ":0"),
        ("BF.CARD text", WRONG_TYPE),
        ("BF.MEXISTS text a", "[:0]"),
        ("BF.RESERVE k 0.1 1", "-ERR item exists"),
        ("BF.RESERVE new 0.1 0", "-ERR capacity must be in the range [1, 1073741824]"),
        ("BF.RESERVE new 0.1 1 NONSCALING EXPANSION 2", "-Nonscaling filters cannot expand"),
        ("BF.RESERVE new 1e-9 1073741824", "-ERR could not create filter: a layer can have at most 4 GiB. Lower the capacity, or raise the error rate"),
        ("BF.INSERT new NOCREATE ITEMS a", "-ERR not found"),
        ("BF.INSERT new NOCREATE ITEMS", "-ERR wrong number of arguments for 'bf.insert' command"),
        ("BF.INSERT new ERROR 1 ITEMS a", "-Bad error rate"),
    ]);
    fixture.resp3 = true;
    fixture.check_all(&[
        ("BF.ADD k a", "#false"),
        ("BF.MEXISTS k a c", "[#true #false]"),
        ("BF.INFO k ITEMS", "{+Number of items inserted :2}"),
    ]);
}

#[test]
fn replicas_get_all_settings_and_no_refused_item() {
    let fixture = &mut fixture(&[]);
    let created = "BF.INSERT a CAPACITY 100 ERROR 0.01 EXPANSION 2 ITEMS x";
    check_propagation(fixture, "BF.ADD a x", ":1", &[created]);
    check_propagation(fixture, "BF.ADD a x", ":0", &[]);
    check_propagation(fixture, "BF.MADD a x y", "[:0 :1]", &["BF.MADD a x y"]);
    check_propagation(fixture, "BF.RESERVE b 1e-9 2", "+OK", &["BF.RESERVE b 1e-9 2 EXPANSION 2"]);
    fixture.options.value_max_bytes = 20;
    let accepted = "BF.INSERT b NOCREATE ITEMS x y";
    check_propagation(fixture, "BF.MADD b x y z", &format!("[:1 :1 {NO_ROOM}]"), &[accepted]);
    check_propagation(fixture, "BF.ADD b z", NO_ROOM, &[]);
    check_propagation(fixture, "BF.ADD c z", NO_ROOM, &[]);
    fixture.access.from_primary = true;
    fixture.check("BF.ADD b z", ":1");
}

#[test]
fn a_reservation_or_a_growth_must_fit_beside_the_other_keys() {
    for line in [
        "BF.RESERVE new 0.01 200000",
        "BF.ADD k c",
        "CF.RESERVE new 200000",
        "CMS.INITBYDIM new 50000 1",
        "TOPK.RESERVE new 1 25000 1 0.9",
    ] {
        let mut fixture = fixture(&["BF.RESERVE k 0.0001 2 EXPANSION 32768", "BF.MADD k a b"]);
        fixture.options.value_max_bytes = 1_000_000;
        fixture.options.memory.process_bytes = || 900_000;
        assert!(fixture.run(line).starts_with("-OOM The value needs more"), "{line}");
        fixture.options.evicts = shoal_store::context::Evicts::AllKeys;
        assert!(!fixture.run(line).starts_with('-'), "{line}");
    }
}

#[test]
fn options_are_known_by_their_first_letters_as_in_redis() {
    fixture(&[]).check_all(&[
        ("BF.INSERT k NOCR ITEM a", "-ERR not found"),
        ("BF.INSERT k CAP 5 ERROR_RATE 0.1 E 3 ITEM a", "[:1]"),
        ("BF.INFO k CAPACITY", "[:5]"),
        ("BF.INFO k EXPANSION", "[:3]"),
        ("BF.INSERT k other ITEMS a", "-Unknown argument received"),
    ]);
}

#[test]
fn a_replica_skips_the_item_that_a_full_filter_of_redis_has_refused() {
    let mut fixture = fixture(&["BF.RESERVE k 0.001 1 NONSCALING", "BF.ADD k a"]);
    fixture.check("BF.ADD k b", "-ERR non scaling filter is full");
    fixture.access.from_primary = true;
    fixture.check_all(&[("BF.ADD k b", ":0"), ("BF.CARD k", ":1")]);
}
