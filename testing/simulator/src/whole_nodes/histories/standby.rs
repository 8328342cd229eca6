//! Carries out the actions of the shipped [`Control`] with a model of the destination. The process can end after each action.

use super::source::{Snapshot, Source};
use crate::whole_nodes::contents::Writes;
use shoal_copy_control::{Action, Admission, Control, Held, Observation, Origin, Primary, Settings};
use shoal_formats::crc64::crc64;
use shoal_protocol::info::{info_count, info_field};
use shoal_replication::DataPoint;
use shoal_state_machine::Rng;

pub(super) struct Standby {
    /// The first reason for which it has stopped, or has set data aside.
    pub complaint: Option<String>,
    settings: Settings,
    process: Process,
    writes: Writes,
    /// `None` after the user has given the data up.
    origins: Option<Vec<Origin>>,
    /// The loss for which the copy has ended. Each start judges it again.
    loss: Option<String>,
    set_aside: Writes,
}

/// The state that a killed copy loses.
struct Process {
    control: Control,
    observation: Observation,
    /// The last state of the source, or the snapshots that have begun.
    snapshots: Vec<Snapshot>,
}

impl Standby {
    pub fn new(rng: &mut Rng) -> Self {
        let settings = Settings { scans: rng.chance(1, 6), continues_after_loss: rng.chance(1, 3) };
        Self {
            complaint: None,
            settings,
            process: Process::new(settings),
            writes: Writes::new(),
            origins: None,
            loss: None,
            set_aside: Writes::new(),
        }
    }

    pub fn run(&mut self, source: &mut Source, actions: usize) -> Result<(), String> {
        for _ in 0..actions {
            let now_ms = source.cluster.network.now_us() / 1000;
            let observation = std::mem::replace(&mut self.process.observation, Observation::Failed);
            let action = self.process.control.handle(now_ms, observation);
            source.cluster.record(|| format!("copy: {action:?}"));
            self.process.observation = self.carry_out(source, action)?;
            if source.rng().chance(1, 15) {
                source.cluster.journal.count("killed copies", 1);
                self.process = Process::new(self.settings);
            }
        }
        Ok(())
    }

    fn carry_out(&mut self, source: &mut Source, action: Action) -> Result<Observation, String> {
        let is_broken = source.rng().chance(1, 10);
        Ok(match action {
            Action::Admit => {
                let held = match &self.origins {
                    _ if self.writes.is_empty() => Held::Nothing,
                    None => Held::GivenUp,
                    Some(origins) if let Some(loss) = self.loss.clone() => {
                        Held::LastCopy { origins: origins.clone(), loss }
                    }
                    Some(origins) => Held::Data(origins.clone()),
                };
                let can_resume = self.origins.is_some() && self.loss.is_none() && source.rng().chance(1, 4);
                Observation::Admitted(Admission { held, can_resume, takes_snapshots: true })
            }
            Action::Wait { duration_ms } => {
                source.cluster.run_for(duration_ms * 1000).map(|()| Observation::Done)?
            }
            Action::Resume => Observation::Done,
            // The backlog is always too short, so that each history needs many refills.
            Action::Follow => Observation::Lost,
            Action::ReadSourceState if self.read(source) => self.primaries(),
            Action::BeginSnapshots { .. } if is_broken => Observation::Refused,
            Action::BeginSnapshots { .. } if self.read(source) => Observation::Done,
            Action::AwaitSnapshots if !is_broken => self.primaries(),
            Action::SetAside { reason } if !is_broken => {
                source.cluster.journal.count("copies that set data aside", 1);
                self.complaint.get_or_insert(reason);
                self.set_aside.extend(&self.writes);
                Observation::Done
            }
            Action::Replace(_) | Action::Scan(_) => self.replace(source, is_broken)?,
            Action::Stop { loss } => {
                source.cluster.journal.count("copies that stop", 1);
                self.complaint.get_or_insert_with(|| loss.clone());
                self.loss = Some(loss);
                // The user runs `shoal copy reset`. Otherwise a supervisor starts the copy again.
                if source.rng().chance(1, 3) {
                    self.origins = None;
                }
                self.process = Process::new(self.settings);
                Observation::Failed
            }
            Action::ReadSourceState
            | Action::BeginSnapshots { .. }
            | Action::AwaitSnapshots
            | Action::SetAside { .. } => Observation::Failed,
        })
    }

    /// Returns whether all primaries have answered.
    fn read(&mut self, source: &mut Source) -> bool {
        self.process.snapshots = source.snapshots_of_chosen().unwrap_or_default();
        !self.process.snapshots.is_empty()
    }

    fn primaries(&self) -> Observation {
        Observation::Primaries(self.process.snapshots.iter().map(primary_of).collect())
    }

    /// A broken transfer leaves a part of the new data.
    fn replace(&mut self, source: &mut Source, is_broken: bool) -> Result<Observation, String> {
        let snapshots = &self.process.snapshots;
        let mut writes = Writes::from_iter(snapshots.iter().flat_map(|snapshot| &snapshot.writes).copied());
        let is_kept =
            |write: &u64| [&writes, &source.flushed, &self.set_aside].iter().any(|set| set.contains(write));
        if self.origins.is_some()
            && let Some(write) = self.writes.iter().find(|write| !is_kept(write))
        {
            return Err(format!("the copy deletes the write {write}, which the source lacks"));
        }
        source.cluster.journal.count("refills", 1);
        if is_broken {
            writes.retain(|write| write.is_multiple_of(2));
        }
        self.writes = writes;
        self.loss = None;
        self.origins = Some(snapshots.iter().map(origin_of).collect());
        Ok(if is_broken { Observation::Failed } else { Observation::Done })
    }
}

impl Process {
    fn new(settings: Settings) -> Self {
        Self { control: Control::new(settings), observation: Observation::Failed, snapshots: Vec::new() }
    }
}

fn primary_of(snapshot: &Snapshot) -> Primary {
    let info = &snapshot.info;
    Primary {
        part: 0,
        slots: snapshot.slots.clone(),
        lineage: snapshot.lineage.clone(),
        run: crc64(info_field(info, "run_id").unwrap_or_default().as_bytes()),
        address: snapshot.node as u64 + 1,
        keys: snapshot.keys,
        has_past: info_count(info, "second_repl_offset") > 0 || info_count(info, "aof_enabled") == 1,
    }
}

fn origin_of(snapshot: &Snapshot) -> Origin {
    let Primary { slots, run, address, keys, .. } = primary_of(snapshot);
    let point = DataPoint::at(Some(snapshot.id), snapshot.offset, slots);
    Origin { part: 0, point, settled: 0, run, address, keys: Some(keys) }
}
