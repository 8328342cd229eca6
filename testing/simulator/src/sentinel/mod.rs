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

use world::World;

/// The results of a run.
#[derive(Clone, Debug, Default)]
pub struct SentinelReport {
    /// All events as text.
    pub log: String,
    /// The number of Sentinels.
    pub sentinels: usize,
    pub elections: u64,
    /// Elections without a winner.
    pub lost_elections: u64,
    pub promotions: u64,
    pub node_crashes: u64,
    pub sentinel_crashes: u64,
    pub tilts: u64,
    pub lost_files: u64,
    /// Exchanged addresses, and visits of the stranger.
    pub moves: u64,
}

impl SentinelReport {
    /// Adds the numbers of another run.
    pub fn add(&mut self, other: &Self) {
        self.elections += other.elections;
        self.lost_elections += other.lost_elections;
        self.promotions += other.promotions;
        self.node_crashes += other.node_crashes;
        self.sentinel_crashes += other.sentinel_crashes;
        self.tilts += other.tilts;
        self.lost_files += other.lost_files;
        self.moves += other.moves;
    }
}

impl std::fmt::Display for SentinelReport {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            formatter,
            "{} elections won, {} lost; {} promotions; {} crashes of nodes and {} of Sentinels; {} times tilt; \
             {} lost files; {} changes of addresses",
            self.elections,
            self.lost_elections,
            self.promotions,
            self.node_crashes,
            self.sentinel_crashes,
            self.tilts,
            self.lost_files,
            self.moves
        )
    }
}

/// Runs the simulation with a seed.
///
/// # Errors
/// Returns the failure and the events before it.
pub fn run_sentinels(seed: u64) -> Result<SentinelReport, String> {
    let mut world = World::new(seed);
    match world.run() {
        Ok(()) => Ok(world.report),
        Err(reason) => Err(format!("seed {seed}: {reason}\n{}", world.report.log)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentinels_agree_after_faults() {
        let mut total = SentinelReport::default();
        for seed in 0..4 {
            let report = run_sentinels(seed).unwrap_or_else(|failure| panic!("{failure}"));
            total.add(&report);
        }
        println!("{total}");
        let counts =
            [total.elections, total.promotions, total.node_crashes, total.sentinel_crashes, total.tilts];
        assert!(counts.iter().all(|&count| count > 5), "the faults are too mild: {total}");
    }

    #[test]
    fn a_replica_with_only_the_writes_of_an_empty_master_is_not_promoted() {
        run_sentinels(397).unwrap_or_else(|failure| panic!("{failure}"));
    }

    #[test]
    fn the_same_seed_gives_the_same_events() {
        assert_eq!(run_sentinels(3).unwrap().log, run_sentinels(3).unwrap().log);
    }
}
