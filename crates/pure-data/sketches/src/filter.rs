//! The common properties of Bloom and cuckoo filters. Both consist of layers, and grow by adding one.
//!
//! SCANDUMP gives a header with the iterator 1, and then chunks of the layers' arrays. The iterator of a
//! chunk is 1 + the number of array bytes up to its end.

use crate::pages::Pages;
use shoal_protocol::{ErrorReply, Outcome};
use shoal_store::module::ModuleValue;
use shoal_store::mover::{Mover, Next};
use std::ops::Range;

/// The largest capacity that a command can choose, as in Redis.
pub(crate) const CAPACITY_MAX: u64 = 1 << 30;
/// The largest factor of growth that a command can choose, as in Redis.
pub(crate) const EXPANSION_MAX: u64 = 32768;
/// The most bytes in one reply of SCANDUMP. LOADCHUNK also takes the larger chunks of Redis.
const CHUNK_MAX_BYTES: usize = 1 << 20;

pub(crate) const NO_LAYER: ErrorReply = ErrorReply::new("ERR invalid offset - no link found");
pub(crate) const CHUNK_TOO_LONG: ErrorReply =
    ErrorReply::new("ERR invalid chunk - Too big for current filter");

/// Checks the bytes that a filter is about to have, and the part of them that is new.
pub(crate) type Room<'a> = &'a dyn Fn(u64, u64) -> Outcome;

pub(crate) trait Filter: ModuleValue + Sized {
    fn contains(&self, item: &[u8]) -> bool;

    /// The arrays of the layers, from the oldest to the newest.
    fn arrays(&self) -> impl Iterator<Item = &Pages>;

    fn array_mut(&mut self, layer: usize) -> Option<&mut Pages>;

    /// Overwrites bytes inside the array of a layer.
    fn write(&mut self, layer: usize, offset: usize, bytes: &[u8]);

    /// The first reply of SCANDUMP.
    fn header(&self) -> Vec<u8>;

    /// Creates a filter whose arrays are zero. The header is not trusted.
    fn from_header(header: &[u8], room: Room<'_>) -> Result<Self, ErrorReply>;

    fn array_bytes(&self) -> u64 {
        self.arrays().map(|array| array.len() as u64).sum()
    }

    /// The chunk that follows the one with this iterator, as an array and a range in it.
    fn chunk_after(&self, iterator: u64) -> Option<(&Pages, Range<usize>)> {
        let (layer, offset) = self.locate(iterator.checked_sub(1)?)?;
        let array = self.arrays().nth(layer)?;
        Some((array, offset..array.len().min(offset + CHUNK_MAX_BYTES)))
    }

    fn load_chunk(&mut self, iterator: u64, chunk: &[u8]) -> Outcome {
        let start = iterator.checked_sub(1 + chunk.len() as u64);
        let (layer, offset) = start.and_then(|start| self.locate(start)).ok_or(NO_LAYER)?;
        self.arrays().nth(layer).filter(|array| chunk.len() <= array.len() - offset).ok_or(CHUNK_TOO_LONG)?;
        self.write(layer, offset, chunk);
        Ok(())
    }

    /// Passes the LOADCHUNK commands for a large filter. Pages of zeros need none.
    fn rebuild_with(&self, command: &[u8], key: &[u8], write: &mut dyn FnMut(&[&[u8]])) -> bool {
        if self.array_bytes() <= CHUNK_MAX_BYTES as u64 {
            return false;
        }
        write(&[command, key, b"1", &self.header()]);
        let mut start = 1;
        for array in self.arrays() {
            for range in array.page_ranges() {
                if let Some(page) = array.used_page(&range) {
                    write(&[command, key, (start + range.end).to_string().as_bytes(), page]);
                }
            }
            start += array.len();
        }
        true
    }

    /// Finds the layer and the offset of a position in all arrays.
    fn locate(&self, mut position: u64) -> Option<(usize, usize)> {
        for (layer, array) in self.arrays().enumerate() {
            if position < array.len() as u64 {
                return Some((layer, position as usize));
            }
            position -= array.len() as u64;
        }
        None
    }

    fn move_layer(&mut self, layer: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        self.array_mut(layer).map_or(Next::End, |array| Next::or_part(array.move_page(at, mover)))
    }
}

/// Takes a little-endian number of at most 8 bytes from a header.
pub(crate) fn take_number(header: &mut &[u8], bytes: usize) -> Option<u64> {
    let digits = header.split_off(..bytes)?;
    Some(digits.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}
