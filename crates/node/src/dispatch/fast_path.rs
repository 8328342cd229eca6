//! The fast path for key commands of ordinary clients. The node uses it only while no special state applies. There must be
//! no transaction, pause, watched key, client-side caching, MONITOR or waiting client. The node must be a primary, must not
//! be loading data, and must have no memory limit.
//!
//! The node checks these conditions once for each batch of requests. It checks them again after each command that did not
//! use the fast path. Commands on the fast path do not change the conditions.

use super::Refusal;
use crate::cluster::RequestKeys;
use crate::context::{Caller, Source};
use crate::host::Host;
use crate::node::Node;
use shoal_protocol::{Command, CommandId, Request};
use shoal_server_core::{Close, Handle, RequestStatus, Session, UNCHECKED_OUTPUT_BYTES};
use shoal_state_machine::Now;
use shoal_store::Access;

impl Node {
    /// Checks the conditions of the fast path again, if this client has a batch. A command outside the fast path may have changed
    /// them.
    pub(crate) fn check_fast_path(&mut self, handle: Handle) {
        if self.requests.is_in_batch(handle) {
            let is_allowed =
                self.base.core.clients.session(handle).is_some_and(|session| self.can_use_fast_path(session));
            self.requests.allow_fast_path(&self.base.core, is_allowed);
        }
    }

    /// A new subsystem needs a decision here before the node compiles.
    fn can_use_fast_path(&self, session: &Session) -> bool {
        let Self {
            base,
            persistence,
            replication,
            cluster,
            expiry: _,
            eviction: _,
            shutdown: _,
            cron: _,
            requests: _,
            scripts: _,
        } = self;
        let is_free = base.core.is_admitted(session) && base.core.is_unrestricted(session);
        let config = &base.core.config;
        session.is_idle()
            && is_free
            && base.is_idle()
            && persistence.is_idle(config)
            && replication.is_idle(config)
            && cluster.is_idle()
    }

    /// Runs a command on the fast path, and puts the session back.
    pub(crate) fn execute_on_fast_path(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        handle: Handle,
        mut session: Box<Session>,
        command: &'static Command,
        request: Request<'_>,
    ) -> RequestStatus {
        debug_assert!(self.can_use_fast_path(&session), "since the batch began: {session:?}");
        let check = || {
            self.cluster.router.check(
                &self.base,
                now,
                &session,
                &RequestKeys::new(command, request),
                command.flags,
            )
        };
        if let Some(Err(misroute)) = self.base.is_cluster().then(check) {
            self.refuse(
                Caller { handle, session: &mut session, source: Source::Connection },
                Some(command),
                Refusal::Route(misroute),
            );
        } else {
            self.run_on_fast_path(now, host, (handle, &mut session), command, request);
        }
        if session.output.len() > UNCHECKED_OUTPUT_BYTES {
            self.base.core.check_own_output(now, host, &mut session);
        }
        if !self.base.core.over_output_limit.is_empty() {
            self.base.core.check_output_limits(now, host);
        }
        let is_closing = session.close != Close::No;
        self.base.core.clients.put_back(handle, session);
        if is_closing {
            self.requests.allow_fast_path(&self.base.core, false);
            return RequestStatus::Blocked;
        }
        RequestStatus::Done
    }

    /// Runs a key command without the steps that only special state needs.
    pub(super) fn run_on_fast_path(
        &mut self,
        now: Now,
        host: &mut dyn Host,
        (handle, session): (Handle, &mut Session),
        command: &'static Command,
        request: Request<'_>,
    ) {
        let Some(handler) = shoal_store::commands::handler(command.id) else { return };
        let (began_us, base) = (self.requests.begin_command(host), &mut self.base);
        let before = base.changes.has_consumers().then(|| {
            base.changes.aof.set_time(&base.core.config, now);
            base.changes.positions()
        });
        base.effects.reset();
        base.effects.track_changed_keys = false;
        let respects_no_touch = command.id != CommandId::Touch;
        let access = if session.is_script {
            base.access(session, respects_no_touch)
        } else {
            let reply_max_bytes = base.core.output_limit(session).hard_bytes as usize;
            Access { no_touch: session.no_touch && respects_no_touch, reply_max_bytes, ..Access::default() }
        };
        self.run_on_keys(now, host, session, (command, request), handler, access);
        let duration_us = self.requests.end_command(host, began_us);
        self.base.core.account(command, duration_us);
        if self.requests.is_slow(duration_us) {
            self.base.core.record_duration(now, session, command, &request, duration_us);
        }
        self.record(handle, session, command, &request, before);
    }
}

#[cfg(test)]
#[path = "fast_path_tests.rs"]
mod tests;
