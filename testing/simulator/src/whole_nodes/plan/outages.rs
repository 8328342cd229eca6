//! Episodes with one long fault.

use super::varied::Steps;
use super::{Dice, Durability, FAILOVER_US, FEW_CLIENTS, Fault, Step, Storage, Who, pick};
use crate::whole_nodes::operator::OUTAGE_MAX_US;

/// The time after which a fault has shown its effect.
const NOTICED_US: u64 = 1_500_000;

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
