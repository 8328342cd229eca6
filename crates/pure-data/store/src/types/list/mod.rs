//! Lists: sequences of strings with fast changes at both ends.
//!
//! A small list is one listpack. A list above `list-max-listpack-size` becomes a [`Quicklist`], which has
//! several nodes. It becomes a listpack again when it shrinks to a single node of half that size. Both
//! changes happen at the same sizes as in Redis 7.2, because `OBJECT ENCODING` shows them.

mod node;
mod packed;
mod quicklist;

pub use node::{Fill, Node};
pub use packed::Needle;
pub use quicklist::{Quicklist, Statistics};

use super::{Collection, collection_of};
use crate::digest::Digest;
use crate::entry::Text;
use crate::mover::{Mover, Next};
use crate::removed::Removed;
use crate::types::EncodingLimits;
use shoal_formats::listpack::{Element, Listpack};
use shoal_protocol::SharedBytes;
use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The first element's side, `LEFT` in commands.
    Head,
    /// The last element's side, `RIGHT` in commands.
    Tail,
}

#[derive(Clone, Copy, Debug)]
pub struct NewElement<'a> {
    pub bytes: &'a [u8],
    /// The shared block of a long string. An element with its own node keeps the block.
    pub shared: Option<&'a SharedBytes>,
}

impl<'a> NewElement<'a> {
    /// An element whose bytes are copied.
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, shared: None }
    }

    fn to_shared(self) -> SharedBytes {
        self.shared.map_or_else(|| Arc::new(self.bytes.to_vec()), Arc::clone)
    }
}

/// A part of a list as files keep it.
#[derive(Debug)]
pub enum Part<'a> {
    /// A listpack. It is a copy if the node is compressed.
    Packed(Cow<'a, Listpack>),
    /// One long element.
    Plain(Cow<'a, [u8]>),
}

/// A sequence of strings.
#[derive(Clone, Debug)]
pub enum List {
    Packed(Listpack),
    Quick(Box<Quicklist>),
}

impl Default for List {
    fn default() -> Self {
        Self::Packed(Listpack::new())
    }
}

impl List {
    /// Converts a listpack to a quicklist if `count` new elements with a total of `bytes` bytes would make it
    /// too large. Call it before the elements are added.
    #[inline]
    pub fn make_room(&mut self, count: usize, bytes: usize, limits: &EncodingLimits) {
        let Self::Packed(listpack) = self else { return };
        let fill = Fill::new(limits.list_max_listpack_size);
        if fill.is_exceeded(listpack.byte_len().saturating_add(bytes), listpack.len() + count) {
            let mut quicklist = Quicklist::new(limits);
            quicklist.push_packed(std::mem::take(listpack));
            *self = Self::Quick(Box::new(quicklist));
        }
    }

    /// Converts a quicklist with one small node to a listpack. The limit is half the maximum size of a
    /// listpack, so that a list does not change back and forth. Call it after elements were removed or
    /// replaced.
    pub fn shrink(&mut self, limits: &EncodingLimits) {
        if matches!(self, Self::Quick(quicklist) if quicklist.node_count() == 1) {
            self.become_packed(Fill::new(limits.list_max_listpack_size).to_return(2));
        }
    }

    fn become_packed(&mut self, fill: Fill) {
        if let Self::Quick(quicklist) = self
            && let Some(listpack) = quicklist.take_only_node(fill)
        {
            *self = Self::Packed(listpack);
        }
    }

    /// Creates a list from the parts of a file. The encoding depends on the size.
    pub fn from_quicklist(quicklist: Quicklist, limits: &EncodingLimits) -> Self {
        let mut list = Self::Quick(Box::new(quicklist));
        list.become_packed(Fill::new(limits.list_max_listpack_size).to_return(1));
        list
    }

    /// Adds an element at an end. Call [`List::make_room`] first.
    #[inline]
    pub fn push(&mut self, end: End, element: NewElement<'_>, limits: &EncodingLimits) {
        match (self, end) {
            (Self::Packed(listpack), End::Head) => listpack.push_front(element.bytes),
            (Self::Packed(listpack), End::Tail) => listpack.push(element.bytes),
            (Self::Quick(quicklist), end) => quicklist.push(end, element, limits),
        }
    }

    /// Removes the element at an end and passes it to `use_text`. Returns `None` if the list is empty.
    pub fn pop<R>(&mut self, end: End, use_text: impl FnOnce(Text<'_>) -> R) -> Option<R> {
        match self {
            Self::Packed(listpack) => packed::pop(listpack, end, use_text),
            Self::Quick(quicklist) => quicklist.pop(end, use_text),
        }
    }

    /// Passes the element at `index` to `use_text`. Returns `None` if the element does not exist.
    pub fn get<R>(&self, index: usize, use_text: impl FnOnce(Text<'_>) -> R) -> Option<R> {
        let mut use_text = Some(use_text);
        let mut result = None;
        if index < self.len() {
            let _ = self.walk(index, End::Tail, |text| {
                result = use_text.take().map(|use_text| use_text(text));
                ControlFlow::Break(())
            });
        }
        result
    }

    /// Visits the elements from `index` on, towards an end, until `visit` breaks off.
    pub fn walk(
        &self,
        index: usize,
        towards: End,
        mut visit: impl FnMut(Text<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        match self {
            Self::Packed(listpack) => packed::walk(listpack, index, towards, &mut visit),
            Self::Quick(quicklist) => quicklist.walk(index, towards, &mut visit),
        }
    }

    pub fn visit_range(&self, index: usize, count: usize, towards: End, mut visit: impl FnMut(Text<'_>)) {
        let mut left = count;
        if left == 0 {
            return;
        }
        let _ = self.walk(index, towards, |text| {
            visit(text);
            left -= 1;
            if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
    }

    /// Inserts an element before the one at `index`, or at the end if `index` is the length.
    /// Call [`List::make_room`] first.
    pub fn insert(&mut self, index: usize, element: NewElement<'_>, limits: &EncodingLimits) {
        match self {
            Self::Packed(listpack) => packed::insert(listpack, index, element.bytes),
            Self::Quick(quicklist) => quicklist.insert(index, element, limits),
        }
    }

    /// Replaces the element at `index`. Returns false if it does not exist. Call [`List::make_room`] first.
    pub fn replace(&mut self, index: usize, element: NewElement<'_>, limits: &EncodingLimits) -> bool {
        if index >= self.len() {
            return false;
        }
        match self {
            Self::Packed(listpack) => packed::replace(listpack, index, element.bytes),
            Self::Quick(quicklist) => quicklist.replace(index, element, limits),
        }
        true
    }

    /// Removes `count` elements from `index` on, or fewer if the list ends before.
    /// Returns the nodes that take long to free.
    pub fn remove_range(&mut self, index: usize, count: usize) -> Option<Removed> {
        match self {
            Self::Packed(listpack) => packed::remove_range(listpack, index, count),
            Self::Quick(quicklist) => return quicklist.remove_range(index, count),
        }
        None
    }

    /// Removes the first `limit` elements that equal `text`, starting from an end.
    /// Returns the number of removed elements.
    pub fn remove_equal(&mut self, text: &[u8], limit: usize, from: End) -> usize {
        let needle = Needle::new(text);
        match self {
            Self::Packed(listpack) => {
                let skip = match from {
                    End::Head => 0,
                    End::Tail => packed::count_equal(listpack, needle).saturating_sub(limit),
                };
                packed::remove_equal(listpack, needle, skip, limit)
            }
            Self::Quick(quicklist) => quicklist.remove_equal(needle, limit, from),
        }
    }

    pub fn part_count(&self) -> usize {
        match self {
            Self::Packed(_) => 1,
            Self::Quick(quicklist) => quicklist.node_count(),
        }
    }

    /// The parts from an index on, as files keep them.
    pub fn parts_from(&self, index: usize) -> impl Iterator<Item = Part<'_>> {
        let (listpack, quicklist) = match self {
            Self::Packed(listpack) => ((index == 0).then_some(listpack), None),
            Self::Quick(quicklist) => (None, Some(quicklist)),
        };
        let nodes =
            quicklist.into_iter().flat_map(move |quicklist| quicklist.nodes().skip(index)).map(Node::part);
        listpack.map(|listpack| Part::Packed(Cow::Borrowed(listpack))).into_iter().chain(nodes)
    }
}

impl<'a> From<Element<'a>> for Text<'a> {
    fn from(element: Element<'a>) -> Self {
        match element {
            Element::Integer(integer) => Self::Integer(integer),
            Element::Bytes(bytes) => Self::Bytes(bytes),
        }
    }
}

impl Collection for List {
    collection_of!(List);

    fn len(&self) -> usize {
        match self {
            Self::Packed(listpack) => listpack.len(),
            Self::Quick(quicklist) => quicklist.len(),
        }
    }

    fn encoding(&self) -> &'static str {
        match self {
            Self::Packed(_) => "listpack",
            Self::Quick(_) => "quicklist",
        }
    }

    fn size_bytes(&self, samples: usize) -> usize {
        match self {
            Self::Packed(listpack) => listpack.size_bytes(),
            Self::Quick(quicklist) => quicklist.size_bytes(samples),
        }
    }

    fn mix_into(&self, digest: &mut Digest) {
        self.visit_range(0, self.len(), End::Tail, |text| text.with_bytes(|bytes| digest.mix(bytes)));
    }

    fn free_effort(&self) -> usize {
        match self {
            Self::Packed(_) => 1,
            Self::Quick(quicklist) => quicklist.node_count(),
        }
    }

    fn move_blocks(&mut self, _part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        match self {
            Self::Packed(listpack) => {
                mover.flat(listpack, Listpack::as_bytes);
                Next::End
            }
            Self::Quick(quicklist) => {
                if at == 0 {
                    mover.boxed(quicklist);
                }
                Next::or_end(quicklist.move_node(at, mover))
            }
        }
    }
}

#[cfg(test)]
mod tests;
