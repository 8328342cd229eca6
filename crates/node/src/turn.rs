//! What the event loop calls: the timers, and a slice of the background work in each turn.

use crate::action::{Action, NodeLink};
use crate::host::Host;
use crate::node::Node;
use shoal_protocol::{Request, RequestReader};
use shoal_server_core::{ClientCore, ClientService, Handle, Identity, LinkFailure, RequestStatus, Service};
use shoal_state_machine::{Monotonic, Now};
use std::io::IoSlice;

/// The longest slice of expiry in one turn.
const EXPIRY_SLICE_US: u64 = 500;

/// The regular timer, which runs `hz` times per second.
#[derive(Debug)]
pub(crate) struct Cron {
    pub next_at: Monotonic,
    /// The remaining time for expiry until the next run.
    expiry_budget_us: u64,
}

impl Cron {
    pub fn new(now: Monotonic) -> Self {
        Self { next_at: now, expiry_budget_us: 0 }
    }
}

impl Service for Node {
    type Host = dyn Host;
    type Action = Action;

    fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    fn work(&mut self, host: &mut Self::Host) {
        let now = host.now();
        self.run_timers(now, host);
        self.expire_slice(host);
        self.evict_if_needed(now, host);
        self.drop_keys(now, host);
        if self.has_snapshot_to_load() {
            // The piece may take a while, so the cluster state machine must know that this node is alive.
            host.cluster_bus().set_working(true);
            let now = host.now();
            self.load_snapshot_piece(now, host);
            host.cluster_bus().set_working(false);
        }
    }

    fn commit(&mut self, host: &mut Self::Host) {
        if self.has_aof_output() {
            self.flush_aof(host);
        }
    }

    fn wake_at(&self) -> Option<Monotonic> {
        Some(self.next_deadline().map_or(self.cron.next_at, |at| at.min(self.cron.next_at)))
    }

    fn has_more(&self) -> bool {
        self.cron.expiry_budget_us > 0
            || self.has_keys_to_drop()
            || self.is_evicting()
            || self.has_snapshot_to_load()
            || self.has_aof_output()
            || self.core.clients.has_pending()
            || !self.actions.is_empty()
    }
}

impl ClientService for Node {
    type Link = NodeLink;

    const PREFETCHED_REQUESTS: usize = shoal_store::prefetch::REQUESTS_MAX;

    #[inline]
    fn core(&self) -> &ClientCore {
        &self.core
    }

    #[inline]
    fn core_mut(&mut self) -> &mut ClientCore {
        &mut self.core
    }

    #[inline]
    fn input_arrived(&mut self, now: Now, handle: Handle, count: usize, buffered: usize, free: usize) {
        Self::input_arrived(self, now, handle, count, buffered, free);
    }

    #[inline]
    fn requests_begin(&mut self, now: Now, host: &mut Self::Host, handle: Handle) {
        if let Some(side) = &self.cluster {
            // A long command of another client can have taken most of this turn.
            if side.view.as_deref().is_some_and(|view| view.is_stale(now.monotonic)) {
                self.take_cluster_messages(host);
            }
            host.cluster_bus().set_working(true);
        }
        self.batch_begins(handle);
    }

    #[inline]
    fn requests_end(&mut self, host: &mut Self::Host) {
        self.batch_ends();
        if self.cluster.is_some() {
            host.cluster_bus().set_working(false);
        }
    }

    #[inline]
    fn prefetch(&mut self, handle: Handle, reader: &RequestReader) {
        Self::prefetch(self, handle, reader);
    }

    fn prefetch_group<'a>(&mut self, clients: impl Iterator<Item = (Handle, &'a RequestReader)>) {
        self.prefetch_first_keys(clients);
    }

    #[inline]
    fn execute(
        &mut self,
        now: Now,
        host: &mut Self::Host,
        handle: Handle,
        request: Request<'_>,
    ) -> RequestStatus {
        Self::execute(self, now, host, handle, request)
    }

    #[inline]
    fn request_ended_us(&self) -> Option<u64> {
        self.stopwatch_us
    }

    fn uses_tls(&self, link: NodeLink) -> bool {
        let config = &self.core.config;
        match link {
            NodeLink::Primary(_) | NodeLink::SnapshotChannel(_) => config.tls_replication,
            NodeLink::Target(_) => config.tls_cluster,
        }
    }

    fn is_waiting(&self, handle: Handle) -> bool {
        Self::is_waiting(self, handle)
    }

    fn disconnected(&mut self, now: Now, host: &mut Self::Host, handle: Handle) {
        Self::disconnected(self, now, host, handle);
    }

    fn take_pending(&mut self, handles: &mut Vec<Handle>) {
        Self::take_pending(self, handles);
    }

    fn has_output(&self, handle: Handle) -> bool {
        Self::has_output(self, handle)
    }

    fn output_slices(&self, handle: Handle, limit: usize) -> Vec<IoSlice<'_>> {
        Self::output_slices(self, handle, limit)
    }

    fn output_sent(&mut self, handle: Handle, count: usize) {
        Self::output_sent(self, handle, count);
    }

    fn link_opened(
        &mut self,
        now: Now,
        host: &mut Self::Host,
        link: NodeLink,
        identity: Identity,
    ) -> Option<Handle> {
        match link {
            NodeLink::Primary(ticket) => self.primary_connected(now, host, ticket, identity),
            NodeLink::SnapshotChannel(ticket) => self.snapshot_channel_connected(now, host, ticket, identity),
            NodeLink::Target(ticket) => Some(self.target_connected(now, host, ticket, identity)),
        }
    }

    fn link_failed(&mut self, now: Now, host: &mut Self::Host, link: NodeLink, failure: &LinkFailure) {
        match link {
            NodeLink::Primary(ticket) => self.primary_unreachable(now, host, ticket, &failure.reason),
            NodeLink::SnapshotChannel(ticket) => {
                self.snapshot_channel_unreachable(now, host, ticket, &failure.reason);
            }
            NodeLink::Target(ticket) => self.target_unreachable(now, host, ticket, &failure.reason),
        }
    }

    fn wants_link_input(&self, link: NodeLink, handle: Handle) -> bool {
        matches!(link, NodeLink::Target(_)) || self.wants_primary_input(handle)
    }

    fn link_input(&mut self, now: Now, host: &mut Self::Host, link: NodeLink, handle: Handle, bytes: &[u8]) {
        match link {
            NodeLink::Target(_) => self.target_input(now, host, handle, bytes),
            NodeLink::Primary(_) | NodeLink::SnapshotChannel(_) => {
                self.primary_input(now, host, handle, bytes);
            }
        }
    }
}

impl Node {
    /// Runs the periodic tasks if they are due, or if a deadline has passed.
    fn run_timers(&mut self, now: Now, host: &mut dyn Host) {
        let is_due = now.monotonic >= self.cron.next_at;
        let deadline_passed = self.next_deadline().is_some_and(|at| at <= now.monotonic);
        if !is_due && !deadline_passed {
            return;
        }
        self.tick(now, host);
        if is_due {
            host.process().tick(now.monotonic);
            let period_us = 1_000_000 / u64::from(self.core.config.hz.max(1));
            self.cron = Cron {
                next_at: Monotonic(now.monotonic.0 + period_us),
                expiry_budget_us: period_us * self.expiry_percent() / 100,
            };
        }
    }

    /// Deletes expired keys for a short time. The rest of the time for expiry is left to the next turns.
    fn expire_slice(&mut self, host: &mut dyn Host) {
        if self.cron.expiry_budget_us == 0 {
            return;
        }
        let began = host.now();
        loop {
            let now = host.now();
            let is_done = self.expire_step(now, host);
            let spent_us = host.now().monotonic.0.saturating_sub(began.monotonic.0);
            let is_over = spent_us >= self.cron.expiry_budget_us;
            if !is_done && !is_over && spent_us < EXPIRY_SLICE_US {
                continue;
            }
            self.stats.expire_cycle_us += spent_us;
            self.stats.expired_time_cap_reached += u64::from(is_over && !is_done);
            self.core.record_latency(began, "expire-cycle", spent_us);
            self.cron.expiry_budget_us =
                if is_done { 0 } else { self.cron.expiry_budget_us.saturating_sub(spent_us) };
            return;
        }
    }
}
