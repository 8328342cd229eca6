//! Wrong clocks. In some runs, the clocks of some nodes jump at the begin of an episode, and stay wrong.

use super::cluster::Cluster;
use super::plan::pick;
use crate::circumstances::Circumstance;
use shoal_state_machine::Rng;

const HOUR_US: i64 = 3_600_000_000;
/// The errors of a wrong clock.
pub(super) const OFFSETS_US: [i64; 4] = [-48 * HOUR_US, -HOUR_US / 60, HOUR_US / 60, 48 * HOUR_US];
/// Each run has at least this number of episodes.
const EPISODES: u64 = 3;
/// Every third node is affected, including those that start later.
const STRIDE: usize = 3;
const NODES_MAX: usize = 64;

#[derive(Clone, Copy, Debug)]
pub(super) struct ClockJump {
    /// The number of episodes before the jump.
    episode: u64,
    first_node: usize,
    offset_us: i64,
}

impl ClockJump {
    /// The seed's other choices do not depend on this one.
    pub fn random(seed: u64) -> Option<Self> {
        let rng = &mut Rng::new(seed ^ 0x636c_6f63);
        let jump = Self {
            episode: rng.below(EPISODES),
            first_node: rng.index(STRIDE),
            offset_us: pick(rng, &OFFSETS_US),
        };
        rng.chance(1, 6).then_some(jump)
    }

    /// Call it at the begin of each episode, with the number of earlier ones.
    pub fn happen_if_due(self, cluster: &mut Cluster, episode: u64) {
        if episode != self.episode {
            return;
        }
        cluster.record(|| format!("{self:?}"));
        cluster.set_clocks((self.first_node..NODES_MAX).step_by(STRIDE), self.offset_us);
        // The clocks meet the faults of all later episodes too.
        cluster.journal.record_feature(Circumstance::WrongClock);
    }
}
