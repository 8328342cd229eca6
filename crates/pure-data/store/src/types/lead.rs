//! The first length in the block of an element. Its first byte also counts the tables that share the block.
//!
//! ```text
//! ┌ other owners 2 ┬ length 6 ┐                      up to 61 bytes
//! ┌ other owners 2 ┬    62    ┬ length 8 ┐           up to 255 bytes
//! ┌ other owners 2 ┬    63    ┬ length 64 … ┐
//! ```
//!
//! A block has at most four owners. A further one gets a copy.
//! A shared block does not change, except for this count.

#![allow(unsafe_code, reason = "reads and writes the beginning of a heap block")]

use std::ptr::NonNull;
use std::sync::atomic::{AtomicU8, Ordering};

const ONE_OWNER: u8 = 1 << 6;
const LENGTH_MASK: u8 = ONE_OWNER - 1;
const MEDIUM: u8 = 62;
const LONG: u8 = 63;

/// A length in a block.
#[derive(Clone, Copy)]
pub(super) struct Prefix {
    pub length: usize,
    /// Bytes that the prefix itself takes.
    pub own: usize,
}

/// The place of the first length of a block.
#[derive(Clone, Copy)]
pub(super) struct Lead(NonNull<u8>);

impl Lead {
    #[inline]
    pub const fn prefix_for(length: usize) -> Prefix {
        let own = if length < MEDIUM as usize {
            1
        } else if length <= u8::MAX as usize {
            2
        } else {
            1 + size_of::<u64>()
        };
        Prefix { length, own }
    }

    /// Writes the length into a block with one owner.
    ///
    /// # Safety
    /// The block has room at `at` for this result of [`Lead::prefix_for`].
    #[inline]
    pub unsafe fn write(at: NonNull<u8>, prefix: Prefix) {
        // SAFETY: the caller guarantees that the prefix fits.
        unsafe {
            match prefix.own {
                1 => at.write(prefix.length as u8),
                2 => at.cast().write([MEDIUM, prefix.length as u8]),
                _ => {
                    at.write(LONG);
                    at.add(1).cast::<u64>().write_unaligned(prefix.length as u64);
                }
            }
        }
    }

    /// # Safety
    /// [`Lead::write`] has written to `at`. The caller owns the block as long as it uses the result.
    #[inline]
    pub unsafe fn at(at: NonNull<u8>) -> Self {
        Self(at)
    }

    #[inline]
    fn byte(&self) -> &AtomicU8 {
        // SAFETY: the byte exists. After `write`, all accesses to it are atomic.
        unsafe { AtomicU8::from_ptr(self.0.as_ptr()) }
    }

    #[inline]
    pub fn prefix(self) -> Prefix {
        // SAFETY: the first byte says how many bytes follow.
        unsafe {
            match self.byte().load(Ordering::Relaxed) & LENGTH_MASK {
                short @ ..MEDIUM => Prefix { length: short.into(), own: 1 },
                MEDIUM => Prefix { length: self.0.add(1).read().into(), own: 2 },
                _ => {
                    let length = self.0.add(1).cast::<u64>().read_unaligned();
                    Prefix { length: length as usize, own: 1 + size_of::<u64>() }
                }
            }
        }
    }

    #[inline]
    pub fn is_shared(self) -> bool {
        self.byte().load(Ordering::Acquire) >= ONE_OWNER
    }

    /// Counts one more owner. Returns false if the block has too many.
    #[inline]
    pub fn add_owner(self) -> bool {
        self.byte()
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |byte| byte.checked_add(ONE_OWNER))
            .is_ok()
    }

    /// Ends the ownership of the caller. Returns true if the caller must free the block.
    /// Otherwise it must not use the block again.
    #[inline]
    pub fn remove_owner(self) -> bool {
        !self.is_shared() || self.byte().fetch_sub(ONE_OWNER, Ordering::AcqRel) < ONE_OWNER
    }
}
