//! Arrays in files: the cursor, then the elements with their indexes.

use crate::bad_value::{BadValue, WRONG_PART};
use crate::long_double::grisu;
use crate::types::array::{Cell, Content, INDEX_END};
use crate::types::{Array, Collection};
use crate::value_sink::ValueSink;
use shoal_formats::rdb::{ArrayValue, Element, RdbElement, ValueLayout};

const WRONG_INDEX: BadValue = BadValue::Malformed("an index of an array is too large");

pub(super) fn emit(array: &Array, sink: &mut impl ValueSink) {
    sink.open(ValueLayout::Array, array.len() as u64);
    sink.element(&Element::ArrayCursor(array.cursor()));
    for (index, cell) in array.iter() {
        let mut write = |value: ArrayValue<&[u8]>| sink.element(&Element::Indexed { index, value });
        match cell.content() {
            Content::Integer(integer) => write(ArrayValue::Integer(integer)),
            // Redis keeps the form of the file. As strings, its doubles would need more memory, and AROP
            // would round them differently.
            _ => cell.with_bytes(|bytes| {
                write(grisu::stored_double(bytes).map_or(ArrayValue::Text(bytes), ArrayValue::Double));
            }),
        }
    }
}

/// Adds a part. As in Redis, the indexes can have any order, and the last element of an index counts.
pub(super) fn add(array: &mut Array, element: &RdbElement<'_>) -> Result<(), BadValue> {
    match *element {
        Element::ArrayCursor(cursor) => array.set_cursor(cursor),
        Element::Indexed { index: INDEX_END, .. } => return Err(WRONG_INDEX),
        Element::Indexed { index, value } => {
            let cell = match value {
                ArrayValue::Integer(integer) => Cell::of_integer(integer),
                ArrayValue::Double(double) => Cell::new(&grisu::text(double)),
                ArrayValue::Text(bytes) => Cell::new(bytes),
            };
            array.set(index, cell);
        }
        _ => return Err(WRONG_PART),
    }
    Ok(())
}
