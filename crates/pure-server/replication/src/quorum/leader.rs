//! An elected primary. It finds the confirmed offset and its lease, and changes the members.

use super::members::majority_count;
use super::{
    Disk, Epoch, Facts, LEASE_MS, MEMBERS_MAX, Member, MemberId, Members, Others, Report, Rule, Victory,
    Voter,
};
use shoal_state_machine::Monotonic;

/// From this number of members on, a new one replaces an absent one. Above it, an absent member also leaves
/// an even number. That never lowers the number of failures that the shard survives.
const KEPT_MEMBERS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Leader {
    resigned: Option<MemberId>,
    /// A majority has the stream up to this offset.
    confirmed: Option<u64>,
    lease_until: Monotonic,
    /// The version and the offset that both sets must have before a change of members is complete.
    change: (u64, u64),
    /// The last version with other open slots. Replies wait for it.
    slots_version: u64,
}

/// The state that the node wants its shard to have.
#[derive(Clone, Debug, Default)]
pub struct Wishes {
    /// The name of the leader. Empty if it is not known yet.
    pub name: String,
    pub needs_disk: bool,
    pub open_slots: Vec<String>,
    /// All living members have had the time to connect.
    pub is_settled: bool,
}

impl Leader {
    /// Begins the epoch of an election. Returns `None` while a grant, the disk or the saved state delays
    /// that.
    pub fn begin(victory: &Victory, voter: &mut Voter, facts: Facts, disk: Disk<'_>) -> Option<Self> {
        assert_eq!(victory.members.epoch.leader, voter.id(), "a node leads only its own epochs");
        let confirmed = if facts.offset.is_some() && voter.is_confirmed(facts) { facts.offset } else { None };
        voter.accept(&victory.members, victory.resigned, facts, disk).then(|| voter.forget_confirmed())?;
        Some(Self {
            resigned: victory.resigned,
            confirmed,
            lease_until: Monotonic(0),
            change: (victory.members.version, facts.offset.unwrap_or(0)),
            slots_version: 0,
        })
    }

    /// Begins a new shard with the data of this node, which is its only member.
    pub fn found(shard: u64, name: &str, voter: &mut Voter, facts: Facts, disk: Disk<'_>) -> Option<Self> {
        let id = voter.id();
        let name = name.to_owned();
        let epoch = Epoch { number: voter.saved().promised.number.saturating_add(1), leader: id };
        let members = Members { shard, epoch, current: vec![Member { id, name }], ..Members::default() };
        Self::begin(&Victory { members, resigned: None, is_certain: true }, voter, facts, disk)
    }

    pub fn resigned(&self) -> Option<MemberId> {
        self.resigned
    }

    pub fn confirmed(&self) -> Option<u64> {
        self.confirmed
    }

    /// No other leader confirms a write before this time.
    pub fn lease_until(&self) -> Monotonic {
        self.lease_until
    }

    /// The end of the lease that a majority has granted. It also holds if the others forget an absent leader.
    pub fn majority_lease_until(voter: &Voter, facts: Facts, reports: &[Report]) -> Monotonic {
        let granted = |id| granted(voter, facts, reports, id);
        lease_end(voter.members().and_then(|members| members.reached_by_majority(granted)))
    }

    /// Whether a node has voted in a later epoch. It acknowledges nothing until the next election.
    pub fn is_outvoted(voter: &Voter, reports: &[Report]) -> bool {
        let is_later = |report: &Report| report.promised > voter.saved().promised;
        reports
            .iter()
            .any(|report| report.shard().is_some_and(|shard| voter.is_of_shard(shard)) && is_later(report))
            && Rule::KeepPromise.applies()
    }

    /// The offset that a replica has acknowledged in this epoch, at the level that the shard needs.
    pub fn ack_of(members: &Members, report: &Report) -> Option<u64> {
        report.accepted(members).filter(|accepted| accepted.needs_disk || !members.needs_disk).and(report.ack)
    }

    /// Updates the confirmed offset and the lease. Returns false while a majority lacks the open slots.
    pub fn observe(&mut self, voter: &Voter, facts: Facts, reports: &[Report]) -> bool {
        let own_ack = voter.own_ack(facts);
        let Some(members) = voter.members() else { return false };
        let report = |id| reports.iter().find(|report| report.id == id);
        let ack = |id| if id == voter.id() { own_ack } else { Self::ack_of(members, report(id)?) };
        // A link can report any number.
        let is_in_stream = |offset: &u64| facts.offset.is_none_or(|end| *offset <= end);
        self.confirmed = self.confirmed.max(members.reached_by_majority(|id| ack(id).filter(is_in_stream)));
        assert!(self.confirmed.as_ref().is_none_or(is_in_stream), "a leader has all that it has confirmed");
        assert_eq!(members.epoch, voter.saved().promised, "a leader has promised no later epoch");
        // A lease of earlier members does not bind the present ones.
        self.lease_until = lease_end(members.reached_by_blocking(|id| granted(voter, facts, reports, id)));
        let version = |id| report(id)?.accepted(members).map(|accepted| accepted.version);
        if self.slots_version > 0
            && members.is_majority(|id| id == voter.id() || version(id) >= Some(self.slots_version))
        {
            self.slots_version = 0;
        }
        self.slots_version == 0
    }

    /// Takes the next step towards the wishes and the living members.
    /// Returns true if the members have a new version.
    pub fn revise(
        &mut self,
        voter: &mut Voter,
        wishes: Wishes,
        facts: Facts,
        others: Others<'_>,
        disk: Disk<'_>,
    ) -> bool {
        let own = Report { name: wishes.name, ack: voter.own_ack(facts), ..voter.report(facts) };
        let Some(old) = &own.members else { return false };
        let shard = Shard { members: old, own: &own, others };
        let mut new = Members { open_slots: wishes.open_slots, ..old.clone() };
        new.needs_disk = wishes.needs_disk
            && (old.needs_disk
                || own.has_file
                    && old.is_majority(|id| shard.report(id).is_some_and(|report| report.has_file)));
        for member in new.current.iter_mut().chain(&mut new.previous) {
            if let Some(report) = shard.report(member.id).filter(|report| !report.name.is_empty()) {
                member.name.clone_from(&report.name);
            }
        }
        let mut change = self.change;
        if !old.previous.is_empty() {
            let (version, offset) = change;
            if shard.has_reached(old, version, offset) {
                new.previous.clear();
            }
        } else if let Some(next) = shard.next_members(&new.current, wishes.is_settled) {
            let joint = Members { previous: new.current.clone(), current: next, ..new.clone() };
            // A change that cannot complete would only make the majority harder to reach.
            if shard.has_reached(&joint, 0, 0) {
                new = joint;
                change = (old.version.saturating_add(1), facts.offset.unwrap_or(0));
            }
        }
        if new == *old {
            return false;
        }
        new.version = old.version.saturating_add(1);
        let is_accepted = voter.accept(&new, self.resigned, facts, disk);
        if is_accepted {
            self.change = change;
            self.slots_version =
                if new.open_slots == old.open_slots { self.slots_version } else { new.version };
        }
        is_accepted
    }
}

/// The last beat that a member has answered with a grant to the leader of `voter`.
fn granted(voter: &Voter, facts: Facts, reports: &[Report], id: MemberId) -> Option<u64> {
    if id == voter.id() {
        return Some(u64::MAX);
    }
    let report = reports.iter().find(|report| report.id == id)?;
    report.accepted(voter.members()?).and(report.granted).filter(|beat| *beat <= facts.now.0)
}

fn lease_end(beat: Option<u64>) -> Monotonic {
    Monotonic(beat.map_or(0, |beat| beat.saturating_add(LEASE_MS * 1000)))
}

/// The nodes of a shard, as its leader sees them.
struct Shard<'a> {
    members: &'a Members,
    own: &'a Report,
    others: Others<'a>,
}

impl Shard<'_> {
    fn reports(&self) -> impl Iterator<Item = &Report> {
        std::iter::once(self.own).chain(self.others.reports)
    }

    fn report(&self, id: MemberId) -> Option<&Report> {
        self.reports().find(|report| report.id == id)
    }

    fn is_gone(&self, member: &Member) -> bool {
        self.others.is_gone(self.own, self.members, member)
    }

    /// Whether each set has this version and offset: with its majority, or with all members that can still
    /// act.
    fn has_reached(&self, sets: &Members, version: u64, offset: u64) -> bool {
        let has = |member: &Member| {
            self.report(member.id).is_some_and(|report| {
                report.accepted(self.members).is_some_and(|accepted| accepted.version >= version)
                    && Leader::ack_of(self.members, report) >= Some(offset)
            })
        };
        sets.sets().all(|set| {
            set.iter().filter(|member| has(member)).count() >= majority_count(set.len())
                || set.iter().all(|member| has(member) || self.is_gone(member))
        })
    }

    /// The members after one replacement, removal or addition, if one is due.
    fn next_members(&self, current: &[Member], is_settled: bool) -> Option<Vec<Member>> {
        let without =
            |old: &Member| current.iter().filter(|member| *member != old).cloned().collect::<Vec<_>>();
        let is_ready = |report: &&Report| {
            !report.is_leaving
                && !self.others.forgotten.contains(&report.id)
                && !self.members.contains(report.id)
                && Leader::ack_of(self.members, report).is_some()
        };
        if let Some(report) = self.reports().find(is_ready) {
            let mut replaced =
                current.iter().find(|member| member.name == report.name && self.is_gone(member));
            let is_absent = |member: &&Member| is_settled && self.report(member.id).is_none();
            if replaced.is_none() && current.len() >= KEPT_MEMBERS {
                replaced = current.iter().find(is_absent);
            }
            let mut next = replaced.map_or_else(|| current.to_vec(), without);
            next.push(Member { id: report.id, name: report.name.clone() });
            if next.len() <= MEMBERS_MAX {
                return Some(next);
            }
        }
        let has_spare = is_settled && current.len() > KEPT_MEMBERS && current.len().is_multiple_of(2);
        let must_leave = |member: &&Member| {
            let has_left = self.reports().any(|report| report.is_leaving && report.name == member.name);
            self.report(member.id).map_or(has_spare || has_left, |report| report.is_leaving)
                || member.id != self.own.id && self.others.forgotten.contains(&member.id)
        };
        current.iter().find(must_leave).map(without).filter(|next| !next.is_empty())
    }
}
