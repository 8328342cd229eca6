//! The plans for clusters whose nodes forward. They add clients, changes of shared users and one episode to the other plans of a cluster.

use super::{Episode, Fault, Plan, SPLIT, Step, Topology, Who};
use crate::whole_nodes::history::Promise;
use crate::whole_nodes::ordering::Pace;
use shoal_state_machine::Rng;

/// Two migrations fit into this time, and it is shorter than the node timeout.
const SILENCE_US: u64 = 600_000;
const USER_CHANGES: u64 = 4;

impl Plan {
    pub fn forwarding(seed: u64, promise: Promise) -> Self {
        let rng = &mut Rng::new(seed ^ 0x666f_7277);
        let mut plan = Self::without_forwarding(seed, Topology::Cluster, promise);
        plan.settings.directives.push(("cluster-forwarding", "yes"));
        plan.settings.choose_outage_errors(seed);
        plan.settings
            .directives
            .extend([("cluster-shared-settings", "yes"), ("cluster-secret", "a-secret-of-20-bytes")]);
        // The changes follow the other steps, because the operator can wait a second for each. Long faults still last then.
        for episode in &mut plan.episodes {
            let last_us = episode.steps.iter().map(|(at_us, _)| *at_us).max().unwrap_or(0);
            episode.steps.extend((1..=USER_CHANGES).map(|step| (last_us + step * 10_000, Step::ChangeUser)));
        }
        // No node has joined or left yet, so all ranks exist.
        plan.episodes.insert(0, plan.away_and_back(rng));
        plan.settings.visitors = Some(Pace::Pipelined);
        plan.settings.directives.extend(rng.chance(1, 10).then_some(SPLIT));
        plan
    }

    /// A slot moves away and back. The replicas of the third shard hear nothing from its owners meanwhile, so they forward
    /// requests to the first owner all the time.
    fn away_and_back(&self, rng: &mut Rng) -> Episode {
        let shard = rng.index(self.settings.shards);
        let [other, third] = [1, 2].map(|step| (shard + step) % self.settings.shards);
        let silence = |shard| {
            let deaf = (1..=self.settings.replicas).map(|rank| Who { shard: third, rank });
            let nodes = [Who { shard, rank: 0 }].into_iter().chain(deaf).collect();
            (150_000, Step::Fault { fault: Fault::Silence, nodes, for_us: SILENCE_US })
        };
        let back = (280_000 + rng.below(50_000), Step::MoveBack { from: other });
        Episode {
            shard,
            steps: vec![silence(shard), silence(other), (150_000, Step::MoveSlot { to: other }), back],
        }
    }
}
