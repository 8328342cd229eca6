//! Scans items that are not in a table, with the cursors of a table. So a packed collection can become a
//! table between two calls.

use super::CURSOR_MASK;

/// Like [`super::Table::scan`]. Each call passes all items, so their number must be small.
pub fn scan_unordered<T>(
    items: impl Iterator<Item = T>,
    hash_of: impl Fn(&T) -> u64,
    cursor: u64,
    count: usize,
    mut visit: impl FnMut(T),
) -> u64 {
    let from = cursor.reverse_bits() & CURSOR_MASK;
    let hashed = items.map(|item| (hash_of(&item) & CURSOR_MASK, item));
    let mut rest = Vec::from_iter(hashed.filter(|(hash, _)| *hash >= from));
    let count = count.max(1);
    let last = if count < rest.len() {
        rest.select_nth_unstable_by_key(count - 1, |(hash, _)| *hash).1.0
    } else {
        u64::MAX
    };
    let next = rest.iter().map(|(hash, _)| *hash).filter(|hash| *hash > last).min();
    rest.into_iter().filter(|(hash, _)| *hash <= last).for_each(|(_, item)| visit(item));
    next.map_or(0, |next| {
        // The bits after the first difference are not necessary to separate the two items.
        let unnecessary = (next ^ last).ilog2();
        (next >> unnecessary << unnecessary).reverse_bits()
    })
}
