//! An elected primary. It holds replies until they are confirmed, and stops commands that could not be.

use super::held::{HeldReplies, Need};
use super::peers::Peers;
use super::{Own, PATIENCE_MS, forgotten_members};
use crate::base::{Base, Below, Event, Gate, Hold};
use shoal_config::Durability;
use shoal_replication::quorum::{Facts, Lead, Leader, MemberId, Members, Notice, Others, Rule, Wishes};
use shoal_state_machine::Monotonic;

/// Commands wait while the held replies, or the unconfirmed changes, exceed this size.
const HELD_MAX_BYTES: u64 = 64 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct Leading {
    leader: Leader,
    held: HeldReplies,
    began_at: Monotonic,
    /// The time since which commands have been stopped.
    stopped_since: Option<Monotonic>,
    has_majority: bool,
    /// A majority has the open slots.
    has_slots: bool,
    /// The open slots of the last leader, until the cluster has taken them.
    inherited_slots: Option<Vec<String>>,
    /// The view of the cluster and the time at the last revision of the members.
    revised: (u64, Monotonic),
}

impl Leading {
    pub fn new(leader: Leader, now: Monotonic, inherited_slots: Option<Vec<String>>) -> Self {
        let (held, revised) = (HeldReplies::default(), (0, now));
        Self {
            leader,
            held,
            began_at: now,
            stopped_since: None,
            has_majority: false,
            has_slots: true,
            inherited_slots,
            revised,
        }
    }

    pub fn confirmed(&self) -> Option<u64> {
        self.leader.confirmed()
    }

    pub fn has_majority(&self) -> bool {
        self.has_majority
    }

    pub fn held_bytes(&self) -> usize {
        self.held.size_bytes()
    }

    pub fn take_inherited_slots(&mut self) -> Vec<String> {
        self.inherited_slots.take().unwrap_or_default()
    }

    /// Continues with the only member of a new shard. Held replies are confirmed there.
    pub fn continue_with(&mut self, leader: Leader) {
        self.leader = leader;
    }

    /// Runs at the end of each turn, before output is sent.
    pub fn advance(&mut self, below: &mut Below<'_>, own: &mut Own, peers: &mut Peers, facts: Facts) {
        let is_revised = self.revise(below, own, peers, facts);
        let confirmed = self.confirmed();
        self.has_slots = self.leader.observe(&own.seat, facts, peers.reports());
        if below.is_cluster() && confirmed != self.confirmed() {
            below.raise(Event::Acknowledged);
        }
        self.sort_output(below, facts.now);
        let timeout_ms = u64::from(below.core.config.durability_timeout_ms);
        if self.held.oldest().is_some_and(|at| facts.now.ms_since(at) >= timeout_ms) {
            let count = self.held.give_up(below, |need| facts.now.ms_since(need.at) >= timeout_ms);
            below.stats.unknown_outcomes += count;
            if count > 0 {
                below.warn(&format!(
                    "{count} clients are disconnected, because no majority confirmed their replies in time."
                ));
            }
        }
        let Some(members) = own.seat.members() else { return };
        let (stream, resigned, process) = (below.changes.stream.id(), self.leader.resigned(), own.process);
        peers.notify(below, facts.now, is_revised, |target| {
            Notice::Leading(Box::new(Lead {
                members: members.clone(),
                target,
                beat: facts.now,
                resigned,
                stream,
                process,
            }))
        });
        // The output of a script must not appear behind a closed gate.
        if !below.pauses.is_script_running() {
            let is_in_step = |id| {
                if id == own.seat.id() {
                    own.seat.own_ack(facts).is_some()
                } else {
                    is_in_step(peers, members, id)
                }
            };
            self.set_gate(below, members, is_in_step, facts.now);
        }
    }

    /// Lets all output leave, because the promise ends.
    pub fn release_all(mut self, base: &mut Base) {
        self.held.release(base, |_| true);
    }

    /// Sends the confirmed output, and disconnects the clients with other output. Another leader decides their outcome.
    pub fn abdicate(mut self, below: &mut Below<'_>) {
        if !Rule::DropHeldReplies.applies() {
            return self.release_all(below);
        }
        let now = below.host.now().monotonic;
        self.sort_output(below, now);
        below.stats.unknown_outcomes += self.held.give_up(below, |_| true);
    }

    fn sort_output(&mut self, base: &mut Base, now: Monotonic) {
        let (confirmed, lease_until) =
            (self.confirmed().filter(|_| self.has_slots), self.leader.lease_until());
        let is_met =
            |need: Need| confirmed >= Some(need.offset) && (need.at < lease_until || !Rule::Lease.applies());
        self.held.release(base, is_met);
        let has_shown_data = base.pauses.gate().is_none_or(|gate| gate.stops != Hold::All);
        let need = Need { offset: base.changes.stream.changed_until(), at: now };
        self.held.hold(base, Some(need).filter(|need| has_shown_data && !is_met(*need)));
    }

    fn revise(&mut self, below: &mut Below<'_>, own: &mut Own, peers: &mut Peers, facts: Facts) -> bool {
        let version = below.view().map_or(0, |view| view.version);
        if !peers.take_news()
            && version == self.revised.0
            && facts.now.ms_since(self.revised.1) < PATIENCE_MS / 10
        {
            return false;
        }
        self.revised = (version, facts.now);
        let wishes = Wishes {
            name: peers.own_name(below),
            needs_disk: below.core.config.durability == Durability::Disk,
            open_slots: self
                .inherited_slots
                .clone()
                .unwrap_or_else(|| below.view().map(|view| view.open_slots()).unwrap_or_default()),
            is_settled: facts.now.ms_since(self.began_at) >= PATIENCE_MS,
        };
        let (before, forgotten) = (own.describe_members(), forgotten_members(below, own));
        let others = Others { reports: peers.reports(), forgotten: &forgotten };
        let is_revised =
            own.with_disk(below, |seat, disk| self.leader.revise(seat, wishes, facts, others, disk));
        if is_revised && own.describe_members() != before {
            if !self.has_majority && !forgotten.is_empty() {
                below.warn("This primary continues without a forgotten member. Confirmed writes that only it has are given up.");
            }
            below.notice(&format!("The members of the shard are now: {}.", own.describe_members()));
        }
        is_revised
    }

    fn set_gate(
        &mut self,
        below: &mut Below<'_>,
        members: &Members,
        is_in_step: impl Fn(MemberId) -> bool + Copy,
        now: Monotonic,
    ) {
        let had_majority = std::mem::replace(&mut self.has_majority, members.is_majority(is_in_step));
        if had_majority && !self.has_majority {
            below.warn(
                "No majority of the members is in step. Commands on keys are refused until one is back.",
            );
        } else if self.has_majority && !had_majority {
            below.notice("A majority of the members is in step.");
        }
        let unconfirmed_bytes =
            self.confirmed().map(|confirmed| below.changes.stream.changed_until().saturating_sub(confirmed));
        let is_full = unconfirmed_bytes.unwrap_or(0).max(self.held_bytes() as u64) > HELD_MAX_BYTES;
        if self.has_majority && !is_full {
            self.stopped_since = None;
            return below.set_gate(None);
        }
        let can_read =
            !is_full && unconfirmed_bytes == Some(0) && self.has_slots && members.is_blocking(is_in_step);
        let patience_ms =
            if self.has_majority { below.core.config.durability_timeout_ms.into() } else { PATIENCE_MS };
        let refuses = now.ms_since(*self.stopped_since.get_or_insert(now)) >= patience_ms;
        below.set_gate(Some(Gate { stops: if can_read { Hold::Writes } else { Hold::All }, refuses }));
    }
}

/// Whether another member answers, and acknowledges the stream.
pub(super) fn is_in_step(peers: &Peers, members: &Members, id: MemberId) -> bool {
    peers.answering(id).is_some_and(|report| Leader::ack_of(members, report).is_some())
}
