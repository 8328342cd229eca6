//! The plans for transactions across shards. They add the clients of banks and one ambush to the plans with forwarding.

use super::{Durability, Episode, Fault, Plan, SPLIT, Step, Who, pick};
use crate::whole_nodes::history::Promise;
use crate::whole_nodes::spans::Ambush;
use shoal_bank::Kind;
use shoal_state_machine::Rng;

/// Few spans have more packets.
const PACKETS_MAX: u64 = 20;

impl Plan {
    pub fn spanning(seed: u64, promise: Promise) -> Self {
        let rng = &mut Rng::new(seed ^ 0x7370_616e);
        let mut plan = Self::forwarding(seed, promise);
        let settings = &mut plan.settings;
        settings.has_banks = true;
        // A bank needs an atomic MSET.
        settings.directives.retain(|directive| *directive != SPLIT);
        let mut anyone = || Who { shard: rng.index(settings.shards), rank: usize::from(rng.chance(1, 3)) };
        let coordinator = anyone();
        let primary = Who { rank: 0, ..anyone() };
        let mut ambush = Ambush {
            kind: pick(rng, &Kind::SPANNING_WRITES),
            coordinator,
            packets: 1 + rng.below(PACKETS_MAX),
            victim: pick(rng, &[coordinator, primary, primary]),
            fault: pick(rng, &[Fault::Kill, Fault::PowerCut, Fault::Pause, Fault::CutOff { clients: 0 }]),
        };
        // Only durable replicas replace a primary that the other shards still hear.
        if settings.durability != Durability::Async && rng.chance(1, 4) {
            ambush = Ambush { victim: primary, fault: Fault::Silence, ..ambush };
        }
        // A durable shard of two members waits for the one that is missing.
        if settings.has_automatic_failover
            && (settings.durability == Durability::Async || settings.replicas > 1)
        {
            plan.episodes
                .insert(0, Episode { shard: ambush.victim.shard, steps: vec![(0, Step::Ambush(ambush))] });
        }
        plan
    }
}
