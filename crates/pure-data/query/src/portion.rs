//! A cursor without sorting or grouping gets its rows in portions, so its result can be larger than the
//! memory.
//!
//! Each portion is a new query for the matches after the last one. A shard stops at a limit, and names its
//! last match. The lowest of these marks ends the portion. So each document that matches all the time appears
//! once, even while slots move.

use crate::pipeline::{Mark, Table};
use crate::request::Header;
use std::ops::RangeInclusive;

/// The matches that a shard sorts for one portion.
const MATCHES: RangeInclusive<usize> = 10_000..=100_000;
/// The rows of one server take this part of the memory of a query (1/16). Those of a shard take less.
const SERVER_SHARE: usize = 16;
const SHARD_SHARE: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Portion {
    pub after: Option<Mark>,
    pub matches_max: usize,
}

impl Portion {
    pub const FIRST: Self = Self { after: None, matches_max: *MATCHES.end() };

    pub fn max_bytes(header: &Header) -> usize {
        header.settings.memory_max_bytes / if header.is_alone { SERVER_SHARE } else { SHARD_SHARE }
    }

    /// Removes the rows after the common end of the shards. Returns the next portion, if there is one.
    pub fn cut(tables: &mut [&mut Table]) -> Option<Self> {
        let end = tables
            .iter_mut()
            .filter_map(|table| table.end.take())
            .min_by(|left, right| left.compare(right.stamp, &right.key))?;
        tables.iter_mut().for_each(|table| table.rows.retain(|row| end.compare(row.stamp, &row.key).is_ge()));
        let rows = tables.iter().map(|table| table.rows.len()).max().filter(|rows| *rows > 0);
        let matches_max =
            rows.map_or(*MATCHES.end(), |rows| (2 * rows).clamp(*MATCHES.start(), *MATCHES.end()));
        Some(Self { after: Some(end), matches_max })
    }
}
