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
