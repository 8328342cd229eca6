//! Gives the search indexes their time, and lets commands wait for long work.

use super::{Base, Below, Cause};
use shoal_protocol::ErrorReply;
use shoal_search::upkeep::{self, Delay, Upcoming};
use shoal_search::{DatabaseIndexes, OTHER_INDEX, Room, delete_slice};
use shoal_server_core::{Handle, Session};
use shoal_state_machine::{Monotonic, Now};
use shoal_store::context::Evicts;
use std::collections::BTreeMap;

/// The pause after which a deletion counts as given up.
const PURGE_IDLE_MS: u64 = 60_000;
/// A tick that is this late follows a stall. The node has then not read the uses of TEMPORARY indexes at
/// other nodes.
const STALL_MS: u64 = 500;
/// A slice is as long as the other work since the last one, within these limits.
/// So busy clients cannot starve a scan.
const SLICE_MIN_US: u64 = 500;
const SLICE_MAX_US: u64 = 10_000;
/// The least time that counts for an instalment. It bounds a slice whose clock stands still.
const INSTALMENT_MIN_US: u64 = 31;

#[derive(Debug, Default)]
pub(crate) struct Indexer {
    /// The ids of the clients whose query is deferred, with the beginning of the wait.
    /// The list ends with the last scan.
    waiting: BTreeMap<u64, Monotonic>,
    /// The ids of the clients that delete documents, with the digest of the index and the time of the last
    /// slice.
    purging: BTreeMap<u64, (u64, Monotonic)>,
    /// A deferred command continues its work in the next turn.
    must_resume: bool,
    /// The end of the last slice, if it has left work.
    paused_at_us: Option<u64>,
    ticked_at: Monotonic,
}

/// Whether this node can change a catalogue by itself now.
pub(crate) fn may_change_catalogue(base: &Base) -> bool {
    !base.is_replica() && !base.is_loading() && !base.pauses().holds_data() && !base.takes_copy()
}

impl Indexer {
    #[inline]
    pub fn has_work(&self, base: &Base) -> bool {
        self.must_resume || upkeep::has_work(base.keys())
    }

    #[inline]
    pub fn run_slice(&mut self, below: &mut Below<'_>) {
        if self.has_work(below) {
            self.work(below);
        }
    }

    fn work(&mut self, below: &mut Below<'_>) {
        let is_replica = below.is_replica();
        let (keys, options) = &mut below.base.dataset_mut().keys_and_options();
        let evicts = match options.evicts {
            Evicts::Nothing => false,
            Evicts::ExpiringKeys => {
                (0..keys.database_count()).any(|number| keys.database(number).expiring_len() > 0)
            }
            Evicts::AllKeys => true,
        };
        let used_bytes = options.memory.counted_bytes();
        let limit_bytes = options.value_max_bytes;
        let room = Room { used_bytes, limit_bytes, refuses_writes: !evicts, is_replica };
        // Retired documents would cause further evictions.
        upkeep::catch_up(keys, below.now, evicts && !is_replica && room.is_exceeded());
        let began_us = below.host.stopwatch_us();
        let slice_us =
            began_us.saturating_sub(self.paused_at_us.unwrap_or(began_us)).clamp(SLICE_MIN_US, SLICE_MAX_US);
        let until_us = began_us + slice_us;
        let mut instalments = 0..slice_us / INSTALMENT_MIN_US;
        let mut has_time = || instalments.next().is_some() && below.host.stopwatch_us() < until_us;
        for name in upkeep::work(keys, below.now, room, &mut has_time) {
            below.warn(&format!(
                "The search index '{}' does not fit into the memory, so its build pauses. Raise maxmemory, delete keys, or drop the index.",
                name.escape_ascii()
            ));
        }
        self.paused_at_us = upkeep::has_work(below.keys()).then(|| below.host.stopwatch_us());
        if std::mem::take(&mut self.must_resume) {
            below.resume_deferred();
        }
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
        self.purging.retain(|_, (_, at)| below.now.monotonic.ms_since(*at) < PURGE_IDLE_MS);
        let gap_ms =
            below.now.monotonic.ms_since(std::mem::replace(&mut self.ticked_at, below.now.monotonic));
        let has_stalled = gap_ms > 1000 / u64::from(below.config().hz.max(1)) + STALL_MS;
        let is_leading = may_change_catalogue(below)
            && below.view().map_or(!below.is_cluster(), |view| view.is_ok && view.owns(0) && !has_stalled);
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

    /// Whether one of these queries must wait for its index.
    /// After `search-timeout`, it runs and reports an unfinished scan.
    pub fn must_wait(
        &mut self,
        base: &mut Base,
        now: Now,
        session: &Session,
        queries: &[Upcoming<'_>],
    ) -> bool {
        let (keys, options) = &mut base.dataset_mut().keys_and_options();
        let since = self.waiting.remove(&session.id).unwrap_or(now.monotonic);
        let has_time =
            options.search.timeout_ms == 0 || now.monotonic.ms_since(since) < options.search.timeout_ms;
        match queries.iter().find_map(|query| upkeep::prepare(keys, session.database, *query, now)) {
            Some(Delay::Scan) if has_time => {}
            Some(Delay::ExpiredFields) => self.must_resume = true,
            _ => return false,
        }
        self.waiting.insert(session.id, since);
        true
    }

    /// Whether the request of a client waits for an index.
    pub fn holds(&self, session: &Session) -> bool {
        session.is_deferred
            && (self.waiting.contains_key(&session.id) || self.purging.contains_key(&session.id))
    }

    /// Deletes a slice of the documents of an index.
    /// Returns true if the command must wait for further slices.
    ///
    /// # Errors
    /// The name has another meaning than at the last slice, or the index does not own its documents.
    pub fn purge(
        &mut self,
        base: &mut Base,
        now: Now,
        handle: Handle,
        session: &mut Session,
        name: &[u8],
    ) -> Result<bool, ErrorReply> {
        let id = session.id;
        let database = session.database;
        let (_, digest) = DatabaseIndexes::catalogue_of(base.keys().database(database)).subject(name)?;
        if self.purging.remove(&id).is_some_and(|(earlier, _)| earlier != digest) {
            return Err(OTHER_INDEX);
        }
        let is_complete = base.change(now, Cause::Server, Some((handle, session)), |context| {
            context.database_index = database;
            delete_slice(context, name, |_| true)
        })?;
        self.purging.extend((!is_complete).then_some((id, (digest, now.monotonic))));
        self.must_resume |= !is_complete;
        Ok(!is_complete)
    }

    fn release_after_scans(&mut self, base: &mut Base) {
        if !self.waiting.is_empty() && upkeep::totals(base.keys()).scanning == 0 {
            self.waiting.clear();
            base.resume_deferred();
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Fixture;
    use shoal_search::upkeep::totals;

    #[test]
    fn a_scan_gets_as_much_time_as_the_clients() {
        let turns_of_scan = |client_ms| {
            let mut fixture = Fixture::new();
            fixture.run("DEBUG POPULATE 200000");
            fixture.host.stopwatch_step_us = 100;
            fixture.run("FT.CREATE i SCHEMA t TAG");
            let has_ended = |_: &usize| {
                fixture.advance_ms(client_ms);
                totals(fixture.node.keyspace()).scanning == 0
            };
            (1..1000).find(has_ended).expect("the scan ends")
        };
        assert!(turns_of_scan(10) * 3 < turns_of_scan(0));
    }
}
