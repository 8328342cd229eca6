//! Compares aggregations with SQLite, and vector queries with an exact scan.

use super::World;
use crate::Kind;
use fastrand::Rng;
use std::fmt::Write as _;
use std::process::Command;

const ROWS: usize = 60;
const NUMBERS: &[&str] = &["0", "-0.5", "1", "2.25", "7", "-30", "1e-300", "4294967296", "-1e15", "1e150"];
/// The steps of an aggregation, and the query of SQLite with the same rows.
const AGGREGATIONS: &[(&str, &str)] = &[
    (
        "* GROUPBY 1 @g REDUCE COUNT 0 AS a REDUCE COUNT_DISTINCT 1 @k AS b SORTBY 1 @g",
        "SELECT g, count(*), count(DISTINCT k) FROM t GROUP BY g ORDER BY g",
    ),
    (
        "'@n:[-inf +inf]' GROUPBY 1 @g REDUCE MIN 1 @n AS a REDUCE MAX 1 @n AS b SORTBY 1 @g",
        "SELECT g, min(n), max(n) FROM t WHERE n NOT NULL GROUP BY g ORDER BY g",
    ),
    (
        "'@n:[(0 +inf]' GROUPBY 2 @g @k REDUCE SUM 1 @n AS a REDUCE AVG 1 @n AS b SORTBY 4 @k DESC @g ASC MAX 99",
        "SELECT g, k, sum(n), avg(n) FROM t WHERE n > 0 GROUP BY g, k ORDER BY k DESC, g",
    ),
    (
        "'@g:{g0|g1} -@k:[2 2]' GROUPBY 0 REDUCE SUM 1 @k AS a REDUCE COUNT 0 AS b",
        "SELECT sum(k), count(*) FROM t WHERE g IN ('g0', 'g1') AND k != 2",
    ),
    (
        "'@n:[-1e15 (7]' LOAD 2 @id @n SORTBY 4 @n DESC @id ASC LIMIT 2 9",
        "SELECT id, n FROM t WHERE n >= -1e15 AND n < 7 ORDER BY n DESC, id LIMIT 9 OFFSET 2",
    ),
    (
        "* LOAD 2 @id @k APPLY '@id % 7 * 2 - @k' AS a FILTER '@a >= 3' GROUPBY 1 @a REDUCE MAX 1 @id AS b SORTBY 1 @a",
        "SELECT id % 7 * 2 - k AS a, max(id) FROM t WHERE a >= 3 GROUP BY a ORDER BY a",
    ),
    (
        "* GROUPBY 2 @g @k REDUCE COUNT 0 AS a FILTER '@a > 2' GROUPBY 1 @g REDUCE AVG 1 @a AS b SORTBY 1 @g",
        "SELECT g, avg(a) FROM (SELECT g, count(*) AS a FROM t GROUP BY g, k HAVING a > 2) GROUP BY g ORDER BY g",
    ),
];

/// A type of vector elements, its bytes for a number, and numbers that it holds exactly.
/// Distances have single precision, so the squares of the numbers stay within its range.
type Element = (&'static str, fn(f64) -> Vec<u8>, &'static [f64]);

const ELEMENTS: &[Element] = &[
    ("FLOAT64", |own| own.to_le_bytes().into(), &[0.0, 1.0, -2.5, 1e-100, 1e9 + 0.5, -1e17]),
    ("FLOAT32", |own| (own as f32).to_le_bytes().into(), &[0.0, 1.0, -2.5, 1.0 / TWO_TO_56, -TWO_TO_56]),
    ("BFLOAT16", |own| (own as f32).to_le_bytes()[2..].into(), &[0.0, 1.0, -2.5, 1.0 / TWO_TO_56, TWO_TO_56]),
    ("FLOAT16", half_bytes, &[0.0, 1.0, -2.5, 1.0 / 16384.0, 65504.0, -65504.0]),
    ("INT8", |own| vec![(own as i8).cast_unsigned()], &[0.0, 1.0, -3.0, 127.0, -128.0]),
    ("UINT8", |own| vec![own as u8], &[0.0, 1.0, 3.0, 128.0, 255.0]),
];
const TWO_TO_56: f64 = (1_u64 << 56) as f64;
/// More than one block of the processor's vector instructions, with a remainder.
const DIMENSION: usize = 19;
const NEAREST: usize = 8;

#[test]
fn aggregations_have_the_rows_of_sqlite() {
    let mut rng = Rng::with_seed(1);
    let mut table = "CREATE TABLE t(id INTEGER, g TEXT, k INTEGER, n REAL);".to_owned();
    let mut hashes = Vec::new();
    let mut documents = Vec::new();
    for id in 0..ROWS {
        let group = rng.u8(..4);
        let kind = rng.u8(..5);
        let number = NUMBERS.get(rng.usize(..=NUMBERS.len()));
        write!(table, "INSERT INTO t VALUES({id}, 'g{group}', {kind}, {});", number.unwrap_or(&"NULL"))
            .unwrap();
        let field = number.map_or(String::new(), |number| format!("n {number}"));
        hashes.push(format!("HSET {id} id {id} g g{group} k {kind} {field}"));
        let member = number.map_or(String::new(), |number| format!(r#","n":{number}"#));
        documents.push(format!(r#"JSON.SET {id} $ '{{"id":{id},"g":"g{group}","k":{kind}{member}}}'"#));
    }
    let mut worlds = Vec::new();
    for option in ["", "SORTABLE"] {
        let fields = [("id", "NUMERIC"), ("g", "TAG"), ("k", "NUMERIC"), ("n", "NUMERIC")];
        let plain = fields.map(|(name, kind)| format!("{name} {kind} {option}")).join(" ");
        let paths = fields.map(|(name, kind)| format!("$.{name} AS {name} {kind} {option}")).join(" ");
        worlds.push(world(&format!("SCHEMA {plain}"), &hashes));
        worlds.push(world(&format!("ON JSON SCHEMA {paths}"), &documents));
    }
    for (steps, query) in AGGREGATIONS {
        // Without SQLite, the four indexes must still agree.
        let expected = sqlite(&format!("{table}{query}"))
            .unwrap_or_else(|| cells(&worlds[0].run(Kind::Aggregate, steps)));
        assert!(!expected.is_empty(), "{query}");
        for (number, world) in worlds.iter().enumerate() {
            let found = cells(&world.run(Kind::Aggregate, steps));
            let is_same = found.len() == expected.len()
                && found.iter().zip(&expected).all(|(one, other)| is_same_cell(one, other));
            assert!(is_same, "index {number}: {steps}\n{found:?}\n{expected:?}");
        }
    }
}

#[test]
fn the_nearest_vectors_are_those_of_an_exact_scan() {
    let mut rng = Rng::with_seed(1);
    for (name, encode, numbers) in ELEMENTS {
        let mut draw = || {
            // Each vector has its own largest magnitude, and is not zero.
            let count = rng.usize(2..=numbers.len());
            Vec::from_iter((0..DIMENSION).map(|at| numbers[rng.usize(usize::from(at == 0)..count)]))
        };
        let vectors = Vec::from_iter((0..ROWS).map(|_| draw()));
        let quoted = |vector: &[f64]| {
            let bytes = vector.iter().flat_map(|number| encode(*number));
            bytes.fold("\"".to_owned(), |text, byte| format!("{text}\\x{byte:02x}")) + "\""
        };
        let hashes = Vec::from_iter((0..ROWS).map(|id| format!("HSET {id} v {}", quoted(&vectors[id]))));
        let list = |id: usize| format!("{:?}", vectors[id]).replace(".0,", ",").replace(".0]", "]");
        let documents = Vec::from_iter((0..ROWS).map(|id| format!("JSON.SET {id} $ '{}'", list(id))));
        for metric in ["L2", "IP", "COSINE"] {
            let options = format!("6 TYPE {name} DIM {DIMENSION} DISTANCE_METRIC {metric}");
            let worlds = [
                world(&format!("SCHEMA v VECTOR FLAT {options}"), &hashes),
                world(&format!("SCHEMA v VECTOR HNSW {options}"), &hashes),
                world(&format!("ON JSON SCHEMA $ AS v VECTOR FLAT {options}"), &documents),
            ];
            for query in [draw(), draw(), draw()] {
                let distances = Vec::from_iter(vectors.iter().map(|vector| distance(metric, vector, &query)));
                for (number, world) in worlds.iter().enumerate() {
                    let effort = if number == 1 { format!("EF_RUNTIME {ROWS}") } else { String::new() };
                    let line = format!(
                        "'*=>[KNN {NEAREST} @v $x {effort} AS d]' PARAMS 2 x {} LOAD 1 @__key SORTBY 1 @d",
                        quoted(&query)
                    );
                    check_nearest(
                        &world.run_on(Kind::Aggregate, &line, true),
                        &distances,
                        &format!("{name} {metric} {number}"),
                    );
                }
            }
        }
    }
}

/// An exact distance, and the error that rounding to 32 bits can cause in it.
#[derive(Clone, Copy)]
struct Distance {
    exact: f64,
    slack: f64,
}

fn distance(metric: &str, one: &[f64], other: &[f64]) -> Distance {
    let sum = |term: fn(f64, f64) -> f64| one.iter().zip(other).map(|(a, b)| term(*a, *b)).sum::<f64>();
    let (exact, magnitude) = match metric {
        "L2" => (sum(|a, b| (a - b).powi(2)), sum(|a, b| (a - b).powi(2))),
        "IP" => (1.0 - sum(|a, b| a * b), 1.0 + sum(|a, b| (a * b).abs())),
        _ => (1.0 - sum(|a, b| a * b) / sum(|a, _| a * a).sqrt() / sum(|_, b| b * b).sqrt(), 1.0),
    };
    Distance { exact, slack: magnitude * 1e-5 + 1e-30 }
}

/// Each reported distance is right, and no omitted vector is clearly nearer than a reported one.
#[track_caller]
fn check_nearest(reply: &str, distances: &[Distance], case: &str) {
    let cells = cells(reply);
    assert_eq!(cells.len(), 2 * NEAREST, "{case}: {reply}");
    let found = Vec::from_iter(
        cells.chunks(2).map(|row| (row[0].parse::<f64>().unwrap(), row[1].parse::<usize>().unwrap())),
    );
    for (reported, id) in &found {
        let own = distances[*id];
        assert!((reported - own.exact).abs() <= own.slack, "{case}: {id} has {reported}, not {}", own.exact);
        let is_missed = |(other, near): &(usize, &Distance)| {
            near.exact + near.slack < own.exact - own.slack && found.iter().all(|(_, id)| id != other)
        };
        assert!(!distances.iter().enumerate().any(|pair| is_missed(&pair)), "{case}: {reply}");
    }
}

fn world(definition: &str, writes: &[String]) -> World {
    World::new(definition, &Vec::from_iter(writes.iter().map(String::as_str)))
}

/// The values in all rows of an aggregation, without their names.
fn cells(reply: &str) -> Vec<String> {
    let words = reply.split([' ', '[', ']']).filter(|word| !word.is_empty());
    words.skip(2).step_by(2).map(str::to_owned).collect()
}

/// The values in all rows of a query. Returns `None` if this machine lacks SQLite.
fn sqlite(script: &str) -> Option<Vec<String>> {
    let output =
        Command::new("sqlite3").args(["-batch", "-list", "-noheader", ":memory:", script]).output().ok()?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Some(String::from_utf8_lossy(&output.stdout).split_terminator(['|', '\n']).map(str::to_owned).collect())
}

/// Computed numbers are shown with 12 digits.
fn is_same_cell(one: &str, other: &str) -> bool {
    let numbers = one.parse::<f64>().ok().zip(other.parse::<f64>().ok());
    one == other || numbers.is_some_and(|(one, other)| (one - other).abs() <= other.abs() * 1e-11)
}

/// Encodes 0 or a normal number that 16 bits hold exactly.
fn half_bytes(number: f64) -> Vec<u8> {
    let bits = (number as f32).to_bits();
    let magnitude = ((bits & 0x7fff_ffff) >> 13).saturating_sub((127 - 15) << 10);
    ((bits >> 16 & 0x8000 | magnitude) as u16).to_le_bytes().into()
}
