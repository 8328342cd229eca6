//! Simulates a proxy between clients and a cluster. A seed decides the faults.
//!
//! ```text
//!  Client ──▶ ProxyServer ──▶ Connection ──▶ Cluster: nodes that are killed, stopped, replaced and give slots away
//!    ▲ checks each reply            delay, parts
//! ```
//!
//! Each reply must belong to its request, and must come in time. After the faults, all requests must succeed.

mod clients;
mod cluster;
mod world;

use world::World;

/// The results of a run.
#[derive(Clone, Debug, Default)]
pub struct ProxyReport {
    /// All events as text.
    pub log: String,
    pub replies: u64,
    /// Replies that were errors.
    pub errors: u64,
    pub kills: u64,
    pub stops: u64,
    pub moves: u64,
}

impl ProxyReport {
    /// Adds the numbers of another run.
    pub fn add(&mut self, other: &Self) {
        self.replies += other.replies;
        self.errors += other.errors;
        self.kills += other.kills;
        self.stops += other.stops;
        self.moves += other.moves;
    }
}

impl std::fmt::Display for ProxyReport {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { replies, errors, kills, stops, moves, .. } = self;
        write!(
            formatter,
            "{replies} replies, {errors} of them errors; nodes killed {kills} times, stopped {stops} times; {moves} moves of slots"
        )
    }
}

/// Runs the simulation with a seed.
///
/// # Errors
/// Returns the failure and the events before it.
pub fn run_proxy(seed: u64) -> Result<ProxyReport, String> {
    let mut world = World::new(seed)?;
    match world.run() {
        Ok(()) => Ok(world.report),
        Err(reason) => Err(format!("seed {seed}: {reason}\n{}", world.report.log)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reply_belongs_to_its_request() {
        let mut sum = ProxyReport::default();
        for seed in 0..20 {
            sum.add(&run_proxy(seed).unwrap_or_else(|failure| panic!("{failure}")));
        }
        println!("{sum}");
        assert!(sum.kills > 0 && sum.stops > 0 && sum.moves > 0);
        assert!(sum.replies > 10 * sum.errors, "most faults are invisible: {sum}");
    }
}
