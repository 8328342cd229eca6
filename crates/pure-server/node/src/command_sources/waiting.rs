//! Continues commands that have waited: blocked clients whose keys have changed, and slow scripts.

use crate::base::Needs;
use crate::clients::{NOBODY, end_asking};
use crate::commands::continue_script;
use crate::context::{Caller, NodeContext, Source};
use crate::host::{Action, Host};
use crate::node::Node;
use shoal_protocol::slot::key_slot;
use shoal_server_core::{ClientKind, Close, Handle, Identity, RequestStatus, Session};
use shoal_state_machine::Now;
use std::sync::Arc;

impl Node {
    /// Serves the clients that wait for changed keys.
    pub(super) fn serve_blocked(&mut self, host: &mut dyn Host) {
        if self.base.is_script_running() {
            return;
        }
        // The command that changed the keys may have taken some time.
        let now = host.now();
        // These keys have clients that a pause or a lock holds. The keys are processed again later.
        let mut held: Vec<(usize, Vec<u8>)> = Vec::new();
        while let observers = self.base.observers_mut()
            && let Some(database_key) =
                observers.blocking.take_ready().or_else(|| observers.remote_waiters.take_ready())
        {
            let is_served = self.serve_key(now, host, &database_key);
            held.extend((!is_served).then_some(database_key));
        }
        for database_key in held {
            self.base.observers_mut().blocking.record(database_key.0, &database_key.1);
            self.base.observers_mut().remote_waiters.put_off(&database_key);
        }
    }

    /// Serves the clients of one key in their order, up to the first one of another node.
    /// Returns false if one is held.
    fn serve_key(&mut self, now: Now, host: &mut dyn Host, database_key: &(usize, Vec<u8>)) -> bool {
        let all = self.base.observers().blocking.turns();
        let mut first = all.start;
        let mut is_served = true;
        while !self.base.observers().remote_waiters.is_reserved(database_key) {
            let observers = self.base.observers();
            let remote = if self.base.is_replica() {
                None
            } else {
                observers.remote_waiters.next_to_serve(self.keyspace(), database_key)
            };
            let mut turns = first..remote.map_or(all.end, |(turn, _)| turn.clamp(first, all.end));
            if let Some(handle) = observers.blocking.next_to_serve(
                self.keyspace(),
                now,
                database_key.0,
                &database_key.1,
                &mut turns,
            ) {
                first = turns.start;
                if self.keyspace().database(database_key.0).find(&database_key.1).is_none() {
                    self.base.observers_mut().blocking.use_last_try(handle);
                }
                is_served &= self.retry(now, host, handle);
                continue;
            }
            let Some((_, connection)) = remote else { break };
            if !is_served || self.base.dataset().is_taken(&database_key.1, false) {
                return false;
            }
            self.base.dataset_mut().spans.reserve(now.monotonic, connection.0, key_slot(&database_key.1));
            let (observers, mut audience) = self.base.observers_with(None);
            observers.remote_waiters.reserve(&mut audience, connection, database_key);
        }
        is_served
    }

    /// Serves the clients that get the data so far at their timeouts.
    pub(crate) fn run_last_tries(&mut self, now: Now, host: &mut dyn Host) {
        for handle in self.base.observers().blocking.all_expired(now.monotonic) {
            if !self.base.is_script_running() && self.base.observers_mut().blocking.use_last_try(handle) {
                self.retry(now, host, handle);
            }
        }
    }

    /// Refuses the waiting commands whose users have lost a permission.
    #[cold]
    pub(super) fn end_forbidden_waits(&mut self, now: Now, host: &mut dyn Host) {
        let core = self.base.core();
        let forbidden = core.clients.iter().filter_map(|(handle, session)| {
            let waiter = self.base.observers().blocking.waiter(handle)?;
            core.find_denial(session, waiter.command, &waiter.retry.as_request()).map(|_| handle)
        });
        for handle in forbidden.collect::<Vec<_>>() {
            self.retry(now, host, handle);
        }
        if let Some(forwarding) = &mut self.cluster.forwarding {
            forwarding.users_changed(&mut self.base.below(now, host).for_forwarding());
        }
    }

    /// Runs the command of a waiting client again. Returns false if a pause forbids it.
    fn retry(&mut self, now: Now, host: &mut dyn Host, handle: Handle) -> bool {
        let Some(waiter) = self.base.observers().blocking.waiter(handle) else { return true };
        let Some(session) = self.base.session(handle) else { return true };
        let command = waiter.command;
        let request = Arc::clone(&waiter.retry);
        let spent_us = waiter.spent_us;
        let needs = Needs::new(session, command, request.as_request(), command.flags);
        let is_held = self.base.pauses().kind().is_some_and(|kind| needs.is_paused_by(kind))
            || self.base.has_locks()
                && !self.base.dataset().taken_slots(now, command, &request.as_request(), false).is_empty();
        if is_held || session.close != Close::No {
            return !is_held;
        }
        let Some(mut session) = self.base.core_mut().clients.take(handle) else { return true };
        let mark = session.output.mark();
        session.is_blocked = false;
        self.requests.interrupt();
        let caller = Caller { handle, session: &mut session, source: Source::Unblocked(command, spent_us) };
        if self.dispatch(now, host, caller, request.as_request()) != RequestStatus::Blocked {
            self.base.observers_mut().blocking.remove(handle);
            self.base.ask(Action::Resume(handle));
        }
        self.base.core_mut().put_back(now, host, handle, session, mark);
        true
    }

    /// Continues the suspended script for a short time, if there is one.
    pub(crate) fn resume_script(&mut self, host: &mut dyn Host) {
        let Some(script) = self.scripts.resume(&mut self.base) else { return };
        let handle = script.run.caller;
        let now = script.run.now;
        let command = script.command;
        let taken = self.base.core_mut().clients.take(handle);
        let mut session = taken.unwrap_or_else(|| Box::new(Session::new(0, Identity::default(), now)));
        let mark = session.output.mark();
        let forwarded = session.identity.is_forwarding.then(|| script.request.clone());
        self.requests.interrupt();
        let mut context = NodeContext {
            node: self,
            session: &mut session,
            handle,
            host,
            now,
            command,
            dispatch: Self::dispatch,
        };
        let has_ended = continue_script(&mut context, script);
        let base = &mut self.base;
        if !has_ended {
            return if handle == NOBODY {
            } else {
                base.core_mut().clients.put_back(handle, session);
            };
        }
        (session.last_write.offset, session.last_write.aof_position) = base.changes().positions();
        end_asking(&mut session);
        if handle == NOBODY {
            base.core_mut().pushes_after_reply.clear();
        } else {
            base.core_mut().put_back(now, host, handle, session, mark);
            base.ask(Action::Resume(handle));
        }
        // The links to the primary and the deferred clients have waited for the end of the script.
        let primaries = base.core().clients.iter().filter(|(_, session)| session.kind == ClientKind::Primary);
        let resumed: Vec<_> = primaries.map(|(handle, _)| Action::Resume(handle)).collect();
        resumed.into_iter().for_each(|action| base.ask(action));
        base.resume_deferred();
        if let Some(request) = forwarded {
            self.take_back_script(now, host, handle, command, &request.as_request());
        }
        self.settle(now, host);
    }
}
