//! The list operations on one listpack, which is a whole list or a node.

use super::End;
use crate::entry::Text;
use shoal_formats::listpack::{At, Listpack};
use shoal_protocol::number::parse_i64;
use std::ops::ControlFlow;

/// A string to search for. Integers are compared as numbers, without their text.
#[derive(Clone, Copy, Debug)]
pub struct Needle<'a> {
    bytes: &'a [u8],
    integer: Option<i64>,
}

impl<'a> Needle<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, integer: parse_i64(bytes) }
    }

    /// Whether an element equals the needle.
    #[inline]
    pub fn is(self, text: Text<'_>) -> bool {
        match text {
            Text::Integer(integer) => self.integer == Some(integer),
            Text::Bytes(bytes) => self.bytes == bytes,
            Text::Shared(bytes) => self.bytes == bytes.as_slice(),
        }
    }
}

/// The place of the element with this index.
fn seek(listpack: &Listpack, index: usize) -> Option<At> {
    listpack.seek(i64::try_from(index).ok()?)
}

pub(super) fn pop<R>(listpack: &mut Listpack, end: End, use_text: impl FnOnce(Text<'_>) -> R) -> Option<R> {
    let at = match end {
        End::Head => listpack.first(),
        End::Tail => listpack.last(),
    }?;
    let result = use_text(listpack.get(at).into());
    listpack.remove(at, 1);
    Some(result)
}

pub(super) fn walk(
    listpack: &Listpack,
    index: usize,
    towards: End,
    visit: &mut impl FnMut(Text<'_>) -> ControlFlow<()>,
) -> ControlFlow<()> {
    let mut here = seek(listpack, index);
    while let Some(at) = here {
        visit(listpack.get(at).into())?;
        here = match towards {
            End::Head => listpack.previous(at),
            End::Tail => listpack.next(at),
        };
    }
    ControlFlow::Continue(())
}

/// Inserts a string before the element at `index`, or at the end.
pub(super) fn insert(listpack: &mut Listpack, index: usize, text: &[u8]) {
    match seek(listpack, index) {
        Some(at) => listpack.insert_before(at, text),
        None => listpack.push(text),
    }
}

pub(super) fn replace(listpack: &mut Listpack, index: usize, text: &[u8]) {
    if let Some(at) = seek(listpack, index) {
        listpack.replace(at, text);
    }
}

/// The length of an element as text, in bytes.
pub(super) fn text_length(listpack: &Listpack, index: usize) -> usize {
    seek(listpack, index).map_or(0, |at| listpack.get(at).text_length())
}

pub(super) fn remove_range(listpack: &mut Listpack, index: usize, count: usize) {
    if let Some(at) = seek(listpack, index) {
        listpack.remove(at, count);
    }
}

pub(super) fn count_equal(listpack: &Listpack, needle: Needle<'_>) -> usize {
    listpack.iter().filter(|element| needle.is((*element).into())).count()
}

/// Removes the elements that equal `needle`. Keeps the first `skip` matches and removes at most `limit`.
/// Returns the number of removed elements.
pub(super) fn remove_equal(listpack: &mut Listpack, needle: Needle<'_>, skip: usize, limit: usize) -> usize {
    let equal = listpack.places().filter(|at| needle.is(listpack.get(*at).into()));
    let matches: Vec<At> = equal.skip(skip).take(limit).collect();
    match matches.as_slice() {
        [] => {}
        [at] => {
            listpack.remove(*at, 1);
        }
        // Each single removal moves the elements behind it. For several removals, a new listpack is cheaper.
        _ => {
            let mut kept = Listpack::new();
            let mut gone = matches.iter().peekable();
            for at in listpack.places().filter(|at| gone.next_if_eq(&at).is_none()) {
                kept.push_element(listpack.get(at));
            }
            *listpack = kept;
        }
    }
    matches.len()
}
