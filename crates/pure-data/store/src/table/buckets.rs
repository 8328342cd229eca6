//! The buckets of a segment, behind one word.

#![allow(unsafe_code, reason = "a boxed slice with its length in the lower bits of its address")]

use super::bucket::Bucket;
use std::ops::{Deref, DerefMut};
use std::ptr::slice_from_raw_parts_mut;

/// The bits of an address that the alignment of buckets leaves free.
const COUNT_MASK: usize = align_of::<Bucket>() - 1;

/// A boxed slice of buckets. It does not drop their items.
#[derive(Debug)]
pub(super) struct Buckets(*mut Bucket);

impl Buckets {
    pub fn new(count: usize) -> Self {
        Self::of((0..count).map(|_| Bucket::EMPTY).collect())
    }

    pub fn of(buckets: Box<[Bucket]>) -> Self {
        let count = buckets.len();
        assert!(count <= COUNT_MASK, "a segment has few buckets");
        Self(Box::into_raw(buckets).cast::<Bucket>().map_addr(|address| address | count))
    }

    /// A second owner of the same buckets.
    ///
    /// # Safety
    /// Only the last owner changes or drops the buckets. The others end with [`std::mem::forget`].
    pub unsafe fn alias(&self) -> Self {
        Self(self.0)
    }

    #[inline]
    pub fn raw(&self) -> *mut [Bucket] {
        slice_from_raw_parts_mut(self.0.map_addr(|address| address & !COUNT_MASK), self.0.addr() & COUNT_MASK)
    }
}

impl Deref for Buckets {
    type Target = [Bucket];

    #[inline]
    fn deref(&self) -> &[Bucket] {
        // SAFETY: the slice is owned, and it is borrowed together with its owner.
        unsafe { &*self.raw() }
    }
}

impl DerefMut for Buckets {
    #[inline]
    fn deref_mut(&mut self) -> &mut [Bucket] {
        // SAFETY: the slice is owned, and it is borrowed mutably together with its only owner.
        unsafe { &mut *self.raw() }
    }
}

impl Drop for Buckets {
    fn drop(&mut self) {
        // SAFETY: the slice came from a box, and no reference to it remains.
        // The table does not follow old shortcuts to it.
        drop(unsafe { Box::from_raw(self.raw()) });
    }
}
