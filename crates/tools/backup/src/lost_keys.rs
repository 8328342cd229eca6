//! Counts the keys of a shortfall that the later data lack, or have with other values.
//!
//! If the later data have the timeline's snapshot and a part of its stream, the rest of that stream names
//! the keys. Otherwise the two snapshots are compared too. Nothing is replayed, so a count needs no disk and
//! little memory. A count ranks and describes a loss, but it never permits a deletion.

use crate::catalog::{Catalog, Chunk, CountedLoss, Snapshot, Timeline, TimelineId};
use crate::restore::commands::LIMITS;
use crate::shortfalls::Shortfall;
use crate::{Storage, archive, batches, labels};
use shoal_formats::rdb::{Element, RdbElement, RdbEvent, RdbReader, RdbString, RdbValue};
use shoal_protocol::command::Flags;
use shoal_protocol::slot::key_slot;
use shoal_protocol::{CommandId, Request, RequestReader, SlotRanges, keys};
use shoal_source::{ErrorKind, Outcome, fail};
use shoal_stream::StreamEvent;
use std::collections::HashMap;
use std::ops::ControlFlow;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The maximum number of keys that a count remembers. Of more keys it takes a sample, and the result is an
/// estimate.
const KEYS_MAX: usize = 200_000;

/// The work of counting one shortfall.
pub(crate) struct Count {
    pub id: TimelineId,
    timeline: Timeline,
    later: Vec<Snapshot>,
    /// The later data have the stream up to this offset. `None` if the snapshots must be compared.
    common: Option<u64>,
    /// Keys that expire by this time of the clocks are not lost.
    expired_ms: u64,
    /// The batches from this one on are not stored yet.
    next_batch: u64,
    /// The least result.
    keys_min: u64,
    /// The result if the parts cannot be read.
    fallback: CountedLoss,
}

/// The keys of the earlier data that can differ, by the digests of their names.
struct Candidates<'a> {
    slots: &'a SlotRanges,
    keys: HashMap<u64, Candidate>,
    /// The sample has only the digests with this many trailing zeros.
    sample_bits: u32,
    /// A lost command names no keys.
    has_other_change: bool,
    /// The slots have left the timeline, so its stream can have the deletions of all their keys.
    have_slots_left: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Candidate {
    /// The digest of the earlier value, minus that of the later one.
    Difference(u64),
    Written,
    Deleted,
}

/// A key or a function library of a snapshot.
struct Item<'a> {
    name: &'a [u8],
    is_key: bool,
    expiry_ms: Option<u64>,
    digest: u64,
}

impl Count {
    /// The batches before `next_batch` are stored.
    pub fn of(catalog: &Catalog, shortfall: &Shortfall, next_batch: u64) -> Option<Self> {
        let Shortfall { timeline: id, time_ms, slots, .. } = shortfall;
        let timeline = catalog.timelines.get(id)?;
        let later_ids = shortfall.later.clone().unwrap_or_default();
        let later = Vec::from_iter(later_ids.iter().filter_map(|id| catalog.timelines.get(id)));
        let common = match later[..] {
            // Only its own writes are lost with a branch. Its other values were outdated.
            _ if shortfall.is_discarded_branch => Some(timeline.origin),
            [next] if shortfall.shrinkage.is_none() => {
                next.lineage.as_ref().and_then(|lineage| timeline.last_offset_in(lineage, slots))
            }
            _ => None,
        };
        let later_ms = later.iter().filter_map(|next| Some(next.times_ms?.0)).max().unwrap_or(*time_ms);
        let keys = shortfall.lost_keys(catalog);
        Some(Self {
            id: *id,
            timeline: timeline.clone(),
            later: later.iter().filter_map(|next| next.snapshot.clone()).collect(),
            common: common.filter(|offset| *offset >= timeline.origin),
            expired_ms: labels::clock_ms(catalog, later_ms),
            next_batch,
            keys_min: shortfall.is_discarded_branch.into(),
            fallback: CountedLoss { time_ms: *time_ms, slots: slots.clone(), later: later_ids, keys },
        })
    }

    /// If a part is missing or cannot be parsed, all keys of the timeline count.
    ///
    /// # Errors
    /// The storage does not answer.
    pub fn run(&self, storage: &Storage) -> Outcome<CountedLoss> {
        let keys = match self.compare(storage) {
            Ok(keys) => keys.max(self.keys_min),
            Err(error) if error.is_loss() => self.fallback.keys.max(1),
            Err(error) => return Err(error),
        };
        Ok(CountedLoss { keys, ..self.fallback.clone() })
    }

    fn compare(&self, storage: &Storage) -> Outcome<u64> {
        let slots = &self.fallback.slots;
        let have_slots_left = !self.timeline.ends_with_any(slots);
        let mut candidates = Candidates {
            slots,
            keys: HashMap::new(),
            sample_bits: 0,
            has_other_change: false,
            have_slots_left,
        };
        if self.common.is_none()
            && let Some(snapshot) = &self.timeline.snapshot
        {
            read_items(storage, snapshot, self.expired_ms, |item| candidates.see_earlier(item))?;
        }
        self.read_commands(storage, |request| candidates.see_command(request))?;
        for snapshot in &self.later {
            read_items(storage, snapshot, self.expired_ms, |item| candidates.see_later(item))?;
        }
        Ok(candidates.count())
    }

    /// Passes the commands that the later data may lack to `take`.
    fn read_commands(&self, storage: &Storage, mut take: impl FnMut(&Request<'_>)) -> Outcome {
        let origin = self.timeline.origin;
        let is_at_end = self.fallback.time_ms >= self.timeline.last_ms();
        let last_ms = if is_at_end { u64::MAX } else { self.fallback.time_ms };
        let mut reader = RequestReader::new();
        let mut ends = (origin, origin);
        let mut offset = origin;
        // The bytes after the last point, which a later chunk can replace.
        let mut pending = Vec::new();
        let mut add = |chunk: &Chunk, bytes: &[u8]| {
            let confirmed = ends.0;
            chunk.follow(&mut ends)?;
            pending.truncate((chunk.start - confirmed) as usize);
            pending.extend_from_slice(bytes);
            let last = chunk.points.iter().rfind(|point| point.time_ms <= last_ms);
            reader.feed(&pending[..last.map_or(0, |point| point.offset - confirmed) as usize]);
            pending.drain(..(ends.0 - confirmed) as usize);
            let invalid = |_| ErrorKind::Damaged.error("has no valid command");
            while let Some(request) = reader.next(&LIMITS).map_err(invalid)? {
                offset += request.encoded_bytes() as u64;
                if offset > self.common.unwrap_or(origin) {
                    take(&request);
                }
            }
            Outcome::Ok(chunk.points.last().is_some_and(|point| point.time_ms > last_ms))
        };
        let mut is_done = false;
        for numbers in self.timeline.batches() {
            batches::for_each(storage, numbers.start..numbers.end.min(self.next_batch), |_, found| {
                let (batch, data) = found?.decode()?;
                for (chunk, bytes) in batch.with_data(&data)? {
                    is_done = is_done || chunk.timeline == self.id && add(chunk, bytes)?;
                }
                Ok(if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            })?;
        }
        Ok(())
    }
}

impl Candidates<'_> {
    fn see_earlier(&mut self, item: &Item<'_>) {
        if let Some(Candidate::Difference(difference)) = self.entry(item.name, item.is_key) {
            *difference = difference.wrapping_add(item.digest);
        }
    }

    fn see_command(&mut self, request: &Request<'_>) {
        match StreamEvent::of(request) {
            StreamEvent::Other(command) if command.flags.contains(Flags::WRITE) => {
                // Expiry and eviction arrive as these commands.
                let deletes =
                    matches!(command.id, CommandId::Del | CommandId::Unlink) && !self.have_slots_left;
                let mut has_keys = false;
                keys::for_each(command, request, |key| {
                    has_keys = true;
                    if let Some(candidate) = self.entry(key, true) {
                        *candidate = if deletes { Candidate::Deleted } else { Candidate::Written };
                    }
                });
                self.has_other_change |= !has_keys;
            }
            StreamEvent::Flush(command) => {
                self.has_other_change = true;
                if command.id == CommandId::Flushall {
                    self.keys.clear();
                }
            }
            StreamEvent::Unknown | StreamEvent::SpanRecord(_) => self.has_other_change = true,
            _ => {}
        }
    }

    fn see_later(&mut self, item: &Item<'_>) {
        match self.keys.get_mut(&xxh3_64_with_seed(item.name, item.is_key.into())) {
            Some(Candidate::Difference(difference)) => *difference = difference.wrapping_sub(item.digest),
            // The key is back, and its expiry cannot have been the reason for its deletion.
            Some(candidate @ Candidate::Deleted) if item.expiry_ms.is_none() => {
                *candidate = Candidate::Written;
            }
            _ => {}
        }
    }

    /// Only a complete count can be 0.
    fn count(&self) -> u64 {
        let is_lost = |key: &&Candidate| !matches!(key, Candidate::Difference(0) | Candidate::Deleted);
        let sampled = self.keys.values().filter(is_lost).count() as u64;
        (sampled << self.sample_bits).max((self.has_other_change || self.sample_bits > 0).into())
    }

    /// `None` for a key of other slots, and for one outside the sample.
    fn entry(&mut self, name: &[u8], is_key: bool) -> Option<&mut Candidate> {
        if self.keys.len() >= KEYS_MAX {
            self.sample_bits += 1;
            self.keys.retain(|digest, _| digest.trailing_zeros() >= self.sample_bits);
        }
        let digest = xxh3_64_with_seed(name, is_key.into());
        let counts =
            digest.trailing_zeros() >= self.sample_bits && (!is_key || self.slots.contains(key_slot(name)));
        counts.then(|| self.keys.entry(digest).or_insert(Candidate::Difference(0)))
    }
}

/// Passes the items of a snapshot to `take`, except those that expire by `expired_ms`.
fn read_items(
    storage: &Storage,
    snapshot: &Snapshot,
    expired_ms: u64,
    mut take: impl FnMut(&Item<'_>),
) -> Outcome {
    let mut reader = RdbReader::new(false).with_foreign_modules();
    let mut pass = |name: &[u8], is_key, expiry_ms: Option<u64>, digest: u64| {
        if expiry_ms.is_none_or(|expiry_ms| expiry_ms > expired_ms) {
            take(&Item { name, is_key, expiry_ms, digest: digest | 1 });
        }
    };
    let mut open_key = Vec::new();
    let mut open_expiry_ms = None;
    let mut open_digest = 0_u64;
    archive::read_snapshot(storage, snapshot, |piece| {
        reader.feed(piece);
        while !reader.is_done()
            && let Some(event) = reader.next().map_err(|error| storage.damage(&snapshot.name, error))?
        {
            match event {
                RdbEvent::Function(code) => pass(code, false, None, 0),
                RdbEvent::Entry(entry) => {
                    pass(entry.key, true, entry.notes.expiry_ms, value_digest(entry.value));
                }
                RdbEvent::Open(open) => {
                    open.key.clone_into(&mut open_key);
                    open_expiry_ms = open.notes.expiry_ms;
                    open_digest = 0;
                }
                // The members of a hash table have another order in each snapshot.
                RdbEvent::Element(element) => open_digest = open_digest.wrapping_add(element_digest(element)),
                RdbEvent::Close => pass(&open_key, true, open_expiry_ms, open_digest),
                _ => {}
            }
        }
        Ok(())
    })?;
    if !reader.is_done() {
        fail!(Damaged: "{storage}/{} ends too early.", snapshot.name);
    }
    Ok(())
}

/// A value that has got another encoding counts as changed.
fn value_digest(value: RdbValue<'_>) -> u64 {
    match value {
        RdbValue::String(RdbString::Integer(number)) => xxh3_64(number.to_string().as_bytes()),
        RdbValue::String(RdbString::Bytes(bytes)) | RdbValue::Packed { bytes, .. } => xxh3_64(bytes),
    }
}

fn element_digest(element: RdbElement<'_>) -> u64 {
    match element {
        Element::Member(bytes)
        | Element::Node { bytes, .. }
        | Element::StreamNode { listpack: bytes, .. } => xxh3_64(bytes),
        Element::Field { name, value } | Element::TimedField { name, value, .. } => {
            xxh3_64_with_seed(value, xxh3_64(name))
        }
        Element::Scored { member, score } => xxh3_64_with_seed(member, score.to_bits()),
        other => xxh3_64(format!("{other:?}").as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::OwnedRequest;

    fn candidates(slots: &SlotRanges) -> Candidates<'_> {
        Candidates {
            slots,
            keys: HashMap::new(),
            sample_bits: 0,
            has_other_change: false,
            have_slots_left: false,
        }
    }

    #[test]
    fn the_keys_that_a_node_drops_with_their_slot_are_lost() {
        let slots = SlotRanges::all();
        let mut candidates = Candidates { have_slots_left: true, ..candidates(&slots) };
        candidates.see_earlier(&Item { name: b"a", is_key: true, expiry_ms: None, digest: 1 });
        candidates.see_command(&OwnedRequest::new(["DEL", "a"]).as_request());
        assert_eq!(candidates.count(), 1);
    }

    #[test]
    fn lost_commands_count_their_keys_once_but_not_an_expiry() {
        let slots = SlotRanges::all();
        let count = |lines: &[&str], later_expiry_ms| {
            let mut candidates = candidates(&slots);
            for line in lines {
                candidates.see_command(&OwnedRequest::new(line.split(' ')).as_request());
            }
            candidates.see_later(&Item { name: b"a", is_key: true, expiry_ms: later_expiry_ms, digest: 1 });
            candidates.count()
        };
        assert_eq!(count(&["SET a 1", "MSET a 2 b 2", "PING", "PUBLISH c d"], None), 2);
        assert_eq!(count(&["SET b 1", "DEL b", "UNLINK a"], Some(9)), 0);
        assert_eq!([count(&["DEL a"], None), count(&["SWAPDB 0 1"], None)], [1, 1]);
    }

    #[test]
    fn many_keys_are_estimated_from_a_bounded_sample() {
        let slots = SlotRanges::all();
        let mut candidates = candidates(&slots);
        let total = KEYS_MAX as u64 * 3 / 2;
        for number in 0..total {
            candidates.see_earlier(&Item {
                name: &number.to_le_bytes(),
                is_key: true,
                expiry_ms: None,
                digest: 1,
            });
        }
        assert!(candidates.keys.len() <= KEYS_MAX && candidates.count().abs_diff(total) < total / 50);
    }
}
