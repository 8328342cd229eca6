//! Tests through the public functions, and their helpers.

mod cases;
mod model;
mod storage;
mod vectors;

use crate::fuzz::hash_entry;
use crate::{Budget, Definition, Index, Query, QueryOptions, Scope, Scores, Synonyms};
use fastrand::Rng;
use shoal_store::testing::Fixture;
use std::collections::BTreeMap;

/// The score and the first distance of each key.
type Hits = BTreeMap<String, (f64, Option<f64>)>;

fn seeds(count: u64) -> impl Iterator<Item = Rng> {
    (0..count).inspect(|seed| println!("seed {seed}")).map(Rng::with_seed)
}

fn pick<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    items[rng.usize(..items.len())]
}

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

/// The documents get the keys 1, 2 and so on.
fn index(definition: &str, documents: &[&str]) -> Index {
    let mut index = Index::new(Definition::parse(&words(definition)).unwrap().into(), true);
    for (number, document) in (1..).zip(documents) {
        put(&mut index, number, document);
    }
    index
}

/// Indexes a JSON object, or a hash in the form `name=value;name=value`. The number is the key and the stamp.
fn put(index: &mut Index, number: u64, document: &str) {
    static FAMILIES: [&shoal_store::family::Family; 1] = [&shoal_json::FAMILY];
    let key = number.to_string();
    if document.starts_with('{') {
        let mut fixture = Fixture::with_families(&FAMILIES);
        assert_eq!(fixture.run_words(&["JSON.SET", &key, "$", document]), b"+OK\r\n");
        return fixture.keyspace.database(0).for_each_visible(|entry| _ = index.update(entry, 0, number));
    }
    let fields = document.split(';').filter_map(|field| field.split_once('='));
    let fields: Vec<_> = fields.map(|(name, value)| (name, value.as_bytes())).collect();
    index.update(&hash_entry(key.as_bytes(), &fields), 0, number);
}

/// Dialect 2, with the parameter `p`.
fn options(parameter: impl AsRef<[u8]>) -> QueryOptions {
    QueryOptions {
        dialect: 2,
        parameters: vec![(b"p".into(), parameter.as_ref().into())],
        ..QueryOptions::default()
    }
}

fn parse(index: &Index, text: &str, options: &QueryOptions) -> Result<Query, String> {
    Query::parse(text.as_bytes(), index.definition(), &Synonyms::default(), options)
        .map_err(|error| error.to_string())
}

fn hits(index: &Index, query: &Query, scope: &Scope, scores: Scores) -> Hits {
    let mut hits = Hits::new();
    let budget = &mut Budget::unlimited();
    let searched = index.reader(scope, budget).unwrap().search(query, scores, budget, &mut |hit| {
        let key = String::from_utf8_lossy(index.key(hit.id)).into();
        assert!(hits.insert(key, (hit.score, hit.distances.first().copied())).is_none());
    });
    searched.map(|_| hits).unwrap()
}

fn search(index: &Index, text: &str, options: &QueryOptions) -> Hits {
    hits(index, &parse(index, text, options).expect(text), &Scope::default(), Scores::Local)
}

/// Each line has the matching keys or a part of the error, an arrow, and a query.
#[track_caller]
fn check(index: &Index, options: &QueryOptions, cases: &str) {
    for (expected, text) in cases.lines().map(|line| line.split_once("<- ").unwrap()) {
        let expected = expected.trim();
        match parse(index, text, options) {
            Ok(_) => {
                assert_eq!(search(index, text, options).into_keys().collect::<String>(), expected, "{text}");
            }
            Err(error) => {
                assert!(
                    expected.contains(char::is_alphabetic) && error.contains(expected),
                    "{text}: {error}"
                );
            }
        }
    }
}
