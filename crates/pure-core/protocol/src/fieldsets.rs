//! The fieldsets of HIMPORT, which are named lists of fields that belong to one connection.
//!
//! ```text
//!  HIMPORT SET key NAME values ── Fieldsets::expand ──▶ HIMPORT SET key FIELDS values ──▶ handler
//! ```
//!
//! The node of the connection replaces the name with one word that contains the fields. The request then
//! needs no state, so that it can run on any node, and in a transaction across shards.

use crate::{ErrorReply, Outcome, OwnedRequest, Request};
use std::collections::{BTreeMap, BTreeSet};

/// The most memory of the fieldsets of one connection.
pub const FIELDSETS_MAX_BYTES: usize = 16 << 20;

/// The beginning of a word with fields. Each field follows with its length, in four bytes.
const MARK: &[u8] = b"\0fields\0";
/// The memory of a fieldset in addition to its name and its word.
const OVERHEAD_BYTES: usize = 64;
/// The index of the fieldset among the words of HIMPORT SET.
const NAME_INDEX: usize = 3;

const DUPLICATE: ErrorReply = ErrorReply::new("ERR duplicate field name in fieldset");
const RESERVED_NAME: ErrorReply =
    ErrorReply::new("ERR This name of a fieldset is reserved. Choose another one");
const TOO_LARGE: ErrorReply = ErrorReply::new(
    "ERR The fieldsets of a connection can have 16 MiB in all. Delete some with HIMPORT DISCARD",
);

#[derive(Debug, Default)]
pub struct Fieldsets {
    words: BTreeMap<Vec<u8>, Vec<u8>>,
    size_bytes: usize,
}

impl Fieldsets {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.words.is_empty()
    }

    #[inline]
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Adds or replaces a fieldset.
    ///
    /// # Errors
    /// A field occurs twice, or the fieldsets would exceed [`FIELDSETS_MAX_BYTES`]. Nothing has changed then.
    pub fn prepare<'q>(&mut self, name: &[u8], fields: impl Iterator<Item = &'q [u8]>) -> Outcome {
        if name.starts_with(MARK) {
            return Err(RESERVED_NAME);
        }
        let kept_bytes = self.size_bytes - self.words.get(name).map_or(0, |word| size_of(name, word));
        let mut word = MARK.to_vec();
        let mut known = BTreeSet::new();
        for field in fields {
            let length = (field.len() as u32).to_le_bytes();
            if kept_bytes + size_of(name, &word) + length.len() + field.len() > FIELDSETS_MAX_BYTES {
                return Err(TOO_LARGE);
            }
            if !known.insert(field) {
                return Err(DUPLICATE);
            }
            word.extend_from_slice(&length);
            word.extend_from_slice(field);
        }
        word.shrink_to_fit();
        self.size_bytes = kept_bytes + size_of(name, &word);
        self.words.insert(name.to_vec(), word);
        Ok(())
    }

    /// Returns whether the fieldset has existed.
    pub fn discard(&mut self, name: &[u8]) -> bool {
        self.words.remove(name).inspect(|word| self.size_bytes -= size_of(name, word)).is_some()
    }

    /// Returns the number of the fieldsets.
    pub fn discard_all(&mut self) -> usize {
        std::mem::take(self).words.len()
    }

    /// Returns HIMPORT SET with the fields instead of their name. `None` if the name is unknown.
    pub fn expand(&self, request: &Request<'_>) -> Option<OwnedRequest> {
        let fields = self.words.get(request.argument(NAME_INDEX))?.as_slice();
        let words = request.iter().enumerate();
        Some(OwnedRequest::new(words.map(|(index, word)| if index == NAME_INDEX { fields } else { word })))
    }
}

/// The fields in a word of [`Fieldsets::expand`]. `None` for any other word.
pub fn fields_in(word: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = word.strip_prefix(MARK).filter(|rest| rest.len() <= FIELDSETS_MAX_BYTES)?;
    let mut fields = Vec::new();
    while let Some((length, after)) = rest.split_first_chunk() {
        rest = after;
        fields.push(rest.split_off(..u32::from_le_bytes(*length) as usize)?);
    }
    rest.is_empty().then_some(fields)
}

fn size_of(name: &[u8], word: &[u8]) -> usize {
    OVERHEAD_BYTES + name.len() + word.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_word_has_fields() {
        let mut fieldsets = Fieldsets::default();
        let fields: [&[u8]; 3] = [b"b", b"", b"long"];
        assert!(fieldsets.prepare(b"f", fields.into_iter()).is_ok());
        let request = OwnedRequest::new(["HIMPORT", "SET", "k", "f", "1", "2", "3"]);
        let expanded = fieldsets.expand(&request.as_request()).unwrap();
        let word = expanded.as_request().argument(NAME_INDEX);
        assert_eq!(fields_in(word), Some(fields.to_vec()));
        (1..8).for_each(|cut| assert_eq!(fields_in(&word[..word.len() - cut]), None));
        assert!(fieldsets.prepare(word, fields.into_iter()).is_err());
    }

    #[test]
    fn the_limit_counts_all_fieldsets_once() {
        let mut fieldsets = Fieldsets::default();
        let half = vec![0; FIELDSETS_MAX_BYTES / 2];
        let mut prepare = |name: &[u8]| fieldsets.prepare(name, std::iter::once(&half[..])).is_ok();
        assert_eq!([prepare(b"a"), prepare(b"a"), prepare(b"b")], [true, true, false]);
        assert!(fieldsets.discard(b"a"));
        assert_eq!(fieldsets.size_bytes(), 0);
    }
}
