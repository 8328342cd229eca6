//! Builds a value from its scalars, in the order of a text.
//!
//! The open containers grow in one buffer. A container leaves the buffer when it becomes too large for the
//! packed form.

use super::{Form, Key, Node, Value, hash, packed};
use crate::limits::{NAME_MAX_BYTES, STORED_DEPTH_MAX};
use crate::number::Number;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of containers around the deepest value.
    pub depth: usize,
    /// The memory of a document.
    pub size_bytes: usize,
}

/// The limit that a value exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    TooDeep,
    TooLarge,
}

pub struct Builder {
    buffer: Vec<u8>,
    /// The last value, unless it is at the end of the buffer.
    large: Option<Value>,
    limits: Limits,
    depth: usize,
    deepest: usize,
    /// The memory of the open large containers.
    held_bytes: usize,
}

/// An unfinished container.
pub struct Open {
    tag: u8,
    /// The offsets of the header and of the next entry in the buffer.
    start: usize,
    entry: usize,
    count: usize,
    /// One bit of the hash of each name. Most new names need no search for a duplicate.
    name_bits: u128,
    large: Option<Value>,
}

impl Limits {
    /// The limits for data that another server has accepted.
    pub const STORED: Self = Self { depth: STORED_DEPTH_MAX, size_bytes: usize::MAX };
}

impl Builder {
    /// `input_bytes` is the size of the source.
    pub fn new(limits: Limits, input_bytes: usize) -> Self {
        let buffer = Vec::with_capacity(input_bytes.min(packed::LENGTH_MAX) + 16);
        Self { buffer, large: None, limits, depth: 0, deepest: 0, held_bytes: 0 }
    }

    /// Adds a packed scalar.
    #[inline]
    pub fn scalar(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    pub fn boolean(&mut self, value: bool) {
        self.buffer.push(if value { packed::TRUE } else { packed::FALSE });
    }

    pub fn number(&mut self, number: &Number<'_>) {
        number.pack(&mut self.buffer);
    }

    /// Adds a string. `is_plain` may be true only if the text needs no escapes.
    #[inline]
    pub fn string(&mut self, text: &[u8], is_plain: bool) {
        if text.len() > packed::LENGTH_MAX {
            self.large = Some(Value::of_string(text));
        } else {
            self.push_text(text, is_plain);
        }
    }

    /// Adds the name of a field. Its value must follow.
    #[inline]
    pub fn name(&mut self, name: &[u8], is_plain: bool) -> Result<(), Refusal> {
        if name.len() > NAME_MAX_BYTES {
            return Err(Refusal::TooLarge);
        }
        self.push_text(name, is_plain);
        Ok(())
    }

    /// Begins a container. The tag is [`packed::ARRAY`] or [`packed::OBJECT`].
    pub fn open(&mut self, tag: u8) -> Result<Open, Refusal> {
        if self.depth >= self.limits.depth {
            return Err(Refusal::TooDeep);
        }
        self.depth += 1;
        self.deepest = self.deepest.max(self.depth);
        let start = self.buffer.len();
        self.buffer.extend([tag, 1, 0]);
        Ok(Open { tag, start, entry: self.buffer.len(), count: 0, name_bits: 0, large: None })
    }

    /// Ends an entry of a container. A repeated name replaces the value of the earlier field.
    #[inline]
    pub fn end_entry(&mut self, open: &mut Open) -> Result<(), Refusal> {
        if open.large.is_none()
            && self.large.is_none()
            && let Some(header) = packed::header(open.tag, self.buffer.len() - open.start, open.count + 1)
            && (open.tag == packed::ARRAY || self.has_new_name(open))
        {
            self.buffer[open.start..][..header.len()].copy_from_slice(&header);
            open.entry = self.buffer.len();
            open.count += 1;
            return Ok(());
        }
        self.end_large_entry(open)
    }

    pub fn close(&mut self, open: Open) {
        self.depth -= 1;
        let Some(mut container) = open.large else { return };
        self.held_bytes -= container.size_bytes();
        container.settle();
        match container {
            Value::Packed(bytes) => self.scalar(&bytes),
            large => self.large = Some(large),
        }
    }

    /// Returns the value and its depth.
    pub fn finish(self) -> (Value, usize) {
        (self.large.unwrap_or_else(|| Value::of_packed(&self.buffer)), self.deepest)
    }

    #[inline]
    fn push_text(&mut self, text: &[u8], is_plain: bool) {
        if is_plain {
            packed::push_known_string(&mut self.buffer, text, true);
        } else {
            packed::push_string(&mut self.buffer, text);
        }
    }

    fn has_new_name(&self, open: &mut Open) -> bool {
        let (name, _) = packed::name(&self.buffer[open.entry..]);
        let bit = 1 << (hash(name) % u128::BITS);
        let is_new_bit = open.name_bits & bit == 0;
        open.name_bits |= bit;
        is_new_bit || packed::find(&self.buffer[open.start..open.entry], Key::Name(name)).is_none()
    }

    fn end_large_entry(&mut self, open: &mut Open) -> Result<(), Refusal> {
        self.held_bytes -= open.large.as_ref().map_or(0, Value::size_bytes);
        let container = open.large.get_or_insert_with(|| {
            let mut container = Node(Form::Packed(&self.buffer[open.start..open.entry])).to_value();
            container.unpack();
            container
        });
        let entry = &self.buffer[open.entry..];
        let (name, name_bytes) = if open.tag == packed::OBJECT { packed::name(entry) } else { (&[][..], 0) };
        let mut value = self.large.take().unwrap_or_else(|| Value::of_packed(&entry[name_bytes..]));
        match container {
            Value::Array(array) => array.edit().push(value),
            _ => match container.node().find(Key::Name(name)) {
                Some((place, _)) => container.edit_child(place, &mut |old| *old = std::mem::take(&mut value)),
                None => container.add_field(name, value),
            },
        }
        self.held_bytes += container.size_bytes();
        self.buffer.truncate(open.start);
        open.entry = open.start;
        if self.held_bytes > self.limits.size_bytes { Err(Refusal::TooLarge) } else { Ok(()) }
    }
}
