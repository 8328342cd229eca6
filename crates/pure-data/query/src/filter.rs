//! The FILTER of FT.CREATE.

use crate::expression::{Expression, Names};
use crate::limits::Meter;
use crate::pipeline::{KEY_NAME, Slot};
use crate::stored::{Format, Part};
use crate::value::Value;
use shoal_index::definition::Definition;
use shoal_protocol::ErrorReply;
use shoal_store::Entry;
use shoal_store::table::Item;

/// The texts that a filter computes for one document.
const COMPUTED_MAX_BYTES: usize = 64 << 20;

/// The condition under which a document belongs to an index.
#[derive(Clone, Debug)]
pub struct Filter {
    expression: Expression,
    /// `None` means the key.
    parts: Vec<Option<Part>>,
}

/// The names in the order of their slots.
struct Collected(Vec<Vec<u8>>);

impl Filter {
    /// # Errors
    /// The filter of the definition is not a valid expression.
    pub fn of(definition: &Definition) -> Result<Option<Self>, ErrorReply> {
        let Some(text) = &definition.filter else { return Ok(None) };
        let mut names = Collected(Vec::new());
        let expression = Expression::parse(text.as_bytes(), &[], &mut names)?;
        let part =
            |name: &Vec<u8>| (name != KEY_NAME).then(|| Part::named(name, definition, Format::FirstMatch));
        Ok(Some(Self { expression, parts: names.0.iter().map(part).collect() }))
    }

    /// Whether the expression is true for the document. An error counts as false.
    pub fn passes(&self, entry: &Entry, now_ms: u64) -> bool {
        let mut meter = Meter::new(COMPUTED_MAX_BYTES);
        let read = |part: &Option<Part>| match part {
            Some(part) => part.read(entry, now_ms, &mut meter).unwrap_or_default(),
            None => Value::text(entry.key()),
        };
        let values: Vec<_> = self.parts.iter().map(read).collect();
        self.expression.evaluate(&values, &mut meter).is_ok_and(|value| value.is_true())
    }
}

impl Names for Collected {
    fn property(&mut self, name: &[u8]) -> Result<Slot, ErrorReply> {
        Ok(self.0.iter().position(|known| known == name).unwrap_or_else(|| {
            self.0.push(name.to_vec());
            self.0.len() - 1
        }))
    }

    fn matched_terms(&mut self) -> Result<Slot, ErrorReply> {
        Err("SEARCH_EXPR The filter of an index cannot use matched_terms".into())
    }
}
