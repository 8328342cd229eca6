//! All that a new process needs to continue a copy. The destination stores it with each batch, as JSON.

use super::restart::Process;
use crate::choice::Choice;
use crate::side::Shard;
use serde::{Deserialize, Serialize};
use shoal_backup::slots::{Holding, text};
use shoal_backup::{ErrorKind, Fingerprint, Outcome};
use shoal_client::Address;
use shoal_formats::destination::CopyRecord;
use shoal_protocol::SlotRanges;
use shoal_protocol::cluster_nodes::parse_address;
use shoal_spanning::SpanId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

pub(super) const MAY_BE_OLDER: &str = "A primary of the source has restarted, and may have older data.";

/// The two numbers of a [`SpanId`].
pub(super) type SpanKey = (u64, u64);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Position {
    /// One fingerprint for each part of the source. Without them, any source may replace the data.
    pub source: Vec<Fingerprint>,
    /// Some nodes or Sentinels of the source, because the one that the user has named can fail.
    pub addresses: Vec<String>,
    /// One more than that of the source. Of two open sites that were copies of each other, the higher one was opened last.
    pub generation: u64,
    /// The digest of a pool's placement.
    pub placement: u64,
    pub choice: Choice,
    /// It is empty until the snapshots have arrived, and while the source is read with SCAN.
    pub streams: Vec<Place>,
    pub sizes: Vec<Size>,
    /// The source has lost data, and the user must decide. The text describes the loss.
    pub loss: Option<String>,
    /// A switch may have closed the source.
    pub is_switching: bool,
    /// That switch has made the source follow the destination.
    pub is_reversed: bool,
    /// The `min-replicas-to-write` of the source before that switch.
    pub source_min_replicas: MinReplicas,
    /// The same for a destination that runs Redis.
    pub own_min_replicas: MinReplicas,
    /// The libraries that the destination had before the copy.
    pub own_libraries: BTreeSet<String>,
    /// The same for search definitions.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub own_definitions: BTreeSet<String>,
    /// A change has failed at that Redis, so a key differs.
    pub fault: Option<String>,
}

/// The `min-replicas-to-write` of open servers, by their addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MinReplicas(pub BTreeMap<String, u64>);

/// The place in the stream of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Place {
    pub part: usize,
    pub replication_id: String,
    pub is_of_cluster: bool,
    /// The offset of the last applied byte, and the database that is selected there.
    pub offset: u64,
    pub database: u64,
    /// The offset of the last applied change, and that offset at least a minute before.
    pub changed: u64,
    pub changed_earlier: u64,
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

/// The answers of the primaries of the source, and the time of the first question.
pub(super) struct Look {
    pub sizes: Vec<Size>,
    pub began: Instant,
}

pub(super) fn address_in(text: &str) -> Option<Address> {
    parse_address(text).map(|(host, port, _)| Address::Tcp { host, port })
}

pub(super) fn span_key(id: SpanId) -> SpanKey {
    (id.process, id.number)
}

/// Describes a loss of more than half of the keys. After slots have moved, only the sums can show it.
pub(super) fn loss(before: &[Size], now: &[Size]) -> Option<String> {
    // Expiry and clients can delete most keys too.
    if now.iter().all(|new| before.iter().any(|old| new.process.continues(old.process))) {
        return None;
    }
    let of_shard = |old: &Size| {
        let new = now.iter().find(|new| (new.part, &new.slots) == (old.part, &old.slots))?;
        Some((if before.len() > 1 { "A shard of the source" } else { "The source" }, old.keys, new.keys))
    };
    let sum = |sizes: &[Size]| sizes.iter().map(|size| size.keys).fold(0, u64::saturating_add);
    let mut pairs = before.iter().filter_map(of_shard).chain([("The source", sum(before), sum(now))]);
    let (name, old, new) = pairs.find(|(_, old, new)| new.saturating_mul(2) < *old)?;
    Some(format!("{name} had {old} keys, and has returned with {new}."))
}

/// Describes a restart that can have lost writes, while the copy has no stream that could tell. `before` has this age.
pub(super) fn restart(before: &[Size], now: &[Size], age: Duration) -> Option<String> {
    let is_older = |new: &Size, old: &Size| {
        (new.part, &new.slots) == (old.part, &old.slots) && new.process.may_have_lost(old.process, age)
    };
    now.iter().any(|new| before.iter().any(|old| is_older(new, old))).then(|| MAY_BE_OLDER.to_owned())
}

impl Look {
    /// Describes a restart since this look that can have lost writes.
    pub fn restart(&self, now: &[Size]) -> Option<String> {
        restart(&self.sizes, now, self.began.elapsed())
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
        let (own_min_replicas, own_libraries) = (self.own_min_replicas.clone(), self.own_libraries.clone());
        Self {
            generation: self.generation,
            own_min_replicas,
            own_libraries,
            own_definitions: self.own_definitions.clone(),
            ..Self::default()
        }
    }

    /// Lets a flush pass as no loss. It takes over the number of keys of each primary whose data only commands have changed.
    pub fn accept_deletions(&mut self, now: &[Size]) {
        for old in &mut self.sizes {
            old.keys = now.iter().find(|new| new.process.continues(old.process)).unwrap_or(old).keys;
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

impl MinReplicas {
    /// A server that has joined since then gets the lowest value.
    pub fn of(&self, address: &Address) -> u64 {
        self.0.get(&address.to_string()).or(self.0.values().min()).copied().unwrap_or(0)
    }
}

impl Place {
    /// A place without an offset, in the stream of a shard whose slots rest.
    pub fn of_shard(shard: &Shard, is_marked: bool) -> Self {
        let marked =
            shard.slots.clone().filter(|_| is_marked).map(|own| Holding { own, ..Holding::default() });
        Self {
            part: shard.part,
            is_of_cluster: shard.slots.is_some(),
            counted: Counted { marked, ..Counted::default() },
            held: shard.slots.clone().unwrap_or_default(),
            ..Self::default()
        }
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

    /// Those of these slots that the shard owns at this place of its stream, as far as the stream shows that.
    pub fn owned(&self, slots: &SlotRanges) -> SlotRanges {
        let is_own = |slot| self.marked.as_ref().is_none_or(|marked| marked.own.contains(slot));
        slots.iter().filter(|&slot| is_own(slot) && !self.imported.contains(slot)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_is_seen_in_a_shard_or_in_the_sum() {
        let sizes = |shards: &[(&str, u64)]| {
            let slots = |text: &str| SlotRanges::parse(text.as_bytes()).unwrap();
            Vec::from_iter(shards.iter().map(|&(text, keys)| Size {
                slots: slots(text),
                keys,
                ..Size::default()
            }))
        };
        let before = sizes(&[("0-9", 100), ("10-19", 100), ("20-29", 100)]);
        for (now, expected) in [
            (sizes(&[("0-9", 50), ("10-19", 100), ("20-29", 100)]), None),
            (sizes(&[("0-9", 0), ("10-19", 100), ("20-29", 100)]), Some("A shard of the source had 100")),
            (sizes(&[("0", 10), ("1-29", 290)]), None),
            (sizes(&[("0-29", 149)]), Some("The source had 300")),
        ] {
            assert_eq!(loss(&before, &now).as_deref().and_then(|text| text.split(" keys").next()), expected);
        }
        assert_eq!(loss(&[], &before), None);
    }

    #[test]
    fn a_flush_excuses_only_a_primary_that_has_kept_running() {
        let size = |part, run: &str, keys| Size {
            part,
            keys,
            process: Process::of(&format!("run_id:{run}")),
            ..Size::default()
        };
        for (keys, expected) in
            [(100, None), (0, Some("A shard of the source had 100 keys, and has returned with 0."))]
        {
            let mut position =
                Position { sizes: vec![size(0, "a", 500), size(1, "b", 100)], ..Position::default() };
            let now = [size(0, "a", 0), size(1, "c", keys)];
            position.accept_deletions(&now);
            assert_eq!(loss(&position.sizes, &now).as_deref(), expected);
        }
    }
}
