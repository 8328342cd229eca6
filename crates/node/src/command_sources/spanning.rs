//! Runs the coordinator of transactions across shards, and their commands that use no keys.

use crate::base::Below;
use crate::clients::NOBODY;
use crate::cluster::{Forwarding, Order};
use crate::context::{Caller, Source};
use crate::host::Host;
use crate::node::Node;
use crate::spanning::Surroundings;
use shoal_protocol::Command;
use shoal_server_core::{Identity, Session};
use shoal_spanning::SlotCommand;
use shoal_state_machine::Now;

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
    pub(crate) fn coordinate(&mut self, now: Now, host: &mut dyn Host) {
        let is_due = self
            .spanning
            .as_ref()
            .and_then(|spanning| spanning.wake_at())
            .is_some_and(|at| at <= now.monotonic);
        if (is_due || self.has_span_work())
            && !self.base.is_script_running()
            && let Some(mut spanning) = self.spanning.take()
        {
            spanning.work(&mut Coordinating { node: self, host, now });
            self.spanning = Some(spanning);
        }
    }
}

impl Surroundings for Coordinating<'_> {
    fn below(&mut self) -> Below<'_> {
        self.node.base.below(self.now, self.host)
    }

    fn forwarding(&mut self) -> Option<(&mut Forwarding, Below<'_>)> {
        Some((self.node.cluster.forwarding.as_mut()?, self.node.base.below(self.now, self.host)))
    }

    fn run_here(&mut self, order: &Order, command: &'static Command, step: &SlotCommand) -> Vec<u8> {
        let Self { node, host, now } = self;
        let clients = &mut node.base.core_mut().clients;
        let is_connected = clients.session(order.client).is_some_and(|session| session.id == order.client_id);
        let handle = if is_connected { order.client } else { NOBODY };
        // The messages of a committed transaction go out also if its client has left.
        let mut session =
            clients.take(handle).unwrap_or_else(|| Box::new(Session::new(0, Identity::default(), *now)));
        let is_resp3 = std::mem::replace(&mut session.is_resp3, step.is_resp3);
        let mark = session.output.mark();
        let closes_transaction = node.base.changes_mut().open_transaction();
        node.requests.interrupt();
        let caller = Caller { handle, session: &mut session, source: Source::Transaction(command) };
        node.dispatch(*now, *host, caller, step.words.request());
        if closes_transaction {
            node.base.changes_mut().close_transaction();
        }
        let reply = session.output.split_off(mark);
        session.is_resp3 = is_resp3;
        if is_connected {
            node.base.core_mut().end_request(*now, *host, handle, session, false);
        }
        reply
    }
}
