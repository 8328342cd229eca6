//! The documents, their keys and their two indexes.

use crate::whole_nodes::keys::Key;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;

/// The number of values of each attribute.
pub(super) const BASE: u64 = 4;
const ATTRIBUTES: u32 = 6;

/// The type of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Hash,
    Json,
}

/// Each digit of the number is one attribute. So the field `code` shows the whole document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Document(pub u64);

#[derive(Clone, Debug)]
pub(super) struct DocumentKey {
    pub name: String,
    pub slot: u16,
    pub source: Source,
}

impl Source {
    pub const ALL: [Self; 2] = [Self::Hash, Self::Json];

    /// The name of the index, and the prefix of its keys.
    pub fn name(self) -> &'static str {
        if self == Self::Hash { "hash" } else { "json" }
    }

    /// `EF_RUNTIME` exceeds the number of documents, so the graph must give exact answers too.
    pub fn creation(self) -> &'static str {
        match self {
            Self::Hash => {
                "FT.CREATE hash ON HASH PREFIX 1 hash SCHEMA code NUMERIC colour TAG price NUMERIC title TEXT \
                 point VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 EF_RUNTIME 100"
            }
            Self::Json => {
                "FT.CREATE json ON JSON PREFIX 1 json SCHEMA $.code AS code NUMERIC $.colour AS colour TAG \
                 $.price AS price NUMERIC $.title AS title TEXT \
                 $.point AS point VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
            }
        }
    }
}

impl Document {
    pub fn draw(rng: &mut Rng) -> Self {
        Self(rng.below(BASE.pow(ATTRIBUTES)))
    }

    /// Draws one attribute again.
    pub fn changed(self, rng: &mut Rng) -> Self {
        let position = rng.below(ATTRIBUTES.into()) as u32;
        Self(self.0 - self.digit(position) * BASE.pow(position) + rng.below(BASE) * BASE.pow(position))
    }

    pub fn colour(self) -> u64 {
        self.digit(0)
    }

    pub fn price(self) -> u64 {
        self.digit(1)
    }

    pub fn title(self) -> [u64; 2] {
        [self.digit(2), self.digit(3)]
    }

    /// A number that has the order of the distances between vectors.
    pub fn distance(self, other: Self) -> u64 {
        self.point().into_iter().zip(other.point()).map(|(own, other)| own.abs_diff(other).pow(2)).sum()
    }

    /// All bytes of these floats are ASCII.
    pub fn blob(self) -> String {
        self.vector().into_iter().flat_map(f32::to_le_bytes).map(char::from).collect()
    }

    fn vector(self) -> [f32; 2] {
        self.point().map(|digit| 2.0 + digit as f32 / 4.0)
    }

    fn point(self) -> [u64; 2] {
        [self.digit(4), self.digit(5)]
    }

    fn digit(self, position: u32) -> u64 {
        self.0 / BASE.pow(position) % BASE
    }
}

impl DocumentKey {
    /// Returns some keys for each slot that can move.
    pub fn all(shards: usize) -> Vec<Self> {
        let of_slot = |Key { slot, tag, .. }| {
            [(Source::Hash, 0), (Source::Hash, 1), (Source::Json, 0)].map(|(source, number)| Self {
                name: format!("{}{{{tag}}}{number}", source.name()),
                slot,
                source,
            })
        };
        Key::all(shards).into_iter().step_by(2).flat_map(of_slot).collect()
    }

    /// The command that gives the key this state, from any other one.
    pub fn write(&self, state: Option<Document>) -> Vec<String> {
        let name = &self.name;
        let Some(document) = state else { return words(&format!("DEL {name}"), &[]) };
        let (code, colour, price) = (document.0, document.colour(), document.price());
        let title = document.title().map(|word| format!("word{word}")).join(" ");
        if self.source == Source::Hash {
            let line = format!("HSET {name} code {code} colour c{colour} price {price} title ? point ?");
            return words(&line, &[title, document.blob()]);
        }
        let point = document.vector();
        let json = format!(
            r#"{{"code":{code},"colour":"c{colour}","price":{price},"title":"{title}","point":{point:?}}}"#
        );
        words(&format!("JSON.SET {name} $ ?"), &[json])
    }

    /// The command that reads the code without an index.
    pub fn read(&self) -> String {
        let name = &self.name;
        if self.source == Source::Hash {
            format!("HGET {name} code")
        } else {
            format!("JSON.GET {name} .code")
        }
    }
}

/// Splits a line at its spaces, and replaces each `?` with the next value.
pub(super) fn words(line: &str, values: &[String]) -> Vec<String> {
    let mut values = values.iter().cloned();
    line.split(' ')
        .filter_map(|word| if word == "?" { values.next() } else { Some(word.to_owned()) })
        .collect()
}

pub(super) fn number_in(value: &Value) -> Option<u64> {
    value.as_text()?.parse().ok()
}
