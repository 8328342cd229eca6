//! The definitions of search indexes in a snapshot of Redis.
//!
//! ```text
//! count  (name  flags  attributes  HASH or JSON  settings  stop words  synonyms  lifetime  aliases)…
//! ```
//!
//! The layout comes from real files; `docs/development/rdb.md` describes it. The reader first divides the
//! fields into indexes by their shape, which needs no version. An index gets commands only if all its fields
//! and flags are known.

mod definition;
#[cfg(test)]
mod tests;

use crate::rdb::ModuleField;

/// The module type whose AUX data has the definitions.
pub const INDEXES_TYPE: &str = "ft_index0";
/// The module type whose AUX data has the dictionaries of FT.DICTADD.
pub const DICTIONARIES_TYPE: &str = "scdtype00";

/// Each attribute has at least a type, options and a position for sorting.
const ATTRIBUTE_NUMBERS_MIN: usize = 3;

/// An element of the result of [`crate::rdb::aux_fields`].
pub type Field = ModuleField<Vec<u8>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredIndex {
    pub name: Vec<u8>,
    /// FT.CREATE, then each FT.SYNUPDATE and FT.ALIASADD. `None` if a part of the definition is unknown.
    pub commands: Option<Vec<Vec<Vec<u8>>>>,
}

/// Reads the indexes in the AUX data of [`INDEXES_TYPE`]. The fields are not trusted.
///
/// If the data announces more indexes than the reader finds, the last entry has an empty name and no
/// commands.
pub fn read(version: u16, fields: &[Field]) -> Vec<StoredIndex> {
    let mut indexes = Vec::new();
    let mut rest = &fields[leading_numbers(fields)..];
    let header_numbers = rest.get(1..).map_or(0, leading_numbers);
    while let [Field::Text(name), following @ ..] = rest {
        let name = without_nul(name);
        let (own, others) =
            following.split_at(next_index(following, header_numbers).unwrap_or(following.len()));
        indexes.push(StoredIndex { name: name.to_vec(), commands: definition::commands(version, name, own) });
        rest = others;
    }
    if fields.first().is_some_and(|first| number(first).is_none_or(|count| count > indexes.len() as u64)) {
        indexes.push(StoredIndex { name: Vec::new(), commands: None });
    }
    indexes
}

/// Whether the AUX data of [`DICTIONARIES_TYPE`] has more than a count of 0.
pub fn has_dictionaries(fields: &[Field]) -> bool {
    fields.iter().any(|field| number(field) != Some(0))
}

/// Finds the name of the next index. It follows the key type and the default score of the current one.
fn next_index(fields: &[Field], header_numbers: usize) -> Option<usize> {
    let is_key_type =
        |field: &Field| matches!(field, Field::Text(text) if matches!(without_nul(text), b"HASH" | b"JSON"));
    let key_type = fields.iter().position(is_key_type)?;
    let score = (key_type..fields.len()).find(|at| matches!(fields[*at], Field::Double(_)))?;
    (score..fields.len()).find(|at| begins_index(&fields[*at..], header_numbers))
}

/// Whether the fields begin with a name, a header and an attribute.
fn begins_index(fields: &[Field], header_numbers: usize) -> bool {
    let [Field::Text(_), header @ ..] = fields else { return false };
    // A negative number is the lifetime behind the last stop word or synonym.
    let has_flags = header.first().and_then(number).is_some_and(|flags| flags.cast_signed() >= 0);
    if !has_flags || leading_numbers(header) != header_numbers {
        return false;
    }
    match &header[header_numbers..] {
        [Field::Text(_), Field::Unsigned(1), Field::Text(_), rest @ ..] | [Field::Text(_), rest @ ..] => {
            leading_numbers(rest) >= ATTRIBUTE_NUMBERS_MIN
        }
        _ => false,
    }
}

fn leading_numbers(fields: &[Field]) -> usize {
    fields.iter().map_while(number).count()
}

fn number(field: &Field) -> Option<u64> {
    match field {
        Field::Unsigned(number) => Some(*number),
        Field::Signed(number) => Some(number.cast_unsigned()),
        _ => None,
    }
}

fn without_nul(text: &[u8]) -> &[u8] {
    text.strip_suffix(&[0]).unwrap_or(text)
}
