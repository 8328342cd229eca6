//! Changes values, and chooses their form.

use super::block::{Block, Slot};
use super::{Array, Form, Key, Kind, Node, Object, Value, packed, resolve};
use shoal_store::Removed;
use shoal_store::sharing::Part;
use std::ops::Range;

/// A large container with at most this memory is packed again.
const SHRUNK_MAX_BYTES: usize = 2048;
/// More removed memory is freed in the background.
const FREED_AT_ONCE_MAX_BYTES: usize = 64 * 1024;
/// The usual size of an allocation in a large value.
const ALLOCATION_BYTES: usize = 1024;

/// The large values that a command has removed.
#[derive(Debug, Default)]
pub struct Trash {
    values: Vec<Value>,
    blocks: Vec<Part<Block>>,
    size_bytes: usize,
}

impl Value {
    /// The approximate number of allocations.
    pub fn free_effort(&self) -> usize {
        1 + self.size_bytes() / ALLOCATION_BYTES
    }

    /// The bytes of the packed value at the end of these keys, for a change that keeps their number.
    #[inline]
    pub fn packed_mut<'k>(&mut self, keys: impl Iterator<Item = Key<'k>>) -> Option<&mut [u8]> {
        let mut slot = self.slot();
        for key in keys {
            slot = match (slot, key) {
                (Slot::Packed(bytes), _) => {
                    let (_, range) = packed::find(bytes, key)?;
                    Slot::Packed(&mut bytes[range])
                }
                (Slot::Large(Self::Object(object)), Key::Name(name)) => {
                    let (place, _) = object.find(name)?;
                    object.edit().slot(place)
                }
                (Slot::Large(Self::Array(array)), Key::Index(index)) => {
                    let position = resolve(index, array.len())?;
                    array.edit().slot(position)
                }
                _ => return None,
            };
        }
        if let Slot::Packed(bytes) = slot { Some(bytes) } else { None }
    }

    #[inline]
    pub(super) fn slot(&mut self) -> Slot<'_> {
        if let Self::Packed(bytes) = self { Slot::Packed(bytes) } else { Slot::Large(self) }
    }

    /// Changes a child of a container. It is removed if it becomes absent.
    pub fn edit_child(&mut self, position: usize, edit: &mut dyn FnMut(&mut Self)) {
        match self {
            Self::Array(array) => array.edit().edit(position, edit),
            Self::Object(object) => object.edit().edit(position, edit),
            Self::Text(_) => {}
            Self::Packed(bytes) => {
                let (start, range) = packed::entry(bytes, position);
                let mut child = Self::of_packed(&bytes[range.clone()]);
                edit(&mut child);
                let count = packed::count(bytes);
                let is_done = match &child {
                    _ if child.is_absent() => splice(bytes, start..range.end, &[], count - 1),
                    Self::Packed(new) => splice(bytes, range, &[new], count),
                    _ => false,
                };
                if !is_done {
                    self.unpack();
                    self.edit_child(position, &mut |old| *old = std::mem::take(&mut child));
                }
            }
        }
    }

    /// Replaces the value at the end of these keys. The last key may name a new field.
    pub fn put(&mut self, keys: &[Key<'_>], new: &Self, trash: &mut Trash) {
        let Some((key, rest)) = keys.split_first() else { return trash.replace(self, new.clone()) };
        if let Some((position, _)) = self.node().find(*key) {
            self.edit_child(position, &mut |child| child.put(rest, new, trash));
            self.settle();
        } else if let Key::Name(name) = key {
            self.add_field(name, new.clone());
        }
    }

    /// Adds a field with a new name to an object.
    pub fn add_field(&mut self, name: &[u8], value: Self) {
        if let (Self::Packed(bytes), Self::Packed(new)) = (&mut *self, &value) {
            let mut encoded = Vec::with_capacity(name.len() + 5);
            packed::push_string(&mut encoded, name);
            if splice(bytes, bytes.len()..bytes.len(), &[&encoded, new], packed::count(bytes) + 1) {
                return;
            }
        }
        self.unpack();
        if let Self::Object(object) = self {
            object.edit().push(name, value);
        }
    }

    /// Inserts values into an array. The position is at most its length.
    pub fn insert_elements(&mut self, position: usize, values: &[Self]) {
        if let Self::Packed(bytes) = self {
            let new: Vec<&[u8]> = values.iter().map_while(|value| packed_bytes(value.node())).collect();
            let start = match position {
                _ if position == packed::count(bytes) => bytes.len(),
                _ => packed::skip(bytes, packed::HEADER_BYTES, position),
            };
            if new.len() == values.len()
                && splice(bytes, start..start, &new, packed::count(bytes) + new.len())
            {
                return;
            }
        }
        self.unpack();
        let Self::Array(array) = self else { return };
        let array = array.edit();
        if position == array.len() {
            values.iter().for_each(|value| array.push(value.clone()));
        } else {
            values.iter().rev().for_each(|value| array.insert(position, value.clone()));
        }
    }

    /// Removes elements of an array.
    pub fn remove_elements(&mut self, range: Range<usize>, trash: &mut Trash) {
        match self {
            Self::Packed(bytes) => {
                let start = packed::skip(bytes, packed::HEADER_BYTES, range.start);
                let end = packed::skip(bytes, start, range.len());
                splice(bytes, start..end, &[], packed::count(bytes) - range.len());
            }
            Self::Array(array) => array.edit().remove(range, trash),
            _ => {}
        }
    }

    /// Appends text to a string.
    pub fn append_text(&mut self, suffix: &[u8]) {
        if let Self::Text(text) = self {
            let bytes = &mut text.edit().0;
            bytes.reserve_exact(suffix.len());
            bytes.extend_from_slice(suffix);
        } else if let Some(text) = self.node().string() {
            *self = Self::of_string(&[text, suffix].concat());
        }
    }

    /// Applies a merge patch of RFC 7396.
    pub fn merge(&mut self, patch: Node<'_>, trash: &mut Trash) {
        if patch.kind() != Kind::Object {
            return trash.replace(self, patch.to_value());
        }
        if self.node().kind() != Kind::Object {
            trash.replace(self, Self::empty(packed::OBJECT));
        }
        for change in patch.children() {
            let position = self.node().find(Key::Name(change.name)).map(|(position, _)| position);
            match (position, change.node.kind()) {
                (None, Kind::Null) => {}
                (Some(position), Kind::Null) => self.edit_child(position, &mut |old| trash.take(old)),
                (Some(position), _) => self.edit_child(position, &mut |old| old.merge(change.node, trash)),
                (None, _) => {
                    let mut value = Self::empty(packed::OBJECT);
                    value.merge(change.node, trash);
                    self.add_field(change.name, value);
                }
            }
        }
        self.settle();
    }

    /// Ends a series of changes of the children. A container that has become small is packed.
    pub fn settle(&mut self) {
        let tag = match self {
            Self::Array(array) => {
                array.edit().settle();
                packed::ARRAY
            }
            Self::Object(object) => {
                object.edit().settle();
                packed::OBJECT
            }
            _ => return,
        };
        let count = self.node().count();
        // The margins keep a container from changing its form with each command.
        let is_small = count <= packed::entries_max(tag) / 2 && self.size_bytes() <= SHRUNK_MAX_BYTES;
        if (is_small || count == 0)
            && let Some(bytes) = pack(self.node(), tag)
        {
            *self = Self::Packed(bytes.into());
        }
    }

    /// Gives a packed container the large form. The positions stay the same.
    pub(super) fn unpack(&mut self) {
        if !matches!(self, Self::Packed(_)) {
            return;
        }
        let children = self.node().children();
        *self = if self.node().kind() == Kind::Array {
            let mut array = Array::default();
            children.for_each(|child| array.push(child.node.to_value()));
            Self::Array(Part::new(array))
        } else {
            let mut object = Object::default();
            children.for_each(|child| object.push(child.name, child.node.to_value()));
            Self::Object(Part::new(object))
        };
    }
}

impl Trash {
    /// Removes a value, and leaves the absent one.
    pub fn take(&mut self, value: &mut Value) {
        self.replace(value, Value::default());
    }

    pub fn replace(&mut self, value: &mut Value, new: Value) {
        let old = std::mem::replace(value, new);
        if !matches!(old, Value::Packed(_)) {
            self.size_bytes += old.size_bytes();
            self.values.push(old);
        }
    }

    pub(super) fn add_block(&mut self, block: Part<Block>) {
        self.size_bytes += block.size_bytes();
        self.blocks.push(block);
    }

    /// Frees the values, unless that takes long.
    pub fn finish(self) -> Option<Removed> {
        let size_bytes = self.size_bytes;
        (size_bytes > FREED_AT_ONCE_MAX_BYTES)
            .then(|| Removed::new(self, size_bytes / ALLOCATION_BYTES, size_bytes))
    }
}

/// Replaces a range in a packed container, which then has `count` entries. Returns false if the result is too
/// large.
fn splice(container: &mut Box<[u8]>, range: Range<usize>, pieces: &[&[u8]], count: usize) -> bool {
    let size_bytes = container.len() - range.len() + pieces.iter().map(|piece| piece.len()).sum::<usize>();
    let Some(header) = packed::header(container[0], size_bytes, count) else { return false };
    packed::splice(container, range, pieces);
    container[..header.len()].copy_from_slice(&header);
    true
}

fn packed_bytes(node: Node<'_>) -> Option<&[u8]> {
    if let Form::Packed(bytes) = node.0 { Some(bytes) } else { None }
}

fn pack(container: Node<'_>, tag: u8) -> Option<Vec<u8>> {
    let mut bytes = vec![0; packed::HEADER_BYTES];
    for child in container.children() {
        if tag == packed::OBJECT {
            packed::push_string(&mut bytes, child.name);
        }
        bytes.extend_from_slice(packed_bytes(child.node)?);
    }
    let header = packed::header(tag, bytes.len(), container.count())?;
    bytes[..header.len()].copy_from_slice(&header);
    Some(bytes)
}
