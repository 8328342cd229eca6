//! The search indexes in a snapshot of Valkey.
//!
//! ```text
//! u version   u count   s section…
//! ```
//!
//! Each section is a message of Protocol Buffers. Source of the format: `rdb_section.proto` and
//! `index_schema.proto` of valkey-search 1.2. An index gets commands only if all its fields are known.

use super::{Field, ForeignDefinition, Words, number, require};
use crate::protobuf::Message;

const VERSION: u16 = 1;

/// The numbers of the fields in each message. `LAST` is the highest known one.
mod section {
    pub const SCHEMA: u64 = 3;
    /// A cluster repeats its indexes here.
    pub const CLUSTER_METADATA: u64 = 4;
}

mod schema {
    pub const NAME: u64 = 1;
    pub const PREFIXES: u64 = 2;
    pub const KEY_TYPE: u64 = 3;
    pub const LANGUAGE: u64 = 4;
    pub const SCORE: u64 = 5;
    pub const ATTRIBUTES: u64 = 6;
    pub const DATABASE: u64 = 8;
    /// Only the versions with full-text search write this field.
    pub const PUNCTUATION: u64 = 9;
    pub const STOP_WORDS: u64 = 11;
    pub const SKIPS_INITIAL_SCAN: u64 = 13;
    pub const SCORE_FIELD: u64 = 14;
    pub const LAST: u64 = SCORE_FIELD;
}

mod attribute {
    pub const ALIAS: u64 = 1;
    pub const IDENTIFIER: u64 = 2;
    pub const INDEX: u64 = 3;
    pub const LAST: u64 = INDEX;
}

mod index {
    pub const VECTOR: u64 = 1;
    pub const NUMERIC: u64 = 2;
    pub const TAG: u64 = 3;
    pub const TEXT: u64 = 4;
}

mod tag {
    pub const SEPARATOR: u64 = 1;
    pub const IS_CASE_SENSITIVE: u64 = 2;
    pub const LAST: u64 = IS_CASE_SENSITIVE;
}

mod text {
    pub const HAS_SUFFIX_TRIE: u64 = 1;
    pub const NO_STEM: u64 = 2;
    /// Valkey allows only the weight 1.
    pub const LAST: u64 = 3;
}

mod vector {
    pub const DIMENSION: u64 = 1;
    pub const METRIC: u64 = 3;
    pub const ELEMENT: u64 = 4;
    pub const HNSW: u64 = 6;
    pub const FLAT: u64 = 7;
    pub const LAST: u64 = FLAT;
}

/// The parameters of HNSW, in the order of their numbers.
const GRAPH_PARAMETERS: [&str; 3] = ["M", "EF_CONSTRUCTION", "EF_RUNTIME"];
const ENGLISH: u64 = 1;

/// If a section is missing or unreadable, the last entry has an empty name and no commands.
pub(super) fn read_indexes(version: u16, fields: &[Field]) -> Vec<ForeignDefinition> {
    let [_, count, sections @ ..] = fields else { return vec![ForeignDefinition::UNREADABLE] };
    let mut is_complete = version == VERSION && number(count) == Some(sections.len() as u64);
    let mut indexes = Vec::new();
    for field in sections {
        let section = if let Field::Text(bytes) = field { Message::parse(bytes) } else { None };
        match section.as_ref().and_then(|section| section.message(section::SCHEMA)) {
            Some(schema) => indexes.push(ForeignDefinition {
                database: schema.integer(schema::DATABASE),
                name: schema.bytes(schema::NAME).unwrap_or_default().to_vec(),
                commands: creation(&schema).map(|words| vec![words]),
            }),
            None => is_complete &= section.is_some_and(|own| own.bytes(section::CLUSTER_METADATA).is_some()),
        }
    }
    if !is_complete {
        indexes.push(ForeignDefinition::UNREADABLE);
    }
    indexes
}

/// The words of FT.CREATE.
fn creation(schema: &Message<'_>) -> Option<Words> {
    require(schema.ends_at(schema::LAST) && schema.integer(schema::LANGUAGE) <= ENGLISH)?;
    let mut words = Words::new();
    put_value(&mut words, "FT.CREATE", schema.bytes(schema::NAME)?);
    put(&mut words, named(schema.integer(schema::KEY_TYPE), &["ON HASH", "ON JSON"])?);
    put_list(&mut words, "PREFIX", &schema.repeated(schema::PREFIXES));
    if let Some(score) = schema.float(schema::SCORE) {
        put(&mut words, &format!("SCORE {score}"));
    }
    if let Some(name) = schema.bytes(schema::SCORE_FIELD) {
        put_value(&mut words, "SCORE_FIELD", name);
    }
    if schema.bytes(schema::PUNCTUATION).is_some() {
        put_list(&mut words, "STOPWORDS", &schema.repeated(schema::STOP_WORDS));
    }
    put_flag(&mut words, "SKIPINITIALSCAN", schema.integer(schema::SKIPS_INITIAL_SCAN));
    put(&mut words, "SCHEMA");
    for attribute in schema.repeated(schema::ATTRIBUTES) {
        put_attribute(&mut words, &Message::parse(attribute)?)?;
    }
    Some(words)
}

fn put_attribute(words: &mut Words, attribute: &Message<'_>) -> Option<()> {
    require(attribute.ends_at(attribute::LAST))?;
    words.push(attribute.bytes(attribute::IDENTIFIER)?.to_vec());
    put_value(words, "AS", attribute.bytes(attribute::ALIAS)?);
    let index = attribute.message(attribute::INDEX)?;
    if let Some(vector) = index.message(index::VECTOR) {
        put(words, &vector_words(&vector)?);
    } else if let Some(tag) = index.message(index::TAG) {
        require(tag.ends_at(tag::LAST))?;
        put_value(words, "TAG SEPARATOR", tag.bytes(tag::SEPARATOR)?);
        put_flag(words, "CASESENSITIVE", tag.integer(tag::IS_CASE_SENSITIVE));
    } else if let Some(text) = index.message(index::TEXT) {
        require(text.ends_at(text::LAST))?;
        put(words, "TEXT");
        put_flag(words, "NOSTEM", text.integer(text::NO_STEM));
        put_flag(words, "WITHSUFFIXTRIE", text.integer(text::HAS_SUFFIX_TRIE));
    } else {
        require(index.message(index::NUMERIC)?.ends_at(0))?;
        put(words, "NUMERIC");
    }
    Some(())
}

fn vector_words(vector: &Message<'_>) -> Option<String> {
    require(vector.ends_at(vector::LAST))?;
    let element = named(vector.integer(vector::ELEMENT), &["FLOAT32"])?;
    let metric = named(vector.integer(vector::METRIC), &["L2", "IP", "COSINE"])?;
    let dimension = vector.integer(vector::DIMENSION);
    let mut parameters = format!("TYPE {element} DIM {dimension} DISTANCE_METRIC {metric}");
    let algorithm = match vector.message(vector::HNSW) {
        Some(graph) => {
            for (number, name) in (1..).zip(GRAPH_PARAMETERS).filter(|(at, _)| graph.integer(*at) > 0) {
                parameters.push_str(&format!(" {name} {}", graph.integer(number)));
            }
            "HNSW"
        }
        None => vector.bytes(vector::FLAT).map(|_| "FLAT")?,
    };
    Some(format!("VECTOR {algorithm} {} {parameters}", parameters.split(' ').count()))
}

/// The codes of an enumeration begin at 1.
fn named(code: u64, names: &[&'static str]) -> Option<&'static str> {
    names.get(usize::try_from(code.checked_sub(1)?).ok()?).copied()
}

fn put(words: &mut Words, text: &str) {
    words.extend(text.split(' ').map(Vec::from));
}

fn put_flag(words: &mut Words, keyword: &str, flag: u64) {
    if flag != 0 {
        put(words, keyword);
    }
}

fn put_value(words: &mut Words, keywords: &str, value: &[u8]) {
    put(words, keywords);
    words.push(value.to_vec());
}

fn put_list(words: &mut Words, keyword: &str, values: &[&[u8]]) {
    put(words, &format!("{keyword} {}", values.len()));
    words.extend(values.iter().map(|value| value.to_vec()));
}

#[cfg(test)]
mod tests {
    use super::{Field, read_indexes};

    /// A string or message of less than 16,384 bytes.
    fn nested(number: u8, parts: &[&[u8]]) -> Vec<u8> {
        let bytes = parts.concat();
        [vec![number << 3 | 2, bytes.len() as u8 | 0x80, (bytes.len() >> 7) as u8], bytes].concat()
    }

    fn attribute(name: &str, kind: u8, options: &[u8]) -> Vec<u8> {
        let index = nested(3, &[&nested(kind, &[options])]);
        nested(6, &[&nested(1, &[name.as_bytes()]), &nested(2, &[b"$.", name.as_bytes()]), &index])
    }

    fn section(further: &[u8]) -> Vec<u8> {
        let graph = b"\x08\x03\x10\x01\x18\x03\x20\x01\x28\x09\x32\x07\x08\x10\x10\xc8\x01\x18\x0a";
        let attributes = [
            attribute("g", 1, graph),
            attribute("f", 1, b"\x08\x02\x18\x01\x20\x01\x3a\x00"),
            attribute("n", 2, b""),
            attribute("k", 3, b"\x0a\x01;\x10\x01"),
            attribute("t", 4, b"\x08\x01\x10\x01\x19\0\0\0\0\0\0\xf0\x3f"),
        ];
        let settings = b"\x0a\x04shop\x12\x02a:\x18\x02\x20\x01\x2d\0\0\0\x3f\x40\x03\x4a\x01.\x5a\x03the";
        [b"\x08\x01".to_vec(), nested(3, &[settings, &attributes.concat(), further])].concat()
    }

    /// The database and the command of each index, or only its name.
    fn lines(count: u64, sections: &[&[u8]]) -> Vec<String> {
        let texts = sections.iter().map(|bytes| Field::Text(bytes.to_vec()));
        let fields = Vec::from_iter([1 << 16, count].map(Field::Unsigned).into_iter().chain(texts));
        let line = |index: super::ForeignDefinition| {
            let words = index.commands.map_or(index.name, |commands| commands.concat().join(&b' '));
            format!("{} {}", index.database, String::from_utf8_lossy(&words))
        };
        read_indexes(1, &fields).into_iter().map(line).collect()
    }

    #[test]
    fn a_section_becomes_a_command() {
        assert_eq!(
            lines(2, &[b"\x08\x02\x22\x00", &section(b"")]),
            ["3 FT.CREATE shop ON JSON PREFIX 1 a: SCORE 0.5 STOPWORDS 1 the SCHEMA \
              $.g AS g VECTOR HNSW 12 \
              TYPE FLOAT32 DIM 3 DISTANCE_METRIC COSINE M 16 EF_CONSTRUCTION 200 EF_RUNTIME 10 \
              $.f AS f VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 $.n AS n NUMERIC \
              $.k AS k TAG SEPARATOR ; CASESENSITIVE $.t AS t TEXT NOSTEM WITHSUFFIXTRIE"]
        );
    }

    #[test]
    fn no_index_is_lost_silently() {
        for unknown in [b"\x78\x01".to_vec(), b"\x20\x02".to_vec(), attribute("x", 5, b"")] {
            assert_eq!(lines(1, &[&section(&unknown)]), ["3 shop"]);
        }
        assert_eq!(lines(1, &[b"an index"]), ["0 "]);
        let whole = section(b"");
        assert_eq!(lines(2, &[&whole])[1], "0 ");
        for at in 0..whole.len() {
            assert_eq!(lines(1, &[&whole[..at]]), ["0 "]);
            let mut damaged = whole.clone();
            damaged[at] = 0xff;
            assert!(!lines(1, &[&damaged]).is_empty());
        }
    }
}
