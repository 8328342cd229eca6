//! A reader for one value in a complete byte slice, such as the payload of RESTORE.

use super::cursor::Cursor;
use super::element::{ElementReader, Opening, RdbElement, skip_to_packed};
use super::template::{self, Templates};
use super::{RdbProblem, RdbString, RdbValue, StringLocation, ValueLayout};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ValueEvent<'a> {
    Value(RdbValue<'a>),
    /// The start of a value whose parts follow. Do not trust the count before the parts arrive.
    Open {
        layout: ValueLayout,
        /// The number of members, fields or nodes according to the file.
        count: u64,
    },
    Element(RdbElement<'a>),
    /// The end of the parts.
    Close,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Start,
    Elements(ElementReader),
    /// The fields of a hash with a template.
    Fields,
    Done,
}

#[derive(Debug)]
pub struct ValueReader<'a> {
    bytes: &'a [u8],
    version: u16,
    at: usize,
    state: State,
    templates: Templates,
    scratch: [Vec<u8>; 2],
}

impl<'a> ValueReader<'a> {
    /// Creates a reader for a type byte and the value after it, in the format of this version.
    pub fn new(bytes: &'a [u8], version: u16) -> Self {
        Self {
            bytes,
            version,
            at: 0,
            state: State::Start,
            templates: Templates::default(),
            scratch: [Vec::new(), Vec::new()],
        }
    }

    /// Returns the next event, or `None` after the last one.
    ///
    /// # Errors
    /// The bytes are wrong, or end too early.
    #[allow(clippy::should_implement_trait, reason = "reading can fail, so this is not an iterator")]
    #[inline]
    pub fn next(&mut self) -> Result<Option<ValueEvent<'_>>, RdbProblem> {
        let mut cursor = Cursor::new(self.bytes, self.at);
        let mut state = self.state;
        // A call after an error returns `None`.
        self.state = State::Done;
        match state {
            State::Done => Ok(None),
            State::Start => {
                let byte = cursor.byte().map_err(|stop| stop.into_problem())?;
                if template::is_type(byte, self.version) {
                    let count = self
                        .templates
                        .open(byte, &mut cursor, &mut self.scratch)
                        .map_err(|stop| stop.into_problem())?;
                    self.at = cursor.position();
                    self.state = State::Fields;
                    return Ok(Some(ValueEvent::Open { layout: ValueLayout::Hash, count }));
                }
                let layout = ValueLayout::of(byte, self.version)?;
                if layout == ValueLayout::String || layout.is_packed() {
                    return self.value(layout, cursor).map(|value| Some(ValueEvent::Value(value)));
                }
                let opening = Opening::read(layout, &mut cursor).map_err(|stop| stop.into_problem())?;
                self.at = cursor.position();
                self.state = State::Elements(ElementReader::new(layout, opening));
                Ok(Some(ValueEvent::Open { layout, count: opening.count }))
            }
            State::Elements(_) | State::Fields => {
                let element = match &mut state {
                    State::Elements(reader) => reader.next(&mut cursor, &mut self.scratch),
                    _ => self.templates.next_field(&mut cursor, &mut self.scratch),
                };
                let element = element.map_err(|stop| stop.into_problem())?;
                self.at = cursor.position();
                let Some(element) = element else { return Ok(Some(ValueEvent::Close)) };
                self.state = state;
                let bytes = self.bytes;
                let scratch = &self.scratch;
                Ok(Some(ValueEvent::Element(element.map(|place| place.bytes(bytes, scratch)))))
            }
        }
    }

    /// Passes the remaining parts to `visit`, after [`ValueEvent::Open`].
    /// This is faster than a loop over [`ValueReader::next`].
    ///
    /// # Errors
    /// Those of [`ValueReader::next`] and of `visit`.
    #[inline]
    pub fn visit_elements<E: From<RdbProblem>>(
        mut self,
        mut visit: impl FnMut(&RdbElement<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        if let State::Elements(reader) = &mut self.state {
            let mut cursor = Cursor::new(self.bytes, self.at);
            reader.visit_members(&mut cursor, &mut self.scratch, &mut visit)?;
            self.at = cursor.position();
        }
        while let Some(ValueEvent::Element(element)) = self.next()? {
            visit(&element)?;
        }
        Ok(())
    }

    fn value(&mut self, layout: ValueLayout, mut cursor: Cursor<'_>) -> Result<RdbValue<'_>, RdbProblem> {
        skip_to_packed(layout, &mut cursor).map_err(|stop| stop.into_problem())?;
        let place = if layout == ValueLayout::String {
            StringLocation::of_string(&mut cursor, &mut self.scratch, 0)
        } else {
            StringLocation::of_text(&mut cursor, &mut self.scratch, 0)
        };
        let place = place.map_err(|stop| stop.into_problem())?;
        self.at = cursor.position();
        Ok(value_of(layout, place, place.bytes(self.bytes, &self.scratch)))
    }
}

/// Converts a string of the file to a value.
pub(crate) fn value_of(layout: ValueLayout, place: StringLocation, bytes: &[u8]) -> RdbValue<'_> {
    match (layout, place) {
        (ValueLayout::String, StringLocation::Integer(integer)) => {
            RdbValue::String(RdbString::Integer(integer))
        }
        (ValueLayout::String, _) => RdbValue::String(RdbString::Bytes(bytes)),
        _ => RdbValue::Packed { layout, bytes },
    }
}

#[cfg(test)]
mod tests {
    use super::super::string::write_string;
    use super::*;
    use crate::lzf::Compressor;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_visit_gets_the_same_parts_as_single_steps(
            layout in prop::sample::select(vec![ValueLayout::Set, ValueLayout::Hash, ValueLayout::SortedSet]),
            count in 0u8..6,
            texts in prop::collection::vec("[0-9]{1,11}|a{0,40}|[a-z]{7}", 0..12),
            missing_bytes in 0usize..3,
        ) {
            let mut bytes = vec![layout.byte(), count];
            for text in texts {
                write_string(RdbString::Bytes(text.as_bytes()), Some(&mut Compressor::new()), &mut bytes);
                if layout == ValueLayout::SortedSet {
                    bytes.extend((text.len() as f64).to_le_bytes());
                }
            }
            bytes.truncate((bytes.len() - missing_bytes).max(2));
            let [mut plain, mut fast] = [(); 2].map(|()| ValueReader::new(&bytes, 11));
            prop_assert_eq!(plain.next(), fast.next());
            let result = fast.visit_elements(|element| {
                assert_eq!(plain.next(), Ok(Some(ValueEvent::Element(*element))));
                Ok(())
            });
            prop_assert_eq!(result.map(|()| Some(ValueEvent::Close)), plain.next());
        }
    }
}
