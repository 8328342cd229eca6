//! Recognises a primary whose history has been replaced by the one that it had left.
//!
//! ```text
//!  stream A ──────┬───────────┤ crash      ┌─ stream C, the promoted replica ──▶
//!            its snapshot     └────────────┘
//!                 └────────────── stream B, the restarted primary ─┤
//! ```
//!
//! The later data lack the writes of B. But B lacks writes that these data have, so a restore of its last
//! state would undo them. A timeline therefore stores where its history has left the earlier one, and the
//! verdict follows from the later timelines.

use crate::catalog::Timeline;
use serde::{Deserialize, Serialize};
use shoal_protocol::SlotRanges;
use shoal_replication::{DataPoint, Lineage, ReplicationId};

/// The longest life of a branch that counts as a part of a failover. Sentinels allow one three minutes by
/// default. The end of an older branch is a loss like any other.
const BRANCH_MAX_MS: u64 = 300_000;

/// The position at which the history of a timeline has left earlier streams.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fork {
    /// The time at which a backup has first seen this history.
    pub since_ms: u64,
    /// The IDs of these streams, each with an offset that the timeline lacks.
    pub missed: Vec<(String, u64)>,
    /// A later timeline has had one of these offsets, and may be removed by now.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_superseded: bool,
}

/// The facts about the history of a new snapshot.
pub(crate) struct Ancestry<'a> {
    pub replication_id: &'a str,
    /// The previous ID of the server, and the last offset that it has of that stream.
    pub parent: Option<(&'a str, u64)>,
    pub lineage: &'a Lineage,
}

impl Fork {
    /// `earlier` is the previous timeline of the same shard.
    pub fn of(ancestry: &Ancestry<'_>, earlier: Option<&Timeline>, now_ms: u64) -> Option<Self> {
        if let Some(earlier) = earlier.filter(|earlier| earlier.replication_id == ancestry.replication_id) {
            return earlier.fork.clone().filter(|fork| fork.is_young_at(now_ms));
        }
        let of_earlier = earlier.and_then(|earlier| {
            Some((earlier.replication_id.clone(), missed_offset(earlier, ancestry.lineage)?))
        });
        let parent = ancestry.parent.filter(|(id, _)| of_earlier.as_ref().is_none_or(|(own, _)| own != id));
        let of_parent = parent.map(|(id, offset)| (id.to_owned(), offset.saturating_add(1)));
        let missed = Vec::from_iter(of_earlier.into_iter().chain(of_parent));
        (!missed.is_empty()).then_some(Self { since_ms: now_ms, missed, is_superseded: false })
    }

    pub fn is_young_at(&self, time_ms: u64) -> bool {
        time_ms.saturating_sub(self.since_ms) <= BRANCH_MAX_MS
    }

    /// Data that contain one of these points have writes that the timeline lacks.
    pub fn points<'a>(&'a self, slots: &'a SlotRanges) -> impl Iterator<Item = DataPoint> + 'a {
        let point = |(id, offset): &(String, u64)| {
            DataPoint::at(ReplicationId::parse(id.as_bytes()), *offset, slots.clone())
        };
        self.missed.iter().map(point)
    }
}

/// An offset in the stream of the earlier timeline that this lineage lacks, beyond mere heartbeats.
fn missed_offset(earlier: &Timeline, lineage: &Lineage) -> Option<u64> {
    earlier.stream_id()?;
    let last = match earlier.last_offset_in(lineage, earlier.last_slots()?) {
        None => return Some(earlier.origin),
        Some(last) if last < earlier.changed.unwrap_or(earlier.end) => last,
        Some(last) => last.max(earlier.end),
    };
    Some(last.saturating_add(1))
}
