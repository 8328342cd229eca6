//! Simulates replication between complete nodes in virtual time. A seed decides the faults.
//!
//! ```text
//!  World ── Member: a node with its shell (snapshots, files)      crashes, restarts from the last snapshot
//!       ├── Wire: a connection, or two for one replica             delay, pace, silence, cuts
//!       └── Histories: the checker                                 at every step, for every replica whose link is up
//! ```
//!
//! Clients write to every primary. Replicas change their primary, are promoted, and take over with FAILOVER. After the
//! faults, all nodes follow one primary and must end with its data. The same seed always gives the same events.

mod faults;
mod history;
mod hostile;
mod load;
pub(crate) mod member;
pub(crate) mod verdict;
mod wire;
pub(crate) mod world;

use crate::report::{Failure, Report};
pub use hostile::fuzz_link;
use world::World;

const NUMBERS: &[&str] = &[
    "full syncs",
    // Full synchronisations on two connections.
    "dual syncs",
    "partial syncs",
    // Synchronisations that a fault interrupted.
    "broken syncs",
    // Replicas that were disconnected because they were slow.
    "output limit cuts",
    // Connections that were established after the replica had given up the attempt.
    "given up attempts",
    "crashes",
    "promotions",
    // Failovers with FAILOVER.
    "handovers",
    // Keys that expired on nodes, counted since their last start.
    "expired keys",
    // Blocking commands that received a value.
    "served",
    // Positions at which the data of a replica were compared with those of its primary.
    "comparisons",
    // Positions of replicas without known data, because several changes happened at once.
    "unknown places",
    crate::verdicts::GOOD,
    crate::verdicts::BAD,
];

pub(crate) fn run(seed: u64) -> Result<Report, Failure> {
    let mut world = World::new(seed);
    let result = world.run();
    world.report.conclude(seed, world.now_ms * 1000, result)
}

#[cfg(test)]
mod tests {
    use crate::{Options, Simulation};

    #[test]
    fn replicas_hold_the_data_of_their_primaries() {
        let total = Simulation::Replication.passes(0..20, Options::default());
        let counts = [
            total["full syncs"],
            total["dual syncs"],
            total["partial syncs"],
            total["broken syncs"],
            total["crashes"],
            total["promotions"],
            total["handovers"],
            total["expired keys"],
            total["served"],
            total["good verdicts"],
            total["bad verdicts"],
        ];
        assert!(counts.iter().all(|&count| count > 5), "the faults are too mild: {total}");
        assert!(
            total["output limit cuts"] > 0 && total["given up attempts"] > 0,
            "the faults are too mild: {total}"
        );
        assert!(total["comparisons"] > 20 * total["unknown places"], "too little is known: {total}");
    }

    #[test]
    fn the_same_seed_gives_the_same_events() {
        Simulation::Replication.repeats(7);
    }
}
