//! The way of a client's request: checks, the choice of servers, and splitting.

use super::rights::option_with_other_keys;
use super::{PauseCause, ProxyServer};
use crate::commands::{Found, Route, Rules};
use crate::config::Access;
use shoal_protocol::command::Flags;
use shoal_protocol::{Command, CommandId, ErrorReply, OutputBuffer, Reply, Request, errors, keys};
use shoal_server_core::{Handle, RequestStatus};
use shoal_state_machine::Now;
use shoal_upstream::replies::{CURSORS_PER_SERVER, Errors, Join, JoinKind, error};
use shoal_upstream::{Expected, Shape, Task, needs_primary};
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

/// The connection to the server of a home, or the error if it has none that works.
type Way = Result<usize, Vec<u8>>;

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
            self.upstream.admit(client);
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
        if let Some(link) = self.upstream.tunnel(client) {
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
        let transaction = self.clients[client.0 as usize].transaction.as_ref();
        let changes_link = transaction.map_or(route.needs_own_link(), |own| !own.is_collecting());
        if self.upstream.must_wait(client, changes_link) {
            return Some(self.pause(client, PauseCause::Replies));
        }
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
            Route::Key(place) => Ok(Some(self.upstream.home_of(request.argument(place)))),
            Route::Subscription | Route::Channels => Ok(Some(self.upstream.home_of(b""))),
            Route::Keys | Route::Waiting | Route::Own => self.home_of_keys(call),
            Route::Split(kind) => return self.split(call, kind),
            Route::All(kind) => return self.send_to_all(call, kind),
            Route::Scan => return self.scan(call),
        };
        let home = match home {
            Ok(home) => home.unwrap_or_else(|| self.upstream.any_home()),
            Err(refusal) => return self.refuse(client, &refusal),
        };
        let Some(home) = home else { return self.answer_here(client, &error(NO_SERVER)) };
        if route == Route::Waiting {
            self.upstream.block(call.now, client, call.id(), &request);
            self.send_to_primary(&call, home, encoded(&request), (Task::Waiting, 0));
            return RequestStatus::Done;
        }
        let server = match self.upstream.reach(home, self.suits_replica(&call)) {
            Ok(server) => server,
            Err(error) => return self.delay(call, home, &error),
        };
        if route == Route::Subscription {
            return self.run_subscription(call);
        }
        if route == Route::Tracking {
            return self.run_tracking(call, server);
        }
        if route == Route::Tunnel {
            let link = self.upstream.open_tunnel(&mut self.core, call.now, client, server);
            return self.pass_through_tunnel(client, link, &request);
        }
        let link = self.upstream.choose_link(&mut self.core, server, client);
        if self.is_full_for(client, link, 1) {
            return self.pause(client, PauseCause::Link(link));
        }
        self.forward(call, link, Task::Usual);
        if call.id() == Some(CommandId::EvalRo) && self.upstream.pool().server(server).is_replica() {
            self.upstream.share_script(&mut self.core, call.now, client, home, request.argument(1));
        }
        RequestStatus::Done
    }

    /// Sends a whole request on this connection.
    #[inline]
    pub(super) fn forward(&mut self, call: Call<'_>, link: usize, task: Task) {
        let expected = self.expect(&call, Shape::Whole).with_task(task, 0);
        self.upstream.send(&mut self.core, link, expected, |output| call.request.write_to(output));
    }

    fn pass_through_tunnel(&mut self, client: Handle, link: usize, request: &Request<'_>) -> RequestStatus {
        if self.upstream.is_full(&self.core, link, 1) {
            return self.pause(client, PauseCause::Link(link));
        }
        self.upstream.send_stream(&mut self.core, link, |output| request.write_to(output));
        RequestStatus::Done
    }

    /// Sends these bytes for a request to the primary of a home, now or as soon as there is one.
    pub(super) fn send_to_primary(
        &mut self,
        call: &Call<'_>,
        home: usize,
        request: Vec<u8>,
        (task, skipped): (Task, u32),
    ) {
        let expected = self.expect(call, Shape::Whole).with_task(task, skipped);
        match self.upstream.reach(home, false) {
            Ok(server) => {
                self.upstream.send_encoded(&mut self.core, call.now, server, expected, &request, false);
            }
            Err(error) => self.delay_part(call, expected, (home, request), &error),
        }
    }

    /// Whether a replica may answer a request.
    #[inline]
    fn suits_replica(&self, call: &Call<'_>) -> bool {
        call.access == Access::Read
            && !matches!(call.route, Route::All(_))
            && !call.command.is_some_and(needs_primary)
            && self.upstream.may_read_replica(call.client)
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
                    route: rules.find(command, request, self.upstream.pool().has_one_home())?,
                })
            }
        }
    }

    /// The home of all keys of a request. `None` if it has no keys, and `Some(None)` without a server.
    #[inline]
    pub(super) fn home_of_keys(&mut self, call: Call<'_>) -> Result<Option<Option<usize>>, ErrorReply> {
        let Call { request, .. } = call;
        let Some(command) = call.command.filter(|_| matches!(self.rules, Rules::Full(_))) else {
            // The old programs look only at the first key.
            return Ok(Some(self.upstream.home_of(request.argument(1))));
        };
        if (command.first_key, command.last_key) == (1, 1) && !command.flags.contains(Flags::MOVABLEKEYS) {
            return Ok(Some(self.upstream.home_of(request.argument(1))));
        }
        if !self.upstream.pool().has_one_home() && option_with_other_keys(command, &request).is_some() {
            return Err(OTHER_KEYS);
        }
        let mut found: Option<Option<usize>> = None;
        let mut is_split = false;
        keys::for_each(command, &request, |key| {
            let home = self.upstream.home_of(key);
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
    fn delay(&mut self, call: Call<'_>, home: usize, error: &[u8]) -> RequestStatus {
        let expected = self.expect(&call, Shape::Whole);
        self.delay_part(&call, expected, (home, encoded(&call.request)), error);
        RequestStatus::Done
    }

    fn delay_part(
        &mut self,
        call: &Call<'_>,
        expected: Expected,
        (home, request): (usize, Vec<u8>),
        error: &[u8],
    ) {
        // These depend on the connection that they would get now.
        if matches!(call.route, Route::Subscription | Route::Tunnel | Route::Tracking) {
            return self.upstream.refuse(&mut self.core, &expected, error);
        }
        let is_read = self.suits_replica(call);
        self.upstream.delay(&mut self.core, call.now, expected, (home, is_read), request, error);
    }

    /// Sends a request or a part on its connection. Without one, it waits or gets the error.
    #[inline]
    fn send_or_delay(
        &mut self,
        call: &Call<'_>,
        expected: Expected,
        (home, link): (usize, &Way),
        write: impl Fn(&mut OutputBuffer),
    ) {
        match link {
            Ok(link) => self.upstream.send(&mut self.core, *link, expected, write),
            Err(error) => {
                let mut bytes = OutputBuffer::new();
                write(&mut bytes);
                self.delay_part(call, expected, (home, bytes.to_vec()), error);
            }
        }
    }

    /// Sends a whole request to one server of each home.
    fn send_to_all(&mut self, call: Call<'_>, kind: JoinKind) -> RequestStatus {
        let Call { client, request, .. } = call;
        let homes = self.upstream.pool().all_homes();
        if homes.is_empty() {
            return self.answer_here(client, &error(NO_SERVER));
        }
        let links = match self.links_to(call, homes.iter().copied()) {
            Ok(links) => links,
            Err(status) => return status,
        };
        let expected = self.expect(&call, Shape::Parts(Join::of_whole(kind, links.len())));
        for (part, way) in homes.into_iter().zip(&links).enumerate() {
            self.send_or_delay(&call, expected.part(part), way, |output| request.write_to(output));
        }
        RequestStatus::Done
    }

    /// The ways to these homes. The error is the status of a client that must wait.
    fn links_to(
        &mut self,
        call: Call<'_>,
        homes: impl Iterator<Item = usize>,
    ) -> Result<Vec<Way>, RequestStatus> {
        let is_read = self.suits_replica(&call);
        let mut links = Vec::new();
        for home in homes {
            let server = self.upstream.reach(home, is_read);
            links.push(server.map(|server| self.upstream.choose_link(&mut self.core, server, call.client)));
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
        let homes = self.upstream.pool().all_homes();
        let cursor = str::from_utf8(request.argument(1)).ok().and_then(|cursor| cursor.parse::<u64>().ok());
        let place =
            cursor.map(|cursor| (cursor / CURSORS_PER_SERVER, (cursor % CURSORS_PER_SERVER) as usize));
        let Some((cursor, place)) = place.filter(|&(_, place)| place < homes.len()) else {
            return self.answer_here(client, b"-ERR invalid cursor\r\n");
        };
        let links = match self.links_to(call, std::iter::once(homes[place])) {
            Ok(links) => links,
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
        let expected = self.expect(&call, Shape::Parts(Join::of_whole(kind, 1)));
        self.send_or_delay(&call, expected, (homes[place], &links[0]), write);
        RequestStatus::Done
    }

    /// Gives the reply to a request its place in the order.
    #[inline]
    pub(super) fn expect(&mut self, call: &Call<'_>, shape: Shape) -> Expected {
        self.upstream.expect(&self.core, call.now, call.client, call.command, shape)
    }

    /// Answers a request without a server.
    pub(super) fn reply(&mut self, client: Handle, reply: &[u8]) {
        self.upstream.reply(&mut self.core, client, reply);
    }

    /// The parts of a request, or `None` if no server can have one of the keys.
    fn parts(&mut self, call: &Call<'_>, kind: JoinKind, step: usize) -> Option<Vec<Part>> {
        let mut parts: Vec<Part> = Vec::new();
        // A cluster has up to 16384 homes, so a search through the parts would take long.
        let mut known = self.upstream.pool().is_cluster().then(BTreeMap::new);
        for (place, at) in (1..call.request.len()).step_by(step).enumerate() {
            let key = call.request.argument(at);
            let home = self.upstream.home_of(key)?;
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
        let is_one =
            errors != Errors::OneText && self.upstream.pool().has_one_home() && self.permits_all_keys(&call);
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
        if is_one || parts.len() == 1 && errors != Errors::Hidden {
            let hides_errors = errors == Errors::OneText && parts[0].places.len() > 1;
            let expected =
                self.expect(&call, if hides_errors { Shape::WholeWithOneError } else { Shape::Whole });
            self.send_or_delay(&call, expected, (parts[0].home, &links[0]), |output| {
                request.write_to(output);
            });
            return RequestStatus::Done;
        }
        let places = parts.iter().map(|part| part.places.clone()).collect();
        let expected = self.expect(&call, Shape::Parts(Join::new(kind, places, errors)));
        for (index, (part, link)) in parts.iter().zip(&links).enumerate() {
            if part.is_denied {
                self.deny_part(&expected.part(index));
            } else {
                let write = |output: &mut OutputBuffer| write_part(&request, &part.places, step, output);
                self.send_or_delay(&call, expected.part(index), (part.home, link), write);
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
