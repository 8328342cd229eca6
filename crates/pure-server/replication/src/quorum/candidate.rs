//! The election of a primary. The cluster or the Sentinels have chosen it, and the other members report
//! because they follow it.

use super::{Disk, Epoch, Facts, MemberId, Members, Others, Position, Report, Rule, Voter};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Candidate {
    /// The shard and the epoch for which this node wants votes.
    wanted: Option<(u64, Epoch)>,
    /// The data that this node has copied from a voter.
    fetched: Option<Position>,
    /// An operator has given up the writes that only damaged files had.
    accepts_loss: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Neither this node nor another one knows a shard.
    NoShard,
    Wait,
    /// All members have voted. The files of some are damaged, and the others lack writes up to this position.
    Damaged(Position),
    /// This node must get the data of a voter, and then call [`Candidate::record_fetched`].
    Fetch(MemberId, Position),
    Won(Victory),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Victory {
    /// The newest members, with the new epoch.
    pub members: Members,
    pub resigned: Option<MemberId>,
    /// Enough voters have kept their data. Otherwise all members have voted, and the best data are all that
    /// is left.
    pub is_certain: bool,
}

/// The reports of one shard, and its newest members.
struct Poll<'a> {
    own: &'a Report,
    others: Others<'a>,
    members: &'a Members,
}

impl Candidate {
    pub fn wanted(&self) -> Option<(u64, Epoch)> {
        self.wanted
    }

    pub fn record_fetched(&mut self, position: Position) {
        self.fetched = Some(position);
    }

    pub fn accept_loss(&mut self) {
        self.accepts_loss = true;
    }

    /// Counts the votes. `name` is that of this node.
    pub fn count(
        &mut self,
        voter: &mut Voter,
        name: &str,
        facts: Facts,
        others: Others<'_>,
        disk: Disk<'_>,
    ) -> Verdict {
        let mut own = Report { name: name.to_owned(), ..voter.report(facts) };
        let Some(members) = newest_members(&own, others).cloned() else { return Verdict::NoShard };
        let poll = Poll { own: &own, others, members: &members };
        let promised = poll.reports().map(|report| report.promised).fold(own.promised, Epoch::max);
        if self.wanted != Some((members.shard, promised)) {
            // A needless promise would later force the real leader into another election.
            let is_useful = voter.is_confirmed(facts)
                || members.is_majority(|id| id == own.id || others.report(id).is_some());
            let epoch = Epoch { number: promised.number.saturating_add(1), leader: own.id };
            let can_win = is_useful && poll.is_certain(|_| true) || poll.is_exhausted(|_| true);
            if !can_win || epoch <= promised || !voter.promise(epoch, disk) {
                return Verdict::Wait;
            }
            self.wanted = Some((members.shard, epoch));
            own.promised = epoch;
        }
        let verdict = self.judge(&Poll { own: &own, others, members: &members });
        if matches!(verdict, Verdict::Fetch(..)) {
            voter.forget_confirmed();
        }
        verdict
    }

    fn judge(&self, poll: &Poll<'_>) -> Verdict {
        let own = poll.own;
        let epoch = poll.own.promised;
        let has_voted = |report: &Report| report.promised == epoch;
        let is_certain = poll.is_certain(has_voted);
        if !is_certain && !poll.is_exhausted(has_voted) {
            return Verdict::Wait;
        }
        let rank =
            |position: Position| (Rule::EpochFirst.applies().then_some(position.epoch), position.offset);
        let sources = poll.reports().filter(|report| has_voted(report) && (counts(report) || !is_certain));
        // The own report is the last one, and wins among equals.
        let best =
            sources.filter_map(|report| Some((report.id, report.position?))).max_by_key(|(_, at)| rank(*at));
        if let Some(owed) = poll.reports().filter_map(|report| report.owed).max()
            && !is_certain
            && !self.accepts_loss
            && best.is_none_or(|(_, position)| position < owed)
        {
            return Verdict::Damaged(owed);
        }
        if let Some((id, position)) = best
            && Rule::NewestData.applies()
            && id != own.id
            && (own.position.is_none() || self.fetched.is_none_or(|fetched| rank(fetched) < rank(position)))
        {
            return Verdict::Fetch(id, position);
        }
        let last = poll.members.epoch.leader;
        Verdict::Won(Victory {
            members: Members { epoch, ..poll.members.clone() },
            resigned: poll.has(last, has_voted).then_some(last),
            is_certain,
        })
    }
}

impl Poll<'_> {
    fn reports(&self) -> impl Iterator<Item = &Report> {
        self.others
            .reports
            .iter()
            .chain([self.own])
            .filter(|report| report.shard() == Some(self.members.shard))
    }

    fn has(&self, id: MemberId, agrees: impl Fn(&Report) -> bool) -> bool {
        self.reports().any(|report| report.id == id && agrees(report))
    }

    /// Whether these voters have all confirmed changes, and prevent further ones in earlier epochs.
    fn is_certain(&self, votes: impl Fn(&Report) -> bool + Copy) -> bool {
        self.members.is_blocking(|id| self.has(id, |report| votes(report) && counts(report)))
            || !Rule::EnoughVotes.applies()
    }

    /// Whether no further member can vote.
    fn is_exhausted(&self, votes: impl Fn(&Report) -> bool + Copy) -> bool {
        self.members
            .all()
            .all(|member| self.has(member.id, votes) || self.others.is_gone(self.own, self.members, member))
    }
}

fn counts(report: &Report) -> bool {
    report.is_complete || !Rule::LostDataDoNotCount.applies()
}

/// A node without a shard takes the largest one that the others know.
fn newest_members<'a>(own: &'a Report, others: Others<'a>) -> Option<&'a Members> {
    let known = || others.reports.iter().chain([own]).filter_map(|report| report.members.as_ref());
    let shard = own.members.as_ref().or_else(|| known().max_by_key(|members| members.current.len()))?.shard;
    known().filter(|members| members.shard == shard).max_by_key(|members| (members.epoch, members.version))
}
