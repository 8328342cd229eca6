//! The basic steps with which the parts of a relay send a request, or answer it themselves.

use super::routes::Route;
use crate::clients::Shape;
use crate::dialect::RelayDialect;
use crate::expected::{Expected, Task};
use crate::replicas::needs_primary;
use crate::replies::error;
use crate::retries::{Held, Retries, Target};
use crate::state::State;
use crate::{link_choice, outages};
use shoal_protocol::command::Flags;
use shoal_protocol::{Command, CommandId, ErrorReply, OutputBuffer, Reply, Request, keys};
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::Now;

const OTHER_KEYS: ErrorReply =
    ErrorReply::new("ERR the keys of the patterns of 'sort' can belong to different servers");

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
    /// For a script or EXEC: the encoded RESTRICT that limits the permissions of scripts.
    /// Empty if they need no limit.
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

/// What a part of the relay borrows for one call.
pub(super) struct Sender<'a> {
    pub state: &'a mut State,
    pub retries: &'a mut Retries,
    pub core: &'a mut ClientCore,
    pub dialect: &'a RelayDialect,
}

impl Sender<'_> {
    /// Gives the reply to a request its position in the order.
    #[inline]
    pub fn expect(&mut self, call: &Call<'_>, shape: Shape) -> Expected {
        self.state.expect(self.core, call.now, call.client, call.command, shape)
    }

    /// Answers a request without a server.
    pub fn reply(&mut self, client: Handle, reply: &[u8]) {
        if reply.starts_with(b"-") {
            self.state.counters_mut().record_refusal();
        }
        self.state.enqueue(self.core, client, reply);
    }

    /// Refuses a request because no server is known, or all are ejected.
    pub fn reply_for_empty_pool(&mut self, client: Handle) {
        self.fail(client, &error(self.state.settings().dialect.empty_pool_text));
    }

    /// Ends a request that has no position among the replies yet, because of an outage.
    pub fn fail(&mut self, client: Handle, error: &[u8]) {
        let expected = self.state.expect(self.core, Now::default(), client, None, Shape::Whole);
        outages::refuse(self.state, self.core, &expected, error);
    }

    pub fn refuse(&mut self, client: Handle, refusal: &ErrorReply) {
        // The text can repeat words of the client, which may have line ends.
        let mut output = OutputBuffer::new();
        Reply::new(&mut output, false).error(refusal);
        self.reply(client, &output.to_vec());
    }

    /// Sends a whole request on this connection.
    #[inline]
    pub fn forward(&mut self, call: Call<'_>, link: usize, task: Task) {
        let expected = self.expect(&call, Shape::Whole).with_task(task, 0);
        self.state.send(self.core, link, expected, |output| call.request.write_to(output));
    }

    /// Sends these bytes for a request to the primary of a home, now or as soon as there is one.
    pub fn send_to_primary(
        &mut self,
        call: &Call<'_>,
        home: usize,
        request: Vec<u8>,
        task: Task,
        skipped: u32,
    ) {
        let expected = self.expect(call, Shape::Whole).with_task(task, skipped);
        match self.state.reach(home, false) {
            Ok(server) => {
                link_choice::send_encoded(self.state, self.core, call.now, server, expected, &request, false);
            }
            Err(error) => self.delay(call, expected, home, request, &error),
        }
    }

    /// Lets a request or a part wait for its server, or answers it with the error.
    pub fn delay(
        &mut self,
        call: &Call<'_>,
        expected: Expected,
        home: usize,
        request: Vec<u8>,
        error: &[u8],
    ) {
        // These depend on the connection that they would get now.
        if matches!(call.route, Route::Subscription | Route::Tunnel | Route::Tracking) {
            return outages::refuse(self.state, self.core, &expected, error);
        }
        let target = Target { home, is_read: self.suits_replica(call) };
        self.retries.delay(self.state, self.core, call.now, Held::new(expected, target, request, error));
    }

    /// Chooses the lane for the next command of a client.
    #[inline]
    pub fn adapt_lane(&mut self, call: &Call<'_>) {
        let lanes = self.state.links().lanes();
        self.state.client_mut(call.client).adapt_lane(lanes, call.command);
    }

    #[inline]
    pub fn is_resp3(&self, client: Handle) -> bool {
        self.core.clients.session(client).is_some_and(|session| session.is_resp3)
    }

    /// Whether a replica may answer a request.
    #[inline]
    pub fn suits_replica(&self, call: &Call<'_>) -> bool {
        call.is_read
            && !matches!(call.route, Route::All(_))
            && !call.command.is_some_and(needs_primary)
            && self.state.client(call.client).may_read_replica()
    }

    /// The home of all keys of a request. `None` if it has no keys, and `Some(None)` without a server.
    #[inline]
    pub fn home_of_keys(&mut self, call: Call<'_>) -> Result<Option<Option<usize>>, ErrorReply> {
        let Call { request, .. } = call;
        let command = if self.dialect.finds_all_keys { call.command } else { None };
        let Some(command) = command else {
            // The old programs look only at the first key.
            return Ok(Some(self.state.pool_mut().home_of(request.argument(1))));
        };
        if (command.first_key, command.last_key) == (1, 1) && !command.flags.contains(Flags::MOVABLEKEYS) {
            return Ok(Some(self.state.pool_mut().home_of(request.argument(1))));
        }
        if !self.state.pool().has_one_home() && keys::option_with_other_keys(command, &request).is_some() {
            return Err(OTHER_KEYS);
        }
        let mut found: Option<Option<usize>> = None;
        let mut is_split = false;
        keys::for_each(command, &request, |key| {
            let home = self.state.pool_mut().home_of(key);
            is_split |= *found.get_or_insert(home) != home;
        });
        if is_split {
            if let Some(error) = self.dialect.cross_slot_error {
                return Err(ErrorReply::new(error));
            }
            let text = format!(
                "ERR the keys of '{}' belong to different servers. Keys with the same hash tag are always together",
                command.name
            );
            return Err(text.into());
        }
        Ok(found)
    }
}
