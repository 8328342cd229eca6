//! The connections to servers.

use super::report::PoolReport;
use super::servers::Role;
use super::{Action, LinkId, ProxyServer};
use crate::config::PoolConfig;
use shoal_protocol::command::Flags;
use shoal_protocol::value::encode_request;
use shoal_protocol::{Command, OutputBuffer};
use shoal_server_core::{ClientKind, Close, Handle, Identity};
use shoal_state_machine::{Monotonic, Now};
use shoal_upstream::replies::{Answer, Batch, ReplyScanner, error};
use std::collections::VecDeque;

/// The maximum number of unanswered requests on a connection. Clients with further ones wait.
const LINK_REQUESTS_MAX: usize = 64 * 1024;
/// The maximum size of the requests that wait to be sent, or that may have to be sent again.
const LINK_OUTPUT_MAX_BYTES: usize = 16 * 1024 * 1024;

/// The maximum number of connections to a server that wait for the next transaction. Further ones are closed.
const SPARE_LINKS_MAX: usize = 16;

pub(super) const ASKING: &[u8] = b"*1\r\n$6\r\nASKING\r\n";
const SERVERS_CHANGED: &str = "the servers of the pool have changed";

/// The client, request and part to which a reply belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Recipient {
    pub client: Handle,
    /// The handle may belong to another client later.
    pub client_id: u64,
    pub number: u64,
    pub part: u32,
}

/// The special treatment of a request and its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Task {
    Usual,
    /// The command waits for data, so it needs a connection of its own.
    Waiting,
    /// The WATCH that chooses the connection of a transaction.
    FirstWatch,
    /// WATCH or EXEC on that connection.
    Watched,
    /// The request depends on earlier ones on its connection, and the client gets each reply.
    Bound,
    /// A request of the proxy that may fail.
    Ignored,
    ReplicaCheck,
    /// The trial of [`super::scripts`], or a held request that waits for its result.
    Trial,
    /// A question of [`super::stream_ends`].
    StreamEnd,
}

/// A reply that a server will send.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expected {
    /// `None` for a request of the proxy itself.
    pub to: Option<Recipient>,
    /// `None` for commands that the command table does not have.
    pub command: Option<&'static Command>,
    /// The time when the client's request arrived.
    pub since: Monotonic,
    /// The time limit, or 0.
    pub limit_ms: u32,
    /// The size of the request.
    pub request_bytes: u32,
    /// How often a server has named another one for this request.
    pub redirections: u8,
    /// Whether ASKING has preceded the request.
    pub is_asking: bool,
    /// The number of replies before this one, if the request has several commands.
    pub skipped: u32,
    pub task: Task,
}

impl Expected {
    /// A request of the proxy itself.
    pub fn unanswered(now: Now, limit_ms: u32) -> Self {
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
    pub fn may_write(&self) -> bool {
        self.command.is_none_or(|command| !command.flags.contains(Flags::READONLY))
    }

    /// A request of the proxy itself without a time limit.
    pub fn unlimited() -> Self {
        Self::unanswered(Now::default(), 0)
    }

    #[inline]
    pub fn deadline(&self) -> Option<Monotonic> {
        (self.limit_ms > 0).then(|| self.since.plus_ms(self.limit_ms.into()))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Closed,
    Opening,
    Open(Handle),
}

/// Who uses a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The requests of all clients.
    #[default]
    Shared,
    /// One client at a time, for transactions and commands that wait.
    Own,
    /// All requests of one client to this server, for client-side caching.
    Private,
    /// The questions of the proxy about the present servers.
    Discovery,
}

/// The state that the clients of a connection share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkKind {
    database: u32,
    is_resp3: bool,
}

/// A place for a connection to a server.
#[derive(Debug, Default)]
pub(super) struct Link {
    /// `None` after the server has left the pool. The connection then ends with its last reply.
    pub server: Option<usize>,
    pub kind: LinkKind,
    pub purpose: Purpose,
    /// The client that uses the connection alone now.
    pub owner: Option<Handle>,
    pub attempt: u32,
    pub state: State,
    pub expected: VecDeque<Expected>,
    /// Copies of the requests in `expected`, if they may have to be sent again.
    pub kept: OutputBuffer,
    /// The earliest time limit among the requests that have been redirected to this connection.
    pub redirected_deadline: Option<Monotonic>,
    /// The number of missing replies to the requests that prepare the connection.
    pub setup_missing: usize,
    /// Requests that wait until the connection is open and prepared.
    pub waiting: OutputBuffer,
    /// The time at which the proxy has learned that the server is no longer a primary.
    pub replaced_at: Option<Monotonic>,
    pub batch: Batch,
    /// The held requests to which the trials in `expected` belong.
    pub trials: VecDeque<Recipient>,
    pub scanner: ReplyScanner,
    /// The begin of an incomplete reply.
    pub partial: Vec<u8>,
}

impl Link {
    /// The earliest time limit of a request.
    pub fn deadline(&self) -> Option<Monotonic> {
        let oldest = self.expected.front().and_then(Expected::deadline);
        oldest.into_iter().chain(self.redirected_deadline).min()
    }

    /// Whether the server owes no reply.
    pub fn has_all_replies(&self) -> bool {
        self.expected.is_empty()
    }

    /// Whether the connection waits for the next client that needs its own.
    fn is_spare(&self) -> bool {
        self.purpose == Purpose::Own && self.owner.is_none() && self.expected.is_empty()
    }

    /// Whether the server can have received the requests.
    pub(super) fn is_ready(&self) -> bool {
        matches!(self.state, State::Open(_)) && self.setup_missing == 0
    }

    /// Adds the present numbers of this connection to those of its server.
    pub fn count(&self, report: &mut PoolReport, place_of: &[Option<usize>]) {
        let place = self.server.and_then(|server| *place_of.get(server)?);
        let Some(report) = place.and_then(|place| report.servers.get_mut(place)) else { return };
        let requests = self.expected.len() as u64;
        let bytes: u64 = self.expected.iter().map(|expected| u64::from(expected.request_bytes)).sum();
        let (count, size) = match self.state {
            State::Open(_) => {
                report.connections += 1;
                (&mut report.unanswered, &mut report.unanswered_bytes)
            }
            _ => (&mut report.waiting, &mut report.waiting_bytes),
        };
        *count += requests;
        *size += bytes;
    }
}

impl ProxyServer {
    /// Ends the connections to former servers that have no requests.
    pub(super) fn end_retired_links(&mut self) {
        (0..self.links.len()).for_each(|index| self.end_if_retired(index));
    }

    /// Asks a failed server for a sign of life.
    pub(super) fn probe(&mut self, now: Now, server: usize, limit_ms: u32) {
        let link = self.connect_shared(server);
        if self.links[link].expected.is_empty() {
            self.send(link, Expected::unanswered(now, limit_ms), |output| {
                output.extend(b"*1\r\n$4\r\nPING\r\n");
            });
        }
    }

    /// A server has left the pool. Its connections still bring the replies to their requests.
    pub(super) fn retire_links(&mut self, server: usize) {
        for index in 0..self.links.len() {
            if self.links[index].server != Some(server) {
                continue;
            }
            if self.links[index].purpose == Purpose::Private {
                // Nothing tells its client any more which keys change.
                self.drop_link(index);
            }
            self.links[index].server = None;
            self.end_if_retired(index);
        }
        self.servers[server].links.clear();
    }

    /// Opens the connections that most clients will need.
    pub(super) fn preconnect(&mut self) {
        let servers: Vec<usize> = self.servers.iter().map(|(server, _)| server).collect();
        for server in servers {
            self.connect_shared(server);
        }
    }

    /// Opens the connections to a server that most clients will need. Returns the first one.
    pub(super) fn connect_shared(&mut self, server: usize) -> usize {
        let kind = LinkKind { database: self.config.database, is_resp3: false };
        let known = self.servers[server].links.iter().find(|(other, _)| *other == kind);
        let links = known.map(|(_, links)| links.clone()).unwrap_or_else(|| self.add_links(server, kind));
        links.iter().for_each(|&index| self.connect(index));
        links[0]
    }

    /// Adds the shared connections of this kind to a server.
    fn add_links(&mut self, server: usize, kind: LinkKind) -> Box<[usize]> {
        let links: Box<[usize]> = (0..self.config.connections_per_server)
            .map(|_| {
                let index = self.unused_link();
                (self.links[index].server, self.links[index].kind) = (Some(server), kind);
                index
            })
            .collect();
        self.servers[server].links.push((kind, links.clone()));
        links
    }

    /// A place for another connection.
    fn unused_link(&mut self) -> usize {
        let unused = self.links.iter().position(|link| link.server.is_none() && link.state == State::Closed);
        unused.unwrap_or_else(|| {
            self.links.push(Link::default());
            self.links.len() - 1
        })
    }

    /// Closes the connection to a server that has left the pool, if it has no requests.
    pub(super) fn end_if_retired(&mut self, index: usize) {
        let link = &self.links[index];
        let is_unused = link.expected.is_empty() && link.owner.is_none();
        if link.server.is_none() && link.state != State::Closed && is_unused {
            self.disconnect(index);
            self.reset(index);
        }
    }

    /// One of the connections to a server. A client always uses the same one, so that its requests stay in order.
    #[inline]
    pub(super) fn choose_link(&mut self, server: usize, client: Handle) -> usize {
        if let Some(link) = self.private_link(server, client) {
            return link;
        }
        let kind = self.link_kind(client);
        match self.servers[server].links.iter().find(|(other, _)| *other == kind) {
            Some((_, links)) => links[client.0 as usize % links.len()],
            None => {
                let links = self.add_links(server, kind);
                links[client.0 as usize % links.len()]
            }
        }
    }

    /// The kind of connection that a client needs.
    #[inline]
    fn link_kind(&self, client: Handle) -> LinkKind {
        let is_resp3 = self.is_resp3(client);
        let database = self.clients[client.0 as usize].database.unwrap_or(self.config.database);
        LinkKind { database, is_resp3 }
    }

    /// A connection to a server that only this client uses.
    pub(super) fn take_own_link(&mut self, client: Handle, server: usize) -> usize {
        self.take_link(client, server, Purpose::Own)
    }

    pub(super) fn take_link(&mut self, client: Handle, server: usize, purpose: Purpose) -> usize {
        let kind = self.link_kind(client);
        let fits = |link: &Link| {
            purpose == Purpose::Own && link.server == Some(server) && link.kind == kind && link.is_spare()
        };
        let index = self.links.iter().position(fits).unwrap_or_else(|| self.unused_link());
        let link = &mut self.links[index];
        (link.server, link.kind, link.purpose, link.owner) = (Some(server), kind, purpose, Some(client));
        index
    }

    /// Prepares the own connection of a client after SELECT or HELLO.
    pub(super) fn adapt_own_link(&mut self, now: Now, client: Handle, index: usize) {
        let new = self.link_kind(client);
        let old = std::mem::replace(&mut self.links[index].kind, new);
        let hello = [("HELLO", if new.is_resp3 { 3 } else { 2 })]
            .into_iter()
            .filter(|_| old.is_resp3 != new.is_resp3);
        let select = [("SELECT", new.database)].into_iter().filter(|_| old.database != new.database);
        for (name, value) in hello.chain(select) {
            let mut request = Vec::new();
            encode_request(&[name, &value.to_string()], &mut request);
            self.send(index, Expected::unanswered(now, self.limit_ms), |output| output.extend(&request));
        }
    }

    /// A connection for questions about the present servers.
    pub(super) fn take_discovery_link(&mut self, server: usize) -> usize {
        let index = self.unused_link();
        let link = &mut self.links[index];
        (link.server, link.kind, link.purpose) = (Some(server), LinkKind::default(), Purpose::Discovery);
        index
    }

    /// Closes a connection whose client has new ones.
    pub(super) fn end_private_link(&mut self, index: usize) {
        let owner = self.links[index].owner.take();
        if let Some(transaction) = owner.and_then(|owner| self.clients[owner.0 as usize].transaction.as_mut())
        {
            transaction.lose_link(index);
        }
        self.drop_link(index);
    }

    /// Closes a connection that is not needed any more.
    pub(super) fn drop_link(&mut self, index: usize) {
        self.disconnect(index);
        self.reset(index);
        self.links[index].server = None;
    }

    /// Lets other clients use a connection after its last reply.
    pub(super) fn free_own_link(&mut self, index: usize) {
        if self.links[index].purpose == Purpose::Own {
            self.links[index].owner = None;
            self.end_if_unneeded(index);
        }
    }

    /// Closes a connection without requests if its server has enough spare ones, or has left the pool.
    pub(super) fn end_if_unneeded(&mut self, index: usize) {
        let is_spare = |link: &&Link| link.is_spare() && link.server == self.links[index].server;
        if self.links[index].is_spare() && self.links.iter().filter(is_spare).count() > SPARE_LINKS_MAX {
            self.links[index].server = None;
        }
        self.end_if_retired(index);
    }

    /// Closes the connections that only this client has used. The servers then forget its transaction, and end its waiting.
    pub(super) fn end_own_links(&mut self, client: Handle) {
        for index in 0..self.links.len() {
            let link = &self.links[index];
            let waits = link.purpose == Purpose::Own
                && link.expected.iter().any(|expected| expected.to.is_some_and(|to| to.client == client));
            if link.owner == Some(client) || waits {
                self.end_private_link(index);
            }
        }
    }

    /// Closes the connections of open transactions, because their servers may change. With `has_new_channels`, also those of
    /// subscribers.
    pub(super) fn end_bound_links(&mut self, has_new_channels: bool) {
        let error = error(SERVERS_CHANGED);
        self.clients
            .iter_mut()
            .filter_map(|client| client.transaction.as_mut())
            .for_each(|own| own.lose_home());
        for index in 0..self.links.len() {
            let Some(owner) = self.links[index].owner else { continue };
            if has_new_channels || !self.clients[owner.0 as usize].subscribes_on(index) {
                self.disconnect(index);
                for to in self.reset(index).iter().filter_map(|expected| expected.to.as_ref()) {
                    self.sent_ended(to);
                    self.answer(to, Answer::Error(&error));
                }
            }
        }
    }

    /// Whether a connection has as many requests as this part of the limits allows.
    #[inline]
    pub(super) fn is_full(&self, index: usize, limit_divisor: usize) -> bool {
        let link = &self.links[index];
        let output_bytes = match link.state {
            State::Open(handle) if link.setup_missing == 0 => {
                self.core.clients.session(handle).map_or(0, |session| session.output.len())
            }
            _ => link.waiting.len(),
        };
        link.expected.len() >= LINK_REQUESTS_MAX / limit_divisor
            || output_bytes.max(link.kept.len()) >= LINK_OUTPUT_MAX_BYTES / limit_divisor
    }

    /// The place of a connection, or `None` if it was given up.
    pub(super) fn index_of(&self, link: LinkId) -> Option<usize> {
        let index = link.index as usize;
        self.links
            .get(index)
            .filter(|place| place.attempt == link.attempt && place.state != State::Closed)?;
        Some(index)
    }

    pub(super) fn connect(&mut self, index: usize) {
        let link = &mut self.links[index];
        let Some(server) = link.server.filter(|_| link.state == State::Closed) else { return };
        link.state = State::Opening;
        link.attempt = link.attempt.wrapping_add(1);
        let id = LinkId { index: index as u32, attempt: link.attempt };
        let address = self.servers[server].address.clone();
        self.servers[server].report.attempts += 1;
        self.actions.push(Action::Connect { link: id, address });
    }

    /// Sends a request to a server. `write` appends its bytes, and can be called twice.
    #[inline]
    pub(super) fn send(&mut self, index: usize, expected: Expected, write: impl Fn(&mut OutputBuffer)) {
        let link = &mut self.links[index];
        let open = match link.state {
            State::Open(handle) if link.setup_missing == 0 => {
                self.core.clients.session_mut(handle).map(|session| (handle, session))
            }
            _ => None,
        };
        let handle = open.as_ref().map(|(handle, _)| *handle);
        let output = open.map_or(&mut link.waiting, |(_, session)| &mut session.output);
        let before = output.len();
        write(output);
        let bytes = output.len() - before;
        let request_bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        if self.keeps_requests {
            write(&mut link.kept);
        }
        if let Some(to) = &expected.to {
            let client = &mut self.clients[to.client.0 as usize];
            client.sent += 1;
            if expected.may_write() {
                client.last_write = client.last_write.max(to.number);
            }
        }
        link.expected.push_back(Expected { request_bytes, ..expected });
        if let Some(server) = link.server.map(|server| &mut self.servers[server]) {
            server.open_requests += 1;
            server.report.requests += 1;
            server.report.request_bytes += bytes as u64;
        }
        if let Some(handle) = handle {
            self.core.clients.mark_pending(handle);
        }
        if link.state == State::Closed {
            self.connect(index);
        }
    }

    /// Sends an encoded request of a client on a connection that suits it. It can have an earlier time limit than others there.
    pub(super) fn send_encoded(
        &mut self,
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
                    if self.discovery.is_some() {
                        questions = wait.streams.ask();
                    }
                    expected = wait.attempt(now.monotonic, expected, self.limit_ms);
                }
                self.take_own_link(client, server)
            }
            Task::FirstWatch => self.bind_transaction(client, server, is_asking),
            _ => self.choose_link(server, client),
        };
        for question in questions {
            self.send_question(now, index, Task::StreamEnd, &question, is_asking);
        }
        if is_asking {
            self.send_ignored(now, index, ASKING);
        }
        let link = &mut self.links[index];
        let deadlines = link.redirected_deadline.into_iter().chain(expected.deadline());
        link.redirected_deadline = deadlines.min();
        self.send(index, expected, |output| output.extend(rewritten.as_deref().unwrap_or(request)));
        if expected.task == Task::Waiting {
            self.free_own_link(index);
        }
    }

    /// Sends a request of the proxy whose reply does not matter.
    pub(super) fn send_ignored(&mut self, now: Now, index: usize, request: &[u8]) {
        self.send_question(now, index, Task::Ignored, request, false);
    }

    /// Sends a request of the proxy.
    pub(super) fn send_question(
        &mut self,
        now: Now,
        index: usize,
        task: Task,
        request: &[u8],
        is_asking: bool,
    ) {
        if is_asking {
            self.send_ignored(now, index, ASKING);
        }
        let expected = Expected { task, ..Expected::unanswered(now, self.limit_ms) };
        self.send(index, expected, |output| output.extend(request));
    }

    /// Sends a request on the connection of a subscriber or a tunnel, which takes all replies.
    pub(super) fn send_stream(&mut self, index: usize, write: impl FnOnce(&mut OutputBuffer)) {
        write(&mut self.links[index].waiting);
        self.send_waiting(index);
        self.connect(index);
    }

    /// A connection is open. The requests that prepare it come first.
    pub(super) fn open_link(&mut self, now: Now, id: LinkId, identity: Identity) -> Option<Handle> {
        let index = self.index_of(id)?;
        let mut session = self.core.new_session(now, identity);
        session.kind = ClientKind::Server;
        session.is_authenticated = true;
        let setup = self.setup_requests(index);
        let link = &mut self.links[index];
        // The server must answer these in the time of the requests behind them.
        let limits = link.expected.front().map(|first| (first.since, first.limit_ms));
        let (since, limit_ms) = limits.unwrap_or((now.monotonic, 0));
        for words in &setup {
            let mut bytes = Vec::new();
            encode_request(words, &mut bytes);
            session.output.extend(&bytes);
            link.expected.push_front(Expected { since, ..Expected::unanswered(now, limit_ms) });
        }
        if let Some(server) = link.server {
            let server = &mut self.servers[server];
            server.report.opened += 1;
            server.open_requests += setup.len() as u32;
        }
        let handle = self.core.clients.insert(session);
        (link.state, link.setup_missing) = (State::Open(handle), setup.len());
        self.send_waiting(index);
        Some(handle)
    }

    /// Sends the requests that have waited, if the connection is prepared.
    pub(super) fn send_waiting(&mut self, index: usize) {
        let link = &mut self.links[index];
        let State::Open(handle) = link.state else { return };
        if let Some(session) = self.core.clients.session_mut(handle).filter(|_| link.setup_missing == 0) {
            session.output.append(&mut link.waiting);
        }
        self.core.clients.mark_pending(handle);
    }

    /// The requests that prepare a connection.
    fn setup_requests(&self, index: usize) -> Vec<Vec<String>> {
        let Link { kind, server, purpose, .. } = self.links[index];
        let PoolConfig { server_password, dialect, .. } = &self.config;
        let server = server.map(|server| &self.servers[server]);
        let role = server.map_or(Role::Primary, |server| server.role);
        let request = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect();
        // The password of a pool is not for its Sentinels.
        let common = server_password.as_ref().filter(|_| role != Role::Sentinel);
        let password = server.and_then(|server| server.password.as_ref()).or(common);
        let auth = password.map(|password| request(&["AUTH", password]));
        let hello = kind.is_resp3.then(|| request(&["HELLO", "3"]));
        let uses_database = kind.database != 0 && (password.is_none() || dialect.links.selects_with_password);
        let select = uses_database.then(|| request(&["SELECT", &kind.database.to_string()]));
        // Without it, the replica of a cluster refuses reads.
        let reads_replica =
            purpose != Purpose::Discovery && matches!(role, Role::ListedReplica | Role::FoundReplica);
        let readonly = (reads_replica && self.is_cluster()).then(|| request(&["READONLY"]));
        [auth, hello, select, readonly].into_iter().flatten().collect()
    }

    pub(super) fn disconnect(&mut self, index: usize) {
        let link = &self.links[index];
        if let State::Open(handle) = link.state {
            self.core.clients.remove(handle);
        }
        self.actions.push(Action::Disconnect(LinkId { index: index as u32, attempt: link.attempt }));
    }

    /// Forgets the state of a closed connection. Returns the requests without a reply.
    pub(super) fn reset(&mut self, index: usize) -> VecDeque<Expected> {
        let Link { server, attempt, kind, purpose, owner, .. } = self.links[index];
        let client = owner.and_then(|owner| self.clients.get_mut(owner.0 as usize));
        if let Some((client, owner)) = client.zip(owner) {
            if let Some(transaction) = &mut client.transaction {
                transaction.lose_link(index);
            }
            // The client learns that it has lost its transaction, or messages.
            if client.raw.take().is_some() {
                self.core.close(owner, Close::AfterReply);
            }
            if client.tunnel.take().is_some() || purpose == Purpose::Private {
                self.core.close(owner, Close::Now);
            }
            self.lose_subscriptions(owner, index);
        }
        // Only shared connections have a fixed place.
        let kept_server = server.filter(|_| purpose == Purpose::Shared);
        let new = Link { server: kept_server, attempt, kind, ..Link::default() };
        let old = std::mem::replace(&mut self.links[index], new);
        if let Some(server) = server {
            let open = &mut self.servers[server].open_requests;
            *open = open.saturating_sub(old.expected.len() as u32);
        }
        old.expected
    }
}
