//! Gives the search indexes their time, and lets queries wait for a first scan.

use super::{Base, Below, Cause};
use shoal_search::{DatabaseIndexes, upkeep};
use shoal_server_core::Session;
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;

const SLICE_US: u64 = 500;
/// The bound of a slice whose clock stands still.
const INSTALMENTS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Indexer {
    /// The ids of the clients whose query is deferred, with the beginning of the wait. The list ends with the last scan.
    waiting: BTreeMap<u64, Monotonic>,
}

impl Indexer {
    #[inline]
    pub fn run_slice(&mut self, below: &mut Below<'_>) {
        if upkeep::has_work(below.keys()) {
            self.work(below);
        }
    }

    fn work(&mut self, below: &mut Below<'_>) {
        let (keys, _) = &mut below.base.dataset_mut().keys_and_options();
        upkeep::catch_up(keys, below.now);
        let (until_us, mut instalments) = (below.host.stopwatch_us() + SLICE_US, 0..INSTALMENTS_MAX);
        upkeep::work(keys, below.now, &mut || {
            instalments.next().is_some() && below.host.stopwatch_us() < until_us
        });
        self.release_after_scans(below);
    }

    pub fn tick(&mut self, below: &mut Below<'_>) {
        if !self.waiting.is_empty() {
            below.resume_deferred();
            self.release_after_scans(below);
        }
        if below.keys().indexed().is_empty() {
            return;
        }
        let may_write =
            !below.is_replica() && !below.is_loading() && !below.pauses().holds_data() && !below.takes_copy();
        let is_leading =
            may_write && below.view().map_or(!below.is_cluster(), |view| view.is_ok && view.owns(0));
        upkeep::tick(&mut below.base.dataset_mut().keys_and_options().0, below.now, is_leading);
        if is_leading {
            for name in below.base.change(below.now, Cause::Server, None, upkeep::drop_overdue) {
                below.warn(&format!(
                    "The TEMPORARY index '{}' was not used for its time, and is dropped.",
                    name.escape_ascii()
                ));
            }
        }
    }

    /// Whether a query must wait for the first scan of its index. After `search-timeout`, it runs and reports the gap.
    pub fn must_wait(&mut self, base: &Base, now: Monotonic, session: &Session, index: &[u8]) -> bool {
        let settings = base.dataset().options().search;
        let indexes = DatabaseIndexes::of(base.keys().database(session.database));
        let since = self.waiting.remove(&session.id).unwrap_or(now);
        let waits = indexes.is_some_and(|indexes| indexes.is_scanning(index))
            && (settings.timeout_ms == 0 || now.ms_since(since) < settings.timeout_ms);
        self.waiting.extend(waits.then_some((session.id, since)));
        waits
    }

    fn release_after_scans(&mut self, base: &mut Base) {
        if !self.waiting.is_empty() && upkeep::totals(base.keys()).scanning == 0 {
            self.waiting.clear();
            base.resume_deferred();
        }
    }
}
