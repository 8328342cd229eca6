//! The output buffer of a connection.
//!
//! ```text
//! Reply ──▶ OutputBuffer:  [sealed block][shared value][sealed block] … [tail ▒▒▒▒]
//!                            ▲ the socket takes bytes here               ▲ replies are written here
//! ```
//!
//! Short replies are written into the tail. Large values are not copied.
//! The buffer keeps a reference to them.
//!
//! A gap keeps the place for the rest of a long reply. Nothing behind it is sent until it is filled. It
//! counts as one pending byte, so it is held and approved like the bytes around it. A withheld reply stops
//! the output like a gap.

use super::guard::Guard;
use crate::block_bytes;
use crate::request::SharedBytes;
use std::collections::VecDeque;
use std::io::IoSlice;
use std::sync::Arc;

/// The size at which the tail becomes a sealed block.
pub(super) const BLOCK_BYTES: usize = 64 * 1024;
/// The minimum size of shared values that are referenced instead of copied.
pub const SHARE_FROM_BYTES: usize = 32 * 1024;
/// Capacity that an emptied buffer keeps.
pub const KEPT_BYTES: usize = 4 * 1024;

#[derive(Clone, Debug)]
enum Block {
    Owned(Vec<u8>),
    Shared(SharedBytes),
    Gap,
    /// A reply that must not leave yet.
    Withheld(Vec<u8>),
}

impl Block {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Owned(bytes) | Self::Withheld(bytes) => bytes,
            Self::Shared(bytes) => bytes,
            Self::Gap => &[0],
        }
    }
}

/// The pending output for one client.
#[derive(Clone, Debug, Default)]
pub struct OutputBuffer {
    sealed: VecDeque<Block>,
    sealed_bytes: usize,
    pub(super) tail: Vec<u8>,
    /// The number of bytes of the first block that were sent.
    sent: usize,
    /// The number of blocks that were removed from the front since the buffer was created.
    popped: usize,
    /// The size of the last tail whose memory was freed. The next one will probably be as large.
    pub(super) expected: usize,
    /// The number of pending bytes at the front that need not wait.
    /// Only a server that holds replies counts them.
    approved: usize,
    /// The number of bytes behind these that must wait. While there are any, only approved bytes can be sent.
    held: usize,
    /// The number of gaps and withheld replies.
    gaps: usize,
    pub(super) guard: Guard,
}

/// A position in an [`OutputBuffer`]. Callers can remove the bytes after it, or insert a length there later.
#[derive(Clone, Copy, Debug)]
pub struct OutputPosition {
    block: usize,
    offset: usize,
}

impl OutputBuffer {
    pub fn new() -> Self {
        Self::default()
    }

    /// The number of pending bytes.
    pub fn len(&self) -> usize {
        self.sealed_bytes + self.tail.len() - self.sent
    }

    /// Whether no bytes are pending.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether some pending bytes must not be sent yet.
    pub fn has_held(&self) -> bool {
        self.held > 0
    }

    /// Whether no pending bytes are held, or new since the last approval.
    pub fn is_approved(&self) -> bool {
        self.approved >= self.len()
    }

    /// Lets the new bytes leave without waiting, unless earlier ones are held.
    pub fn approve_new(&mut self) {
        if self.held == 0 {
            self.approved = self.len();
        }
    }

    /// Keeps the bytes that are neither approved nor held from being sent. Returns their number.
    pub fn hold_new(&mut self) -> usize {
        let count = self.len().saturating_sub(self.approved + self.held);
        self.held += count;
        count
    }

    /// Lets the first held bytes leave.
    pub fn release(&mut self, count: usize) {
        let count = count.min(self.held);
        self.approved += count;
        self.held -= count;
    }

    /// The number of pending blocks, as `CLIENT LIST` shows it.
    pub fn block_count(&self) -> usize {
        self.sealed.len()
    }

    /// The size of the allocated memory.
    pub fn capacity_bytes(&self) -> usize {
        self.sealed_bytes + self.tail.capacity()
    }

    /// The memory that would be free without this buffer.
    /// Shared values count in equal parts for all their users.
    pub fn own_bytes(&self) -> usize {
        let own_part = |block: &Block| match block {
            Block::Owned(bytes) | Block::Withheld(bytes) => block_bytes(bytes.capacity()),
            Block::Shared(bytes) => block_bytes(bytes.capacity()) / Arc::strong_count(bytes),
            Block::Gap => 0,
        };
        block_bytes(self.tail.capacity()) + self.sealed.iter().map(own_part).sum::<usize>()
    }

    /// The part of [`OutputBuffer::own_bytes`] in values that have further users.
    pub fn partly_own_bytes(&self) -> usize {
        let part = |block: &Block| match block {
            Block::Shared(bytes) if Arc::strong_count(bytes) > 1 => {
                block_bytes(bytes.capacity()) / Arc::strong_count(bytes)
            }
            _ => 0,
        };
        self.sealed.iter().map(part).sum()
    }

    /// The memory that the blocks have asked for, before the allocator rounds it up.
    #[cfg(test)]
    pub(super) fn requested_bytes(&self) -> usize {
        let capacity = |block: &Block| match block {
            Block::Owned(bytes) | Block::Withheld(bytes) => bytes.capacity(),
            Block::Shared(bytes) => bytes.capacity(),
            Block::Gap => 0,
        };
        self.tail.capacity() + self.sealed.iter().map(capacity).sum::<usize>()
    }

    /// The size of the values that this buffer shares with keys or other buffers.
    pub fn shared_bytes(&self) -> usize {
        self.sealed.iter().map(|block| if let Block::Shared(bytes) = block { bytes.len() } else { 0 }).sum()
    }

    /// Appends bytes.
    #[inline]
    pub fn extend(&mut self, bytes: &[u8]) {
        crate::copying::append(&mut self.tail, bytes);
        self.seal_if_full();
    }

    #[inline]
    pub(super) fn seal_if_full(&mut self) {
        if self.tail.len() >= BLOCK_BYTES {
            self.seal();
        }
    }

    /// Copies a long string into a block of its own, after its header. An insertion before it then need not
    /// move it.
    #[inline(never)]
    pub(super) fn extend_long(&mut self, bytes: &[u8]) {
        // The guard sees one block, so the header of a value cannot use up its room.
        let added_bytes = self.tail.len() + bytes.len();
        if !self.guard.admit(added_bytes) {
            return self.tail.clear();
        }
        self.sealed_bytes += added_bytes;
        let mut before = std::mem::take(&mut self.tail);
        before.shrink_to_fit();
        self.sealed.extend([Block::Owned(before), Block::Owned(bytes.to_vec())]);
    }

    /// Appends a shared value, by reference if it is large.
    pub fn extend_shared(&mut self, bytes: &SharedBytes) {
        if bytes.len() < SHARE_FROM_BYTES {
            self.extend(bytes);
        } else {
            self.share(bytes);
        }
    }

    /// Appends a reference to bytes that are not empty.
    pub fn share(&mut self, bytes: &SharedBytes) {
        self.seal();
        if self.guard.admit_shared(bytes.len()) {
            self.sealed_bytes += bytes.len();
            self.sealed.push_back(Block::Shared(bytes.clone()));
        }
    }

    /// Appends bytes that nothing else holds. Many are not copied.
    pub fn extend_owned(&mut self, bytes: Vec<u8>) {
        if bytes.len() < SHARE_FROM_BYTES {
            return self.extend(&bytes);
        }
        self.seal();
        if self.guard.admit(bytes.len()) {
            self.sealed_bytes += bytes.len();
            self.sealed.push_back(Block::Shared(bytes.into()));
        }
    }

    /// Keeps the place for bytes that [`OutputBuffer::fill_gap`] brings later.
    pub fn leave_gap(&mut self) {
        self.seal();
        self.sealed.push_back(Block::Gap);
        self.sealed_bytes += 1;
        self.gaps += 1;
    }

    #[inline]
    pub fn has_gap(&self) -> bool {
        self.gaps > 0
    }

    pub fn gap_count(&self) -> usize {
        self.gaps
    }

    /// Keeps the bytes after `mark`, and all later ones, from being sent until
    /// [`OutputBuffer::give_withheld`].
    pub fn withhold(&mut self, mark: OutputPosition) {
        let reply = self.split_off(mark);
        self.seal();
        self.sealed_bytes += reply.len();
        self.sealed.push_back(Block::Withheld(reply));
        self.gaps += 1;
    }

    pub fn has_withheld(&self) -> bool {
        self.gaps > 0 && self.sealed.iter().any(|block| matches!(block, Block::Withheld(_)))
    }

    /// Lets the first withheld reply leave.
    pub fn give_withheld(&mut self) {
        for block in &mut self.sealed {
            if let Block::Withheld(reply) = block {
                *block = Block::Owned(std::mem::take(reply));
                self.gaps -= 1;
                return;
            }
        }
    }

    /// The index of the first gap and the number of pending bytes before it, if that number is below `bytes`.
    fn first_gap(&self, bytes: usize) -> Option<(usize, usize)> {
        let mut before = 0;
        for (index, block) in self.sealed.iter().enumerate() {
            match block {
                _ if before >= bytes.saturating_add(self.sent) => break,
                Block::Gap => return Some((index, before - self.sent)),
                block => before += block.bytes().len(),
            }
        }
        None
    }

    /// Whether fewer than `bytes` are pending before the first gap, and it is not held.
    pub fn is_gap_within(&self, bytes: usize) -> bool {
        self.first_gap(bytes).is_some_and(|(_, before)| self.held == 0 || before < self.approved)
    }

    /// Moves all bytes of `slice` to the place before the first gap, which is not held.
    /// With `is_last`, the gap ends.
    pub fn fill_gap(&mut self, slice: &mut OutputBuffer, is_last: bool) {
        let Some((index, before)) = self.first_gap(usize::MAX) else { return };
        slice.seal();
        let ended = usize::from(is_last);
        if before < self.approved {
            self.approved = self.approved + slice.len() - ended;
        }
        self.sealed_bytes = self.sealed_bytes + slice.len() - ended;
        self.gaps -= ended;
        self.sealed.drain(index..index + ended);
        for (offset, block) in std::mem::take(slice).sealed.into_iter().enumerate() {
            self.sealed.insert(index + offset, block);
        }
    }

    /// Like [`OutputBuffer::append`], without a copy. Nothing of `other` was sent.
    pub fn take_blocks(&mut self, other: &mut OutputBuffer) {
        self.seal();
        other.seal();
        self.sealed_bytes += other.len();
        self.sealed.append(&mut std::mem::take(other).sealed);
    }

    /// Moves all bytes of `other`, which has no gap, to the end of this buffer.
    pub fn append(&mut self, other: &mut OutputBuffer) {
        debug_assert!(!other.has_gap());
        if other.sealed.is_empty() {
            // The fast path for short replies. Both buffers keep their memory.
            self.extend(&other.tail[other.sent..]);
            other.sent = 0;
            other.approved = 0;
            other.tail.clear();
            return;
        }
        let mut skip = std::mem::take(&mut other.sent);
        for block in other.sealed.drain(..) {
            match block {
                Block::Shared(bytes) if skip == 0 => self.extend_shared(&bytes),
                block => self.extend(&block.bytes()[skip..]),
            }
            skip = 0;
        }
        self.extend(&other.tail[skip..]);
        other.clear();
    }

    /// Discards all pending bytes.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Discards all pending bytes, but keeps the memory of short replies.
    pub fn recycle(&mut self) {
        if self.sealed.is_empty() {
            self.sent = 0;
            self.approved = 0;
            self.recycle_tail();
        } else {
            self.clear();
        }
    }

    fn recycle_tail(&mut self) {
        if self.tail.capacity() > KEPT_BYTES {
            self.expected = self.tail.len().min(BLOCK_BYTES);
            self.tail = Vec::new();
        }
        self.tail.clear();
    }

    /// Reserves the memory for a reply of the usual size at once, instead of in many steps.
    #[inline]
    pub(super) fn begin(&mut self) {
        if self.tail.capacity() == 0 {
            self.tail.reserve(self.expected);
        }
    }

    /// The position of the next byte.
    pub fn mark(&self) -> OutputPosition {
        OutputPosition { block: self.popped + self.sealed.len(), offset: self.tail.len() }
    }

    /// The first contiguous bytes written after `mark`, or an empty slice.
    /// Bytes after the mark must not have been sent.
    pub fn written_after(&self, mark: OutputPosition) -> &[u8] {
        let blocks = self.sealed.iter().map(Block::bytes).chain(std::iter::once(self.tail.as_slice()));
        let mut after = blocks.skip(mark.block - self.popped.min(mark.block));
        let first = after.next().and_then(|block| block.get(mark.offset..)).unwrap_or_default();
        if first.is_empty() { after.find(|block| !block.is_empty()).unwrap_or_default() } else { first }
    }

    /// Removes all bytes written after `mark`. Bytes after the mark must not have been sent.
    pub fn truncate(&mut self, mark: OutputPosition) {
        while self.popped + self.sealed.len() > mark.block {
            let Some(block) = self.sealed.pop_back() else { break };
            self.sealed_bytes -= block.bytes().len();
            if let Block::Owned(bytes) = block {
                self.tail = bytes;
            } else {
                self.tail.clear();
            }
        }
        self.tail.truncate(mark.offset);
        self.approved = self.approved.min(self.len());
    }

    /// Removes and returns all bytes written after `mark`. Bytes after the mark must not have been sent.
    pub fn split_off(&mut self, mark: OutputPosition) -> Vec<u8> {
        let first = mark.block - self.popped.min(mark.block);
        let mut blocks = self.sealed.iter().skip(first).map(Block::bytes).chain([self.tail.as_slice()]);
        let mut bytes = blocks.next().map(|block| block[mark.offset..].to_vec()).unwrap_or_default();
        blocks.for_each(|block| bytes.extend_from_slice(block));
        self.truncate(mark);
        bytes
    }

    pub(super) fn insert(&mut self, mark: OutputPosition, bytes: &[u8]) {
        // The marked block may have been dropped.
        if self.is_cut() {
            return;
        }
        let index = mark.block - self.popped;
        if index == self.sealed.len() {
            self.tail.splice(mark.offset..mark.offset, bytes.iter().copied());
        } else if let Some(Block::Owned(block)) = self.sealed.get_mut(index) {
            block.splice(mark.offset..mark.offset, bytes.iter().copied());
            self.sealed_bytes += bytes.len();
        } else {
            // The mark was at the start of an empty tail, and a shared block follows it directly.
            self.sealed.insert(index, Block::Owned(bytes.to_vec()));
            self.sealed_bytes += bytes.len();
        }
    }

    #[inline(never)]
    fn seal(&mut self) {
        if self.tail.is_empty() {
            return;
        }
        if !self.guard.admit(self.tail.len()) {
            return self.tail.clear();
        }
        self.sealed_bytes += self.tail.len();
        // A block counts with its length, so it keeps no spare room.
        let mut block = std::mem::take(&mut self.tail);
        block.shrink_to_fit();
        self.sealed.push_back(Block::Owned(block));
    }

    /// The first contiguous pending bytes.
    pub fn front(&self) -> &[u8] {
        match self.sealed.front() {
            Some(block) => &block.bytes()[self.sent..],
            None => &self.tail[self.sent..],
        }
    }

    /// Whether [`OutputBuffer::front`] returns all pending bytes.
    pub fn is_contiguous(&self) -> bool {
        self.sealed.is_empty()
    }

    /// The pending bytes that are not held or behind a gap, as at most `limit` slices for one vectored write.
    pub fn slices(&self, limit: usize) -> Vec<IoSlice<'_>> {
        let sealed = self.sealed.iter().take_while(|block| !matches!(block, Block::Gap | Block::Withheld(_)));
        let blocks = sealed.map(Block::bytes).chain((!self.has_gap()).then_some(self.tail.as_slice()));
        let mut skip = self.sent;
        let mut left = if self.held > 0 { self.approved } else { usize::MAX };
        let mut slices = Vec::new();
        for block in blocks.take(limit) {
            let count = block.len().saturating_sub(skip).min(left);
            if count > 0 {
                slices.push(IoSlice::new(&block[skip..skip + count]));
            }
            skip = 0;
            left -= count;
        }
        slices
    }

    /// Removes the first `count` bytes after they were sent.
    pub fn consume(&mut self, count: usize) {
        self.sent += count;
        self.approved = self.approved.saturating_sub(count);
        while let Some(block) = self.sealed.front() {
            let length = block.bytes().len();
            if self.sent < length {
                return;
            }
            self.sent -= length;
            self.sealed_bytes -= length;
            self.sealed.pop_front();
            self.popped += 1;
        }
        if self.sent >= self.tail.len() {
            self.sent = 0;
            self.recycle_tail();
        }
    }

    /// Frees the memory of an empty buffer.
    pub fn shrink(&mut self) {
        if self.is_empty() {
            self.tail = Vec::new();
            self.sealed = VecDeque::new();
        }
    }

    /// A copy of the pending bytes that are not held, for tests and in-process callers.
    pub fn to_vec(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.len());
        for slice in self.slices(usize::MAX) {
            bytes.extend_from_slice(&slice);
        }
        bytes
    }
}
