//! Compares a set with a plain map, while it grows, changes and shrinks.

use super::*;
use fastrand::Rng;
use std::collections::BTreeMap;

/// The vector of each name, and the number that its attributes are made of.
type Model = BTreeMap<String, ([f64; 3], u32)>;
type Passes = fn(u32) -> bool;

const NAMES: u32 = 1500;
const FILTERS: [(&str, Passes); 6] = [
    ("", |_| true),
    ("FILTER .n<70", |number| number < 70),
    ("FILTER .n%50==1", |number| number % 50 == 1),
    ("FILTER .word=='w7'", |number| number == 7),
    ("FILTER .word!='w7'", |number| number != 7),
    ("FILTER '33'in.word", |number| number == 33),
];

fn direction(rng: &mut Rng) -> [f64; 3] {
    let numbers = [(); 3].map(|()| rng.f64() - 0.5);
    numbers.map(|number| number / product(numbers, numbers).sqrt())
}

fn product(left: [f64; 3], right: [f64; 3]) -> f64 {
    left[0] * right[0] + left[1] * right[1] + left[2] * right[2]
}

fn compare(fixture: &mut Fixture, model: &Model, rng: &mut Rng) {
    assert!(texts(&call(fixture, "VRANGE k - +")).iter().eq(model.keys()));
    let mut hits = 0;
    let mut all = 0;
    for (filter, passes) in FILTERS.repeat(5) {
        let query @ [x, y, z] = direction(rng);
        let passing = model.iter().filter(|(_, (_, number))| passes(*number));
        let mut ranked = Vec::from_iter(passing.map(|(name, (vector, _))| (product(query, *vector), name)));
        ranked.sort_by(|left, right| right.0.total_cmp(&left.0));
        let expected = Vec::from_iter(ranked.iter().take(5).map(|(_, name)| (*name).clone()));
        let line = format!("VSIM k VALUES 3 {x} {y} {z} COUNT 5 EF 10 {filter}");
        assert_eq!(texts(&call(fixture, &format!("{line} TRUTH"))), expected, "{line}");
        let found = texts(&call(fixture, &line));
        assert!(found.len() == expected.len() && found.iter().all(|name| passes(model[name].1)), "{line}");
        hits += found.iter().filter(|name| expected.contains(name)).count();
        all += expected.len();
    }
    assert!(hits * 100 >= all * 97, "{hits} of {all}");
}

#[test]
fn searches_agree_with_a_scan_also_after_deletions() {
    let fixture = &mut fixture();
    let mut model = Model::new();
    let rng = &mut Rng::with_seed(3);
    for (steps, removal_percent) in [(1200, 5), (2500, 95)] {
        for _ in 0..steps {
            let name = format!("e{}", rng.u32(..NAMES));
            let number = rng.u32(..100);
            let vector @ [x, y, z] = direction(rng);
            let attributes = format!(r#"{{"n":{number},"word":"w{number}"}}"#);
            let (line, expected) = if rng.u32(..100) < removal_percent {
                (format!("VREM k {name}"), model.remove(&name).is_some())
            } else if rng.u32(..8) == 0 {
                (
                    format!("VSETATTR k {name} {attributes}"),
                    model.get_mut(&name).map(|old| old.1 = number).is_some(),
                )
            } else {
                let line =
                    format!("VADD k VALUES 3 {x} {y} {z} {name} NOQUANT M 4 EF 16 SETATTR {attributes}");
                (line, model.insert(name, (vector, number)).is_none())
            };
            assert_eq!(call(fixture, &line), Value::Integer(expected.into()), "{line}");
        }
        compare(fixture, &model, rng);
        let payload = call(fixture, "DUMP k");
        let restore =
            OwnedRequest::new([&b"RESTORE"[..], b"k", b"0", payload.as_bytes().unwrap(), b"REPLACE"]);
        assert_eq!(fixture.run_unchecked(&restore), b"+OK\r\n");
        assert!(call(fixture, "DUMP k") == payload);
    }
}
