//! The commands, estimates and stored form of top-k sketches.

use super::*;
use crate::testing::Field::{D, S, U};
use crate::testing::*;
use proptest::prelude::*;
use shoal_state_machine::Rng;

#[test]
fn the_stored_form_is_that_of_redis() {
    let fingerprint = murmur32(b"hello", 1919).to_le_bytes();
    let mut buckets = [0; 7 * 3 * 8];
    for cell in [6, 7 + 6, 14 + 5] {
        buckets[cell * 8..][..5].copy_from_slice(&[&fingerprint[..], &[9]].concat());
    }
    let mut heap = [&[0; 24][..], &fingerprint, &[5, 0, 0, 0], &[0; 8], &[9, 0, 0, 0], &[0; 4]].concat();
    let fields = [U(2), U(7), U(3), D(0.9), S(&buckets), S(&heap), S(b"\0"), S(b"hello\0")];
    let mut fixture = fixture(&["TOPK.RESERVE k 2 7 3 0.9", "TOPK.INCRBY k hello 9"]);
    assert_eq!(dump(&mut fixture, "k"), payload("TopK-TYPE", 0, &fields));
    let damages = [(0, U(3)), (0, U(2 + (1 << 32))), (1, U(0)), (3, D(1.5)), (3, D(f64::NAN)), (7, S(b""))];
    check_refusals("TopK-TYPE", 0, &fields, &damages);

    // Redis writes pointers and padding.
    let before = digest(&fixture);
    [8, 20, 32, 44].into_iter().for_each(|offset| heap[offset] = 0xaa);
    let fields = [U(2), U(7), U(3), D(0.9), S(&buckets), S(&heap), S(b"\0"), S(b"hello\0")];
    assert_eq!(restore(&mut fixture, "k", &payload("TopK-TYPE", 0, &fields)), "+OK");
    assert_eq!(digest(&fixture), before);
}

#[test]
fn a_loaded_sketch_draws_the_same_numbers() {
    let mut fixture = fixture(&["TOPK.RESERVE k 4 2 2 0.9", "TOPK.ADD k \"\" \"a\\x00b\""]);
    for round in 0..30 {
        let saved = dump(&mut fixture, "k");
        assert_eq!(restore(&mut fixture, "copy", &saved), "+OK");
        let items = format!("{round} 1 \"\" 2 {} 3 \"a\\x00b\" 1", round % 4);
        let reply = fixture.run(&format!("TOPK.INCRBY k {items}"));
        fixture.check(&format!("TOPK.INCRBY copy {items}"), &reply);
        assert_eq!(dump(&mut fixture, "copy"), dump(&mut fixture, "k"));
    }
}

#[test]
fn the_list_has_the_heavy_hitters() {
    let mut sketch = TopK::new(Settings { k: 10, width: 100, depth: 4, decay: 0.9 });
    let mut rng = Rng::new(3);
    let mut exact = vec![0; 10_000];
    for _ in 0..20_000 {
        let end = if rng.chance(1, 5) { 10 } else { 10_000 };
        let item = rng.index(end);
        exact[item] += 1;
        sketch.increase(&item.to_le_bytes(), 1);
    }
    assert!((0..10usize).all(|item| sketch.is_listed(&item.to_le_bytes())));
    for (item, count) in sketch.heap().ranking() {
        let exact = exact[usize::from_le_bytes(item.try_into().unwrap())];
        assert!((exact * 9 / 10..=exact).contains(&count), "{count} of {exact}");
    }
}

#[test]
fn a_large_increment_acts_like_many_small_ones() {
    for (decay, count, increment) in [(0.9, 30, 600), (0.9, 60, 1000), (0.999, 900, 1000), (0.5, 3, 4)] {
        let mut sketch = TopK::new(Settings { k: 1, width: 1, depth: 1, decay });
        let mut average = |steps: u32| {
            let results = (0..100).map(|_| {
                let (owner, count) = (0..steps).fold((1, count), |bucket, _| match bucket {
                    (2, count) => (2, count + increment / steps),
                    (owner, count) => sketch.decayed(owner, count, 2, increment / steps),
                });
                if owner == 2 { -f64::from(count) } else { f64::from(count) }
            });
            results.sum::<f64>() / 100.0
        };
        let [once, singly] = [1, increment].map(&mut average);
        assert!((once - singly).abs() <= 0.5 + singly.abs() / 15.0, "{once} and {singly} for {decay}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn the_heap_finds_exactly_its_items(k in 1..70u32, items in prop::collection::vec(0..100u8, 0..300)) {
        let mut heap = Heap::new(k);
        let mut model = std::collections::BTreeMap::new();
        // Equal fingerprints make long chains.
        let fingerprint = |item: u8| u32::from(item % 7) << 29;
        for item in items {
            let count = model.get(&item).copied().unwrap_or(heap.lowest_count()) + 1 + u32::from(item % 3);
            if let Some(expelled) = heap.put(fingerprint(item), &[item], count) {
                prop_assert_eq!(model.len(), k as usize);
                prop_assert_eq!(model.values().min().copied(), model.remove(&expelled[0]));
            }
            model.insert(item, count);
        }
        let found = (0..100).filter(|item| heap.contains(fingerprint(*item), &[*item]));
        prop_assert!(found.eq(model.keys().copied()));
        prop_assert!(heap.ranking().is_sorted_by(|one, other| one.1 >= other.1));
        prop_assert_eq!(model, heap.ranking().into_iter().map(|(text, count)| (text[0], count)).collect());
    }
}

#[test]
fn replies_have_the_forms_of_redis() {
    // The first sketch is an example of the documentation of Redis.
    let mut fixture = fixture(&["TOPK.RESERVE k 5 2000 7 0.925", "TOPK.RESERVE tiny 2 1 1 1"]);
    let items = "store seat handlebars handles pedals tires store seat";
    fixture.options.value_max_bytes = 1 << 20;
    fixture.check_all(&[
        (&format!("TOPK.ADD k {items}"), "[nil nil nil nil nil \"handlebars\" nil nil]"),
        ("TOPK.LIST k", "[\"store\" \"seat\" \"pedals\" \"tires\" \"handles\"]"),
        ("TOPK.INCRBY tiny a 99998 b 100000", "[nil nil]"),
        ("TOPK.COUNT tiny a b", "[:0 :3]"),
        ("TOPK.LIST tiny WITHCOUNT", "[\"a\" :99998 \"b\" :3]"),
        ("TOPK.ADD none a", "-TopK: key does not exist"),
        ("TOPK.RESERVE k 1", "-TopK: key already exists"),
        ("TOPK.RESERVE new 0", "-TopK: invalid k"),
        ("TOPK.RESERVE new 1 1 1 0", "-TopK: invalid decay value. must be '<= 1' & '> 0'"),
        ("TOPK.RESERVE new 4294967295", "-TopK: Insufficient memory to create topk data structure"),
        ("TOPK.RESERVE new 100000", NO_ROOM),
    ]);
    assert!(fixture.run("TOPK.INCRBY tiny a 1 b 100001").starts_with("-TopK: increment must be"));
    fixture.resp3 = true;
    fixture.check("TOPK.QUERY k store handlebars", "[#true #false]");
    fixture.check("TOPK.INFO k", "{+k :5 +width :2000 +depth :7 +decay ,0.925}");
}

#[test]
fn a_heavy_item_without_a_bucket_is_listed_and_counted() {
    let mut fixture =
        fixture(&["TOPK.RESERVE k 2 1 1 0.9", "TOPK.INCRBY k a 500 b 400 c 9000", "TOPK.ADD k c"]);
    fixture.check("TOPK.LIST k WITHCOUNT", "[\"c\" :9001 \"a\" :500]");
    fixture.check("TOPK.COUNT k a c", "[:500 :9001]");
}

#[test]
fn the_count_of_a_listed_item_does_not_fall() {
    let mut fixture = fixture(&["TOPK.RESERVE k 3 1 1 1", "TOPK.INCRBY k a 9 b 7 a 1"]);
    fixture.check("TOPK.LIST k WITHCOUNT", "[\"a\" :9]");
}

#[test]
fn increments_from_redis_count_up_to_the_first_bad_one() {
    let mut fixture = fixture(&["TOPK.RESERVE k 5"]);
    fixture.access.from_primary = true;
    fixture.check("TOPK.INCRBY k a 12 b 250000 c 1", "[nil]");
    fixture.check("TOPK.LIST k WITHCOUNT", "[\"a\" :12]");
}
