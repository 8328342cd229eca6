//! The requests of a target that the owner of slots begins a migration (CLUSTER MIGRATION IMPORT).
//!
//! ```text
//!  target ── AUTH, CLUSTER SYNCSLOTS EXPORT NAME … ──▶ source     on a connection of its own
//!         ◀──────────── ESTABLISH NAME … ────────────            the invitation ends, and an import begins
//! ```
//!
//! The target repeats its request meanwhile. The source begins only one export for a name, and replies with
//! its error after a failure. So the target also learns why a source cannot connect to it.

use super::JOBS_MAX;
use super::export_job::connect;
use super::facts::JobFacts;
use crate::base::Below;
use shoal_change_log::encoded;
use shoal_cluster::slot_migration::{ASK_INTERVAL_MS, JobName, Outcome};
use shoal_cluster::{NodeId, SlotRanges};
use shoal_coordinator::login;
use shoal_protocol::value::Decoder;
use shoal_server_core::{Close, Handle};
use shoal_state_machine::Monotonic;

#[derive(Debug, Default)]
pub(super) struct Invitations {
    /// At most [`JOBS_MAX`].
    open: Vec<Invitation>,
    /// The invitations that have ended without an import, until [`Invitations::take_ended`].
    ended: Vec<JobFacts>,
}

#[derive(Debug)]
struct Invitation {
    facts: JobFacts,
    ticket: u64,
    handle: Option<Handle>,
    decoder: Decoder,
    /// The number of requests without a reply.
    unanswered: usize,
    ask_at: Monotonic,
    until: Monotonic,
}

impl Invitations {
    pub fn facts(&self) -> impl DoubleEndedIterator<Item = &JobFacts> {
        self.open.iter().map(|invitation| &invitation.facts)
    }

    pub fn begin(&mut self, below: &mut Below<'_>, name: JobName, slots: SlotRanges, source: NodeId) {
        debug_assert!(self.open.len() < JOBS_MAX);
        let mut facts = JobFacts::new(below.now, name, slots, true);
        let myself = below.view().and_then(|view| view.my_facts()).map(|node| node.id);
        facts.source = Some(source);
        facts.target = myself;
        facts.state = "connecting";
        let ticket = below.new_ticket();
        let now = below.now.monotonic;
        let until = now.plus_ms(below.repl_timeout_ms());
        self.open.push(Invitation {
            facts,
            ticket,
            handle: None,
            decoder: Decoder::new(),
            unanswered: 0,
            ask_at: now,
            until,
        });
        if !connect(below, ticket, source) {
            self.unreachable(below, ticket, "its address is unknown");
        }
    }

    /// Returns false if no invitation waits for this connection.
    pub fn connected(&mut self, below: &mut Below<'_>, ticket: u64, handle: Handle) -> bool {
        let Some(invitation) = self.open.iter_mut().find(|open| open.ticket == ticket) else { return false };
        invitation.handle = Some(handle);
        invitation.facts.record_state(below, "reading-establish-response");
        if let Some(request) = login(below.config()).map(|words| encoded(&words)) {
            invitation.send(below, &request);
        }
        invitation.ask(below);
        true
    }

    pub fn unreachable(&mut self, below: &mut Below<'_>, ticket: u64, reason: &str) {
        let text = format!("Unable to connect to source node: {reason}");
        self.end(below, |open| open.ticket == ticket, Outcome::Failed, &text);
    }

    pub fn link_lost(&mut self, below: &mut Below<'_>, handle: Handle) {
        let Some(invitation) = self.open.iter_mut().find(|open| open.handle == Some(handle)) else { return };
        invitation.handle = None;
        let ticket = invitation.ticket;
        self.end(below, |open| open.ticket == ticket, Outcome::Failed, "Connection lost to source.");
    }

    pub fn receive(&mut self, below: &mut Below<'_>, handle: Handle, bytes: &[u8]) {
        let is_meant = |open: &Invitation| open.handle == Some(handle);
        let invitation = self.open.iter_mut().find(|open| is_meant(open));
        if let Some(Err(reason)) = invitation.map(|invitation| invitation.receive(bytes)) {
            self.end(below, is_meant, Outcome::Failed, &format!("The source node replied: {reason}"));
        }
    }

    pub fn tick(&mut self, below: &mut Below<'_>) {
        let now = below.now.monotonic;
        self.end(below, |open| open.until <= now, Outcome::Failed, "The source node has not begun in time");
        for invitation in self.open.iter_mut().filter(|open| open.unanswered == 0 && open.ask_at <= now) {
            invitation.ask(below);
        }
    }

    /// Returns the number of cancelled invitations.
    pub fn cancel(&mut self, below: &mut Below<'_>, is_meant: impl Fn(&JobFacts) -> bool) -> usize {
        self.end(below, |open| is_meant(&open.facts), Outcome::Cancelled, "")
    }

    /// Ends an invitation because its import begins. Returns its facts.
    pub fn accept(&mut self, below: &mut Below<'_>, name: JobName) -> Option<JobFacts> {
        let invitation = self.open.extract_if(.., |open| open.facts.name == name).next()?;
        Some(invitation.close(below))
    }

    pub fn take_ended(&mut self) -> Vec<JobFacts> {
        std::mem::take(&mut self.ended)
    }

    fn end(
        &mut self,
        below: &mut Below<'_>,
        is_meant: impl Fn(&Invitation) -> bool,
        outcome: Outcome,
        message: &str,
    ) -> usize {
        let before = self.open.len();
        for invitation in self.open.extract_if(.., |open| is_meant(open)) {
            let mut facts = invitation.close(below);
            facts.record_state(below, outcome.word());
            facts.record_end(below, outcome, message.to_owned());
            self.ended.push(facts);
        }
        before - self.open.len()
    }
}

impl Invitation {
    fn ask(&mut self, below: &mut Below<'_>) {
        let start = ["CLUSTER", "SYNCSLOTS", "EXPORT", "NAME", self.facts.name.as_str(), "SLOTSRANGE"];
        let end = ["NODE", self.facts.target.as_ref().map_or("", NodeId::as_str)];
        let words = start
            .map(str::to_owned)
            .into_iter()
            .chain(self.facts.range_words())
            .chain(end.map(str::to_owned));
        self.send(below, &encoded(&words.collect::<Vec<_>>()));
        self.ask_at = below.now.monotonic.plus_ms(ASK_INTERVAL_MS);
    }

    fn send(&mut self, below: &mut Below<'_>, request: &[u8]) {
        if let Some(handle) = self.handle {
            below.write_to(handle, &mut None, request);
            self.unanswered += 1;
        }
    }

    fn receive(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.decoder.feed(bytes);
        while let Some(reply) = self.decoder.next_value().map_err(|_| "an invalid reply".to_owned())? {
            if let Some(error) = reply.as_error() {
                return Err(error.into_owned());
            }
            self.unanswered = self.unanswered.saturating_sub(1);
        }
        Ok(())
    }

    fn close(self, below: &mut Below<'_>) -> JobFacts {
        self.handle.into_iter().for_each(|handle| below.core_mut().close(handle, Close::Now));
        self.facts
    }
}
