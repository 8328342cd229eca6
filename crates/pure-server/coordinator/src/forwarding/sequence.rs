//! Compares a request with the open ones of its client, and so collects the facts for the rules in
//! `waits.rs`. A request that need not wait can still join earlier ones: a script those with a common slot,
//! and a data command the collected pipeline of its client.

use super::older_nodes::has_older_nodes;
use super::pipelines::{KeptRequest, REQUEST_MAX_BYTES};
use super::pubsub::is_pubsub;
use super::spans::slots_of;
use super::waits::{Facts, Pipelining, Wait, Way};
use super::{Arrival, Forwarding};
use crate::surroundings::{Base, Below};
use shoal_protocol::command::Properties;
use shoal_protocol::{Command, CommandId, Request};
use shoal_script_store::{ScriptFlags, names_all_keys, parse_digest};
use shoal_server_core::{ClientCore, Handle, RequestStatus};
use shoal_upstream::{Call, Route};

impl Forwarding {
    /// Whether a request is a script that can run with the waiting ones of its client.
    pub(super) fn joins_scripts(&self, core: &ClientCore, call: &Call<'_>, command: &Command) -> bool {
        command.has(Properties::SCRIPT)
            && call.request.received_bytes() <= REQUEST_MAX_BYTES
            && self.slots_of_last_scripts(core, call.client).is_some_and(|first| {
                let slots = slots_of(command, &call.request);
                slots.len() > 1 && slots.intersects(&first)
            })
    }

    /// Describes a request that has passed its checks. `slot` is that of its first key, unless it is split.
    pub(super) fn facts(
        &mut self,
        base: &mut (impl Base + ?Sized),
        arrival: Arrival<'_>,
        call: &Call<'_>,
        command: &'static Command,
        slot: Option<u16>,
    ) -> Facts {
        let client = call.client;
        // This comes first, because it also forgets the servers of the requests that have their replies.
        let relay_needs_replies = self.context(base.core_mut()).needs_all_replies(call);
        let is_own = slot.is_some_and(|slot| base.view().is_some_and(|view| view.owns(slot)));
        let is_local = matches!(call.route, Route::Here | Route::Any);
        let way = if let Some(kind) = self.kind_of_span(base, call, command) {
            Way::Span(kind)
        } else if self.context(base.core_mut()).is_for_transaction(call) {
            Way::Transaction
        } else if is_pubsub(command, call.route) {
            if command.id == CommandId::Publish { Way::Publish } else { Way::Channels }
        } else if is_local {
            Way::Local
        } else {
            Way::Primaries(self.pipelining(base, call, slot, is_own).unwrap_or_default())
        };
        let has_open_requests = self.owes_replies(client);
        let has_withheld = base.session(client).is_some_and(|session| session.output.has_withheld());
        // The last two facts take longer to find, so they are false where no rule needs them.
        Facts {
            way,
            relay_needs_replies,
            has_open_requests,
            has_unconfirmed_effects: arrival.has_unconfirmed_write || has_withheld,
            leaves_node: !is_own && !is_local && !base.config().cluster_forwarding_split,
            has_requests_out: way == Way::Publish && self.upstream.has_requests_out(client),
            is_unpredictable_script: has_open_requests
                && is_unpredictable_script(base, command, &call.request),
        }
    }

    /// Returns `None` in the usual case, in which the request neither could overtake nor begins a pipeline.
    /// `is_own` tells whether this node owns `slot`.
    #[inline]
    pub(super) fn pipelining(
        &mut self,
        base: &(impl Base + ?Sized),
        call: &Call<'_>,
        slot: Option<u16>,
        is_own: bool,
    ) -> Option<Pipelining> {
        let Call { client, is_read, request, .. } = *call;
        let could_overtake = self.upstream.could_overtake(client, slot.map(usize::from), !is_read);
        let begins_pipeline = || !is_read && !is_own && self.pipelines.collects(client);
        if !could_overtake && !begins_pipeline() {
            return None;
        }
        let clients = self.upstream.clients();
        let is_collectable = self.pipelines.collects(client)
            && slot.is_some()
            && call.command.is_some_and(|command| shoal_commands::handler(command.id).is_some())
            && request.received_bytes() <= REQUEST_MAX_BYTES
            && !clients.is_tracking(client);
        Some(Pipelining {
            could_overtake,
            may_overtake: base.config().cluster_forwarding_split && !clients.has_kept(client),
            is_collectable,
            is_full: self.pipelines.is_full(client) && clients.owes_replies(client),
        })
    }

    /// Adds a request to the pipeline that its client's next commit carries.
    pub(super) fn collect(
        &mut self,
        core: &ClientCore,
        call: &Call<'_>,
        command: &'static Command,
        slot: u16,
    ) -> RequestStatus {
        let Call { now, client, request, .. } = *call;
        if let Some(session) = core.clients.session(client) {
            self.pipelines.count(client, request.received_bytes(), self.owes_replies(client));
            let expected = self.upstream.keep(core, now, client, command, slot.into());
            let kept = KeptRequest {
                expected,
                slot,
                command,
                database: session.database,
                is_resp3: session.is_resp3,
            };
            self.pipelines.add(client, kept, request);
        }
        RequestStatus::Done
    }

    /// Lets a client wait. [`Forwarding::work`] resumes it, and its request then arrives again.
    pub(super) fn defer(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        client: Handle,
        wait: Wait,
    ) -> RequestStatus {
        match wait {
            // A client that waits often gets its requests collected. Older nodes could not commit them.
            Wait::Overtaking if !has_older_nodes(below.base) => self.pipelines.record_wait(client),
            // The request may wait behind a blocking command.
            Wait::Relay => self.blocking_checks.allow(below.now.monotonic, &mut self.upstream, client),
            _ => {}
        }
        self.context(below.core_mut()).pause(client, wait.cause())
    }
}

/// Whether a request is a script that may use undeclared keys or publish. Its primary can return such a
/// script without running it, so later requests of its client must not overtake it.
pub(super) fn is_unpredictable_script(
    base: &(impl Base + ?Sized),
    command: &Command,
    request: &Request<'_>,
) -> bool {
    let source = request.argument(1);
    let is_simple = match command.id {
        _ if !command.has(Properties::SCRIPT) => true,
        CommandId::Eval | CommandId::EvalRo => names_all_keys(source),
        CommandId::Evalsha | CommandId::EvalshaRo => parse_digest(source)
            .and_then(|digest| base.scripts().flags(&digest))
            .is_some_and(|flags| flags.contains(ScriptFlags::NAMES_ALL_KEYS)),
        _ => false,
    };
    !is_simple
}
