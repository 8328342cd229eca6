//! The backups of a history. A seed has either a follower or single backups, both with a short `--keep`.
//! They read whole nodes with PSYNC, and the checks use the shipped restore.

mod election;
mod process;
mod reader;
mod restores;
pub(super) mod surveys;

use super::source::Source;
use crate::whole_nodes::contents::Writes;
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::network::{Actor, Network};
use crate::whole_nodes::plan::Topology;
use process::{Launch, Process};
use restores::Restores;
use shoal_backup::recover::BackupLosses;
use shoal_backup::save::rehearsal::MemoryStorage;
use shoal_loss::Progress;
use shoal_protocol::loss::Loss;
use std::cell::RefCell;
use std::rc::Rc;

/// The usual time for a single backup, and that for a follower to store the present and to clean up.
const SINGLE_US: u64 = 2_000_000;
const FOLLOWING_US: u64 = 7_000_000;
/// The longest time before a kill that is due.
const KILL_US: u64 = 1_500_000;
/// The number of backups after which the newest one must have all writes of an ordinary history.
const LAST_ATTEMPTS: usize = 3;

pub(super) struct Backups {
    machine: Rc<RefCell<Machine>>,
    restores: Restores,
    /// The writes of the newest time, at the last check.
    newest: Writes,
    /// No event has followed the last [`Backups::catch_up`].
    has_caught_up: bool,
    follows: bool,
    is_ordinary: bool,
}

/// The machine on which the backups run. The cluster wakes it like any other actor.
#[derive(Default)]
struct Machine {
    memory: MemoryStorage,
    process: Option<Process>,
    kill_at_us: Option<u64>,
}

impl Backups {
    pub fn new(source: &mut Source, is_ordinary: bool) -> Self {
        let machine = Rc::new(RefCell::new(Machine::default()));
        let woken = Rc::clone(&machine);
        source.cluster.tool =
            Some(Box::new(move |network, journal| woken.borrow_mut().run(network, journal)));
        Self {
            machine,
            restores: Restores::default(),
            newest: Writes::new(),
            has_caught_up: false,
            follows: source.rng().chance(2, 3),
            is_ordinary,
        }
    }

    /// Starts, stops or kills a process by chance, and checks the storage.
    pub fn step(&mut self, source: &mut Source) -> Result<(), String> {
        self.has_caught_up = false;
        let is_running = self.machine.borrow().process.is_some();
        if !is_running && source.rng().chance(2, 3) {
            self.start(source);
            if source.rng().chance(3, 4) {
                self.wait(source, SINGLE_US / 2)?;
            }
        }
        let mut machine = self.machine.borrow_mut();
        if let Some(process) = &mut machine.process {
            process.clone = source.clone;
            process.must_stop |= self.follows && source.rng().chance(1, 12);
            if source.rng().chance(1, 8) {
                machine.kill_at_us = Some(source.cluster.network.now_us() + source.rng().below(KILL_US));
            }
        }
        drop(machine);
        self.check(source).map(drop)
    }

    /// Lets a backup store the present state and remove old ones, if the source allows that. Returns the
    /// writes of the newest time.
    pub fn catch_up(&mut self, source: &mut Source) -> Result<Writes, String> {
        self.has_caught_up = true;
        self.machine.borrow_mut().kill_at_us = None;
        self.start(source);
        self.wait(source, if self.follows { FOLLOWING_US } else { SINGLE_US })?;
        self.check(source)
    }

    /// After ordinary events, a restore must return exactly the writes of the source.
    pub fn check_recovery(&mut self, source: &mut Source) -> Result<(), String> {
        let expected = source.served()?;
        let mut differences = Writes::new();
        for _ in 0..LAST_ATTEMPTS {
            differences = &self.catch_up(source)? ^ &expected;
            if differences.is_empty() {
                return self.complaint().map_or(Ok(()), Err);
            }
        }
        Err(format!("the newest backup and the source differ in the writes {differences:?}"))
    }

    pub fn follows(&self) -> bool {
        self.follows
    }

    /// The reason for a state that is set aside, or a loss that `shoal backup list` shows.
    pub fn complaint(&self) -> Option<String> {
        let memory = &self.machine.borrow().memory;
        let loss = || {
            memory
                .loss_times_ms(!self.has_caught_up)
                .first()
                .map(|time_ms| format!("the backup lists a loss at {time_ms}"))
        };
        memory.set_aside().or_else(loss)
    }

    /// The losses that `shoal recover --backup` handles.
    pub fn unresolved_losses(&self) -> Result<Vec<Loss>, String> {
        let memory = &self.machine.borrow().memory;
        if memory.times_ms().is_empty() {
            return Ok(Vec::new());
        }
        let losses = BackupLosses::open(memory.storage()).map_err(|error| error.to_string())?;
        let is_unresolved = |loss: &Loss| losses.progress(loss.id).ok() != Some(Progress::Resolved);
        Ok(losses.list().into_iter().rev().filter(is_unresolved).collect())
    }

    /// The writes that the backup has had, and that are not served. There are none unless it has caught up, and
    /// its newest time has exactly the served ones. It cannot know of a loss before it has seen the later data.
    pub fn lost_writes(&self, served: &Writes) -> Writes {
        if self.has_caught_up && self.newest == *served && !served.is_empty() {
            self.restores.saved() - served
        } else {
            Writes::new()
        }
    }

    /// Lets a running backup stand still during `work`, so that its list of losses stays the same.
    pub fn pause<T>(&self, source: &mut Source, work: impl FnOnce(&mut Source, &MemoryStorage) -> T) -> T {
        let tool = source.cluster.tool.take();
        let result = work(source, &self.machine.borrow().memory);
        source.cluster.tool = tool;
        source.cluster.network.wake(Actor::Tool, 0);
        result
    }

    /// Adds the numbers of this run to the report.
    pub fn count(&self, journal: &mut Journal) {
        journal.count("removed timelines", self.machine.borrow().memory.removed_timelines());
        journal
            .count("backups that set data aside", self.machine.borrow().memory.set_aside().is_some().into());
    }

    /// A process that runs already continues.
    fn start(&mut self, source: &mut Source) {
        let cluster = &mut source.cluster;
        let is_cluster = cluster.settings.topology == Topology::Cluster;
        let entries = if is_cluster {
            Vec::from_iter(cluster.nodes())
        } else {
            Vec::from_iter(cluster.settings.sentinels())
        };
        let entry = entries[cluster.network.rng.index(entries.len())];
        let launch = Launch {
            entry,
            is_cluster,
            follows: self.follows,
            damages_snapshots: !self.is_ordinary,
            is_like_redis: source.is_like_redis,
        };
        let mut machine = self.machine.borrow_mut();
        let process = machine.process.get_or_insert_with(|| {
            cluster.record(|| format!("backup: {launch:?}"));
            cluster.journal.count(if launch.follows { "following backups" } else { "single backups" }, 1);
            cluster.network.wake(Actor::Tool, 0);
            Process::new(launch)
        });
        process.clone = source.clone;
    }

    /// Lets time pass until the process ends.
    fn wait(&self, source: &mut Source, limit_us: u64) -> Result<(), String> {
        let deadline_us = source.cluster.network.now_us() + limit_us;
        source.cluster.run_until(deadline_us, |_| self.machine.borrow().process.is_none().then_some(()));
        source.cluster.journal.check()
    }

    /// Returns the writes of the newest time.
    fn check(&mut self, source: &mut Source) -> Result<Writes, String> {
        let memory = &mut self.machine.borrow_mut().memory;
        memory.read_catalog().map_err(|error| format!("the target is damaged: {error}"))?;
        let newest = match self.restores.newest(memory) {
            Ok(writes) => writes,
            Err(text) if self.is_ordinary => return Err(text),
            // Two primaries can claim one slot after a harmful event. The earlier times must still work.
            Err(text) => {
                source.cluster.record(|| text);
                source.cluster.journal.count("refused restores", 1);
                Writes::new()
            }
        };
        source.cluster.record(|| {
            format!("backup: {:?} has {} writes{}", memory.newest_ms(), newest.len(), memory.describe())
        });
        source.cluster.journal.count("restored writes", newest.len() as u64);
        self.restores.check(memory, &newest, &source.flushed)?;
        self.newest.clone_from(&newest);
        Ok(newest)
    }
}

impl Machine {
    fn run(&mut self, network: &mut Network, journal: &mut Journal) {
        let Some(process) = &mut self.process else { return };
        let end = if self.kill_at_us.is_some_and(|at_us| at_us <= network.now_us()) {
            journal.count("killed backups", 1);
            "is killed".to_owned()
        } else {
            match process.run(network, journal, self.memory.storage()) {
                Ok(false) => return,
                Ok(true) => "ends".to_owned(),
                Err(error) => format!("fails: {error}"),
            }
        };
        journal.record(network.now_us(), || format!("backup: the process {end}"));
        self.kill_at_us = None;
        if let Some(process) = self.process.take() {
            process.kill(network);
        }
    }
}
