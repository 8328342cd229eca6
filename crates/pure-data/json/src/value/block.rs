//! Some entries of a large container.

use super::defragment::{Cursor, move_boxed};
use super::{Form, Node, Value, packed, part_bytes, slice_bytes};
use shoal_store::mover::Mover;
use shoal_store::sharing::Contents;
use std::ops::Range;

/// A longer value has its own memory. So a change moves few bytes of its neighbours.
const INLINE_MAX_BYTES: usize = 512;

/// Packed entries, of which at most 256 are links. The owner knows where they begin.
#[derive(Clone, Debug, Default)]
pub struct Block {
    bytes: Box<[u8]>,
    /// An absent value is a free place.
    links: Box<[Value]>,
    linked_bytes: usize,
}

impl Block {
    /// The children that are not in its bytes.
    pub fn large_children(&self) -> &[Value] {
        &self.links
    }

    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The heap memory, with that of the linked values.
    pub fn size_bytes(&self) -> usize {
        slice_bytes(&self.bytes) + slice_bytes(&self.links) + self.linked_bytes
    }

    /// The value at the start of these bytes of the block.
    #[inline(always)]
    pub fn node<'a>(&'a self, bytes: &'a [u8]) -> Node<'a> {
        match *bytes {
            [packed::LINK, link, ..] => self.links[usize::from(link)].node(),
            _ => Node(Form::Packed(&bytes[..packed::size(bytes)])),
        }
    }

    /// The value at an offset, for a change that keeps its size.
    #[inline]
    pub fn slot(&mut self, start: usize) -> Slot<'_> {
        let range = start..packed::skip(&self.bytes, start, 1);
        match &mut self.bytes[range] {
            [packed::LINK, link] => self.links[usize::from(*link)].slot(),
            bytes => Slot::Packed(bytes),
        }
    }

    /// Takes the value at an offset, and returns it with its end. [`Block::replace`] must then overwrite its
    /// bytes.
    pub fn take(&mut self, start: usize) -> (Value, usize) {
        let end = packed::skip(&self.bytes, start, 1);
        let [packed::LINK, link] = self.bytes[start..end] else {
            return (Value::of_packed(&self.bytes[start..end]), end);
        };
        let value = std::mem::take(&mut self.links[usize::from(link)]);
        self.linked_bytes -= value.size_bytes();
        (value, end)
    }

    /// Replaces a range by an encoded name, which can be empty, and a value, which can be absent.
    pub fn replace(&mut self, range: Range<usize>, name: &[u8], value: Value) {
        match value {
            Value::Packed(bytes) if bytes.len() <= INLINE_MAX_BYTES => {
                packed::splice(&mut self.bytes, range, &[name, &bytes]);
                let used = self.links.iter().rposition(|link| !link.is_absent()).map_or(0, |last| last + 1);
                self.resize_links(used);
            }
            value => {
                let link = self.links.iter().position(Value::is_absent).unwrap_or(self.links.len());
                self.resize_links(self.links.len().max(link + 1));
                self.linked_bytes += value.size_bytes();
                self.links[link] = value;
                packed::splice(&mut self.bytes, range, &[name, &[packed::LINK, link as u8]]);
            }
        }
    }

    /// Moves the elements from an offset on to the end of another block.
    pub fn move_elements(&mut self, start: usize, other: &mut Self) {
        let mut at = start;
        while at < self.bytes.len() {
            let (value, end) = self.take(at);
            other.replace(other.bytes.len()..other.bytes.len(), &[], value);
            at = end;
        }
        self.replace(start..at, &[], Value::default());
    }

    /// See [`Value::move_blocks`].
    pub fn move_blocks(&mut self, cursor: Cursor, mover: &mut Mover<'_>) -> u64 {
        if cursor.is_at_start() {
            mover.flat(&mut self.bytes, |bytes| bytes);
            move_boxed(&mut self.links, mover);
        }
        cursor.divide(self.links.len(), |link, cursor| self.links[link].move_blocks(cursor, mover))
    }

    fn resize_links(&mut self, length: usize) {
        if length != self.links.len() {
            let mut links = std::mem::take(&mut self.links).into_vec();
            links.reserve_exact(length.saturating_sub(links.len()));
            links.resize_with(length, Value::default);
            self.links = links.into();
        }
    }
}

impl Contents for Block {
    fn clone_bytes(&self) -> usize {
        let copied = self.links.iter().filter(|link| matches!(link, Value::Packed(_)));
        let copied_bytes: usize = copied.map(Value::size_bytes).sum();
        part_bytes::<Self>() + self.size_bytes() - self.linked_bytes + copied_bytes
    }
}

/// A value whose size must stay the same.
pub enum Slot<'a> {
    Packed(&'a mut [u8]),
    Large(&'a mut Value),
}
