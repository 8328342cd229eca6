//! Runs the coordinator of transactions across shards, its requests to this node, and its commands that use
//! no keys.

use crate::clients::NOBODY;
use crate::context::{Caller, Source};
use crate::host::Host;
use crate::node::Node;
use shoal_coordinator::{Below, Forwarding, Operation, Surroundings};
use shoal_protocol::Command;
use shoal_protocol::request::Limits;
use shoal_server_core::{ClientService, Close, Identity, RequestStatus, Session};
use shoal_spanning::SlotCommand;
use shoal_state_machine::Now;

/// The limits of one turn. A script needs a round for each of its commands on keys of this node.
const TURN_US: u64 = 1000;
const ROUNDS_MAX: usize = 256;
const ANY_SIZE: Limits =
    Limits { max_bulk_bytes: i64::MAX, max_buffer_bytes: usize::MAX, authenticated: true };

struct Coordinating<'a> {
    node: &'a mut Node,
    host: &'a mut dyn Host,
    now: Now,
}

impl Node {
    pub(crate) fn has_span_work(&self) -> bool {
        let has_inputs =
            || self.cluster.forwarding.as_ref().is_some_and(|own| own.has_span_inputs(self.base.core()));
        self.spanning.as_ref().is_some_and(|spanning| spanning.has_work() || has_inputs())
            && !self.base.is_script_running()
    }

    /// The data may be half changed while a script is suspended, so the coordinator waits for its end.
    pub(crate) fn coordinate(&mut self, mut now: Now, host: &mut (dyn Host + 'static)) {
        let wake_at = self.spanning.as_ref().and_then(|spanning| spanning.wake_at());
        if wake_at.is_none_or(|at| at > now.monotonic) && !self.has_span_work() {
            return;
        }
        let until_us = host.stopwatch_us() + TURN_US;
        for _ in 0..ROUNDS_MAX {
            let Some(mut spanning) = self.spanning.take_if(|_| !self.base.is_script_running()) else { break };
            spanning.work(&mut Coordinating { node: self, host, now });
            self.spanning = Some(spanning);
            if !self.serve_own_links(now, host) || host.stopwatch_us() >= until_us {
                break;
            }
            now = host.now();
        }
    }

    /// Runs the requests that the coordinator has sent to this node. Returns false if there were none.
    fn serve_own_links(&mut self, now: Now, host: &mut (dyn Host + 'static)) -> bool {
        let due = self.spanning.as_mut().map(|spanning| spanning.own_links().take_due()).unwrap_or_default();
        for &handle in &due {
            if self.base.core().close_of(handle) != Close::No {
                self.disconnected(now, host, handle);
                continue;
            }
            let Some(mut reader) =
                self.spanning.as_mut().and_then(|spanning| spanning.own_links().lend_reader(handle))
            else {
                continue;
            };
            self.requests_begin(now, host, handle);
            while !self.is_waiting(handle)
                && let Ok(Some(request)) = reader.next(&ANY_SIZE)
            {
                if self.execute(now, host, handle, request) == RequestStatus::Deferred {
                    reader.put_back();
                    break;
                }
            }
            self.requests_end(host);
            let Some(spanning) = &mut self.spanning else { continue };
            spanning.own_links().take_reader_back(handle, reader);
            // Held replies follow after the commit of this turn, like those of all connections.
            if self.replication.quorum.holding().is_none() {
                spanning.take_own_output(self.base.core_mut(), handle);
            }
        }
        !due.is_empty()
    }
}

impl Surroundings for Coordinating<'_> {
    fn below(&mut self) -> Below<'_> {
        Below { base: &mut self.node.base, host: &mut self.host, now: self.now }
    }

    fn forwarding(&mut self) -> Option<(&mut Forwarding, Below<'_>)> {
        let below: Below<'_> = Below { base: &mut self.node.base, host: &mut self.host, now: self.now };
        Some((self.node.cluster.forwarding.as_mut()?, below))
    }

    fn run_here(
        &mut self,
        operation: &Operation,
        now: Now,
        command: &'static Command,
        step: &SlotCommand,
    ) -> Vec<u8> {
        let Self { node, host, .. } = self;
        let is_connected = operation.session(&node.base).is_some();
        let clients = &mut node.base.core_mut().clients;
        let handle = if is_connected { operation.client } else { NOBODY };
        // The messages of a committed transaction go out even if its client has left.
        let mut session =
            clients.take(handle).unwrap_or_else(|| Box::new(Session::new(0, Identity::default(), now)));
        let is_resp3 = std::mem::replace(&mut session.is_resp3, step.is_resp3);
        let mark = session.output.mark();
        let closes_transaction = node.base.changes_mut().open_transaction();
        node.requests.interrupt();
        let caller = Caller { handle, session: &mut session, source: Source::Transaction(command) };
        node.dispatch(now, *host, caller, step.words.request());
        if closes_transaction {
            node.base.changes_mut().close_transaction();
        }
        let reply = session.output.split_off(mark);
        session.is_resp3 = is_resp3;
        if is_connected {
            node.base.core_mut().end_request(now, *host, handle, session, false);
        }
        reply
    }
}
