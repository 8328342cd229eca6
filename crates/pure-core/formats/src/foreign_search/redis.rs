//! The search indexes and dictionaries in a snapshot of Redis.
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

use super::{Field, ForeignDefinition, number};

/// Each attribute has at least a type, options and a position for sorting.
const ATTRIBUTE_NUMBERS_MIN: usize = 3;

/// Reads the record of the indexes. Redis has them only in database 0.
///
/// If the data announces more indexes than the reader finds, the last entry has an empty name and no
/// commands.
pub(super) fn read_indexes(version: u16, fields: &[Field]) -> Vec<ForeignDefinition> {
    let mut indexes = Vec::new();
    let mut rest = &fields[leading_numbers(fields)..];
    let header_numbers = rest.get(1..).map_or(0, leading_numbers);
    while let [Field::Text(name), following @ ..] = rest {
        let name = without_nul(name);
        let (own, others) =
            following.split_at(next_index(following, header_numbers).unwrap_or(following.len()));
        let commands = definition::commands(version, name, own);
        indexes.push(ForeignDefinition { database: 0, name: name.to_vec(), commands });
        rest = others;
    }
    if fields.first().is_some_and(|first| number(first).is_none_or(|count| count > indexes.len() as u64)) {
        indexes.push(ForeignDefinition::UNREADABLE);
    }
    indexes
}

/// Reads the record of the dictionaries. Redis also writes it if it has none.
///
/// ```text
/// count  (name  count  (word  score)…)…
/// ```
pub(super) fn read_dictionaries(mut fields: &[Field]) -> Vec<ForeignDefinition> {
    let mut dictionaries = Vec::new();
    for _ in 0..fields.split_off_first().map_or(0, |count| number(count).unwrap_or(u64::MAX)) {
        let Some(words) = take_dictionary(&mut fields) else {
            dictionaries.push(ForeignDefinition::UNREADABLE);
            break;
        };
        if let [_, name, _, ..] = &words[..] {
            dictionaries.push(ForeignDefinition {
                database: 0,
                name: name.clone(),
                commands: Some(vec![words]),
            });
        }
    }
    dictionaries
}

/// Returns the words of FT.DICTADD.
fn take_dictionary(fields: &mut &[Field]) -> Option<Vec<Vec<u8>>> {
    let [Field::Text(name), count] = fields.split_off(..2)? else { return None };
    let mut words = vec![b"FT.DICTADD".to_vec(), without_nul(name).to_vec()];
    for _ in 0..number(count)? {
        let [Field::Text(word), Field::Double(_)] = fields.split_off(..2)? else { return None };
        words.push(without_nul(word).to_vec());
    }
    Some(words)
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

fn without_nul(text: &[u8]) -> &[u8] {
    text.strip_suffix(&[0]).unwrap_or(text)
}
