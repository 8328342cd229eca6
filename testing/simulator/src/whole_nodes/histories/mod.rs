//! Runs the machines of `shoal copy` and of `shoal backup` against whole nodes whose data suffer random events.
//!
//! The machines and the lineages are the shipped ones. A backup also gets the real snapshots and streams. For
//! a copy, a model replaces the transfers: it reads all keys of a primary together with its lineage. Each
//! write has a unique number, so data are sets of numbers. The rules are:
//!
//! 1. A tool deletes a write only if its successor has it, if a client has flushed it, or if it is set aside. The same holds for
//!    a primary that loses a slot.
//! 2. After ordinary events, no tool or node stops or sets anything aside, and the newest backup has all
//!    writes.
//! 3. At most one side of a switch takes writes. After a switch that has failed, that is the source.

mod backup;
mod events;
mod import;
mod source;
mod standby;
mod switch;
#[cfg(test)]
mod tests;

use super::clients::Clients;
use super::cluster::Cluster;
use super::history::Promise;
use super::journal::Journal;
use super::plan::{Contents, Plan, Settings, Topology, Values};
use crate::report::{Failure, Report};
use backup::Backups;
use events::Event;
use shoal_state_machine::Rng;
use source::Source;
use standby::Standby;

const EVENTS: usize = 6;
/// The actions of a copy between two events. A refill takes about six, so events hit each place in it.
const ACTIONS_MAX: usize = 12;

struct World {
    source: Source,
    standby: Standby,
    backups: Backups,
    is_ordinary: bool,
}

/// Runs one seed. With `is_ordinary`, the source loses no write.
pub(crate) fn run(seed: u64, is_ordinary: bool, keeps_log: bool) -> Result<Report, Failure> {
    let mut rng = Rng::new(seed);
    let settings = settings(seed, is_ordinary, &mut rng);
    let standby = Standby::new(&mut rng);
    let clients = Clients::new(&settings);
    let cluster = Cluster::new(settings, clients, Journal::of_histories(keeps_log), rng);
    let mut source = Source::new(cluster);
    let backups = Backups::new(&mut source, is_ordinary);
    let mut world = World { source, standby, backups, is_ordinary };
    let result = world.run();
    let cluster = &mut world.source.cluster;
    world.backups.count(&mut cluster.journal);
    let result = cluster.journal.check().and(result);
    cluster.journal.take_report().conclude(seed, cluster.network.now_us(), result)
}

fn settings(seed: u64, is_ordinary: bool, rng: &mut Rng) -> Settings {
    let topology = if rng.chance(1, 4) { Topology::Sentinels } else { Topology::Cluster };
    // A durable shard refuses to serve after most harmful events.
    let is_durable = is_ordinary && rng.chance(1, 4);
    let promise = if is_durable { Promise::Linearizable } else { Promise::Asynchronous };
    let mut settings = Plan::without_forwarding(seed, topology, promise).settings;
    settings.values = Values::Small;
    settings.contents = Contents::default();
    settings.has_slow_replicas = false;
    if topology == Topology::Cluster && !is_durable && rng.chance(1, 3) {
        settings.replicas = 0;
    }
    settings
}

impl World {
    fn run(&mut self) -> Result<(), String> {
        let settings = self.source.cluster.settings.clone();
        self.source.cluster.record(|| format!("{settings:?}"));
        self.source.settle()?;
        for _ in 0..EVENTS {
            self.source.write()?;
            self.run_tools()?;
            let event = Event::random(&mut self.source, self.is_ordinary);
            if event == Event::CrashedImport {
                return import::crash(&mut self.source, &mut self.backups);
            }
            event.cause(&mut self.source)?;
            self.run_tools()?;
            if self.is_ordinary {
                self.source.settle()?;
            } else if event == Event::LostShard || self.source.settle().is_err() {
                // The operator would have to repair the source first.
                self.standby.run(&mut self.source, 2 * ACTIONS_MAX)?;
                return self.backups.catch_up(&mut self.source).map(drop);
            }
        }
        if self.is_ordinary {
            self.backups.check_recovery(&mut self.source)?;
        } else {
            self.backups.catch_up(&mut self.source)?;
        }
        self.run_tools()?;
        switch::run(&mut self.source)
    }

    fn run_tools(&mut self) -> Result<(), String> {
        let actions = self.source.rng().index(ACTIONS_MAX);
        self.standby.run(&mut self.source, actions)?;
        self.backups.step(&mut self.source)?;
        let cluster = &self.source.cluster;
        let keeper = cluster.nodes().find(|node| cluster.kept_files(*node) > 0);
        let of_node = keeper.map(|node| format!("n{node} has set data aside"));
        match self.standby.complaint.clone().or_else(|| self.backups.complaint()).or(of_node) {
            Some(text) if self.is_ordinary => {
                Err(format!("an ordinary event needs a person or a disk: {text}"))
            }
            _ => Ok(()),
        }
    }
}
