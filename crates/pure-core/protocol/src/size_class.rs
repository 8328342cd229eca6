//! The sizes of heap blocks.

/// The size that an allocator reserves for this number of bytes. It has classes of 8 bytes up to 64 bytes,
/// then four classes per doubling.
#[inline]
pub const fn size_class(bytes: usize) -> usize {
    const QUANTUM: usize = 8;
    const SMALL_MAX: usize = 64;
    if bytes <= SMALL_MAX {
        bytes.next_multiple_of(QUANTUM)
    } else {
        bytes.next_multiple_of(1 << ((bytes - 1).ilog2() - 2))
    }
}

/// The memory of a block that was requested with any size, such as a buffer. The allocator rounds a large
/// block only to whole pages, so its size class can be a quarter too high. The result is never too low.
#[inline]
pub const fn block_bytes(bytes: usize) -> usize {
    const PAGE_MAX_BYTES: usize = 64 * 1024;
    const CLASS_MAX_BYTES: usize = 8 * PAGE_MAX_BYTES;
    if bytes <= CLASS_MAX_BYTES { size_class(bytes) } else { bytes.next_multiple_of(PAGE_MAX_BYTES) }
}
