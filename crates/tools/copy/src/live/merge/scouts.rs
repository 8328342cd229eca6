//! Reads a stream ahead of its position, to find the changes that belong to those of another stream.

use super::walker::{Kind, Walker};
use crate::live::batch::{DestinationCommand, Flow, Halt};
use shoal_formats::crc64::crc64;
use shoal_stream::CutEvent;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum numbers of changes and of events that a scout keeps.
const CHANGES_MAX: usize = 1_000_000;
const EVENTS_MAX: usize = 100_000;

/// Finds the later changes of keys.
pub(super) struct KeyScout {
    walker: Walker,
    /// The hash of each changed key, the end of the change, and whether the key arrives with it.
    changes: BTreeSet<(u64, u64, bool)>,
}

/// Finds the later records of transactions across shards.
pub(super) struct SpanScout {
    walker: Walker,
    /// Each has the changes of its unit, if it ends a branch.
    events: BTreeMap<CutEvent, Vec<DestinationCommand>>,
}

impl KeyScout {
    pub fn new(walker: Walker) -> Self {
        Self { walker, changes: BTreeSet::new() }
    }

    pub fn offset(&self) -> u64 {
        self.walker.offset()
    }

    /// For each change of a key that ends after `applied` and up to `horizon`, whether the key arrives with
    /// it.
    pub fn changes(&mut self, key: &[u8], applied: u64, horizon: u64) -> Flow<impl Iterator<Item = bool>> {
        while let Some(unit) = self.walker.next(horizon)? {
            for step in &unit.steps {
                step.for_each_key(|key| {
                    self.changes.insert((crc64(key), unit.end, unit.kind == Kind::Arrival));
                });
            }
            if self.changes.len() > CHANGES_MAX {
                return Err(Halt::Lost(
                    "slots of the source have moved while the copy was far behind".to_owned(),
                ));
            }
        }
        let hash = crc64(key);
        let later = self.changes.range((hash, applied + 1, false)..);
        Ok(later.take_while(move |change| change.0 == hash && change.1 <= horizon).map(|change| change.2))
    }

    /// Forgets the changes up to this offset.
    pub fn pass(&mut self, applied: u64) {
        self.changes.retain(|change| change.1 > applied);
    }
}

impl SpanScout {
    pub fn new(walker: Walker) -> Self {
        Self { walker, events: BTreeMap::new() }
    }

    pub fn offset(&self) -> u64 {
        self.walker.offset()
    }

    /// Reads one further unit. Returns false at the limit.
    pub fn step(&mut self, limit: u64) -> Flow<bool> {
        let Some(unit) = self.walker.next(limit)? else { return Ok(false) };
        if let Some(event) = unit.event {
            self.events
                .insert(event, if matches!(event, CutEvent::Ended(_)) { unit.steps } else { Vec::new() });
        }
        if self.events.len() > EVENTS_MAX {
            return Err(Halt::Lost("a transaction of the source has stayed open for too long".to_owned()));
        }
        Ok(true)
    }

    pub fn find(&self, event: CutEvent) -> Option<&[DestinationCommand]> {
        self.events.get(&event).map(Vec::as_slice)
    }

    /// Forgets an event that the stream has passed.
    pub fn pass(&mut self, event: CutEvent) {
        self.events.remove(&event);
    }
}
