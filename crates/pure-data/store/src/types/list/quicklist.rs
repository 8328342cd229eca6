//! Long lists, stored as a sequence of nodes.
//!
//! ```text
//!   head                                                        tail
//! ┌ packed ┬ packed ┬ compressed ┬ plain ┬ compressed ┬ packed ┐
//!   ╰ compress_depth nodes at each end are never compressed ╯
//! ```
//!
//! After a push or pop, the listpack at that end has spare capacity. All other listpacks have none.
//!
//! A ring buffer holds the nodes, with 16 bytes for each. So pushes and pops at both ends are cheap, and a
//! search for an index reads several nodes per cache line. No node is empty. With a compress depth, that
//! number of nodes at each end is never compressed. [`Quicklist::settle`] ensures this after every change of
//! the nodes. Without one, `value-compression` can compress all nodes but the two ends.
//!
//! A clone has its own ring and shares the bytes of the nodes.
//! A change copies only the nodes that it touches.

use super::node::{Node, Shape};
use super::packed::{self, Needle};
use super::{End, Fill, NewElement, Part};
use crate::entry::Text;
use crate::mover::Mover;
use crate::removal::Removal;
use crate::removed::Removed;
use crate::types::EncodingLimits;
use crate::types::chain::{Chain, Content, PLAIN_NODES_MAX, Place, provisional_block};
use shoal_compression::Block;
use shoal_formats::listpack::Listpack;
use shoal_formats::lzf;
use shoal_protocol::SharedBytes;
use shoal_protocol::size_class;
use std::collections::VecDeque;
use std::ops::ControlFlow;

/// The buffer for the nodes does not shrink if it has only about this size.
const NODES_KEPT: usize = 16;

/// A list of many nodes.
#[derive(Clone, Debug)]
pub struct Quicklist {
    nodes: VecDeque<Node>,
    count: usize,
    shape: Shape,
    /// The number of tried nodes, the size of the last full one, and the place where the search for an
    /// untried one has ended. See [`Chain`].
    tried: u32,
    node_bytes: u32,
    search_at: u32,
}

/// The properties of a quicklist that `DEBUG OBJECT` prints.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Statistics {
    pub nodes: usize,
    pub elements_per_node: f64,
    /// The value of `list-max-listpack-size` when the quicklist was created.
    pub list_max_listpack_size: i32,
    /// Whether nodes may be compressed.
    pub is_compressed: bool,
    /// The total size of the nodes before compression, in bytes.
    pub uncompressed_bytes: usize,
}

impl Quicklist {
    pub fn new(limits: &EncodingLimits) -> Self {
        Self {
            nodes: VecDeque::new(),
            count: 0,
            shape: Shape::new(limits),
            tried: 0,
            node_bytes: 0,
            search_at: 0,
        }
    }

    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter()
    }

    /// Moves the node with an index. Returns the next index.
    pub(super) fn move_node(&mut self, index: u64, mover: &mut Mover<'_>) -> Option<u64> {
        if index == 0 {
            mover.ring(&mut self.nodes);
        }
        self.nodes.get_mut(index as usize)?.move_blocks(mover);
        Some(index + 1)
    }

    /// The properties that `DEBUG OBJECT` prints.
    pub fn statistics(&self) -> Statistics {
        Statistics {
            nodes: self.nodes.len(),
            elements_per_node: self.count as f64 / self.nodes.len() as f64,
            list_max_listpack_size: self.shape.list_max_listpack_size,
            is_compressed: self.shape.compress_depth != 0,
            uncompressed_bytes: self.nodes.iter().map(Node::content_bytes).sum(),
        }
    }

    /// The number of uncompressed nodes at each end. 0 means that compression is off.
    pub fn compress_depth(&self) -> u32 {
        self.shape.compress_depth
    }

    /// The number of heap bytes, estimated from the first `samples` nodes. 0 gives the exact number.
    pub fn size_bytes(&self, samples: usize) -> usize {
        // Plain ends say nothing about compressed inner nodes.
        let end_count = usize::from(self.tried > 0);
        let rest = self.nodes.range(end_count..self.nodes.len() - end_count);
        let ends = self.nodes.iter().take(end_count).chain(self.nodes.iter().rev().take(end_count));
        let looked_at = if samples == 0 { rest.len() } else { samples.min(rest.len()) };
        let bytes: usize = rest.clone().take(looked_at).map(Node::size_bytes).sum();
        crate::types::scaled(bytes, looked_at, rest.len())
            + ends.map(Node::size_bytes).sum::<usize>()
            + size_of::<Self>()
            + size_class(self.nodes.capacity() * size_of::<Node>())
    }

    /// Appends a node of a file. Skips an empty node.
    pub fn push_packed(&mut self, listpack: Listpack) {
        if !listpack.is_empty() {
            self.push_node(End::Tail, Node::packed(listpack));
        }
    }

    /// Appends an element that has its own node in a file.
    pub fn push_plain(&mut self, bytes: SharedBytes) {
        self.push_node(End::Tail, Node::plain(bytes));
    }

    /// Compresses the newest inner node of a long list that is being built.
    pub(crate) fn shrink_newest(&mut self) {
        if self.nodes.len() > PLAIN_NODES_MAX && self.shape.compress_depth == 0 {
            self.close_provisionally(self.nodes.len() as Place - 2);
        }
    }

    /// Removes and returns the listpack, if it is the only node and within the limit.
    pub(super) fn take_only_node(&mut self, fill: Fill) -> Option<Listpack> {
        let is_only = self.nodes.len() == 1;
        match self.nodes.front_mut() {
            Some(Node::Packed { count, listpack, .. })
                if is_only && !fill.is_exceeded(listpack.byte_len(), *count as usize) =>
            {
                listpack.edit().compact();
                Some(std::mem::take(listpack.edit()))
            }
            _ => None,
        }
    }

    fn end_node_mut(&mut self, end: End) -> Option<&mut Node> {
        match end {
            End::Head => self.nodes.front_mut(),
            End::Tail => self.nodes.back_mut(),
        }
    }

    fn push_node(&mut self, end: End, node: Node) {
        self.count += node.len();
        self.node_bytes = self.end_node_mut(end).map_or(0, |full| full.content_bytes() as u32);
        if let Some(Node::Packed { listpack, .. }) = self.end_node_mut(end) {
            listpack.edit().compact();
        }
        match end {
            End::Head => self.nodes.push_front(node),
            End::Tail => self.nodes.push_back(node),
        }
        self.settle(0);
    }

    pub fn push(&mut self, end: End, element: NewElement<'_>, limits: &EncodingLimits) {
        let shape = self.shape;
        let is_large = shape.is_large(element.bytes.len(), limits);
        match self.end_node_mut(end) {
            Some(node) if !is_large && node.takes(&shape, element.bytes.len()) => {
                let Node::Packed { count, listpack, .. } = node else { return };
                let listpack = listpack.edit();
                listpack.make_roomy();
                match end {
                    End::Head => listpack.push_front(element.bytes),
                    End::Tail => listpack.push(element.bytes),
                }
                *count += 1;
                self.count += 1;
            }
            _ => self.push_node(end, Node::single(element, is_large)),
        }
    }

    /// Removes the element at an end and passes it to `use_text`. Returns `None` if the list is empty.
    pub fn pop<R>(&mut self, end: End, use_text: impl FnOnce(Text<'_>) -> R) -> Option<R> {
        if let Some(Node::Packed { count, listpack, .. }) = self.end_node_mut(end)
            && *count > 1
        {
            *count -= 1;
            let listpack = listpack.edit();
            listpack.make_roomy();
            let result = packed::pop(listpack, end, use_text);
            self.count -= 1;
            return result;
        }
        let node = match end {
            End::Head => self.nodes.pop_front(),
            End::Tail => self.nodes.pop_back(),
        }?;
        self.count -= 1;
        self.settle(0);
        match &node {
            Node::Packed { listpack, .. } => listpack.iter().next().map(|element| use_text(element.into())),
            Node::Plain { bytes, .. } => Some(use_text(Text::Shared(bytes))),
            Node::Compressed { .. } | Node::Cold { .. } => {
                unreachable!("the first and the last node are not compressed")
            }
        }
    }

    /// The node of the element at `index`, and the index in this node. `index` must be below the length.
    fn locate(&self, index: usize) -> (usize, usize) {
        if index < self.count / 2 {
            let mut offset = index;
            for (position, node) in self.nodes.iter().enumerate() {
                if offset < node.len() {
                    return (position, offset);
                }
                offset -= node.len();
            }
        }
        let mut before = self.count;
        for (position, node) in self.nodes.iter().enumerate().rev() {
            before -= node.len();
            if before <= index {
                return (position, index - before);
            }
        }
        (self.nodes.len(), 0)
    }

    /// Visits the elements from `index` on, towards an end, until `visit` breaks off.
    pub(super) fn walk(
        &self,
        index: usize,
        towards: End,
        visit: &mut impl FnMut(Text<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        if index >= self.count {
            return ControlFlow::Continue(());
        }
        let (first, mut offset) = self.locate(index);
        match towards {
            End::Tail => {
                for node in self.nodes.range(first..) {
                    walk_node(node, offset, towards, visit)?;
                    offset = 0;
                }
            }
            End::Head => {
                for (position, node) in self.nodes.range(..=first).enumerate().rev() {
                    let from = if position == first { offset } else { node.len() - 1 };
                    walk_node(node, from, towards, visit)?;
                }
            }
        }
        ControlFlow::Continue(())
    }

    /// Inserts an element before the one at `index`, or at the end.
    pub fn insert(&mut self, index: usize, element: NewElement<'_>, limits: &EncodingLimits) {
        if index == 0 || index >= self.count {
            let end = if index == 0 { End::Head } else { End::Tail };
            return self.push(end, element, limits);
        }
        let shape = self.shape;
        let is_large = shape.is_large(element.bytes.len(), limits);
        let takes = |node: &Node| !is_large && node.takes(&shape, element.bytes.len());
        let (position, offset) = self.locate(index);
        self.open_node(position);
        if offset == 0 {
            // The position is between two nodes. Either node may take the element.
            self.open_node(position - 1);
        }
        if takes(&self.nodes[position]) {
            self.insert_into(position, offset, element.bytes);
        } else if offset == 0 && takes(&self.nodes[position - 1]) {
            self.insert_into(position - 1, usize::MAX, element.bytes);
        } else if offset == 0 {
            self.nodes.insert(position, Node::single(element, is_large));
        } else {
            self.split(position, offset);
            if takes(&self.nodes[position]) {
                self.insert_into(position, usize::MAX, element.bytes);
            } else if takes(&self.nodes[position + 1]) {
                self.insert_into(position + 1, 0, element.bytes);
            } else {
                self.nodes.insert(position + 1, Node::single(element, is_large));
            }
            self.merge_around(position);
        }
        self.count += 1;
        self.settle(position);
    }

    /// Inserts a string into a listpack, before the element at `offset` or at the end.
    fn insert_into(&mut self, position: usize, offset: usize, text: &[u8]) {
        if let Some(Node::Packed { count, listpack, .. }) = self.nodes.get_mut(position) {
            packed::insert(listpack.edit(), offset, text);
            *count += 1;
        }
    }

    /// Splits a node in two. The second node begins with the element at `offset`.
    fn split(&mut self, position: usize, offset: usize) {
        if let Some(Node::Packed { count, listpack, .. }) = self.nodes.get_mut(position)
            && let Some(at) = listpack.seek(offset as i64)
        {
            let second = Node::packed(listpack.edit().split_off(at));
            listpack.edit().compact();
            *count = offset as u32;
            self.nodes.insert(position + 1, second);
        }
    }

    /// Merges small neighbours after a split at `position`, so that many insertions do not leave many small
    /// nodes.
    fn merge_around(&mut self, position: usize) {
        // Merge from right to left, so that the positions on the left stay valid.
        for left in (position.saturating_sub(1)..=position + 2).rev() {
            if left + 1 < self.nodes.len() {
                self.merge_with_next(left);
            }
        }
    }

    fn merge_with_next(&mut self, left: usize) {
        if !self.nodes[left].can_absorb(&self.nodes[left + 1], &self.shape) {
            return;
        }
        self.open_node(left);
        self.open_node(left + 1);
        if let Some(next) = self.nodes.remove(left + 1) {
            self.nodes[left].absorb(next);
        }
    }

    /// Replaces the element at `index`, which must be below the length.
    pub fn replace(&mut self, index: usize, element: NewElement<'_>, limits: &EncodingLimits) {
        let shape = self.shape;
        let is_large = shape.is_large(element.bytes.len(), limits);
        let (position, offset) = self.locate(index);
        self.open_node(position);
        let node = &mut self.nodes[position];
        match node {
            Node::Packed { count, listpack, .. } if !is_large => {
                let before = packed::text_length(listpack, offset);
                let grows_to = (listpack.byte_len() + element.bytes.len()).saturating_sub(before);
                let grows = element.bytes.len() > before;
                if *count == 1 || !grows || !shape.fill.is_exceeded(grows_to, *count as usize) {
                    packed::replace(listpack.edit(), offset, element.bytes);
                    return self.settle(position);
                }
            }
            Node::Plain { .. } if is_large => {
                *node = Node::plain(element.to_shared());
                return self.settle(position);
            }
            _ => {}
        }
        self.remove_range(index, 1);
        self.insert(index, element, limits);
    }

    /// Removes `count` elements from `index` on, or fewer if the list ends before.
    /// Returns the nodes that take long to free.
    pub fn remove_range(&mut self, index: usize, count: usize) -> Option<Removed> {
        if index >= self.count || count == 0 {
            return None;
        }
        let count = count.min(self.count - index);
        let (mut first, offset) = self.locate(index);
        let mut left = count;
        let in_first = self.nodes[first].len() - offset;
        if offset > 0 || left < in_first {
            let removed = left.min(in_first);
            self.remove_within(first, offset, removed);
            left -= removed;
            first += 1;
        }
        let mut end = first;
        while end < self.nodes.len() && self.nodes[end].len() <= left {
            left -= self.nodes[end].len();
            end += 1;
        }
        let mut removal = Removal::default();
        for node in self.nodes.drain(first..end) {
            self.tried -= u32::from(node.is_tried());
            removal.add(node, |node| (1, node.size_bytes()));
        }
        if left > 0 {
            self.remove_within(first, 0, left);
        }
        self.count -= count;
        self.settle(first);
        removal.finish()
    }

    /// Removes some of the elements of a node. At least one element remains.
    fn remove_within(&mut self, position: usize, offset: usize, removed: usize) {
        self.open_node(position);
        if let Some(Node::Packed { count, listpack, .. }) = self.nodes.get_mut(position) {
            packed::remove_range(listpack.edit(), offset, removed);
            *count -= removed as u32;
        }
    }

    /// Removes the first `limit` elements that equal `needle`, starting from an end.
    /// Returns the number of removed elements.
    pub fn remove_equal(&mut self, needle: Needle<'_>, limit: usize, from: End) -> usize {
        let (mut skip, first) = match from {
            End::Head => (0, 0),
            End::Tail => self.last_matches(needle, limit),
        };
        let mut compressor = lzf::Compressor::new();
        let mut removed = 0;
        let mut nodes = self.nodes.split_off(first);
        nodes.retain_mut(|node| {
            if removed < limit {
                self.tried -= u32::from(node.is_tried());
                removed += remove_equal_in_node(node, needle, &mut skip, limit - removed, &mut compressor);
                self.tried += u32::from(node.is_tried());
            }
            !node.is_empty()
        });
        self.nodes.append(&mut nodes);
        self.count -= removed;
        if removed > 0 {
            self.settle(0);
        }
        removed
    }

    /// The start of the last `limit` matches. Returns the number of earlier matches in its node, and the
    /// position of the node.
    fn last_matches(&self, needle: Needle<'_>, limit: usize) -> (usize, usize) {
        let mut seen = 0;
        for (position, node) in self.nodes.iter().enumerate().rev() {
            seen += count_equal_in_node(node, needle);
            if seen >= limit {
                return (seen - limit, position);
            }
        }
        (0, 0)
    }

    /// Each change of an inner node begins with this.
    fn open_node(&mut self, position: usize) {
        self.tried -= u32::from(self.nodes[position].is_tried());
        self.nodes[position].decompress();
    }

    /// Restores the compression after a change of the nodes at `position`. Decompresses the nodes near the
    /// ends. Compresses the nodes around `position` and those that have just moved away from an end.
    fn settle(&mut self, position: usize) {
        /// The buffer for the nodes shrinks if less than a quarter of it is used.
        const SLACK_MAX: usize = 4;
        let length = self.nodes.len();
        if self.nodes.capacity() > (length + NODES_KEPT) * SLACK_MAX {
            self.nodes.shrink_to(length * 2);
        }
        let depth = self.shape.compress_depth as usize;
        for near in 0..depth.max(1).min(length) {
            self.open_node(near);
            self.open_node(length - 1 - near);
        }
        if depth == 0 || length <= 2 * depth {
            return;
        }
        let mut compressor = lzf::Compressor::new();
        let inner = depth..length - depth;
        let around = position.saturating_sub(2)..=position.saturating_add(3);
        let moved_in = [inner.start, inner.start + 1, inner.end.saturating_sub(2), inner.end - 1];
        for touched in around.chain(moved_in) {
            if inner.contains(&touched) {
                self.nodes[touched].compress(&mut compressor);
            }
        }
    }
}

impl Chain for Quicklist {
    fn inner_len(&self) -> usize {
        self.nodes.len().saturating_sub(2)
    }

    fn untried_len(&self) -> usize {
        self.inner_len() - self.tried as usize
    }

    fn node_bytes(&self) -> usize {
        /// A node can grow after it was full, and a full one can have one short element.
        const ASSUMED_MIN_BYTES: usize = 256;
        ASSUMED_MIN_BYTES.max(self.node_bytes as usize)
    }

    /// Untried nodes are mostly near an end, or near the previous one.
    fn next_untried(&mut self) -> Option<Place> {
        let inner = 1..=self.inner_len();
        let previous = self.search_at as usize;
        let at_distance = |distance| {
            [previous + distance, previous.wrapping_sub(distance), 1 + distance, inner.end() - distance]
        };
        let mut positions =
            (0..*inner.end()).flat_map(at_distance).filter(|position| inner.contains(position));
        let position = positions.find(|position| !self.nodes[*position].is_tried())?;
        self.search_at = position as u32;
        Some(position as Place)
    }

    fn place_from(&self, place: Place, skipped: usize) -> Option<Place> {
        Some(place.max(1) + skipped as Place).filter(|place| *place <= self.inner_len() as Place)
    }

    fn content(&self, place: Place) -> Content<'_> {
        self.nodes[place as usize].content()
    }

    fn is_tried(&self, place: Place) -> bool {
        self.nodes[place as usize].is_tried()
    }

    fn owners(&self, place: Place) -> usize {
        self.nodes[place as usize].owners()
    }

    fn keep(&mut self, place: Place) {
        self.tried += u32::from(!self.is_tried(place));
        self.nodes[place as usize].keep();
    }

    fn close(&mut self, place: Place, block: Option<Block>) {
        let node = &mut self.nodes[place as usize];
        self.tried -= u32::from(node.is_tried());
        node.close(block);
        self.tried += u32::from(node.is_tried());
    }

    fn open(&mut self, place: Place) {
        self.open_node(place as usize);
    }
}

fn walk_node(
    node: &Node,
    offset: usize,
    towards: End,
    visit: &mut impl FnMut(Text<'_>) -> ControlFlow<()>,
) -> ControlFlow<()> {
    match node {
        Node::Packed { listpack, .. } => packed::walk(listpack, offset, towards, visit),
        Node::Plain { bytes, .. } => visit(Text::Shared(bytes)),
        Node::Compressed { .. } | Node::Cold { .. } => match node.part() {
            Part::Packed(listpack) => packed::walk(&listpack, offset, towards, visit),
            Part::Plain(bytes) => visit(Text::Bytes(&bytes)),
        },
    }
}

fn count_equal_in_node(node: &Node, needle: Needle<'_>) -> usize {
    let mut count = 0;
    let _ = walk_node(node, 0, End::Tail, &mut |text| {
        count += usize::from(needle.is(text));
        ControlFlow::Continue(())
    });
    count
}

/// Removes the matches from a node, except the first `skip`. The node may be empty afterwards.
fn remove_equal_in_node(
    node: &mut Node,
    needle: Needle<'_>,
    skip: &mut usize,
    limit: usize,
    compressor: &mut lzf::Compressor,
) -> usize {
    let was_compressed = node.is_compressed();
    let is_shared =
        if let Node::Packed { listpack, .. } = node { listpack.unshared().is_none() } else { false };
    let was_cold = matches!(node, Node::Cold { .. });
    if (was_compressed || was_cold || is_shared || node.is_tried()) && count_equal_in_node(node, needle) == 0
    {
        return 0;
    }
    node.decompress();
    let skipped = std::mem::take(skip);
    let removed = match node {
        Node::Packed { count, listpack, .. } => {
            let removed = packed::remove_equal(listpack.edit(), needle, skipped, limit);
            *count -= removed as u32;
            removed
        }
        Node::Plain { bytes, .. } if skipped == 0 && needle.is(Text::Shared(bytes)) => {
            *node = Node::packed(Listpack::new());
            1
        }
        _ => 0,
    };
    if was_compressed && !node.is_empty() {
        node.compress(compressor);
    }
    // One command can change all nodes, and these may not fit plain.
    if was_cold
        && !node.is_empty()
        && let Content::Plain(bytes) = node.content()
        && let Some(block) = provisional_block(bytes)
    {
        node.close(Some(block));
    }
    removed
}
