//! Transactions. The first key chooses the server.
//!
//! ```text
//! fixed servers:       MULTI ─▶ first key ─▶ own connection ─▶ each command ─▶ EXEC ─▶ the connection is free
//! servers that change: MULTI ─▶ the proxy queues ─▶ EXEC ─▶ one request, which can be redirected or wait
//! WATCH:               own connection until EXEC. If the keys move meanwhile, EXEC fails as after a change of a key.
//! ```
//!
//! Two connections can overtake each other. So a client that changes between its own connection and the shared ones first gets all
//! its replies.

use super::requests::{NO_SERVER, encoded};
use super::{Call, PauseCause, RelayContext, Route};
use crate::clients::{Messages, Shape};
use crate::handover::{Handover, needs_owner};
use crate::links::{ASKING, Expected, Task};
use crate::own_links::{Binding, Fault};
use crate::replies::error;
use crate::retries::ACCEPTED;
use crate::scripts;
use shoal_protocol::command::Flags;
use shoal_protocol::{CommandId, ErrorReply, OutputBuffer, Request, RequestReader, errors, keys};
use shoal_server_core::{Handle, RequestStatus};
use shoal_state_machine::Now;
use std::collections::BTreeSet;

/// The maximum size of the commands that the proxy queues for a transaction.
const QUEUED_MAX_BYTES: usize = 1024 * 1024 * 1024;

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
const OK: &[u8] = b"+OK\r\n";
const NESTED: &[u8] = b"-ERR MULTI calls can not be nested\r\n";
const LATE_WATCH: &[u8] = b"-ERR WATCH inside MULTI is not allowed\r\n";
const NOT_ALLOWED: ErrorReply = ErrorReply::new("ERR Command not allowed inside a transaction");
const TOO_LARGE: ErrorReply = ErrorReply::new("ERR a forwarded transaction can have at most 1 GiB");
const UNSUITABLE: ErrorReply = ErrorReply::new(
    "ERR a transaction can only have commands with keys, and all keys must belong to one server",
);
const RIGHTS_LOST: ErrorReply =
    ErrorReply::new("EXECABORT Transaction discarded because of: NOPERM the rules of the user have changed");
const LOST: ErrorReply =
    ErrorReply::new("ERR the server of this transaction has changed or has closed the connection");

/// A transaction, from WATCH or MULTI on. Its connection and its fault are in a [`Binding`].
#[derive(Debug, Default)]
pub(super) struct Transaction {
    home: Option<usize>,
    is_collecting: bool,
    /// The commands that no server has yet, and their number.
    queued: OutputBuffer,
    queued_count: u32,
    has_script: bool,
    /// The requests PUBLISH. Outside of a cluster, only the server of the channels has subscribers.
    messages: Messages,
    /// The keys of the first WATCH.
    watched: BTreeSet<Vec<u8>>,
    /// The size of all requests WATCH. Their keys are kept on a link, to which no limit of clients applies.
    watched_bytes: usize,
    /// No single server can run it, so the owner gets it with EXEC.
    is_for_owner: bool,
}

/// The result of [`RelayContext::check_watch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchCheck {
    /// [`crate::Event::WatchChecked`] follows, unless the connection fails.
    Asked,
    Lost,
}

impl Transaction {
    /// Whether MULTI has begun it.
    pub fn is_collecting(&self) -> bool {
        self.is_collecting
    }

    pub fn bytes(&self) -> usize {
        self.queued.len() + self.messages.0.len() + self.watched_bytes
    }

    /// MULTI with the queued commands, and the number of these. See [`Call::restriction`].
    fn take_queued(&mut self, restriction: &[u8]) -> (Vec<u8>, u32) {
        let restriction = if self.has_script { restriction } else { &[] };
        let count = std::mem::take(&mut self.queued_count) + u32::from(!restriction.is_empty());
        ([MULTI, restriction, &std::mem::take(&mut self.queued).to_vec()].concat(), count)
    }
}

impl RelayContext<'_> {
    /// Runs a request after MULTI, or one that begins or ends a transaction.
    pub fn run_in_transaction(&mut self, call: Call<'_>) -> RequestStatus {
        let Call { now, client, .. } = call;
        let Binding { link, is_movable, .. } = self.upstream.binding(client);
        let is_collecting = self.transaction(client).is_collecting;
        let mut outcome = Ok(());
        match (call.id(), is_collecting) {
            (_, true) if call.command.is_some_and(|command| command.flags.contains(Flags::NO_MULTI)) => {
                outcome = Err(NOT_ALLOWED);
            }
            (Some(CommandId::Multi), true) => self.reply(client, NESTED),
            (Some(CommandId::Watch), true) => self.reply(client, LATE_WATCH),
            (Some(CommandId::Exec), true) => self.execute_transaction(call),
            (Some(CommandId::Discard), true) | (Some(CommandId::Unwatch), false) => {
                self.discard(now, client);
                self.reply(client, OK);
            }
            (_, true) => outcome = self.queue(call),
            (Some(CommandId::Multi), false) => {
                self.transaction(client).is_collecting = true;
                match link.filter(|_| !is_movable) {
                    Some(link) => self.forward(call, link, Task::Bound),
                    None => self.reply(client, OK),
                }
            }
            (Some(CommandId::Watch), false) => outcome = self.watch(call),
            (_, false) => outcome = Err(format!("ERR {} without MULTI", call.name().to_uppercase()).into()),
        }
        let Err(refusal) = outcome else { return RequestStatus::Done };
        if is_collecting {
            self.upstream.fail_transaction(client, Fault::Refused);
        } else if matches!(self.upstream.binding(client), Binding { link: None, fault: None, .. })
            && !self.transaction(client).is_for_owner
        {
            self.discard(now, client);
        }
        self.refuse(client, &refusal)
    }

    /// Answers a request that cannot run. In a transaction, EXEC then fails, too.
    pub fn refuse_request(
        &mut self,
        now: Now,
        client: Handle,
        request: &Request<'_>,
        refusal: &ErrorReply,
    ) -> RequestStatus {
        match &self.relay.clients[client.0 as usize].transaction {
            Some(transaction) if transaction.is_collecting => {
                self.upstream.fail_transaction(client, Fault::Refused);
            }
            // WATCH may still be on its way.
            Some(_) if self.upstream.owes_replies(client) => return self.pause(client, PauseCause::Replies),
            _ => {}
        }
        let is_exec = request.argument(0).eq_ignore_ascii_case(b"exec");
        if !self.relay.dialect.aborts_on_refused_exec || !is_exec {
            return self.refuse(client, refusal);
        }
        // EXEC itself is wrong. This ends the transaction, as in Redis.
        self.discard(now, client);
        let text = "EXECABORT Transaction discarded because of: {}";
        self.refuse(client, &ErrorReply::with_words(text, &[refusal.reason()]))
    }

    /// The pool has a new configuration, in which the keys of transactions can have other homes.
    pub fn lose_homes(&mut self) {
        for (client, state) in (0..).map(Handle).zip(&mut self.relay.clients) {
            if state.transaction.as_mut().is_some_and(|transaction| transaction.home.take().is_some()) {
                self.upstream.fail_transaction(client, Fault::Lost);
            }
        }
    }

    /// The home of the keys that a client watches.
    #[inline]
    pub fn watched_home(&self, client: Handle) -> Option<usize> {
        self.relay.clients[client.0 as usize].transaction.as_ref().filter(|own| !own.watched.is_empty())?.home
    }

    pub fn has_transaction(&self, client: Handle) -> bool {
        self.relay.clients.get(client.0 as usize).is_some_and(|state| state.transaction.is_some())
    }

    /// Whether a client is between MULTI and EXEC.
    #[inline]
    pub fn is_collecting(&self, client: Handle) -> bool {
        self.relay.clients[client.0 as usize].transaction.as_ref().is_some_and(|own| own.is_collecting)
    }

    /// Records that the owner watches keys for a client. So the owner must run its transaction.
    pub fn keep_for_owner(&mut self, client: Handle) {
        self.transaction(client).is_for_owner = true;
    }

    /// Sends a request of the owner on the connection of WATCH, during a [`Handover`].
    pub fn check_watch(&mut self, now: Now, client: Handle, request: &[u8]) -> WatchCheck {
        let Binding { link: Some(link), fault: None, .. } = self.upstream.binding(client) else {
            return WatchCheck::Lost;
        };
        let expected =
            Expected::unanswered(now, self.upstream.settings.limit_ms).with_task(Task::WatchCheck, 0);
        self.upstream.send(self.core, link, expected, |output| output.extend(request));
        WatchCheck::Asked
    }

    /// Sends a script in a transaction with its restriction. A server that lacks RESTRICT then runs nothing.
    pub(super) fn send_restricted(&mut self, call: Call<'_>, home: usize) -> RequestStatus {
        let requests = [MULTI, call.restriction, &encoded(&call.request), EXEC].concat();
        let exec = Call { command: Some(CommandId::Exec.row()), is_read: false, ..call };
        self.send_to_primary(&exec, home, requests, (Task::Restricted, 3));
        RequestStatus::Done
    }

    fn cross_slot(&self) -> ErrorReply {
        self.relay.dialect.cross_slot_error.map_or(UNSUITABLE, ErrorReply::new)
    }

    /// The transaction of a client, which begins if there is none.
    fn transaction(&mut self, client: Handle) -> &mut Transaction {
        self.relay.clients[client.0 as usize].transaction.get_or_insert_default()
    }

    /// Accepts a command whose keys have this home.
    fn admit(&mut self, call: &Call<'_>, home: Option<usize>) -> Result<Binding, ErrorReply> {
        let binding = self.upstream.binding(call.client);
        let transaction = self.relay.clients[call.client.0 as usize].transaction.get_or_insert_default();
        if binding.fault == Some(Fault::Lost) {
            return Err(LOST);
        }
        if home.is_some_and(|home| *transaction.home.get_or_insert(home) != home) {
            if !self.relay.dialect.takes_handovers {
                return Err(self.cross_slot());
            }
            transaction.is_for_owner = true;
        }
        if let Some(command) = call.command.filter(|_| binding.is_asking) {
            keys::for_each(command, &call.request, |key| {
                if !transaction.watched.contains(key) {
                    self.upstream.fail_transaction(call.client, Fault::Unwatched);
                }
            });
        }
        let bytes: usize = call.request.iter().map(<[u8]>::len).sum();
        if transaction.bytes() + bytes > QUEUED_MAX_BYTES { Err(TOO_LARGE) } else { Ok(binding) }
    }

    fn watch(&mut self, call: Call<'_>) -> Result<(), ErrorReply> {
        let Call { now, client, request, .. } = call;
        let home = self.home_of_keys(call)?.flatten().ok_or(UNSUITABLE)?;
        let is_first = self.transaction(client).home.is_none();
        let Binding { link, is_movable, is_asking, .. } = self.admit(&call, Some(home))?;
        self.transaction(client).watched_bytes += request.received_bytes();
        match link {
            _ if !is_movable => self.forward_in_transaction(call, home)?,
            _ if is_first => {
                self.transaction(client).watched = request.iter().skip(1).map(<[u8]>::to_vec).collect();
                self.upstream.fail_transaction(client, Fault::Unwatched);
                self.send_to_primary(&call, home, encoded(&request), (Task::FirstWatch, 0));
            }
            Some(link) => {
                if is_asking {
                    self.upstream.send_ignored(self.core, now, link, ASKING);
                }
                self.forward(call, link, Task::Watched);
            }
            None => self.reply(client, OK),
        }
        Ok(())
    }

    /// Takes a command between MULTI and EXEC.
    fn queue(&mut self, call: Call<'_>) -> Result<(), ErrorReply> {
        let (is_one, is_cluster) = (self.upstream.pool().has_one_home(), self.upstream.pool().is_cluster());
        let is_message = matches!(call.id(), Some(CommandId::Publish | CommandId::Spublish));
        let takes_handovers = self.relay.dialect.takes_handovers;
        let home = match call.route {
            _ if takes_handovers && call.command.is_some_and(needs_owner) => {
                self.keep_for_owner(call.client);
                None
            }
            Route::Keys | Route::Own | Route::Waiting | Route::Split(_) => match self.home_of_keys(call) {
                Err(_) if takes_handovers => {
                    self.keep_for_owner(call.client);
                    None
                }
                home => home?,
            },
            Route::Key(place) => Some(self.upstream.home_of(call.request.argument(place))),
            Route::Any => None,
            Route::Here if matches!(call.id(), Some(CommandId::Ping | CommandId::Echo)) => None,
            Route::All(_) | Route::Scan | Route::Channels if is_one || is_message => None,
            _ if takes_handovers => {
                let name = call.command.map_or("", |command| command.name);
                return Err(format!(
                    "ERR a cluster cannot run '{name}' in a transaction. Send it before MULTI"
                )
                .into());
            }
            Route::All(_) | Route::Scan => return Err(self.cross_slot()),
            _ => return Err(UNSUITABLE),
        };
        let home = home.map(|home| home.ok_or(UNSUITABLE)).transpose()?.or(is_one.then_some(0));
        let binding = self.admit(&call, home)?;
        let transaction = self.transaction(call.client);
        if is_message && !is_one && !is_cluster {
            transaction.messages.0.extend(encoded(&call.request));
            transaction.messages.1 += 1;
        }
        if let Some(home) = transaction.home.filter(|_| !binding.is_movable) {
            return self.forward_in_transaction(call, home);
        }
        call.request.write_to(&mut transaction.queued);
        transaction.queued_count += 1;
        transaction.has_script |= call.command.is_some_and(scripts::is_script);
        self.reply(call.client, b"+QUEUED\r\n");
        Ok(())
    }

    /// Sends a command on the connection of the transaction, which the first one chooses.
    fn forward_in_transaction(&mut self, call: Call<'_>, home: usize) -> Result<(), ErrorReply> {
        if let Some(link) = self.upstream.binding(call.client).link {
            self.forward(call, link, Task::Bound);
            return Ok(());
        }
        let text = |error: Vec<u8>| ErrorReply::with_words("{}", &[error[1..].trim_ascii_end()]);
        let server = self.upstream.reach(home, false).map_err(text)?;
        let link = self.upstream.bind_transaction(self.core, call.client, server, false);
        let transaction = self.transaction(call.client);
        if transaction.is_collecting {
            let (requests, skipped) = transaction.take_queued(call.restriction);
            self.upstream.send_own(self.core, call.now, link, &requests, skipped);
        }
        self.forward(call, link, Task::Bound);
        Ok(())
    }

    fn execute_transaction(&mut self, call: Call<'_>) {
        let Call { now, client, request, .. } = call;
        let channels = self.upstream.home_of(b"");
        let Binding { link, fault, is_movable, is_asking } = self.upstream.binding(client);
        if let Some(fault) = fault {
            self.discard(now, client);
            if fault == Fault::Unwatched {
                let reply = self.upstream.lose_watch(self.core, client, call.id());
                return self.reply(client, reply);
            }
            self.refuse(client, &errors::EXEC_ABORT);
            return;
        }
        if self.has_lost_rights(client) {
            self.discard(now, client);
            self.refuse(client, &RIGHTS_LOST);
            return;
        }
        if self.upstream.take_wish_for_handover(client) || self.transaction(client).is_for_owner {
            self.transaction(client).is_collecting = false;
            let (requests, _) = self.transaction(client).take_queued(&[]);
            let expected = self.expect(&call, Shape::Whole);
            self.upstream.wait_for_replies(client);
            return self.upstream.hand_over(Handover::of_transaction(client, expected, requests));
        }
        let mut transaction = self.relay.clients[client.0 as usize].transaction.take().unwrap_or_default();
        let ((mut requests, count), home) =
            (transaction.take_queued(call.restriction), transaction.home.or(channels));
        requests.extend(encoded(&request));
        self.upstream.end_transaction(client);
        self.upstream
            .await_exec(client, if home == channels { Messages::default() } else { transaction.messages });
        match (link, home) {
            (Some(link), _) if is_movable => {
                let expected = self.expect(&call, Shape::Whole).with_task(Task::Watched, count + 1);
                if is_asking {
                    self.upstream.send_ignored(self.core, now, link, ASKING);
                }
                self.upstream.send(self.core, link, expected, |output| output.extend(&requests));
            }
            (Some(link), _) => self.forward(call, link, Task::Bound),
            (None, _) if count == 0 => self.reply(client, b"*0\r\n"),
            (None, Some(home)) => self.send_to_primary(&call, home, requests, (Task::Usual, count + 1)),
            (None, None) => self.reply(client, &error(NO_SERVER)),
        }
        if let Some(link) = link {
            self.upstream.free_own_link(self.core, link);
        }
    }

    /// Whether the rules of a client's user have changed, and no longer allow one of its queued commands.
    fn has_lost_rights(&self, client: Handle) -> bool {
        let session = self.core.clients.session(client).filter(|session| !self.core.is_unrestricted(session));
        let transaction = self.relay.clients[client.0 as usize].transaction.as_ref();
        let Some((session, transaction)) = session.zip(transaction) else { return false };
        let mut reader = RequestReader::new();
        reader.feed(&transaction.queued.to_vec());
        while let Ok(Some(request)) = reader.next(&ACCEPTED) {
            let command = self.core.names.find(&request);
            if command.is_ok_and(|command| self.core.find_denial(session, command, &request).is_some()) {
                return true;
            }
        }
        false
    }

    /// Ends the transaction of a client without EXEC, or after its [`Handover`]. Its connection is free after the last reply.
    pub fn discard(&mut self, now: Now, client: Handle) {
        let Some(transaction) = self.relay.clients[client.0 as usize].transaction.take() else { return };
        let is_movable = self.upstream.binding(client).is_movable;
        let Some(link) = self.upstream.end_transaction(client) else { return };
        self.upstream.wait_for_replies(client);
        let has_multi = transaction.is_collecting && !is_movable;
        let request = if has_multi { b"*1\r\n$7\r\nDISCARD\r\n" } else { b"*1\r\n$7\r\nUNWATCH\r\n" };
        self.upstream.send_own(self.core, now, link, request, 0);
        self.upstream.free_own_link(self.core, link);
    }
}
