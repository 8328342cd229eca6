//! A pool with its clients and its connections to servers, without the sockets.
//!
//! ```text
//!            requests                                      requests, joined by server
//!  clients ───────────▶ requests.rs ── key ──▶ Ring ──▶ links.rs ───────────────────▶ servers
//!          ◀─────────── ReplyQueue ◀── Join ◀────────── ReplyScanner ◀───────────────
//!            in order                                      replies
//! ```
//!
//! All clients share a few connections to each server. The servers reply in order, so a connection only remembers who asked.

mod answers;
mod cluster_view;
mod discovery;
mod failover;
mod info;
mod latency;
mod limits;
mod links;
mod own_commands;
mod pool;
mod predixy;
mod raw;
mod replicas;
mod report;
mod requests;
mod retries;
mod rights;
mod scripts;
mod servers;
mod stream_ends;
mod subscriber;
mod subscriptions;
#[cfg(test)]
mod tests;
mod tracking;
mod transactions;
mod tunnels;
mod wait;

pub use info::ProcessReport;
pub use latency::Steps;
pub use predixy::VERSION as PREDIXY_VERSION;
pub use report::{CommandReport, PoolReport, ServerReport};
pub use servers::Role;

use crate::commands::Rules;
use crate::config::{Address, Layout, PoolConfig, ServerAddress, ServersConfig};
use discovery::Discovery;
use limits::{Load, Memory, PauseCause, Paused};
use links::{Link, Task};
use pool::{Pool, RingPool, ShardPool};
use raw::RawTransaction;
use retries::Held;
use servers::{Server, Servers};
use shoal_config::{Config, FileDirectives};
use shoal_protocol::Request;
use shoal_protocol::command::COMMANDS;
use shoal_protocol::request::ProtocolError;
use shoal_server_core::{
    ClientCore, ClientKind, ClientService, Close, CoreHost, Handle, Identity, LinkFailure, LogLevel,
    RequestStatus, ServerIdentity, Service,
};
use shoal_state_machine::{Monotonic, Now, Rng};
use shoal_upstream::replies::{Answer, ReplyQueue};
use subscriber::Subscriber;
use tracking::Tracking;
use transactions::{Messages, Transaction};
use wait::Wait;

/// The time between two looks at slow readers, incomplete subscriptions and replaced primaries.
const CHORES_MS: u64 = 100;
/// The time between two searches for silent clients.
const IDLE_CHECK_MS: u64 = 1000;
/// The time limit for the test of a failed server.
const PROBE_MS: u32 = 1000;

/// What a pool asks the event loop to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Continue with the input of a client whose requests have waited.
    Resume(Handle),
    Connect {
        link: LinkId,
        address: Address,
    },
    /// Close a connection to a server, also if it is not open yet.
    Disconnect(LinkId),
    /// Call [`ProxyServer::gathered`] with the sum of the counters of all threads.
    Gather,
    /// Call [`ProxyServer::reset_counters`] in all threads.
    ResetCounters,
    /// Call [`ProxyServer::reconfigure`] in all threads.
    Configure(Box<PoolConfig>),
}

/// An attempt to connect to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkId {
    index: u32,
    /// The number of earlier attempts at this place.
    attempt: u32,
}

/// The requests of a client that are not finished.
#[derive(Debug, Default)]
struct Client {
    replies: ReplyQueue,
    /// The connection ends after the last reply.
    is_ending: bool,
    /// The next request runs after the last reply.
    waits_for_replies: bool,
    /// The last request waits for data on a server.
    wait: Option<Wait>,
    transaction: Option<Box<Transaction>>,
    /// The messages to publish if the last EXEC succeeds.
    messages: Messages,
    subscriber: Option<Box<Subscriber>>,
    load: Load,
    /// The database after SELECT.
    database: Option<u32>,
    /// The place of its rights in the configuration of predixy. `None` means those of new clients.
    rights: Option<usize>,
    raw: Option<RawTransaction>,
    tracking: Option<Box<Tracking>>,
    /// The connection that carries all bytes in both directions.
    tunnel: Option<usize>,
    /// The number of requests and parts that are on their way to a server, and the version of the pool that has chosen it.
    sent: u32,
    version: u64,
    /// The number of the latest request that can change data.
    last_write: u64,
    /// Requests that wait for their next attempt, in their order.
    held: Vec<Held>,
    retry_at: Monotonic,
}

impl Client {
    /// The memory for waiting replies and queued commands.
    fn bytes(&self) -> usize {
        self.replies.bytes() + self.transaction.as_ref().map_or(0, |transaction| transaction.bytes())
    }

    fn awaits_trial(&self) -> bool {
        self.held.iter().rev().any(|held| held.expected.task == Task::Trial)
    }

    fn subscribes_on(&self, link: usize) -> bool {
        self.subscriber.as_ref().is_some_and(|subscriber| subscriber.has_link(link))
    }

    /// After WATCH, a client must see the present values. A replica that loses its primary would neither wake a waiting client nor
    /// invalidate a cache.
    #[inline]
    fn may_read_replica(&self) -> bool {
        self.transaction.is_none() && self.wait.is_none() && self.tracking.is_none()
    }
}

/// See the module's comment.
pub struct ProxyServer {
    core: ClientCore,
    config: PoolConfig,
    rules: Rules,
    pool: Pool,
    servers: Servers,
    /// `None` if the servers of the pool never change.
    discovery: Option<Discovery>,
    links: Vec<Link>,
    /// By the handles of the clients.
    clients: Vec<Client>,
    paused: Vec<Paused>,
    /// The clients with held requests, and the size of these.
    holding: Vec<Handle>,
    held_bytes: usize,
    /// Whether requests may be sent again. twemproxy never does it.
    keeps_requests: bool,
    /// The time limit for a request, or 0.
    limit_ms: u32,
    /// Requests that need this time appear in the log.
    slow_us: u64,
    /// A second since 1970, and the number of such lines in it.
    slow_lines: (u64, u32),
    /// The clients that wait for INFO.
    questions: Vec<info::Question>,
    actions: Vec<Action>,
    rng: Rng,
    report: PoolReport,
    memory: Memory,
    /// The version of the pool to which the subscriptions are adapted.
    followed_version: Option<u64>,
    /// `None` if no replica gets reads.
    replica_check_at: Option<Monotonic>,
    /// See [`CHORES_MS`].
    has_chores: bool,
    chores_at: Monotonic,
    idle_check_at: Monotonic,
    /// Lines for the log.
    notices: Vec<String>,
}

impl ProxyServer {
    /// A pool without clients.
    ///
    /// # Errors
    /// The text to show for a configuration that cannot be carried out.
    pub fn new(now: Now, config: PoolConfig, identity: ServerIdentity, seed: u64) -> Result<Self, String> {
        let mut server = Self {
            core: ClientCore::new(core_config(&config), identity, |_| true, now)?,
            rules: Rules::new(&config),
            pool: Pool::Shards(ShardPool::default()),
            servers: Servers::default(),
            discovery: None,
            links: Vec::new(),
            clients: Vec::new(),
            paused: Vec::new(),
            holding: Vec::new(),
            held_bytes: 0,
            keeps_requests: false,
            limit_ms: 0,
            slow_us: u64::MAX,
            slow_lines: (0, 0),
            questions: Vec::new(),
            actions: Vec::new(),
            rng: Rng::new(seed),
            report: PoolReport::default(),
            memory: Memory::default(),
            followed_version: None,
            replica_check_at: None,
            has_chores: false,
            chores_at: now.monotonic,
            idle_check_at: now.monotonic,
            notices: Vec::new(),
            config,
        };
        server.use_config(now);
        Ok(server)
    }

    /// Replaces the configuration. Clients stay connected, and their requests get their replies. The address for clients does not
    /// change.
    pub fn reconfigure(&mut self, now: Now, config: PoolConfig) {
        self.core.config = core_config(&config);
        self.use_users();
        let has_new_servers = !config.has_same_servers(&self.config);
        let old = std::mem::replace(&mut self.config, config);
        self.keep_rights(&old);
        self.use_limits();
        if !has_new_servers {
            return;
        }
        self.rules = Rules::new(&self.config);
        self.end_all_held();
        let channels = self.channel_address();
        let servers = std::mem::take(&mut self.servers);
        for link in &mut self.links {
            link.server = None;
        }
        self.use_config(now);
        for server in self.servers.iter_mut() {
            if let Some((_, old)) = servers.iter().find(|(_, old)| old.report.name == server.report.name) {
                (server.health, server.report) = (old.health, old.report.clone());
            }
        }
        if let Pool::Ring(ring) = &mut self.pool {
            ring.update(&self.servers);
        }
        let has_new_channels = channels != self.channel_address();
        self.end_bound_links(has_new_channels);
        self.end_retired_links();
    }

    /// The address of the server that has the channels of the pool.
    fn channel_address(&mut self) -> Option<Address> {
        self.primary_of(b"").map(|server| self.servers[server].address.clone())
    }

    fn primary_of(&mut self, key: &[u8]) -> Option<usize> {
        let home = self.pool.home_of(key, &mut self.rng)?;
        self.pool.server_at(home, false, &self.servers, &mut self.rng)
    }

    #[inline]
    fn is_resp3(&self, client: Handle) -> bool {
        self.core.clients.session(client).is_some_and(|session| session.is_resp3)
    }

    /// Sets up the servers of the configuration.
    fn use_config(&mut self, now: Now) {
        let config = &self.config;
        self.keeps_requests = config.dialect.links.repeats_requests;
        self.limit_ms = config.timeout_ms.map_or(0, |ms| u32::try_from(ms).unwrap_or(u32::MAX));
        self.report.name.clone_from(&config.name);
        self.report.monitors = monitors(config);
        let mut servers = Servers::default();
        match &config.servers {
            ServersConfig::Ring(ring) => {
                for server in &ring.servers {
                    let address = ServerAddress { address: server.address.clone(), password: None };
                    servers.add(Server::new(&address, &server.name, Role::Primary));
                }
                self.pool = Pool::Ring(RingPool::new(ring.clone(), &servers));
                self.discovery = None;
            }
            ServersConfig::Shards(shards) => {
                let mut pool = ShardPool::new(shards);
                self.discovery = Discovery::new(now.monotonic, shards);
                if let (Layout::Groups { groups, .. }, None) = (&shards.layout, &self.discovery) {
                    for (shard, group) in groups.iter().enumerate() {
                        let mut add = |(place, server): (usize, &ServerAddress)| {
                            let role = if place == 0 { Role::Primary } else { Role::ListedReplica };
                            servers.add(Server::new(server, &server.address.to_string(), role))
                        };
                        let members: Vec<usize> = group.servers.iter().enumerate().map(&mut add).collect();
                        pool.set_shard(
                            shard,
                            members.first().copied(),
                            members.iter().skip(1).copied().collect(),
                        );
                    }
                }
                self.pool = Pool::Shards(pool);
            }
        }
        self.servers = servers;
        self.followed_version = None;
        self.replica_check_at = matches!(self.pool, Pool::Shards(_)).then_some(now.monotonic);
        self.use_limits();
        if self.config.preconnect {
            self.preconnect();
        }
    }

    fn use_limits(&mut self) {
        self.memory.set_limit(self.config.memory_max_bytes);
        self.slow_us = self.config.slow_ms.map_or(u64::MAX, |ms| ms.saturating_mul(1000));
    }

    /// Ends the connections of clients as soon as they have their replies.
    pub fn end_clients(&mut self) {
        let clients = self.core.clients.iter().filter(|(_, session)| session.kind == ClientKind::Normal);
        let clients: Vec<Handle> = clients.map(|(client, _)| client).collect();
        for client in clients {
            let state = self.clients.get(client.0 as usize);
            if state.is_none_or(|state| state.replies.is_empty() || state.wait.is_some()) {
                self.core.close(client, Close::AfterReply);
            } else {
                self.end_after_replies(client);
            }
        }
    }

    pub fn has_clients(&self) -> bool {
        self.core.clients.count() > 0
    }

    /// The counters since the start, and the present numbers.
    pub fn report(&self) -> PoolReport {
        let stats = &self.core.stats;
        let open: usize = self.clients.iter().map(|client| client.replies.len()).sum();
        let commands = COMMANDS.iter().zip(&stats.commands).filter(|(_, stats)| stats.calls > 0);
        let mut report = PoolReport {
            accepted: stats.connections,
            clients: self.core.clients.count() as u64,
            client_errors: stats.protocol_errors,
            responses: self.report.requests.saturating_sub(open as u64),
            received_bytes: stats.input_bytes,
            sent_bytes: stats.output_bytes,
            commands: commands
                .map(|(command, stats)| CommandReport {
                    name: command.name,
                    calls: stats.calls,
                    duration_us: stats.duration_us,
                    latencies: stats.latencies.clone(),
                })
                .collect(),
            ..self.report.clone()
        };
        let mut places = Vec::new();
        for (index, server) in self.servers.iter().filter(|(_, server)| server.role != Role::Sentinel) {
            places.resize(index + 1, None);
            places[index] = Some(report.servers.len());
            report.servers.push(self.server_report(index, server));
        }
        self.links.iter().for_each(|link| link.count(&mut report, &places));
        report
    }

    fn server_report(&self, index: usize, server: &Server) -> ServerReport {
        let mut report = ServerReport { is_away: server.health.is_away(), ..server.report.clone() };
        if let (Pool::Shards(pool), ServersConfig::Shards(config)) = (&self.pool, &self.config.servers) {
            report.role = Some(server.role);
            let has_server =
                |shard: &&pool::Shard| shard.primary == Some(index) || shard.replicas.contains(&index);
            report.shard =
                pool.shards().iter().find(has_server).map(|shard| shard.name.clone()).unwrap_or_default();
            let centres = config.reading.centres.as_ref();
            let centre =
                centres.and_then(|centres| Some(&centres.centres[centres.of(&server.address.to_string())?]));
            report.centre = centre.map(|centre| centre.name.clone()).unwrap_or_default();
        }
        report
    }

    /// Sets the counters to 0.
    pub fn reset_counters(&mut self) {
        self.core.stats = shoal_server_core::Stats::default();
        self.report = PoolReport {
            name: std::mem::take(&mut self.report.name),
            monitors: monitors(&self.config),
            ..PoolReport::default()
        };
        for server in self.servers.iter_mut() {
            let name = std::mem::take(&mut server.report.name);
            server.report = ServerReport { name, ..ServerReport::default() };
        }
    }

    /// Tells the pool how much memory the process uses.
    pub fn set_memory(&mut self, bytes: u64) {
        self.memory.set_used(bytes);
    }

    /// Whether the pool is a cluster.
    fn is_cluster(&self) -> bool {
        matches!(&self.pool, Pool::Shards(pool) if pool.is_cluster())
    }

    /// The number of failures after which a server gets no more requests. `None` means that it always does.
    fn failure_limit(&self) -> Option<u32> {
        let has_limit = match &self.pool {
            Pool::Ring(ring) => ring.ejects(),
            Pool::Shards(_) => true,
        };
        has_limit.then_some(self.config.failure_limit)
    }

    /// Records that a connection to a server has failed.
    fn server_failed(&mut self, now: Now, server: usize, reason: &str) {
        let (limit, retry_ms) = (self.failure_limit(), self.config.retry_ms);
        self.refresh_soon();
        if !self.servers.failed(now, server, limit, retry_ms) {
            return;
        }
        self.report.ejections += 1;
        match &mut self.pool {
            Pool::Ring(ring) => {
                ring.update(&self.servers);
                self.followed_version = None;
                self.notice(server, &format!("is ejected for {retry_ms} ms: {reason}"));
            }
            Pool::Shards(_) => {
                self.notice(server, &format!("gets no more requests until it answers: {reason}"));
            }
        }
    }

    /// A failed server has answered.
    fn server_returned(&mut self, now: Now, server: usize) {
        if matches!(self.pool, Pool::Shards(_)) {
            self.servers.forgive(server);
            self.followed_version = None;
            self.notice(server, "answers again");
            self.retry_now(now);
        }
    }

    /// Tries the failed servers whose time has come.
    fn try_failed_servers(&mut self, now: Now) {
        for server in self.servers.take_due(now.monotonic, self.config.retry_ms) {
            if let Pool::Ring(ring) = &mut self.pool {
                self.servers.forgive(server);
                ring.update(&self.servers);
                self.followed_version = None;
                self.notice(server, "returns to the pool");
            } else if self.servers[server].role == Role::Sentinel {
                self.servers.forgive(server);
            } else {
                self.probe(now, server, PROBE_MS);
            }
        }
    }

    /// Writes a line about a server to the log.
    fn notice(&mut self, server: usize, text: &str) {
        let name = &self.servers[server].report.name;
        self.notices.push(format!("Pool {}: server {name} {text}", self.config.name));
    }

    /// Gives a client the answer to a request or to a part of it.
    #[inline]
    fn answer(&mut self, to: &links::Recipient, answer: Answer<'_>) {
        let session = self.core.clients.session_mut(to.client).filter(|session| session.id == to.client_id);
        let Some(session) = session.filter(|session| session.close != Close::Now) else { return };
        let client = &mut self.clients[to.client.0 as usize];
        let (Answer::Reply(reply) | Answer::Error(reply)) = answer;
        client.load.replied(reply.len());
        let unread_bytes = session.output.len() + client.replies.bytes();
        client.replies.answer(to.number, to.part, answer, &mut session.output);
        if client.is_ending && client.replies.is_empty() {
            session.close = Close::AfterReply;
        }
        self.core.clients.mark_pending(to.client);
        self.limit_unread(to.client, unread_bytes);
    }

    fn has_new_servers(&self) -> bool {
        self.followed_version != Some(self.pool.version())
    }
}

/// The latency monitors of predixy, without measurements.
fn monitors(config: &PoolConfig) -> Vec<Steps> {
    config.predixy.iter().flat_map(|own| own.monitors.iter().map(Steps::new)).collect()
}

fn core_config(config: &PoolConfig) -> Config {
    Config {
        protected_mode: false,
        requirepass: config.password.clone().unwrap_or_default().into(),
        file: FileDirectives { users: config.users.clone(), ..FileDirectives::default() },
        maxclients: config.clients_max.unwrap_or(u32::MAX),
        // The proxy has no commands for administrators.
        maxclients_admin_reserve: 0,
        timeout_seconds: config.client_timeout_seconds,
        tcp_keepalive_seconds: config.keepalive_seconds,
        ..Config::default()
    }
}

impl Service for ProxyServer {
    type Host = dyn CoreHost;
    type Action = Action;

    fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    fn work(&mut self, host: &mut Self::Host) {
        if self.wake_at().is_some() || self.has_new_servers() || self.memory.is_over() {
            let now = host.now();
            self.check_deadlines(now);
            self.try_failed_servers(now);
            if self.has_new_servers() {
                self.follow_servers(now);
            }
            if self.has_chores && self.chores_at <= now.monotonic {
                (self.has_chores, self.chores_at) = (false, now.monotonic.plus_ms(CHORES_MS));
                self.look_at_readers();
                self.end_replaced_links(now);
                self.tend_subscribers(now);
            }
            if self.memory.is_over() {
                self.free_memory(now);
            }
            self.check_replicas(now);
            self.retry_held(now);
            self.discover(now);
            if self.config.client_timeout_seconds > 0 && self.idle_check_at <= now.monotonic {
                self.idle_check_at = now.monotonic.plus_ms(IDLE_CHECK_MS);
                self.close_idle_clients(now);
            }
        }
        self.resume_clients();
        for notice in self.notices.drain(..) {
            host.log(LogLevel::Warning, &notice);
        }
    }

    fn commit(&mut self, _: &mut Self::Host) {}

    fn wake_at(&self) -> Option<Monotonic> {
        let deadlines = self.links.iter().filter_map(Link::deadline);
        let idle_check = (self.config.client_timeout_seconds > 0).then_some(self.idle_check_at);
        let discovery = self.discovery.as_ref().map(Discovery::wake_at);
        let chores = self.has_chores.then_some(self.chores_at);
        let others =
            [self.servers.wake_at(), self.retry_at(), discovery, idle_check, chores, self.replica_check_at];
        deadlines.chain(others.into_iter().flatten()).min()
    }

    fn has_more(&self) -> bool {
        self.core.clients.has_pending()
            || !self.actions.is_empty()
            || !self.notices.is_empty()
            || self.paused.iter().any(|paused| !self.must_wait(paused))
    }
}

impl ClientService for ProxyServer {
    type Link = LinkId;

    fn core(&self) -> &ClientCore {
        &self.core
    }

    fn core_mut(&mut self) -> &mut ClientCore {
        &mut self.core
    }

    fn is_known_by_source(&self) -> bool {
        false
    }

    fn uses_tls(&self, _: LinkId) -> bool {
        self.config.tls.servers
    }

    fn execute(
        &mut self,
        now: Now,
        _: &mut Self::Host,
        handle: Handle,
        request: Request<'_>,
    ) -> RequestStatus {
        let status = self.run_request(now, handle, request);
        // A deferred request comes again.
        self.report.requests += u64::from(status != RequestStatus::Deferred);
        status
    }

    fn protocol_error(&mut self, handle: Handle, error: ProtocolError) {
        let has_replies =
            self.clients.get(handle.0 as usize).is_some_and(|client| !client.replies.is_empty());
        if !has_replies {
            return self.core.protocol_error(handle, error);
        }
        // The replies to earlier requests come first.
        self.core.stats.protocol_errors += 1;
        self.refuse(handle, &format!("ERR {error}").into());
        self.end_after_replies(handle);
    }

    fn has_deferred_request(&self, handle: Handle) -> bool {
        // Data for a client that has left would be lost.
        let waits = self
            .clients
            .get(handle.0 as usize)
            .is_some_and(|client| client.wait.is_some() && !client.replies.is_empty());
        !waits && self.core.clients.session(handle).is_some_and(|session| session.is_deferred)
    }

    fn output_sent(&mut self, handle: Handle, count: usize) {
        let Some(session) = self.core.clients.session_mut(handle) else { return };
        session.output.consume(count);
        self.core.stats.writes += 1;
        self.core.stats.output_bytes += count as u64;
        if let Some(client) = self.clients.get_mut(handle.0 as usize) {
            client.load.has_read();
        }
    }

    fn input_ended(&mut self, handle: Handle) -> bool {
        let client = self.clients.get_mut(handle.0 as usize);
        // Data for a client that has left would be lost, so its waiting ends at once.
        let still_reads = |client: &&mut Client| !client.replies.is_empty() && client.wait.is_none();
        let Some(client) = client.filter(still_reads) else { return false };
        client.is_ending = true;
        true
    }

    fn disconnected(&mut self, now: Now, _: &mut Self::Host, handle: Handle) {
        let Some(mut session) = self.core.clients.remove(handle) else { return };
        if session.kind == ClientKind::Server {
            self.link_ended(now, handle);
            return;
        }
        self.core.forget(handle, &mut session);
        self.end_own_links(handle);
        if self.clients.len() > handle.0 as usize {
            self.drop_held(handle);
        }
        self.paused.retain(|paused| paused.client != handle);
        if let Some(client) = self.clients.get_mut(handle.0 as usize) {
            *client = Client::default();
        }
        self.report.client_ends += 1;
    }

    fn link_opened(
        &mut self,
        now: Now,
        _: &mut Self::Host,
        link: LinkId,
        identity: Identity,
    ) -> Option<Handle> {
        self.open_link(now, link, identity)
    }

    fn link_failed(&mut self, now: Now, _: &mut Self::Host, link: LinkId, failure: &LinkFailure) {
        if let Some(index) = self.index_of(link) {
            self.fail_link(now, index, &failure.reason);
        }
    }

    fn wants_link_input(&self, link: LinkId, _: Handle) -> bool {
        self.index_of(link).is_none_or(|index| !self.is_tunnel_full(index))
    }

    fn link_input(&mut self, now: Now, _: &mut Self::Host, link: LinkId, _: Handle, bytes: &[u8]) {
        if let Some(index) = self.index_of(link) {
            self.read_replies(now, index, bytes);
        }
    }
}
