//! The choice among the connections to servers, and the requests that go there.

pub mod lanes;
pub mod link;

use crate::links::link::{Link, LinkId};
use crate::pool::servers::Role;
use crate::upstream::{Event, Settings, Upstream};
use shoal_protocol::command::Flags;
use shoal_protocol::value::encode_request;
use shoal_protocol::{Command, OutputBuffer};
use shoal_server_core::{ClientCore, ClientKind, Close, Handle, Identity};
use shoal_state_machine::{Monotonic, Now};
use std::collections::VecDeque;

pub const ASKING: &[u8] = b"*1\r\n$6\r\nASKING\r\n";

/// The client, request and part to which a reply belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Recipient {
    pub client: Handle,
    /// The handle may belong to another client later.
    pub client_id: u64,
    pub number: u64,
    pub part: u32,
}

/// The special treatment of a request and its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    Usual,
    /// The command waits for data, so it needs a connection of its own.
    Waiting,
    /// The WATCH that chooses the connection of a transaction.
    FirstWatch,
    /// WATCH or EXEC on that connection.
    Watched,
    /// The request depends on earlier ones on its connection, and the client gets each reply.
    Bound,
    /// A script in a transaction of its own, which limits its rights. The client gets only the result of the script.
    Restricted,
    /// A request of the proxy that may fail.
    Ignored,
    ReplicaCheck,
    Version,
    /// The probe of `scripts.rs`, or a held request that waits for its result.
    Probe,
    /// A question of `stream_ends.rs`.
    StreamEnd,
    /// A question of the owner on the connection of WATCH.
    WatchCheck,
}

/// A reply that a server will send.
#[derive(Clone, Copy, Debug)]
pub struct Expected {
    /// `None` for a request of the proxy itself.
    pub(crate) to: Option<Recipient>,
    /// `None` for commands that the command table does not have.
    pub(crate) command: Option<&'static Command>,
    /// The time when the client's request arrived.
    pub(crate) since: Monotonic,
    /// The time limit, or 0.
    pub(crate) limit_ms: u32,
    /// The size of the request.
    pub(crate) request_bytes: u32,
    /// How often a server has named another one for this request.
    pub(crate) redirections: u8,
    /// Whether ASKING has preceded the request.
    pub(crate) is_asking: bool,
    /// The number of replies before this one, if the request has several commands.
    pub(crate) skipped: u32,
    pub(crate) task: Task,
}

impl Expected {
    /// `skipped` replies come before that for the client, if the request has several commands.
    #[inline]
    pub fn with_task(self, task: Task, skipped: u32) -> Self {
        Self { task, skipped, ..self }
    }

    /// The reply to one part of a split request.
    #[inline]
    pub fn part(self, part: usize) -> Self {
        Self { to: self.to.map(|to| Recipient { part: part as u32, ..to }), ..self }
    }

    /// A request of the proxy itself.
    #[inline]
    pub(crate) fn unanswered(now: Now, limit_ms: u32) -> Self {
        let since = now.monotonic;
        Self {
            to: None,
            command: None,
            since,
            limit_ms,
            request_bytes: 0,
            redirections: 0,
            is_asking: false,
            skipped: 0,
            task: Task::Usual,
        }
    }

    #[inline]
    pub(crate) fn may_write(&self) -> bool {
        self.command.is_none_or(|command| !command.flags.contains(Flags::READONLY))
    }

    /// A request of the proxy itself without a time limit.
    pub(crate) fn unlimited() -> Self {
        Self::unanswered(Now::default(), 0)
    }

    #[inline]
    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        (self.limit_ms > 0).then(|| self.since.plus_ms(self.limit_ms.into()))
    }
}

/// Who uses a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The requests of all clients.
    #[default]
    Shared,
    /// One client at a time, for transactions and commands that wait.
    Own,
    /// The messages for one subscriber.
    Feed,
    /// All requests of one client to this server, for client-side caching.
    Private,
    /// The questions of the proxy about the present servers.
    Discovery,
    /// See `asides.rs`.
    Aside,
}

/// The state that the clients of a connection share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LinkKind {
    pub database: u32,
    pub is_resp3: bool,
    /// See `lanes.rs`. Only shared connections differ in it.
    pub lane: u8,
}

impl Upstream {
    /// Asks a failed server for a sign of life.
    pub(crate) fn probe(&mut self, core: &mut ClientCore, now: Now, server: usize, limit_ms: u32) {
        let link = self.connect_shared(server);
        if self.links[link].requests().is_empty() {
            self.send(core, link, Expected::unanswered(now, limit_ms), |output| {
                output.extend(b"*1\r\n$4\r\nPING\r\n");
            });
        }
    }

    /// A server has left the pool. Its connections still bring the replies to their requests.
    pub(crate) fn retire_links(&mut self, core: &mut ClientCore, server: usize) {
        for index in 0..self.links.len() {
            if self.links[index].server != Some(server) {
                continue;
            }
            if self.links[index].purpose == Purpose::Private {
                // Nothing tells its client any more which keys change.
                self.drop_link(core, index);
            }
            self.links[index].server = None;
            self.end_if_retired(core, index);
        }
        self.pool.servers[server].links.clear();
    }

    /// Opens the connections to a server that most clients will need. Returns the first one.
    pub(crate) fn connect_shared(&mut self, server: usize) -> usize {
        let kind = LinkKind { database: self.settings.database, ..LinkKind::default() };
        let known = self.pool.servers[server].links.iter().find(|(other, _)| *other == kind);
        let links = known.map(|(_, links)| links.clone()).unwrap_or_else(|| self.add_links(server, kind));
        links.iter().for_each(|&index| self.connect(index));
        links[0]
    }

    /// Adds the shared connections of this kind to a server.
    fn add_links(&mut self, server: usize, kind: LinkKind) -> Box<[usize]> {
        let links: Box<[usize]> = (0..self.settings.connections_per_server)
            .map(|_| {
                let index = self.unused_link();
                (self.links[index].server, self.links[index].kind) = (Some(server), kind);
                index
            })
            .collect();
        self.pool.servers[server].links.push((kind, links.clone()));
        links
    }

    /// A place for another connection.
    pub(crate) fn unused_link(&mut self) -> usize {
        let unused = self.links.iter().position(|link| link.server.is_none() && link.is_closed());
        unused.unwrap_or_else(|| {
            self.links.push(Link::default());
            self.links.len() - 1
        })
    }

    /// Closes the connection to a server that has left the pool, if it has no requests.
    pub(crate) fn end_if_retired(&mut self, core: &mut ClientCore, index: usize) {
        let link = &self.links[index];
        let is_unused = link.requests().is_empty() && link.owner.is_none() && link.purpose != Purpose::Aside;
        if link.server.is_none() && !link.is_closed() && is_unused {
            self.disconnect(core, index);
            self.reset(core, index);
        }
    }

    /// One of the connections to a server. A client always uses the same one, so that its requests stay in order.
    #[inline]
    pub(crate) fn choose_link(&mut self, core: &mut ClientCore, server: usize, client: Handle) -> usize {
        if self.clients[client.0 as usize].tracking.is_some()
            && let Some(link) = self.private_link(core, server, client)
        {
            return link;
        }
        let kind = LinkKind { lane: self.clients[client.0 as usize].lane(), ..self.link_kind(core, client) };
        match self.pool.servers[server].links.iter().find(|(other, _)| *other == kind) {
            Some((_, links)) => links[client.0 as usize % links.len()],
            None => {
                let links = self.add_links(server, kind);
                links[client.0 as usize % links.len()]
            }
        }
    }

    /// The kind of connection that a client needs.
    #[inline]
    pub(crate) fn link_kind(&self, core: &ClientCore, client: Handle) -> LinkKind {
        let is_resp3 = core.clients.session(client).is_some_and(|session| session.is_resp3);
        let database = self.clients[client.0 as usize].database.unwrap_or(self.settings.database);
        LinkKind { database, is_resp3, lane: 0 }
    }

    /// Closes a connection that is not needed any more.
    pub(crate) fn drop_link(&mut self, core: &mut ClientCore, index: usize) {
        self.disconnect(core, index);
        self.reset(core, index);
        self.links[index].server = None;
    }

    /// Whether a connection has as many requests as this part of the limits allows.
    #[inline]
    pub fn is_full(&self, core: &ClientCore, index: usize, limit_divisor: usize) -> bool {
        self.links[index].is_full(core, limit_divisor)
    }

    /// Whether a client must wait for a shared connection. A client without open requests has not filled it.
    #[inline]
    pub(crate) fn is_full_for(
        &self,
        core: &ClientCore,
        client: Handle,
        index: usize,
        limit_divisor: usize,
    ) -> bool {
        self.is_full(core, index, limit_divisor)
            && (self.owes_replies(client) || self.tunnel(client).is_some())
    }

    /// The place of a connection, or `None` if it was given up.
    #[inline]
    pub fn index_of(&self, link: LinkId) -> Option<usize> {
        self.links.get(link.index()).is_some_and(|place| place.is_current(link)).then_some(link.index())
    }

    /// Whether a client would notice the end of a connection.
    pub fn is_busy(&self, link: LinkId) -> bool {
        let link = self.index_of(link).map(|index| &self.links[index]);
        link.is_some_and(|link| !link.requests().is_empty() || link.owner.is_some())
    }

    pub(crate) fn connect(&mut self, index: usize) {
        let link = &mut self.links[index];
        let Some(server) = link.server.filter(|_| link.is_closed()) else { return };
        let id = link.begin_attempt(index);
        let address = self.pool.servers[server].address.clone();
        self.pool.servers[server].report.attempts += 1;
        self.events.push_back(Event::Connect { link: id, address });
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
            self.clients[to.client.0 as usize].record_sent(link.server, to, expected.may_write());
        }
        if let Some(server) = link.server.map(|server| &mut self.pool.servers[server]) {
            server.open_requests += 1;
            server.report.requests += 1;
            server.report.request_bytes += bytes as u64;
        }
        if link.is_closed() {
            self.connect(index);
        }
    }

    /// Sends an encoded request of a client on a connection that suits it. It can have an earlier time limit than others there.
    pub(crate) fn send_encoded(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        server: usize,
        mut expected: Expected,
        request: &[u8],
        is_asking: bool,
    ) {
        let Some(Recipient { client, .. }) = expected.to else { return };
        let (mut rewritten, mut questions) = (None, Vec::new());
        expected.is_asking = is_asking;
        let index = match expected.task {
            Task::Waiting => {
                if let Some(wait) = &mut self.clients[client.0 as usize].wait {
                    rewritten = wait.rewrite(now.monotonic, request);
                    if self.views.is_some() {
                        questions = wait.streams.ask();
                    }
                    expected = wait.attempt(now.monotonic, expected, self.settings.limit_ms);
                }
                self.take_own_link(core, client, server)
            }
            Task::FirstWatch => self.bind_transaction(core, client, server, is_asking),
            _ => self.choose_link(core, server, client),
        };
        for question in questions {
            self.send_question(core, now, index, Task::StreamEnd, &question, is_asking);
        }
        if is_asking {
            self.send_ignored(core, now, index, ASKING);
        }
        self.links[index].respect_deadline(&expected);
        self.send(core, index, expected, |output| output.extend(rewritten.as_deref().unwrap_or(request)));
        if expected.task == Task::Waiting {
            self.free_own_link(core, index);
        }
    }

    /// Sends requests of the proxy that must succeed. `skipped` is their number without the last one.
    pub(crate) fn send_own(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        index: usize,
        requests: &[u8],
        skipped: u32,
    ) {
        let expected = Expected { skipped, ..Expected::unanswered(now, self.settings.limit_ms) };
        self.send(core, index, expected, |output| output.extend(requests));
    }

    /// Sends a request of the proxy whose reply does not matter.
    pub(crate) fn send_ignored(&mut self, core: &mut ClientCore, now: Now, index: usize, request: &[u8]) {
        self.send_question(core, now, index, Task::Ignored, request, false);
    }

    /// Sends a request of the proxy.
    pub(crate) fn send_question(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        index: usize,
        task: Task,
        request: &[u8],
        is_asking: bool,
    ) {
        if is_asking {
            self.send_ignored(core, now, index, ASKING);
        }
        let expected = Expected { task, ..Expected::unanswered(now, self.settings.limit_ms) };
        self.send(core, index, expected, |output| output.extend(request));
    }

    /// Sends a request on the connection of a subscriber or a tunnel, which takes all replies.
    pub(crate) fn send_stream(
        &mut self,
        core: &mut ClientCore,
        index: usize,
        write: impl FnOnce(&mut OutputBuffer),
    ) {
        self.links[index].send_stream(core, write);
        self.connect(index);
    }

    /// A connection is open. The requests that prepare it come first.
    pub fn open_link(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        id: LinkId,
        identity: Identity,
    ) -> Option<Handle> {
        let index = self.index_of(id)?;
        let mut session = core.new_session(now, identity);
        session.kind = ClientKind::Server;
        session.is_authenticated = true;
        let setup = self.setup_requests(index);
        let link = &mut self.links[index];
        if let Some(server) = link.server {
            let server = &mut self.pool.servers[server];
            server.report.opened += 1;
            server.open_requests += setup.len() as u32;
        }
        Some(link.open(core, now, session, &setup))
    }

    /// The requests that prepare a connection.
    fn setup_requests(&self, index: usize) -> Vec<(Vec<u8>, Task)> {
        let Link { kind, server, purpose, .. } = self.links[index];
        let Settings { password, dialect, .. } = &self.settings;
        let server = server.map(|server| &self.pool.servers[server]);
        let role = server.map_or(Role::Primary, |server| server.role);
        let request = |words: &[&str]| {
            let mut bytes = Vec::new();
            encode_request(words, &mut bytes);
            bytes
        };
        // The password of a pool is not for its Sentinels.
        let common = password.as_ref().filter(|_| role != Role::Sentinel);
        let password = server.and_then(|server| server.password.as_ref()).or(common);
        let auth = password.map(|password| request(&["AUTH", password]));
        let hello = kind.is_resp3.then(|| request(&["HELLO", "3"]));
        let uses_database = kind.database != 0 && (password.is_none() || dialect.selects_with_password);
        let select = uses_database.then(|| request(&["SELECT", &kind.database.to_string()]));
        // Without it, the replica of a cluster refuses reads.
        let reads_replica =
            purpose != Purpose::Discovery && matches!(role, Role::ListedReplica | Role::FoundReplica);
        let readonly = (reads_replica && self.pool.is_cluster()).then(|| request(&["READONLY"]));
        let own = [auth, hello, select, readonly].into_iter().flatten().map(|request| (request, Task::Usual));
        self.greeting.iter().cloned().chain(own).collect()
    }

    pub(crate) fn disconnect(&mut self, core: &mut ClientCore, index: usize) {
        let link = &self.links[index];
        if let Some(handle) = link.handle() {
            core.clients.remove(handle);
        }
        self.events.push_back(Event::Disconnect(link.id(index)));
    }

    /// Forgets the state of a closed connection. Returns the requests without a reply.
    pub(crate) fn reset(&mut self, core: &mut ClientCore, index: usize) -> VecDeque<Expected> {
        let Link { server, purpose, owner, .. } = self.links[index];
        if let Some(client) = owner {
            let state = &mut self.clients[client.0 as usize];
            state.binding.iter_mut().for_each(|binding| binding.lose_link(index));
            // The client learns that it has lost messages.
            if state.tunnel.take().is_some() || purpose == Purpose::Private {
                core.close(client, Close::Now);
            }
            self.events.push_back(Event::LinkLost { client, link: index });
        }
        // Only shared connections have a fixed place.
        let kept_server = server.filter(|_| purpose == Purpose::Shared);
        let was_clogged = self.links[index].is_clogged();
        let unanswered = self.links[index].reset(kept_server);
        if purpose == Purpose::Aside {
            self.events.push_back(Event::AsideEnded(self.links[index].id(index)));
        }
        if was_clogged {
            self.review_lanes();
        }
        if let Some(server) = server {
            let open = &mut self.pool.servers[server].open_requests;
            *open = open.saturating_sub(unanswered.len() as u32);
        }
        unanswered
    }
}
