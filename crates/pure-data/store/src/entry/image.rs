//! The bytes that follow the key of a compressed entry.
//!
//! ```text
//! a string:  ┌ length 24 ┬ frame … ┐
//! a hash:    ┌ length 24 ┬ is wide 1 ┬ fields 15 ┬ memory class 8 ┬ frame of the listpack … ┐
//! ```

use super::NewValue;
use crate::types::Hash;
use shoal_compression::Frame;
use shoal_formats::listpack::Listpack;

/// The longest value that is compressed. A read of it takes about 0.1 ms.
pub(super) const COMPRESSED_MAX_BYTES: usize = 128 << 10;
const STRING_HEAD_BYTES: usize = 3;
const HASH_HEAD_BYTES: usize = 6;
pub(super) const MEMORY_CLASS_AT: usize = 5;
const IS_WIDE: u16 = 1 << 15;

/// The facts about a value that need no decompression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    /// The bytes of the string, or of the listpack.
    pub plain_bytes: usize,
    /// `None` for a string.
    pub fields: Option<usize>,
    pub is_wide: bool,
}

/// The shape and the frame of a compressed entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Image<'a> {
    pub shape: Shape,
    pub frame: &'a [u8],
}

impl Shape {
    /// The bytes of an image. Returns `None` if they do not fit into an entry.
    pub fn image_of(self, frame: Frame<'_>) -> Option<Vec<u8>> {
        let mut image = Vec::with_capacity(HASH_HEAD_BYTES + frame.bytes.len());
        image.extend_from_slice(&(self.plain_bytes as u32).to_le_bytes()[..STRING_HEAD_BYTES]);
        if let Some(fields) = self.fields {
            let fields = u16::try_from(fields).ok().filter(|fields| *fields < IS_WIDE)?;
            image.extend((fields | if self.is_wide { IS_WIDE } else { 0 }).to_le_bytes());
            image.push(0);
        }
        image.extend_from_slice(frame.bytes);
        (self.plain_bytes <= COMPRESSED_MAX_BYTES && image.len() <= usize::from(u16::MAX)).then_some(image)
    }

    /// The value that has these bytes.
    pub(super) fn value(self, plain: &[u8], is_raw: bool) -> NewValue<'_> {
        if self.fields.is_none() {
            return if is_raw { NewValue::RawBytes(plain) } else { NewValue::Bytes(plain) };
        }
        let listpack = Listpack::from_bytes(plain).expect("the frame was made from a listpack");
        if self.is_wide { Hash::Wide(listpack).into() } else { Hash::Packed(listpack).into() }
    }
}

impl<'a> Image<'a> {
    pub(super) fn parse(bytes: &'a [u8], is_hash: bool) -> Self {
        let plain_bytes = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]) as usize;
        let word = is_hash.then(|| u16::from_le_bytes([bytes[3], bytes[4]]));
        let fields = word.map(|word| usize::from(word & !IS_WIDE));
        let shape = Shape { plain_bytes, fields, is_wide: word.is_some_and(|word| word & IS_WIDE != 0) };
        Self { shape, frame: &bytes[if is_hash { HASH_HEAD_BYTES } else { STRING_HEAD_BYTES }..] }
    }
}
