//! Reads bytes that are not known to be a listpack.

use super::{END, Element, HEADER_BYTES, MAX_BYTES, UNCOUNTED, encoding};

/// An iterator that checks each element before it returns it. It ends at the first malformed one.
#[derive(Debug)]
pub struct CheckingIter<'a> {
    /// The remaining elements, without the end mark.
    rest: &'a [u8],
    stored_count: u16,
    count: usize,
}

impl<'a> CheckingIter<'a> {
    /// Returns `None` if the header or the end mark is wrong.
    #[inline]
    pub(super) fn new(bytes: &'a [u8]) -> Option<Self> {
        let (&[total @ .., low, high], rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        if u32::from_le_bytes(total) as usize != bytes.len() || bytes.len() > MAX_BYTES {
            return None;
        }
        Some(Self {
            rest: rest.strip_suffix(&[END])?,
            stored_count: u16::from_le_bytes([low, high]),
            count: 0,
        })
    }

    /// Checks the remaining elements. Returns the number of all elements, if the listpack is valid.
    #[inline]
    pub(super) fn finish(mut self) -> Option<usize> {
        while self.next().is_some() {}
        let is_counted_right = self.stored_count == UNCOUNTED || usize::from(self.stored_count) == self.count;
        (self.rest.is_empty() && is_counted_right).then_some(self.count)
    }
}

impl<'a> Iterator for CheckingIter<'a> {
    type Item = Element<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Element<'a>> {
        let (element, rest) = encoding::split_checked(self.rest)?;
        self.rest = rest;
        self.count += 1;
        Some(element)
    }
}
