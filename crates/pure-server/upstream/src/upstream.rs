//! Passes each input to the parts of an [`Upstream`], in the right order.

mod reading;

pub(crate) use reading::Origin;

use crate::clients::{Client, Clients, Shape, Unconfirmed};
use crate::counters::Counters;
use crate::event::Event;
use crate::expected::{Expected, Task};
use crate::health::{HUNG_UP, TIMED_OUT};
use crate::layout::{Address, ServerAddress, View};
use crate::links::{Link, LinkId, LinkKind, Purpose};
use crate::pool::{LinkEnd, Pool, Role, Server, ServerReport};
use crate::replicas::ReplicaChecks;
use crate::replies::{Answer, error};
use crate::resending::Rule;
use crate::retries::Retries;
use crate::ring_replicas::{self, Inspections};
use crate::settings::Settings;
use crate::slow_requests::SlowRequests;
use crate::state::State;
use crate::versions::VersionRound;
use crate::views::{self, Views};
use crate::{health, link_choice, outages, permissions, questions, recalls, stops, tunnels};
use shoal_protocol::Command;
use shoal_server_core::{ClientCore, ClientKind, Handle, Identity};
use shoal_state_machine::{Monotonic, Now};

/// See the crate's comment. Servers and connections are named by their indexes. The *owner* is the proxy or
/// the node that uses this upstream, but `Link::owner` is the client that has a connection for itself.
/// A *source* is the server that the proxy asks which servers exist.
pub struct Upstream {
    state: State,
    retries: Retries,
    views: Views,
    replica_checks: ReplicaChecks,
    inspections: Inspections,
    versions: VersionRound,
    slow_requests: SlowRequests,
    /// See [`Upstream::set_greeting`].
    greeting: Vec<(Vec<u8>, Task)>,
    /// The version of the users at the last [`Upstream::end_forbidden_waits`].
    users_version: u64,
    /// See [`Upstream::set_read_max_bytes`].
    read_max_bytes: usize,
}

/// Settings, timers and reports.
impl Upstream {
    pub fn new(now: Now, settings: Settings, seed: u64) -> Self {
        let mut state = State::new(now.monotonic, settings, seed);
        questions::preconnect(&mut state);
        Self {
            replica_checks: ReplicaChecks::new(&state, now.monotonic),
            state,
            retries: Retries::default(),
            views: Views::default(),
            inspections: Inspections::default(),
            versions: VersionRound::default(),
            slow_requests: SlowRequests::default(),
            greeting: Vec::new(),
            users_version: 0,
            read_max_bytes: usize::MAX,
        }
    }

    /// Replaces the servers. Requests that were sent get their replies.
    /// Transactions end, because their keys may move.
    pub fn reconfigure(&mut self, core: &mut ClientCore, now: Now, settings: Settings) {
        let state = &mut self.state;
        self.retries.end_all(state, core);
        let channels = state.pool_mut().channel_address();
        state.reconfigure(now.monotonic, settings);
        self.views = Views::default();
        self.replica_checks = ReplicaChecks::new(state, now.monotonic);
        self.inspections.follow_up(now.monotonic);
        self.versions = VersionRound::default();
        questions::preconnect(state);
        let has_new_channels = channels != state.pool_mut().channel_address();
        link_choice::close_bound(state, core, has_new_channels);
        state.links().indexes().for_each(|index| state.end_if_done(core, index));
    }

    /// Requests that need `slow_ms` appear in the log.
    /// An owner that limits its memory itself needs no limit for unread replies.
    pub fn set_limits(&mut self, slow_ms: Option<u64>, limits_unread: bool) {
        self.slow_requests.set_limit(slow_ms);
        self.state.set_limits_unread(limits_unread);
    }

    /// Begins each new connection with these encoded requests. Those with [`Task::Ignored`] may fail. An
    /// error for one with [`Task::Usual`] ends the connection, if the dialect has `needs_setup`.
    pub fn set_greeting(&mut self, requests: Vec<(Vec<u8>, Task)>) {
        self.greeting = requests;
    }

    /// The next time for [`crate::RelayContext::work`] and [`Upstream::send_due`].
    pub(crate) fn wake_at(&self) -> Option<Monotonic> {
        Monotonic::earliest([
            self.state.links().iter().filter_map(Link::deadline).min(),
            self.pool().wake_at(),
            self.retries.wake_at(&self.state),
            self.replica_checks.wake_at(),
            self.inspections.wake_at(),
            self.versions.deadline(),
        ])
    }

    /// Ends requests that are over their time limit, and the connections with them: a late reply could reach
    /// another request. Then tries failed servers again.
    pub(crate) fn check_servers(&mut self, core: &mut ClientCore, now: Now) {
        for index in self.state.links().indexes() {
            if self.state.link_mut(index).check_deadline(now.monotonic) {
                if let Some(server) = self.state.link(index).server() {
                    self.state.server_mut(server).record_end(LinkEnd::TimedOut);
                }
                self.fail_open_link(core, now, index, TIMED_OUT);
            }
        }
        health::try_failed_servers(&mut self.state, core, now);
    }

    /// Sends the questions to servers and the held requests whose time has come.
    pub fn send_due(&mut self, core: &mut ClientCore, now: Now) {
        self.replica_checks.work(&mut self.state, core, now);
        self.inspections.work(&mut self.state, core, now);
        self.versions.work(&mut self.state, core, now);
        self.retries.work(&mut self.state, core, now);
    }

    /// Checks the commands that wait for data again, if a user has changed.
    #[inline]
    pub fn end_forbidden_waits(&mut self, core: &mut ClientCore, now: Now) {
        if std::mem::replace(&mut self.users_version, core.users.version()) != core.users.version() {
            permissions::end_forbidden_waits(&mut self.state, &mut self.retries, core, now);
        }
    }

    pub fn counters(&self) -> &Counters {
        self.state.counters()
    }

    /// Returns [`Counters::refused`], and sets it to 0.
    pub fn take_refused(&mut self) -> u64 {
        self.state.counters_mut().take_refused()
    }

    /// The counters of the servers with keys, and their present numbers.
    pub fn server_reports(&self) -> Vec<ServerReport> {
        let report = |server: usize| {
            let mut report = self.pool().report(server);
            let links = self.state.links().iter().filter(|link| link.server() == Some(server));
            links.for_each(|link| link.count(&mut report));
            report
        };
        self.pool().servers_that(|server| server.role() != Role::Sentinel).into_iter().map(report).collect()
    }

    pub fn reset_counters(&mut self) {
        *self.state.counters_mut() = Counters::new(&self.state.settings().monitors);
        self.state.pool_mut().reset_counters();
    }

    #[inline]
    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    #[inline]
    pub(crate) fn state_mut(&mut self) -> &mut State {
        &mut self.state
    }

    /// The parts with which a relay sends requests.
    #[inline]
    pub(crate) fn lend(&mut self) -> (&mut State, &mut Retries) {
        (&mut self.state, &mut self.retries)
    }
}

/// Servers.
impl Upstream {
    #[inline]
    pub fn pool(&self) -> &Pool {
        self.state.pool()
    }

    pub fn primary_of(&mut self, key: &[u8]) -> Option<usize> {
        self.state.pool_mut().primary_of(key)
    }

    /// The server for requests to this home.
    ///
    /// # Errors
    /// The reply if there is none that works.
    pub fn reach(&mut self, home: usize, is_read: bool) -> Result<usize, Vec<u8>> {
        self.state.reach(home, is_read)
    }

    /// Uses these servers from now on. Returns true if [`Upstream::end_replaced_links`] has work.
    pub(crate) fn apply_view(&mut self, core: &mut ClientCore, now: Now, view: View) -> bool {
        if !self.state.settings().has_views {
            return false;
        }
        self.retries.hurry(now.monotonic);
        self.views.apply(&mut self.state, core, now, view)
    }

    /// Ends the connections to former primaries on which a client still waits.
    /// Returns true if a later call has more work.
    pub(crate) fn end_replaced_links(&mut self, core: &mut ClientCore, now: Now) -> bool {
        for index in self.state.links().indexes() {
            if views::has_outstayed(&mut self.state, now.monotonic, index) {
                self.fail_open_link(core, now, index, views::REPLACED);
            }
            recalls::send(&mut self.state, core, now, index);
        }
        self.state.links().iter().any(|link| link.replaced_at().is_some())
    }

    /// Takes the blocked writes back before a shutdown. The owner repeats this while it returns true.
    pub fn recall_waits(&mut self, core: &mut ClientCore, now: Now) -> bool {
        Rule::RecallAtEnd.applies() && recalls::send_all(&mut self.state, core, now)
    }

    /// Accepts blocking writes again, because the shutdown is cancelled.
    pub fn allow_waits(&mut self, core: &mut ClientCore) {
        self.state.cancel_stop(core);
    }

    /// Returns true once after keys may have got other servers. The relay then adapts its subscriptions.
    pub(crate) fn take_change(&mut self, now: Now) -> bool {
        let has_changed = self.state.pool_mut().take_change();
        if has_changed {
            self.replica_checks.follow_pool(&self.state, now.monotonic);
        }
        has_changed
    }

    /// Prepares a connection for questions about the present servers. [`crate::RelayContext::link_input`]
    /// passes the replies on.
    pub fn choose_source(&mut self, source: &ServerAddress, role: Role) {
        self.views.choose_source(&mut self.state, source, role);
    }

    /// Whether the connection of [`Upstream::choose_source`] still exists.
    pub fn has_source(&self) -> bool {
        self.views.has_source(&self.state)
    }

    pub fn source_address(&self) -> Option<&Address> {
        self.views.source_address(&self.state)
    }

    pub fn ask_source(&mut self, core: &mut ClientCore, now: Now, request: &[u8], limit_ms: u32) {
        self.views.ask_source(&mut self.state, core, Expected::unanswered(now, limit_ms), request);
    }

    /// Closes the connection to a source that has no view.
    pub fn drop_source(&mut self, core: &mut ClientCore, now: Now) {
        self.views.drop_source(&mut self.state, core, now.monotonic);
    }

    /// Asks the servers for their versions, unless these are recent. Returns whether answers are missing.
    pub fn renew_versions(&mut self, core: &mut ClientCore, now: Now) -> bool {
        self.versions.renew(&mut self.state, core, now);
        self.awaits_versions()
    }

    pub(crate) fn awaits_versions(&self) -> bool {
        self.versions.deadline().is_some()
    }

    /// The lowest version that a server has reported.
    pub fn lowest_version(&self) -> Option<[u8; 3]> {
        self.pool().servers().filter_map(Server::version).min()
    }
}

/// Clients.
impl Upstream {
    #[inline]
    pub fn clients(&self) -> &Clients {
        self.state.clients()
    }

    /// A client that is admitted.
    pub fn client_mut(&mut self, client: Handle) -> &mut Client {
        self.state.client_mut(client)
    }

    /// Forgets a client after its end or RESET. The servers then forget its transaction, and end its waiting.
    pub(crate) fn forget(&mut self, core: &mut ClientCore, client: Handle) {
        link_choice::close_all_of(&mut self.state, core, client);
        self.retries.forget(client);
        *self.client_mut(client) = Client::default();
    }

    /// Whether a request of a client is on its way to a server, or waits for its next attempt.
    pub fn has_requests_out(&self, client: Handle) -> bool {
        self.retries.has_requests_out(&self.state, client) || self.clients().has_kept(client)
    }

    /// Whether a request for this home could take effect before an open one of its client, although one of
    /// them writes. A request without a home goes to several servers.
    /// [`crate::RelayContext::needs_all_replies`] must have let it pass.
    #[inline]
    pub fn could_overtake(&mut self, client: Handle, home: Option<usize>, may_write: bool) -> bool {
        self.state.could_overtake(client, home, may_write)
    }

    /// The server that takes the writes of a home.
    #[inline]
    pub fn primary_at(&mut self, home: usize) -> Option<usize> {
        self.state.pool_mut().server_at(home, false)
    }

    /// Gives a request its position in the order. The owner answers it, or gives it to
    /// [`crate::RelayContext::send_kept`]. All later requests of the client [could
    /// overtake](Upstream::could_overtake) it.
    #[inline]
    pub fn keep(
        &mut self,
        core: &ClientCore,
        now: Now,
        client: Handle,
        command: &'static Command,
        home: usize,
    ) -> Expected {
        let expected = self.expect(core, now, client, Some(command), Shape::Whole);
        let server = self.primary_at(home);
        self.client_mut(client).record_kept(server, &expected);
        expected
    }

    /// Records that the owner has written to these servers for a client.
    pub fn record_writes(&mut self, now: Now, client: Handle, servers: impl IntoIterator<Item = usize>) {
        servers
            .into_iter()
            .for_each(|server| self.client_mut(client).written().record(now.monotonic, server));
    }

    /// The servers that WAIT must ask for a client.
    pub fn unconfirmed(&mut self, client: Handle) -> Unconfirmed {
        let primaries = self.pool().primaries();
        self.client_mut(client).written().unconfirmed(primaries)
    }

    /// Records that a client knows that replicas have its writes, or that these are in doubt.
    pub fn record_wait(&mut self, client: Handle, is_in_doubt: bool) {
        self.client_mut(client).written().record_report(is_in_doubt);
    }

    /// Whether the owner can run a request for this home itself. It would overtake no open request, and no
    /// server has to track its keys. [`crate::RelayContext::needs_all_replies`] must have let it pass.
    #[inline]
    pub fn may_bypass(&mut self, client: Handle, home: usize) -> bool {
        if self.clients().is_tracking(client) {
            return false;
        }
        !self.clients().owes_replies(client)
            || (self.state.pool_mut().server_at(home, false))
                .is_some_and(|server| !self.state.client(client).has_used(server))
    }

    /// Gives the reply to a request its position in the order.
    /// The result, or each of its parts, must be sent, delayed or answered.
    pub fn expect(
        &mut self,
        core: &ClientCore,
        now: Now,
        client: Handle,
        command: Option<&'static Command>,
        shape: Shape,
    ) -> Expected {
        self.state.expect(core, now, client, command, shape)
    }

    /// Gives a client the answer to a request or to a part of it.
    pub fn answer(&mut self, core: &mut ClientCore, expected: &Expected, answer: Answer<'_>) {
        self.state.answer(core, expected, answer);
    }

    /// Ends a request because of an outage. A client that takes such errors gets this encoded one.
    pub fn fail(&mut self, core: &mut ClientCore, expected: &Expected, error: &[u8]) {
        outages::fail(&mut self.state, core, expected, Answer::Reply(error));
    }

    /// Gives a client the reply to a request that the owner has run, after all earlier replies.
    pub fn enqueue(&mut self, core: &mut ClientCore, client: Handle, reply: &[u8]) {
        self.state.enqueue(core, client, reply);
    }

    /// Follows SELECT or HELLO. The client uses other shared connections from now on, and its own connections
    /// change.
    pub fn follow_session(&mut self, core: &mut ClientCore, now: Now, client: Handle) {
        link_choice::follow_session(&mut self.state, core, now, client);
    }

    /// A client sends no more input. Returns true if its last reply will end the connection.
    pub fn input_ended(&mut self, client: Handle) -> bool {
        let still_reads = self.clients().can_get_replies(client);
        if still_reads {
            self.client_mut(client).end_with_last_reply();
        }
        still_reads
    }

    /// Disconnects a client, and writes the reason to the log.
    pub fn expel(&mut self, core: &mut ClientCore, client: Handle, reason: &str) {
        self.state.expel(core, client, reason);
    }
}

/// Connections.
impl Upstream {
    /// A connection to a server that only this client uses.
    pub fn take_own_link(&mut self, core: &ClientCore, client: Handle, server: usize) -> usize {
        link_choice::take(&mut self.state, core, client, server, Purpose::Own)
    }

    /// Lets other clients use a connection after its last reply.
    pub fn free_own_link(&mut self, core: &mut ClientCore, index: usize) {
        link_choice::free(&mut self.state, core, index);
    }

    /// Begins a connection on which the owner itself talks to any server, also to one outside the pool.
    ///
    /// It begins with the usual greeting. Afterwards, each reply or message becomes an [`Event::Aside`], up
    /// to [`Event::AsideEnded`]. The owner sets its own time limits, and a failure does not count against a
    /// server.
    pub fn open_aside(&mut self, address: Address) -> LinkId {
        let index = self.state.links_mut().take(None, LinkKind::default(), Purpose::Aside, None);
        let link = self.state.link_mut(index).begin_attempt(index);
        self.state.emit(Event::Connect { link, address });
        link
    }

    /// Sends encoded requests, as soon as the connection is prepared.
    pub fn send_aside(&mut self, core: &mut ClientCore, link: LinkId, requests: &[u8]) {
        if let Some(index) = self.index_of(link) {
            self.state.send_stream(core, index, |output| output.extend(requests));
        }
    }

    pub fn close_aside(&mut self, core: &mut ClientCore, link: LinkId) {
        if let Some(index) = self.index_of(link) {
            self.state.drop_link(core, index);
        }
    }

    /// The index of a connection, or `None` if it was given up.
    #[inline]
    pub fn index_of(&self, link: LinkId) -> Option<usize> {
        self.state.links().index_of(link)
    }

    /// Whether a client would notice the end of a connection.
    pub fn is_busy(&self, link: LinkId) -> bool {
        self.index_of(link).is_some_and(|index| self.state.link(index).is_busy())
    }

    /// Whether the owner should read from a connection. The client of a tunnel can have enough to read.
    pub fn wants_input(&self, core: &ClientCore, link: LinkId) -> bool {
        tunnels::wants_input(&self.state, core, link)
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
        let own = questions::setup_requests(&self.state, index).map(|request| (request, Task::Usual));
        let setup: Vec<_> = self
            .greeting
            .iter()
            .cloned()
            .chain(own)
            .chain(stops::setup_request(&self.state, index))
            .chain(ring_replicas::setup_request(&self.state, index))
            .collect();
        if let Some(server) = self.state.link(index).server() {
            self.state.server_mut(server).record_opening(setup.len());
        }
        Some(self.state.link_mut(index).open(core, now, session, &setup))
    }

    /// The other side has closed a connection.
    pub fn link_ended(&mut self, core: &mut ClientCore, now: Now, handle: Handle) {
        let Some(index) = self.state.links().iter().position(|link| link.handle() == Some(handle)) else {
            return;
        };
        if let Some(server) = self.state.link(index).server() {
            self.state.server_mut(server).record_end(LinkEnd::ClosedByServer);
            self.replica_checks.hurry(now.monotonic);
            ring_replicas::record_hang_up(&mut self.state, index, server);
        }
        if !self.state.link(index).requests().is_empty() {
            return self.fail_link(core, now, index, HUNG_UP);
        }
        // A healthy server can close connections that it finds idle. A new one shows whether it still works.
        let is_shared = self.state.link(index).purpose() == Purpose::Shared;
        self.state.reset(core, index);
        if self.pool().avoids_failed_servers() && is_shared {
            self.state.connect(index);
        }
    }

    /// An attempt to connect has failed.
    pub fn link_failed(&mut self, core: &mut ClientCore, now: Now, link: LinkId, reason: &str) {
        if let Some(index) = self.index_of(link) {
            self.fail_link(core, now, index, reason);
        }
    }

    fn fail_open_link(&mut self, core: &mut ClientCore, now: Now, index: usize, reason: &str) {
        self.state.disconnect(core, index);
        self.fail_link(core, now, index, reason);
    }

    /// Records a failure of a closed connection. Its requests get an error, or go to another server.
    fn fail_link(&mut self, core: &mut ClientCore, now: Now, index: usize, reason: &str) {
        let server = self.state.link(index).server();
        let purpose = self.state.link(index).purpose();
        if let Some(server) = server {
            health::record_failure(&mut self.state, now, server, reason);
        }
        let error = error(&health::error_text(&self.state, server, reason));
        self.retries.rescue(&mut self.state, core, now, index, &error);
        if purpose == Purpose::Discovery {
            self.views.lose_source(&mut self.state, now.monotonic);
        }
    }
}
