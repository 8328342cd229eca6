//! Checks a request on the forwarding port, and decides whether it runs on this node or goes to the relay.

use super::Forwarding;
use super::older_nodes::{all_keep_order, has_older_nodes};
use super::pubsub::is_pubsub;
use super::routes::unavailable;
use super::sequence::can_return;
use crate::requests::{encoded, has_one_key};
use crate::spanning::error_reply;
use crate::surroundings::{Base, Below, Router};
use shoal_protocol::command::{Flags, Properties};
use shoal_protocol::error_code::is_outage;
use shoal_protocol::errors::long_reply;
use shoal_protocol::value::encode_request;
use shoal_protocol::{Command, CommandId, ErrorReply, OutputBuffer, OwnedRequest, Request, SlotCursor};
use shoal_script_store::{digest_of, parse_digest};
use shoal_server_core::{ClientCore, Close, Handle, RequestStatus, Session, check_subscriber};
use shoal_state_machine::Now;
use shoal_upstream::{Call, PauseCause, Route};

/// A reply with one large value has its header and the value in sealed blocks.
const ONE_VALUE_BLOCKS: usize = 2;

/// Whether a request runs on this node.
pub enum Placement {
    /// The caller runs it between [`Forwarding::begin_here`] and [`Forwarding::end_here`].
    Here(&'static Command),
    /// It was sent, answered or deferred.
    Elsewhere(RequestStatus),
}

/// A request, with what the node knows about it.
#[derive(Clone, Copy)]
pub struct Arrival<'a> {
    pub client: Handle,
    pub request: Request<'a>,
    /// The command, if the caller has found it and checked its arity.
    pub known: Option<&'static Command>,
    /// Replies wait for a majority.
    pub is_holding: bool,
    /// The client has written to this node, and a failover could still undo that.
    pub has_unconfirmed_write: bool,
}

impl Forwarding {
    /// Checks a request, and sends it unless it must run here.
    pub fn take_request<B: Base>(
        &mut self,
        below: &mut Below<'_, B>,
        router: &impl Router<B>,
        arrival: Arrival<'_>,
    ) -> Placement {
        let client = arrival.client;
        self.has_new_output = true;
        self.is_holding = arrival.is_holding;
        let place = self.choose_place(below, router, arrival);
        self.end_watch(client);
        self.settle(below);
        if self.limit_transaction(below, client) {
            place
        } else {
            Placement::Elsewhere(RequestStatus::Blocked)
        }
    }

    /// Sends the most frequent kind of request with few checks: a client with all rights uses one key in
    /// `slot`. Returns `None` if the request needs [`Forwarding::take_request`].
    #[inline]
    pub fn send_plain(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        client: Handle,
        command: &'static Command,
        request: Request<'_>,
        slot: u16,
    ) -> Option<RequestStatus> {
        let is_own = below.view().filter(|view| self.peers.has_followed(view))?.owns(slot);
        let route = self.routes.find(command, &request).filter(|route| *route == Route::Keys)?;
        let now = below.now;
        let is_read = command.flags.contains(Flags::READONLY);
        self.context(below.base.core_mut()).is_clear_for(client).then_some(())?;
        let call = Call { now, client, command: Some(command), is_read, route, request, restriction: &[] };
        let status = match self.keep_order(below, &call, Some(slot), is_own) {
            Some(status) => status,
            None if is_own => return None,
            None => self.context(below.base.core_mut()).run_at(call, slot.into()),
        };
        below.stats_mut().forwarded_requests += u64::from(status != RequestStatus::Deferred);
        self.has_new_output = true;
        self.settle(below);
        Some(status)
    }

    /// Answers a request with an error, after the replies to earlier ones.
    pub fn refuse(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        client: Handle,
        request: &Request<'_>,
        error: &ErrorReply,
    ) -> RequestStatus {
        let now = below.now;
        below.core_mut().stats.count_error(&error.code());
        let is_closed = is_outage(error.as_bytes())
            && below.session(client).is_some_and(|session| below.core().closes_in_outage(session));
        let mut context = self.context(below.core_mut());
        context.admit_client(client);
        if is_closed {
            context.fail(client, &error_reply(error));
            self.settle(below);
            return RequestStatus::Blocked;
        }
        let status = context.refuse_request(now, client, request, error);
        self.settle(below);
        status
    }

    /// Takes the output of a client aside if the next reply must wait for earlier ones.
    pub fn begin_here(&mut self, base: &mut (impl Base + ?Sized), client: Handle) -> Option<OutputBuffer> {
        if !self.upstream.clients().owes_replies(client) {
            return None;
        }
        let output = base.core_mut().output_mut(client)?;
        Some(std::mem::replace(output, std::mem::take(&mut self.spare_output)))
    }

    /// Whether a client waits for the replies of other nodes.
    #[inline]
    pub fn owes_replies(&self, client: Handle) -> bool {
        self.upstream.clients().owes_replies(client)
    }

    /// Puts the reply of a request into the queue, if [`Forwarding::begin_here`] has returned the earlier
    /// output.
    pub fn end_here(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        client: Handle,
        command: &Command,
        earlier: Option<OutputBuffer>,
    ) {
        if let (Some(earlier), Some(output)) = (earlier, below.core_mut().output_mut(client)) {
            let mut reply = std::mem::replace(output, earlier);
            // The queue needs a copy, even of the values that the reply shares with keys.
            if reply.block_count() > ONE_VALUE_BLOCKS && reply.len() > below.copied_reply_room().bytes {
                reply.clear();
                reply.extend(&error_reply(&long_reply(command)));
            }
            // A deferred request has no reply yet.
            if !reply.is_empty() {
                let copy = (!reply.is_contiguous()).then(|| reply.to_vec());
                self.upstream.enqueue(below.core_mut(), client, copy.as_deref().unwrap_or(reply.front()));
            }
            reply.recycle();
            self.spare_output = reply;
        }
        if let (CommandId::Hello | CommandId::Select, Some(session)) = (command.id, below.session(client)) {
            self.upstream.client_mut(client).select(session.database as u32);
            self.upstream.follow_session(below.base.core_mut(), below.now, client);
        }
        self.settle(below);
    }

    /// Counts the transaction of a client for the limit of all clients.
    /// Returns false if this client is disconnected.
    fn limit_transaction(&self, below: &mut Below<'_, impl Base + ?Sized>, client: Handle) -> bool {
        let core = below.base.core_mut();
        let bytes = self.relay.queued_bytes(client);
        let session = core.clients.session_mut(client);
        if session.is_none_or(|session| std::mem::replace(&mut session.memory.relayed_bytes, bytes) == bytes)
        {
            return true;
        }
        core.record_client_memory(client);
        if core.client_memory_is_limited() {
            core.evict_clients(below.now, below.host, None);
        }
        core.close_of(client) != Close::Now
    }

    fn choose_place<B: Base>(
        &mut self,
        below: &mut Below<'_, B>,
        router: &impl Router<B>,
        arrival: Arrival<'_>,
    ) -> Placement {
        let Arrival { client, known, request, .. } = arrival;
        let now = below.now;
        let mut context = self.context(below.core_mut());
        context.admit_client(client);
        if context.upstream.clients().has_enough(client, 1) {
            return Placement::Elsewhere(context.pause(client, PauseCause::Client));
        }
        if let Some(status) = context.await_confirmation(client) {
            return Placement::Elsewhere(status);
        }
        let (command, route, restriction) = match self.check(below.core_mut(), now, client, known, &request) {
            Ok(found) => found,
            Err(error) => return Placement::Elsewhere(self.refuse(below, client, &request, &error)),
        };
        if matches!(command.id, CommandId::Wait | CommandId::Waitaof) && !all_keep_order(below.base) {
            return Placement::Elsewhere(self.refuse(below, client, &request, &unavailable(command)));
        }
        // After a redirection, the upstream can have two nodes of one shard.
        self.follow_view(below, matches!(route, Route::All(_) | Route::Scan));
        let is_read = command.flags.contains(Flags::READONLY);
        let call =
            Call { now, client, command: Some(command), is_read, route, request, restriction: &restriction };
        if self.joins_scripts(below.core(), &call, command) {
            self.add_to_scripts(below.core(), &call, command);
            below.stats_mut().forwarded_requests += 1;
            return Placement::Elsewhere(RequestStatus::Done);
        }
        if let Some(status) = self.context(below.core_mut()).check_order(call) {
            self.looks.allow(now.monotonic, &mut self.upstream, client);
            return Placement::Elsewhere(status);
        }
        self.place_in_order(below, router, arrival, command, call)
    }

    /// Chooses the place of a request that has passed its checks, and need not wait for a connection.
    fn place_in_order<B: Base>(
        &mut self,
        below: &mut Below<'_, B>,
        router: &impl Router<B>,
        arrival: Arrival<'_>,
        command: &'static Command,
        call: Call<'_>,
    ) -> Placement {
        let Call { client, route, request, .. } = call;
        let is_for_transaction = self.context(below.core_mut()).is_for_transaction(&call);
        let has_keys = !is_for_transaction && matches!(route, Route::Keys | Route::Split(_));
        let session = if has_keys { below.session(client) } else { None };
        let slot = session.and_then(|session| router.slot(below.base, session, command, request));
        let is_own = slot.is_some_and(|slot| below.view().is_some_and(|view| view.owns(slot)));
        if let Some(cause) = self.cause_to_wait(below.base, arrival, &call, is_own) {
            return Placement::Elsewhere(self.context(below.core_mut()).pause(client, cause));
        }
        let ordered = self.order(below.base, &call, command);
        let mut context = self.context(below.core_mut());
        let status = if let Some(status) = ordered {
            status
        } else if is_for_transaction {
            let status = context.run_in_transaction(call);
            if context.relay.queued_bytes(client) as u64 > context.core.config.client_query_buffer_limit_bytes
            {
                context.upstream.expel(context.core, client, "has a transaction that is too large");
                return Placement::Elsewhere(RequestStatus::Blocked);
            }
            status
        } else if is_pubsub(command, route) {
            return self.place_pubsub(below, command, call);
        } else if matches!(route, Route::Here | Route::Any) {
            // Such a command can block, close the connection or change it. So all earlier replies come first.
            if context.upstream.clients().owes_replies(client) {
                return Placement::Elsewhere(context.pause(client, PauseCause::Replies));
            }
            if command.id == CommandId::Reset {
                context.forget(client);
            }
            return Placement::Here(command);
        } else {
            match self.keep_order(below, &call, slot, is_own) {
                Some(status) => status,
                None if slot.is_some_and(|slot| self.is_local(below, router, arrival, command, slot)) => {
                    return Placement::Here(command);
                }
                None => self.send(below.base, call, slot),
            }
        };
        below.stats_mut().forwarded_requests += u64::from(status != RequestStatus::Deferred);
        if status != RequestStatus::Deferred && matches!(command.id, CommandId::Eval | CommandId::EvalRo) {
            keep_script(below.base, request.argument(1));
        }
        if !is_for_transaction && status != RequestStatus::Deferred {
            self.follow_script_command(below, command, &request);
        }
        Placement::Elsewhere(status)
    }

    /// The relay sends SCRIPT LOAD and SCRIPT FLUSH only to the owners of slots. But other nodes keep the
    /// scripts that they have coordinated, and a loaded script must last as long as the connection of its
    /// client.
    fn follow_script_command(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        command: &Command,
        request: &Request<'_>,
    ) {
        let is_left_out = || {
            below.view().and_then(|view| view.my_facts()).is_some_and(|myself| myself.slots.is_empty())
                && !below.is_script_running()
        };
        match command.id {
            CommandId::ScriptLoad if is_left_out() => {
                // The primaries report the errors of a text.
                _ = below.scripts_mut().add(digest_of(request.argument(2)), request.argument(2), true);
            }
            CommandId::ScriptFlush => {
                if is_left_out() {
                    below.scripts_mut().flush();
                }
                self.surveys.tell(
                    below,
                    &mut self.upstream,
                    false,
                    &encoded(&Vec::from_iter(request.iter())),
                );
            }
            _ => {}
        }
    }

    /// Gives the relay a request outside of a transaction. `slot` is that of all its keys.
    fn send(&mut self, base: &mut (impl Base + ?Sized), call: Call<'_>, slot: Option<u16>) -> RequestStatus {
        let is_by_slots = call.route == Route::Scan && !has_older_nodes(base);
        let cursor = is_by_slots.then(|| SlotCursor::parse(call.request.argument(1))).flatten();
        let may_lack_script = self.may_lack_script(base, &call, slot);
        let has_one_slot =
            slot.is_some() && call.command.is_some_and(|command| has_one_key(command, &call.request));
        let only_slot = if has_one_slot { slot } else { None };
        let mut context = self.context(base.core_mut());
        let status = match (only_slot, cursor) {
            (Some(slot), _) => context.run_at(call, slot.into()),
            (None, Some(cursor)) => {
                let words = OwnedRequest::new(cursor.request(call.request.iter().skip(2)));
                let command = Some(CommandId::Clusterscan.row());
                let call = Call { command, route: Route::Key(1), request: words.as_request(), ..call };
                context.run_at(call, cursor.slot.into())
            }
            (None, None) => context.run_by_route(call),
        };
        if may_lack_script || call.command.is_some_and(|command| can_return(base, command, &call.request)) {
            self.upstream.client_mut(call.client).wait_for_replies();
        }
        status
    }

    /// Whether the node of a slot could return EVALSHA without running it, because it does not know the
    /// script.
    fn may_lack_script(&mut self, base: &(impl Base + ?Sized), call: &Call<'_>, slot: Option<u16>) -> bool {
        let is_call = matches!(call.id(), Some(CommandId::Evalsha | CommandId::EvalshaRo));
        let digest = is_call.then(|| parse_digest(call.request.argument(1))).flatten();
        digest.is_some_and(|digest| {
            let server = slot.and_then(|slot| self.upstream.primary_at(slot.into()));
            !self.known_scripts.record_call(base.scripts(), digest, server) || server.is_none()
        })
    }

    /// Checks the command and the rights. Returns the command, its route and [`Call::restriction`].
    fn check(
        &self,
        core: &mut ClientCore,
        now: Now,
        client: Handle,
        known: Option<&'static Command>,
        request: &Request<'_>,
    ) -> Result<(&'static Command, Route, Vec<u8>), ErrorReply> {
        let command = known.map_or_else(|| core.names.find(request).map_err(|(_, error)| error), Ok)?;
        let Some(mut session) = core.clients.take(client) else {
            return Err(shoal_protocol::errors::NO_AUTH);
        };
        let allowed = core
            .check_connection_limit(&mut session, command, request)
            .and_then(|()| core.check_login(&session, command.flags))
            .and_then(|()| core.check_rights(now, &session, command, request))
            .and_then(|()| check_subscriber(&session, command));
        let may_run_scripts = command.has(Properties::SCRIPT) || command.id == CommandId::Exec;
        let restriction = if may_run_scripts { restriction_of(core, &session) } else { Vec::new() };
        session.last_command = Some(command);
        core.clients.put_back(client, session);
        allowed?;
        let route = self.routes.find(command, request).ok_or_else(|| unavailable(command))?;
        Ok((command, route, restriction))
    }

    /// Whether this node can run a request on keys at once.
    fn is_local<B: Base>(
        &mut self,
        below: &Below<'_, B>,
        router: &impl Router<B>,
        arrival: Arrival<'_>,
        command: &'static Command,
        slot: u16,
    ) -> bool {
        let Arrival { client, request, is_holding, .. } = arrival;
        let is_stable =
            below.view().is_some_and(|view| view.owns(slot) && !view.migrating.contains_key(&slot));
        if !is_stable || below.is_loading() {
            return false;
        }
        let Some(session) = below.session(client) else { return false };
        // A reply in the queue would escape the hold if this node lost its lead meanwhile.
        // A script can be suspended.
        let can_be_queued =
            !is_holding && !below.is_durable() && shoal_commands::handler(command.id).is_some();
        (can_be_queued || !self.upstream.clients().owes_replies(client))
            && self.upstream.may_bypass(client, slot.into())
            && router.serves(below.base, below.now, session, command, request)
    }
}

/// The request that limits scripts on another node to the rights of a client.
/// Empty if the client has all rights.
fn restriction_of(core: &ClientCore, session: &Session) -> Vec<u8> {
    let mut bytes = Vec::new();
    if !core.is_unrestricted(session) {
        let rights = core.users.user(session.user).map_or(vec![b"-@all".to_vec()], |user| user.rights());
        let start = vec![b"RESTRICT".to_vec(), core.users.name(session.user).to_vec()];
        encode_request(&[start, rights].concat(), &mut bytes);
    }
    bytes
}

/// Keeps the script of a forwarded EVAL. Its client may send only EVALSHA while its connection lasts, also
/// after a failover.
fn keep_script(base: &mut (impl Base + ?Sized), text: &[u8]) {
    if !base.is_script_running() {
        // The primary reports the errors of a text.
        _ = base.scripts_mut().add(digest_of(text), text, false);
    }
}
