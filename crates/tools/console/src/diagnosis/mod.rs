//! Questions to all nodes. Each result lists the nodes that gave no answer as `missing`.

mod clients;
mod hot;
mod large;
mod slots;
mod slow;

pub(crate) use clients::clients;
pub(crate) use hot::hot_keys;
pub(crate) use large::large_keys;
pub(crate) use slots::slots;
pub(crate) use slow::slow_commands;

use serde_json::Value as Json;

/// Keeps the `count` rows with the greatest number in `field`, the greatest first.
fn greatest(rows: impl IntoIterator<Item = Json>, field: &str, count: usize) -> Vec<Json> {
    let mut rows: Vec<Json> = rows.into_iter().collect();
    rows.sort_by_cached_key(|row| std::cmp::Reverse(row[field].as_u64()));
    rows.truncate(count);
    rows
}
