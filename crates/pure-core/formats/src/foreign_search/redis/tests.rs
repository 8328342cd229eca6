//! The lists of fields have the shapes of real files.

use super::{Field, read_dictionaries, read_indexes};

const SHOP: &str = "'shop 17883 4 'title 1 't 1 11 0 0 0.2 'price 0 2 33 1 'place 0 4 4 -1 'kind 0 8 768 -1 6 =; \
                    'HASH 2 'a: 'b: 0 1 'lang 1 'rank 0 0.5 0 2 =the =of 2 'cup 1 'g 'mug 1 'g -1000 0";
const PEOPLE: &str = "'people 16467 1 'id 1 '$.id 8 0 -1 6 ' 'JSON 1 'p: 0 0 0 0 1.0 0 -1000 0";

/// `'` begins a string that ends with NUL, and `=` one without it.
fn fields(text: &str) -> Vec<Field> {
    let field = |word: &str| match word.split_at(1) {
        ("'", name) => Field::Text(format!("{name}\0").into_bytes()),
        ("=", text) => Field::Text(text.as_bytes().to_vec()),
        _ if word.contains('.') => Field::Double(word.parse().unwrap()),
        _ => Field::Unsigned(word.parse::<i64>().unwrap().cast_unsigned()),
    };
    text.split_whitespace().map(field).collect()
}

/// Returns the commands of each index, or only its name.
fn lines(version: u16, text: &str) -> Vec<String> {
    let indexes = read_indexes(version, &fields(text)).into_iter();
    let commands = indexes.flat_map(|index| index.commands.unwrap_or(vec![vec![index.name]]));
    commands.map(|words| String::from_utf8(words.join(&b' ')).unwrap()).collect()
}

#[test]
fn definitions_become_commands() {
    let people = PEOPLE.replace("-1000 0", "-1000 1 'staff");
    assert_eq!(
        lines(23, &format!("2 {people} {SHOP}")),
        [
            "FT.CREATE people ON JSON PREFIX 1 p: SCORE 1 SCHEMA $.id AS id TAG",
            "FT.ALIASADD staff people",
            "FT.CREATE shop ON HASH PREFIX 2 a: b: LANGUAGE_FIELD lang SCORE_FIELD rank SCORE 0.5 MAXTEXTFIELDS \
             STOPWORDS 2 the of SCHEMA t AS title TEXT WEIGHT 0.2 NOSTEM PHONETIC dm:en SORTABLE \
             price NUMERIC SORTABLE place GEO NOINDEX kind TAG SEPARATOR ; INDEXEMPTY INDEXMISSING",
            "FT.SYNUPDATE shop g cup mug",
        ]
    );
    assert_eq!(
        lines(17, "1 'old 67 1 'n 2 0 -1 'HASH 1 'o: 0 0 0 0 1.0 0 -1 0"),
        ["FT.CREATE old ON HASH PREFIX 1 o: SCORE 1 NOFREQS SCHEMA n NUMERIC"]
    );
}

#[test]
fn vectors_are_read_in_each_layout() {
    for (version, graph, flat, index_all) in [
        (20, "1 0 3 2 1000 16 200 10", "0 0 3 0 1000 1024", ""),
        (21, "1 0 3 2 0 1000 16 200 10", "0 0 3 0 0 1000 1024", ""),
        (24, "2 1 0 0 3 2 0 1000 16 200 10", "0 0 3 0 0 1000 1024", "0"),
        // This row follows a description, not a file.
        (25, "2 1 0 0 3 2 0 16 200 10", "0 0 3 0 0", "0"),
    ] {
        let schema = format!("2 'g 0 16 0 -1 12 {graph} 'f 0 16 0 -1 12 {flat}");
        assert_eq!(
            lines(version, &format!("1 'i 32851 {schema} 'HASH 1 'v: 0 0 0 0 1.0 0 {index_all} -1000 0")),
            ["FT.CREATE i ON HASH PREFIX 1 v: SCORE 1 SCHEMA \
              g VECTOR HNSW 12 TYPE FLOAT32 DIM 3 DISTANCE_METRIC COSINE M 16 EF_CONSTRUCTION 200 EF_RUNTIME 10 \
              f VECTOR FLAT 6 TYPE FLOAT32 DIM 3 DISTANCE_METRIC L2"]
        );
    }
}

#[test]
fn an_unknown_detail_affects_only_its_index() {
    for (known, unknown) in [
        ("17883", "18395"),
        ("17883", "26075"),
        ("0.5 0", "0.5 31"),
        ("6 =;", "14 =;"),
        ("=;", "'"),
        ("768", "1024"),
        ("0 4 4 -1", "0 32 0 -1 2"),
        ("-1000 0", "5000 0"),
        ("-1000 0", "-1000 0 0"),
    ] {
        let lines = lines(23, &format!("2 {} {PEOPLE}", SHOP.replace(known, unknown)));
        assert!(lines[0] == "shop" && lines[1].starts_with("FT.CREATE people"), "{unknown}: {lines:?}");
    }
}

#[test]
fn names_are_found_in_unknown_versions() {
    let both = format!("2 {SHOP} {PEOPLE}");
    let longer = both.replace("17883", "17883 7").replace("16467", "16467 7").replace("-1000", "-1000 7");
    for text in [both.replace("'title", "'JSON"), both, longer] {
        assert_eq!(lines(99, &text), ["shop", "people"]);
    }
}

#[test]
fn missing_data_is_reported() {
    assert!(lines(23, "0").is_empty() && lines(23, "").is_empty());
    assert_eq!(lines(99, &format!("2 {SHOP}")), ["shop", ""]);
    let whole = fields(&format!("1 {SHOP}"));
    for at in 1..whole.len() {
        assert_eq!(read_indexes(23, &whole[..at])[0].commands, None);
        let mut damaged = whole.clone();
        damaged[at] = Field::Unsigned(u64::MAX);
        assert!(!read_indexes(23, &damaged).is_empty());
    }
}

#[test]
fn the_options_of_redis_8_become_words() {
    let index = |flags: u64, attribute: &str, language: u64, lifetime_ms: i64| {
        format!("'i {flags} 1 'f 0 {attribute} 'HASH 1 'k: 0 0 0 0 1.0 {language} 0 {lifetime_ms} 0")
    };
    let start = "FT.CREATE i ON HASH PREFIX 1 k: SCORE 1";
    for (version, attribute, words) in [
        (26, "8 128 -1 7 =,", "TAG SEPARATOR , CASESENSITIVE"),
        (26, "1 65 0 0 1.0", "TEXT WEIGHT 1 WITHSUFFIXTRIE SORTABLE"),
        (26, "32 0 -1 0", "GEOSHAPE FLAT"),
        (26, "32 0 -1 1", "GEOSHAPE SPHERICAL"),
        (26, "16 0 -1 8 0 2 4 1 0", "VECTOR FLAT 6 TYPE BFLOAT16 DIM 4 DISTANCE_METRIC IP"),
        (27, "16 0 -1 4 0 5 4 0 0", "VECTOR FLAT 6 TYPE UINT8 DIM 4 DISTANCE_METRIC L2"),
        (
            27,
            "16 0 -1 4 2 1 0 4 4 2 0 16 200 10 0.5 0",
            "VECTOR HNSW 14 TYPE INT8 DIM 4 DISTANCE_METRIC COSINE \
             M 16 EF_CONSTRUCTION 200 EF_RUNTIME 10 EPSILON 0.5",
        ),
        (
            27,
            "16 0 -1 8 2 3 10240 3 4 0 0 8 32 200 0 0 0.0",
            "VECTOR SVS-VAMANA 10 TYPE FLOAT16 DIM 4 DISTANCE_METRIC L2 \
             GRAPH_MAX_DEGREE 32 CONSTRUCTION_WINDOW_SIZE 200",
        ),
    ] {
        let own = index(83 | 7 << 16, attribute, 0, -1000);
        let expected = format!("{start} SCHEMA f {words}");
        assert_eq!(lines(version, &format!("2 {own} {own}")), [expected.clone(), expected]);
    }
    for (flags, language, lifetime_ms, words) in [
        (83, 9, -1000, "LANGUAGE german"),
        (83, 30, -1000, "LANGUAGE malay"),
        (83 | 2048 | 4096, 0, -1000, "SKIPINITIALSCAN"),
        (83 | 512, 0, 60_000, "TEMPORARY 60"),
    ] {
        let own = index(flags, "2 0 -1", language, lifetime_ms);
        let expected = format!("{start} {words} SCHEMA f NUMERIC");
        assert_eq!(lines(27, &format!("2 {own} {own}")), [expected.clone(), expected]);
    }
}

#[test]
fn dictionaries_become_commands() {
    let lines = |text| {
        let commands =
            read_dictionaries(&fields(text)).into_iter().map(|own| own.commands.unwrap_or_default());
        Vec::from_iter(commands.map(|own| String::from_utf8(own.concat().join(&b' ')).unwrap()))
    };
    assert!(lines("").is_empty() && lines("0").is_empty());
    assert_eq!(lines("3 'a 2 'x 1.0 'y 1.0 'empty 0 'b 1 'z 1.0"), ["FT.DICTADD a x y", "FT.DICTADD b z"]);
    assert_eq!(lines("2 'a 1 'x 1.0 'b -1 'z 1.0"), ["FT.DICTADD a x", ""]);
}
