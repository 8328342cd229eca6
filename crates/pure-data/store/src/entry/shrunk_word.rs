//! The value word of a shrunk entry.
//!
//! While the value is *closed*, the word points to its *home*: the dictionary of a compressed value, or the
//! segment of a cold one. A reader *opens* the value: the word then points to a plain copy, which stays until
//! the entry is borrowed mutably. So each reader can borrow the value as usual.

#![allow(unsafe_code, reason = "one word points to a dictionary, a segment or a plain copy")]

use super::Entry;
use crate::tier::Segment;
use shoal_compression::Dictionary;
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, Ordering};

/// These bits of a word show that it points to an [`Open`], or to a segment. All targets are aligned, so the
/// bits are free.
const IS_OPEN: usize = 1;
const IS_COLD: usize = 2;
const _: () = assert!(align_of::<Open>() > 2 && align_of::<Segment>() > 2 && align_of::<Dictionary>() > 2);

/// It owns one count of its home's `Arc`, and the copy if there is one.
#[repr(transparent)]
pub(super) struct ShrunkWord(AtomicPtr<()>);

#[derive(Clone, Copy)]
pub(super) enum Home<'a> {
    Dictionary(&'a Dictionary),
    Segment(&'a Segment),
}

struct Open {
    /// The word of the closed value.
    closed: *mut (),
    /// It has neither a key nor an expiry.
    copy: Entry,
    plain_bytes: usize,
    /// A command has used the key since the last [`ShrunkWord::replace_use`].
    was_used: bool,
}

impl ShrunkWord {
    pub fn compressed(dictionary: Arc<Dictionary>) -> Self {
        Self(AtomicPtr::new(Arc::into_raw(dictionary).cast_mut().cast()))
    }

    pub fn cold(segment: Arc<Segment>) -> Self {
        Self(AtomicPtr::new(Arc::into_raw(segment).cast_mut().map_addr(|address| address | IS_COLD).cast()))
    }

    /// Another closed word with the same home.
    pub fn duplicate(&self) -> Self {
        let closed = self.closed();
        // SAFETY: the pointer came from `Arc::into_raw`, and this word keeps its count above 0.
        unsafe {
            match segment_in(closed) {
                Some(segment) => Arc::increment_strong_count(segment),
                None => Arc::increment_strong_count(closed.cast::<Dictionary>()),
            }
        }
        Self(AtomicPtr::new(closed))
    }

    pub fn home(&self) -> Home<'_> {
        let closed = self.closed();
        // SAFETY: the word owns a count of its home, whose type its bits show.
        unsafe {
            match segment_in(closed) {
                Some(segment) => Home::Segment(&*segment),
                None => Home::Dictionary(&*closed.cast()),
            }
        }
    }

    /// The plain copy, if the value is open.
    pub fn copy(&self) -> Option<&Entry> {
        // SAFETY: only a mutable borrow frees or changes an `Open`.
        open_in(self.0.load(Ordering::Acquire)).map(|open| unsafe { &(*open).copy })
    }

    /// Keeps a copy, unless the value is open already.
    pub fn open(&self, copy: Entry, plain_bytes: usize) -> &Entry {
        let closed = self.closed();
        let open = Box::into_raw(Box::new(Open { closed, copy, plain_bytes, was_used: false }));
        let marked = open.map_addr(|address| address | IS_OPEN).cast();
        if self.0.compare_exchange(closed, marked, Ordering::AcqRel, Ordering::Acquire).is_ok() {
            match self.home() {
                Home::Dictionary(dictionary) => dictionary.add_open(plain_bytes),
                Home::Segment(segment) => segment.add_open(plain_bytes),
            }
        } else {
            // SAFETY: the box was never published.
            drop(unsafe { Box::from_raw(open) });
        }
        self.copy().expect("only a mutable borrow closes a value")
    }

    pub fn close(&mut self) {
        let Some(open) = open_in(*self.0.get_mut()) else { return };
        // SAFETY: the word owns the box, and gets its home in its place at once.
        let open = unsafe { Box::from_raw(open) };
        *self.0.get_mut() = open.closed;
        match self.home() {
            Home::Dictionary(dictionary) => dictionary.remove_open(open.plain_bytes),
            Home::Segment(segment) => segment.remove_open(open.plain_bytes),
        }
    }

    /// Sets the mark of an open value, and returns the old one. `None` for a closed value.
    pub fn replace_use(&mut self, was_used: bool) -> Option<bool> {
        // SAFETY: the word owns the box, and is borrowed mutably.
        open_in(*self.0.get_mut()).map(|open| std::mem::replace(unsafe { &mut (*open).was_used }, was_used))
    }

    fn closed(&self) -> *mut () {
        let pointer = self.0.load(Ordering::Acquire);
        // SAFETY: only a mutable borrow frees an `Open`.
        open_in(pointer).map_or(pointer, |open| unsafe { (*open).closed })
    }
}

impl Drop for ShrunkWord {
    fn drop(&mut self) {
        self.close();
        let closed = self.closed();
        // SAFETY: the pointer came from `Arc::into_raw`, and this word owns one count.
        unsafe {
            match segment_in(closed) {
                Some(segment) => drop(Arc::from_raw(segment)),
                None => drop(Arc::from_raw(closed.cast::<Dictionary>())),
            }
        }
    }
}

fn open_in(word: *mut ()) -> Option<*mut Open> {
    (word.addr() & IS_OPEN != 0).then(|| word.map_addr(|address| address & !IS_OPEN).cast())
}

fn segment_in(closed: *mut ()) -> Option<*const Segment> {
    (closed.addr() & IS_COLD != 0).then(|| closed.map_addr(|address| address & !IS_COLD).cast_const().cast())
}
