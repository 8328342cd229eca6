//! The commands, error rates and stored forms of cuckoo filters.

use super::*;
use crate::testing::Field::{S, U};
use crate::testing::*;
use proptest::prelude::*;

/// The replies of Redis to CF.SCANDUMP after `CF.RESERVE k 8` and `CF.ADD k item1`, from its documentation.
const HEADER: &[u8] =
    b"\x01\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\x14\0\x01\0";
const CHUNK: &[u8] = b"\0\0\0\0\x07\0\0\0";

fn contents(filter: &Cuckoo) -> Vec<u8> {
    filter.arrays().flat_map(|array| array.runs(0..array.len())).collect::<Vec<_>>().concat()
}

#[test]
fn the_stored_form_is_that_of_redis() {
    let slots = [0, 0, 0, 0, 0, 0, 0, 0, 0x9f, 0, 0, 0, 0, 0, 0x9f, 0x9f];
    let fields = [U(1), U(8), U(3), U(0), U(2), U(20), U(1), U(8), S(&slots)];
    let mut fixture = fixture(&["CF.INSERT k CAPACITY 16 ITEMS hello hello hello"]);
    assert_eq!(dump(&mut fixture, "k"), payload("MBbloomCF", 4, &fields));
    let damages =
        [(0, U(0)), (1, U(4)), (4, U(0)), (4, U(258)), (5, U(1 << 16)), (6, U(3)), (7, U(u64::MAX))];
    check_refusals("MBbloomCF", 4, &fields, &damages);
}

#[test]
fn chunks_are_those_of_redis() {
    let mut fixture = fixture(&["CF.RESERVE k 8"]);
    check_chunks_round_trip(&mut fixture, "CF");
    fixture.check_all(&[("CF.ADD k item1", ":1"), ("CF.SCANDUMP k 9", "[:0 nil]")]);
    assert_eq!(chunks(&mut fixture, "CF"), [(1, HEADER.to_vec()), (9, CHUNK.to_vec())]);
    assert_eq!(load_chunk(&mut fixture, "CF", 1, &[HEADER, b"\x38\x9a\xe0\xd8\xc3\x7f\0\0"].concat()), "+OK");
    assert_eq!(load_chunk(&mut fixture, "CF", 1, &HEADER[1..]), "-Invalid header");
    check_damaged_headers(HEADER, CHUNK);
}

#[test]
fn a_filter_with_large_layers_survives_a_copy_in_chunks() {
    let mut fixture = fixture(&["CF.RESERVE k 48 BUCKETSIZE 3 EXPANSION 32768"]);
    (0..100).for_each(|item| _ = fixture.run(&format!("CF.ADD k {item}")));
    assert_eq!(chunks(&mut fixture, "CF").len(), 4);
    check_chunks_round_trip(&mut fixture, "CF");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn no_item_is_lost(
        (power, bucket_size, iterations_max) in (1..4u32, 1..4u8, 1..9u16),
        expansion in prop::sample::select(&[0, 1, 2, 4]),
        steps in prop::collection::vec((0..20, 0..400u16), 0..200),
    ) {
        let settings = Settings { buckets: 1 << power, bucket_size, iterations_max, expansion };
        let mut filter = Cuckoo::new(settings, &any_room).unwrap();
        let mut model: Vec<[u8; 2]> = Vec::new();
        for (kind, number) in steps {
            if kind == 0 {
                filter.compact(true);
            } else if kind < 7 && !model.is_empty() {
                prop_assert!(filter.delete(&model.swap_remove(usize::from(number) % model.len())));
            } else {
                let before = contents(&filter);
                match filter.add(&number.to_le_bytes(), 4, &any_room) {
                    Ok(()) => model.push(number.to_le_bytes()),
                    Err(_) => prop_assert_eq!(contents(&filter), before),
                }
            }
        }
        prop_assert_eq!(filter.items(), model.len() as u64);
        prop_assert_eq!(contents(&filter).iter().filter(|slot| **slot != FREE).count(), model.len());
        for item in &model {
            let copies = model.iter().filter(|other| *other == item).count() as u64;
            prop_assert!(filter.contains(item) && filter.count(item) >= copies);
        }
    }
}

#[test]
fn a_large_filter_keeps_its_error_rate_and_shrinks_after_deletions() {
    // Some buckets of three slots cross the border of a page.
    let settings = Settings { buckets: 16_384, bucket_size: 3, iterations_max: 20, expansion: 1 };
    let mut filter = Cuckoo::new(settings, &any_room).unwrap();
    (0..55_000u32).for_each(|item| filter.add(&item.to_le_bytes(), 32, &any_room).unwrap());
    assert_eq!(filter.layer_count(), 2);
    let wrong = (0..10_000u64).filter(|item| filter.contains(&item.to_le_bytes())).count();
    assert!(wrong < 10_000 * 2 * 6 / 255, "{wrong}");
    assert!((10_000..55_000u32).all(|item| filter.delete(&item.to_le_bytes())));
    assert_eq!(filter.layer_count(), 1);
    assert!((0..10_000u32).all(|item| filter.contains(&item.to_le_bytes())));
}

#[test]
fn replies_have_the_forms_of_redis() {
    let mut fixture = fixture(&["CF.RESERVE k 200 BUCKETSIZE 10 EXPANSION 3"]);
    let info = "[+Size :376 +Number of buckets :32 +Number of filters :1 +Number of items inserted :1 \
                +Number of items deleted :1 +Bucket size :10 +Expansion rate :4 +Max iterations :20]";
    fixture.check_all(&[
        ("CF.INSERT k ITEMS a a", "[:1 :1]"),
        ("CF.ADDNX k a", ":0"),
        ("CF.COUNT k a", ":2"),
        ("CF.DEL k a", ":1"),
        ("CF.DEL k b", ":0"),
        ("CF.INFO k", info),
        ("CF.COMPACT k", "+OK"),
        ("CF.DEBUG k", "\"bktsize:10 buckets:32 items:1 deletes:0 filters:1 max_iterations:20 expansion:4\""),
        ("CF.DEL new a", "-Not found"),
        ("CF.INSERT new NOCREATE ITEMS a", "-ERR not found"),
        ("CF.RESERVE new 3", "-Capacity must be in the range [2 * BUCKETSIZE, 1073741824]"),
        ("CF.RESERVE new 9 BUCKETSIZE 256", "-BUCKETSIZE: value must be in the range [1, 255]"),
        ("CF.RESERVE new 2 BUCKETSIZE 1 EXPANSION 0", "+OK"),
    ]);
    fixture.resp3 = true;
    fixture.check_all(&[
        ("CF.INSERT new ITEMS 1 1 1 1", "[#true #true #false #false]"),
        ("CF.ADD new 1", "-Filter is full"),
        ("CF.INSERTNX k ITEMS a b", "[:0 :1]"),
        ("CF.MEXISTS k b c", "[#true #false]"),
    ]);
}

#[test]
fn replicas_get_all_settings_and_no_refused_item() {
    let fixture = &mut fixture(&[]);
    let reserve = |words: &str| format!("CF.RESERVE {words} BUCKETSIZE 2 MAXITERATIONS 20 EXPANSION 1");
    check_propagation(fixture, "CF.ADD a x", ":1", &[&reserve("a 1024"), "CF.ADD a x"]);
    check_propagation(fixture, "CF.ADDNX a x", ":0", &[]);
    check_propagation(fixture, "CF.RESERVE b 4", "+OK", &[&reserve("b 4")]);
    fixture.options.filters.cuckoo_expansions_max = 2;
    let line = "CF.INSERT b ITEMS 1 1 1 1 1 1 1 1";
    check_propagation(fixture, &format!("{line} 1"), &format!("[{}:-1]", ":1 ".repeat(8)), &[line]);
    check_propagation(fixture, "CF.ADD b 1", "-Maximum expansions reached", &[]);
    fixture.options.filters.cuckoo_expansions_max = 32;
    fixture.options.value_max_bytes = 11;
    check_propagation(fixture, "CF.ADD b 1", NO_ROOM, &[]);
    fixture.options.filters.cuckoo_expansions_max = 1;
    fixture.access.from_primary = true;
    fixture.check("CF.ADD b 1", ":1");
}

#[test]
fn a_filter_with_all_its_layers_takes_the_items_that_fit() {
    let mut fixture = fixture(&[&format!("CF.INSERT k ITEMS{}", " same".repeat(200))]);
    fixture.check("CF.ADD k same", "-Maximum expansions reached");
    fixture.check("CF.ADD k other", ":1");
    fixture.check("CF.INSERT k ITEMS same third", "[:-1 :1]");
}

#[test]
fn a_large_filter_shrinks_in_use_and_its_copies_take_the_same_steps() {
    let settings = Settings { buckets: 2048, bucket_size: 2, iterations_max: 20, expansion: 256 };
    let mut filter = Cuckoo::new(settings, &any_room).unwrap();
    (0..6000u32).for_each(|item| filter.add(&item.to_le_bytes(), 32, &any_room).unwrap());
    assert!((0..4500u32).all(|item| filter.delete(&item.to_le_bytes())));
    assert_eq!(filter.layer_count(), 2);
    let mut copy = Cuckoo::from_header(&filter.header(), &any_room).unwrap();
    let bytes = contents(&filter);
    // A client can repeat a chunk.
    for range in [0..4096, 4096..bytes.len(), 4096..bytes.len()] {
        copy.load_chunk(range.end as u64 + 1, &bytes[range]).unwrap();
    }
    for filter in [&mut filter, &mut copy] {
        for item in 6000..7000u32 {
            filter.add(&item.to_le_bytes(), 32, &any_room).unwrap();
            assert!(filter.delete(&(item - 1500).to_le_bytes()));
        }
        // The remaining old items leave the newest layer only by the steps.
        for _ in 0..4096 {
            filter.add(b"brief", 32, &any_room).unwrap();
            assert!(filter.delete(b"brief"));
        }
        assert_eq!(filter.layer_count(), 1);
        assert!((5500..7000u32).all(|item| filter.contains(&item.to_le_bytes())));
    }
    assert!(contents(&filter) == contents(&copy) && filter.header() == copy.header());
}

#[test]
fn an_emptied_large_filter_has_one_layer() {
    let mut fixture = fixture(&[&format!("CF.INSERT k CAPACITY 1000000 ITEMS{}", " same".repeat(12))]);
    let saved = dump(&mut fixture, "k");
    assert_eq!(restore(&mut fixture, "k", &saved), "+OK");
    (0..12).for_each(|_| fixture.check("CF.DEL k same", ":1"));
    assert!(fixture.run("CF.DEBUG k").contains("filters:1 "));
}

#[test]
fn odd_requests_have_the_reply_of_redis() {
    let mut fixture = fixture(&["SET text x", "CF.RESERVE k 8 BUCKETSIZE 4 BUCKETSIZE 0"]);
    fixture.check_all(&[
        ("CF.DEBUG k", "\"bktsize:4 buckets:2 items:0 deletes:0 filters:1 max_iterations:20 expansion:1\""),
        ("CF.INSERT k no ITEM a", "[:1]"),
        ("CF.INSERT new CAP 2 ITEMS a", "-Capacity must be in the range [cf-bucket-size * 2, 1073741824]"),
        ("CF.LOADCHUNK k 100000 x", "-Couldn't load chunk!"),
        ("CF.COUNT text a", ":0"),
        ("CF.DEL text a", "-Not found"),
    ]);
}
