//! The requests on the forwarding port that the short paths have not served.

use crate::cluster::{Knowledge, Place, UNINFORMED};
use crate::commands::needs_shared_settings;
use crate::host::Host;
use crate::node::Node;
use crate::requests::Path;
use shoal_protocol::Request;
use shoal_server_core::{Handle, RequestStatus, Session};
use shoal_state_machine::Now;

impl Node {
    /// Whether the requests of a client must be ordered behind forwarded ones, or other nodes write to it.
    #[inline]
    pub(crate) fn is_forwarded(&self, handle: Handle) -> bool {
        self.cluster.forwarding.as_ref().is_some_and(|forwarding| !forwarding.is_idle(handle))
    }

    /// Sends a request to the nodes of its keys, or runs it here. Puts the session back.
    #[inline(never)]
    pub(crate) fn forward(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        mut session: Box<Session>,
        request: Request<'_>,
    ) -> RequestStatus {
        let knowledge = self.cluster.knowledge();
        // This node checks the rights, so it needs the current users even while it loads.
        let lacks_settings = knowledge != Knowledge::Informed
            && self
                .base
                .core
                .names
                .find(&request)
                .is_ok_and(|command| needs_shared_settings(&session, command));
        let must_wait = lacks_settings && knowledge != Knowledge::Overdue;
        if must_wait {
            self.base.pauses.defer(handle, &mut session);
        }
        self.base.core.clients.put_back(handle, session);
        self.requests.interrupt();
        if must_wait {
            return RequestStatus::Deferred;
        }
        let Some(forwarding) = &mut self.cluster.forwarding else { return RequestStatus::Done };
        let is_holding = self.replication.quorum.holding().is_some();
        let known = self.requests.fast_path_command(&self.base.core.names, &request);
        let below = &mut self.base.below(now, host);
        if lacks_settings {
            return forwarding.refuse(below, handle, &request, &UNINFORMED);
        }
        let place =
            forwarding.take_request(below, (&self.cluster.router, is_holding), handle, (known, request));
        let command = match place {
            Place::Here(command) => command,
            Place::Elsewhere(status) => {
                if self.is_forwarded(handle) {
                    self.requests.set_path(&self.base.core, Path::Full);
                }
                return status;
            }
        };
        let earlier_output = forwarding.begin_here(&mut self.base, handle);
        let status = self.run_here(now, host, handle, request);
        if let Some(forwarding) = &mut self.cluster.forwarding {
            forwarding.end_here(&mut self.base.below(now, host), handle, command, earlier_output);
        }
        status
    }

    fn run_here(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        request: Request<'_>,
    ) -> RequestStatus {
        let Some(mut session) = self.base.core.clients.take(handle) else { return RequestStatus::Done };
        let is_fast = self.requests.is_in_batch(handle) && self.path_for(&session) == Path::Fast;
        let command =
            is_fast.then(|| self.requests.fast_path_command(&self.base.core.names, &request)).flatten();
        let Some(command) = command else {
            return self.execute_on_full_path(now, host, handle, session, request);
        };
        self.run_on_fast_path::<false>(now, host, (handle, &mut session), command, request);
        let is_closing = self.base.core.end_request(now, host, handle, session, false);
        if is_closing { RequestStatus::Blocked } else { RequestStatus::Done }
    }
}
