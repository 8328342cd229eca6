//! A value as one run of bytes, for `value-compression`. These never leave the process, so they are trusted.
//!
//! A packed value keeps its bytes, except for the lengths of its containers. These are 0, because they differ
//! between similar documents and follow from the entries. A large value begins with the tag of a link:
//!
//! ```text
//! ┌ LINK ┬ STRING, ARRAY or OBJECT ┬ length 32 ┬ the text, the elements, or names and values … ┐
//! ```

use super::{Builder, Form, Kind, Limits, Node, Value, packed};

const HEADER_BYTES: usize = 6;
/// The bits of a container's tag that are not a part of its length.
const CONTAINER_MASK: u8 = 0xf0;
const WAS_VALID: &str = "the bytes were made from a valid document";

impl Value {
    pub fn flatten(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.size_bytes());
        write(self.node(), &mut bytes);
        bytes
    }

    pub fn unflatten(bytes: &[u8]) -> Self {
        let mut bytes = bytes.to_vec();
        if bytes[0] != packed::LINK {
            restore_lengths(&mut bytes);
            return Self::of_packed(&bytes);
        }
        let mut builder = Builder::new(Limits { depth: usize::MAX, size_bytes: usize::MAX }, bytes.len());
        read(&mut bytes.as_mut_slice(), &mut builder);
        builder.finish().0
    }
}

fn write(node: Node<'_>, bytes: &mut Vec<u8>) {
    if let Form::Packed(packed) = node.0 {
        let start = bytes.len();
        bytes.extend_from_slice(packed);
        return clear_lengths(&mut bytes[start..]);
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

fn read(bytes: &mut &mut [u8], builder: &mut Builder) {
    let Some([packed::LINK, tag, length @ ..]) = bytes.first_chunk::<HEADER_BYTES>().copied() else {
        let size = restore_lengths(bytes);
        return builder.scalar(take(bytes, size));
    };
    let length = u32::from_le_bytes(length) as usize;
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

fn take<'a>(bytes: &mut &'a mut [u8], count: usize) -> &'a [u8] {
    bytes.split_off_mut(..count).expect(WAS_VALID)
}

fn clear_lengths(value: &mut [u8]) {
    let mut at = 0;
    while let Some(&tag) = value.get(at) {
        if tag >= packed::ARRAY {
            value[at] = tag & CONTAINER_MASK;
            value[at + 1] = 0;
            at += packed::HEADER_BYTES;
        } else {
            at += packed::size(&value[at..]);
        }
    }
}

/// Undoes [`clear_lengths`] for the first packed value. Returns its size.
fn restore_lengths(bytes: &mut [u8]) -> usize {
    let parts = match bytes[0] {
        packed::ARRAY => packed::count(bytes),
        packed::OBJECT => 2 * packed::count(bytes),
        _ => return packed::size(bytes),
    };
    let size = (0..parts).fold(packed::HEADER_BYTES, |at, _| at + restore_lengths(&mut bytes[at..]));
    // The length leaves out the tag and its own byte.
    let [low, high] = (size as u16 - 2).to_le_bytes();
    bytes[0] |= high;
    bytes[1] = low;
    size
}
