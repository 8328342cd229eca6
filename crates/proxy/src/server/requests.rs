//! The way of a client's request: checks, the choice of servers, and splitting.

use super::links::{Expected, Recipient, Task};
use super::pool::Pool;
use super::replicas::needs_primary;
use super::retries::Held;
use super::rights::option_with_other_keys;
use super::wait::Wait;
use super::{PauseCause, ProxyServer};
use crate::commands::{Found, Route, Rules};
use crate::config::Access;
use shoal_protocol::command::Flags;
use shoal_protocol::{Command, CommandId, ErrorReply, OutputBuffer, Reply, Request, errors, keys};
use shoal_server_core::{Handle, RequestStatus};
use shoal_state_machine::Now;
use shoal_upstream::replies::{Answer, CURSORS_PER_SERVER, Errors, Join, JoinKind, error};
use std::collections::BTreeMap;

/// The text of twemproxy.
const NO_AUTH: ErrorReply = ErrorReply::new("NOAUTH Authentication required");
const NO_MEMORY: ErrorReply = ErrorReply::new("OOM the proxy has reached its memory limit");
const OTHER_KEYS: ErrorReply =
    ErrorReply::new("ERR the keys of the patterns of 'sort' can belong to different servers");
/// The error if all servers are ejected.
pub(super) const NO_SERVER: &str = "Connection refused";

/// A request that the pool accepts.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub now: Now,
    pub client: Handle,
    /// `None` for commands that only the configuration file has.
    pub command: Option<&'static Command>,
    pub access: Access,
    pub route: Route,
    pub request: Request<'a>,
}

impl Call<'_> {
    pub fn id(&self) -> Option<CommandId> {
        self.command.map(|command| command.id)
    }

    /// The name of the command for errors.
    pub fn name(&self) -> String {
        String::from_utf8_lossy(self.request.argument(0)).to_lowercase()
    }
}

/// The words of a split request that belong together.
struct Part {
    home: usize,
    /// The places of the keys among all keys of the request.
    places: Vec<u32>,
    is_denied: bool,
}

impl ProxyServer {
    pub(super) fn run_request(&mut self, now: Now, client: Handle, request: Request<'_>) -> RequestStatus {
        let index = client.0 as usize;
        if self.clients.len() <= index {
            self.clients.resize_with(index + 1, Default::default);
        }
        if self.is_busy(client, 1) {
            return self.pause(client, PauseCause::Client);
        }
        if let Some(status) = self.await_confirmation(client) {
            return status;
        }
        if self.clients[index].raw.is_some() {
            return self.run_raw(now, client, request);
        }
        if let Some(link) = self.clients[index].tunnel {
            return match self.check_user_in_tunnel(now, client, &request) {
                Ok(()) => self.pass_through_tunnel(client, link, &request),
                Err(refusal) => self.refuse(client, &refusal),
            };
        }
        let Found { command, access, route } = match self.find(client, &request) {
            Ok(found) => found,
            Err(refusal) => return self.refuse_request(now, client, &request, &refusal),
        };
        let call = Call { now, client, command, access, route, request };
        if let Err(refusal) = self.check_rights(&call) {
            return self.refuse_request(now, client, &request, &refusal);
        }
        if route != Route::Here && self.memory.refuses(now.monotonic) {
            return self.refuse_request(now, client, &request, &NO_MEMORY);
        }
        self.run_by_state(call).unwrap_or_else(|| self.run_by_route(call))
    }

    /// Runs a request that depends on earlier ones of the client: in a transaction, or with subscriptions. `None` if it does not.
    #[inline]
    fn run_by_state(&mut self, call: Call<'_>) -> Option<RequestStatus> {
        let Call { client, route, .. } = call;
        let state = &self.clients[client.0 as usize];
        if state.subscriber.is_some()
            && let Some(status) = self.check_subscriber(call)
        {
            return Some(status);
        }
        let version = self.pool.version();
        let state = &mut self.clients[client.0 as usize];
        if state.version != version {
            state.waits_for_replies |= !state.replies.is_empty();
            state.version = version;
        }
        if state.transaction.is_none() && !state.waits_for_replies && !route.needs_own_link() {
            return None;
        }
        if let Some(status) = self.must_wait_for_replies(client, route) {
            return Some(status);
        }
        let transaction = self.clients[client.0 as usize].transaction.as_ref();
        let is_affected = route == Route::Own || transaction.is_some_and(|own| own.is_collecting());
        if !is_affected || matches!(call.id(), Some(CommandId::Quit | CommandId::Reset)) {
            return None;
        }
        Some(if self.config.dialect.has_raw_transactions {
            self.begin_raw(call)
        } else {
            self.run_in_transaction(call)
        })
    }

    fn run_by_route(&mut self, call: Call<'_>) -> RequestStatus {
        let Call { client, route, request, .. } = call;
        let home = match route {
            Route::Here => return self.run_here(call),
            Route::Subscription if self.discovery.is_some() => return self.run_subscription(call),
            Route::Any | Route::Tunnel | Route::Tracking => Ok(None),
            Route::Key(place) => Ok(Some(self.pool.home_of(request.argument(place), &mut self.rng))),
            Route::Subscription | Route::Channels => Ok(Some(self.pool.home_of(b"", &mut self.rng))),
            Route::Keys | Route::Waiting | Route::Own => self.home_of_keys(call),
            Route::Split(kind) => return self.split(call, kind),
            Route::All(kind) => return self.send_to_all(call, kind),
            Route::Scan => return self.scan(call),
        };
        let home = match home {
            Ok(home) => home.unwrap_or_else(|| self.pool.any_home(&mut self.rng)),
            Err(refusal) => return self.refuse(client, &refusal),
        };
        let Some(home) = home else { return self.answer_here(client, &error(NO_SERVER)) };
        if route == Route::Waiting {
            let state = &mut self.clients[client.0 as usize];
            (state.waits_for_replies, state.wait) =
                (true, Some(Wait::new(call.now.monotonic, call.id(), &request)));
            self.send_to_primary(&call, home, encoded(&request), (Task::Waiting, 0));
            return RequestStatus::Done;
        }
        let server = match self.reach(home, self.suits_replica(&call)) {
            Ok(server) => server,
            Err(error) => return self.delay(call, home, error),
        };
        if route == Route::Subscription {
            return self.run_subscription(call);
        }
        if route == Route::Tracking {
            return self.run_tracking(call, server);
        }
        if route == Route::Tunnel {
            return self.open_tunnel(call, server);
        }
        let link = self.choose_link(server, client);
        if self.is_full_for(client, link, 1) {
            return self.pause(client, PauseCause::Link(link));
        }
        self.forward(call, link);
        if call.id() == Some(CommandId::EvalRo) && self.servers[server].is_replica() {
            self.share_script(&call, home);
        }
        RequestStatus::Done
    }

    /// Sends a whole request on this connection.
    #[inline]
    pub(super) fn forward(&mut self, call: Call<'_>, link: usize) {
        self.forward_as(call, link, Task::Usual);
    }

    #[inline]
    pub(super) fn forward_as(&mut self, call: Call<'_>, link: usize, task: Task) {
        let number = self.clients[call.client.0 as usize].replies.expect();
        self.send(link, Expected { task, ..self.expected(&call, number, 0) }, |output| {
            call.request.write_to(output);
        });
    }

    /// Sends these bytes for a request to the primary of a home, now or as soon as there is one.
    pub(super) fn send_to_primary(
        &mut self,
        call: &Call<'_>,
        home: usize,
        request: Vec<u8>,
        (task, skipped): (Task, u32),
    ) {
        let number = self.clients[call.client.0 as usize].replies.expect();
        let expected = Expected { task, skipped, ..self.expected(call, number, 0) };
        match self.reach(home, false) {
            Ok(server) => self.send_encoded(call.now, server, expected, &request, false),
            Err(error) => self.delay_part(call, expected, (home, request), error),
        }
    }

    /// Whether a replica may answer a request.
    #[inline]
    fn suits_replica(&self, call: &Call<'_>) -> bool {
        call.access == Access::Read
            && !matches!(call.route, Route::All(_))
            && !call.command.is_some_and(needs_primary)
            && self.clients[call.client.0 as usize].may_read_replica()
    }

    /// The way of a request.
    #[inline]
    fn find(&self, client: Handle, request: &Request<'_>) -> Result<Found, ErrorReply> {
        match &self.rules {
            Rules::Listed(rules) => {
                let found = rules.find(request)?;
                let is_auth = found.command.is_some_and(|command| command.id == CommandId::Auth);
                if is_auth || self.core.is_authenticated(client) { Ok(found) } else { Err(NO_AUTH) }
            }
            Rules::Full(rules) => {
                let command = self.core.names.find(request).map_err(|(_, error)| error)?;
                if !self.core.is_authenticated(client) && !command.flags.contains(Flags::NO_AUTH) {
                    return Err(errors::NO_AUTH);
                }
                let is_read = command.flags.contains(Flags::READONLY);
                let access = if is_read { Access::Read } else { Access::Write };
                Ok(Found {
                    command: Some(command),
                    access,
                    route: rules.find(command, request, self.pool.has_one_home())?,
                })
            }
        }
    }

    /// The server for requests to this home.
    ///
    /// # Errors
    /// The reply if there is none that works.
    #[inline]
    pub(super) fn reach(&mut self, home: usize, is_read: bool) -> Result<usize, Vec<u8>> {
        if matches!(self.pool, Pool::Ring(_)) {
            return Ok(home);
        }
        let server = self.pool.server_at(home, is_read, &self.servers, &mut self.rng);
        let dialect = &self.config.dialect.links;
        let text = match server {
            Some(server) if !self.servers[server].health.is_away() => return Ok(server),
            Some(server) => {
                let name = &self.servers[server].report.name;
                let named = || format!("{name}: the proxy cannot connect to this server");
                dialect.away_text.map_or_else(named, str::to_owned)
            }
            None => dialect.no_server_text.to_owned(),
        };
        Err(error(&text))
    }

    /// The home of all keys of a request. `None` if it has no keys, and `Some(None)` without a server.
    #[inline]
    pub(super) fn home_of_keys(&mut self, call: Call<'_>) -> Result<Option<Option<usize>>, ErrorReply> {
        let Call { request, .. } = call;
        let Some(command) = call.command.filter(|_| matches!(self.rules, Rules::Full(_))) else {
            // The old programs look only at the first key.
            return Ok(Some(self.pool.home_of(request.argument(1), &mut self.rng)));
        };
        if (command.first_key, command.last_key) == (1, 1) && !command.flags.contains(Flags::MOVABLEKEYS) {
            return Ok(Some(self.pool.home_of(request.argument(1), &mut self.rng)));
        }
        if !self.pool.has_one_home() && option_with_other_keys(command, &request).is_some() {
            return Err(OTHER_KEYS);
        }
        let mut found: Option<Option<usize>> = None;
        let mut is_split = false;
        keys::for_each(command, &request, |key| {
            let home = self.pool.home_of(key, &mut self.rng);
            is_split |= *found.get_or_insert(home) != home;
        });
        if is_split {
            let text = format!(
                "ERR the keys of '{}' belong to different servers. Keys with the same {{tag}} are always together",
                command.name
            );
            return Err(text.into());
        }
        Ok(found)
    }

    /// Ends a request with a reply of the proxy.
    pub(super) fn answer_here(&mut self, client: Handle, reply: &[u8]) -> RequestStatus {
        self.reply(client, reply);
        RequestStatus::Done
    }

    pub(super) fn refuse(&mut self, client: Handle, refusal: &ErrorReply) -> RequestStatus {
        // The text can repeat words of the client, which may have line ends.
        let mut output = OutputBuffer::new();
        Reply::new(&mut output, false).error(refusal);
        self.answer_here(client, &output.to_vec())
    }

    /// Lets a whole request wait for its server, or answers it with the error.
    fn delay(&mut self, call: Call<'_>, home: usize, error: Vec<u8>) -> RequestStatus {
        let number = self.clients[call.client.0 as usize].replies.expect();
        self.delay_part(&call, self.expected(&call, number, 0), (home, encoded(&call.request)), error);
        RequestStatus::Done
    }

    fn delay_part(
        &mut self,
        call: &Call<'_>,
        expected: Expected,
        (home, request): (usize, Vec<u8>),
        error: Vec<u8>,
    ) {
        let held = Held { expected, home, is_read: self.suits_replica(call), request, error: error.clone() };
        // The others depend on the connection that they would get now.
        let can_wait = !matches!(call.route, Route::Subscription | Route::Tunnel | Route::Tracking);
        if (!can_wait || !self.send_elsewhere(call.now, held))
            && let Some(to) = &expected.to
        {
            self.report.refused += 1;
            self.answer(to, Answer::Error(&error));
        }
    }

    /// Sends a whole request to one server of each home.
    fn send_to_all(&mut self, call: Call<'_>, kind: JoinKind) -> RequestStatus {
        let Call { client, request, .. } = call;
        let homes = self.pool.all_homes(&self.servers);
        if homes.is_empty() {
            return self.answer_here(client, &error(NO_SERVER));
        }
        let links = match self.links_to(call, homes.iter().copied()) {
            Ok(links) => links,
            Err(status) => return status,
        };
        let replies = &mut self.clients[client.0 as usize].replies;
        let number = replies.expect_parts(Join::of_whole(kind, links.len()));
        for (part, (home, link)) in homes.into_iter().zip(links).enumerate() {
            let expected = self.expected(&call, number, part as u32);
            match link {
                Ok(link) => self.send(link, expected, |output| request.write_to(output)),
                Err(error) => self.delay_part(&call, expected, (home, encoded(&request)), error),
            }
        }
        RequestStatus::Done
    }

    /// The connections to the servers of these homes, or the errors for those without a working server. The error is the status of a
    /// client that must wait.
    fn links_to(
        &mut self,
        call: Call<'_>,
        homes: impl Iterator<Item = usize>,
    ) -> Result<Vec<Result<usize, Vec<u8>>>, RequestStatus> {
        let is_read = self.suits_replica(&call);
        let mut links = Vec::new();
        for home in homes {
            let server = self.reach(home, is_read);
            links.push(server.map(|server| self.choose_link(server, call.client)));
        }
        let full = links.iter().flatten().copied().find(|&link| self.is_full_for(call.client, link, 1));
        match full {
            Some(full) => Err(self.pause(call.client, PauseCause::Link(full))),
            None => Ok(links),
        }
    }

    /// Sends SCAN to the server that the cursor names, with the cursor of this server.
    fn scan(&mut self, call: Call<'_>) -> RequestStatus {
        let Call { client, request, .. } = call;
        let homes = self.pool.all_homes(&self.servers);
        let cursor = str::from_utf8(request.argument(1)).ok().and_then(|cursor| cursor.parse::<u64>().ok());
        let place =
            cursor.map(|cursor| (cursor / CURSORS_PER_SERVER, (cursor % CURSORS_PER_SERVER) as usize));
        let Some((cursor, place)) = place.filter(|&(_, place)| place < homes.len()) else {
            return self.answer_here(client, b"-ERR invalid cursor\r\n");
        };
        let link = match self.links_to(call, std::iter::once(homes[place])) {
            Ok(mut links) => links.pop(),
            Err(status) => return status,
        };
        let write = |output: &mut OutputBuffer| {
            let mut words = Reply::new(output, false);
            words.array(request.len());
            words.bulk(b"SCAN");
            words.bulk(cursor.to_string().as_bytes());
            (2..request.len()).for_each(|index| request.write_word_to(index, output));
        };
        let kind = JoinKind::Page { server: place as u32, servers: homes.len() as u32 };
        let number = self.clients[client.0 as usize].replies.expect_parts(Join::of_whole(kind, 1));
        let expected = self.expected(&call, number, 0);
        match link {
            Some(Ok(link)) => self.send(link, expected, write),
            other => {
                let mut bytes = OutputBuffer::new();
                write(&mut bytes);
                let error = other.and_then(Result::err).unwrap_or_default();
                self.delay_part(&call, expected, (homes[place], bytes.to_vec()), error);
            }
        }
        RequestStatus::Done
    }

    /// The reply that a server will send to a request, or to a part of it.
    #[inline]
    pub(super) fn expected(&self, call: &Call<'_>, number: u64, part: u32) -> Expected {
        let client_id = self.core.clients.session(call.client).map_or(0, |session| session.id);
        Expected {
            to: Some(Recipient { client: call.client, client_id, number, part }),
            command: call.command,
            ..Expected::unanswered(call.now, self.limit_ms)
        }
    }

    /// Answers a request without a server.
    pub(super) fn reply(&mut self, client: Handle, reply: &[u8]) {
        if reply.starts_with(b"-") {
            self.report.refused += 1;
        }
        if let Some(session) = self.core.clients.session_mut(client) {
            let replies = &mut self.clients[client.0 as usize].replies;
            let unread_bytes = session.output.len() + replies.bytes();
            replies.reply(reply, &mut session.output);
            self.limit_unread(client, unread_bytes);
            self.core.clients.mark_pending(client);
        }
    }

    /// The parts of a request, or `None` if no server can have one of the keys.
    fn parts(&mut self, call: &Call<'_>, kind: JoinKind, step: usize) -> Option<Vec<Part>> {
        let mut parts: Vec<Part> = Vec::new();
        // A cluster has up to 16384 homes, so a search through the parts would take long.
        let mut known = self.is_cluster().then(BTreeMap::new);
        for (place, at) in (1..call.request.len()).step_by(step).enumerate() {
            let key = call.request.argument(at);
            let home = self.pool.home_of(key, &mut self.rng)?;
            let is_denied = !self.permits(call, Some(key));
            let found = match &known {
                // Each key of MSETNX stands alone, as in predixy.
                _ if kind == JoinKind::Lowest => None,
                Some(known) => known.get(&(home, is_denied)).copied(),
                None => parts.iter().position(|part| part.home == home && part.is_denied == is_denied),
            };
            match found {
                Some(part) => parts[part].places.push(place as u32),
                None => {
                    if let Some(known) = &mut known {
                        known.insert((home, is_denied), parts.len());
                    }
                    parts.push(Part { home, places: vec![place as u32], is_denied });
                }
            }
        }
        Some(parts)
    }

    /// Sends each key of a request to its server. Keys with the same home travel together.
    fn split(&mut self, call: Call<'_>, kind: JoinKind) -> RequestStatus {
        let Call { client, request, .. } = call;
        let step = if matches!(kind, JoinKind::Status | JoinKind::Lowest) { 2 } else { 1 };
        if step == 2 && request.len().is_multiple_of(2) {
            return self.refuse(client, &errors::wrong_arity(&call.name()));
        }
        let errors = self.config.dialect.split_errors;
        let is_one = errors != Errors::OneText && self.pool.has_one_home() && self.permits_all_keys(&call);
        let parts = if is_one {
            Some(vec![Part { home: 0, places: Vec::new(), is_denied: false }])
        } else {
            self.parts(&call, kind, step)
        };
        let Some(parts) = parts else { return self.answer_here(client, &error(NO_SERVER)) };
        let links = match self.links_to(call, parts.iter().map(|part| part.home)) {
            Ok(links) => links,
            Err(status) => return status,
        };
        let replies = &mut self.clients[client.0 as usize].replies;
        if is_one || parts.len() == 1 && errors != Errors::Hidden {
            let hides_errors = errors == Errors::OneText && parts[0].places.len() > 1;
            match &links[0] {
                Ok(link) => {
                    let number = if hides_errors { replies.expect_all() } else { replies.expect() };
                    self.send(*link, self.expected(&call, number, 0), |output| request.write_to(output));
                    return RequestStatus::Done;
                }
                Err(error) => return self.delay(call, parts[0].home, error.clone()),
            }
        }
        let places = parts.iter().map(|part| part.places.clone()).collect();
        let number = replies.expect_parts(Join::new(kind, places, errors));
        for (index, (part, link)) in parts.iter().zip(links).enumerate() {
            let expected = self.expected(&call, number, index as u32);
            let write = |output: &mut OutputBuffer| write_part(&request, &part.places, step, output);
            match link {
                _ if part.is_denied => self.deny_part(&expected),
                Ok(link) => self.send(link, expected, write),
                Err(error) => {
                    let mut bytes = OutputBuffer::new();
                    write(&mut bytes);
                    self.delay_part(&call, expected, (part.home, bytes.to_vec()), error);
                }
            }
        }
        RequestStatus::Done
    }
}

pub(super) fn encoded(request: &Request<'_>) -> Vec<u8> {
    let mut output = OutputBuffer::new();
    request.write_to(&mut output);
    output.to_vec()
}

/// Writes the request with only these keys and the words that follow each of them.
fn write_part(request: &Request<'_>, places: &[u32], step: usize, output: &mut OutputBuffer) {
    Reply::new(output, false).array(1 + places.len() * step);
    request.write_word_to(0, output);
    for &place in places {
        let first = 1 + place as usize * step;
        (first..first + step).for_each(|index| request.write_word_to(index, output));
    }
}
