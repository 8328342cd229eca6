//! One process of `shoal backup` on the simulated network. It runs beside the nodes, also during their
//! faults.

use super::reader::Reader;
use super::surveys::{Surveys, address_of, node_of};
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::network::{Actor, Network};
use shoal_backup::Storage;
use shoal_backup::save::rehearsal::{Clocks, Connection, Options, Rehearsal};
use shoal_manager::Operator;
use shoal_manager::operator::{Manner, Transcript};
use shoal_node::testing::START_UNIX_US;
use shoal_source::view::{Primary, SourceView};
use shoal_source::{ErrorKind, Outcome};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

const TICK_US: u64 = 50_000;
/// The value of `--keep`, and the age at which a follower renews a snapshot.
const KEEP_MS: u64 = 1000;
const SNAPSHOT_AGE_MS: u64 = 4000;

/// The choices for one process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Launch {
    /// The node or the Sentinel that the user names.
    pub entry: usize,
    pub is_cluster: bool,
    pub follows: bool,
    /// Some snapshots change on their way.
    pub damages_snapshots: bool,
    /// The backup sees only what Redis would show.
    pub is_like_redis: bool,
}

pub(super) struct Process {
    /// The user has sent a signal.
    pub must_stop: bool,
    /// The name of the primary leads to this server.
    pub clone: Option<usize>,
    launch: Launch,
    surveys: Surveys,
    /// Those of the last survey.
    primaries: Vec<Primary>,
    /// `None` before the first survey.
    backup: Option<Rehearsal>,
    readers: BTreeMap<u64, Reader>,
    output: Arc<Mutex<Transcript>>,
    tick_due_us: u64,
}

impl Process {
    pub fn new(launch: Launch) -> Self {
        Self {
            must_stop: false,
            clone: None,
            launch,
            surveys: Surveys::new(launch.entry, launch.is_cluster),
            primaries: Vec::new(),
            backup: None,
            readers: BTreeMap::new(),
            output: Arc::default(),
            tick_due_us: 0,
        }
    }

    /// Returns whether the process has ended with success.
    pub fn run(&mut self, network: &mut Network, journal: &mut Journal, storage: &Storage) -> Outcome<bool> {
        if let Some(survey) = self.surveys.run(network) {
            self.see_survey(survey, network, storage)?;
        }
        let is_tick = network.now_us() >= self.tick_due_us;
        if is_tick {
            self.tick_due_us = network.now_us() + TICK_US;
            network.wake(Actor::Tool, self.tick_due_us);
        }
        self.run_readers(network, journal);
        let result = if is_tick { self.tick(network, storage) } else { Ok(false) };
        self.connect(network);
        let text = std::mem::take(&mut self.output.lock().unwrap_or_else(PoisonError::into_inner).text);
        for line in text.lines() {
            journal.record(network.now_us(), || format!("backup: {line}"));
        }
        result
    }

    /// Ends the process at once. The jobs that the storage has not done are lost.
    pub fn kill(mut self, network: &mut Network) {
        self.surveys.close(network);
        self.readers.into_values().for_each(|reader| reader.close(network));
    }

    fn see_survey(
        &mut self,
        mut survey: Outcome<SourceView>,
        network: &mut Network,
        storage: &Storage,
    ) -> Outcome {
        if let Ok(view) = &mut survey
            && let Some(clone) = self.clone
        {
            view.primaries = vec![Primary::alone(address_of(clone))];
        }
        if let Ok(view) = &survey {
            self.primaries.clone_from(&view.primaries);
        }
        if let Some(backup) = &mut self.backup {
            backup.see_survey(survey);
            return Ok(());
        }
        let options = Options {
            operator: Operator::new(Arc::<Mutex<Transcript>>::clone(&self.output), Manner::default()),
            follows: self.launch.follows,
            keep_ms: if self.launch.follows { KEEP_MS } else { 0 },
            set_aside_max: usize::MAX,
            snapshot_age_ms: SNAPSHOT_AGE_MS,
            writer: network.rng.next_u64() | 1,
        };
        let wall_ms = wall_ms(network);
        let clocks = Clocks { now_ms: network.now_us() / 1000, wall_ms, primaries_ms: vec![wall_ms] };
        self.backup = Some(Rehearsal::start(options, storage, survey?, &clocks)?);
        Ok(())
    }

    fn run_readers(&mut self, network: &mut Network, journal: &mut Journal) {
        for id in Vec::from_iter(self.readers.keys().copied()) {
            let Some(backup) = &mut self.backup else { return };
            let Some(reader) = self.readers.get_mut(&id) else { continue };
            if let Err(error) = reader.run(network, backup) {
                journal.count("ended readers of backups", 1);
                backup.end_reader(id, error);
            }
            self.connect(network);
        }
    }

    /// The storage does a random part of its jobs, so that a kill can come between any two of them.
    fn tick(&mut self, network: &mut Network, storage: &Storage) -> Outcome<bool> {
        let Some(backup) = &mut self.backup else { return Ok(self.must_stop) };
        while network.rng.chance(3, 4) && backup.store_next(storage) {}
        while network.rng.chance(2, 3) {
            backup.do_slow_job(storage);
        }
        backup.tick(network.now_us() / 1000, wall_ms(network), self.must_stop)
    }

    /// Opens and closes the connections that the backup has asked for.
    fn connect(&mut self, network: &mut Network) {
        let Some(backup) = &mut self.backup else { return };
        for connection in backup.take_connections() {
            match connection {
                Connection::Open { id, address, lease_s } => {
                    let Some(node) = node_of(&address) else {
                        backup.end_reader(id, ErrorKind::Server.error("no node has this address"));
                        continue;
                    };
                    let is_damaged = self.launch.damages_snapshots && network.rng.chance(1, 10);
                    let lease_s = (!self.launch.is_like_redis).then_some(lease_s);
                    let primary = self.primaries.iter().find(|primary| primary.address == address);
                    let election = primary.map(|primary| primary.election.clone()).unwrap_or_default();
                    self.readers.insert(id, Reader::open(network, id, node, lease_s, election, is_damaged));
                }
                Connection::Close(id) => {
                    if let Some(reader) = self.readers.remove(&id) {
                        reader.close(network);
                    }
                }
            }
        }
    }
}

fn wall_ms(network: &Network) -> u64 {
    (START_UNIX_US + network.now_us()) / 1000
}
