//! The requests on the forwarding port that the fast paths have not served.

use crate::base::Needs;
use crate::cluster::{Knowledge, UNINFORMED};
use crate::commands::needs_shared_settings;
use crate::host::Host;
use crate::node::Node;
use crate::requests::Path;
use shoal_coordinator::{Arrival, Majority, Placement, Question, has_one_key};
use shoal_protocol::slot::key_slot;
use shoal_protocol::{Command, Request};
use shoal_server_core::{Close, Handle, RequestStatus, Session};
use shoal_state_machine::Now;

impl Node {
    /// Whether the requests of a client must be ordered behind forwarded ones, or other nodes write to it.
    #[inline]
    pub(crate) fn is_forwarded(&self, handle: Handle) -> bool {
        self.cluster.forwarding.as_ref().is_some_and(|forwarding| !forwarding.is_idle(handle))
    }

    /// Sends a request to the nodes of its keys, or runs it here. Puts the session back.
    /// `slot` is that of its keys, if it is known.
    #[inline(never)]
    pub(crate) fn forward(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        mut session: Box<Session>,
        request: Request<'_>,
        slot: Option<u16>,
    ) -> RequestStatus {
        self.requests.interrupt();
        let has_unconfirmed_write = self.replication.quorum.has_confirmed(session.last_write.offset)
            == Some(false)
            && !session.output.is_approved();
        let has_pause = self.base.pauses().by_client().is_some();
        let core = self.base.core_mut();
        let known = self.requests.fast_path_command(&core.names, &request);
        let needs_no_checks = self.cluster.knowledge() == Knowledge::Informed
            && session.admission().allows_all_commands()
            && session.subscriptions.is_empty()
            && core.is_admitted(&session)
            && core.is_unrestricted(&session)
            && !session.output.has_gap()
            && !has_unconfirmed_write
            && !has_pause;
        let plain = known.filter(|command| needs_no_checks && has_one_key(command, &request));
        session.last_command = plain.or(session.last_command);
        core.clients.put_back(handle, session);
        if let (Some(command), Some(forwarding)) = (plain, &mut self.cluster.forwarding)
            && let slot = slot.unwrap_or_else(|| key_slot(request.argument(1)))
            && let Some(status) = forwarding.send_plain(
                &mut self.base.below(now, host).for_forwarding(),
                handle,
                command,
                request,
                slot,
            )
        {
            self.requests.leave_short_paths();
            return status;
        }
        self.forward_with_checks(now, host, handle, known, request, has_unconfirmed_write)
    }

    #[inline(never)]
    fn forward_with_checks(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        known: Option<&'static Command>,
        request: Request<'_>,
        has_unconfirmed_write: bool,
    ) -> RequestStatus {
        let knowledge = self.cluster.knowledge();
        let mut lacks_settings = false;
        // This node checks the permissions, so it needs the current users even while it loads.
        if knowledge != Knowledge::Informed
            && let (Ok(command), Some(session)) =
                (self.base.core().names.find(&request), self.base.session(handle))
        {
            let needs = Needs::new(session, command, request, command.flags);
            lacks_settings = needs_shared_settings(session, &needs);
            if lacks_settings && knowledge != Knowledge::Overdue {
                self.base.defer(handle, &mut None);
                return RequestStatus::Deferred;
            }
        }
        if self.is_paused_by_client(handle, &request) {
            self.base.defer(handle, &mut None);
            return RequestStatus::Deferred;
        }
        let Some(forwarding) = &mut self.cluster.forwarding else { return RequestStatus::Done };
        let is_holding = self.replication.quorum.holding().is_some();
        let below = &mut self.base.below(now, host);
        if lacks_settings {
            return forwarding.refuse(&mut below.for_forwarding(), handle, &request, &UNINFORMED);
        }
        let router = &self.cluster.router;
        let arrival = Arrival { client: handle, request, known, is_holding, has_unconfirmed_write };
        let command = match forwarding.take_request(&mut below.for_forwarding(), router, arrival) {
            Placement::Here(command) => command,
            Placement::Elsewhere(status) => {
                if self.is_forwarded(handle) {
                    self.requests.leave_short_paths();
                }
                return status;
            }
        };
        if let Some(question) = Question::of(&self.base, handle, command, &request) {
            return self.run_and_ask(now, host, handle, request, question);
        }
        let earlier_output = forwarding.begin_here(&mut self.base, handle);
        let status = self.run_here(now, host, handle, request);
        if let Some(forwarding) = &mut self.cluster.forwarding {
            forwarding.end_here(
                &mut self.base.below(now, host).for_forwarding(),
                handle,
                command,
                earlier_output,
            );
        }
        self.take_back_script(now, host, handle, command, &request);
        status
    }

    /// Whether CLIENT PAUSE defers a request here.
    /// At its primary, it would stop the reads behind it on a shared connection.
    fn is_paused_by_client(&self, handle: Handle, request: &Request<'_>) -> bool {
        let Some((kind, session)) = self.base.pauses().by_client().zip(self.base.session(handle)) else {
            return false;
        };
        let command = self.base.core().names.find(request);
        command.is_ok_and(|command| {
            let flags = self.base.dataset().flags_of(command, request);
            Needs::new(session, command, *request, flags).is_paused_by(kind)
        })
    }

    /// Gives the coordinator the script or command that has just ended, if it has not run.
    pub(super) fn take_back_script(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        command: &'static Command,
        request: &Request<'_>,
    ) {
        if let (Some(verdict), Some(forwarding)) =
            (self.scripts.given_back.take(), &mut self.cluster.forwarding)
        {
            forwarding.take_back(
                &mut self.base.below(now, host).for_forwarding(),
                handle,
                command,
                request,
                verdict,
            );
            self.requests.leave_short_paths();
        }
    }

    /// Sends the messages of scripts and transactions that have waited for the majority.
    pub(crate) fn release_messages(&mut self, host: &mut dyn Host) {
        let quorum = &self.replication.quorum;
        let offset = (!self.base.changes().is_collecting()).then(|| self.base.stream().changed_until());
        let majority = Majority {
            holding: quorum.holding(),
            offset,
            has_confirmed: &|offset| quorum.has_confirmed(offset),
        };
        if let Some(forwarding) = &mut self.cluster.forwarding {
            forwarding.release_messages(&mut self.base.below(host.now(), host).for_forwarding(), &majority);
        }
    }

    /// Runs a request whose reply needs the answers of the other nodes too.
    fn run_and_ask(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        request: Request<'_>,
        question: Question,
    ) -> RequestStatus {
        let earlier = self.base.core_mut().output_mut(handle).map(std::mem::take).unwrap_or_default();
        let status = self.run_here(now, host, handle, request);
        if let Some(output) = self.base.core_mut().output_mut(handle)
            && let Some(forwarding) = &mut self.cluster.forwarding
        {
            let own = std::mem::replace(output, earlier).to_vec();
            // A refusal that has ended the connection leaves no reply.
            if self.base.core().close_of(handle) == Close::No {
                let below = &mut self.base.below(now, host);
                forwarding.ask_others(&mut below.for_forwarding(), handle, question, &own);
            }
        }
        self.requests.leave_short_paths();
        status
    }

    fn run_here(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        request: Request<'_>,
    ) -> RequestStatus {
        let Some(mut session) = self.base.core_mut().clients.take(handle) else { return RequestStatus::Done };
        let is_fast = self.requests.is_in_pipeline(handle) && self.path_for(&session) == Path::Fast;
        let command =
            is_fast.then(|| self.requests.fast_path_command(&self.base.core().names, &request)).flatten();
        let run = |command| self.run_on_fast_path::<false>(now, host, handle, &mut session, command, request);
        if !command.is_some_and(run) {
            return self.execute_on_full_path(now, host, handle, session, request);
        }
        let is_closing = self.base.core_mut().end_request(now, host, handle, session, false);
        if is_closing { RequestStatus::Blocked } else { RequestStatus::Done }
    }
}
