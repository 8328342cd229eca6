//! The collections of an index. Their clones share pages, and a change copies only the pages that it touches.

mod blobs;
mod dictionary;
mod ids;
mod names;
mod numbers;
pub mod packed;
mod paged;
mod postings;
mod tree;
pub mod varint;

pub use blobs::Blobs;
pub use dictionary::{Cursor, Dictionary};
pub use names::Names;
pub use numbers::Numbers;
pub use paged::{Counts, Paged};
pub use postings::{FieldMask, Posting};
pub use tree::Tree;

use shoal_protocol::block_bytes;

/// This id is higher than all real ones.
pub const END: u32 = u32::MAX;

/// Gives a vector the smallest block of the allocator that holds `length` items.
fn fit<T>(items: &mut Vec<T>, length: usize) {
    let capacity = block_bytes(length * size_of::<T>()) / size_of::<T>();
    if capacity > items.capacity() {
        items.reserve_exact(capacity - items.len());
    } else {
        items.shrink_to(capacity);
    }
}

fn slice_bytes<T>(items: &[T]) -> usize {
    block_bytes(size_of_val(items))
}

/// The memory of a part, without the blocks of its contents.
const fn part_bytes<T>() -> usize {
    block_bytes(size_of::<usize>() + size_of::<T>())
}
