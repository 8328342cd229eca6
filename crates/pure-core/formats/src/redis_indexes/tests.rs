//! The lists of fields have the shapes of real files.

use super::{Field, has_dictionaries, read};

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
    let indexes = read(version, &fields(text)).into_iter();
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
        ("0.5 0", "0.5 22"),
        ("6 =;", "7 =;"),
        ("=;", "'"),
        ("768", "64"),
        ("0 4 4 -1", "0 32 0 -1 1"),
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
    assert!(!has_dictionaries(&fields("0")) && has_dictionaries(&fields("1 'words 0")));
    let whole = fields(&format!("1 {SHOP}"));
    for at in 1..whole.len() {
        assert_eq!(read(23, &whole[..at])[0].commands, None);
        let mut damaged = whole.clone();
        damaged[at] = Field::Unsigned(u64::MAX);
        assert!(!read(23, &damaged).is_empty());
    }
}
