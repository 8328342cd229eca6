//! Bytes on the heap behind one thin pointer. Small collections use them as storage.
//!
//! ```text
//! ┌ length 32 ┬ bytes … ┬ slack up to the allocator's size class ┐
//! ┌ length 32, ROOMY ┬ block 32 ┬ gap 32 ┬ gap … ┬ bytes … ┬ slack … ┐
//! ┌ length 32, ROOMY ┬ distance 32, PACKED ┬ 0 ┬ bytes … ┐                 a part of a [`Pack`]
//! ```
//!
//! A `Vec<u8>` takes three words in its owner, and this type takes one. Bytes that often change at their ends
//! can be made *roomy*. They then have free space before and after them, and a change moves only the bytes up
//! to the nearer end. The `unsafe` code relies on two facts. The block was allocated with the layout that
//! follows from its length, or from its block word if it is roomy. The number of initialised bytes is the
//! stored length.
//!
//! Bytes that will hardly change again can share a block with others ([`ThinBytes::pack`]).
//! They get their own block with the first change of their length.

#![allow(unsafe_code, reason = "bytes behind one thin pointer, for small collections")]

mod pack;

pub use pack::Pack;

use shoal_protocol::{copying, size_class};
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error, realloc};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;

pub const MAX_BYTES: usize = (1 << 31) - 1;

const LENGTH_BYTES: usize = size_of::<u32>();
const ALIGNMENT: usize = 8;
/// The bit of the length word that marks a roomy block, which has two more header words.
const ROOMY: u32 = 1 << 31;
/// The bit of the block word that marks a part of a pack.
/// The rest of the word is the distance from the start of the pack.
const PACKED: u32 = 1 << 31;
/// The size of the header. Its words are the length, the block size and the gap.
const ROOMY_HEADER_BYTES: usize = 3 * size_of::<u32>();
/// The maximum number of bytes in a roomy block.
const ROOMY_MAX_BYTES: usize = 1 << 20;

/// Bytes on the heap that grow and shrink in place where the allocator allows it.
pub struct ThinBytes {
    block: NonNull<u8>,
}

// SAFETY: the block is not bound to a thread.
unsafe impl Send for ThinBytes {}
// SAFETY: a shared reference only reads.
unsafe impl Sync for ThinBytes {}

/// The size of a new roomy block for `length` bytes.
/// It has space for a quarter more bytes, plus a fixed reserve.
const fn roomy_block_bytes(length: usize) -> usize {
    const ROOM_MIN_BYTES: usize = 64;
    size_class(ROOMY_HEADER_BYTES + length + length / 4 + ROOM_MIN_BYTES)
}

const fn roomy_layout(block_bytes: usize) -> Layout {
    // SAFETY: the alignment is a power of two, and roomy blocks are far smaller than `isize::MAX`.
    unsafe { Layout::from_size_align_unchecked(block_bytes, ALIGNMENT) }
}

const fn layout_for(length: usize) -> Layout {
    // SAFETY: the alignment is a power of two, and lengths are far below `isize::MAX`.
    unsafe { Layout::from_size_align_unchecked(size_class(LENGTH_BYTES + length), ALIGNMENT) }
}

/// Writes `pieces` one after another and returns the end of the last one.
///
/// # Safety
/// `to` must have space for all pieces, and no piece may overlap this space.
#[inline]
unsafe fn write_pieces(mut to: *mut u8, pieces: &[&[u8]]) -> *mut u8 {
    for piece in pieces {
        // SAFETY: the caller guarantees space for all pieces without overlap.
        unsafe {
            match piece {
                // Listpack elements have many single-byte pieces. A direct write is faster than a call.
                [byte] => to.write(*byte),
                _ => copying::fill(std::slice::from_raw_parts_mut(to.cast(), piece.len()), piece),
            }
            to = to.add(piece.len());
        }
    }
    to
}

impl ThinBytes {
    /// A copy of these bytes.
    ///
    /// # Panics
    /// `bytes` is longer than [`MAX_BYTES`].
    pub fn new(bytes: &[u8]) -> Self {
        assert!(bytes.len() <= MAX_BYTES, "{} bytes do not fit", bytes.len());
        let layout = layout_for(bytes.len());
        // SAFETY: the layout is not empty, because it holds at least the length.
        let Some(block) = NonNull::new(unsafe { alloc(layout) }) else { handle_alloc_error(layout) };
        // SAFETY: the block has space for the length word and all bytes.
        unsafe {
            block.cast::<u32>().write(bytes.len() as u32);
            write_pieces(block.as_ptr().add(LENGTH_BYTES), &[bytes]);
        }
        Self { block }
    }

    #[inline]
    fn word(&self) -> u32 {
        // SAFETY: every block begins with its length.
        unsafe { self.block.cast::<u32>().read() }
    }

    #[inline]
    fn length(&self) -> usize {
        (self.word() & !ROOMY) as usize
    }

    /// Whether the header has three words.
    #[inline]
    fn is_roomy(&self) -> bool {
        self.word() & ROOMY != 0
    }

    /// The distance from the start of the pack, if the bytes are in one.
    #[inline]
    fn distance(&self) -> Option<usize> {
        let block = if self.is_roomy() { self.room().0 as u32 } else { 0 };
        (block & PACKED != 0).then_some((block & !PACKED) as usize)
    }

    /// Whether the bytes share a block with others.
    pub fn is_packed(&self) -> bool {
        self.distance().is_some()
    }

    /// The space that the bytes need in a pack.
    pub fn packed_bytes(&self) -> usize {
        (ROOMY_HEADER_BYTES + self.length()).next_multiple_of(size_of::<u32>())
    }

    /// Moves the bytes to a pack. Does nothing if it is too small.
    pub fn pack(&mut self, pack: &mut Pack) {
        let Some((block, distance)) = pack.reserve(ROOMY_HEADER_BYTES + self.length()) else { return };
        // SAFETY: the place has space for the three words and all bytes. It is aligned for the words.
        unsafe {
            let words = block.cast::<u32>();
            words.write(self.length() as u32 | ROOMY);
            words.add(1).write(distance as u32 | PACKED);
            words.add(2).write(0);
            write_pieces(block.as_ptr().add(ROOMY_HEADER_BYTES), &[self]);
        }
        *self = Self { block };
    }

    /// Size of the block and length of the gap. Only roomy bytes have these words.
    #[inline]
    fn room(&self) -> (usize, usize) {
        debug_assert!(self.is_roomy());
        // SAFETY: a roomy block begins with three words.
        unsafe {
            let words = self.block.cast::<u32>();
            (words.add(1).read() as usize, words.add(2).read() as usize)
        }
    }

    /// The offset of the bytes in the block.
    #[inline]
    fn offset(&self) -> usize {
        if self.is_roomy() { ROOMY_HEADER_BYTES + self.room().1 } else { LENGTH_BYTES }
    }

    #[inline]
    fn layout(&self) -> Layout {
        if self.is_roomy() { roomy_layout(self.room().0) } else { layout_for(self.length()) }
    }

    /// The number of bytes taken from the allocator.
    pub fn size_bytes(&self) -> usize {
        if self.is_packed() { self.packed_bytes() } else { self.layout().size() }
    }

    /// The address of the block, for prefetching. The call does not read it.
    #[inline]
    pub fn address(&self) -> *const u8 {
        self.block.as_ptr()
    }

    /// Reserves space at both ends for later changes. Very large blocks stay as they are.
    #[inline]
    pub fn make_roomy(&mut self) {
        if !self.is_roomy() && self.length() <= ROOMY_MAX_BYTES {
            *self = self.roomy_with(self.length(), 0, &[], false);
        }
    }

    /// Gives up the space that [`ThinBytes::make_roomy`] made.
    pub fn compact(&mut self) {
        if self.is_roomy() && !self.is_packed() {
            *self = Self::new(self);
        }
    }

    /// Replaces `removed` bytes from `at` on with `pieces`.
    ///
    /// # Panics
    /// The range is outside the bytes, or the result is longer than [`MAX_BYTES`].
    pub fn splice<const COUNT: usize>(&mut self, at: usize, removed: usize, pieces: &[&[u8]; COUNT]) {
        let before = self.length();
        assert!(removed <= before && at <= before - removed, "{at}+{removed} of {before}");
        let added: usize = pieces.iter().map(|piece| piece.len()).sum();
        let after = before - removed + added;
        assert!(after <= MAX_BYTES, "{after} bytes do not fit");
        if self.is_roomy() {
            return self.splice_roomy(at, removed, pieces, added);
        }
        let tail = before - at - removed;
        if after > before {
            self.resize_block(before, after);
        }
        // SAFETY: the block grows before the bytes move and shrinks after that, so it holds both the old and
        // the new bytes. The tail moves as a whole. The gap before it is as long as all pieces together.
        unsafe {
            let bytes = self.block.as_ptr().add(LENGTH_BYTES);
            if removed != added {
                std::ptr::copy(bytes.add(at + removed), bytes.add(at + added), tail);
            }
            write_pieces(bytes.add(at), pieces);
        }
        if after < before {
            self.resize_block(before, after);
        }
        // SAFETY: every block begins with its length.
        unsafe { self.block.cast::<u32>().write(after as u32) };
    }

    /// Same as [`ThinBytes::splice`], for roomy bytes.
    /// The caller has checked the range and the resulting length.
    fn splice_roomy<const COUNT: usize>(
        &mut self,
        at: usize,
        removed: usize,
        pieces: &[&[u8]; COUNT],
        added: usize,
    ) {
        if self.is_packed() {
            *self = Self::new(self);
            return self.splice(at, removed, pieces);
        }
        let before = self.length();
        let after = before - removed + added;
        let (block_bytes, gap) = self.room();
        let tail = before - at - removed;
        let in_front = at <= tail;
        let room = if in_front { gap } else { block_bytes - ROOMY_HEADER_BYTES - gap - before };
        if after > ROOMY_MAX_BYTES {
            self.compact();
            return self.splice(at, removed, pieces);
        }
        if added > room + removed || block_bytes > 2 * roomy_block_bytes(after) {
            *self = self.roomy_with(at, removed, pieces, in_front);
            return;
        }
        // SAFETY: a block consists of header, gap, bytes and slack. A change near the front moves the prefix,
        // and the gap has space for the difference. A change near the end moves the tail, and the slack has
        // space for the difference. In both cases the pieces fit between prefix and tail.
        unsafe {
            let bytes = self.block.as_ptr().add(ROOMY_HEADER_BYTES + gap);
            let to = if in_front {
                let moved = bytes.add(removed).sub(added);
                std::ptr::copy(bytes, moved, at);
                self.block.cast::<u32>().add(2).write((gap + removed - added) as u32);
                moved.add(at)
            } else {
                std::ptr::copy(bytes.add(at + removed), bytes.add(at + added), tail);
                bytes.add(at)
            };
            write_pieces(to, pieces);
            self.block.cast::<u32>().write(after as u32 | ROOMY);
        }
    }

    /// Returns a roomy copy in which `pieces` replace `removed` bytes from `at` on.
    /// All free space is at one end, at the front if `in_front` is set.
    fn roomy_with(&self, at: usize, removed: usize, pieces: &[&[u8]], in_front: bool) -> Self {
        let prefix = &self[..at];
        let tail = &self[at + removed..];
        let length = at + pieces.iter().map(|piece| piece.len()).sum::<usize>() + tail.len();
        let block_bytes = roomy_block_bytes(length);
        let gap = if in_front { block_bytes - ROOMY_HEADER_BYTES - length } else { 0 };
        let layout = roomy_layout(block_bytes);
        // SAFETY: the layout is not empty, because it holds at least the three words.
        let Some(block) = NonNull::new(unsafe { alloc(layout) }) else { handle_alloc_error(layout) };
        // SAFETY: the block has space for the three words, the gap and all bytes.
        unsafe {
            let words = block.cast::<u32>();
            words.write(length as u32 | ROOMY);
            words.add(1).write(block_bytes as u32);
            words.add(2).write(gap as u32);
            let to = write_pieces(block.as_ptr().add(ROOMY_HEADER_BYTES + gap), &[prefix]);
            write_pieces(write_pieces(to, pieces), &[tail]);
        }
        Self { block }
    }

    fn resize_block(&mut self, before: usize, after: usize) {
        let old = layout_for(before);
        let new = layout_for(after);
        if old.size() == new.size() {
            return;
        }
        // SAFETY: the block was allocated with the old layout, and the new size is not zero.
        let moved = unsafe { realloc(self.block.as_ptr(), old, new.size()) };
        let Some(block) = NonNull::new(moved) else { handle_alloc_error(new) };
        self.block = block;
    }
}

impl Deref for ThinBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: the block holds this number of initialised bytes at the offset.
        // They live as long as the borrow.
        unsafe { std::slice::from_raw_parts(self.block.as_ptr().add(self.offset()), self.length()) }
    }
}

impl DerefMut for ThinBytes {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        let offset = self.offset();
        let length = self.length();
        // SAFETY: the block holds this number of initialised bytes at the offset. The borrow is exclusive.
        unsafe { std::slice::from_raw_parts_mut(self.block.as_ptr().add(offset), length) }
    }
}

impl Drop for ThinBytes {
    fn drop(&mut self) {
        match self.distance() {
            // SAFETY: the pack begins at this distance before the bytes, which are not used again.
            Some(distance) => unsafe { pack::release(self.block.sub(distance)) },
            // SAFETY: the block was allocated with this layout and is not used again.
            None => unsafe { dealloc(self.block.as_ptr(), self.layout()) },
        }
    }
}

impl Clone for ThinBytes {
    fn clone(&self) -> Self {
        Self::new(self)
    }
}

impl fmt::Debug for ThinBytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes() {
        for (bytes, class) in [
            (1, 8),
            (8, 8),
            (9, 16),
            (64, 64),
            (65, 80),
            (80, 80),
            (81, 96),
            (128, 128),
            (129, 160),
            (257, 320),
            (8192, 8192),
            (8193, 10240),
        ] {
            assert_eq!(size_class(bytes), class, "{bytes}");
        }
    }

    #[test]
    fn splicing_does_what_a_vector_does() {
        let mut state = 7u64;
        let mut random = |below: usize| {
            state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            (state >> 33) as usize % below.max(1)
        };
        let mut thin = ThinBytes::new(b"");
        let mut model = Vec::new();
        for step in 0..3000 {
            let at = random(model.len() + 1);
            let removed = random((model.len() - at).min(60) + 1);
            let first = vec![step as u8; random(40)];
            let second = vec![!step as u8; random(20)];
            match random(50) {
                0 => thin.make_roomy(),
                1 => thin.compact(),
                _ => {}
            }
            // Most changes are near an end, as in a queue.
            let at = match random(4) {
                0 => at,
                1 => model.len() - removed,
                _ => 0,
            };
            thin.splice(at, removed, &[&first, &second]);
            model.splice(at..at + removed, first.into_iter().chain(second));
            assert_eq!(*thin, *model);
            assert!(thin.size_bytes() <= 3 * model.len() + 300, "{} for {}", thin.size_bytes(), model.len());
            if model.len() > 4000 {
                thin.splice(0, model.len(), &[]);
                model.clear();
            }
        }
        assert_eq!(*thin.clone(), *model);
    }

    #[test]
    fn packed_bytes_are_independent() {
        let texts: Vec<Vec<u8>> = (0..20).map(|number| vec![number; usize::from(number) * 7]).collect();
        let mut thin: Vec<_> = texts.iter().map(|text| ThinBytes::new(text)).collect();
        // The last ones do not fit.
        let mut pack = Pack::with_capacity(thin[..17].iter().map(ThinBytes::packed_bytes).sum());
        thin.iter_mut().for_each(|bytes| bytes.pack(&mut pack));
        drop(pack);
        assert!(thin[..17].iter().all(ThinBytes::is_packed) && !thin[19].is_packed());
        assert_eq!(thin[3].size_bytes(), 36, "three words and 21 bytes");
        thin[4][0] = 99;
        thin[5].splice(1, 2, &[b"spliced"]);
        thin[6].make_roomy();
        thin[7].compact();
        let copy = thin[8].clone();
        assert_eq!([4, 5, 6, 7].map(|index: usize| thin[index].is_packed()), [true, false, true, true]);
        assert_eq!((copy.is_packed(), &*copy), (false, &*texts[8]));
        for (index, (bytes, text)) in thin.iter().zip(&texts).enumerate() {
            match index {
                4 => assert_eq!((bytes[0], &bytes[1..]), (99, &text[1..])),
                5 => assert_eq!((&bytes[..8], &bytes[8..]), (&b"\x05spliced"[..], &text[3..])),
                _ => assert_eq!(**bytes, **text),
            }
        }
        // The rest stays valid in any order of removal.
        thin.swap_remove(2);
        thin.truncate(9);
        assert_eq!(*thin[3], *texts[3]);
    }

    #[test]
    fn room_at_the_ends_is_kept_within_bounds() {
        let mut queue = ThinBytes::new(&[]);
        queue.make_roomy();
        let mut blocks = 0;
        let mut block = queue.block;
        for step in 0..4000u32 {
            queue.splice(0, 0, &[&step.to_le_bytes()]);
            blocks += usize::from(queue.block != block);
            block = queue.block;
        }
        assert_eq!(queue[..4], 3999u32.to_le_bytes());
        assert!(blocks < 40, "{blocks} blocks for 4000 changes");
        assert!(queue.size_bytes() < 16_000 * 3 / 2 + 100, "{} bytes", queue.size_bytes());
        for _ in 0..3990 {
            queue.splice(queue.len() - 4, 4, &[]);
        }
        assert_eq!((queue.len(), &queue[..4]), (40, &3999u32.to_le_bytes()[..]));
        assert!(queue.size_bytes() < 400, "{} bytes", queue.size_bytes());
        queue.compact();
        assert_eq!((queue.size_bytes(), queue.is_roomy()), (48, false));
        let mut large = ThinBytes::new(&vec![7; ROOMY_MAX_BYTES]);
        large.make_roomy();
        assert!(large.is_roomy());
        large.splice(0, 0, &[b"x"]);
        assert_eq!((large.is_roomy(), large.len(), large[0]), (false, ROOMY_MAX_BYTES + 1, b'x'));
    }

    #[test]
    #[should_panic(expected = "3+2 of 4")]
    fn a_range_beyond_the_end_is_refused() {
        ThinBytes::new(b"abcd").splice(3, 2, &[]);
    }
}
