//! A value as one run of bytes, for `value-compression`. These never leave the process, so they are trusted.
//!
//! A packed value is its own flat form. A large one begins with the tag of a link:
//!
//! ```text
//! ┌ LINK ┬ STRING, ARRAY or OBJECT ┬ length 32 ┬ the text, the elements, or names and values … ┐
//! ```

use super::{Builder, Form, Kind, Limits, Node, Value, packed};
use std::borrow::Cow;

const HEADER_BYTES: usize = 6;
const WAS_VALID: &str = "the bytes were made from a valid document";

impl Value {
    pub fn flatten(&self) -> Cow<'_, [u8]> {
        if let Self::Packed(bytes) = self {
            return Cow::Borrowed(bytes);
        }
        let mut bytes = Vec::with_capacity(self.size_bytes());
        write(self.node(), &mut bytes);
        Cow::Owned(bytes)
    }

    pub fn unflatten(mut bytes: &[u8]) -> Self {
        if bytes[0] != packed::LINK {
            return Self::of_packed(bytes);
        }
        let mut builder = Builder::new(Limits { depth: usize::MAX, size_bytes: usize::MAX }, bytes.len());
        read(&mut bytes, &mut builder);
        builder.finish().0
    }
}

fn write(node: Node<'_>, bytes: &mut Vec<u8>) {
    if let Form::Packed(packed) = node.0 {
        return bytes.extend_from_slice(packed);
    }
    let text = node.string().unwrap_or_default();
    let (tag, length) = match node.kind() {
        Kind::Array => (packed::ARRAY, node.count()),
        Kind::Object => (packed::OBJECT, node.count()),
        _ => (packed::STRING, text.len()),
    };
    bytes.extend([packed::LINK, tag]);
    bytes.extend((length as u32).to_le_bytes());
    bytes.extend_from_slice(text);
    for child in node.children() {
        if tag == packed::OBJECT {
            packed::push_string(bytes, child.name);
        }
        write(child.node, bytes);
    }
}

fn read(bytes: &mut &[u8], builder: &mut Builder) {
    let Some(&[packed::LINK, tag, ref length @ ..]) = bytes.first_chunk::<HEADER_BYTES>() else {
        return builder.scalar(take(bytes, packed::size(bytes)));
    };
    let length = u32::from_le_bytes(*length) as usize;
    take(bytes, HEADER_BYTES);
    if tag == packed::STRING {
        return builder.string(take(bytes, length), false);
    }
    let mut open = builder.open(tag).expect(WAS_VALID);
    for _ in 0..length {
        if tag == packed::OBJECT {
            let (name, name_bytes) = packed::name(bytes);
            builder.name(name, false).expect(WAS_VALID);
            take(bytes, name_bytes);
        }
        read(bytes, builder);
        builder.end_entry(&mut open).expect(WAS_VALID);
    }
    builder.close(open);
}

fn take<'a>(bytes: &mut &'a [u8], count: usize) -> &'a [u8] {
    bytes.split_off(..count).expect(WAS_VALID)
}
