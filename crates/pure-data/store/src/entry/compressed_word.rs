//! The value word of a compressed entry.
//!
//! It points to the dictionary while the value is *closed*. A reader *opens* the value: the word then points
//! to a decompressed copy, which stays until the entry is borrowed mutably. So each reader can borrow the
//! value as usual.

#![allow(unsafe_code, reason = "one word points either to a dictionary or to a decompressed copy")]

use super::Entry;
use shoal_compression::Dictionary;
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, Ordering};

/// This bit of the word shows that it points to an [`Open`].
const IS_OPEN: usize = 1;

/// It owns one count of the dictionary's `Arc`, and the copy if there is one.
#[repr(transparent)]
pub(super) struct CompressedWord(AtomicPtr<()>);

struct Open {
    dictionary: *const Dictionary,
    /// It has neither a key nor an expiry.
    copy: Entry,
    plain_bytes: usize,
    /// A command has used the key since the last [`CompressedWord::replace_use`].
    was_used: bool,
}

impl CompressedWord {
    pub fn new(dictionary: Arc<Dictionary>) -> Self {
        Self(AtomicPtr::new(Arc::into_raw(dictionary).cast_mut().cast()))
    }

    /// Another closed word with the same dictionary.
    pub fn duplicate(&self) -> Self {
        let dictionary = self.dictionary_pointer();
        // SAFETY: the pointer came from `Arc::into_raw`, and this word keeps its count above 0.
        unsafe { Arc::increment_strong_count(dictionary) };
        Self(AtomicPtr::new(dictionary.cast_mut().cast()))
    }

    pub fn dictionary(&self) -> &Dictionary {
        // SAFETY: the word owns a count of the dictionary.
        unsafe { &*self.dictionary_pointer() }
    }

    fn dictionary_pointer(&self) -> *const Dictionary {
        let pointer = self.0.load(Ordering::Acquire);
        // SAFETY: only a mutable borrow frees an `Open`.
        open_in(pointer).map_or(pointer.cast_const().cast(), |open| unsafe { (*open).dictionary })
    }

    /// The decompressed copy, if the value is open.
    pub fn copy(&self) -> Option<&Entry> {
        // SAFETY: only a mutable borrow frees or changes an `Open`.
        open_in(self.0.load(Ordering::Acquire)).map(|open| unsafe { &(*open).copy })
    }

    /// Keeps a copy, unless another thread has been faster.
    pub fn open(&self, copy: Entry, plain_bytes: usize) -> &Entry {
        let dictionary = self.dictionary_pointer();
        let open = Box::into_raw(Box::new(Open { dictionary, copy, plain_bytes, was_used: false }));
        let marked = open.map_addr(|address| address | IS_OPEN).cast();
        let closed = dictionary.cast_mut().cast();
        if self.0.compare_exchange(closed, marked, Ordering::AcqRel, Ordering::Acquire).is_ok() {
            self.dictionary().add_open(plain_bytes);
        } else {
            // SAFETY: the box was never published.
            drop(unsafe { Box::from_raw(open) });
        }
        self.copy().expect("only a mutable borrow closes a value")
    }

    pub fn close(&mut self) {
        let Some(open) = open_in(*self.0.get_mut()) else { return };
        // SAFETY: the word owns the box, and gets the dictionary in its place at once.
        let open = unsafe { Box::from_raw(open) };
        *self.0.get_mut() = open.dictionary.cast_mut().cast();
        self.dictionary().remove_open(open.plain_bytes);
    }

    /// Sets the mark of an open value, and returns the old one. `None` for a closed value.
    pub fn replace_use(&mut self, was_used: bool) -> Option<bool> {
        // SAFETY: the word owns the box, and is borrowed mutably.
        open_in(*self.0.get_mut()).map(|open| std::mem::replace(unsafe { &mut (*open).was_used }, was_used))
    }
}

impl Drop for CompressedWord {
    fn drop(&mut self) {
        self.close();
        // SAFETY: the pointer came from `Arc::into_raw`, and this word owns one count.
        drop(unsafe { Arc::from_raw(self.dictionary_pointer()) });
    }
}

/// Both targets of a word are aligned, so the lowest bit is free.
fn open_in(pointer: *mut ()) -> Option<*mut Open> {
    (pointer.addr() & IS_OPEN != 0).then(|| pointer.map_addr(|address| address & !IS_OPEN).cast())
}
