//! The events that tie the streams of two shards together. A consistent cut of the streams must respect them.

use shoal_spanning::{Record, SpanId};

/// A change in one stream that belongs to a change in another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CutEvent {
    Prepared(SpanId),
    Decided(SpanId),
    Ended(SpanId),
    /// The key with this hash has arrived in an importing slot.
    Arrived(u64),
    /// It was deleted in a migrating slot.
    Left(u64),
}

impl CutEvent {
    /// The event of a record of a transaction across shards.
    pub fn of(record: &Record) -> Self {
        match record {
            Record::Prepared { id, .. } => Self::Prepared(*id),
            Record::Decided { id, .. } => Self::Decided(*id),
            Record::Ended(id) => Self::Ended(*id),
        }
    }
}
