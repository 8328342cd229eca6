//! A pool with its clients, without the sockets.
//!
//! ```text
//!  clients ──▶ requests.rs: rights, own commands, transactions, splitting ──▶ Upstream ──▶ servers
//!                                                     Discovery ── views ──────▲
//! ```
//!
//! The [`Upstream`] has the connections to servers, repeats requests, and keeps the replies in order.

mod cluster_view;
mod discovery;
mod info;
mod limits;
mod own_commands;
mod predixy;
mod raw;
mod report;
mod requests;
mod rights;
mod subscriber;
mod subscriptions;
#[cfg(test)]
mod tests;
mod tracking;
mod transactions;

pub use info::ProcessReport;
pub use predixy::VERSION as PREDIXY_VERSION;
pub use report::{CommandReport, PoolReport};
pub use shoal_upstream::{LinkId, ServerReport};

use crate::commands::Rules;
use crate::config::{Address, PoolConfig};
use discovery::Discovery;
use limits::{Load, Memory, PauseCause, Paused};
use raw::RawTransaction;
use shoal_config::{Config, FileDirectives};
use shoal_protocol::Request;
use shoal_protocol::command::COMMANDS;
use shoal_protocol::request::ProtocolError;
use shoal_server_core::{
    ClientCore, ClientKind, ClientService, Close, CoreHost, Handle, Identity, LinkFailure, LogLevel,
    RequestStatus, ServerIdentity, Service,
};
use shoal_state_machine::{Monotonic, Now};
use shoal_upstream::{Event, Origin, Settings, Upstream};
use subscriber::Subscriber;
use transactions::Transaction;

/// The time between two looks at slow readers, incomplete subscriptions and replaced primaries.
const CHORES_MS: u64 = 100;
/// The time between two searches for silent clients.
const IDLE_CHECK_MS: u64 = 1000;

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

/// The state of a client beside its open requests.
#[derive(Debug, Default)]
struct Client {
    transaction: Option<Box<Transaction>>,
    raw: Option<RawTransaction>,
    subscriber: Option<Box<Subscriber>>,
    load: Load,
    /// The place of its rights in the configuration of predixy. `None` means those of new clients.
    rights: Option<usize>,
}

/// See the module's comment.
pub struct ProxyServer {
    core: ClientCore,
    config: PoolConfig,
    rules: Rules,
    upstream: Upstream,
    /// `None` if the servers of the pool never change.
    discovery: Option<Discovery>,
    /// By the handles of the clients.
    clients: Vec<Client>,
    paused: Vec<Paused>,
    /// The clients that wait for INFO.
    questions: Vec<info::Question>,
    actions: Vec<Action>,
    /// Only the counters that neither `core` nor `upstream` has.
    report: PoolReport,
    memory: Memory,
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
        let discovery = Discovery::new(now.monotonic, &config.servers);
        let mut server = Self {
            core: ClientCore::new(core_config(&config), identity, |_| true, now)?,
            rules: Rules::new(&config),
            upstream: Upstream::new(now, settings(&config, discovery.is_some()), seed),
            discovery,
            clients: Vec::new(),
            paused: Vec::new(),
            questions: Vec::new(),
            actions: Vec::new(),
            report: PoolReport::default(),
            memory: Memory::default(),
            has_chores: false,
            chores_at: now.monotonic,
            idle_check_at: now.monotonic,
            notices: Vec::new(),
            config,
        };
        server.use_limits();
        server.settle();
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
        self.discovery = Discovery::new(now.monotonic, &self.config.servers);
        self.lose_homes();
        self.upstream.reconfigure(&mut self.core, now, settings(&self.config, self.discovery.is_some()));
        self.settle();
    }

    #[inline]
    fn is_resp3(&self, client: Handle) -> bool {
        self.core.clients.session(client).is_some_and(|session| session.is_resp3)
    }

    fn use_limits(&mut self) {
        self.memory.set_limit(self.config.memory_max_bytes);
        self.upstream.set_limits(self.config.slow_ms, self.config.memory_max_bytes.is_none());
    }

    /// Ends the connections of clients as soon as they have their replies.
    pub fn end_clients(&mut self) {
        let clients = self.core.clients.iter().filter(|(_, session)| session.kind == ClientKind::Normal);
        let clients: Vec<Handle> = clients.map(|(client, _)| client).collect();
        for client in clients {
            if self.can_get_replies(client) {
                self.end_after_replies(client);
            } else {
                self.core.close(client, Close::AfterReply);
            }
        }
    }

    /// Whether a client that is leaving still gets replies. Data for a client that has left would be lost, so its waiting ends at once.
    fn can_get_replies(&self, client: Handle) -> bool {
        self.upstream.owes_replies(client) && !self.upstream.is_blocked(client)
    }

    pub fn has_clients(&self) -> bool {
        self.core.clients.count() > 0
    }

    /// The counters since the start, and the present numbers.
    pub fn report(&self) -> PoolReport {
        let (stats, counters) = (&self.core.stats, self.upstream.counters());
        let commands = COMMANDS.iter().zip(&stats.commands).filter(|(_, stats)| stats.calls > 0);
        PoolReport {
            name: self.config.name.clone(),
            accepted: stats.connections,
            clients: self.core.clients.count() as u64,
            client_errors: stats.protocol_errors,
            responses: self.report.requests.saturating_sub(self.upstream.open_requests() as u64),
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
            refused: counters.refused,
            ejections: counters.ejections,
            servers: self.upstream.server_reports(),
            monitors: counters.monitors.clone(),
            ..self.report
        }
    }

    /// Sets the counters to 0.
    pub fn reset_counters(&mut self) {
        self.core.stats = shoal_server_core::Stats::default();
        self.report = PoolReport::default();
        self.upstream.reset_counters();
    }

    /// Tells the pool how much memory the process uses.
    pub fn set_memory(&mut self, bytes: u64) {
        self.memory.set_used(bytes);
    }

    /// Writes a line to the log.
    fn notice(&mut self, text: &str) {
        self.notices.push(format!("Pool {}: {text}", self.config.name));
    }

    /// Handles the events of the upstream. It must follow each input.
    #[inline]
    fn settle(&mut self) {
        while let Some(event) = self.upstream.take_event() {
            self.handle(event);
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Connect { link, address } => self.actions.push(Action::Connect { link, address }),
            Event::Disconnect(link) => self.actions.push(Action::Disconnect(link)),
            Event::LinkLost { client, link } => {
                // The client learns that it has lost its transaction.
                if self.clients[client.0 as usize].raw.take().is_some() {
                    self.core.close(client, Close::AfterReply);
                }
                self.lose_subscriptions(client, link);
            }
            Event::ViewInDoubt => self.discovery.iter_mut().for_each(Discovery::hurry),
            Event::SourceFailed(at) => self.discovery.iter_mut().for_each(|own| own.try_next_source(at)),
            Event::Notice(text) => self.notice(&text),
        }
    }

    fn take_discovery(&mut self, now: Now, reply: &[u8]) {
        let Some(discovery) = &mut self.discovery else { return };
        match discovery.take_answer(reply, self.upstream.source_address()) {
            Some(Ok(view)) => self.has_chores |= self.upstream.apply_view(&mut self.core, now, view),
            Some(Err(error)) => {
                discovery.try_next_source(now.monotonic);
                self.upstream.drop_source(&mut self.core, now);
                error.iter().for_each(|error| self.notice(error));
            }
            None => {}
        }
    }
}

fn settings(config: &PoolConfig, has_views: bool) -> Settings {
    Settings {
        dialect: config.dialect.links,
        servers: config.servers.clone(),
        has_views,
        password: config.server_password.clone(),
        database: config.database,
        limit_ms: config.timeout_ms.map_or(0, |ms| u32::try_from(ms).unwrap_or(u32::MAX)),
        connections_per_server: config.connections_per_server,
        preconnect: config.preconnect,
        failure_limit: config.failure_limit,
        retry_ms: config.retry_ms,
        monitors: config.predixy.as_ref().map(|own| own.monitors.clone()).unwrap_or_default(),
    }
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
        if self.wake_at().is_some() || self.upstream.pool().has_changed() || self.memory.is_over() {
            let now = host.now();
            self.upstream.check_servers(&mut self.core, now);
            self.settle();
            if self.upstream.take_change(now) {
                for client in (0..self.clients.len() as u32).map(Handle) {
                    self.renew_subscriptions(now, client);
                    self.upstream.track_everywhere(&mut self.core, client);
                }
            }
            if self.has_chores && self.chores_at <= now.monotonic {
                (self.has_chores, self.chores_at) = (false, now.monotonic.plus_ms(CHORES_MS));
                self.look_at_readers();
                self.has_chores |= self.upstream.end_replaced_links(&mut self.core, now);
                self.settle();
                self.tend_subscribers(now);
            }
            if self.memory.is_over() {
                self.free_memory(now);
            }
            self.upstream.send_due(&mut self.core, now);
            self.settle();
            if let Some(discovery) = &mut self.discovery {
                discovery.ask(&mut self.upstream, &mut self.core, now);
                self.settle();
            }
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
        let idle_check = (self.config.client_timeout_seconds > 0).then_some(self.idle_check_at);
        let discovery = self.discovery.as_ref().map(Discovery::wake_at);
        let chores = self.has_chores.then_some(self.chores_at);
        [self.upstream.wake_at(), discovery, idle_check, chores].into_iter().flatten().min()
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
        self.settle();
        // A deferred request comes again.
        self.report.requests += u64::from(status != RequestStatus::Deferred);
        status
    }

    fn protocol_error(&mut self, handle: Handle, error: ProtocolError) {
        if !self.upstream.owes_replies(handle) {
            return self.core.protocol_error(handle, error);
        }
        // The replies to earlier requests come first.
        self.core.stats.protocol_errors += 1;
        self.refuse(handle, &format!("ERR {error}").into());
        self.end_after_replies(handle);
        self.settle();
    }

    fn has_deferred_request(&self, handle: Handle) -> bool {
        // Data for a client that has left would be lost.
        let waits = self.upstream.is_blocked(handle) && self.upstream.owes_replies(handle);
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
        let still_reads = self.can_get_replies(handle);
        if still_reads {
            self.upstream.end_with_last_reply(handle);
        }
        still_reads
    }

    fn disconnected(&mut self, now: Now, _: &mut Self::Host, handle: Handle) {
        let Some(mut session) = self.core.clients.remove(handle) else { return };
        if session.kind == ClientKind::Server {
            self.upstream.link_ended(&mut self.core, now, handle);
            return self.settle();
        }
        self.core.forget(handle, &mut session);
        self.upstream.forget(&mut self.core, handle);
        self.settle();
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
        self.upstream.open_link(&mut self.core, now, link, identity)
    }

    fn link_failed(&mut self, now: Now, _: &mut Self::Host, link: LinkId, failure: &LinkFailure) {
        self.upstream.link_failed(&mut self.core, now, link, &failure.reason);
        self.settle();
    }

    fn wants_link_input(&self, link: LinkId, _: Handle) -> bool {
        self.upstream.wants_input(&self.core, link)
    }

    fn link_input(&mut self, now: Now, _: &mut Self::Host, link: LinkId, _: Handle, bytes: &[u8]) {
        let Some(mut input) = self.upstream.input(link, bytes) else { return };
        while let Some((origin, reply)) = self.upstream.read(&mut self.core, now, &mut input) {
            self.settle();
            match origin {
                Origin::Feed { client, link } => self.deliver(now, client, link, reply),
                Origin::Tracking(client) => self.pass_invalidation(client, reply),
                Origin::Source => self.take_discovery(now, reply),
            }
        }
        self.settle();
    }
}
