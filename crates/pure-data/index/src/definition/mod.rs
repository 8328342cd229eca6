//! The arguments of FT.CREATE, as types.

mod parse;
mod vectors;
mod words;

pub(crate) use vectors::EFFORT_MAX;

use crate::storage::FieldMask;
use shoal_json::Path;
use shoal_protocol::ErrorReply;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Definition {
    pub source: Source,
    /// At least one. The empty prefix covers all keys.
    pub prefixes: Vec<Vec<u8>>,
    /// An expression that a document must pass.
    pub filter: Option<String>,
    /// In lower case. `None` means English.
    pub language: Option<String>,
    pub language_field: Option<String>,
    pub score: f64,
    pub score_field: Option<String>,
    pub payload_field: Option<String>,
    /// `None` means the English stop words.
    pub stop_words: Option<Vec<String>>,
    /// The index and its documents are deleted after this time without use.
    pub temporary_s: Option<u64>,
    pub skips_initial_scan: bool,
    /// The last FT.ALTER had SKIPINITIALSCAN.
    pub skips_later_scan: bool,
    /// `FT.DROPINDEX … DD` is refused. A copy of an index gets this instead of SKIPINITIALSCAN.
    pub keeps_documents: bool,
    pub indexes_all: bool,
    pub max_text_fields: bool,
    pub no_offsets: bool,
    pub no_highlights: bool,
    pub no_fields: bool,
    pub no_frequencies: bool,
    pub fields: Vec<Field>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source {
    #[default]
    Hash,
    Json,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// The field of a hash, or a JSON path.
    pub identifier: String,
    /// The name in queries.
    pub name: String,
    pub kind: Kind,
    pub is_sortable: bool,
    pub is_unnormalised: bool,
    pub no_index: bool,
    pub indexes_empty: bool,
    pub indexes_missing: bool,
    pub has_suffix_trie: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    Text { weight: f64, no_stem: bool, phonetic: Option<String> },
    Tag { separator: Option<u8>, is_case_sensitive: bool },
    Numeric,
    Geo,
    Shape { is_flat: bool },
    Vector(Vectors),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Vectors {
    /// The words of FT.CREATE, in upper case.
    pub algorithm: &'static str,
    pub element: &'static str,
    pub metric: &'static str,
    pub dimension: usize,
    pub links: usize,
    pub ef_construction: usize,
    pub ef_runtime: usize,
    pub epsilon: f64,
    /// The other attributes as given, with their names in upper case.
    pub others: Vec<(String, String)>,
}

impl Definition {
    /// The position of a field, by its name in queries.
    pub fn field_named(&self, name: &[u8]) -> Option<usize> {
        self.fields.iter().position(|field| field.name.as_bytes() == name)
    }

    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// The bit of a TEXT field, or 0.
    pub(crate) fn mask_of(&self, field: usize) -> FieldMask {
        self.text_fields().position(|(at, _)| at == field).map_or(0, |bit| 1 << bit)
    }

    pub(crate) fn text_fields(&self) -> impl Iterator<Item = (usize, &Field)> {
        self.fields.iter().enumerate().filter(|(_, field)| matches!(field.kind, Kind::Text { .. }))
    }
}

impl Kind {
    /// The word of FT.CREATE.
    pub fn keyword(&self) -> &'static str {
        match self {
            Self::Text { .. } => "TEXT",
            Self::Tag { .. } => "TAG",
            Self::Numeric => "NUMERIC",
            Self::Geo => "GEO",
            Self::Shape { .. } => "GEOSHAPE",
            Self::Vector(_) => "VECTOR",
        }
    }
}

/// Parses the path of a field. As in Redis, `$name` means `$.name`.
///
/// # Errors
/// The path is invalid.
pub fn json_path(identifier: &[u8]) -> Result<Path, ErrorReply> {
    match identifier {
        [b'$', name @ ..] if name.first().is_some_and(|first| !b".[".contains(first)) => {
            Path::parse(&[b"$.", name].concat())
        }
        _ => Path::parse(identifier),
    }
}
