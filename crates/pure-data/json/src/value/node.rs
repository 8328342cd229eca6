//! Reads values, whatever their form is.

use super::array::Run;
use super::block::Block;
use super::object::Object;
use super::{Key, Value, packed, resolve};
use crate::number::Number;
use std::hash::{Hash, Hasher};

/// A value in a document.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a>(pub(crate) Form<'a>);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Form<'a> {
    Packed(&'a [u8]),
    /// Any value but a packed one.
    Large(&'a Value),
}

/// The types that JSON.TYPE knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Null,
    Boolean,
    Integer,
    Float,
    String,
    Array,
    Object,
}

/// A scalar, or the type of a container. [`Node::children`] reads a container.
#[derive(Clone, Debug)]
pub enum Content<'a> {
    Null,
    Boolean(bool),
    Number(Number<'a>),
    /// The text is UTF-8, unless it comes from Valkey.
    String(&'a [u8]),
    Array,
    Object,
}

/// An element of an array, or a field of an object.
#[derive(Clone, Copy, Debug)]
pub struct Child<'a> {
    pub(crate) position: usize,
    /// The name is empty in an array.
    pub name: &'a [u8],
    pub node: Node<'a>,
}

/// The children of a value, in their order.
#[derive(Debug, Default)]
pub struct Children<'a> {
    position: usize,
    /// The next entries of a packed container, or of `block`.
    entries: &'a [u8],
    has_names: bool,
    block: Option<&'a Block>,
    later_runs: &'a [Run],
    object: Option<&'a Object>,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Integer => "integer",
            Self::Float => "number",
            Self::String => "string",
            Self::Array => "array",
            Self::Object => "object",
        }
    }

    pub fn is_container(self) -> bool {
        matches!(self, Self::Array | Self::Object)
    }
}

impl<'a> Node<'a> {
    /// Hashes the stored form, which is much faster than reading it. Equal values can have different forms.
    pub fn hash_form(self, hasher: &mut impl Hasher) {
        std::mem::discriminant(&self.0).hash(hasher);
        match self.0 {
            Form::Packed(bytes) => bytes.hash(hasher),
            Form::Large(Value::Array(array)) => {
                array.len().hash(hasher);
                for block in array.blocks() {
                    block.bytes().hash(hasher);
                    block.large_children().iter().for_each(|child| child.node().hash_form(hasher));
                }
            }
            Form::Large(_) => self.to_text().hash(hasher),
        }
    }

    #[inline]
    pub fn kind(self) -> Kind {
        match self.0 {
            Form::Packed(bytes) => match bytes[0] {
                ..packed::FLOAT | packed::STRING..packed::BIG => Kind::String,
                packed::FLOAT..packed::INTEGER if bytes[0] == packed::NULL => Kind::Null,
                packed::FLOAT..packed::INTEGER => Kind::Float,
                packed::INTEGER..packed::FALSE | packed::BIG..packed::ARRAY => Kind::Integer,
                packed::FALSE..packed::STRING => Kind::Boolean,
                packed::ARRAY..packed::OBJECT => Kind::Array,
                packed::OBJECT.. => Kind::Object,
            },
            Form::Large(Value::Array(_)) => Kind::Array,
            Form::Large(Value::Object(_)) => Kind::Object,
            Form::Large(_) => Kind::String,
        }
    }

    pub fn content(self) -> Content<'a> {
        match (self.kind(), self.0) {
            (Kind::Array, _) => Content::Array,
            (Kind::Object, _) => Content::Object,
            (Kind::String, Form::Packed(bytes)) => Content::String(packed::name(bytes).0),
            (_, Form::Large(Value::Text(text))) => Content::String(&text.0),
            (Kind::Boolean, Form::Packed(bytes)) => Content::Boolean(bytes[0] == packed::TRUE),
            _ => self.number().map_or(Content::Null, Content::Number),
        }
    }

    #[inline]
    pub fn number(self) -> Option<Number<'a>> {
        if let Form::Packed(bytes) = self.0 { Number::unpack(bytes) } else { None }
    }

    pub fn string(self) -> Option<&'a [u8]> {
        if let Content::String(text) = self.content() { Some(text) } else { None }
    }

    /// The number of children. A scalar has none.
    #[inline]
    pub fn count(self) -> usize {
        match self.0 {
            Form::Packed(bytes) if bytes[0] >= packed::ARRAY => packed::count(bytes),
            Form::Large(Value::Array(array)) => array.len(),
            Form::Large(Value::Object(object)) => object.len(),
            _ => 0,
        }
    }

    pub fn children(self) -> Children<'a> {
        match self.0 {
            Form::Packed(bytes) if bytes[0] >= packed::OBJECT => {
                Children { entries: &bytes[packed::HEADER_BYTES..], has_names: true, ..Children::default() }
            }
            Form::Large(Value::Object(object)) => Children { object: Some(object), ..Children::default() },
            _ => self.elements_from(0),
        }
    }

    /// The elements of an array, from this position on. Other values have none.
    pub(crate) fn elements_from(self, position: usize) -> Children<'a> {
        match self.0 {
            _ if position >= self.count() => Children::default(),
            Form::Packed(bytes) if bytes[0] < packed::OBJECT => {
                let entries = &bytes[packed::skip(bytes, packed::HEADER_BYTES, position)..];
                Children { position, entries, ..Children::default() }
            }
            Form::Large(Value::Array(array)) => {
                let (block, start, later_runs) = array.seek(position);
                let entries = &block.bytes()[start..];
                Children { position, entries, block: Some(block), later_runs, ..Children::default() }
            }
            _ => Children::default(),
        }
    }

    pub(crate) fn child_at(self, position: usize) -> Option<Child<'a>> {
        match self.0 {
            Form::Large(Value::Object(object)) => object.first_from(position),
            Form::Large(_) => self.elements_from(position).next(),
            Form::Packed(_) => self.children().nth(position),
        }
    }

    /// Finds a child and its position.
    // Without optimisation, inlining would only enlarge the stack frames of the recursive callers.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn find(self, key: Key<'_>) -> Option<(usize, Self)> {
        match (self.0, key) {
            (Form::Packed(bytes), _) => packed::find(bytes, key)
                .map(|(position, range)| (position, Self(Form::Packed(&bytes[range])))),
            (Form::Large(Value::Object(object)), Key::Name(name)) => object.find(name),
            (Form::Large(Value::Array(array)), Key::Index(index)) => {
                let position = resolve(index, array.len())?;
                let (block, start, _) = array.seek(position);
                Some((position, block.node(&block.bytes()[start..])))
            }
            _ => None,
        }
    }

    /// The memory of the value and its children.
    pub(crate) fn size_bytes(self) -> usize {
        match self.0 {
            Form::Packed(bytes) => bytes.len(),
            Form::Large(value) => value.size_bytes(),
        }
    }

    pub(crate) fn to_value(self) -> Value {
        match self.0 {
            Form::Packed(bytes) => Value::of_packed(bytes),
            Form::Large(value) => value.clone(),
        }
    }
}

impl<'a> Iterator for Children<'a> {
    type Item = Child<'a>;

    #[inline]
    fn next(&mut self) -> Option<Child<'a>> {
        if let Some(object) = self.object {
            let child = object.first_from(self.position)?;
            self.position = child.position + 1;
            return Some(child);
        }
        while self.entries.is_empty() {
            let block = self.later_runs.split_off_first()?.block();
            self.entries = block.bytes();
            self.block = Some(block);
        }
        let (name, name_bytes) = if self.has_names { packed::name(self.entries) } else { (&[][..], 0) };
        let rest = &self.entries[name_bytes..];
        let (value, rest) = rest.split_at(packed::size(rest));
        self.entries = rest;
        self.position += 1;
        let node = self.block.map_or(Node(Form::Packed(value)), |block| block.node(value));
        Some(Child { position: self.position - 1, name, node })
    }
}
