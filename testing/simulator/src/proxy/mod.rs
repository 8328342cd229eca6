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

use crate::report::{Failure, Report};
use world::World;

const NUMBERS: &[&str] = &["replies", "errors", "kills", "stops", "moves"];

pub(crate) fn run(seed: u64) -> Result<Report, Failure> {
    let mut world =
        World::new(seed).map_err(|text| Failure { seed, time_us: 0, text, log: String::new() })?;
    let result = world.run();
    let time_us = world.now_us();
    world.report.conclude(seed, time_us, result)
}

#[cfg(test)]
mod tests {
    use crate::{Options, Simulation};

    #[test]
    fn every_reply_belongs_to_its_request() {
        let sum = Simulation::Proxy.passes(0..20, Options::default());
        assert!(sum["kills"] > 0 && sum["stops"] > 0 && sum["moves"] > 0);
        assert!(sum["replies"] > 10 * sum["errors"], "most faults are invisible: {sum}");
    }
}
