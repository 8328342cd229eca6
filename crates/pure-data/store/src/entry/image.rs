//! The bytes that follow the key of a compressed entry.
//!
//! ```text
//! a string:     ┌ length 21 ┬ form 3 ┬ frame … ┐
//! other types:  ┌ length 21 ┬ form 3 ┬ elements 16 ┬ memory class 8 ┬ frame … ┐
//! ```

use crate::types::Type;

/// The longest value that is compressed. A read of it takes about 0.1 ms.
pub(crate) const COMPRESSED_MAX_BYTES: usize = 128 << 10;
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

/// The facts about a value that need no decompression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(super) form: Form,
    pub plain_bytes: usize,
    /// The length of a collection, or 0.
    pub elements: usize,
}

/// The shape and the frame of a compressed entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Image<'a> {
    pub shape: Shape,
    pub frame: &'a [u8],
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

    /// The bytes of an image. Returns `None` if they do not fit into an entry.
    pub(super) fn image_of(self, frame: &[u8]) -> Option<Vec<u8>> {
        let mut image = Vec::with_capacity(COLLECTION_HEAD_BYTES + frame.len());
        let word = self.plain_bytes as u32 | (self.form as u32) << LENGTH_BITS;
        image.extend_from_slice(&word.to_le_bytes()[..STRING_HEAD_BYTES]);
        if self.form != Form::String {
            image.extend(u16::try_from(self.elements).ok()?.to_le_bytes());
            image.push(0);
        }
        image.extend_from_slice(frame);
        (self.plain_bytes <= COMPRESSED_MAX_BYTES && image.len() <= usize::from(u16::MAX)).then_some(image)
    }
}

impl<'a> Image<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Self {
        let word = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]) as usize;
        let form = Form::BY_NUMBER[word >> LENGTH_BITS];
        let plain_bytes = word & ((1 << LENGTH_BITS) - 1);
        if form == Form::String {
            return Self {
                shape: Shape { form, plain_bytes, elements: 0 },
                frame: &bytes[STRING_HEAD_BYTES..],
            };
        }
        let elements = u16::from_le_bytes([bytes[3], bytes[4]]).into();
        Self { shape: Shape { form, plain_bytes, elements }, frame: &bytes[COLLECTION_HEAD_BYTES..] }
    }
}
