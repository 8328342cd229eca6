//! Restores from the store, and compares the results with the true history.

use super::store::Health;
use super::{ERROR_MS, KEEP_MS, START_MS, TICK_MS, World};
use crate::archive::{Archive, BATCHES};
use crate::catalog::Catalog;
use crate::restore::stage::{self, Selection};
use crate::restore::{RestorePoint, open_at};
use crate::{labels, losses, periods};
use shoal_formats::rdb::{RdbEntry, RdbEvent, RdbString, RdbValue};
use shoal_manager::Operator;
use shoal_manager::restore::read_events;
use shoal_source::Outcome;
use std::ops::ControlFlow;

/// Without faults, the newest time is at most this old. An idle backup stores every 5 seconds.
const DELAY_MS: u64 = 7000;
/// Without faults, fewer batches wait for a merge.
const SINGLES_MAX: usize = 70;

#[derive(Debug)]
struct Restored {
    /// For each shard, the true times between which it had the restored value.
    spans_ms: [(u64, u64); 2],
    has_all_keys: bool,
    has_warning: bool,
}

impl World {
    pub(super) fn check_restores(&mut self) {
        let health = self.store.set_health(Health::Good);
        if let Ok(restored) = self.restore(RestorePoint::default()) {
            let is_fresh = restored
                .spans_ms
                .iter()
                .all(|(_, end_ms)| end_ms.saturating_add(ERROR_MS) >= self.promised_ms);
            assert!(
                is_fresh || self.has_vandal,
                "the newest state is older than {}: {restored:?}",
                self.promised_ms
            );
            assert!(
                restored.has_all_keys || restored.has_warning || !self.has_stored_keys(),
                "a loss is silent"
            );
        }
        for _ in 0..if self.has_right_majority { 2 } else { 0 } {
            let time_ms = self.now_ms - self.rng.below((self.now_ms - START_MS).min(60_000));
            let Ok(restored) =
                self.restore(RestorePoint { time_ms: Some(time_ms), ..RestorePoint::default() })
            else {
                continue;
            };
            let has_time = |(first_ms, end_ms): &(u64, u64)| {
                *first_ms <= time_ms + ERROR_MS && time_ms - ERROR_MS <= *end_ms
            };
            assert!(
                restored.spans_ms.iter().all(has_time),
                "the state is not that of {time_ms}: {restored:?}"
            );
        }
        self.check_retention();
        self.store.set_health(health);
    }

    /// The faults have ended long ago.
    pub(super) fn check_recovery(&mut self) {
        let Archive { catalog, next_unmerged, .. } = Archive::open(&self.storage).unwrap();
        let periods = periods::of(&catalog);
        let newest = self.read(&catalog, periods.last().expect("nothing can be restored").1, false).unwrap();
        assert!(
            newest.spans_ms.iter().all(|(_, end_ms)| *end_ms >= self.now_ms - DELAY_MS),
            "the backup is behind: {newest:?}"
        );
        let named_ms = labels::clock_ms(&catalog, periods.last().unwrap().1);
        assert!(named_ms.abs_diff(self.now_ms) <= DELAY_MS, "the newest time is wrong: {named_ms}");
        if !newest.has_all_keys && self.has_stored_keys() {
            let before_ms =
                losses::of(&catalog, &periods).first().expect("the loss is not listed").times_ms.0;
            assert!(
                self.read(&catalog, before_ms, false).unwrap().has_all_keys,
                "the last good state is lost"
            );
        }
        let unmerged =
            BATCHES.list(&self.storage, catalog.next_batch.saturating_sub(2 * SINGLES_MAX as u64)).unwrap();
        // The batches behind a missing one stay single, because no time can be restored with them.
        let needed = catalog.needed_batches();
        let waits =
            |number: u64| number >= next_unmerged && needed.iter().any(|range| range.contains(&number));
        assert!(
            unmerged.iter().filter(|(number, _)| waits(*number)).count() < SINGLES_MAX,
            "batches are not merged"
        );
    }

    pub(super) fn check_time(&mut self, time_ms: u64) {
        let restored =
            self.restore(RestorePoint { time_ms: Some(time_ms), ..RestorePoint::default() }).unwrap();
        let is_near = |(first_ms, _): &(u64, u64)| first_ms.abs_diff(time_ms) <= DELAY_MS;
        assert!(restored.spans_ms.iter().all(is_near), "the state is not that of {time_ms}: {restored:?}");
    }

    /// Whether the storage has had all keys, and no vandal.
    fn has_stored_keys(&self) -> bool {
        let loss_ms = self
            .primaries
            .iter()
            .filter_map(|primary| primary.history.iter().find(|(_, value)| value.is_none()))
            .min();
        !self.has_vandal
            && self
                .first_promised_ms
                .is_some_and(|promised_ms| loss_ms.is_none_or(|loss| promised_ms < loss.0))
    }

    /// The newest time of the last check must still be there, whatever the clocks have done.
    fn check_retention(&mut self) {
        let periods = periods::of(&Archive::open(&self.storage).unwrap().catalog);
        let checked = std::mem::replace(
            &mut self.checked_ms,
            periods.last().map(|period| (self.promised_ms, period.1)),
        );
        if let Some((_, checked_ms)) =
            checked.filter(|checked| !self.has_vandal && checked.0 + KEEP_MS / 2 > self.now_ms)
        {
            assert!(
                periods.iter().any(|period| (period.0..=period.1).contains(&checked_ms)),
                "{checked_ms} is removed"
            );
        }
    }

    fn restore(&mut self, wish: RestorePoint) -> Outcome<Restored> {
        let (catalog, choice) = open_at(&self.storage, wish)?;
        let restored = self.read(&catalog, choice.time_ms, !choice.warnings.is_empty());
        // Only a missing or damaged object may stop a restore of a time that the catalog offers.
        assert!(restored.is_ok() || self.has_vandal, "{restored:?}");
        restored
    }

    fn read(&mut self, catalog: &Catalog, time_ms: u64, has_warning: bool) -> Outcome<Restored> {
        self.note(&format!(
            "restore of {}",
            labels::clock_ms(catalog, time_ms).cast_signed() - START_MS.cast_signed()
        ));
        let scratch = tempfile::tempdir().unwrap();
        let mut values = [None; 2];
        for staged in stage::at(
            &Operator::default(),
            &self.storage,
            catalog,
            time_ms,
            Selection::default(),
            scratch.path(),
        )? {
            read_events(&staged.path, None, |event| {
                if let RdbEvent::Entry(RdbEntry {
                    key,
                    value: RdbValue::String(RdbString::Bytes(text)),
                    ..
                }) = event
                {
                    let shard =
                        self.primaries.iter().position(|primary| primary.key.as_bytes() == key).unwrap();
                    assert_eq!(
                        values[shard].replace(str::from_utf8(text).unwrap().parse::<u64>().unwrap()),
                        None
                    );
                }
                Outcome::Ok(ControlFlow::Continue(()))
            })?;
        }
        let spans_ms = [0, 1].map(|shard| {
            let history = &self.primaries[shard].history;
            let index = history
                .iter()
                .position(|(_, value)| *value == values[shard])
                .expect("the shard never had this value");
            (history[index].0, history.get(index + 1).map_or(u64::MAX, |next| next.0 - TICK_MS))
        });
        let [one, other] = spans_ms;
        assert!(
            one.0.max(other.0) <= one.1.min(other.1).saturating_add(ERROR_MS),
            "the shards have two moments: {spans_ms:?}"
        );
        Ok(Restored { spans_ms, has_all_keys: !values.contains(&None), has_warning })
    }
}
