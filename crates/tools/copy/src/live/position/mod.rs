//! All that a new process needs to continue a copy. The destination stores it with each batch, as JSON.

mod stored;

use crate::choice::Choice;
use crate::side::Shard;
use serde::{Deserialize, Serialize};
use shoal_client::Address;
use shoal_copy_control::Origin;
use shoal_formats::crc64::crc64;
use shoal_formats::destination::CopyRecord;
use shoal_protocol::SlotRanges;
use shoal_protocol::cluster_nodes::parse_address;
use shoal_protocol::info::info_field;
use shoal_replication::{DataPoint, ReplicationId};
use shoal_source::slots::{Holding, text};
use shoal_source::{ErrorKind, Fingerprint, Outcome};
use shoal_spanning::SpanId;
use std::collections::{BTreeMap, BTreeSet};
use stored::{StoredDefects, StoredProgress};

/// The two numbers of a [`SpanId`].
pub(super) type SpanKey = (u64, u64);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Position {
    /// One fingerprint for each part of the source. Without them, any source may replace the data.
    pub source: Vec<Fingerprint>,
    /// Some nodes or Sentinels of the source, because the one that the user has named can fail.
    pub addresses: Vec<String>,
    /// One more than that of the source. Of two open sites that were copies of each other, the higher one was
    /// opened last.
    pub generation: u64,
    /// The digest of a pool's placement.
    pub placement: u64,
    pub choice: Choice,
    #[serde(flatten)]
    pub progress: Progress,
    pub sizes: Vec<Size>,
    #[serde(rename = "loss")]
    pub source_data: SourceData,
    /// A cutover may have closed the source, so a new process must reopen it.
    #[serde(rename = "is_switching")]
    pub has_cutover_intent: bool,
    /// The last cutover has made the source follow the destination.
    pub is_reversed: bool,
    /// The `min-replicas-to-write` of the source before that cutover.
    pub source_min_replicas: MinReplicas,
    /// The same for a destination that runs Redis.
    pub own_min_replicas: MinReplicas,
    /// The libraries that the destination had before the copy.
    pub own_libraries: BTreeSet<String>,
    /// The same for search definitions.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub own_definitions: BTreeSet<String>,
    #[serde(flatten)]
    pub defects: Defects,
}

/// The positions in the source's streams from which the data have come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredProgress", into = "StoredProgress")]
pub(super) enum Progress {
    /// The copy has applied the streams up to these positions, and can continue there.
    Streams(Vec<StreamPosition>),
    /// The copy cannot continue at these positions: it uses SCAN, still sends the snapshots, or has given up
    /// its streams.
    Points(Vec<StreamPosition>),
}

/// The result of the last comparison between the lineages of the source and the copied data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Option<String>", into = "Option<String>")]
pub(super) enum SourceData {
    #[default]
    Trusted,
    /// The source lacked some of the data, so the destination may have their last copy.
    Lost { description: String },
}

/// A way in which the destination is known to differ from its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Defect {
    /// A destination that runs Redis has refused a change.
    FailedChange,
    /// An open bucket lacks samples, because its series was read with SCAN.
    LostBucket,
    /// A sample has arrived without its time.
    LostTime,
}

/// The defects of a destination, each with its description for the user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredDefects", into = "StoredDefects")]
pub(super) struct Defects(BTreeMap<Defect, String>);

/// The `min-replicas-to-write` of open servers, by their addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MinReplicas(pub BTreeMap<String, u64>);

/// The position of the copy in the replication stream of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StreamPosition {
    pub part: usize,
    pub replication_id: String,
    pub is_of_cluster: bool,
    /// The offset of the last applied byte, and the database that is selected there.
    pub offset: u64,
    pub database: u64,
    /// The offset of the last applied change, and that offset at least a minute before.
    /// A snapshot and new slots count as changes.
    pub changed: u64,
    pub changed_earlier: u64,
    /// The primary has no backlog, so its offset does not count its changes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_uncounted: bool,
    pub process: Process,
    pub counted: Counted,
    /// The slots whose changes wait for no other stream.
    #[serde(with = "text")]
    pub held: SlotRanges,
    /// The other slots that the stream has changed. They are on their way to this shard.
    #[serde(with = "text")]
    pub arriving: SlotRanges,
    /// The transactions across shards that are prepared here.
    pub open: BTreeSet<SpanKey>,
    /// Those of them whose changes were applied together with their decision.
    pub early: BTreeSet<SpanKey>,
}

/// The slots whose commands are changes of clients. Others belong to a move of whole slots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Counted {
    /// The slots in the last mark. `None` for a stream without marks.
    pub marked: Option<Holding>,
    /// The slots that Redis imports as a whole.
    #[serde(with = "text")]
    pub imported: SlotRanges,
}

/// The number of keys of one primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Size {
    pub part: usize,
    #[serde(with = "text")]
    pub slots: SlotRanges,
    pub keys: u64,
    #[serde(default)]
    pub process: Process,
}

/// The digests of the run ID and of the address of a primary. They are 0 if unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Process {
    pub run: u64,
    pub address: u64,
}

pub(super) fn address_in(text: &str) -> Option<Address> {
    parse_address(text).map(|(host, port, _)| Address::Tcp { host, port })
}

pub(super) fn span_key(id: SpanId) -> SpanKey {
    (id.process, id.number)
}

impl Process {
    pub fn of(info: &str, address: &Address) -> Self {
        Self {
            run: crc64(info_field(info, "run_id").unwrap_or_default().as_bytes()),
            address: crc64(address.to_string().as_bytes()),
        }
    }

    /// Whether a restart or a failover has replaced the process `before` with this one.
    pub fn replaces(self, before: Self) -> bool {
        before.run != 0 && self.run != before.run
    }
}

impl Position {
    /// # Errors
    /// The record has a position that this release cannot read.
    pub fn of(record: &CopyRecord) -> Outcome<Self> {
        if record.position.is_empty() {
            return Ok(Self::default());
        }
        serde_json::from_str(&record.position).map_err(|error| {
            ErrorKind::Damaged.error(format!("The destination has an invalid position: {error}."))
        })
    }

    /// The position for a new beginning. It keeps the facts about the destination.
    pub fn emptied(&self) -> Self {
        Self {
            generation: self.generation,
            own_min_replicas: self.own_min_replicas.clone(),
            own_libraries: self.own_libraries.clone(),
            own_definitions: self.own_definitions.clone(),
            ..Self::default()
        }
    }

    /// The positions from which the data have come.
    pub fn origins(&self) -> Vec<Origin> {
        let (Progress::Streams(streams) | Progress::Points(streams)) = &self.progress;
        let mut origins = Vec::from_iter(streams.iter().map(|stream| stream.origin(&self.sizes)));
        // A slot can be between two streams, and earlier releases have stored no points.
        for size in &self.sizes {
            let own = origins.iter().filter(|origin| origin.part == size.part);
            let slots = own.fold(size.served_slots(), |slots, origin| slots.minus(&origin.point.slots));
            if !slots.is_empty() {
                origins.push(Origin {
                    part: size.part,
                    point: DataPoint::at(None, 0, slots),
                    settled: 0,
                    run: size.process.run,
                    address: size.process.address,
                    keys: streams.is_empty().then_some(size.keys),
                });
            }
        }
        origins
    }

    /// Records that the source lacks data. `present` has the ends of its streams. A stream that was rewound
    /// under the same ID, as in a virtual machine that is rolled back, will reach the old offset with other
    /// writes. So its ID must never give a proof.
    pub fn record_loss(&mut self, loss: String, present: &[StreamPosition]) {
        self.source_data = SourceData::Lost { description: loss };
        let (Progress::Streams(streams) | Progress::Points(streams)) = &mut self.progress;
        for stream in streams {
            if present
                .iter()
                .any(|end| end.replication_id == stream.replication_id && end.offset < stream.changed)
            {
                stream.replication_id.clear();
            }
        }
    }

    pub fn addresses(&self) -> impl Iterator<Item = Address> {
        self.addresses.iter().filter_map(|text| address_in(text))
    }

    pub fn text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Whether these are the fingerprints of its source, or of that source's successors.
    pub fn is_of(&self, fingerprints: &[Fingerprint]) -> bool {
        !self.source.is_empty()
            && self.source.len() == fingerprints.len()
            && self.source.iter().zip(fingerprints).all(|(own, present)| own.matches(present))
    }
}

impl Default for Progress {
    fn default() -> Self {
        Self::Points(Vec::new())
    }
}

impl Progress {
    /// Makes sure that no process continues the streams. Returns whether there were any.
    pub fn give_up_streams(&mut self) -> bool {
        let Self::Streams(streams) = self else { return false };
        *self = Self::Points(std::mem::take(streams));
        true
    }
}

impl Defects {
    pub fn has(&self, defect: Defect) -> bool {
        self.0.contains_key(&defect)
    }

    pub fn description(&self, defect: Defect) -> Option<&str> {
        self.0.get(&defect).map(String::as_str)
    }

    /// Describes samples that are known to be missing or wrong.
    pub fn lost_samples(&self) -> Option<&str> {
        self.description(Defect::LostBucket).or(self.description(Defect::LostTime))
    }

    /// Replaces the description if the defect is known already.
    pub fn insert(&mut self, defect: Defect, description: String) {
        self.0.insert(defect, description);
    }

    pub fn remove(&mut self, defect: Defect) {
        self.0.remove(&defect);
    }
}

impl MinReplicas {
    /// The stored value for a server. A server that has joined later gets the lowest stored value.
    pub fn of(&self, address: &Address) -> u64 {
        self.0.get(&address.to_string()).or(self.0.values().min()).copied().unwrap_or(0)
    }
}

impl StreamPosition {
    /// A position without an offset, in the stream of a shard whose slots are not moving.
    pub fn of_shard(shard: &Shard, is_marked: bool) -> Self {
        let marked_slots = if is_marked { shard.slots.clone() } else { None };
        let marked = marked_slots.map(|own| Holding { own, ..Holding::default() });
        Self {
            part: shard.part,
            is_of_cluster: shard.slots.is_some(),
            counted: Counted { marked, ..Counted::default() },
            held: shard.slots.clone().unwrap_or_default(),
            ..Self::default()
        }
    }

    /// The same position at the beginning of a stream, with all data before this offset.
    pub fn at(self, replication_id: String, offset: u64) -> Self {
        Self { replication_id, offset, changed: offset, ..self }
    }

    fn origin(&self, sizes: &[Size]) -> Origin {
        let mut slots = if self.is_of_cluster { self.held.clone() } else { SlotRanges::all() };
        let size = sizes.iter().find(|size| size.part == self.part && size.served_slots().intersects(&slots));
        slots.add(&self.arriving);
        let id = ReplicationId::parse(self.replication_id.as_bytes());
        // Earlier releases have not counted a snapshot as a change.
        let changed = if self.changed == 0 { self.offset } else { self.changed };
        Origin {
            part: self.part,
            point: DataPoint { id, offset: self.offset, changed, slots, is_counted: !self.is_uncounted },
            settled: self.changed_earlier,
            run: self.process.run,
            address: self.process.address,
            keys: size.map(|size| size.keys),
        }
    }
}

impl Size {
    /// A server outside a cluster has all slots.
    pub fn served_slots(&self) -> SlotRanges {
        if self.slots.is_empty() { SlotRanges::all() } else { self.slots.clone() }
    }
}

impl Counted {
    pub fn has(&self, slot: u16) -> bool {
        !self.imported.contains(slot)
            && self
                .marked
                .as_ref()
                .is_none_or(|marked| marked.own.contains(slot) || marked.importing.contains(slot))
    }

    /// The subset of `slots` that the shard owns at this position, as far as its stream shows that.
    pub fn owned(&self, slots: &SlotRanges) -> SlotRanges {
        let is_own = |slot| self.marked.as_ref().is_none_or(|marked| marked.own.contains(slot));
        slots.iter().filter(|&slot| is_own(slot) && !self.imported.contains(slot)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_has_gone_back_is_no_origin() {
        let stream = |letter: &str, offset| StreamPosition::default().at(letter.repeat(40), offset);
        let mut position = Position {
            progress: Progress::Streams(vec![stream("a", 70), stream("b", 70)]),
            ..Position::default()
        };
        position.record_loss(String::new(), &[stream("a", 69), stream("b", 70)]);
        let known = Vec::from_iter(position.origins().iter().map(|origin| origin.point.id.is_some()));
        assert_eq!(known, [false, true]);
    }

    #[test]
    fn slots_without_a_stream_have_an_unknown_origin() {
        let slots = |text: &str| SlotRanges::parse(text.as_bytes()).unwrap();
        let stream = StreamPosition { is_of_cluster: true, held: slots("0-8"), ..StreamPosition::default() }
            .at("a".repeat(40), 70);
        let mut position = Position {
            progress: Progress::Streams(vec![stream]),
            sizes: vec![Size { slots: slots("0-9"), keys: 5, ..Size::default() }],
            ..Position::default()
        };
        let described = |position: &Position| {
            let describe = |origin: Origin| (origin.point.id.is_some(), origin.point.slots, origin.keys);
            Vec::from_iter(position.origins().into_iter().map(describe))
        };
        let expected = [(true, slots("0-8"), Some(5)), (false, slots("9"), None)];
        assert_eq!(described(&position), expected);
        assert!(position.progress.give_up_streams());
        assert_eq!(described(&position), expected);
        position.progress = Progress::default();
        assert_eq!(described(&position), [(false, slots("0-9"), Some(5))]);
    }
}
