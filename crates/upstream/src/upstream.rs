//! The state of an [`Upstream`], its settings, its timers and the health of its servers.

use crate::clients::Client;
use crate::dialect::LinkDialect;
use crate::handover::Handover;
use crate::latency::{LatencyMonitor, SlowLines, Steps};
use crate::layout::{Address, ServersConfig};
use crate::links::Task;
use crate::links::lanes::Lanes;
use crate::links::link::{Link, LinkId};
use crate::pool::Pool;
use crate::pool::servers::{Role, ServerReport};
use crate::replies::error;
use crate::retries::holds::Holds;
use crate::versions::VersionRound;
use crate::views::Views;
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::{Monotonic, Now, Rng};
use std::collections::VecDeque;

/// The time limit for the test of a failed server.
pub(crate) const PROBE_MS: u32 = 1000;

#[derive(Clone, Debug)]
pub struct Settings {
    pub dialect: LinkDialect,
    pub servers: ServersConfig,
    /// Whether the servers change. The owner then calls [`Upstream::apply_view`].
    pub has_views: bool,
    pub password: Option<String>,
    /// The database of clients without SELECT.
    pub database: u32,
    /// The time limit for a request, or 0.
    pub limit_ms: u32,
    pub connections_per_server: u32,
    pub preconnect: bool,
    /// The number of failures in a row after which a server is away for `retry_ms`.
    pub failure_limit: u32,
    pub retry_ms: u64,
    pub monitors: Vec<LatencyMonitor>,
}

/// Work for the owner. The call that causes an event limits their number, because the owner takes them after each input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Connect {
        link: LinkId,
        address: Address,
    },
    /// Close a connection, also if it is not open yet.
    Disconnect(LinkId),
    /// A connection that only this client used has ended, and the client did not ask for it.
    LinkLost {
        client: Handle,
        link: usize,
    },
    /// A server has failed or has changed its role, so a new view is due.
    ViewInDoubt,
    /// The connection of [`Upstream::choose_source`] has failed at this time.
    SourceFailed(Monotonic),
    /// The owner must run a request itself.
    Handover(Box<Handover>),
    /// The reply to the request of [`crate::RelayContext::check_watch`].
    WatchChecked {
        client: Handle,
        reply: Vec<u8>,
    },
    /// A reply or a message has arrived on a connection of [`Upstream::open_aside`].
    Aside {
        link: LinkId,
        frame: Vec<u8>,
    },
    AsideEnded(LinkId),
    /// A line for the log.
    Notice(String),
}

#[derive(Debug, Default)]
pub struct Counters {
    /// Requests that have an error of the proxy as their reply.
    pub refused: u64,
    pub ejections: u64,
    /// In the order of [`Settings::monitors`].
    pub monitors: Vec<Steps>,
}

/// See the crate's comment. Servers and connections are named by their indexes.
pub struct Upstream {
    pub(crate) settings: Settings,
    /// The version of the users at the last [`Upstream::end_forbidden_waits`].
    pub(crate) users_version: u64,
    /// See [`Upstream::set_greeting`].
    pub(crate) greeting: Vec<(Vec<u8>, Task)>,
    pub(crate) pool: Pool,
    /// `None` if the servers never change.
    pub(crate) views: Option<Views>,
    pub(crate) links: Vec<Link>,
    pub(crate) lanes: Lanes,
    /// By the handles of the clients.
    pub(crate) clients: Vec<Client>,
    pub(crate) holds: Holds,
    /// Whether a client with too many unread replies is disconnected.
    pub(crate) limits_unread: bool,
    pub(crate) slow_lines: SlowLines,
    /// `None` if no replica gets reads.
    pub(crate) replica_check_at: Option<Monotonic>,
    pub(crate) versions: VersionRound,
    pub(crate) counters: Counters,
    pub(crate) events: VecDeque<Event>,
}

impl Upstream {
    pub fn new(now: Now, settings: Settings, seed: u64) -> Self {
        let mut upstream = Self {
            pool: Pool::new(&settings.servers, settings.has_views, Rng::new(seed)),
            lanes: Lanes::new(settings.dialect.has_lanes),
            settings,
            greeting: Vec::new(),
            users_version: 0,
            views: None,
            links: Vec::new(),
            clients: Vec::new(),
            holds: Holds::default(),
            limits_unread: true,
            slow_lines: SlowLines::default(),
            replica_check_at: None,
            versions: VersionRound::default(),
            counters: Counters::default(),
            events: VecDeque::new(),
        };
        upstream.begin(now);
        upstream
    }

    /// Replaces the servers. Requests that were sent get their replies. Transactions end, because their keys may move.
    pub fn reconfigure(&mut self, core: &mut ClientCore, now: Now, settings: Settings) {
        self.end_all_held(core);
        let channels = self.channel_address();
        self.links.iter_mut().for_each(|link| link.server = None);
        let former = self.pool.replace(&settings.servers, settings.has_views);
        self.settings = settings;
        self.begin(now);
        for server in self.pool.servers.iter_mut() {
            if let Some((_, old)) = former.iter().find(|(_, old)| old.report.name == server.report.name) {
                (server.health, server.report) = (old.health, old.report.clone());
            }
        }
        self.pool.redistribute();
        let has_new_channels = channels != self.channel_address();
        self.end_bound_links(core, has_new_channels);
        (0..self.links.len()).for_each(|index| self.end_if_retired(core, index));
    }

    fn begin(&mut self, now: Now) {
        self.views = self.settings.has_views.then(|| Views::new(now.monotonic));
        self.counters.monitors = Steps::for_all(&self.settings.monitors);
        self.replica_check_at = (!self.pool.is_ring()).then_some(now.monotonic);
        self.versions = VersionRound::default();
        if self.settings.preconnect {
            let servers: Vec<usize> = self.pool.servers.iter().map(|(server, _)| server).collect();
            servers.into_iter().for_each(|server| _ = self.connect_shared(server));
        }
    }

    /// Requests that need `slow_ms` appear in the log. An owner that limits its memory itself needs no limit for unread replies.
    pub fn set_limits(&mut self, slow_ms: Option<u64>, limits_unread: bool) {
        (self.slow_lines.from_us, self.limits_unread) =
            (slow_ms.map(|ms| ms.saturating_mul(1000)), limits_unread);
    }

    /// Begins each new connection with these encoded requests. All of them must succeed.
    pub fn set_greeting(&mut self, requests: Vec<(Vec<u8>, Task)>) {
        self.greeting = requests;
    }

    #[inline]
    pub fn take_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    #[inline]
    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    /// The home of a key, or `None` if no server can have it.
    #[inline]
    pub(crate) fn home_of(&mut self, key: &[u8]) -> Option<usize> {
        self.pool.home_of(key)
    }

    /// The home for a request without keys.
    pub(crate) fn any_home(&mut self) -> Option<usize> {
        self.pool.any_home()
    }

    pub fn primary_of(&mut self, key: &[u8]) -> Option<usize> {
        let home = self.pool.home_of(key)?;
        self.pool.server_at(home, false)
    }

    /// The address of the server that has the channels of the pool.
    pub(crate) fn channel_address(&mut self) -> Option<Address> {
        self.primary_of(b"").map(|server| self.pool.servers[server].address.clone())
    }

    /// The server for requests to this home.
    ///
    /// # Errors
    /// The reply if there is none that works.
    #[inline]
    pub fn reach(&mut self, home: usize, is_read: bool) -> Result<usize, Vec<u8>> {
        match self.pool.server_at(home, is_read) {
            Some(server) if self.pool.is_ring() || !self.pool.servers[server].is_away() => Ok(server),
            server => Err(self.unreachable(server)),
        }
    }

    fn unreachable(&self, server: Option<usize>) -> Vec<u8> {
        match (server, self.settings.dialect.away_text) {
            (Some(_), Some(text)) => error(text),
            (Some(server), None) => error(&format!(
                "{}: {} cannot connect to this server",
                self.pool.servers[server].report.name, self.settings.dialect.owner
            )),
            (None, _) => error(self.settings.dialect.no_server_text),
        }
    }

    /// The next time for [`crate::RelayContext::work`] and [`Upstream::send_due`].
    pub fn wake_at(&self) -> Option<Monotonic> {
        let others =
            [self.pool.servers.wake_at(), self.retry_at(), self.replica_check_at, self.versions.deadline];
        self.links.iter().filter_map(Link::deadline).chain(others.into_iter().flatten()).min()
    }

    /// Ends the requests that are over their time limit, and tries failed servers again.
    pub(crate) fn check_servers(&mut self, core: &mut ClientCore, now: Now) {
        self.check_deadlines(core, now);
        self.try_failed_servers(core, now);
    }

    /// Returns true once after keys may have got other servers. The owner then adapts its subscriptions.
    pub(crate) fn take_change(&mut self, now: Now) -> bool {
        let has_changed = self.pool.take_change();
        if has_changed && self.pool.servers().any(|server| server.is_unchecked_replica()) {
            self.replica_check_at = Some(now.monotonic);
        }
        has_changed
    }

    /// Sends the questions to replicas and the held requests whose time has come.
    pub fn send_due(&mut self, core: &mut ClientCore, now: Now) {
        self.check_replicas(core, now);
        self.continue_versions(core, now);
        self.retry_held(core, now);
    }

    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Returns [`Counters::refused`], and sets it to 0.
    pub fn take_refused(&mut self) -> u64 {
        std::mem::take(&mut self.counters.refused)
    }

    /// The counters of the servers with keys, and their present numbers.
    pub fn server_reports(&self) -> Vec<ServerReport> {
        let servers = self.pool.servers.iter().filter(|(_, server)| server.role != Role::Sentinel);
        let report = |index: usize| {
            let mut report = self.pool.report(index);
            self.links
                .iter()
                .filter(|link| link.server == Some(index))
                .for_each(|link| link.count(&mut report));
            report
        };
        servers.map(|(index, _)| report(index)).collect()
    }

    pub fn reset_counters(&mut self) {
        self.counters = Counters { monitors: Steps::for_all(&self.settings.monitors), ..Counters::default() };
        for server in self.pool.servers.iter_mut() {
            let name = std::mem::take(&mut server.report.name);
            server.report = ServerReport { name, ..ServerReport::default() };
        }
    }

    /// Records that a connection to a server has failed.
    pub(crate) fn server_failed(&mut self, now: Now, server: usize, reason: &str) {
        let Settings { failure_limit, retry_ms, .. } = self.settings;
        let limit = self.pool.avoids_failed_servers().then_some(failure_limit);
        self.doubt_view();
        if !self.pool.servers.failed(now, server, limit, retry_ms) {
            return;
        }
        self.counters.ejections += 1;
        if self.pool.is_ring() {
            self.pool.redistribute();
            self.notice(server, &format!("is ejected for {retry_ms} ms: {reason}"));
        } else {
            self.notice(server, &format!("gets no more requests until it answers: {reason}"));
        }
    }

    /// A failed server has answered.
    pub(crate) fn server_returned(&mut self, now: Now, server: usize) {
        if !self.pool.is_ring() {
            self.readmit(server, "answers again");
            self.holds.hurry(now.monotonic);
        }
    }

    /// Tries the failed servers whose time has come.
    fn try_failed_servers(&mut self, core: &mut ClientCore, now: Now) {
        for server in self.pool.servers.take_due(now.monotonic, self.settings.retry_ms) {
            if self.pool.is_ring() {
                self.readmit(server, "returns to the pool");
            } else if self.pool.servers[server].role == Role::Sentinel {
                self.pool.servers.forgive(server);
            } else {
                self.probe(core, now, server, PROBE_MS);
            }
        }
    }

    fn readmit(&mut self, server: usize, text: &str) {
        self.pool.servers.forgive(server);
        self.pool.redistribute();
        self.notice(server, text);
    }

    /// Writes a line about a server to the log.
    pub(crate) fn notice(&mut self, server: usize, text: &str) {
        self.events
            .push_back(Event::Notice(format!("server {} {text}", self.pool.servers[server].report.name)));
    }
}
