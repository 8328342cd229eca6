//! The heap block for a member and its score, and the pointers from the tree to this block.
//!
//! ```text
//! ┌ score 64 ┬ lead ┬ member … ┐
//! ```
//!
//! The `unsafe` code of sorted sets relies on three rules. A [`Scored`] is one owner of its block, and a
//! shared block does not change. The table of a [`super::tree::Tree`] owns its `Scored`s. A [`Link`] is only
//! followed while its table holds the block.

#![allow(unsafe_code, reason = "one heap block per member, and pointers to it")]

use super::nodes::ElementTarget;
use crate::sharing::record_left;
use crate::table::{Item, prefetch};
use crate::types::lead::Lead;
use shoal_protocol::size_class;
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::fmt;
use std::ptr::NonNull;

const SCORE_BYTES: usize = 8;
pub const MEMBER_MAX_BYTES: usize = 1 << 31;

const fn layout_for(member_bytes: usize) -> Layout {
    let size = size_class(SCORE_BYTES + Lead::prefix_for(member_bytes).own + member_bytes);
    // SAFETY: the alignment is a power of two, and members are far smaller than `isize::MAX`.
    unsafe { Layout::from_size_align_unchecked(size, SCORE_BYTES) }
}

/// An owned member with its score.
#[repr(transparent)]
pub struct Scored {
    block: NonNull<u8>,
}

// SAFETY: the block is not bound to a thread.
unsafe impl Send for Scored {}

impl Scored {
    /// # Panics
    /// The member is longer than [`MEMBER_MAX_BYTES`].
    pub fn new(score: f64, member: &[u8]) -> Self {
        assert!(member.len() <= MEMBER_MAX_BYTES, "a member of {} bytes", member.len());
        let layout = layout_for(member.len());
        // SAFETY: the layout is not empty, because it includes the score.
        let Some(block) = NonNull::new(unsafe { alloc(layout) }) else { handle_alloc_error(layout) };
        let prefix = Lead::prefix_for(member.len());
        // SAFETY: the block has space for the score, the encoded length and the member.
        unsafe {
            block.cast::<f64>().write(score);
            Lead::write(block.add(SCORE_BYTES), prefix);
            std::ptr::copy_nonoverlapping(
                member.as_ptr(),
                block.add(SCORE_BYTES + prefix.own).as_ptr(),
                member.len(),
            );
        }
        Self { block }
    }

    #[inline]
    pub fn score(&self) -> f64 {
        // SAFETY: every block begins with its score.
        unsafe { self.block.cast::<f64>().read() }
    }

    /// Changes the score. A shared block is replaced, so that its links become invalid.
    pub fn set_score(&mut self, score: f64) {
        if self.is_shared() {
            *self = Self::new(score, self.member());
        } else {
            // SAFETY: every block begins with its score, and this is the only owner.
            unsafe { self.block.cast::<f64>().write(score) };
        }
    }

    #[inline]
    fn lead(&self) -> Lead {
        // SAFETY: the lead follows the score.
        unsafe { Lead::at(self.block.add(SCORE_BYTES)) }
    }

    pub fn is_shared(&self) -> bool {
        self.lead().is_shared()
    }

    #[inline]
    pub fn member(&self) -> &[u8] {
        let prefix = self.lead().prefix();
        // SAFETY: the bytes of the member follow the encoded length. They live as long as the borrow.
        unsafe {
            std::slice::from_raw_parts(self.block.add(SCORE_BYTES + prefix.own).as_ptr(), prefix.length)
        }
    }

    pub fn address(&self) -> *const u8 {
        self.block.as_ptr()
    }

    /// Bytes taken from the allocator.
    pub fn size_bytes(&self) -> usize {
        layout_for(self.member().len()).size()
    }

    /// The place before or behind this element. Its link is only compared with others.
    #[inline]
    pub fn place(&self, behind: bool) -> ElementTarget<'_> {
        ElementTarget { score: self.score(), member: self.member(), behind, link: Some(Link(self.block)) }
    }

    /// A pointer to the block.
    ///
    /// # Safety
    /// The caller does not follow the link after the block was freed, or while the score changes.
    #[inline]
    pub unsafe fn link(&self) -> Link {
        Link(self.block)
    }
}

// SAFETY: the pointer is the heap address of the block. The block does not move while the pointer owns it.
unsafe impl Item for Scored {
    #[inline]
    fn key(&self) -> &[u8] {
        self.member()
    }

    #[inline]
    fn into_pointer(self) -> NonNull<u8> {
        std::mem::ManuallyDrop::new(self).block
    }

    #[inline]
    unsafe fn from_pointer(pointer: NonNull<u8>) -> Self {
        Self { block: pointer }
    }
}

impl Drop for Scored {
    fn drop(&mut self) {
        let layout = layout_for(self.member().len());
        if self.lead().remove_owner() {
            // SAFETY: the block was allocated with this layout and is not used again.
            unsafe { dealloc(self.block.as_ptr(), layout) };
        } else {
            record_left(layout.size());
        }
    }
}

impl Clone for Scored {
    #[inline]
    fn clone(&self) -> Self {
        if self.lead().add_owner() {
            return Self { block: self.block };
        }
        record_left(self.size_bytes());
        Self::new(self.score(), self.member())
    }
}

impl fmt::Debug for Scored {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.score(), String::from_utf8_lossy(self.member()))
    }
}

/// A pointer to a member with its score, without ownership.
/// The creator of a link guarantees that it is not followed after the block was freed. See [`Scored::link`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Link(NonNull<u8>);

// SAFETY: the block is not bound to a thread. A link moves together with the owner of the block.
unsafe impl Send for Link {}

// SAFETY: a link only reads, and each tree that shares its node is an owner of the block.
unsafe impl Sync for Link {}

impl Link {
    #[inline]
    pub fn score(&self) -> f64 {
        // SAFETY: every block begins with its score.
        // The creator of the link guarantees that the block exists.
        unsafe { self.0.cast::<f64>().read() }
    }

    #[inline]
    pub fn member(&self) -> &[u8] {
        // SAFETY: a `Scored` consists only of this pointer, so a reference to the pointer is a valid
        // reference to a `Scored`. The creator of the link guarantees that the block exists.
        unsafe { (*std::ptr::from_ref(&self.0).cast::<Scored>()).member() }
    }

    #[inline]
    pub fn prefetch(self) {
        prefetch(self.0.as_ptr().cast());
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.score(), String::from_utf8_lossy(self.member()))
    }
}
