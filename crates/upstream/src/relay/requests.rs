//! The way of a request to the server of its keys.

use super::routes::option_with_other_keys;
use super::{PauseCause, RelayContext, Route};
use crate::clients::Shape;
use crate::links::{Expected, Task};
use crate::replicas::needs_primary;
use crate::replies::error;
use shoal_protocol::command::Flags;
use shoal_protocol::{Command, CommandId, ErrorReply, OutputBuffer, Reply, Request, keys};
use shoal_server_core::{Handle, RequestStatus};
use shoal_state_machine::Now;

const OTHER_KEYS: ErrorReply =
    ErrorReply::new("ERR the keys of the patterns of 'sort' can belong to different servers");
/// The error if all servers are ejected.
pub(super) const NO_SERVER: &str = "Connection refused";

/// A request that the pool accepts.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    pub now: Now,
    pub client: Handle,
    /// `None` for commands that only the configuration file has.
    pub command: Option<&'static Command>,
    /// Whether the command only reads.
    pub is_read: bool,
    pub route: Route,
    pub request: Request<'a>,
    /// For a script or EXEC: the encoded RESTRICT that limits the rights of scripts. Empty if they need no limit.
    pub restriction: &'a [u8],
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

impl RelayContext<'_> {
    /// Checks a request against the earlier ones of its client. Returns its status if it must wait or already has its reply.
    #[inline]
    pub fn check_order(&mut self, call: Call<'_>) -> Option<RequestStatus> {
        let Call { client, route, .. } = call;
        if self.relay.clients[client.0 as usize].subscriber.is_some()
            && let Some(status) = self.check_subscriber(call)
        {
            return Some(status);
        }
        let transaction = self.relay.clients[client.0 as usize].transaction.as_ref();
        let changes_link = transaction.map_or(route.needs_own_link(), |own| !own.is_collecting());
        // A redirected request would run after the one for all servers.
        let is_for_all = matches!(route, Route::All(_) | Route::Scan) && self.upstream.pool().is_cluster();
        // It would also get the new database or protocol.
        let changes_session = matches!(call.id(), Some(CommandId::Select | CommandId::Hello));
        self.upstream
            .must_wait(client, changes_link || is_for_all || changes_session)
            .then(|| self.pause(client, PauseCause::Replies))
    }

    /// Whether a request on keys can go to [`RelayContext::run_at`] without any other check of the relay.
    #[inline]
    pub fn is_clear_for(&mut self, client: Handle) -> bool {
        let state = self.relay.clients.get(client.0 as usize);
        state.is_some_and(|state| state.transaction.is_none() && state.subscriber.is_none())
            && !self.upstream.has_enough(client, 1)
            && !self.upstream.must_wait(client, false)
    }

    /// Whether a request is one for [`RelayContext::run_in_transaction`].
    #[inline]
    pub fn is_for_transaction(&self, call: &Call<'_>) -> bool {
        let transaction = self.relay.clients[call.client.0 as usize].transaction.as_ref();
        (call.route == Route::Own || transaction.is_some_and(|own| own.is_collecting()))
            && !matches!(call.id(), Some(CommandId::Quit | CommandId::Reset))
    }

    /// Sends a request outside of a transaction.
    pub fn run_by_route(&mut self, call: Call<'_>) -> RequestStatus {
        let Call { client, route, request, .. } = call;
        let home = match route {
            Route::Subscription if self.upstream.views.is_some() => return self.run_subscription(call),
            Route::Here | Route::Any | Route::Tunnel | Route::Tracking => Ok(None),
            Route::Key(place) => Ok(Some(self.upstream.home_of(request.argument(place)))),
            Route::Subscription | Route::Channels => Ok(Some(self.upstream.home_of(b""))),
            Route::Keys | Route::Waiting | Route::Own => self.home_of_keys(call),
            Route::Split(kind) => return self.split(call, kind, &[]),
            Route::All(kind) => return self.send_to_all(call, kind),
            Route::Scan => return self.scan(call),
        };
        let home = match home {
            Ok(home) => home.unwrap_or_else(|| self.upstream.any_home()),
            Err(refusal) => return self.refuse(client, &refusal),
        };
        let Some(home) = home else { return self.answer_here(client, &error(NO_SERVER)) };
        self.run_at(call, home)
    }

    /// Does the same for a request whose keys are known to have this home.
    pub fn run_at(&mut self, call: Call<'_>, home: usize) -> RequestStatus {
        let Call { client, route, request, .. } = call;
        if !call.restriction.is_empty() {
            return self.send_restricted(call, home);
        }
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
            let link = self.upstream.open_tunnel(self.core, call.now, client, server);
            return self.pass_through_tunnel(client, link, &request);
        }
        self.upstream.adapt_lane(client, call.command);
        let link = self.upstream.choose_link(self.core, server, client);
        if self.upstream.is_full_for(self.core, client, link, 1) {
            return self.pause(client, PauseCause::Link(link));
        }
        self.forward(call, link, Task::Usual);
        if call.id() == Some(CommandId::EvalRo) && self.upstream.pool().server(server).is_replica() {
            self.upstream.share_script(self.core, call.now, client, home, request.argument(1));
        }
        RequestStatus::Done
    }

    /// Sends a whole request on this connection.
    #[inline]
    pub fn forward(&mut self, call: Call<'_>, link: usize, task: Task) {
        let expected = self.expect(&call, Shape::Whole).with_task(task, 0);
        self.upstream.send(self.core, link, expected, |output| call.request.write_to(output));
    }

    pub fn pass_through_tunnel(
        &mut self,
        client: Handle,
        link: usize,
        request: &Request<'_>,
    ) -> RequestStatus {
        if self.upstream.is_full(self.core, link, 1) {
            return self.pause(client, PauseCause::Link(link));
        }
        self.upstream.send_stream(self.core, link, |output| request.write_to(output));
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
                self.upstream.send_encoded(self.core, call.now, server, expected, &request, false);
            }
            Err(error) => self.delay_part(call, expected, (home, request), &error),
        }
    }

    /// Whether a replica may answer a request.
    #[inline]
    pub(super) fn suits_replica(&self, call: &Call<'_>) -> bool {
        call.is_read
            && !matches!(call.route, Route::All(_))
            && !call.command.is_some_and(needs_primary)
            && self.upstream.may_read_replica(call.client)
    }

    /// The home of all keys of a request. `None` if it has no keys, and `Some(None)` without a server.
    #[inline]
    pub(super) fn home_of_keys(&mut self, call: Call<'_>) -> Result<Option<Option<usize>>, ErrorReply> {
        let Call { request, .. } = call;
        let Some(command) = call.command.filter(|_| self.relay.dialect.finds_all_keys) else {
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
            if let Some(error) = self.relay.dialect.cross_slot_error {
                return Err(ErrorReply::new(error));
            }
            let text = format!(
                "ERR the keys of '{}' belong to different servers. Keys with the same {{tag}} are always together",
                command.name
            );
            return Err(text.into());
        }
        Ok(found)
    }

    /// Ends a request with a reply of the owner.
    pub fn answer_here(&mut self, client: Handle, reply: &[u8]) -> RequestStatus {
        self.reply(client, reply);
        RequestStatus::Done
    }

    pub fn refuse(&mut self, client: Handle, refusal: &ErrorReply) -> RequestStatus {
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

    pub(super) fn delay_part(
        &mut self,
        call: &Call<'_>,
        expected: Expected,
        (home, request): (usize, Vec<u8>),
        error: &[u8],
    ) {
        // These depend on the connection that they would get now.
        if matches!(call.route, Route::Subscription | Route::Tunnel | Route::Tracking) {
            return self.upstream.refuse(self.core, &expected, error);
        }
        let is_read = self.suits_replica(call);
        self.upstream.delay(self.core, call.now, expected, (home, is_read), request, error);
    }

    /// Gives the reply to a request its place in the order.
    #[inline]
    pub fn expect(&mut self, call: &Call<'_>, shape: Shape) -> Expected {
        self.upstream.expect(self.core, call.now, call.client, call.command, shape)
    }

    /// Answers a request without a server.
    pub fn reply(&mut self, client: Handle, reply: &[u8]) {
        self.upstream.reply(self.core, client, reply);
    }
}

pub(super) fn encoded(request: &Request<'_>) -> Vec<u8> {
    let mut output = OutputBuffer::new();
    request.write_to(&mut output);
    output.to_vec()
}
