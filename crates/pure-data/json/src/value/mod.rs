//! JSON values in memory.
//!
//! ```text
//!  Value ─┬─ Packed   a whole subtree of at most 4 KB, in one block
//!         ├─ Text     a long string
//!         ├─ Array    runs of at most 128 elements  ─┐
//!         └─ Object   groups of 16 fields ──────────┴─▶ Block: packed values, and links to Values
//!                     and an index of their names
//! ```
//!
//! A packed value has no links, so the parents of a large value are large too. Large values consist of shared
//! parts. No vector has spare room, and each large container knows its memory. So the size of a document is
//! known at once.
//!
//! A child has a *position*: its index in an array or a packed object, or its place in a large object. A
//! change of a child keeps the positions before it valid until [`Value::settle`], which must end each series
//! of changes.

mod array;
mod block;
mod builder;
mod defragment;
mod edit;
mod flat;
mod index;
mod node;
mod object;
pub(crate) mod packed;
#[cfg(test)]
mod tests;

pub(crate) use builder::{Builder, Limits, Refusal};
pub(crate) use edit::Trash;
pub(crate) use node::Form;
pub use node::{Child, Children, Content, Kind, Node};

use crate::number::Number;
use array::Array;
use object::Object;
use shoal_protocol::block_bytes;
use shoal_store::sharing::{Contents, Part};

/// A way from a container to one child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key<'a> {
    Name(&'a [u8]),
    /// A negative index counts from the end.
    Index(i64),
}

/// The default is the absent value. It marks a removed child, and is never stored.
#[derive(Clone, Debug)]
pub(crate) enum Value {
    Packed(Box<[u8]>),
    Text(Part<Text>),
    Array(Part<Array>),
    Object(Part<Object>),
}

/// A string that is too long for the packed form.
#[derive(Clone, Debug, Default)]
pub(crate) struct Text(Vec<u8>);

impl Value {
    pub fn of_packed(bytes: &[u8]) -> Self {
        Self::Packed(bytes.into())
    }

    pub fn of_string(text: &[u8]) -> Self {
        if text.len() > packed::LENGTH_MAX {
            return Self::Text(Part::new(Text(text.to_vec())));
        }
        let mut bytes = Vec::with_capacity(text.len() + 2);
        packed::push_string(&mut bytes, text);
        Self::Packed(bytes.into())
    }

    pub fn of_number(number: &Number<'_>) -> Self {
        let mut bytes = Vec::new();
        number.pack(&mut bytes);
        Self::Packed(bytes.into())
    }

    /// An empty container. The tag is [`packed::ARRAY`] or [`packed::OBJECT`].
    pub fn empty(tag: u8) -> Self {
        Self::of_packed(&[tag, 1, 0])
    }

    pub fn is_absent(&self) -> bool {
        matches!(self, Self::Packed(bytes) if bytes.is_empty())
    }

    #[inline]
    pub fn node(&self) -> Node<'_> {
        Node(if let Self::Packed(bytes) = self { Form::Packed(bytes) } else { Form::Large(self) })
    }

    /// The heap memory, with that of all children.
    #[inline]
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Packed(bytes) => block_bytes(bytes.len()),
            Self::Text(text) => text.clone_bytes(),
            Self::Array(array) => array.size_bytes(),
            Self::Object(object) => object.size_bytes(),
        }
    }
}

impl Default for Value {
    fn default() -> Self {
        Self::Packed(Box::default())
    }
}

impl Contents for Text {
    fn clone_bytes(&self) -> usize {
        part_bytes::<Self>() + slice_bytes(&self.0)
    }
}

/// The memory of a [`Part`], without the blocks of its contents.
const fn part_bytes<T>() -> usize {
    block_bytes(size_of::<usize>() + size_of::<T>())
}

fn slice_bytes<T>(items: &[T]) -> usize {
    block_bytes(size_of_val(items))
}

/// Inserts an item, and leaves no spare room. The allocator moves the block only when its size class changes.
fn insert_exact<T>(items: &mut Vec<T>, at: usize, item: T) {
    items.reserve_exact(1);
    items.insert(at, item);
}

/// The position for an index, which counts from the end if it is negative.
#[inline]
fn resolve(index: i64, length: usize) -> Option<usize> {
    let position = if index < 0 { index + length as i64 } else { index };
    usize::try_from(position).ok().filter(|position| *position < length)
}

/// The hash has no secret key. The index of names stays quick even if all hashes are equal.
#[inline]
fn hash(name: &[u8]) -> u32 {
    #[cfg(test)]
    if name.starts_with(b"colliding") {
        return 1 << 31;
    }
    xxhash_rust::xxh3::xxh3_64(name) as u32
}
