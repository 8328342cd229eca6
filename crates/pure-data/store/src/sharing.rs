//! The parts that large collections share. A clone copies only the list of its parts, and a change copies the
//! part that it touches.
//!
//! ```text
//!  key   ──▶ [ a │ b' │ c ]
//!              ▼        ▼        a and c exist once
//!  view  ──▶ [ a │ b  │ c ]      b is left to the view
//! ```
//!
//! The memory that is left to views is not data, so it must not cause evictions. Each thread counts what its
//! changes have left to other owners. The growth of that count since the beginning of a view is an upper
//! bound for the memory of the view.

use std::cell::Cell;
use std::ops::Deref;
use triomphe::Arc;

/// The memory for one more owner of a part, in its list of parts.
const OWNER_BYTES: usize = 48;

thread_local! {
    static LEFT_BYTES: Cell<u64> = const { Cell::new(0) };
}

/// Records memory that would be free now, or would not exist, if nothing were shared.
pub fn record_left(bytes: usize) {
    LEFT_BYTES.set(LEFT_BYTES.get().wrapping_add(bytes as u64));
}

/// The memory that all changes of this thread have left to other owners. Only differences have a meaning.
pub fn left_bytes() -> u64 {
    LEFT_BYTES.get()
}

/// The beginning of a view, in the count of its thread.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Since(u64);

impl Since {
    pub(crate) fn now() -> Self {
        Self(LEFT_BYTES.get())
    }

    /// The bytes that all changes since then have left to other owners.
    pub(crate) fn left_bytes(self) -> usize {
        LEFT_BYTES.get().wrapping_sub(self.0) as usize
    }
}

/// The contents of a [`Part`].
pub trait Contents: Clone {
    /// The heap memory that a clone would take, including that of `Self`.
    fn clone_bytes(&self) -> usize;
}

/// A part of a collection. Its clones share the contents until one of them changes.
#[derive(Debug)]
pub struct Part<T: Contents>(Arc<Recorded<T>>);

/// Contents whose copies leave the original to the other owners.
#[derive(Debug)]
struct Recorded<T>(T);

impl<T: Contents> Clone for Recorded<T> {
    #[cold]
    #[inline(never)]
    fn clone(&self) -> Self {
        record_left(self.0.clone_bytes());
        Self(self.0.clone())
    }
}

impl<T: Contents> Part<T> {
    pub fn new(contents: T) -> Self {
        Self(Arc::new(Recorded(contents)))
    }

    /// The contents, to be changed. Copies them first if they are shared.
    #[inline]
    pub fn edit(&mut self) -> &mut T {
        &mut Arc::make_mut(&mut self.0).0
    }

    pub fn owners(&self) -> usize {
        Arc::count(&self.0)
    }

    /// The contents, unless they are shared.
    #[inline]
    pub fn unshared(&mut self) -> Option<&mut T> {
        Arc::get_mut(&mut self.0).map(|contents| &mut contents.0)
    }
}

impl<T: Contents + Default> Default for Part<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T: Contents> Clone for Part<T> {
    fn clone(&self) -> Self {
        record_left(OWNER_BYTES);
        Self(Arc::clone(&self.0))
    }
}

impl<T: Contents> Deref for Part<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.0.0
    }
}

impl<T: Contents> Drop for Part<T> {
    fn drop(&mut self) {
        if !self.0.is_unique() {
            record_left(self.clone_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Debug, PartialEq)]
    struct Kilobyte(u8);

    impl Contents for Kilobyte {
        fn clone_bytes(&self) -> usize {
            1024
        }
    }

    #[test]
    fn only_the_first_change_of_a_shared_part_copies_it() {
        let mut part = Part::new(Kilobyte(1));
        let view = part.clone();
        let since = Since::now();
        assert!(part.unshared().is_none());
        part.edit().0 = 2;
        part.edit().0 = 3;
        assert_eq!(((*part).0, (*view).0, since.left_bytes()), (3, 1, 1024));
    }
}
