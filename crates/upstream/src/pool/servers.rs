//! The servers that a pool knows, and their health.

use crate::latency::Steps;
use crate::layout::{Address, ServerAddress};
use crate::links::LinkKind;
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
pub enum Data {
    /// The replica was not asked yet, or may have restarted since.
    Unknown,
    Missing,
    /// The replica has keys, but gets no changes.
    Old,
    Current,
}

/// The failures since the last good reply.
#[derive(Clone, Copy, Debug, Default)]
pub struct Health {
    failures: u32,
    /// The time of the first of them.
    failing_since: Option<Monotonic>,
    /// The server has failed too often. It is tried again at this time.
    away_until: Option<Monotonic>,
}

impl Health {
    pub fn is_failing(&self) -> bool {
        self.failures > 0
    }

    #[inline]
    pub fn is_away(&self) -> bool {
        self.away_until.is_some()
    }
}

#[derive(Debug)]
pub struct Server {
    pub address: Address,
    /// `None` means the password of the pool.
    pub password: Option<String>,
    pub role: Role,
    pub(crate) health: Health,
    pub(crate) data: Data,
    /// The Redis version that the server has reported last.
    pub(crate) version: Option<[u8; 3]>,
    /// The number of requests without a reply.
    pub(crate) open_requests: u32,
    /// The shared connections by their kind, as indexes of the pool's connections.
    pub(crate) links: Vec<(LinkKind, Box<[usize]>)>,
    pub(crate) report: ServerReport,
    /// The server has left the pool, and its place can be used again.
    is_gone: bool,
}

impl Server {
    pub(crate) fn new(address: &ServerAddress, name: &str, role: Role) -> Self {
        Self {
            address: address.address.clone(),
            password: address.password.clone(),
            role,
            health: Health::default(),
            data: Data::Unknown,
            version: None,
            open_requests: 0,
            links: Vec::new(),
            report: ServerReport { name: name.to_owned(), ..ServerReport::default() },
            is_gone: false,
        }
    }

    #[inline]
    pub fn is_away(&self) -> bool {
        self.health.is_away()
    }

    pub fn is_replica(&self) -> bool {
        matches!(self.role, Role::ListedReplica | Role::FoundReplica)
    }

    pub(crate) fn is_unchecked_replica(&self) -> bool {
        self.is_replica() && self.data == Data::Unknown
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
pub struct Servers(Vec<Server>);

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

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Server> {
        self.0.iter_mut().filter(|server| !server.is_gone)
    }

    /// Adds a server, and returns its index.
    pub fn add(&mut self, server: Server) -> usize {
        match self.0.iter().position(|place| place.is_gone) {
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
            |server: &Server| server.address == *address && (server.role == Role::Sentinel) == is_sentinel;
        self.iter().find(|(_, server)| is_same(server)).map(|(index, _)| index)
    }

    /// Records a good reply. Returns true if the server is away.
    #[inline]
    pub fn answered(&mut self, server: usize) -> bool {
        let health = &mut self.0[server].health;
        (health.failures, health.failing_since) = (0, None);
        health.is_away()
    }

    /// Records a failure. `limit` is the number of failures after which the server is away for a time, or `None` if it never is.
    /// Returns true if it is away from now on.
    pub fn failed(&mut self, now: Now, server: usize, limit: Option<u32>, retry_ms: u64) -> bool {
        let Server { health, report, .. } = &mut self.0[server];
        health.failures = health.failures.saturating_add(1);
        health.failing_since.get_or_insert(now.monotonic);
        if health.is_away() || limit.is_none_or(|limit| health.failures < limit) {
            return false;
        }
        health.away_until = Some(now.monotonic.plus_ms(retry_ms));
        report.ejected_at_unix_us = now.unix_us;
        true
    }

    /// How long a server has failed already.
    pub fn failing_ms(&self, now: Monotonic, server: usize) -> u64 {
        self.0[server].health.failing_since.map_or(0, |since| now.ms_since(since))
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

    /// Lets a server take part again, as if it had never failed.
    pub fn forgive(&mut self, server: usize) {
        self.0[server].health = Health::default();
    }
}
