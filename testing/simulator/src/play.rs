//! Runs a scenario of the cluster model.

use crate::addresses::address;
use crate::faults::random_faults;
use crate::report::{Failure, Report};
use crate::scenario::{Formation, Scenario, share_of_slots};
use crate::world::{PORT, World};
use shoal_cluster::ClusterCommand;
use shoal_state_machine::Rng;

/// The time limit for the formation of the cluster.
const FORMATION_MS: u64 = 120_000;

/// Runs one scenario.
///
/// # Errors
/// An invariant is broken.
pub fn run(seed: u64, scenario: &Scenario, keeps_log: bool) -> Result<Report, Failure> {
    let mut world = World::new(seed, scenario, keeps_log);
    let result = play(&mut world, seed, scenario);
    let counts = world.counts;
    let mut report = Report::from_iter([
        ("virtual ms", world.now_us / 1000),
        ("events", counts.events),
        ("messages", counts.messages),
        ("votes", counts.votes),
        ("promotions", counts.promotions),
        ("suspicions", counts.suspicions),
        // Counted at each node that found the agreement of a majority.
        ("failures", counts.failures),
        ("crashes", counts.crashes),
        ("acknowledged writes", counts.acknowledged),
        ("migrations begun", counts.migrations_begun),
        ("migrations done", counts.migrations_done),
        // Writes that had to survive until the end.
        ("safe writes", world.safe_writes.len() as u64),
        // The time without an acknowledged write to the slots of one primary.
        ("longest outage ms", counts.longest_outage_us / 1000),
        ("longest healing ms", result.clone().unwrap_or(0)),
    ]);
    report.log = world.log.take().unwrap_or_default();
    report.conclude(seed, world.now_us, result.map(drop))
}

/// Runs the three parts of a run. Returns the healing time in milliseconds.
fn play(world: &mut World, seed: u64, scenario: &Scenario) -> Result<u64, String> {
    for node in 0..scenario.nodes() {
        world.start(node)?;
    }
    if scenario.formation == Formation::Commands {
        form(world, scenario)?;
    }
    world.run_until_healed(FORMATION_MS).map_err(|text| format!("while forming: {text}"))?;
    world.record(|| "the cluster stands".to_owned());

    world.watch_writes();
    world.set_quality(scenario.rates.quality());
    let mut rng = Rng::new(seed ^ 0x6661_756c_7473);
    let mut faults = random_faults(scenario, &mut rng);
    faults.extend(scenario.script.iter().cloned());
    let last_ms = faults.iter().map(|fault| fault.at_ms).max().unwrap_or(0);
    world.schedule_faults(&faults);
    let until_us = world.now_us + last_ms.max(scenario.faults_ms) * 1000;
    world.run_until(until_us)?;

    if let Some(fault) = world.step_fault {
        return Err(format!("no migration came to the step of {fault:?}"));
    }
    world.end_faults()?;
    let began_us = world.now_us;
    world.run_until_healed(scenario.heal_ms)?;
    let healed_us = world.now_us;
    world.finish_migrations(scenario.heal_ms)?;
    Ok((healed_us - began_us) / 1000)
}

/// Forms a cluster with commands, as the tools of operators do.
fn form(world: &mut World, scenario: &Scenario) -> Result<(), String> {
    for node in 0..scenario.nodes() {
        let epoch = node as i64 + 1;
        expect(world, node, ClusterCommand::SetConfigEpoch { epoch })?;
        if node < scenario.primaries {
            let slots = share_of_slots(scenario.primaries, node).collect();
            expect(world, node, ClusterCommand::AddSlots { slots })?;
        }
    }
    for node in 1..scenario.nodes() {
        let meet = ClusterCommand::Meet {
            host: address(0),
            port: i64::from(PORT),
            bus_port: None,
            reached_at: "".into(),
        };
        expect(world, node, meet)?;
    }
    let deadline_us = world.now_us + FORMATION_MS * 1000;
    let all_known = |world: &World| {
        (0..scenario.nodes()).all(|node| {
            let view = world.model(node).and_then(|model| model.view.as_ref());
            view.is_some_and(|view| {
                view.nodes.len() == scenario.nodes()
                    && view.nodes.iter().all(|node| !node.flags.has(shoal_cluster::NodeFlags::HANDSHAKE))
            })
        })
    };
    while !all_known(world) {
        if world.now_us > deadline_us {
            return Err("the nodes do not get to know each other".to_owned());
        }
        world.run_until(world.now_us + 100_000)?;
    }
    for node in scenario.primaries..scenario.nodes() {
        let Some(primary) = world.id(node % scenario.primaries) else { continue };
        let node_name = primary.as_bytes()[..].into();
        expect(world, node, ClusterCommand::Replicate { node: node_name, database_is_empty: true })?;
    }
    Ok(())
}

/// Sends a command and waits until it is answered with OK.
fn expect(world: &mut World, node: usize, command: ClusterCommand) -> Result<(), String> {
    let text = format!("{command:?}");
    let ticket = world.command(node, command)?;
    for _ in 0..100 {
        match world.reply(node, ticket) {
            Some(true) => return Ok(()),
            Some(false) => return Err(format!("n{node} refuses {text}")),
            None => world.run_until(world.now_us + 10_000)?,
        }
    }
    Err(format!("n{node} does not answer {text}"))
}
