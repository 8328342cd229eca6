//! A pool with its clients, without the sockets.
//!
//! ```text
//!  clients ──▶ requests.rs: permissions, own commands ──▶ Relay ──▶ Upstream ──▶ servers
//!                                      Discovery ── views ──────▲
//! ```
//!
//! The [`Relay`] splits requests, and carries transactions and subscriptions.
//! The [`Upstream`] has the connections to servers, repeats requests, and keeps the replies in order.

mod cluster_view;
mod discovery;
mod info;
mod limits;
mod own_commands;
mod permissions;
mod predixy;
mod raw;
mod report;
mod requests;
mod scripts;
#[cfg(test)]
mod tests;

pub use info::ProcessReport;
pub use predixy::VERSION as PREDIXY_VERSION;
pub use report::{CommandReport, PoolReport};
pub use shoal_upstream::{LinkId, ServerReport};

use crate::commands::Rules;
use crate::config::{Address, Listen, PoolConfig};
use discovery::Discovery;
use limits::{Load, Memory};
use raw::RawTransaction;
use scripts::{ClientScripts, KnownScripts};
use shoal_config::{Config, FileDirectives};
use shoal_protocol::Request;
use shoal_protocol::command::COMMANDS;
use shoal_protocol::request::ProtocolError;
use shoal_server_core::{
    ClientCore, ClientKind, ClientService, Close, CoreHost, Handle, Identity, LinkFailure, LogLevel,
    RequestStatus, ServerIdentity, Service,
};
use shoal_state_machine::{Monotonic, Now};
use shoal_upstream::{Event, Relay, RelayContext, Settings, Upstream};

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
    raw: Option<RawTransaction>,
    load: Load,
    /// The place of its permissions in the configuration of predixy. `None` means those of new clients.
    permissions: Option<usize>,
    scripts: ClientScripts,
}

/// See the module's comment.
pub struct ProxyServer {
    core: ClientCore,
    config: PoolConfig,
    rules: Rules,
    relay: Relay,
    upstream: Upstream,
    /// `None` if the servers of the pool never change.
    discovery: Option<Discovery>,
    /// By the handles of the clients.
    clients: Vec<Client>,
    scripts: KnownScripts,
    /// The clients that wait for INFO.
    questions: Vec<info::Question>,
    actions: Vec<Action>,
    /// Only the counters that neither `core` nor `upstream` has.
    report: PoolReport,
    memory: Memory,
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
            relay: Relay::new(now, config.dialect.relay),
            upstream: Upstream::new(now, settings(&config, discovery.is_some()), seed),
            discovery,
            clients: Vec::new(),
            scripts: KnownScripts::default(),
            questions: Vec::new(),
            actions: Vec::new(),
            report: PoolReport::default(),
            memory: Memory::default(),
            idle_check_at: now.monotonic,
            notices: Vec::new(),
            config,
        };
        server.use_limits();
        server.settle();
        Ok(server)
    }

    /// Replaces the configuration. Clients stay connected, and their requests get their replies.
    /// The address for clients does not change.
    pub fn reconfigure(&mut self, now: Now, config: PoolConfig) {
        self.core.config = core_config(&config);
        self.use_users();
        let has_new_servers = !config.has_same_servers(&self.config);
        let old = std::mem::replace(&mut self.config, config);
        self.relay.set_dialect(self.config.dialect.relay);
        self.keep_permissions(&old);
        self.use_limits();
        if !has_new_servers {
            return;
        }
        self.rules = Rules::new(&self.config);
        self.discovery = Discovery::new(now.monotonic, &self.config.servers);
        self.relay().lose_homes();
        self.upstream.reconfigure(&mut self.core, now, settings(&self.config, self.discovery.is_some()));
        self.settle();
    }

    #[inline]
    fn relay(&mut self) -> RelayContext<'_> {
        RelayContext { relay: &mut self.relay, upstream: &mut self.upstream, core: &mut self.core }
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
            if self.upstream.clients().can_get_replies(client) {
                self.relay().end_after_replies(client);
            } else {
                self.core.close(client, Close::AfterReply);
            }
        }
    }

    pub fn has_clients(&self) -> bool {
        self.core.clients.count() > 0
    }

    /// The counters since the start, and the present numbers.
    pub fn report(&self) -> PoolReport {
        let stats = &self.core.stats;
        let counters = self.upstream.counters();
        let commands = COMMANDS.iter().zip(&stats.commands.0).filter(|(_, stats)| stats.calls > 0);
        PoolReport {
            name: self.config.name.clone(),
            accepted: stats.connections,
            clients: self.core.clients.count() as u64,
            client_errors: stats.protocol_errors,
            responses: self.report.requests.saturating_sub(self.upstream.clients().open_requests() as u64),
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
            refused: counters.refused(),
            ejections: counters.ejections(),
            servers: self.upstream.server_reports(),
            monitors: counters.monitors().to_vec(),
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
        while let Some(event) = self.relay().take_event() {
            self.handle(event);
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Connect { link, address } => self.actions.push(Action::Connect { link, address }),
            Event::Disconnect(link) => self.actions.push(Action::Disconnect(link)),
            // The dialects of the proxy take no handovers.
            Event::Handover(_)
            | Event::WatchChecked { .. }
            | Event::Aside { .. }
            | Event::AsideEnded { .. } => {}
            Event::LinkLost { client, .. } => {
                // The client learns that it has lost its transaction.
                if self.clients[client.0 as usize].raw.take().is_some() {
                    self.core.close(client, Close::AfterReply);
                }
            }
            Event::ViewInDoubt => self.discovery.iter_mut().for_each(Discovery::hurry),
            Event::SourceFailed(at) => self.discovery.iter_mut().for_each(|own| own.try_next_source(at)),
            Event::Notice(text) => self.notice(&text),
            // Only the clients of a forwarding port lose their connections in an outage.
            Event::HungUp(_) => {}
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

/// The version of Redis whose commands the pool accepts.
fn own_version(config: &PoolConfig) -> &'static str {
    if config.predixy.is_some() { predixy::REDIS_VERSION } else { shoal_config::REDIS_VERSION }
}

fn core_config(config: &PoolConfig) -> Config {
    Config {
        port: if let Listen::Tcp { port, .. } = config.listen { port } else { 0 },
        protected_mode: false,
        requirepass: config.password.clone().unwrap_or_default().into(),
        file: FileDirectives { users: config.users.clone(), ..FileDirectives::default() },
        maxclients: config.clients_max.unwrap_or(u32::MAX),
        // The proxy has no commands for administrators.
        maxclients_admin_reserve: 0,
        timeout_seconds: config.client_timeout_seconds,
        tcp_keepalive_seconds: config.keepalive_seconds,
        reported_redis_version: config
            .reported_redis_version
            .as_deref()
            .unwrap_or(own_version(config))
            .to_owned(),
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
            if self.relay().work(now) {
                self.look_at_readers();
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
        [self.relay.wake_at(&self.upstream), discovery, idle_check].into_iter().flatten().min()
    }

    fn has_more(&self) -> bool {
        self.core.clients.has_pending()
            || !self.actions.is_empty()
            || !self.notices.is_empty()
            || self.can_resume()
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
        self.relay().protocol_error(handle, error);
        self.settle();
    }

    fn has_deferred_request(&self, handle: Handle) -> bool {
        self.upstream.clients().has_deferred_request(&self.core, handle)
    }

    fn output_sent(&mut self, handle: Handle, count: usize) {
        self.core.output_sent(handle, count);
        if let Some(client) = self.clients.get_mut(handle.0 as usize) {
            client.load.has_read();
        }
    }

    fn input_ended(&mut self, handle: Handle) -> bool {
        self.upstream.input_ended(handle)
    }

    fn disconnected(&mut self, now: Now, _: &mut Self::Host, handle: Handle) {
        let Some(mut session) = self.core.clients.remove(handle) else { return };
        if session.kind == ClientKind::Server {
            self.upstream.link_ended(&mut self.core, now, handle);
            return self.settle();
        }
        self.core.forget(handle, &mut session);
        self.relay().forget(handle);
        self.settle();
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
        let Self { relay, upstream, core, discovery, .. } = self;
        let mut errors = Vec::new();
        RelayContext { relay, upstream, core }.link_input(now, link, bytes, |context, reply| {
            let Some(discovery) = discovery else { return };
            match discovery.take_answer(reply, context.upstream.source_address()) {
                Some(Ok(view)) => context.apply_view(now, view),
                Some(Err(error)) => {
                    discovery.try_next_source(now.monotonic);
                    context.upstream.drop_source(context.core, now);
                    errors.extend(error);
                }
                None => {}
            }
        });
        errors.iter().for_each(|error| self.notice(error));
        self.settle();
    }
}
