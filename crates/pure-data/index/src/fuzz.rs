//! The entry points for fuzzers.

use crate::{Budget, Definition, Index, Query, QueryOptions, Scope, Scores, Synonyms};
use shoal_store::types::Hash;
use shoal_store::{EncodingLimits, Entry, Hasher, NewValue, Settings};
use std::sync::LazyLock;

/// The fuzzer must not spend its time in one search.
const WORK_MAX_NS: usize = 10_000_000;
const SCHEMA: &str = "SCHEMA t TEXT PHONETIC dm:en INDEXEMPTY a TAG INDEXMISSING n NUMERIC g GEO s GEOSHAPE FLAT \
                      v VECTOR HNSW 8 TYPE UINT8 DIM 2 DISTANCE_METRIC L2 M 4";
const DOCUMENTS: u8 = 24;

/// Its vectors are not linked.
pub(crate) static SAMPLE: LazyLock<Index> = LazyLock::new(|| {
    let words: Vec<_> = SCHEMA.split(' ').map(str::as_bytes).collect();
    let mut index = Index::new(Definition::parse(&words).expect("the schema is valid").into(), false);
    for number in 0..DOCUMENTS {
        let text = ["red shoes", "a red shoe is red", "", "Größe ab"][usize::from(number % 4)].as_bytes();
        let digit = [b'0' + number % 10];
        let vector = [number, number % 5];
        let shape = b"POLYGON((0 0,4 0,0 4,0 0))";
        let fields = [("t", text), ("a", text), ("n", &digit), ("g", b"1,2"), ("s", shape), ("v", &vector)];
        index.update(&hash_entry(&[b'a' + number], &fields), 0, number.into());
    }
    index
});

/// Runs the first line as a query in both grammars. The rest is the parameter `p`, and the value of a field.
pub fn fuzz_query(data: &[u8]) {
    let mut lines = data.splitn(2, |byte| *byte == b'\n');
    let text = lines.next().unwrap_or_default();
    let rest = lines.next().unwrap_or(b"ab");
    let mut index = SAMPLE.clone();
    for field in &SAMPLE.definition().fields {
        index.update(&hash_entry(field.name.as_bytes(), &[(&field.name, rest)]), 0, 0);
    }
    for dialect in [1, 2] {
        search(&index, text, dialect, rest);
    }
}

/// Reads words with spaces between them as a definition, which must survive its own words.
pub fn fuzz_definition(data: &[u8]) {
    let words: Vec<_> = data.split(|byte| *byte == b' ').collect();
    for definition in
        [Definition::parse(&words), SAMPLE.definition().with_fields(&words)].into_iter().flatten()
    {
        let written = definition.words();
        assert_eq!(
            Definition::parse(&written.iter().map(Vec::as_slice).collect::<Vec<_>>()).as_ref(),
            Ok(&definition)
        );
        let fields: Vec<_> =
            definition.fields.iter().map(|field| (&field.identifier[..], &b"1234"[..])).collect();
        let entry = hash_entry(b"key", &fields);
        let mut index = Index::new(definition.into(), true);
        index.update(&entry, 0, 1);
        index.remove(b"key");
    }
}

/// Adopts the data as a saved graph, and also as damage to a valid one. No vector may be lost.
pub fn fuzz_graph(data: &[u8]) {
    let adopt = |piece: Vec<u8>| {
        let mut index = SAMPLE.clone();
        index.load_graph(piece);
        index.work(&mut Budget::unlimited());
        assert!(!index.has_work());
        assert_eq!(search(&index, b"*=>[KNN 99 @v $p]", 2, b"ab"), Some(DOCUMENTS.into()));
        index
    };
    let mut damaged = Vec::new();
    adopt(data.to_vec()).save_graphs(&mut |piece| damaged = piece.to_vec());
    for &[low, high, byte] in data.as_chunks().0 {
        let at = usize::from(u16::from_le_bytes([low, high])) % damaged.len();
        damaged[at] = byte;
    }
    let mut index = adopt(damaged);
    SAMPLE.keys_from(0).for_each(|(_, key)| _ = index.remove(key));
}

/// Returns the number of matches.
fn search(index: &Index, text: &[u8], dialect: u8, parameter: &[u8]) -> Option<usize> {
    let scorer = Some(["BM25STD", "TFIDF", "DISMAX"][text.len() % 3].into());
    let options = QueryOptions {
        dialect,
        scorer,
        parameters: vec![(b"p".into(), parameter.into())],
        ..QueryOptions::default()
    };
    let query = Query::parse(text, index.definition(), &Synonyms::default(), &options).ok()?;
    query.explain(index.definition());
    query.outline();
    assert!(
        query
            .marks_in(None, index.definition(), 0, parameter)
            .into_iter()
            .all(|range| parameter.get(range).is_some())
    );
    let budget = &mut Budget::of_ns(WORK_MAX_NS);
    let reader = index.reader(&Scope::default(), budget).ok()?;
    let mut ids = Vec::new();
    reader.search(&query, Scores::Local, budget, &mut |hit| ids.push(hit.id)).ok()?;
    assert!(ids.is_sorted_by(|a, b| a < b) && ids.iter().all(|id| index.keys.has(*id)));
    reader.explain_score(&query, Scores::Local, *ids.first()?, &mut Budget::unlimited()).ok()?;
    Some(ids.len())
}

pub(crate) fn hash_entry(key: &[u8], fields: &[(&str, &[u8])]) -> Entry {
    let limits = EncodingLimits::default();
    let settings = Settings { limits: &limits, hasher: Hasher::new(0, 0), keep_size: false };
    let mut hash = Hash::default();
    for (name, value) in fields {
        hash.set(name.as_bytes(), value, settings);
    }
    Entry::new(key, NewValue::Object(hash.into()), None)
}
