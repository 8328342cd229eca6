//! The servers that a pool knows, and their health.

use crate::latency::{LatencyMonitor, Steps};
use crate::layout::{Address, ServerAddress};
use shoal_server_core::Histogram;
use shoal_state_machine::{Monotonic, Now};
use std::ops::{Index, IndexMut};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Primary,
    /// A replica that the configuration file names.
    ListedReplica,
    /// A replica that Sentinels or the cluster have named.
    FoundReplica,
    /// It knows the servers, but has no keys.
    Sentinel,
}

/// The data of a replica, from the worst to the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Data {
    /// The replica was not asked yet, or may have restarted since.
    Unknown,
    Missing,
    /// The replica has keys, but gets no changes.
    Old,
    Current,
}

/// The answer of an independent server to INFO. It lasts until the next one, which precedes the reads of each
/// connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Inspection {
    Unanswered,
    /// The server has closed the connection instead.
    Refused,
    Answered(Data),
}

/// The failures since the last good reply.
#[derive(Clone, Copy, Debug, Default)]
struct Health {
    failures: u32,
    /// The time of the first of them.
    failing_since: Option<Monotonic>,
    /// The server has failed too often. It is tried again at this time.
    away_until: Option<Monotonic>,
}

/// The way in which a connection to a server has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LinkEnd {
    ClosedByServer,
    TimedOut,
    /// Also follows the other two if requests were open.
    Failed,
}

#[derive(Debug)]
pub struct Server {
    address: ServerAddress,
    role: Role,
    health: Health,
    data: Data,
    inspection: Inspection,
    /// The Redis version that the server has reported last.
    version: Option<[u8; 3]>,
    /// The number of requests without a reply.
    open_requests: u32,
    report: ServerReport,
    /// The server has left the pool, and its index can be used again.
    is_gone: bool,
}

impl Server {
    pub(super) fn new(address: &ServerAddress, name: &str, role: Role) -> Self {
        Self {
            address: address.clone(),
            role,
            health: Health::default(),
            data: Data::Unknown,
            inspection: Inspection::Unanswered,
            version: None,
            open_requests: 0,
            report: ServerReport { name: name.to_owned(), ..ServerReport::default() },
            is_gone: false,
        }
    }

    pub fn address(&self) -> &Address {
        &self.address.address
    }

    pub fn address_with_password(&self) -> &ServerAddress {
        &self.address
    }

    #[inline]
    pub fn role(&self) -> Role {
        self.role
    }

    /// Whether the server has failed too often, and gets no requests.
    #[inline]
    pub(crate) fn is_away(&self) -> bool {
        self.health.away_until.is_some()
    }

    /// How long the server has failed already.
    pub(crate) fn failing_ms(&self, now: Monotonic) -> u64 {
        self.health.failing_since.map_or(0, |since| now.ms_since(since))
    }

    #[inline]
    pub(crate) fn is_replica(&self) -> bool {
        matches!(self.role, Role::ListedReplica | Role::FoundReplica)
    }

    pub(crate) fn name(&self) -> &str {
        &self.report.name
    }

    #[inline]
    pub(crate) fn data(&self) -> Data {
        self.data
    }

    pub(crate) fn set_data(&mut self, data: Data) {
        self.data = data;
    }

    pub(crate) fn inspection(&self) -> Inspection {
        self.inspection
    }

    pub(super) fn set_inspection(&mut self, inspection: Inspection) {
        self.inspection = inspection;
    }

    /// The data of an independent server. Only a replica can lack some.
    #[inline]
    pub(crate) fn inspected_data(&self) -> Data {
        if let Inspection::Answered(data) = self.inspection { data } else { Data::Current }
    }

    pub(crate) fn version(&self) -> Option<[u8; 3]> {
        self.version
    }

    pub(crate) fn set_version(&mut self, version: [u8; 3]) {
        self.version = Some(version);
    }

    pub(crate) fn open_requests(&self) -> u32 {
        self.open_requests
    }

    pub(crate) fn record_attempt(&mut self) {
        self.report.attempts += 1;
    }

    /// A connection is open, and begins with this number of requests.
    pub(crate) fn record_opening(&mut self, requests: usize) {
        self.report.opened += 1;
        self.open_requests += requests as u32;
    }

    #[inline]
    pub(crate) fn record_request(&mut self, bytes: usize) {
        self.open_requests += 1;
        self.report.requests += 1;
        self.report.request_bytes += bytes as u64;
    }

    /// Records a reply, which ends a row of failures.
    #[inline]
    pub(crate) fn record_reply(&mut self, bytes: usize) {
        self.open_requests = self.open_requests.saturating_sub(1);
        self.report.responses += 1;
        self.report.response_bytes += bytes as u64;
        self.health.failures = 0;
        self.health.failing_since = None;
    }

    #[inline]
    pub(crate) fn record_latency(&mut self, duration_us: u64) {
        self.report.latencies.record_us(duration_us);
        self.report.duration_us += duration_us;
    }

    /// Records a request that the monitor with this index covers.
    pub(crate) fn record_monitored(&mut self, monitors: &[LatencyMonitor], monitor: usize, duration_us: u64) {
        if self.report.monitors.len() != monitors.len() {
            self.report.monitors = Steps::for_all(monitors);
        }
        self.report.monitors[monitor].record(&monitors[monitor], duration_us);
    }

    /// Ends requests without counting their replies.
    pub(crate) fn forget_requests(&mut self, count: usize) {
        self.open_requests = self.open_requests.saturating_sub(count as u32);
    }

    /// The server may have restarted, so its data are in doubt.
    pub(crate) fn record_end(&mut self, end: LinkEnd) {
        self.data = Data::Unknown;
        match end {
            LinkEnd::ClosedByServer => self.report.ends += 1,
            LinkEnd::TimedOut => self.report.timeouts += 1,
            LinkEnd::Failed => self.report.errors += 1,
        }
    }

    /// Records a failure. `limit` is the number of failures after which the server is away for a time, or
    /// `None` if it never is. Returns true if it is away from now on.
    pub(super) fn record_failure(&mut self, now: Now, limit: Option<u32>, retry_ms: u64) -> bool {
        self.health.failures = self.health.failures.saturating_add(1);
        self.health.failing_since.get_or_insert(now.monotonic);
        if self.is_away() || limit.is_none_or(|limit| self.health.failures < limit) {
            return false;
        }
        self.health.away_until = Some(now.monotonic.plus_ms(retry_ms));
        self.report.ejected_at_unix_us = now.unix_us;
        true
    }

    /// Lets the server take part again, as if it had never failed.
    pub(crate) fn forgive(&mut self) {
        self.health = Health::default();
    }

    pub(super) fn set_role(&mut self, role: Role) {
        self.role = role;
        if role == Role::Primary {
            self.data = Data::Unknown;
        }
    }

    pub(super) fn report(&self) -> ServerReport {
        ServerReport { address: self.address().to_string(), is_away: self.is_away(), ..self.report.clone() }
    }
}

#[derive(Clone, Debug, Default)]
pub struct ServerReport {
    pub name: String,
    pub address: String,
    /// `None` for independent servers.
    pub role: Option<Role>,
    /// The name of the group, or the id of the primary.
    pub shard: String,
    pub centre: String,
    pub is_away: bool,
    /// Attempts to connect, and connections, since the start.
    pub attempts: u64,
    pub opened: u64,
    /// Connections now.
    pub connections: u64,
    /// Connections that the server has ended.
    pub ends: u64,
    /// Connections that failed for another reason.
    pub errors: u64,
    pub timeouts: u64,
    /// The time of the last ejection in microseconds since 1970, or 0.
    pub ejected_at_unix_us: u64,
    pub requests: u64,
    pub request_bytes: u64,
    pub responses: u64,
    pub response_bytes: u64,
    /// Requests that wait for a connection, and their size.
    pub waiting: u64,
    pub waiting_bytes: u64,
    /// Requests without a reply, and their size.
    pub unanswered: u64,
    pub unanswered_bytes: u64,
    /// The time from the arrival of a request to the reply of the server, and its sum in microseconds.
    pub latencies: Histogram,
    pub duration_us: u64,
    /// The latency monitors of predixy.
    pub monitors: Vec<Steps>,
}

/// See the module's comment. A server keeps its index as long as it belongs to the pool.
#[derive(Debug, Default)]
pub(crate) struct Servers(Vec<Server>);

impl Index<usize> for Servers {
    type Output = Server;

    #[inline]
    fn index(&self, server: usize) -> &Server {
        &self.0[server]
    }
}

impl IndexMut<usize> for Servers {
    #[inline]
    fn index_mut(&mut self, server: usize) -> &mut Server {
        &mut self.0[server]
    }
}

impl Servers {
    pub fn iter(&self) -> impl Iterator<Item = (usize, &Server)> {
        self.0.iter().enumerate().filter(|(_, server)| !server.is_gone)
    }

    /// Adds a server, and returns its index.
    pub fn add(&mut self, server: Server) -> usize {
        match self.0.iter().position(|server| server.is_gone) {
            Some(index) => {
                self.0[index] = server;
                index
            }
            None => {
                self.0.push(server);
                self.0.len() - 1
            }
        }
    }

    /// Forgets a server. Nothing may use its index any more.
    pub fn remove(&mut self, server: usize) {
        self.0[server].is_gone = true;
    }

    pub fn find(&self, address: &Address, is_sentinel: bool) -> Option<usize> {
        let is_same =
            |server: &Server| server.address() == address && (server.role == Role::Sentinel) == is_sentinel;
        self.iter().find(|(_, server)| is_same(server)).map(|(index, _)| index)
    }

    /// The time when the next failed server is tried again.
    pub fn wake_at(&self) -> Option<Monotonic> {
        self.iter().filter_map(|(_, server)| server.health.away_until).min()
    }

    /// The failed servers that must be tried now. If they fail again, the next time is `retry_ms` later.
    pub fn take_due(&mut self, now: Monotonic, retry_ms: u64) -> Vec<usize> {
        let mut due = Vec::new();
        for (index, server) in self.0.iter_mut().enumerate().filter(|(_, server)| !server.is_gone) {
            if let Some(until) = server.health.away_until.as_mut().filter(|until| **until <= now) {
                *until = now.plus_ms(retry_ms.max(1));
                due.push(index);
            }
        }
        due
    }

    /// Takes over the health and the counters of the servers with the same names.
    pub fn inherit(&mut self, former: &Self) {
        for server in &mut self.0 {
            if let Some((_, old)) = former.iter().find(|(_, old)| old.name() == server.name()) {
                server.health = old.health;
                server.inspection = old.inspection;
                server.report = old.report.clone();
            }
        }
    }

    pub fn reset_counters(&mut self) {
        for server in &mut self.0 {
            let name = std::mem::take(&mut server.report.name);
            server.report = ServerReport { name, ..ServerReport::default() };
        }
    }
}
