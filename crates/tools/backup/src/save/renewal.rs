//! Decides when a shard gets a new snapshot, and when the reader of its old timeline can end.

use super::journal::Journal;
use crate::catalog::{HANDOVER_MS, Timeline, TimelineId};
use shoal_stream::ReaderId;

/// The greatest age of a snapshot whose stream has a command that a restore does not know.
const BLOCKED_AGE_MS: u64 = 900_000;

/// The facts about one running reader.
pub(super) struct ReaderState {
    pub id: ReaderId,
    /// `None` until the primary has answered PSYNC.
    pub timeline: Option<TimelineId>,
    /// The reader was started beside another one, to take a new snapshot.
    pub is_renewal: bool,
    /// The assignment of readers allows a second one on its primary.
    pub may_be_renewed: bool,
}

/// The reader whose snapshot is most overdue, if one is older than `age_ms`. Only one shard takes a snapshot
/// at a time.
pub(super) fn due(readers: &[ReaderState], age_ms: u64, journal: &Journal) -> Option<ReaderId> {
    if has_open_snapshots(journal)
        || readers.iter().any(|reader| reader.is_renewal && reader.timeline.is_none())
    {
        return None;
    }
    let candidates = readers.iter().filter(|reader| reader.may_be_renewed);
    let times =
        candidates.filter_map(|reader| Some((due_ms(timeline_of(reader, journal)?, age_ms)?, reader.id)));
    times.filter(|(due_ms, _)| *due_ms < journal.now_ms()).min().map(|(_, id)| id)
}

/// The timelines that overlap far enough with the timeline that replaces them.
pub(super) fn replaced(readers: &[ReaderState], journal: &Journal) -> Vec<TimelineId> {
    let replaced_by = |reader| {
        let new = timeline_of(reader, journal)?;
        let old = new.replaces?;
        let (new_first_ms, _) = new.usable_ms()?;
        let (_, old_last_ms) = journal.catalog().timelines.get(&old)?.usable_ms()?;
        (old_last_ms >= new_first_ms + HANDOVER_MS / 2).then_some(old)
    };
    readers.iter().filter_map(replaced_by).collect()
}

/// Whether a running reader has not reached the first time of the timeline that replaces its own.
/// If it ended now, the times between them could not be restored.
pub(super) fn has_gap(journal: &Journal) -> bool {
    let timelines = &journal.catalog().timelines;
    timelines.values().any(|new| {
        let old = new.replaces.filter(|id| journal.has_reader(*id)).and_then(|id| timelines.get(&id));
        let Some((old, (first_ms, _))) = old.zip(new.times_ms) else { return false };
        // The new timeline gets its own margin only with its snapshot.
        let margin_ms = if new.snapshot.is_some() { new.margin_ms } else { old.margin_ms };
        old.last_ms() < first_ms.saturating_add(margin_ms)
    })
}

/// Whether a snapshot is arriving, or is on its way to the storage.
pub(super) fn has_open_snapshots(journal: &Journal) -> bool {
    journal.catalog().timelines.values().any(|timeline| timeline.snapshot.is_none())
}

fn timeline_of<'a>(reader: &ReaderState, journal: &'a Journal) -> Option<&'a Timeline> {
    journal.catalog().timelines.get(&reader.timeline?)
}

fn due_ms(timeline: &Timeline, age_ms: u64) -> Option<u64> {
    let (first_ms, _) = timeline.usable_ms()?;
    // A server that writes such commands all the time would gain nothing.
    let is_blocked = timeline.unknown.as_ref().is_some_and(|unknown| unknown.time_ms > first_ms);
    Some(first_ms.saturating_add(if is_blocked { age_ms.min(BLOCKED_AGE_MS) } else { age_ms }))
}
