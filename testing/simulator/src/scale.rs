//! Measures large clusters. The results are the formation time after a start, the traffic of an idle cluster, and the
//! recovery time after the death of many primaries.
//!
//! One simulated cluster goes through all parts. All nodes start from their nodes.conf, and then the cluster is idle. After
//! that, a share of the primaries crashes at once. The crashed nodes come back as replicas before the next share crashes.
//! The peers of a crashed node see broken links and refused connections.

use crate::scenario::Scenario;
use crate::world::World;
use shoal_cluster::view::{NodeFacts, ViewRole};
use shoal_cluster::{NodeFlags, NodeId};
use shoal_state_machine::Rng;
use std::collections::BTreeSet;

/// The interval between two checks of a condition.
const POLL_US: u64 = 100_000;
/// The time between the starts of two nodes.
const START_US: u64 = 2000;
/// The time in which the traffic of an idle cluster is counted.
const IDLE_US: u64 = 5_000_000;
/// The time limit for the formation after a start, and for the detection of all failures after a kill.
const LIMIT_US: u64 = 600_000_000;
/// The interval between two progress reports, in virtual time.
const PROGRESS_US: u64 = 5_000_000;

/// The settings of a measurement.
#[derive(Clone, Debug)]
pub struct ScaleOptions {
    /// The seed for delays, disks and the choice of killed nodes.
    pub seed: u64,
    /// The number of primaries. Each of them has one replica.
    pub primaries: usize,
    /// `cluster-node-timeout`, in milliseconds.
    pub node_timeout_ms: u64,
    /// Whether the nodes behave like Redis. They then do not announce that they run Shoal, and have no fast failure detection.
    pub as_redis: bool,
    /// The percentages of primaries to kill, one after the other.
    pub kills: Vec<usize>,
    /// The time limit for replacements after a kill, in milliseconds.
    pub replacement_timeout_ms: u64,
}

/// The results of a measurement.
#[derive(Clone, Debug, Default)]
pub struct ScaleReport {
    /// The time from the start of all nodes until the cluster has formed, in milliseconds. All slots are then covered, all
    /// replicas follow, and all nodes have the same view.
    pub started_ms: u64,
    /// The number of messages that a node of an idle cluster sends per second.
    pub idle_messages: f64,
    /// The number of bytes that a node of an idle cluster sends per second.
    pub idle_bytes: f64,
    /// The results for each percentage.
    pub kills: Vec<KillReport>,
}

/// The recovery of a cluster after the death of primaries.
#[derive(Clone, Copy, Debug, Default)]
pub struct KillReport {
    /// The percentage of killed primaries.
    pub percent: usize,
    pub killed: usize,
    /// The time until a majority declared the first of them failed, in milliseconds.
    pub first_failed_ms: u64,
    /// The time until all of them were declared failed, in milliseconds.
    pub all_failed_ms: u64,
    /// The number of replaced primaries at the end of the measurement.
    pub replaced: usize,
    /// The time until all of them were replaced and every living node knew it, in milliseconds. If some were not replaced, this
    /// is the time until the measurement ended.
    pub replaced_ms: u64,
}

/// The progress reports of [`run_scale`]. Large clusters take hours.
#[derive(Clone, Copy, Debug)]
pub enum ScaleProgress<'a> {
    /// The results so far, after each part.
    Measured(&'a ScaleReport),
    /// The seconds of virtual time since the kill, and the condition that is still missing.
    Waiting(u64, &'a str),
}

/// Measures a cluster of the given size.
///
/// # Errors
/// The cluster does not complete a part of the measurement. The text contains the reason.
pub fn run_scale(
    options: &ScaleOptions,
    progress: &mut dyn FnMut(ScaleProgress<'_>),
) -> Result<ScaleReport, String> {
    let mut scenario = Scenario::calm(options.primaries, 1);
    scenario.config.node_timeout_ms = options.node_timeout_ms;
    scenario.config.announces_shoal = !options.as_redis;
    scenario.config.fast_failure_detection = !options.as_redis;
    scenario.config.logs_reports = false;
    // All replicas have all data, so no replica is too old for an election.
    scenario.config.replica_validity_factor = 0;
    let mut world = World::new(options.seed, &scenario, false);
    let mut report = ScaleReport::default();
    start(&mut world, &scenario, &mut report)?;
    progress(ScaleProgress::Measured(&report));
    rest(&mut world, &scenario, &mut report)?;
    progress(ScaleProgress::Measured(&report));
    let mut rng = Rng::new(options.seed + 1);
    for &percent in &options.kills {
        if !report.kills.is_empty() {
            restart(&mut world, &scenario)?;
        }
        let kill =
            kill(&mut world, &scenario, (percent, options.replacement_timeout_ms), &mut rng, progress)?;
        report.kills.push(kill);
        progress(ScaleProgress::Measured(&report));
    }
    Ok(report)
}

fn start(world: &mut World, scenario: &Scenario, report: &mut ScaleReport) -> Result<(), String> {
    let began_us = world.now_us;
    for node in 0..scenario.nodes() {
        world.start(node)?;
        world.run_until(world.now_us + START_US)?;
    }
    world.run_until_healed(LIMIT_US / 1000)?;
    report.started_ms = (world.now_us - began_us) / 1000;
    Ok(())
}

/// Counts the traffic of an idle cluster.
fn rest(world: &mut World, scenario: &Scenario, report: &mut ScaleReport) -> Result<(), String> {
    // The last messages of the start are sent before the count.
    world.run_until(world.now_us + scenario.config.node_timeout_ms * 500)?;
    let before = world.counts;
    world.counts_bytes = true;
    world.run_until(world.now_us + IDLE_US)?;
    world.counts_bytes = false;
    let per_node_second = scenario.nodes() as f64 * (IDLE_US / 1_000_000) as f64;
    report.idle_messages = (world.counts.messages - before.messages) as f64 / per_node_second;
    report.idle_bytes = (world.counts.bytes - before.bytes) as f64 / per_node_second;
    Ok(())
}

/// Kills primaries and waits until they are replaced.
fn kill(
    world: &mut World,
    scenario: &Scenario,
    (percent, replacement_timeout_ms): (usize, u64),
    rng: &mut Rng,
    progress: &mut dyn FnMut(ScaleProgress<'_>),
) -> Result<KillReport, String> {
    let mut primaries: Vec<usize> = (0..scenario.nodes()).filter(|&node| is_primary(world, node)).collect();
    rng.shuffle(&mut primaries);
    // A majority must survive to agree on the failures.
    let most = (scenario.primaries - 1) / 2;
    let killed = (scenario.primaries * percent / 100).clamp(1, most);
    let victims = &primaries[..killed];
    let ids: Vec<_> = victims.iter().filter_map(|&node| world.id(node)).collect();
    let before = world.counts;
    let began_us = world.now_us;
    for &node in victims {
        world.crash(node, true);
    }
    let elapsed_ms = |world: &World| (world.now_us - began_us) / 1000;
    let mut report = KillReport { percent, killed, ..KillReport::default() };
    let mut wait = |world: &mut World, limit_us: u64, what: &str, is_done: &dyn Fn(&World) -> bool| {
        while !is_done(world) {
            let elapsed_us = world.now_us - began_us;
            if elapsed_us >= limit_us {
                return Err(what.to_owned());
            }
            if elapsed_us > 0 && elapsed_us % PROGRESS_US < POLL_US {
                progress(ScaleProgress::Waiting(elapsed_us / 1_000_000, what));
            }
            world.run_until(world.now_us + POLL_US)?;
        }
        Ok(())
    };
    let is_failed = |node: &NodeFacts| node.flags.has(NodeFlags::FAILED) || node.slots.is_empty();
    wait(world, LIMIT_US, "no node is declared failed", &|world| world.counts.failures > before.failures)?;
    report.first_failed_ms = elapsed_ms(world);
    let are_failed = |world: &World| count(world, &ids, is_failed) == killed;
    wait(world, LIMIT_US, "not all are declared failed", &are_failed)?;
    report.all_failed_ms = elapsed_ms(world);
    let all_known = |world: &World| is_covered_without(world, victims);
    let is_replaced = wait(world, replacement_timeout_ms * 1000, "not all are replaced", &all_known).is_ok();
    report.replaced_ms = elapsed_ms(world);
    report.replaced = if is_replaced { killed } else { count(world, &ids, |node| node.slots.is_empty()) };
    Ok(report)
}

/// Counts the nodes in `ids` for which `is_so` is true in the view of the first living node. Nodes that are missing in this
/// view count too.
fn count(world: &World, ids: &[NodeId], is_so: impl Fn(&NodeFacts) -> bool) -> usize {
    let seen_by = |node| world.model(node).and_then(|model| model.view.as_ref());
    let view = (0..world.node_count()).find_map(seen_by);
    view.map_or(0, |view| {
        ids.iter().filter(|&&id| view.nodes.iter().find(|node| node.id == id).is_none_or(&is_so)).count()
    })
}

/// Starts the killed nodes again.
fn restart(world: &mut World, scenario: &Scenario) -> Result<(), String> {
    for node in 0..scenario.nodes() {
        world.start(node)?;
    }
    world.run_until_healed(LIMIT_US / 1000)
}

/// Whether a node is running and considers itself a primary with slots.
fn is_primary(world: &World, node: usize) -> bool {
    let view = world.model(node).and_then(|model| model.view.as_ref());
    view.is_some_and(|view| {
        view.role == ViewRole::Primary && view.node(view.myself).is_some_and(|node| !node.slots.is_empty())
    })
}

/// Whether every living node sees an owner for each slot, and none of these owners is in `gone`.
fn is_covered_without(world: &World, gone: &[usize]) -> bool {
    let ids: BTreeSet<NodeId> =
        world.ids.iter().filter(|(_, index)| gone.contains(index)).map(|(&id, _)| id).collect();
    (0..world.node_count()).filter_map(|node| world.model(node)).all(|model| {
        model.view.as_ref().is_some_and(|view| {
            let is_alive = |owner| view.node(owner).is_some_and(|node| !ids.contains(&node.id));
            view.is_ok && view.owners.runs().all(|(_, _, owner)| is_alive(owner))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the limits for the traffic of an idle node and for the replacement time of primaries. The test uses several
    /// seeds, because two replicas may by chance start elections in the same epoch. This costs half a second.
    #[test]
    fn sixty_nodes_stay_within_the_limits() {
        let run = |seed| {
            let kills = vec![1, 10, 50];
            let options = ScaleOptions {
                seed,
                primaries: 30,
                node_timeout_ms: 5000,
                as_redis: false,
                kills,
                replacement_timeout_ms: 60_000,
            };
            run_scale(&options, &mut |_| {}).unwrap()
        };
        let reports: Vec<ScaleReport> = (1..=5).map(run).collect();
        println!("{reports:?}");
        for report in &reports {
            assert!(report.idle_messages < 30.0 && report.idle_bytes < 13_000.0, "{report:?}");
            assert!(report.kills.iter().all(|kill| kill.replaced == kill.killed), "{report:?}");
        }
        for (index, allowed_ms) in [500, 1000, 2000].into_iter().enumerate() {
            let mut times_ms: Vec<u64> =
                reports.iter().map(|report| report.kills[index].replaced_ms).collect();
            times_ms.sort_unstable();
            assert!(times_ms[times_ms.len() / 2] <= allowed_ms, "{times_ms:?}");
        }
    }

    #[test]
    fn shoal_needs_less_traffic_and_time_than_redis() {
        let run = |as_redis| {
            let kills = vec![10, 50];
            let options = ScaleOptions {
                seed: 7,
                primaries: 12,
                node_timeout_ms: 2000,
                as_redis,
                kills,
                replacement_timeout_ms: 60_000,
            };
            run_scale(&options, &mut |_| {}).unwrap()
        };
        let (ours, theirs) = (run(false), run(true));
        assert!(ours.idle_bytes * 4.0 < theirs.idle_bytes, "{ours:?} {theirs:?}");
        for (ours, theirs) in ours.kills.iter().zip(&theirs.kills) {
            assert!(ours.replaced == ours.killed && theirs.replaced == theirs.killed);
            assert!(ours.replaced_ms < theirs.replaced_ms, "{ours:?} {theirs:?}");
            assert!(ours.replaced_ms < 2000 && theirs.replaced_ms > 2000, "{ours:?} {theirs:?}");
        }
    }
}
