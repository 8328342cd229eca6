//! The tables that all parts of an upstream share, and the changes that concern several tables at once.
//!
//! The tables do not know each other. Each returns what has happened, and this file tells the others.

use crate::clients::{Binding, Client, Clients, Shape};
use crate::counters::Counters;
use crate::event::Event;
use crate::expected::{Expected, Recipient};
use crate::links::{Link, Links, Purpose};
use crate::pool::{Pool, Server};
use crate::replies::{Answer, error};
use crate::settings::Settings;
use shoal_protocol::join::Followup;
use shoal_protocol::{Command, CommandId, OutputBuffer};
use shoal_server_core::{ClientCore, Close, Handle};
use shoal_state_machine::{Monotonic, Now, Rng};
use std::collections::{BTreeMap, VecDeque};

/// The unread replies at which a client is disconnected.
const UNREAD_MAX_BYTES: usize = 1024 * 1024 * 1024;

/// Servers and connections are named by their indexes.
pub(crate) struct State {
    settings: Settings,
    pool: Pool,
    links: Links,
    clients: Clients,
    /// Whether a client with too many unread replies is disconnected.
    limits_unread: bool,
    counters: Counters,
    events: VecDeque<Event>,
    /// The further rounds that the relay has not sent yet. A client has at most one.
    rounds: Vec<(Expected, Vec<Followup>)>,
    /// The number of connections that were told to continue. See `stops.rs`.
    resumptions: u64,
    /// The process is about to end, so a job that a blocked write takes could not reach its worker.
    is_stopping: bool,
    /// The blocked writes that were not sent for this reason. A client has at most one.
    parked: BTreeMap<Handle, Expected>,
}

/// The tables.
impl State {
    pub fn new(now: Monotonic, settings: Settings, seed: u64) -> Self {
        Self {
            pool: Pool::new(now, &settings.servers, settings.has_views, Rng::new(seed)),
            links: Links::new(settings.dialect.has_lanes),
            clients: Clients::default(),
            limits_unread: true,
            counters: Counters::new(&settings.monitors),
            events: VecDeque::new(),
            rounds: Vec::new(),
            resumptions: 0,
            is_stopping: false,
            parked: BTreeMap::new(),
            settings,
        }
    }

    /// Replaces the servers, and retires all connections.
    pub fn reconfigure(&mut self, now: Monotonic, settings: Settings) {
        self.links.retire_all();
        self.pool.replace(now, &settings.servers, settings.has_views);
        self.counters.replace_monitors(&settings.monitors);
        self.settings = settings;
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    pub fn begin_stop(&mut self) {
        self.is_stopping = true;
    }

    /// Leaves a blocked write without a reply. The end of the process closes the connection of its worker.
    pub fn park(&mut self, client: Handle, expected: Expected) {
        self.parked.insert(client, expected);
    }

    /// Disconnects the parked workers, so that they send their commands again.
    pub fn cancel_stop(&mut self, core: &mut ClientCore) {
        self.is_stopping = false;
        for expected in std::mem::take(&mut self.parked).values() {
            self.hang_up(core, expected);
        }
    }

    pub fn set_limits_unread(&mut self, limits_unread: bool) {
        self.limits_unread = limits_unread;
    }

    #[inline]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    #[inline]
    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    #[inline]
    pub fn pool_mut(&mut self) -> &mut Pool {
        &mut self.pool
    }

    #[inline]
    pub fn server(&self, server: usize) -> &Server {
        self.pool.server(server)
    }

    #[inline]
    pub fn server_mut(&mut self, server: usize) -> &mut Server {
        self.pool.server_mut(server)
    }

    #[inline]
    pub fn links(&self) -> &Links {
        &self.links
    }

    #[inline]
    pub fn links_mut(&mut self) -> &mut Links {
        &mut self.links
    }

    #[inline]
    pub fn link(&self, index: usize) -> &Link {
        &self.links[index]
    }

    #[inline]
    pub fn link_mut(&mut self, index: usize) -> &mut Link {
        &mut self.links[index]
    }

    #[inline]
    pub fn clients(&self) -> &Clients {
        &self.clients
    }

    #[inline]
    pub fn clients_mut(&mut self) -> &mut Clients {
        &mut self.clients
    }

    #[inline]
    pub fn client(&self, client: Handle) -> &Client {
        &self.clients[client]
    }

    #[inline]
    pub fn client_mut(&mut self, client: Handle) -> &mut Client {
        &mut self.clients[client]
    }

    /// The state of a client's transaction, which begins if there is none.
    pub fn transaction(&mut self, client: Handle) -> &mut Binding {
        self.clients[client].own_links_mut().transaction(self.settings.has_views)
    }

    /// The server for requests to this home. The error is the reply if none works.
    #[inline]
    pub fn reach(&mut self, home: usize, is_read: bool) -> Result<usize, Vec<u8>> {
        match self.pool.server_at(home, is_read) {
            Some(server) if self.pool.is_ring() || !self.server(server).is_away() => Ok(server),
            server => Err(self.unreachable(server)),
        }
    }

    fn unreachable(&self, server: Option<usize>) -> Vec<u8> {
        let dialect = &self.settings.dialect;
        match (server, dialect.away_text) {
            (Some(_), Some(text)) => error(text),
            (Some(server), None) => {
                let name = self.server(server).name();
                error(&format!("{name}: {} cannot connect to this server", dialect.owner))
            }
            (None, _) => error(dialect.no_server_text),
        }
    }
}

/// Events and counters.
impl State {
    pub fn emit(&mut self, event: Event) {
        self.events.push_back(event);
    }

    #[inline]
    pub fn take_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Writes a line about a server to the log.
    pub fn notice(&mut self, server: usize, text: &str) {
        self.emit(Event::Notice(format!("server {} {text}", self.server(server).name())));
    }

    /// Asks the owner for a new view.
    pub fn doubt_view(&mut self) {
        if self.settings.has_views && self.events.back() != Some(&Event::ViewInDoubt) {
            self.emit(Event::ViewInDoubt);
        }
    }

    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    pub fn counters_mut(&mut self) -> &mut Counters {
        &mut self.counters
    }

    /// Records how long a server has needed for the request of a client.
    #[inline]
    pub fn record_latency(&mut self, server: usize, command: Option<&Command>, duration_us: u64) {
        let server = self.pool.server_mut(server);
        server.record_latency(duration_us);
        let monitors = &self.settings.monitors;
        let id = command.map_or(CommandId::COUNT, |command| command.id as usize);
        for (index, monitor) in monitors.iter().enumerate().filter(|(_, monitor)| monitor.covers[id]) {
            server.record_monitored(monitors, index, duration_us);
            self.counters.record_latency(index, monitor, duration_us);
        }
    }
}

/// The replies to clients.
impl State {
    /// See [`Client::must_wait`].
    #[inline]
    pub fn must_wait(&mut self, client: Handle, changes_link: bool) -> bool {
        self.clients[client].must_wait(
            self.pool.version() + self.resumptions,
            self.links.lanes(),
            changes_link,
        )
    }

    /// Lets the next request of each client wait for its open ones.
    pub fn record_resumption(&mut self) {
        self.resumptions += 1;
    }

    /// See [`Client::could_overtake`]. A request without a home goes to several servers.
    #[inline]
    pub fn could_overtake(&mut self, client: Handle, home: Option<usize>, may_write: bool) -> bool {
        self.clients[client].could_overtake(may_write, || self.pool.server_at(home?, false))
    }

    /// See [`crate::Upstream::expect`].
    #[inline]
    pub fn expect(
        &mut self,
        core: &ClientCore,
        now: Now,
        client: Handle,
        command: Option<&'static Command>,
        shape: Shape,
    ) -> Expected {
        let number = self.clients[client].expect(shape);
        let client_id = core.clients.session(client).map_or(0, |session| session.id);
        let to = Some(Recipient { client, client_id, number, part: 0 });
        Expected { to, command, ..Expected::unanswered(now, self.settings.limit_ms) }
    }

    /// Gives a client the reply to a request that no server has got, after all earlier replies.
    pub fn enqueue(&mut self, core: &mut ClientCore, client: Handle, reply: &[u8]) {
        if let Some(session) = core.clients.session_mut(client) {
            let unread_bytes = session.output.len() + self.clients[client].replies().bytes();
            self.clients[client].enqueue(reply, &mut session.output);
            self.limit_unread(core, client, unread_bytes);
            core.clients.mark_pending(client);
        }
    }

    /// Gives a client the answer to a request or to a part of it.
    #[inline]
    pub fn answer(&mut self, core: &mut ClientCore, expected: &Expected, answer: Answer<'_>) {
        let Some(to) = &expected.to else { return };
        let session = core.clients.session_mut(to.client).filter(|session| session.id == to.client_id);
        let Some(session) = session.filter(|session| session.close != Close::Now) else { return };
        let client = &mut self.clients[to.client];
        let unread_bytes = session.output.len() + client.replies().bytes();
        if let Some(followups) = client.answer(to, answer, &mut session.output) {
            self.rounds.push((*expected, followups));
        } else if client.has_ended() {
            session.close = Close::AfterReply;
        }
        core.clients.mark_pending(to.client);
        self.limit_unread(core, to.client, unread_bytes);
    }

    /// A request that needs a further round, and the requests of that round.
    #[inline]
    pub fn take_round(&mut self) -> Option<(Expected, Vec<Followup>)> {
        self.rounds.pop()
    }

    /// Closes the connection of a worker whose command has an unknown outcome, even if its other requests
    /// would get errors. Celery and RQ then connect again, but they exit after an error reply.
    pub fn hang_up(&mut self, core: &mut ClientCore, expected: &Expected) {
        if let Some(to) = expected.recipient(core) {
            self.counters.record_refusal();
            core.close(to.client, Close::Now);
        }
    }

    /// Disconnects a client, and writes the reason to the log.
    pub fn expel(&mut self, core: &mut ClientCore, client: Handle, reason: &str) {
        if let Some(session) = core.clients.session(client).filter(|session| session.close != Close::Now) {
            let address = &session.identity.address;
            self.emit(Event::Notice(format!("the client at {address} is disconnected, because it {reason}")));
            core.close(client, Close::Now);
        }
    }

    /// Disconnects a client that has this size of unread replies and gets another one, if that is too much.
    #[inline]
    fn limit_unread(&mut self, core: &mut ClientCore, client: Handle, bytes: usize) {
        if bytes > UNREAD_MAX_BYTES && self.limits_unread {
            self.expel(core, client, "has 1 GiB of unread replies");
        }
    }
}

/// The life of connections.
impl State {
    /// Begins to connect, unless the connection exists or is retired.
    pub fn connect(&mut self, index: usize) {
        let link = &mut self.links[index];
        let Some(server) = link.server() else { return };
        if !link.is_closed() {
            return;
        }
        let link = link.begin_attempt(index);
        self.server_mut(server).record_attempt();
        self.emit(Event::Connect { link, address: self.server(server).address().clone() });
    }

    /// Sends a request to a server. `write` appends its bytes, and can be called twice.
    #[inline]
    pub fn send(
        &mut self,
        core: &mut ClientCore,
        index: usize,
        expected: Expected,
        write: impl Fn(&mut OutputBuffer),
    ) {
        let link = &mut self.links[index];
        let bytes = link.send(core, expected, self.settings.dialect.repeats_requests, write);
        if let Some(to) = &expected.to {
            self.clients[to.client].record_sent(link.server(), &expected);
        }
        if let Some(server) = link.server() {
            self.pool.server_mut(server).record_request(bytes);
        }
        if link.is_closed() {
            self.connect(index);
        }
    }

    /// Sends requests on a connection whose replies are not counted: that of a subscriber, a tunnel or the
    /// owner.
    pub fn send_stream(
        &mut self,
        core: &mut ClientCore,
        index: usize,
        write: impl FnOnce(&mut OutputBuffer),
    ) {
        self.links[index].send_stream(core, write);
        self.connect(index);
    }

    /// A server has answered a request, or has lost it.
    #[inline]
    pub fn record_return(&mut self, core: &ClientCore, expected: &Expected) {
        if let Some(to) = expected.recipient(core) {
            self.clients[to.client].record_return();
        }
    }

    /// Closes a connection. [`State::reset`] must follow.
    pub fn disconnect(&mut self, core: &mut ClientCore, index: usize) {
        let link = &self.links[index];
        if let Some(handle) = link.handle() {
            core.clients.remove(handle);
        }
        self.emit(Event::Disconnect(link.id(index)));
    }

    /// Forgets the state of a closed connection. Returns the requests without a reply.
    pub fn reset(&mut self, core: &mut ClientCore, index: usize) -> VecDeque<Expected> {
        let was_ready = self.links[index].is_ready();
        let closed = self.links.reset(index);
        if let Some(client) = closed.owner {
            let own_links = self.clients[client].own_links_mut();
            own_links.lose_link(index);
            // The client learns that it has lost messages.
            if own_links.replace_tunnel(None).is_some() || closed.purpose == Purpose::Private {
                core.close(client, Close::Now);
            }
            self.emit(Event::LinkLost { client, link: index });
        }
        if closed.purpose == Purpose::Aside {
            self.emit(Event::AsideEnded { link: self.links[index].id(index), was_ready });
        }
        if let Some(server) = closed.server {
            self.server_mut(server).forget_requests(closed.unanswered.len());
        }
        closed.unanswered
    }

    /// Closes a connection that is not needed any more.
    pub fn drop_link(&mut self, core: &mut ClientCore, index: usize) {
        self.disconnect(core, index);
        self.reset(core, index);
        self.links[index].retire();
    }

    /// Closes a retired connection after its last reply.
    #[inline]
    pub fn end_if_done(&mut self, core: &mut ClientCore, index: usize) {
        if self.links[index].is_done() {
            self.drop_link(core, index);
        }
    }

    /// Also closes a spare connection if its server has enough others.
    #[inline]
    pub fn end_if_unneeded(&mut self, core: &mut ClientCore, index: usize) {
        self.links.limit_spares(index);
        self.end_if_done(core, index);
    }
}
