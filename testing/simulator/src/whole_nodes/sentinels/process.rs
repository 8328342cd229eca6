//! A Sentinel with its disk and its clock.

use shoal_sentinel::{
    Address, GroupSettings, GroupState, Input, Output, RefusalPolicy, Sentinel, Settings, State,
};
use shoal_state_machine::{Machine, Now};
use std::collections::VecDeque;
use std::sync::Arc;

/// The name of the master in all runs.
pub(super) const GROUP: &str = "mymaster";

/// A save in progress.
struct Saving {
    version: u64,
    state: Arc<State>,
    due_ms: u64,
}

pub(super) struct Process {
    pub port: u16,
    /// The Sentinel, or `None` while it is down.
    pub machine: Option<Sentinel>,
    /// The content of its configuration file.
    disk: State,
    /// The number of starts. Connections of an earlier life are closed.
    pub life: u64,
    pub returns_at_ms: u64,
    /// The process stands still until this time, as after SIGSTOP.
    pub still_until_ms: u64,
    /// The difference between its wall clock and the real time.
    pub clock_shift_us: i64,
    saving: Option<Saving>,
    inbox: VecDeque<Input>,
}

impl Process {
    pub fn new(port: u16, id: String, master: Address, quorum: u32, down_on_refusal: RefusalPolicy) -> Self {
        let settings = GroupSettings {
            quorum,
            down_on_refusal,
            down_after_ms: 2000,
            failover_timeout_ms: 6000,
            ..GroupSettings::default()
        };
        let group = GroupState { settings, master, ..GroupState::default() };
        let settings = Settings { id, port, ..Settings::default() };
        Self {
            port,
            machine: None,
            disk: State { settings, epoch: 0, groups: [(GROUP.to_owned(), group)].into() },
            life: 0,
            returns_at_ms: 0,
            still_until_ms: 0,
            clock_shift_us: 0,
            saving: None,
            inbox: VecDeque::new(),
        }
    }

    fn own_time(&self, now: Now) -> Now {
        Now::new(now.monotonic, now.unix_us.saturating_add_signed(self.clock_shift_us))
    }

    /// Starts the Sentinel with its disk.
    pub fn start(&mut self, now: Now, seed: u64) {
        self.life += 1;
        self.machine = Some(Sentinel::new(self.own_time(now), self.disk.clone(), seed));
    }

    /// Crashes the Sentinel. A save in progress may be lost.
    pub fn crash(&mut self, returns_at_ms: u64) {
        self.machine = None;
        self.saving = None;
        self.inbox.clear();
        self.returns_at_ms = returns_at_ms;
    }

    /// Delivers an input now, or when the process runs again.
    pub fn deliver(&mut self, input: Input) {
        if self.machine.is_some() {
            self.inbox.push_back(input);
        }
    }

    /// Handles what has arrived, and runs the timers.
    pub fn step(&mut self, now: Now, now_ms: u64) -> Vec<Output> {
        let mut outputs = Vec::new();
        if self.still_until_ms > now_ms {
            return outputs;
        }
        let now = self.own_time(now);
        if let Some(saving) = self.saving.take_if(|saving| saving.due_ms <= now_ms) {
            self.disk = Arc::unwrap_or_clone(saving.state);
            self.inbox.push_back(Input::Saved { version: saving.version });
        }
        let Some(machine) = &mut self.machine else { return outputs };
        for input in std::mem::take(&mut self.inbox) {
            machine.handle(now, input, &mut outputs);
        }
        while machine.next_deadline().is_some_and(|at| at <= now.monotonic) {
            machine.handle_timers(now, &mut outputs);
        }
        outputs
    }

    pub fn save(&mut self, version: u64, state: Arc<State>, due_ms: u64) {
        self.saving = Some(Saving { version, state, due_ms });
    }

    /// The port of the master that this Sentinel names.
    pub fn master_port(&self) -> Option<u16> {
        self.machine.as_ref()?.master_address(GROUP).map(|address| address.port)
    }

    /// The epoch of its configuration.
    pub fn config_epoch(&self) -> Option<u64> {
        self.machine.as_ref()?.config_epoch(GROUP)
    }
}
