//! The heads of catalogs and batches.
//!
//! A *timeline* is a snapshot of one shard with the stream that follows it. A *batch* has the next bytes of
//! all timelines. A *catalog* describes all timelines, up to one batch. Offsets are those of replication, and
//! name the last byte that is included.
//!
//! All times are *steady times*. They never decrease, so they give the order of all that is stored.
//! [`crate::labels`] turns them into the times of the clocks.

use crate::forks::Fork;
use serde::{Deserialize, Serialize};
use shoal_formats::mark::STEP_MS;
use shoal_protocol::SlotRanges;
use shoal_replication::{DataPoint, Lineage, LineageRecord, Permit, ReplicationId};
use shoal_source::slots::{Holding, text};
use shoal_source::view::Settings;
use shoal_source::{ErrorKind, Fingerprint, Outcome, fail};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The maximum number of flushes that a timeline lists. The newest stay.
const FLUSHES_MAX: usize = 1000;

/// The maximum time between the marks of the old and the new owner of a slot. A restore looks this far ahead.
pub(crate) const HANDOVER_MS: u64 = 5000;

pub(crate) type TimelineId = u64;

/// The number of a source in its catalog.
pub(crate) type SourceId = u64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    /// The first batch that this catalog does not describe.
    pub next_batch: u64,
    #[serde(rename = "next_line")]
    pub next_timeline: TimelineId,
    #[serde(rename = "lines")]
    pub timelines: BTreeMap<TimelineId, Timeline>,
    /// The slots that no node has owned, from these times on.
    pub unserved: Vec<Dated>,
    /// The shared settings, from these times on. Empty ones mean that they were dropped.
    pub settings: Vec<(u64, Settings)>,
    /// A process with `--follow` has written this catalog, and was not about to end.
    pub is_followed: bool,
    /// The steps of the clocks, in their order.
    #[serde(default)]
    pub labels: Vec<Label>,
    /// The random number of the process that has written this catalog. It is 0 in version 1.
    #[serde(default)]
    pub writer: u64,
    /// The timelines as they were before an audit has cut or removed them.
    /// Their objects stay, because the missing ones can return.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub harmed: Vec<Harmed>,
    /// The clusters and servers that have timelines here. Earlier catalogs lack them.
    #[serde(default)]
    pub sources: BTreeMap<SourceId, Fingerprint>,
    /// The source of new timelines.
    #[serde(default)]
    pub source: SourceId,
    /// The states that stay although they are older than `--keep`, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_aside: Vec<SetAside>,
    /// The losses that a server of the source has put on its list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reported: Vec<ReportedLoss>,
    /// The IDs of the losses that the user has recovered or dismissed. `recover.rs` has the original.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub resolved: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReportedLoss {
    /// The text of its [`shoal_protocol::loss::LossId`].
    pub id: String,
    /// The timeline that has the lost data.
    #[serde(rename = "line")]
    pub timeline: TimelineId,
    /// The server that was told.
    pub address: String,
    /// A digest of the source's replication IDs at that time. After a restart or a failover, the source may
    /// have lost its list.
    #[serde(default)]
    pub streams: u64,
}

/// The number of keys that a [`crate::shortfalls::Shortfall`] affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CountedLoss {
    pub time_ms: u64,
    #[serde(with = "text")]
    pub slots: SlotRanges,
    /// The timelines with whose snapshots the keys were compared.
    pub later: Vec<TimelineId>,
    pub keys: u64,
}

/// The last state with data that no later one provably contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SetAside {
    pub time_ms: u64,
    /// The first primary with such data.
    pub address: String,
    /// The number of keys of all shards.
    pub keys: u64,
    /// The later data certainly lack writes, or most keys. Otherwise that is unknown.
    pub is_certain: bool,
    /// The affected slots. Earlier releases have stored none.
    #[serde(default = "SlotRanges::all", with = "text")]
    pub slots: SlotRanges,
    /// The number of affected keys. Earlier releases have stored none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_keys: Option<u64>,
    /// See [`crate::shortfalls::Shortfall::is_discarded_branch`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_discarded_branch: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Harmed {
    pub id: TimelineId,
    #[serde(rename = "line")]
    pub timeline: Timeline,
    /// The time of the audit.
    pub since_ms: u64,
    /// The first batch that was missing or damaged.
    pub batch: Option<u64>,
    /// The batches after the last catalog that a starting writer could not add, because the first one was
    /// missing or damaged.
    pub unread: Range<u64>,
    /// The snapshot exists, but had wrong bytes. Only reading it shows a repair.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_damaged_snapshot: bool,
}

/// From this steady time on, the clocks are ahead of it by `shift_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Label {
    pub since_ms: u64,
    pub shift_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timeline {
    /// The primary that has sent the snapshot.
    pub address: String,
    #[serde(default)]
    pub source: SourceId,
    /// The earlier timeline of the same shard.
    pub replaces: Option<TimelineId>,
    /// `None` until it is stored.
    pub snapshot: Option<Snapshot>,
    /// The offset of the snapshot.
    pub origin: u64,
    /// The offset of the last point. Later bytes are not confirmed, and another batch can replace them.
    pub end: u64,
    /// The ID under which the stream can continue.
    pub replication_id: String,
    pub first_batch: u64,
    pub last_batch: u64,
    /// The difference between the clocks of the primaries.
    /// The timeline cannot restore this much time at each of its ends.
    pub margin_ms: u64,
    /// The times of the first and the last point.
    pub times_ms: Option<(u64, u64)>,
    /// The slots at the last point.
    pub holding: Holding,
    /// The own slots, from these times on.
    pub owned: Vec<Dated>,
    /// The changes between these times have no times of their own.
    pub undated_ms: Vec<(u64, u64)>,
    pub flushes: Vec<Flush>,
    /// The time by which the clock of the primary was ahead of the steady time, at the last point.
    #[serde(default)]
    pub lead_ms: i64,
    /// The numbers of keys at the snapshot and at the end. Version 1 lacks them.
    #[serde(default)]
    pub keys: Option<(u64, u64)>,
    /// The snapshot was taken while the stream of the earlier timeline was being read.
    /// So that timeline has all changes before it.
    #[serde(default)]
    pub is_renewal: bool,
    #[serde(default)]
    pub falls: Vec<Fall>,
    /// The batches that the timeline does not use, in their order.
    /// It had no reader then, or it has read their changes again.
    #[serde(default)]
    pub skipped: Vec<Range<u64>>,
    /// The history of the data before the present stream, as far as earlier timelines need it.
    /// Earlier releases have stored none.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "lineage_text")]
    pub lineage: Option<Lineage>,
    /// The snapshot has the right checksum, but justifies no removal.
    /// This release cannot parse it, or a copy was filling its server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unread_snapshot: bool,
    /// The offset of the last change of data. Earlier releases have stored none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed: Option<u64>,
    /// The ID and the offset of the stream at the snapshot, or when the timeline got slots for the last time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_gain: Option<(String, u64)>,
    /// The number of its keys before it got slots for the last time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys_before_gain: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub departures: Vec<Departure>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub abandoned_imports: Vec<AbandonedImport>,
    /// A later timeline has provably contained this one, and may be removed by now.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_settled: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown: Option<UnknownCommand>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fork: Option<Fork>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub counted_losses: Vec<CountedLoss>,
    /// The slots that a node of a cluster without marks has named for itself before its snapshot.
    /// Earlier releases have stored none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub named_holding: Option<Holding>,
    /// The snapshot is lost, and [`crate::bridges`] replaces it.
    #[serde(skip)]
    pub is_bridged: bool,
}

/// The first command of a timeline that Shoal does not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnknownCommand {
    /// The last time that does not need it.
    pub time_ms: u64,
    pub name: String,
}

/// Slots have left a timeline. A handover includes the whole stream before it, so any one between these
/// offsets has their data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Departure {
    /// The stream and the offset of [`Timeline::last_gain`] at that time.
    pub replication_id: String,
    pub gained: u64,
    /// The offset at which the last of these slots has left.
    pub offset: u64,
    #[serde(with = "text")]
    pub slots: SlotRanges,
}

/// An import key by key has ended without its slots. No later time restores the keys that it has brought.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AbandonedImport {
    /// The last time at which these keys count.
    pub time_ms: u64,
    pub departure: Departure,
}

/// The commands of a stream have removed most keys in a short time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fall {
    /// The times and the numbers of keys, before and after.
    pub times_ms: (u64, u64),
    pub keys: (u64, u64),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub name: String,
    pub bytes: u64,
    /// The XXH3 of the whole file. Its CRC-64 would be 0 for each snapshot, because the file ends with it.
    pub checksum: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Dated {
    pub time_ms: u64,
    #[serde(with = "text")]
    pub slots: SlotRanges,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Flush {
    /// The last time whose restore has the keys.
    pub time_ms: u64,
    /// FLUSHALL or FLUSHDB.
    pub command: String,
}

/// The head of a batch. Its data are the bytes of the chunks, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Batch {
    pub chunks: Vec<Chunk>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chunk {
    #[serde(rename = "line")]
    pub timeline: TimelineId,
    pub replication_id: String,
    /// The offset before the first byte.
    pub start: u64,
    pub bytes: u64,
    /// The points that have become confirmed. They can be in earlier chunks.
    pub points: Vec<Point>,
    /// The last known number of keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
}

/// A position between two transactions. The changes before it are older than its time, or than the next step
/// of the marks. The later ones are not older.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Point {
    pub offset: u64,
    pub time_ms: u64,
    /// The slots from here on, if they have changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holding: Option<Holding>,
    /// The changes since the previous point have no times.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ends_undated: bool,
    /// The flushes since the previous point.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub flushes: Vec<String>,
    /// The first command since the previous point that Shoal does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown: Option<String>,
    /// [`Timeline::lead_ms`], if it has changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lead_ms: Option<i64>,
    /// The offset of the last change of data since the previous point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed: Option<u64>,
    /// The records of the lineage since the previous point.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lineage: Vec<String>,
}

impl Catalog {
    /// Adds a chunk of the batch with this number.
    pub fn apply(&mut self, batch: u64, chunk: &Chunk) {
        self.timelines.get_mut(&chunk.timeline).into_iter().for_each(|timeline| timeline.add(batch, chunk));
    }

    /// The time of the last point of any timeline.
    pub fn last_ms(&self) -> Option<u64> {
        self.kept_timelines().filter_map(|(_, timeline)| Some(timeline.times_ms?.1)).max()
    }

    /// The timelines whose objects must stay. An ID can be repeated.
    pub fn kept_timelines(&self) -> impl Iterator<Item = (TimelineId, &Timeline)> {
        let harmed = self.harmed.iter().map(|harmed| (harmed.id, &harmed.timeline));
        self.timelines.iter().map(|(id, timeline)| (*id, timeline)).chain(harmed)
    }

    /// Uses a harmed timeline again, unless its stream was read again meanwhile. Returns whether the catalog
    /// has changed. With a `lost_batch`, the timeline also stays among the harmed ones.
    pub fn revive(&mut self, harmed: &Harmed, lost_batch: Option<u64>) -> bool {
        let Harmed { id, timeline, .. } = harmed;
        // A restore must not get one shard from two timelines.
        let is_rival = |(other_id, other): (&TimelineId, &Timeline)| {
            let is_related =
                other_id == id || other.replaces == Some(*id) || timeline.replaces == Some(*other_id);
            let times = timeline.usable_ms().zip(other.usable_ms());
            !is_related
                && (other.address == timeline.address
                    || other.replication_id == timeline.replication_id && !timeline.replication_id.is_empty())
                && times.is_some_and(|(own, other)| own.0 <= other.1 && other.0 <= own.1)
        };
        let is_same = |other: &Harmed| {
            (other.id, other.since_ms, &other.unread) == (*id, harmed.since_ms, &harmed.unread)
        };
        if !self.harmed.iter().any(is_same) || self.timelines.iter().any(is_rival) {
            return false;
        }
        self.harmed.retain(|other| !is_same(other) || lost_batch.is_some());
        self.harmed.iter_mut().filter(|other| is_same(other)).for_each(|other| other.batch = lost_batch);
        if self.timelines.get(id).is_none_or(|present| present.times_ms < timeline.times_ms) {
            self.timelines.insert(*id, timeline.clone());
        }
        true
    }

    pub fn unserved_at(&self, time_ms: u64) -> SlotRanges {
        slots_at(&self.unserved, time_ms).cloned().unwrap_or_default()
    }

    pub fn settings_at(&self, time_ms: u64) -> Option<&Settings> {
        let (_, settings) = self.settings.iter().rfind(|(since_ms, _)| *since_ms <= time_ms)?;
        (*settings != Settings::default()).then_some(settings)
    }

    /// The newest timeline that a primary with these replication IDs can continue. A reader that has ended
    /// just after a new snapshot can leave a gap before it. Then the earlier timeline is the better one.
    pub fn timeline_to_continue(&self, ids: &[String]) -> Option<(TimelineId, &Timeline)> {
        let may_be_own = |timeline: &Timeline| {
            timeline.source == self.source || !self.sources.contains_key(&timeline.source)
        };
        let fits = |timeline: &Timeline| {
            may_be_own(timeline) && timeline.times_ms.is_some() && ids.contains(&timeline.replication_id)
        };
        let (&id, newest) = self.timelines.iter().rfind(|(_, timeline)| fits(timeline))?;
        let earlier = newest.replaces.and_then(|id| Some((id, self.timelines.get(&id)?)));
        let is_better = |(_, earlier): &(TimelineId, &Timeline)| {
            let last_ms = earlier.times_ms.map_or(0, |times| times.1);
            let newest_ms = newest.times_ms.map_or(0, |times| times.1);
            let has_gap =
                earlier.usable_ms().is_some_and(|old| newest.usable_ms().is_none_or(|new| old.1 < new.0));
            fits(earlier) && has_gap && newest_ms.saturating_sub(last_ms) <= HANDOVER_MS
        };
        earlier.filter(is_better).or(Some((id, newest)))
    }

    /// The batches that the timelines need.
    pub fn needed_batches(&self) -> Vec<Range<u64>> {
        union(self.timelines.values().flat_map(Timeline::batches))
    }

    /// Only this function and [`Catalog::drop_harmed`] give stored data up. The next cleaning deletes their
    /// objects.
    pub fn drop_timeline(&mut self, id: TimelineId, _permit: Permit) {
        self.timelines.remove(&id);
    }

    /// Drops the earlier forms of timelines that were harmed before this time.
    pub fn drop_harmed(&mut self, before_ms: u64, _permit: Permit) {
        for harmed in self.harmed.extract_if(.., |harmed| harmed.since_ms < before_ms) {
            // Its losses remain true, so their entries at the source must not be withdrawn.
            self.reported
                .retain(|loss| loss.timeline != harmed.id || self.timelines.contains_key(&harmed.id));
        }
    }

    /// Drops these timelines, and the history before the others.
    pub fn drop_timelines(&mut self, permits: BTreeMap<TimelineId, Permit>) {
        permits.into_iter().for_each(|(id, permit)| self.drop_timeline(id, permit));
        let first_ms =
            self.kept_timelines().filter_map(|(_, timeline)| Some(timeline.times_ms?.0)).min().unwrap_or(0);
        self.unserved.drain(..self.unserved.iter().rposition(|dated| dated.time_ms <= first_ms).unwrap_or(0));
        self.settings
            .drain(..self.settings.iter().rposition(|(since_ms, _)| *since_ms <= first_ms).unwrap_or(0));
        self.labels.drain(..self.labels.iter().rposition(|label| label.since_ms <= first_ms).unwrap_or(0));
    }
}

impl Timeline {
    /// The first and the last time that the timeline can restore.
    pub fn usable_ms(&self) -> Option<(u64, u64)> {
        self.snapshot.as_ref()?;
        let (first, last) = self.times_ms?;
        let first_ms = first.saturating_add(self.margin_ms);
        let last_ms = last.saturating_sub(self.margin_ms);
        // Only the steps of the marks can be restored.
        let has_step = first_ms <= last_ms / STEP_MS * STEP_MS;
        has_step.then_some((first_ms, last_ms))
    }

    /// The last time that it can restore. A timeline that is too short for its margins has the time of its
    /// last point.
    pub fn last_ms(&self) -> u64 {
        self.usable_ms().or(self.times_ms).map_or(0, |(_, last_ms)| last_ms)
    }

    /// The last time at which it has had one of these slots.
    pub fn last_ms_with(&self, slots: &SlotRanges) -> u64 {
        let last = self.owned.iter().rposition(|dated| dated.slots.intersects(slots));
        let next = last.and_then(|index| self.owned.get(index + 1));
        next.map_or(u64::MAX, |dated| dated.time_ms.saturating_sub(STEP_MS)).min(self.last_ms())
    }

    /// Its last known number of keys, but without those of slots that it has got after this time.
    pub fn keys_at(&self, time_ms: u64) -> Option<u64> {
        let has_changed = self.owned.last().is_some_and(|dated| dated.time_ms > time_ms);
        if has_changed && self.keys_before_gain.is_some() {
            return self.keys_before_gain;
        }
        self.keys.map(|(_, keys)| keys)
    }

    pub fn last_slots(&self) -> Option<&SlotRanges> {
        self.owned.last().map(|dated| &dated.slots)
    }

    /// Whether it still has one of these slots at its end.
    pub fn ends_with_any(&self, slots: &SlotRanges) -> bool {
        self.last_slots().is_some_and(|own| own.intersects(slots))
    }

    pub fn stream_id(&self) -> Option<ReplicationId> {
        ReplicationId::parse(self.replication_id.as_bytes())
    }

    /// The last offset of its stream that data with this lineage have, for all these slots.
    pub fn last_offset_in(&self, lineage: &Lineage, slots: &SlotRanges) -> Option<u64> {
        let stream = Lineage::default().with_stream(self.stream_id()?, u64::MAX);
        Some(stream.last_common_offset(lineage, slots)?.1)
    }

    /// The slots at the last point, with only the migrations that are known to be open. A stream without
    /// marks shows no migrations, so its [`Timeline::holding`] treats each slot as moving. That suits only a
    /// restore.
    pub fn known_holding(&self) -> Cow<'_, Holding> {
        let Some(named) = &self.named_holding else { return Cow::Borrowed(&self.holding) };
        let own = self.holding.own.clone();
        let importing = named.importing.minus(&own);
        Cow::Owned(Holding { importing, migrating: named.migrating.intersection(&own), own })
    }

    /// The permit to drop it, if it has no snapshot or no point. Such a timeline restores nothing.
    pub fn permit_if_unfinished(&self) -> Option<Permit> {
        Permit::if_empty(self.snapshot.as_ref().and(self.times_ms).iter().count())
    }

    /// The position of its last data. `None` if it has never had a key.
    pub fn end_point(&self) -> Option<DataPoint> {
        let is_empty = self.keys == Some((0, 0)) && self.changed == Some(self.origin);
        if is_empty {
            return None;
        }
        // The old owner no longer has the keys that have arrived here one by one.
        let mut slots = self.last_slots()?.clone();
        slots.add(&self.known_holding().importing);
        if slots.is_empty() && self.keys.is_none_or(|(_, keys)| keys > 0) {
            // Without marks, an import can have begun after the snapshot.
            slots.clone_from(&self.holding.importing);
        }
        let changed = self.changed.unwrap_or(self.end);
        Some(DataPoint { changed, ..DataPoint::at(self.stream_id(), self.end, slots) })
    }

    /// The position of the same data in an earlier stream, if nothing has changed them since then.
    pub fn unchanged_point(&self) -> Option<DataPoint> {
        let (id, offset) = self.last_gain.as_ref()?;
        if *id == self.replication_id || self.changed? > *offset {
            return None;
        }
        Some(DataPoint::at(ReplicationId::parse(id.as_bytes()), *offset, self.end_point()?.slots))
    }

    pub fn is_usable_at(&self, time_ms: u64) -> bool {
        self.usable_ms().is_some_and(|(first, last)| (first..=last).contains(&time_ms))
            && !self.undated_ms.iter().any(|&(after, before)| after < time_ms && time_ms < before)
    }

    /// The batches that can have chunks of the timeline, in their order.
    pub fn batches(&self) -> impl Iterator<Item = Range<u64>> {
        let end = self.last_batch.saturating_add(1);
        let starts = [self.first_batch].into_iter().chain(self.skipped.iter().map(|skipped| skipped.end));
        let ends = self.skipped.iter().map(|skipped| skipped.start).chain([end]);
        starts.zip(ends).map(move |(start, next)| start..next.min(end)).filter(|range| !range.is_empty())
    }

    pub fn needs(&self, batch: u64) -> bool {
        self.batches().any(|range| range.contains(&batch))
    }

    pub fn see_keys(&mut self, keys: u64) {
        self.keys = Some((self.keys.map_or(keys, |(first, _)| first), keys));
    }

    /// Adds a chunk of the batch with this number.
    pub fn add(&mut self, batch: u64, chunk: &Chunk) {
        self.last_batch = batch;
        if chunk.replication_id != self.replication_id
            && let Some(id) = self.stream_id()
            && let Some(lineage) = &mut self.lineage
        {
            // The last bytes of the old stream count as soon as a point follows them.
            let last = chunk.points.last().map_or(self.end, |point| point.offset.min(chunk.start));
            lineage.end_stream(id, last.max(self.end));
        }
        self.replication_id.clone_from(&chunk.replication_id);
        chunk.points.iter().for_each(|point| self.apply(point));
        chunk.keys.into_iter().for_each(|keys| self.see_keys(keys));
    }

    /// Ends the timeline at the last point of this chunk, which is in the batch with this number.
    pub fn cut(&mut self, batch: u64, chunk: &Chunk) {
        let Some(point) = chunk.points.last() else { return };
        let Some((first_ms, _)) = self.times_ms else { return };
        let last_ms = point.time_ms.max(first_ms);
        self.last_batch = batch;
        self.end = point.offset;
        self.times_ms = Some((first_ms, last_ms));
        self.replication_id.clone_from(&chunk.replication_id);
        self.skipped.retain(|skipped| skipped.start < batch);
        self.owned.retain(|dated| dated.time_ms <= last_ms);
        self.changed = self.changed.map(|changed| changed.min(point.offset));
        self.undated_ms.retain(|(after_ms, _)| *after_ms < last_ms);
        self.flushes.retain(|flush| flush.time_ms < last_ms);
        self.unknown.take_if(|unknown| unknown.time_ms >= last_ms);
    }

    /// Records the slots that leave at this offset, and whether any arrive.
    fn see_slots(&mut self, own: &SlotRanges, offset: u64) {
        let Some(earlier) = self.last_slots() else { return };
        let left = earlier.minus(own);
        let has_gained = !own.minus(earlier).is_empty();
        if !left.is_empty() {
            let (replication_id, gained) =
                self.last_gain.get_or_insert_with(|| (self.replication_id.clone(), self.origin)).clone();
            match self.departures.last_mut().filter(|last| last.gained == gained) {
                Some(last) => {
                    last.offset = offset;
                    last.slots.add(&left);
                }
                None => self.departures.push(Departure { replication_id, gained, offset, slots: left }),
            }
        }
        if has_gained {
            self.last_gain = Some((self.replication_id.clone(), offset));
            self.keys_before_gain = self.keys.map(|(_, keys)| keys);
        }
    }

    /// Records the imports that end here, and have not brought their slots.
    fn see_imports(&mut self, holding: &Holding, time_ms: u64, offset: u64) {
        let slots = self.holding.importing.minus(&holding.importing).minus(&holding.own);
        if !slots.is_empty() {
            let departure =
                Departure { replication_id: self.replication_id.clone(), gained: offset, offset, slots };
            self.abandoned_imports
                .push(AbandonedImport { time_ms: time_ms.saturating_sub(STEP_MS), departure });
        }
    }

    fn apply(&mut self, point: &Point) {
        self.lead_ms = point.lead_ms.unwrap_or(self.lead_ms);
        let previous_ms = self.times_ms.map(|(_, last)| last);
        let time_ms = point.time_ms.max(previous_ms.unwrap_or(0));
        self.times_ms = Some((self.times_ms.map_or(time_ms, |(first, _)| first), time_ms));
        self.end = point.offset;
        if self.changed.is_some() {
            self.changed = point.changed.or(self.changed);
        }
        if let Some(lineage) = &mut self.lineage {
            let records = point.lineage.iter().filter_map(|text| LineageRecord::parse(text.as_bytes()));
            records.for_each(|record| lineage.apply(&record));
        }
        if let Some(holding) = &point.holding {
            self.see_slots(&holding.own, point.offset);
            self.see_imports(holding, time_ms, point.offset);
            if self.owned.last().is_none_or(|dated| dated.slots != holding.own) {
                self.owned.push(Dated { time_ms, slots: holding.own.clone() });
            }
            self.holding = holding.clone();
        }
        if let Some(name) = &point.unknown
            && self.unknown.is_none()
        {
            self.unknown =
                Some(UnknownCommand { time_ms: previous_ms.unwrap_or(time_ms), name: name.clone() });
        }
        let Some(previous_ms) = previous_ms else { return };
        self.undated_ms.extend(point.ends_undated.then_some((previous_ms, time_ms)));
        self.flushes
            .extend(point.flushes.iter().map(|name| Flush { time_ms: previous_ms, command: name.clone() }));
        self.flushes.drain(..self.flushes.len().saturating_sub(FLUSHES_MAX));
    }
}

impl Departure {
    pub fn point(&self) -> DataPoint {
        let id = ReplicationId::parse(self.replication_id.as_bytes());
        DataPoint { changed: self.gained, ..DataPoint::at(id, self.offset, self.slots.clone()) }
    }
}

impl CountedLoss {
    pub fn is_for(&self, time_ms: u64, slots: &SlotRanges) -> bool {
        self.time_ms == time_ms && self.slots == *slots
    }
}

impl SetAside {
    /// The number of affected keys. If that is unknown, all keys count.
    pub fn affected_keys(&self) -> u64 {
        self.lost_keys.unwrap_or(self.keys)
    }

    pub fn reason(&self) -> String {
        match self.is_certain {
            _ if self.is_discarded_branch => {
                format!("{} has taken writes while it had outdated data, and was then replaced", self.address)
            }
            true => format!("the later data of {} lack writes or most keys", self.address),
            false => format!("nothing shows that the later data of {} have all its writes", self.address),
        }
    }
}

impl UnknownCommand {
    pub fn warning(address: &str, name: &str) -> String {
        format!(
            "{address} has written the unknown command {name}. Up to the next snapshot, a restore of a later time needs \
             --rename-command OLD {name}. It cannot replay the commands of modules that Shoal lacks."
        )
    }
}

impl Chunk {
    /// Checks that the chunk continues a stream. `ends` has the offsets of its last point and of its last
    /// byte, and gets the new ones. The error continues a sentence that begins with the name of the batch.
    pub fn follow(&self, ends: &mut (u64, u64)) -> Outcome {
        let end = self.start.saturating_add(self.bytes);
        let offsets = [ends.0].into_iter().chain(self.points.iter().map(|point| point.offset)).chain([end]);
        if !(ends.0..=ends.1).contains(&self.start) || !offsets.is_sorted() {
            fail!(Damaged: "does not continue the stream of snapshot {}", self.timeline);
        }
        *ends = (self.points.last().map_or(ends.0, |point| point.offset), end);
        Ok(())
    }
}

impl Batch {
    /// Each chunk with its bytes. The error continues a sentence that begins with the name of the batch.
    pub fn with_data<'a>(&'a self, mut data: &'a [u8]) -> Outcome<Vec<(&'a Chunk, &'a [u8])>> {
        let take = |chunk: &'a Chunk| Some((chunk, data.split_off(..usize::try_from(chunk.bytes).ok()?)?));
        let chunks: Option<Vec<_>> = self.chunks.iter().map(take).collect();
        match chunks {
            Some(chunks) if data.is_empty() => Ok(chunks),
            _ => Err(ErrorKind::Damaged.error("is damaged: its chunks have another size")),
        }
    }
}

/// Sorts the ranges, and joins those that touch.
pub(crate) fn union(ranges: impl Iterator<Item = Range<u64>>) -> Vec<Range<u64>> {
    let mut ranges: Vec<Range<u64>> = ranges.collect();
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let touches = next.start <= last.end;
        last.end = if touches { last.end.max(next.end) } else { last.end };
        touches
    });
    ranges
}

pub(crate) fn slots_at(history: &[Dated], time_ms: u64) -> Option<&SlotRanges> {
    let count = history.partition_point(|dated| dated.time_ms <= time_ms);
    history[..count].last().map(|dated| &dated.slots)
}

/// Stores a lineage as its text. A text that cannot be parsed proves nothing.
mod lineage_text {
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};
    use shoal_replication::Lineage;

    #[expect(clippy::ref_option, reason = "serde passes the field")]
    pub fn serialize<S: Serializer>(lineage: &Option<Lineage>, serializer: S) -> Result<S::Ok, S::Error> {
        lineage.as_ref().map(ToString::to_string).serialize(serializer)
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(deserializer: D) -> Result<Option<Lineage>, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?;
        Ok(text.map(|text| Lineage::parse(text.as_bytes()).unwrap_or_default()))
    }
}
