//! The records that define search indexes, aliases, synonyms and dictionaries.
//! Snapshots, replicas and other shards get the same form. See `docs/development/search.md`.

use shoal_protocol::scanner::{bulk, elements};
use shoal_protocol::value::encode_request;
use std::str::FromStr;

/// The auxiliary field of a snapshot for [`Stored::Record`]. Other servers ignore it.
pub const RECORD_AUX: &str = "shoal-search";
/// The auxiliary field for [`Stored::Graph`].
pub const GRAPH_AUX: &str = "shoal-graph";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The words are those of FT.CREATE after the name.
    Index,
    /// The only word is the name of the index.
    Alias,
    /// The owner is an index, and the part a term.
    /// The words are pairs of a group and the time from which it applies.
    Synonym,
    /// The owner is a dictionary, and the part one of its words.
    Word,
}

const KINDS: [(Kind, &[u8]); 4] =
    [(Kind::Index, b"index"), (Kind::Alias, b"alias"), (Kind::Synonym, b"synonym"), (Kind::Word, b"word")];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub kind: Kind,
    pub owner: Vec<u8>,
    pub part: Vec<u8>,
}

/// Of two records with one name, the greater one counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub name: Name,
    /// The time of the change in microseconds, or more if an earlier change has a later time.
    pub version: u64,
    /// `None` for a deletion.
    pub words: Option<Vec<Vec<u8>>>,
}

/// The content of one auxiliary field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stored {
    Record(Record),
    /// Some links of a vector field.
    Graph {
        index: Vec<u8>,
        piece: Vec<u8>,
    },
}

impl Name {
    pub fn new(kind: Kind, owner: &[u8], part: &[u8]) -> Self {
        Self { kind, owner: owner.to_vec(), part: part.to_vec() }
    }
}

impl Record {
    pub fn encode(&self) -> Vec<u8> {
        let Name { kind, owner, part } = &self.name;
        let version = self.version.to_string();
        let state: &[u8] = if self.words.is_some() { b"set" } else { b"deleted" };
        let head = [KINDS[*kind as usize].1, owner, part, version.as_bytes(), state];
        join(head.into_iter().chain(self.words.iter().flatten().map(Vec::as_slice)))
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let [kind, owner, part, version, state, ref words @ ..] = split(bytes)?[..] else { return None };
        let words = match state {
            b"set" => Some(words.iter().map(|word| word.to_vec()).collect()),
            b"deleted" => None,
            _ => return None,
        };
        let (kind, _) = KINDS.into_iter().find(|(_, name)| *name == kind)?;
        let version = number(version)?;
        Some(Self { name: Name::new(kind, owner, part), version, words })
    }
}

impl Stored {
    /// Returns the name and the value of the auxiliary field.
    pub fn to_aux(&self, database: usize) -> (&'static str, Vec<u8>) {
        let database = database.to_string();
        match self {
            Self::Record(record) => (RECORD_AUX, join([database.as_bytes(), &record.encode()])),
            Self::Graph { index, piece } => (GRAPH_AUX, join([database.as_bytes(), index, piece])),
        }
    }

    /// Returns the database too. `None` for other fields.
    pub fn from_aux(name: &[u8], value: &[u8]) -> Option<(usize, Self)> {
        match (std::str::from_utf8(name).ok()?, &split(value)?[..]) {
            (RECORD_AUX, [database, record]) => {
                Some((number(database)?, Self::Record(Record::decode(record)?)))
            }
            (GRAPH_AUX, [database, index, piece]) => {
                Some((number(database)?, Self::Graph { index: index.to_vec(), piece: piece.to_vec() }))
            }
            _ => None,
        }
    }
}

fn join<'a>(words: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_request(&Vec::from_iter(words), &mut bytes);
    bytes
}

fn split(bytes: &[u8]) -> Option<Vec<&[u8]>> {
    elements(bytes)?.into_iter().map(bulk).collect()
}

fn number<T: FromStr>(digits: &[u8]) -> Option<T> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_fields_return_and_cut_ones_are_refused() {
        let record =
            |kind, words| Stored::Record(Record { name: Name::new(kind, b"a\r\n", b""), version: 7, words });
        let graph = Stored::Graph { index: b"a".to_vec(), piece: vec![0, 255] };
        let records = KINDS
            .into_iter()
            .flat_map(|(kind, _)| [None, Some(vec![]), Some(vec![vec![1]])].map(|words| record(kind, words)));
        for stored in records.chain([graph]) {
            let (name, value) = stored.to_aux(3);
            assert_eq!(Stored::from_aux(name.as_bytes(), &value), Some((3, stored)));
            assert!((0..value.len()).all(|end| Stored::from_aux(name.as_bytes(), &value[..end]).is_none()));
        }
    }
}
