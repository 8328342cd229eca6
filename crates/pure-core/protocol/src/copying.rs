//! Copies long strings without a slow case of some processors.
//!
//! The C library copies more than 2 KiB with the instruction `rep movsb`. AMD's Zen 3 needs twenty times as
//! long for it if the target lies 1 to 31 bytes further into its page than the source. That is the usual case
//! for a value that gets a short header, because the allocator puts large blocks at the start of a page.

use std::mem::MaybeUninit;
use std::ops::Range;

const PAGE_BYTES: usize = 4096;
const SLOW_DISTANCES: Range<usize> = 1..32;
/// The C library copies this many bytes with ordinary instructions.
const STEP_BYTES: usize = 2048;

/// Like [`Vec::extend_from_slice`].
#[inline]
pub fn append(target: &mut Vec<u8>, bytes: &[u8]) {
    if bytes.len() <= STEP_BYTES {
        target.extend_from_slice(bytes);
    } else {
        append_long(target, bytes);
    }
}

/// Fills new memory with bytes.
///
/// # Panics
/// The lengths differ.
#[inline]
pub fn fill(target: &mut [MaybeUninit<u8>], bytes: &[u8]) {
    if bytes.len() <= STEP_BYTES {
        target.write_copy_of_slice(bytes);
    } else {
        fill_long(target, bytes);
    }
}

#[inline(never)]
fn append_long(target: &mut Vec<u8>, bytes: &[u8]) {
    target.reserve(bytes.len());
    for step in bytes.chunks(step_bytes(target.spare_capacity_mut(), bytes)) {
        target.extend_from_slice(step);
    }
}

#[inline(never)]
fn fill_long(target: &mut [MaybeUninit<u8>], bytes: &[u8]) {
    assert_eq!(target.len(), bytes.len());
    let step_bytes = step_bytes(target, bytes);
    for (room, step) in target.chunks_mut(step_bytes).zip(bytes.chunks(step_bytes)) {
        room.write_copy_of_slice(step);
    }
}

fn step_bytes(target: &[MaybeUninit<u8>], bytes: &[u8]) -> usize {
    let distance = target.as_ptr().addr().wrapping_sub(bytes.as_ptr().addr()) % PAGE_BYTES;
    if SLOW_DISTANCES.contains(&distance) { STEP_BYTES } else { bytes.len() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: usize = 2 * STEP_BYTES + 5;

    #[test]
    fn the_bytes_arrive_at_each_distance() {
        let source = Vec::from_iter((0..PAGE_BYTES + LENGTH).map(|index| (index % 251) as u8));
        let mut target = Vec::with_capacity(LENGTH + 1);
        let mut stepped = 0;
        for bytes in source.windows(LENGTH).take(PAGE_BYTES) {
            target.clear();
            target.push(7);
            stepped += usize::from(step_bytes(target.spare_capacity_mut(), bytes) == STEP_BYTES);
            append(&mut target, bytes);
            assert!(target[0] == 7 && target[1..] == *bytes);
        }
        assert_eq!(stepped, SLOW_DISTANCES.len());
    }
}
