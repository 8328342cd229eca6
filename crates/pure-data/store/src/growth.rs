//! The memory of a string that grows.

/// The maximum size of the reserve in the buffer of a growing string.
const GROWTH_MAX_BYTES: usize = 1024 * 1024;

/// Reserves memory for a growing string. An existing string gets some extra space, which saves copies when it
/// grows again.
pub(crate) fn reserve(bytes: &mut Vec<u8>, total: usize) {
    if bytes.is_empty() {
        bytes.reserve_exact(total);
    } else if total > bytes.capacity() {
        bytes.reserve_exact(total - bytes.len() + total.min(GROWTH_MAX_BYTES));
    }
}

/// Extends the bytes with zeros to `length`. For a large extension, new memory from the system is faster,
/// because it is already zero.
pub(crate) fn extend_with_zeros(bytes: &mut Vec<u8>, length: usize) {
    let missing = length.saturating_sub(bytes.len());
    if missing > GROWTH_MAX_BYTES && missing > bytes.len() && bytes.capacity() < length {
        let mut grown = vec![0; length];
        grown[..bytes.len()].copy_from_slice(bytes);
        *bytes = grown;
    } else if missing > 0 {
        reserve(bytes, length);
        bytes.resize(length, 0);
    }
}
