//! The form of a dictionary in snapshots.
//!
//! ```text
//! count  (text  score  payload)…        both strings end with NUL, and the order does not matter
//! ```

use super::TEXT_BYTES_MAX;
use super::dictionary::{Dictionary, Suggestion};
use shoal_store::digest::Digest;
use shoal_store::module::{FieldReader, FieldWriter, Module, ModuleType, ModuleValue};
use shoal_store::mover::{Mover, Next};
use shoal_store::snapshot::BadValue;

/// The type of the keys that FT.SUGADD creates.
pub static TYPE: ModuleType =
    ModuleType { name: "trietype0", version: 1, readable_versions: &[1, COUNTS_SINCE], load };

/// This version can have a count of documents in each entry, by the description of RediSearch's pull
/// request 8142.
const COUNTS_SINCE: u16 = 2;

const BAD_SUGGESTION: BadValue = BadValue::Malformed("a suggestion has an invalid text, score or payload");

fn load(version: u16, fields: &mut FieldReader<'_>) -> Result<Module, BadValue> {
    let mut dictionary = Dictionary::default();
    for _ in 0..fields.count()? {
        let text = fields.text()?.strip_suffix(&[0]).ok_or(BAD_SUGGESTION)?;
        let score = fields.double()?;
        // Redis can write any byte behind a payload.
        let payload = fields.text()?.split_last().ok_or(BAD_SUGGESTION)?.1;
        if version >= COUNTS_SINCE {
            // A failed read leaves the next field in its place.
            let _ = fields.unsigned();
        }
        if text.len() > TEXT_BYTES_MAX || score.is_nan() {
            return Err(BAD_SUGGESTION);
        }
        dictionary.add(Suggestion::new(text, score, payload), false);
    }
    Ok(Module::new(dictionary))
}

impl ModuleValue for Dictionary {
    fn module_type(&self) -> &'static ModuleType {
        &TYPE
    }

    fn size_bytes(&self, samples: usize) -> usize {
        self.heap_bytes(samples)
    }

    fn free_effort(&self) -> usize {
        self.count()
    }

    fn mix_into(&self, digest: &mut Digest) {
        for suggestion in self.iter() {
            digest.mix(suggestion.text());
            digest.mix(&suggestion.score().to_le_bytes());
            digest.mix(suggestion.payload());
        }
    }

    fn move_blocks(&mut self, _part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        self.move_page(at, mover)
    }

    fn save(&self, _key: &[u8], fields: &mut FieldWriter<'_>) {
        fields.unsigned(self.count() as u64);
        for suggestion in self.iter() {
            write_with_nul(suggestion.text(), fields);
            fields.double(f64::from(suggestion.score()));
            write_with_nul(suggestion.payload(), fields);
        }
    }
}

fn write_with_nul(text: &[u8], fields: &mut FieldWriter<'_>) {
    fields.text_in_pieces(text.len() + 1, |write| [text, &[0]].into_iter().for_each(write));
}
