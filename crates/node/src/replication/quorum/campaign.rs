//! A primary before its election. Its stream stands still, like that of a replica without a link.

use super::peers::{Peers, address_of};
use super::{Own, PATIENCE_MS, Wiring, facts_of, forgotten_members, sync_files};
use crate::base::{Base, Below};
use crate::replication::replica::{Permit, Upstream};
use shoal_config::{Durability, ProtectData};
use shoal_replication::quorum::{Candidate, Leader, MemberId, Others, Position, Verdict, Victory};
use shoal_state_machine::Monotonic;

/// Whether a candidate may begin a new shard if no node knows one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Founding {
    /// Its data come from a time without a promise.
    AtOnce,
    /// It has just started. It may be new, or may have lost its files.
    IfNew,
    /// Only if all nodes of its shard in the cluster have reported.
    Never,
}

#[derive(Debug)]
pub(super) struct Campaign {
    candidate: Candidate,
    founding: Founding,
    began_at: Monotonic,
    /// The voter whose data this node copies, and their end.
    fetch: Option<(MemberId, Position)>,
    /// Commands wait until this time. Then they are refused.
    pub patient_until: Monotonic,
}

impl Campaign {
    pub fn new(now: Monotonic, founding: Founding) -> Self {
        let patient_until =
            now.plus_ms(if founding == Founding::IfNew { 2 * PATIENCE_MS } else { PATIENCE_MS });
        Self { candidate: Candidate::default(), founding, began_at: now, fetch: None, patient_until }
    }

    pub fn candidate(&self) -> &Candidate {
        &self.candidate
    }

    pub fn is_fetching(&self) -> bool {
        self.fetch.is_some()
    }

    /// Counts the votes, and gets the newest data. Returns the leader when its epoch has begun.
    pub fn advance(
        &mut self,
        below: &mut Below<'_>,
        own: &mut Own,
        peers: &Peers,
        wiring: &mut Wiring<'_>,
    ) -> Option<Leader> {
        let facts = facts_of(below, wiring.aof);
        let is_loading =
            facts.offset.is_none() && wiring.upstream.as_ref().is_some_and(Upstream::is_synchronising);
        if is_loading || !own.with_disk(below, |seat, disk| seat.check_data(facts, disk)) {
            return None;
        }
        if let Some((_, position)) = self.fetch
            && wiring.upstream.as_ref().is_some_and(Upstream::is_up)
            && facts.offset >= Some(position.offset)
        {
            self.candidate.record_fetched(position);
        }
        let (name, forgotten) = (peers.own_name(below), forgotten_members(below, own));
        let others = Others { reports: peers.reports(), forgotten: &forgotten };
        let verdict =
            own.with_disk(below, |seat, disk| self.candidate.count(seat, &name, facts, others, disk));
        let fetch = if let Verdict::Fetch(id, position) = verdict { Some((id, position)) } else { None };
        if fetch != self.fetch {
            self.end_fetch(below, wiring);
            self.fetch =
                fetch.filter(|(id, position)| begin_fetch(below, wiring, others, *id, *position).is_some());
        }
        match verdict {
            Verdict::Won(victory) => begin_epoch(below, own, wiring, victory),
            Verdict::NoShard if self.may_found(below, peers) => {
                let leader = own.found(below, &name, wiring.aof)?;
                own.may_be_lost = self.founding == Founding::IfNew;
                Some(leader)
            }
            Verdict::NoShard | Verdict::Wait | Verdict::Fetch(..) => None,
        }
    }

    pub fn end_fetch(&mut self, below: &mut Below<'_>, wiring: &mut Wiring<'_>) {
        if let Some(mut upstream) = self.fetch.take().and_then(|_| wiring.upstream.take()) {
            upstream.drop_link(below);
        }
    }

    fn may_found(&self, below: &Below<'_>, peers: &Peers) -> bool {
        let has_waited = below.now.monotonic.ms_since(self.began_at) >= PATIENCE_MS;
        let seems_new = match below.is_cluster() {
            true => !below.dataset.keys().is_empty(),
            false => {
                below.core.config.replica_protect_data != ProtectData::Yes || !peers.reports().is_empty()
            }
        };
        self.founding == Founding::AtOnce
            || self.founding == Founding::IfNew && has_waited && seems_new
            || has_heard_whole_shard(below, peers)
    }
}

fn has_heard_whole_shard(base: &Base, peers: &Peers) -> bool {
    let Some((view, myself)) = base.view().and_then(|view| Some((view, view.my_facts()?))) else {
        return false;
    };
    let shard =
        view.nodes.iter().filter(|node| node.shard_id == myself.shard_id || node.primary == Some(myself.key));
    shard
        .filter(|node| node.key != myself.key)
        .all(|node| peers.reports().iter().any(|report| report.name.as_bytes() == node.id.as_bytes()))
}

fn begin_fetch(
    below: &mut Below<'_>,
    wiring: &mut Wiring<'_>,
    others: Others<'_>,
    id: MemberId,
    position: Position,
) -> Option<()> {
    let report = others.report(id)?;
    let (host, port) = address_of(below, &report.name)?;
    let (epoch, offset) = (position.epoch.number, position.offset);
    below.notice(&format!(
        "The member {} has newer data (epoch {epoch}, offset {offset}). Copying them first.",
        report.name
    ));
    wiring.guard.consent(false);
    let permit = Permit::Process { process: report.process, is_trusted: true };
    wiring
        .upstream
        .insert(Upstream::new(&host, port, below.now.monotonic, permit))
        .connect(below, "Connecting");
    Some(())
}

fn begin_epoch(
    below: &mut Below<'_>,
    own: &mut Own,
    wiring: &mut Wiring<'_>,
    mut victory: Victory,
) -> Option<Leader> {
    victory.members.needs_disk &= below.core.config.durability == Durability::Disk;
    below.base.changes.stream.take_as_own(&mut below.base.rng);
    if victory.members.needs_disk {
        sync_files(below, wiring.aof);
    }
    let facts = facts_of(below, wiring.aof);
    let leader = own.with_disk(below, |seat, disk| Leader::begin(&victory, seat, facts, disk))?;
    let (epoch, offset) = (victory.members.epoch.number, below.changes.stream.offset());
    below.notice(&format!("The members have elected this node for epoch {epoch}, at offset {offset}."));
    if !victory.is_certain {
        below.warn("Most members are forgotten, or have restarted without proof of their data. The shard continues with the newest \
             data that are left, and may have lost confirmed writes.");
    }
    Some(leader)
}
