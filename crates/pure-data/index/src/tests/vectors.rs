//! Tests of graphs: filters, several vectors in a document, and saved links.

use super::*;
use std::collections::BTreeSet;

const SCHEMA: &str =
    "SCHEMA a TAG n NUMERIC v VECTOR HNSW 10 TYPE UINT8 DIM 3 DISTANCE_METRIC L2 M 6 EF_CONSTRUCTION 16";

fn documents(count: usize, rng: &mut Rng) -> Vec<String> {
    (0..count).map(|number| format!("a={};n={number};v={}", number % 5, vector(rng))).collect()
}

fn vector(rng: &mut Rng) -> String {
    (0..3).map(|_| rng.char('A'..='z')).collect()
}

fn pieces(index: &Index) -> Vec<Vec<u8>> {
    let mut pieces = Vec::new();
    index.save_graphs(&mut |piece| pieces.push(piece.to_vec()));
    pieces
}

/// The linked pairs of keys.
fn links(index: &Index) -> BTreeSet<[&[u8]; 2]> {
    let field = index.fields[2].vectors().unwrap();
    let pairs = field
        .graph
        .nodes()
        .flat_map(|node| field.graph.links(node).flatten().map(move |other| [node, *other]));
    pairs.map(|pair| pair.map(|node| index.key(field.owners.at(node)))).collect()
}

#[test]
fn filtered_searches_find_the_nearest() {
    for mut rng in seeds(1) {
        let documents = documents(1500, &mut rng);
        let mut index = index(SCHEMA, &documents.iter().map(String::as_str).collect::<Vec<_>>());
        index.work(&mut Budget::unlimited());
        assert!(!index.fields[2].vectors().unwrap().graph.prefers_exact(1000, 10));
        for filter in ["*", "@a:{0|1|2|3}", "-@a:{1} @n>9", "@a:{2}", "@n<5"] {
            let mut correct = 0;
            for _ in 0..10 {
                let options = options(vector(&mut rng));
                let [found, exact] = ["BATCHES", "ADHOC_BF"].map(|policy| {
                    search(&index, &format!("({filter})=>[KNN 5 @v $p HYBRID_POLICY {policy}]"), &options)
                });
                let passing = search(&index, filter, &options);
                assert!(found.len() == 5 && found.keys().all(|key| passing.contains_key(key)));
                correct += found.values().filter(|hit| exact.values().any(|other| hit.1 <= other.1)).count();
            }
            assert!(correct >= 47, "{filter}: {correct}");
        }
    }
}

#[test]
fn saved_links_are_adopted() {
    for mut rng in seeds(2) {
        let documents = documents(200, &mut rng);
        let mut first = index(SCHEMA, &documents.iter().map(String::as_str).collect::<Vec<_>>());
        first.work(&mut Budget::unlimited());
        put(&mut first, 1, &format!("{};n=77", documents[0]));
        assert!(!first.has_work());

        let mut second = index(SCHEMA, &[]);
        pieces(&first).into_iter().for_each(|piece| second.load_graph(piece));
        (1..=200).rev().for_each(|key| put(&mut second, key, &documents[key as usize - 1]));
        let mut changed = second.clone();
        second.work(&mut Budget::of_ns(50_000));
        assert_eq!(pieces(&second), pieces(&first));
        while second.has_work() {
            second.work(&mut Budget::of_ns(0));
        }
        assert!(links(&second) == links(&first));

        put(&mut changed, 5, "v=!!!");
        changed.remove(b"6");
        changed.work(&mut Budget::unlimited());
        check(&changed, &options("!!!"), "5 <- *=>[KNN 1 @v $p EF_RUNTIME 2]");
    }
}

#[test]
fn a_document_has_the_distance_of_its_nearest_vector() {
    let documents =
        [r#"{"v":[[9],[1],[2],[3]]}"#, r#"{"v":[5]}"#, r#"{"v":[7]}"#, r#"{"v":null}"#, r#"{"v":[1,2]}"#];
    let index =
        index("ON JSON SCHEMA $.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2", &documents);
    for text in ["*=>[KNN 2 @v $p]", "@v:[VECTOR_RANGE 25 $p]=>{$YIELD_DISTANCE_AS: d; $EPSILON: 0.1}"] {
        let found: Vec<_> = search(&index, text, &options([0; 4])).into_values().collect();
        assert_eq!(found, [(0.0, Some(1.0)), (0.0, Some(25.0))]);
    }
    check(
        &index,
        &options([0; 4]),
        "1234 <- *
         123 <- (*=>[KNN 9000000000000000000 @v $p AS d]=>{$SHARD_K_RATIO: 0.5})
         <- *=>[KNN 0 @v $p]
         Syntax error <- -(*=>[KNN 1 @v $p])
         already exists in schema <- *=>[KNN 1 @v $p AS v]
         Invalid option <- *=>[KNN 1 @v $p EPSILON 1]
         negative radius <- @v:[VECTOR_RANGE -1 $p]",
    );
    check(&index, &options([0; 5]), "blob size (5) does not match <- *=>[KNN 1 @v $p]");
    let old = QueryOptions { dialect: 1, ..options([0; 4]) };
    check(&index, &old, "needs DIALECT 2 <- *=>[KNN 1 @v $p]\nneeds DIALECT 2 <- @v:[VECTOR_RANGE 1 $p]");
    assert!(parse(&index, "(red", &old).is_err_and(|error| !error.contains("DIALECT")));
}

#[test]
fn equal_distances_are_ordered_by_arrival_or_by_key() {
    let mut index = index("SCHEMA v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2", &[]);
    for (stamp, key) in (1..).zip(["11", "10", "9"]) {
        index.update(&hash_entry(key.as_bytes(), &[("v", b"a")]), 0, stamp);
    }
    check(&index, &options("a"), "11 <- *=>[KNN 1 @v $p]");
    index.rank_by_key(true);
    check(&index, &options("a"), "9 <- *=>[KNN 1 @v $p]");
}

#[test]
fn removed_vectors_return_their_memory() {
    let mut index = index("SCHEMA v VECTOR FLAT 6 TYPE UINT8 DIM 1000 DISTANCE_METRIC L2", &[]);
    (0..500).for_each(|key| put(&mut index, key, &format!("v={key:1000}")));
    let view = index.clone();
    (0..490).for_each(|key| _ = index.remove(key.to_string().as_bytes()));
    assert!(index.size_bytes() < view.size_bytes() / 8);
    check(&index, &options(format!("{:1000}", 495)), "495 <- *=>[KNN 1 @v $p]");
    check(&view, &options(format!("{:1000}", 7)), "7 <- *=>[KNN 1 @v $p]");
}

#[test]
fn moved_vectors_stay_with_their_documents() {
    let mut index = index("ON JSON SCHEMA $.v AS v VECTOR HNSW 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2", &[]);
    let mut rng = Rng::with_seed(1);
    let mut expected = Hits::new();
    for _ in 0..300 {
        let key = rng.u64(1..9);
        let vectors = Vec::from_iter((0..rng.usize(..20)).map(|_| [rng.u32(..30)]));
        put(&mut index, key, &format!(r#"{{"v":{vectors:?}}}"#));
        index.work(&mut Budget::of_ns(pick(&mut rng, &[0, 0, 50_000])));
        match vectors.iter().min() {
            Some([nearest]) => expected.insert(key.to_string(), (0.0, Some(nearest.pow(2).into()))),
            None => expected.remove(&key.to_string()),
        };
        assert_eq!(search(&index, "*=>[KNN 8 @v $p]", &options([0])), expected);
    }
}

#[test]
fn adoption_follows_moved_vectors() {
    let documents = documents(200, &mut Rng::with_seed(1));
    let mut first = index(SCHEMA, &documents.iter().map(String::as_str).collect::<Vec<_>>());
    first.work(&mut Budget::unlimited());
    let mut second = index(SCHEMA, &[]);
    pieces(&first).into_iter().for_each(|piece| second.load_graph(piece));
    (201..220).for_each(|key| put(&mut second, key, "v=!!!"));
    (1..=200).rev().for_each(|key| put(&mut second, key, &documents[key as usize - 1]));
    second.work(&mut Budget::of_ns(100_000));
    (201..220).for_each(|key| _ = second.remove(key.to_string().as_bytes()));
    second.work(&mut Budget::unlimited());
    assert!(links(&second) == links(&first));
}

#[test]
fn a_walk_to_distant_matches_is_abandoned() {
    let mut index = index(SCHEMA, &[]);
    let mut rng = Rng::with_seed(1);
    let vectors = Vec::from_iter((0..3000).map(|key| (key, vector(&mut rng))));
    let is_near = |vector: &str| vector.bytes().map(usize::from).sum::<usize>() < 300;
    for (key, vector) in &vectors {
        put(&mut index, *key, &format!("a={};v={vector}", is_near(vector)));
    }
    index.work(&mut Budget::unlimited());
    let mut retired = index.clone();
    for (key, _) in vectors.iter().filter(|(_, vector)| is_near(vector)) {
        retired.retire(key.to_string().as_bytes());
    }
    for (index, filter) in [(&index, "@a:{false}"), (&retired, "*")] {
        let query = parse(index, &format!("{filter}=>[KNN 3 @v $p EF_RUNTIME 4]"), &options("AAA")).unwrap();
        let scope = Scope { now_ms: 9, ..Scope::default() };
        let reader = index.reader(&scope, &mut Budget::unlimited()).unwrap();
        let mut rows = 0;
        reader.search(&query, Scores::Local, &mut Budget::of_ns(450_000), &mut |_| rows += 1).expect(filter);
        assert_eq!(rows, 3);
    }
}

#[test]
fn overflowing_distances_lose_no_rows() {
    for metric in ["L2", "IP", "COSINE"] {
        let schema =
            format!("ON JSON SCHEMA $.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC {metric}");
        let index = index(&schema, &[r#"{"v":[3e38,-3e38]}"#, r#"{"v":[-3e38,-3e38]}"#, r#"{"v":[0,0]}"#]);
        check(&index, &options(3e38_f32.to_le_bytes().repeat(2)), "123 <- *=>[KNN 3 @v $p]");
    }
}

const LIST_SCHEMA: &str =
    "ON JSON SCHEMA $.v AS v VECTOR HNSW 10 TYPE UINT8 DIM 2 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 16";

fn grid(numbers: std::ops::Range<u32>) -> Vec<[u32; 2]> {
    numbers.map(|number| [number / 20, number % 20]).collect()
}

fn list(vectors: &[[u32; 2]]) -> String {
    format!(r#"{{"v":{vectors:?}}}"#)
}

fn linked(documents: &[&str]) -> Index {
    let mut index = index(LIST_SCHEMA, documents);
    index.work(&mut Budget::unlimited());
    index
}

fn graph(index: &Index) -> &shoal_hnsw::Graph {
    &index.fields[0].vectors().unwrap().graph
}

#[test]
fn vectors_keep_their_links_at_other_positions() {
    let mut vectors = grid(0..200).repeat(2);
    let mut first = linked(&[&list(&vectors)]);
    vectors.remove(0);
    put(&mut first, 1, &list(&vectors));
    assert_eq!((graph(&first).len(), graph(&first).unlinked_len()), (399, 0));
    vectors.insert(0, [99, 99]);
    Rng::with_seed(1).shuffle(&mut vectors);
    put(&mut first, 1, &list(&vectors));
    assert_eq!((graph(&first).len(), graph(&first).unlinked_len()), (400, 1));
    first.work(&mut Budget::unlimited());

    let mut second = index(LIST_SCHEMA, &[&list(&vectors)]);
    pieces(&first).into_iter().for_each(|piece| second.load_graph(piece));
    second.work(&mut Budget::unlimited());
    let [saved, restored] = [&first, &second].map(|index| {
        let nodes = Vec::from_iter(index.fields[0].vectors().unwrap().nodes(0));
        let position = |node| nodes.iter().position(|other| other == node);
        let links = |node: &u32| BTreeSet::from_iter(graph(index).links(*node).flatten().map(position));
        Vec::from_iter(nodes.iter().map(links))
    });
    assert!(saved == restored);
}

#[test]
fn vectors_that_arrive_at_the_same_position_get_different_levels() {
    let mut index = index(LIST_SCHEMA, &[]);
    (1..60).for_each(|end| put(&mut index, 1, &list(&Vec::from_iter(grid(0..end).into_iter().rev()))));
    index.work(&mut Budget::unlimited());
    let levels = BTreeSet::from_iter(graph(&index).nodes().map(|node| graph(&index).links(node).len()));
    assert!(levels.len() > 1);
}

#[test]
fn many_linked_vectors_are_removed_in_slices() {
    let full = linked(&[&list(&grid(0..600)), &list(&grid(600..602)), &list(&grid(900..901))]);
    for (mut replacement, all) in [(Vec::new(), "23"), (grid(1000..1100), "123")] {
        // Sorted vectors give a small graph poor links.
        Rng::with_seed(1).shuffle(&mut replacement);
        let mut index = full.clone();
        put(&mut index, 1, &list(&replacement));
        assert!(graph(&index).len() > 580 + replacement.len());
        let mut restarted = super::index(LIST_SCHEMA, &[&list(&replacement), &list(&grid(600..602))]);
        pieces(&index).into_iter().for_each(|piece| restarted.load_graph(piece));
        restarted.work(&mut Budget::unlimited());
        assert_eq!(graph(&restarted).len(), 2 + replacement.len());
        let cases = format!(
            "2 <- *=>[KNN 1 @v $p]
             2 <- *=>[KNN 1 @v $p HYBRID_POLICY ADHOC_BF]
             {all} <- *=>[KNN 9 @v $p]
             <- @v:[VECTOR_RANGE 9 $p]
             2 <- @v:[VECTOR_RANGE 900 $p]"
        );
        while index.has_work() {
            check(&index, &options([0, 0]), &cases);
            index.work(&mut Budget::of_ns(400_000));
        }
        check(&index, &options([0, 0]), &cases);
        assert_eq!(graph(&index).len(), 3 + replacement.len());
    }
    let mut empty = full;
    words("1 2 3").into_iter().for_each(|key| _ = empty.remove(key));
    check(&empty, &options([0, 0]), "<- *=>[KNN 1 @v $p]\n<- (-@v:[VECTOR_RANGE 1 $p])=>[KNN 1 @v $p]");
    empty.work(&mut Budget::unlimited());
    assert!(graph(&empty).is_empty());
}

#[test]
fn rounding_does_not_hide_an_identical_vector() {
    let mut rng = Rng::with_seed(1);
    for (metric, dimension) in [("COSINE", 3), ("COSINE", 300), ("L2", 300), ("IP", 30)] {
        let schema = format!("SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM {dimension} DISTANCE_METRIC {metric}");
        let mut index = index(&schema, &[]);
        for key in 0..30 {
            let numbers = Vec::from_iter((0..dimension).map(|_| rng.f32() - 0.5));
            let length = numbers.iter().map(|number| number * number).sum::<f32>().sqrt();
            let blob = Vec::from_iter(numbers.iter().flat_map(|number| (number / length).to_le_bytes()));
            index.update(&hash_entry(key.to_string().as_bytes(), &[("v", &blob)]), 0, 1);
            for text in ["@v:[VECTOR_RANGE 0 $p]=>{$YIELD_DISTANCE_AS: d}", "*=>[KNN 1 @v $p]"] {
                let expected = Hits::from([(key.to_string(), (0.0, Some(0.0)))]);
                assert_eq!(search(&index, text, &options(&blob)), expected, "{metric} {text}");
            }
        }
    }
}

#[test]
fn doubles_that_differ_in_late_digits_keep_their_order() {
    let query = options([1.0_f64, 0.0].map(f64::to_le_bytes).concat());
    for (metric, place) in
        [("L2", "[5001.0000#,0]"), ("IP", "[-5000.0000#,0]"), ("COSINE", "[1,1.00000000#]")]
    {
        for algorithm in ["FLAT", "HNSW"] {
            let field = format!("VECTOR {algorithm} 6 TYPE FLOAT64 DIM 2 DISTANCE_METRIC {metric}");
            let documents =
                ["3", "1", "4", "2"].map(|digit| format!(r#"{{"v":{}}}"#, place.replace('#', digit)));
            let index =
                index(&format!("ON JSON SCHEMA $.v AS v {field}"), &documents.each_ref().map(String::as_str));
            check(&index, &query, "2 <- *=>[KNN 1 @v $p]\n24 <- *=>[KNN 2 @v $p]");
            let all = search(&index, "*=>[KNN 4 @v $p]", &query);
            let radius = f64::midpoint(all["4"].1.unwrap(), all["1"].1.unwrap());
            check(&index, &query, &format!("24 <- @v:[VECTOR_RANGE {radius} $p]"));
        }
    }
}

#[test]
fn a_vector_of_integers_has_no_fractions() {
    for element in ["INT8", "UINT8"] {
        let schema = format!("ON JSON SCHEMA $.v AS v VECTOR FLAT 6 TYPE {element} DIM 2 DISTANCE_METRIC L2");
        let index = index(&schema, &[r#"{"v":[1,2.0]}"#, r#"{"v":[0,0.9]}"#, r#"{"v":[[0,0],[1.5,0]]}"#]);
        check(&index, &options([0, 0]), "1 <- *=>[KNN 3 @v $p]");
    }
}
