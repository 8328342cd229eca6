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
const MEMBER: u64 = 128;

pub(crate) fn load(version: u16, fields: &mut FieldReader<'_>) -> Result<Module, BadValue> {
    let value = match version {
        0 => {
            let mut builder = Builder::new(Limits::STORED, 0);
            read_tree(fields, &mut builder)?;
            builder.finish().0
        }
        4 => read_cbor(fields.text()?)?,
        _ => Parser::new(fields.text()?, Limits::STORED, None).parse_bytes().or(Err(INVALID))?.value,
    };
    if version == 2 && fields.unsigned().is_ok() {
        while fields.text().is_ok() {}
    }
    Ok(Module::new(Document(value)))
}

fn read_tree(fields: &mut FieldReader<'_>, builder: &mut Builder) -> Result<(), BadValue> {
    match fields.unsigned()? {
        NULL => builder.scalar(&[packed::NULL]),
        STRING => builder.string(fields.text()?, false),
        DOUBLE => builder.number(&finite(fields.double()?)?),
        INTEGER => builder.number(&Number::Integer(fields.unsigned()?.cast_signed())),
        BOOLEAN => builder.boolean(fields.text()?.starts_with(b"1")),
        code @ (OBJECT | ARRAY) => {
            let mut open = builder.open(if code == OBJECT { packed::OBJECT } else { packed::ARRAY })?;
            for _ in 0..fields.count()? {
                if code == OBJECT {
                    if fields.unsigned()? != MEMBER {
                        return Err(INVALID);
                    }
                    builder.name(fields.text()?, false)?;
                }
                read_tree(fields, builder)?;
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
