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

use super::links::{ASKING, Expected, Task};
use super::requests::{Call, NO_SERVER, encoded};
use super::{PauseCause, ProxyServer};
use crate::commands::Route;
use shoal_protocol::command::Flags;
use shoal_protocol::{CommandId, ErrorReply, OutputBuffer, Request, errors, keys};
use shoal_server_core::{Handle, RequestStatus};
use shoal_state_machine::Now;
use shoal_upstream::replies::error;
use std::collections::BTreeSet;

/// The maximum size of the commands that the proxy queues for a transaction.
const QUEUED_MAX_BYTES: usize = 1024 * 1024 * 1024;

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const OK: &[u8] = b"+OK\r\n";
const NESTED: &[u8] = b"-ERR MULTI calls can not be nested\r\n";
const LATE_WATCH: &[u8] = b"-ERR WATCH inside MULTI is not allowed\r\n";
const NOT_ALLOWED: ErrorReply = ErrorReply::new("ERR Command not allowed inside a transaction");
const TOO_LARGE: ErrorReply = ErrorReply::new("ERR a transaction through the proxy can have at most 1 GiB");
const UNSUITABLE: ErrorReply = ErrorReply::new(
    "ERR a transaction can only have commands with keys, and all keys must belong to one server",
);
const LOST: ErrorReply =
    ErrorReply::new("ERR the server of this transaction has changed or has closed the connection");

/// A transaction, from WATCH or MULTI on.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    /// The servers can change, so they get the commands only with EXEC.
    is_movable: bool,
    home: Option<usize>,
    link: Option<usize>,
    is_collecting: bool,
    fault: Option<Fault>,
    /// The commands that no server has yet, and their number.
    queued: OutputBuffer,
    queued_count: u32,
    /// The requests PUBLISH. Outside of a cluster, only the server of the channels has subscribers.
    messages: Messages,
    /// The keys of the first WATCH, and whether a node that imports their slot has them. Other keys may not be there yet.
    watched: BTreeSet<Vec<u8>>,
    is_asking: bool,
}

/// Encoded requests, and their number.
pub(super) type Messages = (Vec<u8>, u32);

/// The reason why EXEC must fail. A later one in this list replaces an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// The server of the keys does not watch them.
    Unwatched,
    /// A command was refused.
    Refused,
    /// The connection with the earlier commands was lost, so no further command is accepted.
    Lost,
}

impl Transaction {
    pub fn fail(&mut self, fault: Fault) {
        self.fault = self.fault.max(Some(fault));
    }

    /// A connection of the client has ended.
    pub fn lose_link(&mut self, link: usize) {
        if self.link.take_if(|own| *own == link).is_some() {
            self.fail(if self.is_movable { Fault::Unwatched } else { Fault::Lost });
        }
    }

    /// The pool has a new configuration, in which the keys can have another home.
    pub fn lose_home(&mut self) {
        if self.home.take().is_some() {
            self.fail(Fault::Lost);
        }
    }

    /// Whether MULTI has begun it.
    pub fn is_collecting(&self) -> bool {
        self.is_collecting
    }

    pub fn bytes(&self) -> usize {
        self.queued.len() + self.messages.0.len()
    }

    /// MULTI with the queued commands, and the number of these.
    fn take_queued(&mut self) -> (Vec<u8>, u32) {
        ([MULTI, &std::mem::take(&mut self.queued).to_vec()].concat(), std::mem::take(&mut self.queued_count))
    }

    /// Accepts a command whose keys have this home.
    fn admit(&mut self, call: &Call<'_>, home: Option<usize>) -> Result<(), ErrorReply> {
        if self.fault == Some(Fault::Lost) {
            return Err(LOST);
        }
        if home.is_some_and(|home| *self.home.get_or_insert(home) != home) {
            return Err(UNSUITABLE);
        }
        if let Some(command) = call.command.filter(|_| self.is_asking) {
            keys::for_each(command, &call.request, |key| {
                if !self.watched.contains(key) {
                    self.fail(Fault::Unwatched);
                }
            });
        }
        let bytes: usize = call.request.iter().map(<[u8]>::len).sum();
        if self.bytes() + bytes > QUEUED_MAX_BYTES { Err(TOO_LARGE) } else { Ok(()) }
    }
}

impl ProxyServer {
    /// Runs a request after MULTI, or one that begins or ends a transaction.
    pub(super) fn run_in_transaction(&mut self, call: Call<'_>) -> RequestStatus {
        let Call { now, client, .. } = call;
        let Transaction { link, is_collecting, is_movable, .. } = *self.transaction(client);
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
                    Some(link) => self.forward_as(call, link, Task::Bound),
                    None => self.reply(client, OK),
                }
            }
            (Some(CommandId::Watch), false) => outcome = self.watch(call),
            (_, false) => outcome = Err(format!("ERR {} without MULTI", call.name().to_uppercase()).into()),
        }
        let Err(refusal) = outcome else { return RequestStatus::Done };
        let transaction = self.transaction(client);
        if is_collecting {
            transaction.fail(Fault::Refused);
        } else if transaction.link.is_none() && transaction.fault.is_none() {
            self.discard(now, client);
        }
        self.refuse(client, &refusal)
    }

    /// The connection of the transaction of a client.
    pub(super) fn own_link(&self, client: Handle) -> Option<usize> {
        self.clients[client.0 as usize].transaction.as_ref()?.link
    }

    /// Answers a request that cannot run. In a transaction, EXEC then fails, too.
    pub(super) fn refuse_request(
        &mut self,
        now: Now,
        client: Handle,
        request: &Request<'_>,
        refusal: &ErrorReply,
    ) -> RequestStatus {
        let state = &mut self.clients[client.0 as usize];
        match &mut state.transaction {
            Some(transaction) if transaction.is_collecting => transaction.fail(Fault::Refused),
            // WATCH may still be on its way.
            Some(_) if !state.replies.is_empty() => return self.pause(client, PauseCause::Replies),
            _ => {}
        }
        let is_exec = request.argument(0).eq_ignore_ascii_case(b"exec");
        if !self.config.dialect.aborts_on_refused_exec || !is_exec {
            return self.refuse(client, refusal);
        }
        // EXEC itself is wrong. This ends the transaction, as in Redis.
        self.discard(now, client);
        let text = "EXECABORT Transaction discarded because of: {}";
        self.refuse(client, &ErrorReply::with_words(text, &[refusal.reason()]))
    }

    /// Gives the transaction of a client a connection to this server, instead of its present one.
    pub(super) fn bind_transaction(&mut self, client: Handle, server: usize, is_asking: bool) -> usize {
        if let Some(old) = self.transaction(client).link.take() {
            self.free_own_link(old);
        }
        let link = self.private_link(server, client).unwrap_or_else(|| self.take_own_link(client, server));
        let transaction = self.transaction(client);
        (transaction.link, transaction.is_asking) = (Some(link), is_asking);
        transaction.fault.take_if(|fault| *fault == Fault::Unwatched);
        link
    }

    /// The reply to WATCH or EXEC if the server of the watched keys cannot run it. The client then repeats its transaction.
    pub(super) fn lose_watch(&mut self, client: Handle, command: Option<CommandId>) -> &'static [u8] {
        if command == Some(CommandId::Watch) {
            self.transaction(client).fail(Fault::Unwatched);
            return OK;
        }
        if self.is_resp3(client) { b"_\r\n" } else { b"*-1\r\n" }
    }

    /// Sends the messages of a transaction to the server of the channels, if EXEC has succeeded on another one.
    pub(super) fn publish_after_exec(&mut self, now: Now, client: Handle, reply: &[u8]) {
        let (requests, count) = std::mem::take(&mut self.clients[client.0 as usize].messages);
        if count > 0
            && matches!(reply, [b'*', b'1'..=b'9', ..])
            && let Some(server) = self.primary_of(b"")
        {
            let link = self.choose_link(server, client);
            let expected = Expected {
                task: Task::Ignored,
                skipped: count - 1,
                ..Expected::unanswered(now, self.limit_ms)
            };
            self.send(link, expected, |output| output.extend(&requests));
        }
    }

    /// Whether the client must get its replies before this request runs.
    pub(super) fn must_wait_for_replies(&mut self, client: Handle, route: Route) -> Option<RequestStatus> {
        let state = &mut self.clients[client.0 as usize];
        let is_careful = state.waits_for_replies
            || state
                .transaction
                .as_ref()
                .map_or(route.needs_own_link(), |transaction| !transaction.is_collecting);
        if !is_careful || state.replies.is_empty() {
            (state.waits_for_replies, state.wait) = (false, None);
            return None;
        }
        Some(self.pause(client, PauseCause::Replies))
    }

    /// The transaction of a client, which begins if there is none.
    fn transaction(&mut self, client: Handle) -> &mut Transaction {
        let new = || Box::new(Transaction { is_movable: self.discovery.is_some(), ..Transaction::default() });
        self.clients[client.0 as usize].transaction.get_or_insert_with(new)
    }

    fn watch(&mut self, call: Call<'_>) -> Result<(), ErrorReply> {
        let Call { now, client, request, .. } = call;
        let home = self.home_of_keys(call)?.flatten().ok_or(UNSUITABLE)?;
        let transaction = self.transaction(client);
        let is_first = transaction.home.is_none();
        transaction.admit(&call, Some(home))?;
        let Transaction { link, is_movable, is_asking, .. } = *transaction;
        match link {
            _ if !is_movable => self.forward_in_transaction(call, home)?,
            _ if is_first => {
                transaction.watched = request.iter().skip(1).map(<[u8]>::to_vec).collect();
                transaction.fail(Fault::Unwatched);
                self.send_to_primary(&call, home, encoded(&request), (Task::FirstWatch, 0));
            }
            Some(link) => {
                if is_asking {
                    self.send_ignored(now, link, ASKING);
                }
                self.forward_as(call, link, Task::Watched);
            }
            None => self.reply(client, OK),
        }
        Ok(())
    }

    /// Takes a command between MULTI and EXEC.
    fn queue(&mut self, call: Call<'_>) -> Result<(), ErrorReply> {
        let (is_one, is_cluster) = (self.pool.has_one_home(), self.is_cluster());
        let is_message = matches!(call.id(), Some(CommandId::Publish | CommandId::Spublish));
        let home = match call.route {
            Route::Keys | Route::Own | Route::Waiting | Route::Split(_) => self.home_of_keys(call)?,
            Route::Key(place) => Some(self.pool.home_of(call.request.argument(place), &mut self.rng)),
            Route::Any => None,
            Route::Here if matches!(call.id(), Some(CommandId::Ping | CommandId::Echo)) => None,
            Route::All(_) | Route::Scan | Route::Channels if is_one || is_message => None,
            _ => return Err(UNSUITABLE),
        };
        let home = home.map(|home| home.ok_or(UNSUITABLE)).transpose()?.or(is_one.then_some(0));
        let transaction = self.transaction(call.client);
        transaction.admit(&call, home)?;
        if is_message && !is_one && !is_cluster {
            transaction.messages.0.extend(encoded(&call.request));
            transaction.messages.1 += 1;
        }
        if let Some(home) = transaction.home.filter(|_| !transaction.is_movable) {
            return self.forward_in_transaction(call, home);
        }
        call.request.write_to(&mut transaction.queued);
        transaction.queued_count += 1;
        self.reply(call.client, b"+QUEUED\r\n");
        Ok(())
    }

    /// Sends a command on the connection of the transaction, which the first one chooses.
    fn forward_in_transaction(&mut self, call: Call<'_>, home: usize) -> Result<(), ErrorReply> {
        if let Some(link) = self.own_link(call.client) {
            self.forward_as(call, link, Task::Bound);
            return Ok(());
        }
        let text = |error: Vec<u8>| ErrorReply::with_words("{}", &[error[1..].trim_ascii_end()]);
        let server = self.reach(home, false).map_err(text)?;
        let link = self.bind_transaction(call.client, server, false);
        let transaction = self.transaction(call.client);
        if transaction.is_collecting {
            let (requests, skipped) = transaction.take_queued();
            let expected = Expected { skipped, ..Expected::unanswered(call.now, self.limit_ms) };
            self.send(link, expected, |output| output.extend(&requests));
        }
        self.forward_as(call, link, Task::Bound);
        Ok(())
    }

    fn execute_transaction(&mut self, call: Call<'_>) {
        let Call { now, client, request, .. } = call;
        let channels = self.pool.home_of(b"", &mut self.rng);
        let transaction = self.transaction(client);
        let Transaction { home, link, fault, is_movable, is_asking, .. } = *transaction;
        if let Some(fault) = fault {
            self.discard(now, client);
            if fault == Fault::Unwatched {
                let reply = self.lose_watch(client, call.id());
                return self.reply(client, reply);
            }
            self.refuse(client, &errors::EXEC_ABORT);
            return;
        }
        let ((mut requests, count), home) = (transaction.take_queued(), home.or(channels));
        requests.extend(encoded(&request));
        let messages =
            if home == channels { Messages::default() } else { std::mem::take(&mut transaction.messages) };
        let state = &mut self.clients[client.0 as usize];
        (state.transaction, state.messages, state.waits_for_replies) = (None, messages, true);
        match (link, home) {
            (Some(link), _) if is_movable => {
                let number = state.replies.expect();
                if is_asking {
                    self.send_ignored(now, link, ASKING);
                }
                let expected =
                    Expected { task: Task::Watched, skipped: count + 1, ..self.expected(&call, number, 0) };
                self.send(link, expected, |output| output.extend(&requests));
            }
            (Some(link), _) => self.forward_as(call, link, Task::Bound),
            (None, _) if count == 0 => self.reply(client, b"*0\r\n"),
            (None, Some(home)) => self.send_to_primary(&call, home, requests, (Task::Usual, count + 1)),
            (None, None) => self.reply(client, &error(NO_SERVER)),
        }
        if let Some(link) = link {
            self.free_own_link(link);
        }
    }

    /// Ends the transaction of a client without EXEC. Its connection is free after the last reply.
    fn discard(&mut self, now: Now, client: Handle) {
        let state = &mut self.clients[client.0 as usize];
        let Some(transaction) = state.transaction.take() else { return };
        let Some(link) = transaction.link else { return };
        state.waits_for_replies = true;
        let has_multi = transaction.is_collecting && !transaction.is_movable;
        let request = if has_multi { b"*1\r\n$7\r\nDISCARD\r\n" } else { b"*1\r\n$7\r\nUNWATCH\r\n" };
        self.send(link, Expected::unanswered(now, self.limit_ms), |output| output.extend(request));
        self.free_own_link(link);
    }
}
