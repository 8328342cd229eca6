//! The fields of a module value in files and payloads: numbers and strings, in an order that only its type
//! knows.

use super::{Module, ModuleType};
use crate::bad_value::BadValue;
use crate::value_sink::ValueSink;
use shoal_formats::rdb::{Element, ModuleField, ModuleId, RdbElement, RdbProblem, ValueLayout};

const WRONG_FIELD: BadValue =
    BadValue::Malformed("a field of a module value is missing, or has the wrong kind");

/// The kinds of fields in the buffer of a [`Builder`].
/// Eight bytes follow each: a number, or the length of the string after them.
const INTEGER: u8 = 0;
const DOUBLE: u8 = 1;
const TEXT: u8 = 2;

pub struct FieldWriter<'a>(&'a mut dyn ValueSink);

impl<'a> FieldWriter<'a> {
    /// Writes a whole value.
    pub(crate) fn emit(module: &Module, key: &[u8], sink: &'a mut dyn ValueSink) {
        let ModuleType { name, version, .. } = *module.value().module_type();
        sink.open(ValueLayout::Module, ModuleId::new(name, version).0);
        let mut fields = Self(sink);
        module.value().save(key, &mut fields);
        fields.write(ModuleField::End);
    }

    pub fn unsigned(&mut self, number: u64) {
        self.write(ModuleField::Unsigned(number));
    }

    pub fn double(&mut self, number: f64) {
        self.write(ModuleField::Double(number));
    }

    pub fn text(&mut self, bytes: &[u8]) {
        self.write(ModuleField::Text(bytes));
    }

    /// Writes a string that is not in one block. `write` passes its pieces to its argument.
    ///
    /// # Panics
    /// The pieces do not have `length` bytes. The file would be damaged.
    pub fn text_in_pieces(&mut self, length: usize, write: impl FnOnce(&mut dyn FnMut(&[u8]))) {
        self.write(ModuleField::LongText(length as u64));
        let mut written = 0;
        write(&mut |piece| {
            written += piece.len();
            self.write(ModuleField::Piece(piece));
        });
        assert_eq!(written, length, "the pieces of a string");
    }

    fn write(&mut self, field: ModuleField<&[u8]>) {
        self.0.element(&Element::Module(field));
    }
}

/// The fields of one value. Each method fails if the next field is missing, or has another kind.
#[derive(Debug)]
pub struct FieldReader<'a>(&'a [u8]);

impl<'a> FieldReader<'a> {
    /// Redis has signed and unsigned fields. Both give their 64 bits.
    pub fn unsigned(&mut self) -> Result<u64, BadValue> {
        self.take(INTEGER)
    }

    pub fn double(&mut self) -> Result<f64, BadValue> {
        self.take(DOUBLE).map(f64::from_bits)
    }

    pub fn text(&mut self) -> Result<&'a [u8], BadValue> {
        let length = self.take(TEXT)? as usize;
        self.0.split_off(..length).ok_or(WRONG_FIELD)
    }

    /// Reads the number of the items that follow.
    /// It is below the number of the remaining fields, so memory can be reserved.
    pub fn count(&mut self) -> Result<usize, BadValue> {
        let count = usize::try_from(self.unsigned()?).ok();
        count.filter(|count| *count <= self.0.len() / (1 + size_of::<u64>())).ok_or(WRONG_FIELD)
    }

    fn take(&mut self, kind: u8) -> Result<u64, BadValue> {
        let rest = self.0.strip_prefix(&[kind]).ok_or(WRONG_FIELD)?;
        let (number, rest) = rest.split_first_chunk().ok_or(WRONG_FIELD)?;
        self.0 = rest;
        Ok(u64::from_ne_bytes(*number))
    }
}

/// Collects the fields of a value, and lets its type build it.
#[derive(Debug)]
pub(crate) struct Builder {
    id: ModuleId,
    module_type: Option<&'static ModuleType>,
    buffer: Vec<u8>,
}

impl Builder {
    pub fn new(id: ModuleId, mut types: impl Iterator<Item = &'static ModuleType>) -> Self {
        let name = id.value_type().map(|row| row.name);
        Self { id, module_type: types.find(|known| Some(known.name) == name), buffer: Vec::new() }
    }

    pub fn element(&mut self, element: &RdbElement<'_>) -> Result<(), BadValue> {
        self.module_type()?;
        let (kind, number, text): (_, _, &[u8]) = match *element {
            Element::Module(ModuleField::Unsigned(number)) => (INTEGER, number, &[]),
            Element::Module(ModuleField::Signed(number)) => (INTEGER, number.cast_unsigned(), &[]),
            Element::Module(ModuleField::Double(number)) => (DOUBLE, number.to_bits(), &[]),
            Element::Module(ModuleField::Float(number)) => (DOUBLE, f64::from(number).to_bits(), &[]),
            Element::Module(ModuleField::Text(text)) => (TEXT, text.len() as u64, text),
            Element::Module(ModuleField::End) => return Ok(()),
            _ => return Err(WRONG_FIELD),
        };
        self.buffer.push(kind);
        self.buffer.extend_from_slice(&number.to_ne_bytes());
        self.buffer.extend_from_slice(text);
        Ok(())
    }

    pub fn finish(self) -> Result<Module, BadValue> {
        let mut fields = FieldReader(&self.buffer);
        let module = (self.module_type()?.load)(self.id.version(), &mut fields)?;
        if fields.0.is_empty() {
            Ok(module)
        } else {
            Err(BadValue::Malformed("a module value has too many fields"))
        }
    }

    fn module_type(&self) -> Result<&'static ModuleType, RdbProblem> {
        let known = self.module_type.ok_or(RdbProblem::ModuleValue(self.id))?;
        let is_readable = known.readable_versions.contains(&self.id.version());
        if is_readable { Ok(known) } else { Err(RdbProblem::ModuleVersion(self.id)) }
    }
}
