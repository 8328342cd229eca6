//! The bytes that follow the key of a shrunk entry.
//!
//! ```text
//! a string:     ┌ length 21 ┬ form 3 ┬ body … ┐
//! other types:  ┌ length 21 ┬ form 3 ┬ elements 16 ┬ memory class 8 ┬ body … ┐
//! ```
//!
//! The body is the frame of a compressed value, or the extent of a cold value's record. The value of a
//! module has the number of its type in place of the elements.

use crate::module::FlatType;
use crate::types::Type;

/// The longest value that is compressed. A read of it takes about 0.1 ms.
pub(crate) const COMPRESSED_MAX_BYTES: usize = 128 << 10;
/// The longest value that has a flat form. Only such a value can be cold.
pub(crate) const FLAT_MAX_BYTES: usize = 1 << 20;
const LENGTH_BITS: u32 = 21;
const STRING_HEAD_BYTES: usize = 3;
const COLLECTION_HEAD_BYTES: usize = 6;
pub(super) const MEMORY_CLASS_AT: usize = 5;

/// The meaning of the plain bytes. Those of a collection are a listpack, except for `Intset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    String,
    List,
    Set,
    Intset,
    Hash,
    WideHash,
    SortedSet,
    Module,
}

/// The facts about a value that are known while it is closed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(super) form: Form,
    pub plain_bytes: usize,
    /// The length of a collection, or 0.
    pub elements: usize,
    /// Only the value of a module has it.
    pub flat_type: Option<&'static FlatType>,
}

/// The shape and the body of a shrunk entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Image<'a> {
    pub shape: Shape,
    pub body: &'a [u8],
}

impl Form {
    const BY_NUMBER: [Self; 8] = [
        Self::String,
        Self::List,
        Self::Set,
        Self::Intset,
        Self::Hash,
        Self::WideHash,
        Self::SortedSet,
        Self::Module,
    ];
}

impl Shape {
    pub fn kind(self) -> Type {
        match self.form {
            Form::String => Type::String,
            Form::List => Type::List,
            Form::Set | Form::Intset => Type::Set,
            Form::Hash | Form::WideHash => Type::Hash,
            Form::SortedSet => Type::SortedSet,
            Form::Module => Type::Module,
        }
    }

    /// Whether an image can describe this shape.
    pub(super) fn fits_image(self) -> bool {
        self.plain_bytes <= FLAT_MAX_BYTES && u16::try_from(self.elements).is_ok()
    }

    /// The bytes of an image. Returns `None` if they do not fit into an entry.
    pub(super) fn image_of(self, body: &[u8]) -> Option<Vec<u8>> {
        let mut image = Vec::with_capacity(COLLECTION_HEAD_BYTES + body.len());
        let word = self.plain_bytes as u32 | (self.form as u32) << LENGTH_BITS;
        image.extend_from_slice(&word.to_le_bytes()[..STRING_HEAD_BYTES]);
        if self.form != Form::String {
            image.extend(self.flat_type.map_or(self.elements as u16, FlatType::number).to_le_bytes());
            image.push(0);
        }
        image.extend_from_slice(body);
        (self.fits_image() && image.len() <= usize::from(u16::MAX)).then_some(image)
    }
}

impl<'a> Image<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Self {
        let word = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]) as usize;
        let form = Form::BY_NUMBER[word >> LENGTH_BITS];
        let plain_bytes = word & ((1 << LENGTH_BITS) - 1);
        if form == Form::String {
            return Self {
                shape: Shape { form, plain_bytes, elements: 0, flat_type: None },
                body: &bytes[STRING_HEAD_BYTES..],
            };
        }
        let number = u16::from_le_bytes([bytes[3], bytes[4]]);
        let flat_type = (form == Form::Module).then(|| FlatType::of_number(number));
        let elements = if flat_type.is_some() { 0 } else { number.into() };
        Self {
            shape: Shape { form, plain_bytes, elements, flat_type },
            body: &bytes[COLLECTION_HEAD_BYTES..],
        }
    }
}
