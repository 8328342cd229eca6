//! The commands, errors and stored form of count-min sketches.

use super::*;
use crate::testing::Field::{S, U};
use crate::testing::*;
use proptest::collection::vec;
use proptest::prelude::*;
use shoal_state_machine::Rng;

const TOO_LARGE: &str =
    "-CMS: invalid init arguments: width times depth can be at most 1073741824, which is 4 GiB";

fn counters(sketch: &CountMin) -> Vec<i64> {
    let cells = 0..sketch.counters.len() / COUNTER_BYTES;
    cells.map(|index| u32::from_le_bytes(sketch.counters.cell(index)).into()).collect()
}

#[test]
fn the_stored_form_is_that_of_redis() {
    let mut counters = [0; 7 * 3 * 4];
    [6, 7 + 6, 14 + 5].into_iter().for_each(|cell| counters[cell * 4] = 9);
    let fields = [U(7), U(3), U(9), S(&counters)];
    let mut fixture = fixture(&["CMS.INITBYDIM k 7 3", "CMS.INCRBY k hello 9"]);
    assert_eq!(dump(&mut fixture, "k"), payload("CMSk-TYPE", 0, &fields));
    check_refusals("CMSk-TYPE", 0, &fields, &[(0, U(0)), (0, U(7 + (1 << 62))), (1, U(4)), (3, S(b""))]);
}

#[test]
fn counts_are_never_too_low_and_seldom_much_too_high() {
    // The dimensions for an error of 0.001, with a probability of 0.01.
    let mut sketch = CountMin::new(2000, 7);
    let mut rng = Rng::new(1);
    let mut exact = vec![0; 5000];
    for _ in 0..10_000 {
        let item = rng.index(5000) * rng.index(5000) / 5000;
        let increment = rng.below(10);
        exact[item] += increment;
        assert!(u64::from(sketch.increase(&item.to_le_bytes(), increment)) >= exact[item]);
    }
    let errors =
        exact.iter().enumerate().map(|(item, count)| u64::from(sketch.count(&item.to_le_bytes())) - count);
    assert!(errors.filter(|error| *error > sketch.total() / 1000).count() <= 50);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(30))]

    #[test]
    fn a_merge_is_the_weighted_sum_of_the_counters(
        width in prop::sample::select(&[1, 5, 4200]),
        sources in vec((-1..4i64, vec((0..4u8, 0..1u64 << 29), 0..4)), 1..4),
    ) {
        let mut expected = vec![0; width as usize * 2];
        let mut sketches = Vec::new();
        for (weight, increments) in sources {
            let mut sketch = CountMin::new(width, 2);
            increments.into_iter().for_each(|(item, increment)| _ = sketch.increase(&[item], increment));
            expected.iter_mut().zip(counters(&sketch)).for_each(|(sum, count)| *sum += weight * count);
            sketches.push((sketch, weight));
        }
        let sources = Vec::from_iter(sketches.iter().map(|(sketch, weight)| (sketch, *weight)));
        let merged = CountMin::sum(&sources, super::Overflow::Fails);
        let fits = expected.iter().all(|sum| u32::try_from(*sum).is_ok());
        prop_assert_eq!(merged.as_ref().map(counters), fits.then_some(expected));
    }
}

#[test]
fn replies_have_the_forms_of_redis() {
    let mut fixture = fixture(&["CMS.INITBYDIM a 100 5", "CMS.INITBYDIM b 100 5", "EXPIRE b 100"]);
    check_propagation(&mut fixture, "CMS.INITBYPROB k 0.001 0.002", "+OK", &["CMS.INITBYDIM k 2000 9"]);
    fixture.options.value_max_bytes = 1 << 20;
    fixture.check_all(&[
        ("CMS.INCRBY a x 5 y 2 x 1", "[:5 :2 :6]"),
        ("CMS.INCRBY a x 5 y two", "-CMS: Cannot parse number"),
        ("CMS.INCRBY a x -1", "-CMS: Number cannot be negative"),
        ("CMS.MERGE b 2 a a WEIGHTS 3 -1", "+OK"),
        ("CMS.MERGE b 2 a b", "+OK"),
        ("CMS.QUERY b x y z", "[:18 :6 :0]"),
        ("CMS.INFO b", "[+width :100 +depth :5 +count :24]"),
        ("TTL b", ":100"),
        ("CMS.MERGE b 1 a WEIGHTS 1000000000", "-CMS: MERGE overflow"),
        ("CMS.MERGE b 1 a WEIGHTS -9223372036854775808", "-CMS: MERGE overflow"),
        ("CMS.MERGE b 1 k", "-CMS: width/depth is not equal"),
        ("CMS.MERGE b 9223372036854775807 a", "-CMS: wrong number of keys"),
        ("CMS.MERGE b 1 none", "-CMS: key does not exist"),
        ("CMS.INCRBY a x 9223372036854775807 y 1", "[-CMS: INCRBY overflow :3]"),
        ("CMS.QUERY a x", "[:4294967295]"),
        ("CMS.INITBYDIM a 1 1", "-CMS: key already exists"),
        ("CMS.INITBYDIM new 1 65537", "-CMS: invalid depth"),
        ("CMS.INITBYDIM new 1073741825 1", TOO_LARGE),
        ("CMS.INITBYPROB new 1e-300 0.5", TOO_LARGE),
        ("CMS.INITBYDIM new 1073741824 1", NO_ROOM),
    ]);
}

#[test]
fn a_merge_from_redis_can_have_any_weights() {
    let mut fixture = fixture(&["CMS.INITBYDIM k 10 2", "CMS.INCRBY k x 4"]);
    fixture.access.from_primary = true;
    fixture.check("CMS.MERGE k 2 k k WEIGHTS -5000000000 5000000002", "+OK");
    fixture.check("CMS.QUERY k x", "[:8]");
    fixture.check("CMS.INFO k", "[+width :10 +depth :2 +count :8]");
}
