//! Simulates a group of Sentinels that watch whole nodes. A seed decides the faults.
//!
//! ```text
//!  World ── replication::World: the nodes, with their own connections and data
//!       ├── Process: a Sentinel with its disk       crashes, restarts, stands still, has a wrong clock
//!       ├── Link: a connection of a Sentinel        delay, cuts
//!       └── Promises, Copies: the checkers
//! ```
//!
//! Nodes restart, lose their files and exchange their addresses, and a stranger takes the address of a dead one. Even seeds use
//! `down-on-refusal yes`. After the faults, all Sentinels must name one master with the data, and all nodes must follow it.

mod copies;
mod faults;
mod link;
mod process;
mod promises;
#[cfg(test)]
mod scenarios;
mod world;

use crate::report::{Failure, Report};
use world::World;

const NUMBERS: &[&str] = &[
    "elections",
    // Elections without a winner.
    "lost elections",
    "promotions",
    "node crashes",
    "sentinel crashes",
    "tilts",
    "lost files",
    // Exchanged addresses, and visits of the stranger.
    "moves",
    crate::verdicts::GOOD,
    crate::verdicts::BAD,
];

pub(crate) fn run(seed: u64) -> Result<Report, Failure> {
    let mut world = World::new(seed);
    let result = world.run();
    world.report.conclude(seed, world.nodes.now_ms * 1000, result)
}

#[cfg(test)]
mod tests {
    use crate::{Options, Simulation};

    #[test]
    fn sentinels_agree_after_faults() {
        let total = Simulation::Sentinels.passes(0..4, Options::default());
        let counts = [
            total["elections"],
            total["promotions"],
            total["node crashes"],
            total["sentinel crashes"],
            total["tilts"],
            total["good verdicts"],
            total["bad verdicts"],
        ];
        assert!(counts.iter().all(|&count| count > 5), "the faults are too mild: {total}");
    }

    #[test]
    fn the_same_seed_gives_the_same_events() {
        Simulation::Sentinels.repeats(3);
    }
}
