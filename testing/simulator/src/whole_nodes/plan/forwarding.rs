//! The plans for clusters whose nodes forward. They add clients and one episode to the other plans of a cluster.

use super::{Episode, Fault, Plan, Step, Topology, Who};
use crate::whole_nodes::history::Promise;
use shoal_state_machine::Rng;

/// Two migrations fit into this time, and it is shorter than the node timeout.
const SILENCE_US: u64 = 600_000;

impl Plan {
    pub fn forwarding(seed: u64, promise: Promise) -> Self {
        let rng = &mut Rng::new(seed ^ 0x666f_7277);
        let mut plan = Self::random(seed, Topology::Cluster, promise);
        plan.settings.directives.push(("cluster-forwarding", "yes"));
        // No node has joined or left yet, so all ranks exist.
        plan.episodes.insert(0, plan.away_and_back(rng));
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
