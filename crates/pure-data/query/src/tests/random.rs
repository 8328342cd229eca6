//! Random documents and commands. One index, three indexes and a plain scan must agree.

use super::{World, with_words};
use crate::{Kind, fuzz_answer, fuzz_request};
use fastrand::Rng;
use std::collections::BTreeMap;

const SEEDS: u64 = 30;
const WORDS: [&str; 5] = ["red", "green", "blue", "bleak", "hat"];
const SCORERS: [&str; 6] = ["BM25STD", "BM25STD.NORM", "BM25STD.TANH", "BM25", "TFIDF", "DISMAX"];
const STEPS: [&str; 12] = [
    "",
    "APPLY case(exists(@n),@n/7+0.1,NULL) AS n",
    "FILTER @n>2",
    "FILTER \"@g!='g1'\"",
    "SORTBY 3 @g DESC @n MAX 7",
    "SORTBY 2 @n DESC",
    "LIMIT 2 9",
    "GROUPBY 1 @g REDUCE SUM 1 n AS n REDUCE STDDEV 1 n REDUCE QUANTILE 2 n 0.3",
    "GROUPBY 1 @n REDUCE FIRST_VALUE 1 g AS g REDUCE TOLIST 1 g REDUCE RANDOM_SAMPLE 2 g 2",
    "GROUPBY 2 @n @g REDUCE COUNT 0",
    "GROUPBY 1 @g REDUCE AVG 1 n AS n REDUCE COLLECT 5 FIELDS * LIMIT 1 2",
    "GROUPBY 0 REDUCE COUNT_DISTINCT 1 n AS n REDUCE FIRST_VALUE 4 g BY n DESC AS g",
];

struct Document {
    stamp: u64,
    key: String,
    words: Vec<&'static str>,
    group: u8,
    number: Option<i32>,
    /// The vector is this number alone.
    position: i32,
}

#[test]
fn shards_and_a_scan_agree() {
    for seed in 0..rounds(SEEDS) {
        println!("seed {seed}");
        let rng = &mut Rng::with_seed(seed);
        let (mut world, documents) = populate(rng);
        for _ in 0..4 {
            let (query, matches) = query(&documents, rng);
            world.is_resp3 = false;
            (0..4).for_each(|_| compare_steps_with_scan(&world, &query, matches.clone(), rng));
            compare_with_scan(&world, &query, matches, rng);
            world.is_resp3 = rng.bool();
            for (kind, line) in commands(&query, rng) {
                let reply = world.run(kind, &line);
                assert!(!reply.starts_with('-') || reply.contains("Multiple SORTBY"), "{line}: {reply}");
            }
        }
    }
}

#[test]
fn damaged_messages_do_not_panic() {
    let world = World::shop();
    for seed in 0..rounds(SEEDS) {
        println!("seed {seed}");
        let rng = &mut Rng::with_seed(seed);
        for (kind, line) in commands("red", rng) {
            let line = line.replace("@v 0", "@v aa");
            fuzz_request(&damage(
                &[vec![kind as u8], with_words(&line, |words| words.join(&b'\n'))].concat(),
                rng,
            ));
            let Ok(plan) = world.plan(kind, &line, rng.bool()) else { continue };
            let question = plan.question().unwrap();
            fuzz_request(&damage(&question.encode(), rng));
            let answer = world.complete(world.task(question).unwrap(), &world.whole, usize::MAX).unwrap();
            fuzz_answer(&damage(&answer.encode(), rng));
        }
    }
}

/// `SHOAL_QUERY_EFFORT` multiplies the length of the random tests.
pub fn rounds(usual: u64) -> u64 {
    usual * std::env::var("SHOAL_QUERY_EFFORT").map_or(1, |text| text.parse().unwrap())
}

pub fn damage(bytes: &[u8], rng: &mut Rng) -> Vec<u8> {
    let position = rng.usize(..bytes.len());
    let mut bytes = bytes.to_vec();
    match rng.u8(..4) {
        0 => bytes.truncate(position),
        1 => bytes[position] = rng.u8(..),
        2 => bytes[position] = bytes[rng.usize(..bytes.len())],
        _ => drop(bytes.splice(position..position, *b"922337203685477580")),
    }
    bytes
}

/// Returns the documents in the order of their stamps and keys.
fn populate(rng: &mut Rng) -> (World, Vec<Document>) {
    let is_json = rng.bool();
    let sortable = if rng.bool() { "SORTABLE" } else { "" };
    let schema = format!(
        "SCHEMA $.t AS t TEXT $.g AS g TAG {sortable} $.n AS n NUMERIC $.v AS v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2"
    );
    let mut world =
        World::new(&if is_json { format!("ON JSON {schema}") } else { schema.replace("$.", "") }, &[]);
    let mut documents = Vec::new();
    for key in (0..rng.usize(..40)).map(|number| format!("k{number:02}")) {
        let words: Vec<_> = (0..rng.usize(1..5)).map(|_| rng.choice(WORDS).unwrap()).collect();
        let group = rng.u8(..4);
        let number = (rng.u8(..5) > 0).then(|| rng.i32(-3..9));
        let position = rng.i32(48..68);
        let text = words.join(" ");
        let line = if is_json {
            let number = number.map_or(String::new(), |number| format!(r#","n":{number}"#));
            format!(r#"JSON.SET {key} $ '{{"t":"{text}","g":"g{group}","v":[{position}]{number}}}'"#)
        } else {
            let number = number.map_or(String::new(), |number| format!("n {number}"));
            format!("HSET {key} t '{text}' g g{group} v \"\\x{position:x}\" {number}")
        };
        world.stamp = rng.u64(..10);
        world.write(&line, rng.usize(..3));
        documents.push(Document { stamp: world.stamp, key, words, group, number, position });
    }
    documents.sort_by_key(|document| (document.stamp, document.key.clone()));
    (world, documents)
}

fn query<'a>(documents: &'a [Document], rng: &mut Rng) -> (String, Vec<&'a Document>) {
    let word = rng.choice(WORDS).unwrap();
    let group = rng.u8(..4);
    let (text, passes): (String, &dyn Fn(&&Document) -> bool) = match rng.u8(..4) {
        0 => ("*".to_owned(), &|_| true),
        1 => (format!("{word} ~bl*"), &|document| document.words.contains(&word)),
        2 => (format!("{word} | @g:{{g{group}}}"), &|document| {
            document.words.contains(&word) || document.group == group
        }),
        _ => ("-@n:[0 4]".to_owned(), &|document| !matches!(document.number, Some(0..=4))),
    };
    let mut matches: Vec<_> = documents.iter().filter(passes).collect();
    if rng.u8(..3) > 0 {
        return (format!("'{text}'"), matches);
    }
    let nearest = rng.usize(1..12);
    matches.sort_by_key(|document| document.position);
    matches.truncate(nearest);
    (format!("'({text})=>[KNN {nearest} @v $x]' PARAMS 2 x 0"), matches)
}

fn compare_with_scan(world: &World, query: &str, mut matches: Vec<&Document>, rng: &mut Rng) {
    let offset = rng.usize(..4);
    let count = rng.usize(1..12);
    let field = rng.choice(["n", "g"]).unwrap();
    let (direction, sign) = rng.choice([("ASC", 1), ("DESC", -1)]).unwrap();
    matches.sort_by_key(|document| {
        let value = if field == "n" { document.number } else { Some(document.group.into()) };
        (value.map_or(i32::MAX, |value| sign * value), document.stamp, &document.key)
    });
    let page = matches.iter().skip(offset).take(count);
    let rows: String =
        page.map(|document| format!(" {} [t {}]", document.key, document.words.join(" "))).collect();
    let line = format!("{query} SORTBY {field} {direction} LIMIT {offset} {count} RETURN 1 t");
    assert_eq!(world.run(Kind::Search, &line), format!("[:{}{rows}]", matches.len()), "{line}");

    let mut sums = BTreeMap::<u8, i32>::new();
    for document in matches {
        if let Some(number @ 1..) = document.number {
            *sums.entry(document.group).or_default() += 2 * number;
        }
    }
    let rows: String = sums.iter().map(|(group, sum)| format!(" [g g{group} sum {sum}]")).collect();
    let line = format!("{query} FILTER @n>0 APPLY 2*@n AS m GROUPBY 1 @g REDUCE SUM 1 @m AS sum");
    assert_eq!(world.run(Kind::Aggregate, &line), format!("[:{}{rows}]", sums.len()), "{line}");
}

/// Runs sorts and limits one after the other, with a filter between each two.
fn compare_steps_with_scan(world: &World, query: &str, mut rows: Vec<&Document>, rng: &mut Rng) {
    let mut line = format!("{query} LOAD 2 @__key @g");
    let mut total = rows.len();
    let mut is_sorted = false;
    let mut is_limited = false;
    for position in 0..rng.usize(1..4) {
        if position > 0 {
            let group = rng.u8(..4);
            line += &format!(r#" FILTER "@g!='g{group}'""#);
            rows.retain(|row| row.group != group);
            total = rows.len();
        }
        if rng.bool() {
            if !std::mem::replace(&mut is_sorted, true) {
                rows.sort_by_key(|row| (row.stamp, &row.key));
            }
            let (direction, sign) = rng.choice([("ASC", 1), ("DESC", -1)]).unwrap();
            line += &format!(" SORTBY 2 @g {direction}");
            rows.sort_by_key(|row| sign * i32::from(row.group));
        }
        if rng.bool() {
            let offset = rng.usize(..3);
            let count = rng.usize(1..20);
            line += &format!(" LIMIT {offset} {count}");
            rows = rows.into_iter().skip(offset).take(count).collect();
            is_limited = true;
        }
    }
    if is_sorted && !is_limited {
        rows.truncate(10);
    }
    let rows: String = rows.iter().map(|row| format!(" [__key {} g g{}]", row.key, row.group)).collect();
    let reply = world.run(Kind::Aggregate, &line);
    // The distance of KNN is the first property of a row.
    let parts = reply.split("__v_score ").enumerate();
    let reply: String = parts
        .map(|(position, part)| if position == 0 { part } else { part.split_once(' ').unwrap().1 })
        .collect();
    assert_eq!(reply, format!("[:{total}{rows}]"), "{line}");
}

fn commands(query: &str, rng: &mut Rng) -> [(Kind, String); 3] {
    let scorer = rng.choice(SCORERS).unwrap();
    let word = rng.choice(WORDS).unwrap();
    let steps = [(); 3].map(|()| rng.choice(STEPS).unwrap()).join(" ");
    let load = rng.choice(["", "LOAD *", "LOAD 3 @__key @n @t"]).unwrap();
    let extra = rng
        .choice(["", "NOCONTENT", "EXPLAINSCORE", "HIGHLIGHT SUMMARIZE LEN 3", "SORTBY t WITHSORTKEYS"])
        .unwrap();
    let vector = rng.choice(["KNN 2 K 4", "RANGE 2 RADIUS 200", "FILTER @g:{g1}"]).unwrap();
    let method = rng.choice(["RRF", "LINEAR"]).unwrap();
    let dialect = rng.u8(2..=4);
    [
        (Kind::Search, format!("{query} WITHSCORES SCORER {scorer} LIMIT 1 4 {extra} DIALECT {dialect}")),
        (Kind::Aggregate, format!("{query} ADDSCORES SCORER {scorer} {load} {steps} DIALECT {dialect}")),
        (
            Kind::Hybrid,
            format!(
                "SEARCH {word} SCORER {scorer} VSIM @v 0 {vector} COMBINE {method} 2 WINDOW 6 {load} {steps}"
            ),
        ),
    ]
}
