//! Runs [`Plan::replication`]. Clients write to every primary. Replicas change their primary, are promoted,
//! and take over with FAILOVER. The rules are:
//!
//! 1. After each turn, a replica whose link is up has the data that its primary had at the same offset.
//! 2. No output limit ends a full synchronisation within its allowance.
//! 3. After the faults, all nodes follow one primary, and must end with its data.

mod hostile;
mod load;

use super::plan::{ALLOWANCES, PROMOTE, Plan};
use super::servers::Servers;
use crate::report::{Failure, Report};
pub use hostile::fuzz_link;
use shoal_exercise::Exercise;

/// The time limit until all nodes have the same data after the faults.
const HEALING_S: usize = 240;

pub(crate) fn run(seed: u64, keeps_log: bool) -> Result<Report, Failure> {
    run_plan(seed, Plan::replication(seed), keeps_log)
}

fn run_plan(seed: u64, plan: Plan, keeps_log: bool) -> Result<Report, Failure> {
    let has_allowances = plan.settings.directives.contains(&ALLOWANCES);
    let mut servers = Servers::new(seed, plan.settings, keeps_log);
    let mut exercise = Exercise::of_all();
    let work = |servers: &mut Servers| {
        for _ in 0..servers.rng().index(4) {
            load::write(servers, &mut exercise);
        }
    };
    servers.step();
    let result = servers.play(&plan.episodes, Servers::cause, work).and_then(|()| heal(&mut servers));
    if has_allowances && servers.cluster.journal.number("cuts during syncs") > 0 {
        servers.cluster.journal.fail("a primary has dropped a replica within its allowance".to_owned());
    }
    servers.conclude(seed, result)
}

/// Makes all nodes follow one primary, and waits until they have its data.
fn heal(servers: &mut Servers) -> Result<(), String> {
    let count = servers.cluster.settings.nodes();
    let chosen = servers.rng().index(count);
    for _ in 0..HEALING_S {
        assign_roles(servers, chosen);
        if servers.wait_until(1_000_000, |servers| is_healed(servers, chosen)) {
            return Ok(());
        }
        servers.cluster.journal.check()?;
    }
    Err(format!("not all hold the data of n{chosen} after the faults: {}", servers.describe()))
}

/// Makes the chosen node a primary. Half of the other nodes follow it, and the others follow one of its
/// replicas.
fn assign_roles(servers: &mut Servers, chosen: usize) {
    let count = servers.cluster.settings.nodes();
    let relay = (chosen + 1) % count;
    for node in 0..count {
        let Some(facts) = servers.cluster.facts(node) else { continue };
        let primary = if node % 2 == 0 || node == relay { chosen } else { relay };
        if facts.is_failing_over {
            servers.command(node, "FAILOVER ABORT");
        } else if node == chosen && !facts.is_primary {
            servers.command(node, PROMOTE);
        } else if node != chosen && facts.primary != Some(primary) {
            servers.follow(node, primary);
        }
    }
}

fn is_healed(servers: &mut Servers, chosen: usize) -> bool {
    let cluster = &mut servers.cluster;
    let Some(primary) = cluster.facts(chosen).filter(|facts| facts.is_primary) else { return false };
    let mut nodes = 0..cluster.settings.nodes();
    let has_arrived = |node| {
        cluster
            .facts(node)
            .is_some_and(|facts| facts.is_link_up && facts.id == primary.id && facts.offset == primary.offset)
    };
    nodes.clone().all(has_arrived) && nodes.all(|node| cluster.digest(node) == cluster.digest(chosen))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::whole_nodes::sabotage::Sabotage;
    use crate::{Options, Simulation};

    #[test]
    fn replicas_hold_the_data_of_their_primaries() {
        let total = Simulation::Replication.passes(0..16, Options::default());
        let frequent = [
            "full syncs",
            "dual syncs",
            "partial syncs",
            "broken syncs",
            "restarts",
            "promotions by REPLICAOF",
            "handovers",
            "expired keys",
            "served",
            "good verdicts",
            "bad verdicts",
        ];
        assert!(frequent.iter().all(|name| total[name] > 5), "the faults are too mild: {total}");
        let rare = ["output limit cuts", "given up attempts", "killed snapshots", "damaged directories"];
        assert!(rare.iter().all(|name| total[name] > 0), "the faults are too mild: {total}");
        assert!(total["comparisons"] > 20 * total["unknown positions"], "too little is known: {total}");
    }

    #[test]
    fn the_same_seed_gives_the_same_events() {
        Simulation::Replication.repeats(7);
    }

    #[test]
    fn a_replica_with_other_data_is_found_during_the_faults() {
        let mut plan = Plan::replication(0);
        plan.settings.sabotage = Sabotage::ChangedStream;
        let failure = run_plan(0, plan, false).unwrap_err();
        assert!(failure.text.contains("are not those that its primary had there"), "{failure}");
    }
}
