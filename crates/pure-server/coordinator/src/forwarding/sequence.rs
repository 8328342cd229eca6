//! Decides whether a request may leave while earlier ones of its connection are open.
//!
//! - A script on several slots runs together with a waiting script that has one of these slots.
//! - A request for another node waits for the majority if a failover could undo an earlier write at this
//!   node.
//! - A script that can publish, or that its node can return without running it, waits for all open replies.
//! - A request that could overtake an open one waits for the replies if one of the two writes.
//!   If that happens often to a client, its requests are collected for a commit instead.

use super::older_nodes::has_older_nodes;
use super::pipelines::{KeptRequest, REQUEST_MAX_BYTES};
use super::spans::slots_of;
use super::{Arrival, Forwarding};
use crate::surroundings::{Base, Below};
use shoal_protocol::command::Properties;
use shoal_protocol::{Command, CommandId, Request};
use shoal_script_store::{ScriptFlags, names_all_keys, parse_digest};
use shoal_server_core::{ClientCore, RequestStatus};
use shoal_upstream::{Call, PauseCause, Route};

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

    /// The reason why a request must wait for the effects of earlier ones at other nodes.
    pub(super) fn cause_to_wait(
        &self,
        base: &(impl Base + ?Sized),
        arrival: Arrival<'_>,
        call: &Call<'_>,
        is_own: bool,
    ) -> Option<PauseCause> {
        let leaves = !is_own
            && !matches!(call.route, Route::Here | Route::Any)
            && !base.config().cluster_forwarding_split;
        let has_withheld = base.session(call.client).is_some_and(|session| session.output.has_withheld());
        if leaves && (arrival.has_unconfirmed_write || has_withheld) {
            return Some(PauseCause::Client);
        }
        // Such a script can publish, and an earlier message may be on its way.
        let may_publish = || call.command.is_some_and(|command| can_return(base, command, &call.request));
        (self.owes_replies(call.client) && may_publish()).then_some(PauseCause::Replies)
    }

    /// Collects a request for a commit, or lets it wait, if it could overtake an earlier one.
    /// `slot` is that of all its keys.
    #[inline]
    pub(super) fn keep_order(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        call: &Call<'_>,
        slot: Option<u16>,
        is_own: bool,
    ) -> Option<RequestStatus> {
        let Call { client, is_read, .. } = *call;
        let could_overtake = self.upstream.could_overtake(client, slot.map(usize::from), !is_read);
        let begins_pipeline = || !is_read && !is_own && self.pipelines.collects(client);
        if could_overtake || begins_pipeline() {
            self.collect_or_wait(below, call, slot, could_overtake)
        } else {
            None
        }
    }

    fn collect_or_wait(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        call: &Call<'_>,
        slot: Option<u16>,
        could_overtake: bool,
    ) -> Option<RequestStatus> {
        let Call { now, client, request, .. } = *call;
        if below.config().cluster_forwarding_split && !self.upstream.clients().has_kept(client) {
            return None;
        }
        let is_for_data = |command: &&Command| shoal_commands::handler(command.id).is_some();
        let is_suitable =
            request.received_bytes() <= REQUEST_MAX_BYTES && !self.upstream.clients().is_tracking(client);
        match (call.command.filter(is_for_data), slot, below.session(client)) {
            (Some(command), Some(slot), Some(session)) if is_suitable && self.pipelines.collects(client) => {
                let database = session.database;
                let is_resp3 = session.is_resp3;
                if !self.pipelines.reserve(client, request.received_bytes(), self.owes_replies(client)) {
                    return Some(self.context(below.core_mut()).pause(client, PauseCause::Replies));
                }
                let expected = self.upstream.keep(below.core(), now, client, command, slot.into());
                self.pipelines.add(
                    client,
                    KeptRequest { expected, slot, command, database, is_resp3 },
                    request,
                );
                Some(RequestStatus::Done)
            }
            _ if could_overtake => {
                if !has_older_nodes(below.base) {
                    self.pipelines.record_wait(client);
                }
                Some(self.context(below.core_mut()).pause(client, PauseCause::Replies))
            }
            _ => None,
        }
    }
}

/// Whether a node can return a request without running it.
/// Later requests of its client must then not overtake it.
pub(super) fn can_return(base: &(impl Base + ?Sized), command: &Command, request: &Request<'_>) -> bool {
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
