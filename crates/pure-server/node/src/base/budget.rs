//! The budget for all memory that does not count for `maxmemory`. It never causes an eviction.
//!
//! Some of that memory is a *backlog* of writes: old values for a snapshot, and changes that wait for a
//! replica, a moving slot or the append-only file. The other users, such as clients and scripts, reduce the
//! *room* for backlogs.
//!
//! ```text
//!  backlogs   0 ─────────── 1/2 ──── 5/8 ─────────── the room ──────────── still growing, or not shrinking
//!                            │        │                                     │
//!                            │        └ writers are slowed (`pace.rs`)      └ the largest holder loses its
//!                            └ backlogs for other servers go to disk          connection; a snapshot is
//!                                                                             cancelled last
//! ```

use super::pace::{Pace, Price};
use super::{Base, Below, Housekeeping};
use crate::host::{Action, SnapshotTarget};
use shoal_config::{Config, MemoryLimit};
use shoal_state_machine::Monotonic;
use shoal_store::compression::Compression;
use shoal_store::context::MemoryGauge;

/// The program, its stacks and the gaps in its pages need this size, and this part of the available memory
/// (1/24).
const RESERVE_BYTES: u64 = 32 << 20;
const RESERVE_SHARE: u64 = 24;
/// A derived budget has at least this size, and this part of the data (1/32).
/// Otherwise a full machine could not work.
const LEAST_BYTES: u64 = 8 << 20;
const LEAST_SHARE: u64 = 32;
/// A holder with less than this part of the budget (1/4) is never given up.
/// Backlogs always have this much room.
const HOLDER_SHARE: u64 = 4;
/// Each snapshot needs up to this much for its thread and for search indexes, even without writers.
const SNAPSHOT_BUFFERS_BYTES: u64 = 1280 << 10;
/// The walk of a snapshot reads at most this part of the budget (1/16) ahead, and one slice of that size. So
/// only writers can make a snapshot a holder.
const SNAPSHOT_AHEAD_SHARE: u64 = 4 * HOLDER_SHARE;
/// The writers of a backlog with less than this part of the room (1/8) are not slowed, and it stays in
/// memory.
const CAUSE_SHARE: u64 = 8;
/// The highest cost of one command while the budget is short.
const SHORT_WAIT_MAX_US: u64 = 1_000_000;

/// Even if memory is plentiful, writers are slowed when old values reach this part of the data (1/40) and
/// this size. The range of prices ends at twice that. So a snapshot for a disk adds at most about 5 % to the
/// memory.
const OLD_VALUES_SHARE: u64 = 40;
const OLD_VALUES_MIN_BYTES: u64 = 16 << 20;
/// The highest cost of one command then. It does not apply if the disk has taken no bytes for [`PAUSED_MS`].
const PLENTIFUL_WAIT_MAX_US: u64 = 4000;
const PAUSED_MS: u64 = 1000;

/// The time for which an exceeded budget may fail to shrink. One large value can exceed it for a moment.
const GRACE_MS: u64 = 2000;
/// An exceeded budget may grow by this part of itself (1/8).
const GROWTH_SHARE: u64 = 8;
/// A snapshot that has made no progress for this time will not free its memory.
const STUCK_MS: u64 = 5000;

/// Clients are measured after this time, and after the used memory has grown by this part of the budget
/// (1/16).
const CLIENTS_MS: u64 = 1000;
const CLIENTS_SHARE: u64 = 16;
/// That time while the budget is exceeded.
const CLIENTS_EXCEEDED_MS: u64 = 20;

/// A budget that is mostly free is reviewed after this time, or when the process has grown by this size.
const REST_MS: u64 = 10;
const REST_BYTES: u64 = 128 << 10;

/// The memory of the backlogs that belong to the subsystems above the base.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backlogs {
    /// The stream that only slow replicas need.
    pub replica_bytes: u64,
    /// The changes that wait for the targets of moving slots.
    pub export_bytes: u64,
}

/// A user of memory that can be given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Holder {
    Export,
    Replica,
    Clients,
    Snapshot,
}

#[derive(Debug, Default)]
pub(crate) struct Budget {
    pub pace: Pace,
    /// `None` while the available memory is unknown.
    limit_bytes: Option<u64>,
    used_bytes: u64,
    /// Backlogs use more than half of their room.
    is_short: bool,
    causes: Causes,
    clients: MeasuredClients,
    excess: Option<Excess>,
    /// The bytes of the running snapshot that wait in a file.
    spooled_bytes: u64,
    /// The time and the memory of the process up to which no review is needed.
    rest_until: (Monotonic, u64),
}

/// The backlogs whose growth costs time.
#[derive(Clone, Copy, Debug, Default)]
struct Causes {
    snapshot: bool,
    stream: bool,
    export: bool,
    aof: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct MeasuredClients {
    bytes: u64,
    at: Monotonic,
    /// The lowest memory of the process since then.
    process_bytes: u64,
}

/// The lowest use of the budget since it was exceeded.
#[derive(Clone, Copy, Debug)]
struct Excess {
    at: Monotonic,
    bytes: u64,
}

impl Budget {
    pub fn limit_bytes(&self) -> Option<u64> {
        self.limit_bytes
    }

    /// The most memory for one buffer that could fill the whole budget otherwise.
    #[inline]
    pub fn buffer_max_bytes(&self) -> u64 {
        self.limit_bytes.map_or(u64::MAX, |bytes| bytes / 2)
    }

    pub fn snapshot_ahead_max_bytes(&self) -> u64 {
        self.limit_bytes.map_or(u64::MAX, |bytes| (bytes / SNAPSHOT_AHEAD_SHARE).max(1))
    }

    pub fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    pub fn spooled_bytes(&self) -> u64 {
        self.spooled_bytes
    }

    /// Whether the stream for slow replicas should go to disk.
    pub fn lacks_room_for_stream(&self) -> bool {
        self.is_short && self.causes.stream
    }

    /// Returns whether the excess grows, and whether it has lasted too long.
    /// Both are false within the budget.
    fn watch_excess(&mut self, now: Monotonic, limit_bytes: u64) -> (bool, bool) {
        let bytes = self.used_bytes;
        let earlier = self.excess.filter(|excess| excess.bytes <= bytes);
        self.excess = (bytes > limit_bytes).then(|| earlier.unwrap_or(Excess { at: now, bytes }));
        self.excess.map_or((false, false), |excess| {
            (bytes - excess.bytes > limit_bytes / GROWTH_SHARE, now.ms_since(excess.at) >= GRACE_MS)
        })
    }
}

impl Base {
    /// A count that grows with the backlogs for which writers are slowed.
    /// Only its growth during a command has a meaning.
    pub fn backlog_growth_bytes(&self) -> u64 {
        let Causes { snapshot, stream, export, aof } = self.budget.causes;
        let counts = [
            snapshot.then(|| self.dataset.keys().saved_weight() + shoal_store::sharing::left_bytes()),
            stream.then(|| self.changes.stream.end()),
            export.then(|| self.changes.exported.memory_bytes()),
            aof.then(|| self.changes.aof.position()),
        ];
        counts.into_iter().flatten().fold(0, u64::saturating_add)
    }

    /// The part of the fixed memory that exceeds half of the budget. That memory is the replication backlog
    /// of the chosen size, and the buffers of a snapshot, of compression and of the disk tier. Nothing that
    /// the node gives up makes it smaller, so clients, replicas and snapshots would pay for it without end if
    /// it counted.
    fn fixed_beyond_budget_bytes(&self, snapshot_bytes: u64) -> u64 {
        let backlog_bytes = self.chosen_backlog_bytes().min(self.changes.stream.bytes().size_bytes() as u64);
        let compression_bytes =
            self.dataset.keys().compression().map_or(0, |own| own.size_bytes() + own.foreign_bytes());
        let tier_bytes = self.dataset.keys().tier_memory_bytes();
        let fixed_bytes =
            backlog_bytes + compression_bytes + tier_bytes + snapshot_bytes.min(SNAPSHOT_BUFFERS_BYTES);
        fixed_bytes.saturating_sub(self.budget.buffer_max_bytes())
    }
}

impl Below<'_> {
    /// Whether this turn can do without [`Self::keep_budget`]. Backlogs are watched in every turn.
    #[inline]
    pub fn can_budget_rest(&mut self) -> bool {
        let (until, process_bytes) = self.budget.rest_until;
        self.now.monotonic < until
            && !self.changes.has_consumers()
            && self.snapshots().running().is_none()
            && self.host.used_memory_bytes() < process_bytes
    }

    /// Compares the memory with the budget, and takes the steps of the base.
    /// Returns a holder that the caller must give up.
    pub fn keep_budget(&mut self, housekeeping: &Housekeeping, backlogs: Backlogs) -> Option<Holder> {
        let now = self.now.monotonic;
        let process_bytes = self.host.used_memory_bytes();
        if self.measure_clients_for_budget(process_bytes) {
            self.return_empty_pages();
        }
        let client_bytes = self.budget.clients.bytes;
        let used_bytes = housekeeping.bytes(self)
            + self.dataset.lua_bytes()
            + self.host.process().aside_bytes()
            + client_bytes;
        self.base.dataset.options_mut().memory =
            MemoryGauge { process_bytes: self.host.memory_counter(), uncounted_bytes: used_bytes };
        let data_bytes = process_bytes.saturating_sub(used_bytes);
        let used_bytes = used_bytes + self.dataset.keys().compression().map_or(0, Compression::foreign_bytes);
        self.budget.limit_bytes = limit_of(&self.core.config, data_bytes);
        let stalled_ms = self.snapshots().stalled_ms(now);
        let snapshot_bytes = stalled_ms.map_or(0, |_| self.dataset.keys().snapshot_memory().bytes());
        let used_bytes = used_bytes.saturating_sub(self.fixed_beyond_budget_bytes(snapshot_bytes));
        self.budget.used_bytes = used_bytes;
        let limit_bytes = self.budget.limit_bytes.unwrap_or(u64::MAX);
        self.set_pace(limit_bytes, snapshot_bytes, backlogs);
        self.pace_snapshot_for_disk(data_bytes, snapshot_bytes, stalled_ms);
        self.spool_snapshot(stalled_ms.is_some());
        self.resume_writers();
        let is_calm = used_bytes < limit_bytes / CLIENTS_SHARE && self.budget.pace.wake_at().is_none();
        let may_rest = is_calm && !self.budget.pace.is_slowing();
        self.budget.rest_until =
            (now.plus_ms(if may_rest { REST_MS } else { 0 }), process_bytes + REST_BYTES);

        let (is_growing, is_lasting) = self.budget.watch_excess(now, limit_bytes);
        if !is_growing && !is_lasting {
            return None;
        }
        let is_large = |bytes| bytes >= limit_bytes / HOLDER_SHARE;
        let evictable_bytes =
            || self.core.client_sizes().filter_map(|(bytes, handle)| handle.map(|_| bytes)).sum();
        let connections = [
            (if is_large(client_bytes) { evictable_bytes() } else { 0 }, Holder::Clients),
            (backlogs.replica_bytes, Holder::Replica),
            (backlogs.export_bytes, Holder::Export),
        ];
        let is_hopeless = is_growing || stalled_ms >= Some(STUCK_MS);
        let old_value_bytes = snapshot_bytes.saturating_sub(SNAPSHOT_BUFFERS_BYTES);
        let snapshot = (is_large(old_value_bytes) && is_hopeless).then_some(Holder::Snapshot);
        let largest = connections.into_iter().filter(|&(bytes, _)| is_large(bytes)).max();
        let holder = largest.map(|(_, holder)| holder).or(snapshot)?;
        self.give_up(holder, limit_bytes);
        Some(holder)
    }

    /// Measures the clients if that is due. Returns whether the memory of the process has grown noticeably.
    fn measure_clients_for_budget(&mut self, process_bytes: u64) -> bool {
        let now = self.now.monotonic;
        let Base { budget, core, .. } = &mut *self.base;
        let earlier = &mut budget.clients;
        earlier.process_bytes = earlier.process_bytes.min(process_bytes);
        let has_grown =
            process_bytes - earlier.process_bytes > budget.limit_bytes.unwrap_or(u64::MAX) / CLIENTS_SHARE;
        let interval_ms = if budget.excess.is_some() { CLIENTS_EXCEEDED_MS } else { CLIENTS_MS };
        if has_grown || now.ms_since(earlier.at) >= interval_ms {
            let bytes = core.client_sizes().map(|(bytes, _)| bytes).sum();
            *earlier = MeasuredClients { bytes, at: now, process_bytes };
        }
        has_grown
    }

    /// Buffers that grow or end leave empty pages. The container counts them until the system gets them back.
    fn return_empty_pages(&mut self) {
        if self.budget.used_bytes > self.budget.buffer_max_bytes() {
            let empty_bytes = self.host.process().pages().empty_bytes;
            if empty_bytes > self.budget.limit_bytes.unwrap_or(u64::MAX) / CLIENTS_SHARE {
                self.host.process().return_empty_pages(empty_bytes);
            }
        }
    }

    fn set_pace(&mut self, limit_bytes: u64, snapshot_bytes: u64, backlogs: Backlogs) {
        let aof_bytes = self.base.changes.aof.waiting_bytes();
        let budget = &mut self.base.budget;
        let backlog_bytes = snapshot_bytes + backlogs.replica_bytes + backlogs.export_bytes + aof_bytes;
        let other_bytes = budget.used_bytes.saturating_sub(backlog_bytes);
        let room_bytes = limit_bytes.saturating_sub(other_bytes).max(limit_bytes / HOLDER_SHARE);
        let is_cause = |bytes| bytes > room_bytes / CAUSE_SHARE;
        budget.is_short = backlog_bytes > room_bytes / 2;
        budget.causes = Causes {
            snapshot: is_cause(snapshot_bytes),
            stream: is_cause(backlogs.replica_bytes),
            export: is_cause(backlogs.export_bytes),
            aof: is_cause(aof_bytes),
        };
        let price = Price::within(room_bytes / 8 * 5..room_bytes, backlog_bytes, SHORT_WAIT_MAX_US);
        budget.pace.of_budget = if budget.is_short { price } else { None };
    }

    /// Keeps the old values for a file small. An operator who has set the budget has allowed them more.
    fn pace_snapshot_for_disk(&mut self, data_bytes: u64, snapshot_bytes: u64, stalled_ms: Option<u64>) {
        let is_writing = |target| self.snapshots().is_writing(target);
        let applies = stalled_ms.is_some_and(|ms| ms < PAUSED_MS)
            && (is_writing(SnapshotTarget::File) || is_writing(SnapshotTarget::AofBase))
            && self.core.config.maxmemory_extra == MemoryLimit::Bytes(0);
        let from_bytes = (data_bytes / OLD_VALUES_SHARE).max(OLD_VALUES_MIN_BYTES);
        let price = || Price::within(from_bytes..2 * from_bytes, snapshot_bytes, PLENTIFUL_WAIT_MAX_US);
        self.budget.pace.of_snapshot = applies.then(price).flatten();
        self.budget.causes.snapshot |= self.budget.pace.of_snapshot.is_some();
    }

    fn spool_snapshot(&mut self, is_running: bool) {
        let is_wanted =
            self.budget.is_short && self.budget.causes.snapshot && self.core.config.maxmemory_extra_spool;
        match if is_running { self.host.snapshots().set_spooling(is_wanted) } else { Ok(0) } {
            Ok(bytes) => self.budget.spooled_bytes = bytes,
            Err(reason) => self.warn(&format!(
                "Memory is short, and the snapshot cannot wait in a temporary file: {reason}. Writers are slowed instead."
            )),
        }
    }

    pub(super) fn resume_writers(&mut self) {
        while let Some(handle) = self.base.budget.pace.next_due(self.now.monotonic) {
            if let Some(session) = self.core.clients.session_mut(handle) {
                session.is_deferred = false;
                self.ask(Action::Resume(handle));
            }
        }
    }

    fn give_up(&mut self, holder: Holder, limit_bytes: u64) {
        let used_bytes = self.budget.used_bytes;
        let step = match holder {
            Holder::Clients => "Disconnecting the largest clients",
            Holder::Replica => "Disconnecting the slowest replica",
            Holder::Export => "Ending the slot migration with the most waiting changes",
            Holder::Snapshot => "Ending the snapshot",
        };
        self.warn(&format!(
            "The memory beside maxmemory is {used_bytes} bytes, and its budget is {limit_bytes} bytes. {step}. Give \
             the server more memory, or lower maxmemory."
        ));
        self.budget.excess = None;
        match holder {
            Holder::Clients => self.evict_clients_for_budget(used_bytes - limit_bytes),
            Holder::Snapshot => {
                self.base.snapshots.note_given_up();
                self.cancel_snapshot();
            }
            Holder::Replica | Holder::Export => {}
        }
    }

    /// Disconnects the largest clients. Small clients stay, even if that frees less than the excess.
    fn evict_clients_for_budget(&mut self, excess_bytes: u64) {
        let sizes = self.core.client_sizes().filter_map(|(bytes, handle)| Some((bytes, handle?)));
        let mut largest: Vec<_> = sizes.collect();
        largest.sort_unstable();
        let wanted_bytes = excess_bytes.min(largest.iter().map(|&(bytes, _)| bytes).sum::<u64>() / 4 * 3);
        let mut freed_bytes = 0;
        while freed_bytes < wanted_bytes
            && let Some((bytes, handle)) = largest.pop()
        {
            self.base.core.evict_waiting_client(self.now, self.host, handle);
            freed_bytes += bytes;
        }
        self.budget.clients.bytes = self.budget.clients.bytes.saturating_sub(freed_bytes);
    }
}

/// The budget beside data of this size.
fn limit_of(config: &Config, data_bytes: u64) -> Option<u64> {
    // The servers of a machine can have different sizes, unless they divide it.
    let is_divided = matches!(
        (config.maxmemory, config.maxmemory_extra),
        (MemoryLimit::Percent(_), _) | (_, MemoryLimit::Percent(_))
    );
    let own_bytes =
        config.available_memory_bytes / if is_divided { config.maxmemory_servers.max(1).into() } else { 1 };
    let chosen_bytes = config.maxmemory_extra.bytes(own_bytes);
    if chosen_bytes > 0 {
        return Some(chosen_bytes);
    }
    let free_bytes = own_bytes.saturating_sub(data_bytes);
    let reserve_bytes = (RESERVE_BYTES + own_bytes / RESERVE_SHARE).min(free_bytes / 2);
    (own_bytes > 0).then(|| (free_bytes - reserve_bytes).max(LEAST_BYTES).max(data_bytes / LEAST_SHARE))
}

#[cfg(test)]
mod tests;
