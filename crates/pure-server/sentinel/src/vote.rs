//! Votes and elections. Each Sentinel has one vote per master and epoch.

use crate::common::Common;
use crate::group::{Group, Instance, Peer, Vote};
use std::collections::BTreeMap;

/// The state of an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Count {
    /// The Sentinel with enough votes.
    pub winner: Option<String>,
    /// The votes for this Sentinel, and the number that it needs.
    pub own: usize,
    pub needed: usize,
}

/// Raises the epoch of this Sentinel, and saves it.
pub(crate) fn raise_epoch(common: &mut Common, script: &str, epoch: u64, cause: &str) {
    if epoch > common.epoch {
        common.epoch = epoch;
        common.saves.record_change();
        common.event(script, "+new-epoch", epoch.to_string(), cause);
    }
}

impl Peer {
    /// Whether the Sentinel is down, or will be after `down-after-milliseconds`.
    pub fn is_absent(&self, common: &Common) -> bool {
        self.down_since.is_some()
            || common.links.get(self.link).is_some_and(|link| link.refusals > 0 || link.rejects_pings)
    }

    /// A Sentinel does not vote while it cannot save its vote.
    pub fn cannot_save(&self, common: &Common) -> bool {
        common.links.get(self.link).is_some_and(|link| link.cannot_save)
    }
}

impl Group {
    /// Votes for a Sentinel, unless this Sentinel has voted in this epoch.
    pub fn vote_for(&mut self, common: &mut Common, candidate: &str, epoch: u64) {
        raise_epoch(common, &self.settings.notification_script, epoch, "a Sentinel has begun an election");
        if self.vote.epoch < epoch && common.epoch <= epoch {
            let version = common.saves.record_change();
            self.vote = Vote { epoch, leader: Some(candidate.to_owned()), version };
            let text = format!("{candidate} {epoch}");
            let script = &self.settings.notification_script;
            common.event(script, "+vote-for-leader", text, "it asked first in this epoch");
            if candidate != common.settings.id {
                // The elected Sentinel gets time for its failover.
                self.failover.delay(common);
            }
        }
    }

    /// Counts the votes of an epoch. The own vote goes to the Sentinel with most votes, or to this one.
    pub fn count_votes(&mut self, common: &mut Common, epoch: u64) -> Count {
        let mut votes: BTreeMap<String, usize> = BTreeMap::new();
        for (leader, _) in
            self.peers.values().filter_map(|peer| peer.vote.as_ref()).filter(|vote| vote.1 == epoch)
        {
            *votes.entry(leader.clone()).or_default() += 1;
        }
        let first = votes.iter().max_by_key(|(_, count)| **count).map(|(leader, _)| leader.clone());
        self.vote_for(common, &first.unwrap_or_else(|| common.settings.id.clone()), epoch);
        // A vote that is not saved could be given again after a restart.
        if self.vote.epoch == epoch && common.saves.has_saved(self.vote.version) {
            *votes.entry(self.vote.leader.clone().unwrap_or_default()).or_default() += 1;
        }
        let needed = self.majority().max(self.settings.quorum as usize);
        Count {
            winner: votes.iter().find(|(_, count)| **count >= needed).map(|(leader, _)| leader.clone()),
            own: votes.get(&common.settings.id).copied().unwrap_or(0),
            needed,
        }
    }

    /// Whether a Sentinel has voted for another one than this in an epoch.
    pub fn has_rival(&self, common: &Common, epoch: u64) -> bool {
        let votes = self.peers.values().filter_map(|peer| peer.vote.as_ref());
        votes.filter(|vote| vote.1 == epoch).any(|vote| vote.0 != common.settings.id)
    }

    /// The number of Sentinels that are more than half of the group, with the dead ones.
    pub fn majority(&self) -> usize {
        let voters = self.peers.len() + 1;
        voters / 2 + 1
    }

    /// Explains why the group cannot fail over, if that is so.
    pub fn missing_for_failover(&self, common: &Common) -> (usize, Vec<&'static str>) {
        let others = self.peers.values().filter(|peer| !peer.is_absent(common) && !peer.cannot_save(common));
        let usable = usize::from(common.saves.failure().is_none()) + others.count();
        let mut missing = Vec::new();
        if usable < self.settings.quorum as usize {
            missing.push("Not enough available Sentinels to reach the specified quorum for this master");
        }
        if usable < self.majority() {
            missing.push("Not enough available Sentinels to reach the majority and authorize a failover");
        }
        (usable, missing)
    }

    /// The number of usable Sentinels that begin an election before this one. So they do not split the votes.
    pub fn rank(&self, common: &Common) -> u64 {
        let before = |(id, peer): &(&String, &Peer)| **id < common.settings.id && peer.down_since.is_none();
        self.peers.iter().filter(before).count() as u64
    }

    pub fn report_election(&self, common: &mut Common, name: &'static str, count: &Count) {
        let cause = format!("{} votes of {} needed", count.own, count.needed);
        self.event(common, name, &Instance::Master, cause);
    }
}
