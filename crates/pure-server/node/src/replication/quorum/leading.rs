//! An elected primary. It holds replies until they are confirmed, and stops commands that could not be.

use super::held::{HELD_MAX_BYTES, HeldReplies, Need};
use super::peers::{BEAT_MS, Peers};
use super::{Own, PATIENCE_MS};
use crate::base::{Below, Event, Gate, Hold};
use shoal_cluster::SafeSlots;
use shoal_config::Durability;
use shoal_replication::quorum::{Facts, Lead, Leader, MemberId, Members, Notice, Others, Rule, Wishes};
use shoal_state_machine::{Monotonic, record_situation};

/// Held replies take at most this part of the limit for clients, so that a slow member disconnects no client.
const HELD_SHARE: u64 = 4;
/// A longer time between two turns is a slow command or a pause of this process.
const STALL_MS: u64 = 500;
/// The longest time that members get to repeat a slow command, beyond the usual limits.
const REPEAT_MAX_MS: u64 = 60_000;

/// The shortest time without a confirmation after which a leader is stuck.
/// Otherwise it is twice `durability-timeout`.
const STUCK_MIN_MS: u64 = 10_000;

#[derive(Debug)]
pub(crate) struct Leading {
    leader: Leader,
    held: HeldReplies,
    began_at: Monotonic,
    /// The time since which commands have been stopped.
    stopped_since: Option<Monotonic>,
    has_majority: bool,
    is_stuck: bool,
    /// The end of the lease for replies.
    replies_until: Monotonic,
    last_turn: Need,
    /// The last time at which more changes, or all of them, were confirmed.
    progress_at: Monotonic,
    /// Waits count only from this time, because members could not answer before it.
    excused_until: Monotonic,
    /// A majority has the open and the safe slots.
    has_slots: bool,
    /// The open slots of the last leader, until the cluster has taken them.
    inherited_slots: Option<Vec<String>>,
    /// The safe slots that the members should have, and their word. It is the last one among the open slots.
    safe_slots: Option<(SafeSlots, String)>,
    /// The view of the cluster and the time at the last revision of the members.
    revised: (u64, Monotonic),
}

impl Leading {
    pub fn new(leader: Leader, now: Monotonic, mut inherited_slots: Option<Vec<String>>) -> Self {
        let safe_slots = inherited_slots.as_mut().and_then(|words| {
            let safe = SafeSlots::parse(words.last()?)?;
            Some((safe, words.pop()?))
        });
        let held = HeldReplies::default();
        let revised = (0, now);
        Self {
            leader,
            held,
            began_at: now,
            stopped_since: None,
            has_majority: false,
            is_stuck: false,
            replies_until: Monotonic(0),
            last_turn: Need { offset: 0, at: now },
            excused_until: now,
            progress_at: now,
            has_slots: true,
            inherited_slots,
            safe_slots,
            revised,
        }
    }

    pub fn confirmed(&self) -> Option<u64> {
        self.leader.confirmed()
    }

    pub fn has_majority(&self) -> bool {
        self.has_majority
    }

    /// Whether changes wait for members that answer, but do not advance.
    pub fn is_stalled(&self) -> bool {
        self.stalled_ms() > 2 * PATIENCE_MS
    }

    /// Whether the stall has lasted so long that another member should lead.
    /// A link may drop only large packets.
    pub fn is_stuck(&self) -> bool {
        self.is_stuck
    }

    pub fn held_bytes(&self) -> usize {
        self.held.size_bytes()
    }

    /// The time of the next turn. A leader that waits must not take its idle time for a slow command.
    pub fn due_at(&self) -> Option<Monotonic> {
        self.held.oldest().or(self.stopped_since).map(|_| self.last_turn.at.plus_ms(BEAT_MS))
    }

    pub fn take_inherited_slots(&mut self) -> Vec<String> {
        self.inherited_slots.take().unwrap_or_default()
    }

    pub fn inherited_slots(&self) -> &[String] {
        self.inherited_slots.as_deref().unwrap_or_default()
    }

    /// Whether the cluster has taken the open slots of the last leader. A provisional primary's has not.
    pub fn has_passed_slots(&self) -> bool {
        self.inherited_slots.is_none()
    }

    pub fn safe_slots(&self) -> Option<&SafeSlots> {
        self.safe_slots.as_ref().map(|(safe, _)| safe)
    }

    /// Holds all replies until a majority has saved these slots.
    pub fn set_safe_slots(&mut self, safe: Option<SafeSlots>) {
        if safe.as_ref() != self.safe_slots() {
            self.safe_slots = safe.map(|safe| (safe.clone(), safe.to_string()));
            self.has_slots = false;
            self.revised.1 = Monotonic(0);
        }
    }

    /// Whether a majority has saved the open and the safe slots in this epoch.
    pub fn has_saved_slots(&self) -> bool {
        self.has_slots && self.has_majority
    }

    /// Whether no other leader can have confirmed a write until now.
    pub fn has_lease(&self, now: Monotonic) -> bool {
        now < self.leader.lease_until()
    }

    /// Continues with the only member of a new shard. Held replies are confirmed there.
    pub fn continue_with(&mut self, leader: Leader) {
        self.replies_until = leader.lease_until();
        self.leader = leader;
    }

    /// Runs at the end of each turn, before output is sent. Its commands have ended at `ran_at`.
    pub(super) fn advance(
        &mut self,
        below: &mut Below<'_>,
        own: &mut Own,
        peers: &mut Peers,
        facts: Facts,
        ran_at: Monotonic,
    ) {
        let is_revised = self.revise(below, own, peers, facts);
        let confirmed = self.confirmed();
        let had_saved_slots = self.has_saved_slots();
        self.has_slots = self.leader.observe(&own.voter, facts, peers.reports()) && self.is_accepted(own);
        self.replies_until = if reads_need_majority(below) {
            Leader::majority_lease_until(&own.voter, facts, peers.reports())
        } else {
            self.leader.lease_until()
        };
        record_situation("the leader of a pair that heals has only its own lease", || {
            self.replies_until < facts.now && facts.now < self.leader.lease_until()
        });
        if below.is_cluster() && confirmed != self.confirmed() {
            below.raise(Event::Acknowledged);
        }
        if confirmed != self.confirmed() || confirmed >= Some(self.last_turn.offset) {
            self.progress_at = facts.now;
        }
        self.confirmed().into_iter().for_each(|offset| own.vouch(below, offset, facts));
        self.sort_output(below, facts.now, ran_at);
        self.excuse_stall(Need { offset: below.stream().changed_until(), at: facts.now });
        let timeout_ms = u64::from(below.config().durability_timeout_ms);
        self.is_stuck = self.has_majority && self.stalled_ms() > (2 * timeout_ms).max(STUCK_MIN_MS);
        let is_overdue = |at: Monotonic| facts.now.ms_since(at.max(self.excused_until)) >= timeout_ms;
        if self.held.oldest().is_some_and(is_overdue) {
            let count = self.held.give_up(below, |need| is_overdue(need.at));
            below.stats_mut().unknown_outcomes += count;
            if count > 0 {
                below.warn(&format!(
                    "{count} clients are disconnected, because no majority confirmed their replies in time."
                ));
            }
        }
        let Some(members) = own.voter.members() else { return };
        let stream = below.stream().id();
        let resigned = self.leader.resigned();
        let process = own.process;
        peers.notify(below, facts.now, is_revised, |target| {
            Notice::Leading(Box::new(Lead {
                members: members.clone(),
                target,
                beat: facts.now,
                resigned,
                stream,
                process,
                confirmed: Some(self.confirmed().unwrap_or(0)),
            }))
        });
        if let Some(offset) = self.confirmed().filter(|offset| Some(*offset) != confirmed) {
            peers.announce_confirmed(below, offset);
        }
        // The output of a script must not appear behind a closed gate.
        if !below.is_script_running() {
            let is_caught_up = |id| {
                if id == own.voter.id() {
                    own.voter.own_ack(facts).is_some()
                } else {
                    is_caught_up(peers, members, id)
                }
            };
            self.set_gate(below, members, is_caught_up, facts.now);
        }
        if below.is_cluster() && !had_saved_slots && self.has_saved_slots() {
            below.raise(Event::SlotsSaved);
        }
    }

    /// Lets all output leave, because the promise ends.
    pub fn release_all(mut self, below: &mut Below<'_>) {
        self.held.release(below, |_| true);
    }

    /// Sends the confirmed output, and disconnects the clients with other output.
    /// Another leader decides their outcome.
    pub fn abdicate(mut self, below: &mut Below<'_>) {
        if !Rule::DropHeldReplies.applies() {
            return self.release_all(below);
        }
        let now = below.host.now().monotonic;
        self.sort_output(below, now, now);
        below.stats_mut().unknown_outcomes += self.held.give_up(below, |_| true);
    }

    fn stalled_ms(&self) -> u64 {
        self.last_turn.at.ms_since(self.progress_at.max(self.excused_until))
    }

    /// Whether the own file has the safe slots.
    fn is_accepted(&self, own: &Own) -> bool {
        let saved = own.voter.members().and_then(|members| members.open_slots.last());
        self.safe_slots.as_ref().is_none_or(|(_, word)| saved == Some(word))
    }

    /// Members cannot answer while this node stands still.
    /// After a slow write, they need about as long for it.
    fn excuse_stall(&mut self, turn: Need) {
        let last = std::mem::replace(&mut self.last_turn, turn);
        let stall_ms = turn.at.ms_since(last.at);
        if stall_ms > STALL_MS {
            let repeat_ms = if turn.offset == last.offset { 0 } else { (2 * stall_ms).min(REPEAT_MAX_MS) };
            self.excused_until = self.excused_until.max(turn.at.plus_ms(repeat_ms));
        }
    }

    fn sort_output(&mut self, below: &mut Below<'_>, now: Monotonic, ran_at: Monotonic) {
        let confirmed = if self.has_slots { self.confirmed() } else { None };
        let lease_until = self.replies_until;
        let is_met =
            |need: Need| confirmed >= Some(need.offset) && (need.at < lease_until || !Rule::Lease.applies());
        self.held.release(below, is_met);
        let has_shown_data = below.pauses().gate().is_none_or(|gate| gate.stops != Hold::All);
        let need = Need { offset: below.stream().changed_until(), at: now };
        self.held.hold(below, Some(need).filter(|need| has_shown_data && !is_met(*need)), ran_at);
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
        let of_view = || below.view().map(|view| view.open_slots()).unwrap_or_default();
        let mut open_slots = self.inherited_slots.clone().unwrap_or_else(of_view);
        open_slots.extend(self.safe_slots.as_ref().map(|(_, word)| word.clone()));
        let wishes = Wishes {
            name: peers.own_name(below),
            needs_disk: below.config().durability == Durability::Disk,
            open_slots,
            is_settled: facts.now.ms_since(self.began_at) >= PATIENCE_MS,
        };
        let before = own.describe_members();
        let forgotten = own.forgotten_nodes(below, peers);
        peers.drop_silent(below, &forgotten);
        let others = Others { reports: peers.reports(), forgotten: &forgotten };
        let is_revised =
            own.with_disk(below, |voter, disk| self.leader.revise(voter, wishes, facts, others, disk));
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
        is_caught_up: impl Fn(MemberId) -> bool + Copy,
        now: Monotonic,
    ) {
        let had_majority = std::mem::replace(&mut self.has_majority, members.is_majority(is_caught_up));
        if had_majority && !self.has_majority {
            below.warn(
                "No majority of the members is in step. Commands on keys are refused until one is back.",
            );
        } else if self.has_majority && !had_majority {
            below.notice("A majority of the members is in step.");
        }
        // Without its open slots, this node would answer for keys that have moved.
        if self.inherited_slots.as_ref().is_some_and(|slots| !slots.is_empty() || self.safe_slots.is_some()) {
            return below.set_gate(Some(Gate::WAIT));
        }
        let unconfirmed_bytes =
            self.confirmed().map(|confirmed| below.stream().changed_until().saturating_sub(confirmed));
        let held_max_bytes = below.core().client_limit_bytes().unwrap_or(u64::MAX) / HELD_SHARE;
        let is_full = unconfirmed_bytes > Some(HELD_MAX_BYTES)
            || self.held_bytes() as u64 > held_max_bytes.min(HELD_MAX_BYTES);
        if self.has_majority && !is_full {
            self.stopped_since = None;
            return below.set_gate(None);
        }
        let is_unrivalled = members.is_blocking(is_caught_up) && !reads_need_majority(below);
        let can_read = !is_full && unconfirmed_bytes == Some(0) && self.has_slots && is_unrivalled;
        let extent_ms =
            if self.has_majority { below.config().durability_timeout_ms.into() } else { PATIENCE_MS };
        let refuses =
            now.ms_since(self.excused_until.max(*self.stopped_since.get_or_insert(now))) >= extent_ms;
        below.set_gate(Some(Gate { stops: if can_read { Hold::Writes } else { Hold::All }, refuses }));
    }
}

/// A cluster that heals forgets an absent leader without an operator.
/// Half of the members can then confirm new writes.
fn reads_need_majority(below: &Below<'_>) -> bool {
    below.config().joins_cluster()
}

/// Whether another member answers, and acknowledges the stream.
pub(super) fn is_caught_up(peers: &Peers, members: &Members, id: MemberId) -> bool {
    peers.answering(id).is_some_and(|report| Leader::ack_of(members, report).is_some())
}
