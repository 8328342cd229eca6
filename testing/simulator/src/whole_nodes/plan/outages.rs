//! Episodes with one long fault.

use super::varied::Steps;
use super::{Dice, Durability, FAILOVER_US, FEW_CLIENTS, Fault, Step, Storage, Who, pick};
use crate::whole_nodes::operator::OUTAGE_MAX_US;

/// The time after which a fault has shown its effect.
const NOTICED_US: u64 = 1_500_000;
const PARTIAL_COVERAGE: (&str, &str) = ("cluster-require-full-coverage", "no");

impl Dice<'_> {
    /// One node has a fault that lasts longer than its shard may stay unavailable.
    pub(super) fn outage(&mut self) -> Steps {
        let members: Vec<Who> = (0..self.sizes[self.shard]).map(|rank| self.member(rank)).collect();
        let is_durable = self.settings.durability != Durability::Async;
        let has_file =
            self.settings.storage != Storage::Snapshots || self.settings.durability == Durability::Disk;
        let mut nodes = vec![members[usize::from(self.rng.chance(1, 5))]];
        let mut steps = vec![(NOTICED_US, Step::ExpectService)];
        let fault = match self.rng.index(4) {
            0 if is_durable && has_file => Fault::FullDisk,
            1 if self.settings.directives.contains(&FEW_CLIENTS) => {
                // The replicas must connect again.
                steps.push((100_000, Step::Command(members[0], "CLIENT KILL TYPE replica")));
                Fault::Crowd
            }
            2 => {
                nodes = members;
                pick(self.rng, &[Fault::Separate, Fault::Silence])
            }
            _ => pick(
                self.rng,
                &[Fault::Kill, Fault::PowerCut, Fault::Pause, Fault::Hang, Fault::CutOff { clients: 1 }],
            ),
        };
        steps.push((50_000, Step::Fault { fault, nodes, for_us: OUTAGE_MAX_US }));
        steps
    }

    /// Most primaries fail at once, as on one machine. The members of each shard must elect alone.
    pub(super) fn outage_of_primaries(&mut self) -> Steps {
        let mut nodes = self.most_primaries();
        if self.settings.directives.contains(&PARTIAL_COVERAGE)
            && self.other != self.shard
            && self.rng.chance(1, 2)
        {
            nodes.extend((1..self.sizes[self.other]).map(|rank| Who { shard: self.other, rank }));
        }
        let fault = match self.rng.index(4) {
            0 if self.settings.durability == Durability::Disk => Fault::PowerCut,
            1 => Fault::Pause,
            _ => Fault::CutOff { clients: 1 },
        };
        vec![(50_000, Step::Fault { fault, nodes, for_us: OUTAGE_MAX_US }), (NOTICED_US, Step::ExpectService)]
    }

    /// Most primaries fail, perhaps while a slot moves. They return at different times.
    pub(super) fn replaced_primaries(&mut self) -> Steps {
        let at_us = 30_000 + self.rng.below(120_000);
        let cut_off = Fault::CutOff { clients: 2 };
        let nodes = self.most_primaries();
        if self.rng.chance(1, 3) {
            let for_us = FAILOVER_US + self.duration_us();
            return vec![(at_us, Step::Fault { fault: cut_off, nodes, for_us })];
        }
        let step = |who| {
            let fault = pick(self.rng, &[Fault::Kill, Fault::PowerCut, Fault::Pause, cut_off]);
            let for_us = NOTICED_US + self.duration_us();
            (at_us + self.rng.below(10_000), Step::Fault { fault, nodes: vec![who], for_us })
        };
        nodes.into_iter().map(step).collect()
    }

    fn most_primaries(&mut self) -> Vec<Who> {
        let takes_all = self.rng.chance(1, 3);
        let shards =
            (0..self.settings.shards).filter(|shard| takes_all || [self.shard, self.other].contains(shard));
        shards.map(|shard| Who { shard, rank: 0 }).collect()
    }

    /// A primary returns without keys, long before its replicas.
    pub(super) fn late_replicas(&mut self) -> Steps {
        let nodes = (1..self.sizes[self.shard]).map(|rank| self.member(rank)).collect();
        let fault = pick(self.rng, &[Fault::Pause, Fault::Terminate, Fault::CutOff { clients: 0 }]);
        vec![
            (400_000, Step::Fault { fault, nodes, for_us: 2 * FAILOVER_US }),
            (450_000, Step::Fault { fault: Fault::LoseKeys, nodes: vec![self.member(0)], for_us: 10_000 }),
        ]
    }

    /// The source, the target or both are replaced while a slot is half moved.
    pub(super) fn failover_of_open_slot(&mut self) -> Steps {
        let mut steps = vec![(30_000, Step::OpenSlot { to: self.other })];
        let shards = [self.shard, self.other];
        for &shard in pick(self.rng, &[&shards[..1], &shards[1..], &shards]) {
            let fault = pick(self.rng, &[Fault::Kill, Fault::Terminate, Fault::Pause]);
            let step = match self.rng.chance(1, 3) {
                true => Step::Command(Who { shard, rank: 1 }, "CLUSTER FAILOVER"),
                false => {
                    Step::Fault { fault, nodes: vec![Who { shard, rank: 0 }], for_us: self.duration_us() }
                }
            };
            steps.push((NOTICED_US + self.rng.below(500_000), step));
        }
        steps
    }
}
