//! The way from a key to a server.
//!
//! Keys with the same home can be in one request.
//! The home is the server itself in a ring, a group, or the slot of a cluster.

mod ring;
mod servers;
mod shards;

pub(crate) use servers::{Data, Inspection, LinkEnd};
pub use servers::{Role, Server, ServerReport};

use crate::layout::{Address, Layout, NamedShard, ServerAddress, ServersConfig, View};
use ring::RingPool;
use servers::Servers;
use shards::{Shard, ShardPool};
use shoal_state_machine::{Monotonic, Now, Rng};

enum Kind {
    Ring(RingPool),
    Shards(ShardPool),
}

/// The present servers, and their keys.
pub struct Pool {
    kind: Kind,
    servers: Servers,
    /// The servers of shards that the configuration names.
    listed: Vec<ServerAddress>,
    rng: Rng,
    /// The version at the last call of [`Pool::take_change`].
    followed_version: Option<u64>,
    /// The time since which no source has given a view.
    view_missing_since: Option<Monotonic>,
}

impl Pool {
    /// With `has_views`, the servers of groups are not known yet.
    pub(crate) fn new(now: Monotonic, config: &ServersConfig, has_views: bool, rng: Rng) -> Self {
        let mut servers = Servers::default();
        let mut listed = Vec::new();
        let kind = match config {
            ServersConfig::Ring(ring) => {
                for server in &ring.servers {
                    let address = ServerAddress { address: server.address.clone(), password: None };
                    servers.add(Server::new(&address, &server.name, Role::Primary));
                }
                Kind::Ring(RingPool::new(ring.clone(), &servers))
            }
            ServersConfig::Shards(shards) => {
                let mut pool = ShardPool::new(shards);
                listed = match &shards.layout {
                    Layout::Groups { groups, .. } => {
                        groups.iter().flat_map(|group| group.servers.clone()).collect()
                    }
                    Layout::Cluster { nodes } => nodes.clone(),
                };
                if let (Layout::Groups { groups, .. }, false) = (&shards.layout, has_views) {
                    for (shard, group) in groups.iter().enumerate() {
                        let mut members = group.servers.iter().enumerate().map(|(index, server)| {
                            let role = if index == 0 { Role::Primary } else { Role::ListedReplica };
                            servers.add(Server::new(server, &server.address.to_string(), role))
                        });
                        pool.set_shard(shard, members.next(), members.collect());
                    }
                }
                Kind::Shards(pool)
            }
        };
        Self {
            kind,
            servers,
            listed,
            rng,
            followed_version: None,
            view_missing_since: has_views.then_some(now),
        }
    }

    /// Uses another configuration. The servers that stay keep their health and their counters.
    pub(crate) fn replace(&mut self, now: Monotonic, config: &ServersConfig, has_views: bool) {
        let new = Self::new(now, config, has_views, self.rng.clone());
        let former = std::mem::replace(self, new).servers;
        self.servers.inherit(&former);
        self.redistribute();
    }

    #[inline]
    pub fn server(&self, server: usize) -> &Server {
        &self.servers[server]
    }

    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().map(|(_, server)| server)
    }

    #[inline]
    pub(crate) fn server_mut(&mut self, server: usize) -> &mut Server {
        &mut self.servers[server]
    }

    /// The indexes of the servers that meet a condition.
    pub(crate) fn servers_that(&self, is_meant: impl Fn(&Server) -> bool) -> Vec<usize> {
        self.servers.iter().filter(|(_, server)| is_meant(server)).map(|(index, _)| index).collect()
    }

    /// The server with keys at this address.
    pub fn find(&self, address: &Address) -> Option<usize> {
        self.servers.find(address, false)
    }

    /// One home for each part of the keys, in a fixed order.
    pub fn all_homes(&self) -> Vec<usize> {
        match &self.kind {
            Kind::Ring(_) => self.servers_that(|server| !server.is_away()),
            Kind::Shards(shards) => (0..shards.shards().len()).map(|shard| shards.home_in(shard)).collect(),
        }
    }

    /// The servers that take writes.
    pub fn primaries(&self) -> Vec<usize> {
        match &self.kind {
            Kind::Ring(_) => self.all_homes(),
            Kind::Shards(shards) => shards.shards().iter().filter_map(|shard| shard.primary).collect(),
        }
    }

    /// Whether all keys have the same home.
    #[inline]
    pub fn has_one_home(&self) -> bool {
        match &self.kind {
            Kind::Ring(ring) => ring.has_one_server(),
            Kind::Shards(shards) => !shards.is_cluster() && shards.shards().len() == 1,
        }
    }

    #[inline]
    pub fn is_cluster(&self) -> bool {
        matches!(&self.kind, Kind::Shards(shards) if shards.is_cluster())
    }

    /// Whether keys may have other servers than at the last call of [`crate::RelayContext::work`].
    #[inline]
    pub fn has_changed(&self) -> bool {
        self.followed_version != Some(self.version())
    }

    pub(crate) fn take_change(&mut self) -> bool {
        let has_changed = self.has_changed();
        self.followed_version = Some(self.version());
        has_changed
    }

    #[inline]
    pub(crate) fn is_ring(&self) -> bool {
        matches!(self.kind, Kind::Ring(_))
    }

    /// Whether a server that fails often gets no more requests.
    pub(crate) fn avoids_failed_servers(&self) -> bool {
        !matches!(&self.kind, Kind::Ring(ring) if !ring.ejects())
    }

    /// See [`ShardPool::version`]. Independent servers do not share data, so their order does not matter.
    #[inline]
    pub(crate) fn version(&self) -> u64 {
        match &self.kind {
            Kind::Ring(_) => 0,
            Kind::Shards(shards) => shards.version(),
        }
    }

    #[inline]
    pub(crate) fn home_of(&mut self, key: &[u8]) -> Option<usize> {
        match &self.kind {
            Kind::Ring(ring) => ring.server_of(key, &mut self.rng),
            Kind::Shards(shards) => Some(shards.home_of(key, &mut self.rng)),
        }
    }

    pub(crate) fn any_home(&mut self) -> Option<usize> {
        match &self.kind {
            Kind::Ring(ring) => ring.any_server(&mut self.rng),
            Kind::Shards(shards) if shards.shards().is_empty() => None,
            Kind::Shards(shards) => Some(shards.home_in(self.rng.index(shards.shards().len()))),
        }
    }

    /// A home whose requests this server gets.
    pub fn home_with(&self, server: usize) -> Option<usize> {
        let Kind::Shards(shards) = &self.kind else { return Some(server) };
        Some(shards.home_in(shards.shard_with(server)?))
    }

    /// The server for a request to this home.
    #[inline]
    pub(crate) fn server_at(&mut self, home: usize, is_read: bool) -> Option<usize> {
        match &self.kind {
            Kind::Ring(_) => Some(home),
            Kind::Shards(shards) => shards.server_at(home, is_read, &self.servers, &mut self.rng),
        }
    }

    pub(crate) fn primary_of(&mut self, key: &[u8]) -> Option<usize> {
        let home = self.home_of(key)?;
        self.server_at(home, false)
    }

    /// The address of the server that has the channels of the pool.
    pub(crate) fn channel_address(&mut self) -> Option<Address> {
        self.primary_of(b"").map(|server| self.servers[server].address().clone())
    }

    /// Records that a connection to a server has failed. Returns true if the server is away from now on.
    pub(crate) fn record_failure(&mut self, now: Now, server: usize, limit: u32, retry_ms: u64) -> bool {
        let limit = self.avoids_failed_servers().then_some(limit);
        let is_away = self.servers[server].record_failure(now, limit, retry_ms);
        if is_away && self.is_ring() {
            self.redistribute();
        }
        is_away
    }

    /// Gives a server that was away its keys again.
    pub(crate) fn readmit(&mut self, server: usize) {
        self.servers[server].forgive();
        self.redistribute();
    }

    /// Records the answer of an independent server to INFO. Its keys may move.
    pub(crate) fn record_inspection(&mut self, server: usize, inspection: Inspection) {
        let old = self.servers[server].inspected_data();
        self.servers[server].set_inspection(inspection);
        if self.servers[server].inspected_data() != old {
            self.redistribute();
        }
    }

    /// The time when the next failed server is tried again.
    pub(crate) fn wake_at(&self) -> Option<Monotonic> {
        self.servers.wake_at()
    }

    /// The failed servers that must be tried now. If they fail again, the next time is `retry_ms` later.
    pub(crate) fn take_due(&mut self, now: Monotonic, retry_ms: u64) -> Vec<usize> {
        self.servers.take_due(now, retry_ms)
    }

    /// Forgets a server. Nothing may use its index any more.
    pub(crate) fn remove(&mut self, server: usize) {
        self.servers.remove(server);
    }

    pub(crate) fn reset_counters(&mut self) {
        self.servers.reset_counters();
    }

    pub(crate) fn view_missing_since(&self) -> Option<Monotonic> {
        self.view_missing_since
    }

    /// Records that a source has given no view.
    pub(crate) fn miss_view(&mut self, now: Monotonic) {
        self.view_missing_since.get_or_insert(now);
    }

    /// Whether a server belongs to a shard.
    pub(crate) fn has_shard_with(&self, server: usize) -> bool {
        matches!(&self.kind, Kind::Shards(shards) if shards.shard_with(server).is_some())
    }

    /// Distributes the keys again after a server has failed or returned.
    fn redistribute(&mut self) {
        if let Kind::Ring(ring) = &mut self.kind {
            ring.update(&self.servers);
        }
        self.followed_version = None;
    }

    /// The index of a server, which is added if it is new.
    pub(crate) fn learn(&mut self, server: &ServerAddress, role: Role) -> usize {
        let known = self.servers.find(&server.address, role == Role::Sentinel);
        known.unwrap_or_else(|| self.servers.add(Server::new(server, &server.address.to_string(), role)))
    }

    /// The index of a server that another one has named.
    /// A server that does not know its own host name is on the host of that one.
    pub(crate) fn learn_named(&mut self, mut address: Address, named_by: Option<usize>) -> usize {
        if let Address::Tcp { host, .. } = &mut address
            && let Some(Address::Tcp { host: known, .. }) =
                named_by.map(|server| self.servers[server].address())
            && host.is_empty()
        {
            host.clone_from(known);
        }
        self.learn(&ServerAddress { address, password: None }, Role::Primary)
    }

    /// Records the new primary of a slot, and returns its index.
    pub(crate) fn learn_move(&mut self, slot: u16, address: Address, named_by: Option<usize>) -> usize {
        let server = self.learn_named(address, named_by);
        if let Kind::Shards(shards) = &mut self.kind {
            shards.move_slot(slot, server, self.servers[server].name());
        }
        server
    }

    pub(crate) fn learn_view(&mut self, view: View) {
        self.view_missing_since = None;
        match view {
            View::Groups { groups, sentinels } => {
                for (index, named) in groups {
                    let Shard { primary, replicas, .. } = self.learn_shard(named);
                    if let Kind::Shards(shards) = &mut self.kind {
                        shards.set_shard(index, primary, replicas);
                    }
                }
                sentinels.iter().for_each(|sentinel| _ = self.learn(sentinel, Role::Sentinel));
            }
            View::Slots(mut rows) => {
                // So a shard keeps its index when another server becomes its primary.
                rows.sort_by_key(|&(first, ..)| first);
                let mut found = Vec::<Shard>::new();
                let mut ranges = Vec::new();
                for (first, last, named) in rows {
                    let known = found.iter().position(|shard| shard.name == named.name);
                    let shard = known.unwrap_or_else(|| {
                        found.push(self.learn_shard(named));
                        found.len() - 1
                    });
                    ranges.push((first, last, shard as u16));
                }
                if let Kind::Shards(shards) = &mut self.kind {
                    shards.set_slots(found, &ranges);
                }
            }
        }
    }

    /// The servers of a shard have these roles from now on.
    fn learn_shard(&mut self, named: NamedShard) -> Shard {
        let mut index = |address: Address, is_primary: bool| {
            let known = self.listed.iter().find(|server| server.address == address).cloned();
            let role = match (is_primary, &known) {
                (true, _) => Role::Primary,
                (false, Some(_)) => Role::ListedReplica,
                (false, None) => Role::FoundReplica,
            };
            let server = self.learn(&known.unwrap_or(ServerAddress { address, password: None }), role);
            self.servers[server].set_role(role);
            server
        };
        let primary = Some(index(named.primary, true));
        let replicas = named.replicas.into_iter().map(|address| index(address, false)).collect();
        Shard { name: named.name, primary, replicas }
    }

    pub(crate) fn report(&self, index: usize) -> ServerReport {
        let server = &self.servers[index];
        let mut report = server.report();
        if let Kind::Shards(shards) = &self.kind {
            report.role = Some(server.role());
            report.shard =
                shards.shard_with(index).map(|shard| shards.shards()[shard].name.clone()).unwrap_or_default();
            report.centre = shards.centre_of(&report.address).unwrap_or_default().to_owned();
        }
        report
    }
}
