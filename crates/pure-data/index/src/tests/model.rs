//! Compares random queries with a plain scan, while documents change.

use super::*;
use crate::{Best, Statistics};
use shoal_protocol::SlotSet;
use shoal_protocol::slot::key_slot;
use shoal_store::geohash::Point;
use shoal_store::sharing::left_bytes;

const SCHEMA: &str = "SCHEMA t0 TEXT WEIGHT 3 t1 TEXT NOSTEM a TAG SORTABLE n NUMERIC INDEXMISSING g GEO \
                      s GEOSHAPE FLAT v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2";
/// The first four letters of a word are its stem.
const WORDS: [&str; 9] = ["walk", "walks", "walked", "talk", "talking", "wall", "fish", "birds", "moon"];
const KEYS: u32 = 200;

#[derive(Clone)]
struct Plain {
    texts: [Vec<&'static str>; 2],
    tags: [&'static str; 2],
    number: Option<i8>,
    place: [i8; 2],
    vector: u8,
    expiry_ms: Option<u64>,
    stamp: u64,
}

type Documents = BTreeMap<String, Plain>;
type Predicate = Box<dyn Fn(&Plain) -> bool>;

#[test]
fn queries_equal_a_plain_scan() {
    for mut rng in seeds(3) {
        let mut index = index(SCHEMA, &[]);
        let mut documents = Documents::new();
        for removals_percent in [10, 70, 30] {
            let view = index.clone();
            let old = documents.clone();
            (0..300).for_each(|_| change(&mut index, &mut documents, removals_percent, &mut rng));
            compare(&index, &documents, &mut rng);
            compare(&view, &old, &mut rng);
        }
        documents.keys().for_each(|key| _ = index.remove(key.as_bytes()));
        let facts = index.reader(&Scope::default(), &mut Budget::unlimited()).unwrap().facts();
        assert_eq!((facts.documents, facts.terms, facts.records, index.texts.total_length), (0, 0, 0, 0));
    }
}

#[test]
fn updates_keep_the_memory_and_copy_little() {
    let mut index = index(SCHEMA, &[]);
    let document = |number: u64| format!("t0=walks w{number}ing;a=x,{number};n={number}");
    let sizes = [1, 2, 3, 4].map(|round| {
        for key in 0..1500 {
            if key % 3 == 0 {
                index.remove(key.to_string().as_bytes());
            }
            put(&mut index, key, &document(round * 10_000 + key));
        }
        index.size_bytes()
    });
    assert!(sizes[3] < sizes[0] * 11 / 10, "{sizes:?}");
    let _view = index.clone();
    let before = left_bytes();
    put(&mut index, 7, &document(40_007));
    assert_eq!(left_bytes(), before);
    put(&mut index, 7, &document(7));
    assert!(left_bytes() - before < 40_000, "{}", left_bytes() - before);

    // A rare clause bounds the work.
    let work = |text| {
        let budget = &mut Budget::of_ns(20_000);
        let scope = Scope { slots: Some(SlotSet::full().into()), ..Scope::default() };
        index.reader(&scope, budget)?.search(
            &parse(&index, text, &options("")).unwrap(),
            Scores::Local,
            budget,
            &mut |_| {},
        )
    };
    assert!(work("walk @n:[0 inf] -moon @a:{41000}").is_ok() && work("@a:{x} @n:[41000 41002]").is_ok());
    assert!(["walk", "*", "-walk", "*zz", "%zz%", "@n:[0 inf]"].into_iter().all(|text| work(text).is_err()));
}

#[test]
fn removed_documents_return_their_memory() {
    let mut index = index(SCHEMA, &[]);
    let empty_bytes = index.size_bytes();
    for key in 0..3000 {
        put(&mut index, key, &format!("t0=walks w{key}ing;a=x,{key};n={key}"));
    }
    let full_bytes = index.size_bytes();
    let mut keys = Vec::from_iter(0..2999);
    Rng::with_seed(1).shuffle(&mut keys);
    for key in keys {
        index.remove(key.to_string().as_bytes());
    }
    assert!(index.size_bytes() < full_bytes / 15, "{} of {full_bytes}", index.size_bytes());
    index.remove(b"2999");
    assert_eq!((index.size_bytes(), index.keys.end()), (empty_bytes, 0));
}

#[test]
fn an_explanation_does_not_depend_on_other_documents() {
    let indexes = [index(SCHEMA, &["t0=walk;a=x"]), index(SCHEMA, &["t0=walk;a=x", "t0=walks moon;a=y"])];
    let statistics = Statistics { documents: 2, total_length: 9, ..Statistics::default() };
    for text in ["walk", "wal* @a:{x|y}", "(walk|moon)=>{$weight: 2}|walks", "(walk @a:{x})|moon"] {
        for scorer in ["BM25STD", "TFIDF", "DISMAX"] {
            let options = QueryOptions { scorer: Some(scorer.into()), ..options("") };
            let [alone, among_others] = indexes.each_ref().map(|index| {
                let reader = index.reader(&Scope::default(), &mut Budget::unlimited()).unwrap();
                reader
                    .explain_score(
                        &parse(index, text, &options).unwrap(),
                        Scores::From(&statistics),
                        0,
                        &mut Budget::unlimited(),
                    )
                    .unwrap()
            });
            assert_eq!(alone, among_others, "{text} with {scorer}");
        }
    }
}

#[test]
fn the_best_matches_equal_those_of_a_full_search() {
    let budget = &mut Budget::unlimited();
    let mut omitted = 0;
    for mut rng in seeds(4) {
        let mut index = index("SCORE_FIELD s SCHEMA t0 TEXT WEIGHT 3 t1 TEXT NOSTEM t2 TEXT", &[]);
        for key in 0..300 {
            let [t0, t1, t2] =
                [(); 3].map(|()| Vec::from_iter((0..rng.u8(..3)).map(|_| pick(&mut rng, &WORDS))).join(" "));
            put(
                &mut index,
                key,
                &format!("t0={t0};t1={t1};t2={t2};s={}", pick(&mut rng, &[1.0, 1.0, 0.9, 0.0])),
            );
        }
        let skipped_keys = (0..20).map(|_| rng.u32(..300).to_string().into()).collect();
        let reader = index.reader(&Scope { skipped_keys, ..Scope::default() }, budget).unwrap();
        for _ in 0..100 {
            let text = few_words(&mut rng);
            let count = rng.usize(..30);
            let query = parse(&index, &text, &options("")).unwrap();
            let mut best = Best::new(count);
            let [all, chosen] = [None, Some(&mut best)].map(|best| {
                let mut found = Vec::new();
                reader
                    .search_best(&query, Scores::Local, best, budget, &mut |hit| {
                        found.push((hit.score, hit.id));
                    })
                    .unwrap();
                found.sort_by(|left, right| right.partial_cmp(left).unwrap());
                found
            });
            assert_eq!(all.len() as u64, chosen.len() as u64 + best.omitted(), "{text}");
            assert!(all.iter().take(count).eq(chosen.iter().take(count)), "{text}");
            omitted += best.omitted();
        }
    }
    assert!(omitted > 10_000, "{omitted}");
}

fn few_words(rng: &mut Rng) -> String {
    let forms = ["#", "#", "#", "#*", "(@t0:#)", "(@t1:#)", "(#|moon)", "(#)=>{$weight: 0.3}"];
    let words: Vec<_> =
        (0..rng.u8(1..4)).map(|_| pick(rng, &forms).replace('#', pick(rng, &WORDS))).collect();
    format!("({})=>{{$weight: {}}}", words.join(pick(rng, &[" ", "|"])), pick(rng, &[1.0, 1.0, 1.7, 0.0]))
}

fn change(index: &mut Index, documents: &mut Documents, removals_percent: u8, rng: &mut Rng) {
    let key = rng.u32(..KEYS);
    let old = documents.remove(&key.to_string());
    if rng.u8(..100) < removals_percent {
        return if rng.bool() {
            put(index, key.into(), "n=bad");
        } else {
            _ = index.remove(key.to_string().as_bytes());
        };
    }
    let length_max = if rng.u8(..60) == 0 { 400 } else { 5 };
    let mut new = Plain {
        texts: [(); 2].map(|()| (0..rng.usize(..length_max)).map(|_| pick(rng, &WORDS)).collect()),
        tags: [(); 2].map(|()| pick(rng, &WORDS)),
        number: rng.bool().then(|| rng.i8(-9..9)),
        place: [rng.i8(-5..5), rng.i8(-5..5)],
        vector: rng.u8(..),
        expiry_ms: (rng.u8(..5) == 0).then(|| rng.u64(1..4)),
        stamp: rng.u64(..) >> rng.u8(..64),
    };
    if let Some(old) = &old
        && rng.bool()
    {
        new.texts[1] = old.texts[1].clone();
    }
    let key = key.to_string();
    write(index, &key, &new);
    new.stamp = old.map_or(new.stamp, |old| old.stamp);
    assert_eq!(index.stamp(index.keys.find(key.as_bytes()).unwrap()), new.stamp);
    documents.insert(key, new);
}

fn write(index: &mut Index, key: &str, plain: &Plain) {
    let [x, y] = plain.place;
    let mut texts = vec![
        ("t0", plain.texts[0].join(" the ")),
        ("t1", plain.texts[1].join(", ").to_uppercase()),
        ("a", plain.tags.join(" , ")),
        ("g", format!("{x},{y}")),
        ("s", format!("POINT({x} {y})")),
    ];
    texts.extend(plain.number.map(|number| ("n", number.to_string())));
    let mut fields: Vec<_> = texts.iter().map(|(name, text)| (*name, text.as_bytes())).collect();
    fields.push(("v", std::slice::from_ref(&plain.vector)));
    let mut entry = hash_entry(key.as_bytes(), &fields);
    entry.set_expiry_ms(plain.expiry_ms);
    index.update(&entry, 0, plain.stamp);
}

/// The scores must also equal those of two new shards with only the visible documents.
fn compare(index: &Index, documents: &Documents, rng: &mut Rng) {
    let mut slots = SlotSet::empty();
    slots.insert_range(0, pick(rng, &[9000, 16_383]));
    let now_ms = rng.u64(..3);
    let skipped = rng.u32(..KEYS).to_string();
    let mut visible = documents.clone();
    visible.retain(|key, plain| {
        *key != skipped
            && slots.contains(key_slot(key.as_bytes()))
            && plain.expiry_ms.is_none_or(|at| at > now_ms)
    });
    let scope = Scope { now_ms, slots: Some(slots.into()), skipped_keys: vec![skipped.into()] };
    let mut shards = [(); 2].map(|()| super::index(SCHEMA, &[]));
    visible.iter().for_each(|(key, plain)| write(&mut shards[usize::from(rng.u8(..20) == 0)], key, plain));
    for _ in 0..30 {
        let (text, passes) = clause(rng, 3);
        let mut options = options([0]);
        options.parameters.push((b"s".into(), b"POLYGON((0 0,3 0,0 3,0 0))".into()));
        options.scorer = Some(pick(rng, &["BM25STD", "BM25STD", "TFIDF", "BM25", "DISMAX"]).into());
        let query = parse(index, &text, &options).expect(&text);
        let found = hits(index, &query, &scope, Scores::Local);
        assert!(found.keys().eq(visible.keys().filter(|key| passes(&visible[*key]))), "{text}");
        assert_eq!(found, joined(&shards, &query), "{text}");

        let query = parse(index, &format!("({text})=>[KNN 5 @v $p]"), &options).unwrap();
        let nearest = hits(index, &query, &scope, Scores::Local);
        assert!(text.contains("(*)") || nearest.iter().all(|(key, hit)| hit.0 == found[key].0), "{text}");
        let [nearest, all] = [&nearest, &found].map(|hits| {
            let mut vectors: Vec<_> = hits.keys().map(|key| visible[key].vector).collect();
            vectors.sort_unstable();
            vectors
        });
        assert_eq!(nearest, all[..all.len().min(5)], "{text}");
    }
}

fn joined(shards: &[Index], query: &Query) -> Hits {
    let mut all = Statistics::default();
    let budget = &mut Budget::unlimited();
    for shard in shards {
        let own = shard.reader(&Scope::default(), budget).unwrap().statistics(query, budget).unwrap();
        all.documents += own.documents;
        all.total_length += own.total_length;
        own.frequencies
            .into_iter()
            .for_each(|(term, count)| *all.frequencies.entry(term).or_default() += count);
    }
    let scores = if query.needs_statistics() { Scores::From(&all) } else { Scores::Local };
    shards.iter().flat_map(|shard| hits(shard, query, &Scope::default(), scores)).collect()
}

fn clause(rng: &mut Rng, depth: u8) -> (String, Predicate) {
    if depth == 0 || rng.u8(..3) == 0 {
        return leaf(rng);
    }
    let (left, first) = clause(rng, depth - 1);
    let (right, second) = clause(rng, depth - 1);
    match rng.u8(..7) {
        0 | 1 => (format!("({left} {right})"), Box::new(move |plain| first(plain) && second(plain))),
        2 | 3 => (format!("({left}|{right})"), Box::new(move |plain| first(plain) || second(plain))),
        4 => (format!("-{left}"), Box::new(move |plain| !first(plain))),
        5 => (format!("({left} ~{right})"), first),
        _ => (format!("({left})=>{{$weight: 0.3}}"), first),
    }
}

fn leaf(rng: &mut Rng) -> (String, Predicate) {
    let word = pick(rng, &WORDS);
    let other = pick(rng, &WORDS);
    let field = rng.usize(..2);
    let min = rng.i8(-9..5);
    let max = rng.i8(-5..9);
    let radius = rng.u8(1..);
    let is_form = move |own: &str, word: &str, field| own == word || field == 0 && own[..4] == word[..4];
    let has =
        move |plain: &Plain, field: usize| plain.texts[field].iter().any(|own| is_form(own, word, field));
    let any_word =
        |passes: fn(&&str) -> bool| Box::new(move |plain: &Plain| plain.texts.iter().flatten().any(passes));
    let point = |[x, y]: [i8; 2]| Point { longitude: x.into(), latitude: y.into() };
    let is_near = move |plain: &Plain| {
        let text = &plain.texts[field];
        let follows = |at| text.iter().skip(at + 1).take(2).any(|own| is_form(own, other, field));
        (0..text.len()).any(|at| is_form(text[at], word, field) && follows(at))
    };
    match rng.u8(..14) {
        0 => (format!("@t{field}:{word}"), Box::new(move |plain| has(plain, field))),
        1 => (
            if rng.bool() { format!("\"{word} {other}\"") } else { format!(r"{word}\-{other}") },
            Box::new(move |plain| {
                plain.texts.iter().flat_map(|text| text.windows(2)).any(|pair| pair == [word, other])
            }),
        ),
        2 => (format!("@t{field}:({word} {other})=>{{$slop:1;$inorder:true}}"), Box::new(is_near)),
        3 => ("*alk*".into(), any_word(|own| own.contains("alk"))),
        4 => ("%walk%".into(), any_word(|own| ["walk", "walks", "talk", "wall"].contains(own))),
        5 => (
            format!("@a:{{{word}|ta*}}"),
            Box::new(move |plain| plain.tags.iter().any(|tag| *tag == word || tag.starts_with("ta"))),
        ),
        6 => (
            format!("@n:[({min} {max}]"),
            Box::new(move |plain| plain.number.is_some_and(|own| own > min && own <= max)),
        ),
        7 => ("ismissing(@n)".into(), Box::new(|plain| plain.number.is_none())),
        8 => (
            format!("@g:[{min} {max} 170 km]"),
            Box::new(move |plain| point(plain.place).distance_m(point([min, max])) < 170_000.0),
        ),
        9 => (
            "@s:[INTERSECTS $s]".into(),
            Box::new(|&Plain { place: [x, y], .. }| x >= 0 && y >= 0 && x + y <= 3),
        ),
        10 => (
            format!("@v:[VECTOR_RANGE {} $p]", u32::from(radius).pow(2)),
            Box::new(move |plain| plain.vector <= radius),
        ),
        11 => ("(*)".into(), Box::new(|_| true)),
        _ => (word.into(), Box::new(move |plain| has(plain, 0) || has(plain, 1))),
    }
}

#[test]
fn keys_are_ordered_by_length_and_then_by_bytes() {
    let keys = words("z 010A 01A0 02AA doc:9 doc:10");
    assert!(keys.is_sorted_by(|left, right| crate::compare_keys(left, right).is_lt()));
}

#[test]
fn a_small_change_does_not_index_a_long_text_again() {
    let schema = "SCHEMA t0 TEXT PHONETIC dm:en t1 TEXT t2 TEXT NOSTEM";
    let long = String::from_iter((0..500).map(|number| format!("w{number} "))) + "walks fish";
    let mut changed = index(schema, &[]);
    let mut rng = Rng::with_seed(1);
    let empty_bytes = changed.size_bytes();
    let mut first_ns = None;
    for _ in 0..20 {
        let [title, note] = [(); 2].map(|()| rng.choose_multiple(WORDS, 2).join(" "));
        let title = title + pick(&mut rng, &["", " moon"]);
        let fields = [("t0", title.as_bytes()), ("t1", long.as_bytes()), ("t2", note.as_bytes())];
        let mut fresh = index(schema, &[]);
        let [work_ns, _] =
            [&mut changed, &mut fresh].map(|index| index.update(&hash_entry(b"1", &fields), 0, 1));
        assert!(first_ns.is_none_or(|first_ns| work_ns < first_ns / 5));
        first_ns.get_or_insert(work_ns);
        for text in WORDS.into_iter().chain(["\"w0 w1\"", "\"walks fish\""]) {
            assert_eq!(search(&changed, text, &options("")), search(&fresh, text, &options("")), "{text}");
        }
    }
    changed.remove(b"1");
    assert_eq!(changed.size_bytes(), empty_bytes);
}

#[test]
fn the_work_for_a_short_field_does_not_grow_with_the_other_fields() {
    let work_ns = |count: usize| {
        let long = String::from_iter((0..count).map(|number| format!("w{number} w0 ")));
        let mut index = index("SCHEMA t0 TEXT t1 TEXT", &[&format!("t0=red moon;t1={long}")]);
        let old = index.stream(0).to_vec();
        let new = index.texts.stream(0, &[(0, "red fish"), (1, &long)], &old, &index.schema.stop_words);
        index.texts.replace(0, &old, &new, index.texts.languages.at(0), &index.schema.rules)
    };
    assert_eq!(work_ns(20_000), work_ns(500));
}

#[test]
fn changes_of_short_values_beside_a_long_one_equal_a_new_index() {
    let schema =
        "ON JSON SCHEMA $.a AS t0 TEXT PHONETIC dm:en $.b AS t1 TEXT $.c[*] AS t2 TEXT WEIGHT 3 NOSTEM";
    for mut rng in seeds(4) {
        let long = String::from_iter((0..900).map(|number| format!("w{number} "))) + "walks fish fish";
        let mut changed = index(schema, &[]);
        let mut texts = [const { String::new() }; 3];
        for _ in 0..40 {
            let count = rng.usize(..4);
            texts[rng.usize(..3)] = Vec::from_iter((0..count).map(|_| pick(&mut rng, &WORDS))).join(" ");
            let [a, first, second] = &texts;
            let document = format!(r#"{{"a":"{a}","b":"{long}","c":["{first}","{second}"]}}"#);
            put(&mut changed, 1, &document);
            let fresh = index(schema, &[&document]);
            let figures = |index: &Index| {
                let texts = &index.texts;
                let stream = index.stream(0);
                (
                    texts.total_length,
                    texts.peak(0, stream, &index.schema.rules),
                    texts.words.records,
                    texts.roots.records,
                )
            };
            assert_eq!(figures(&changed), figures(&fresh), "{texts:?}");
            for text in
                WORDS.into_iter().flat_map(|word| ["", "@t0:", "@t2:"].map(|field| format!("{field}{word}")))
            {
                assert_eq!(
                    search(&changed, &text, &options("")),
                    search(&fresh, &text, &options("")),
                    "{text}"
                );
            }
        }
    }
}

#[test]
fn an_unchanged_long_text_is_not_split_again() {
    let mut index = index(SCHEMA, &[]);
    let values = [(0, "the moon ".repeat(300))];
    let first = index.texts.stream(0, &values, &[], &index.schema.stop_words);
    // Without stop words, a second split would find more words.
    let second =
        index.texts.stream(0, &[(0, &*values[0].1), (1, "fish")], &first, &crate::language::StopWords::NONE);
    assert_eq!(crate::fields::stream::tokens(&second).count(), 301);
}

#[test]
fn many_unchanged_short_texts_are_not_split_again() {
    let mut index = index(SCHEMA, &[]);
    let values = [(0, "the moon"); 300];
    let first = index.texts.stream(0, &values, &[], &index.schema.stop_words);
    assert_eq!(index.texts.stream(0, &values, &first, &crate::language::StopWords::NONE), first);
}

#[test]
fn repeated_words_need_no_room_in_a_summary() {
    // The last two words share a place among the recent words.
    let numbers = [vec![1; 200_000], [2, 2 + (1 << 16)].repeat(3)].concat();
    let words = index(SCHEMA, &[]).schema.rules.summary(&crate::fields::stream::encode(&numbers));
    assert!(words.iter().map(|word| word.frequency).eq([600_000, 9, 9]));
    assert!(words.capacity() < numbers.len() / 2);
}

#[test]
fn only_the_changed_numbers_of_a_list_are_indexed_again() {
    let field = &mut index("SCHEMA n NUMERIC", &[]).fields[0];
    let mut values = crate::document::Values::default();
    values.numbers.extend((1..=1000).chain([1]));
    let first_ns = field.set(0, b"1", &values);
    values.numbers[..3].fill(2000);
    assert!(field.set(0, b"1", &values) * 5 < first_ns);
    assert_eq!(field.records(), 999);
}

#[test]
fn phrases_do_not_decode_long_documents() {
    // The last byte of `w200` in the stream is the whole of `w0`.
    let long = String::from_iter((0..20_000).map(|number| format!("w{} ", number % 300)));
    let index = index("SCHEMA t TEXT u TEXT", &[&format!("t={long} red;u=shoe w200 hat w0")]);
    let reader = index.reader(&Scope::default(), &mut Budget::unlimited()).unwrap();
    for (text, expected) in [
        ("'w99 w100 w101'", 1),
        ("'w100 w99'", 0),
        ("'red shoe'", 0),
        ("'w0 hat'", 0),
        ("'hat w0'", 1),
        ("@t:'w200 w0'", 0),
        ("@u:'shoe w200'", 1),
        ("(w197 red)=>{$slop: 2}", 1),
        ("(w197 red)=>{$slop: 1}", 0),
    ] {
        let query = parse(&index, text, &options("")).unwrap();
        let mut found = 0;
        reader.search(&query, Scores::Local, &mut Budget::of_ns(50_000), &mut |_| found += 1).expect(text);
        assert_eq!(found, expected, "{text}");
    }
}

#[test]
fn a_search_in_a_long_stream_equals_decoding() {
    use crate::fields::stream::{Long, encode, tokens};
    // The bytes of these numbers also occur inside each other, and as numbers of fields.
    const NUMBERS: [u32; 7] = [1, 2, 127, 128, 129, 1 << 14, (1 << 14) + 129];
    for mut rng in seeds(50) {
        let mut numbers = Vec::from_iter((0..rng.usize(..2) * 300).map(|_| pick(&mut rng, &NUMBERS)));
        while numbers.len() < 400 {
            numbers.extend([0, pick(&mut rng, &[0, 1, 2, 127])]);
            numbers.extend((0..rng.usize(..9)).map(|_| pick(&mut rng, &NUMBERS)));
        }
        let stream = encode(&numbers);
        let words = rng.choose_multiple(NUMBERS.map(|number| number - 1), 2);
        let expected = Vec::from_iter(tokens(&stream).filter(|token| words.contains(&token.word)));
        assert_eq!(Long::of(&stream).unwrap().tokens_of(&words), expected);
    }
}

#[test]
fn the_best_matches_skip_postings_far_from_the_rarest_word() {
    let index = index(SCHEMA, &[&["t0=moon"; 900][..], &["t0=moon fish"; 30]].concat());
    let query = parse(&index, "moon fish", &options("")).unwrap();
    let mut found = 0;
    let mut best = Best::new(1);
    let budget = &mut Budget::of_ns(25_000);
    let reader = index.reader(&Scope::default(), budget).unwrap();
    reader.search_best(&query, Scores::Local, Some(&mut best), budget, &mut |_| found += 1).unwrap();
    assert_eq!(found, 30);
}
