//! Reads the versions of the type `ReJSON-RL`.
//!
//! | version | fields |
//! |---|---|
//! | 0 | a tree, with a code before each value. Source: `dom.cc` of valkey-json |
//! | 2 | the text; a number; the strings of a search index that no version uses any more |
//! | 3 | the text |
//! | 4 | CBOR |

mod cbor;
mod rebuild;
#[cfg(test)]
mod tests;

pub(crate) use cbor::read as read_cbor;
pub(crate) use rebuild::rebuild;

use crate::document::Document;
use crate::number::Number;
use crate::text::Parser;
use crate::value::{Builder, Limits, Refusal, packed};
use shoal_store::module::{FieldReader, Module};
use shoal_store::snapshot::BadValue;

const INVALID: BadValue = BadValue::Malformed("a JSON document is invalid, or is nested too deeply");

/// The codes of version 0.
const NULL: u64 = 1;
const STRING: u64 = 2;
const DOUBLE: u64 = 4;
const INTEGER: u64 = 8;
const BOOLEAN: u64 = 16;
const OBJECT: u64 = 32;
const ARRAY: u64 = 64;
const FIELD: u64 = 128;

pub(crate) fn load(version: u16, stored: &mut FieldReader<'_>) -> Result<Module, BadValue> {
    let value = match version {
        0 => {
            let mut builder = Builder::new(Limits::STORED, 0);
            read_tree(stored, &mut builder)?;
            builder.finish().0
        }
        4 => read_cbor(stored.text()?)?,
        _ => Parser::new(stored.text()?, Limits::STORED, None).parse_bytes().or(Err(INVALID))?.value,
    };
    if version == 2 && stored.unsigned().is_ok() {
        while stored.text().is_ok() {}
    }
    Ok(Module::new(Document(value)))
}

fn read_tree(stored: &mut FieldReader<'_>, builder: &mut Builder) -> Result<(), BadValue> {
    match stored.unsigned()? {
        NULL => builder.scalar(&[packed::NULL]),
        STRING => builder.string(stored.text()?, false),
        DOUBLE => builder.number(&finite(stored.double()?)?),
        INTEGER => builder.number(&Number::Integer(stored.unsigned()?.cast_signed())),
        BOOLEAN => builder.boolean(stored.text()?.starts_with(b"1")),
        code @ (OBJECT | ARRAY) => {
            let mut open = builder.open(if code == OBJECT { packed::OBJECT } else { packed::ARRAY })?;
            for _ in 0..stored.count()? {
                if code == OBJECT {
                    if stored.unsigned()? != FIELD {
                        return Err(INVALID);
                    }
                    builder.name(stored.text()?, false)?;
                }
                read_tree(stored, builder)?;
                builder.end_entry(&mut open)?;
            }
            builder.close(open);
        }
        _ => return Err(INVALID),
    }
    Ok(())
}

fn finite(number: f64) -> Result<Number<'static>, BadValue> {
    if number.is_finite() { Ok(Number::Float(number)) } else { Err(INVALID) }
}

impl From<Refusal> for BadValue {
    fn from(_: Refusal) -> Self {
        INVALID
    }
}
