//! Counts the tables that share the buckets of a segment. A segment that was never shared has no counter.

#![allow(unsafe_code, reason = "an `Arc` that is created through a shared reference")]

use std::mem::ManuallyDrop;
use std::ptr::null_mut;
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, Ordering};

/// A null pointer, or one reference from [`Arc::into_raw`].
#[derive(Debug, Default)]
pub(super) struct Owners(AtomicPtr<()>);

impl Owners {
    /// Whether no counter exists. [`Owners::reclaim`] removes one that is not needed any more.
    #[inline]
    pub fn is_sole(&mut self) -> bool {
        self.0.get_mut().is_null()
    }

    /// Returns whether the caller is the only owner.
    #[inline]
    pub fn reclaim(&mut self) -> bool {
        self.is_sole() || self.leave_if_last()
    }

    #[cold]
    #[inline(never)]
    fn leave_if_last(&mut self) -> bool {
        // SAFETY: the pointer is not null. The reference stays with `self`.
        let counter = ManuallyDrop::new(unsafe { Arc::from_raw(*self.0.get_mut()) });
        Arc::strong_count(&counter) == 1 && self.leave()
    }

    /// Ends the ownership of the caller. Returns true if it was the last owner.
    pub fn leave(&mut self) -> bool {
        let counter = std::mem::replace(self.0.get_mut(), null_mut());
        // SAFETY: the pointer is one reference, which `self` does not have any more.
        counter.is_null() || Arc::into_inner(unsafe { Arc::from_raw(counter) }).is_some()
    }

    /// One more owner.
    pub fn add(&self) -> Self {
        if self.0.load(Ordering::Acquire).is_null() {
            let mut fresh = Self(AtomicPtr::new(Arc::into_raw(Arc::new(())).cast_mut()));
            let counter = *fresh.0.get_mut();
            if self.0.compare_exchange(null_mut(), counter, Ordering::AcqRel, Ordering::Acquire).is_err() {
                fresh.leave();
            }
        }
        let counter = self.0.load(Ordering::Acquire);
        // SAFETY: `self` keeps its reference while it is borrowed.
        unsafe { Arc::increment_strong_count(counter) };
        Self(AtomicPtr::new(counter))
    }
}
