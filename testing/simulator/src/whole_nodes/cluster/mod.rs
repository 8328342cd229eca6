//! The nodes and their clients on the network, and the faults that hit them.

mod host;

use super::bus::{Bus, Outside};
use super::caller::Caller;
use super::clients::Clients;
use super::executor::Executor;
use super::files::Files;
use super::journal::Journal;
use super::network::{Actor, Network};
use super::plan::{Fault, Settings, Storage};
use super::sabotage::Sabotage;
use crate::link::Quality;
use crate::queue::Queue;
use crate::scenario::{Scenario, ready_configurations};
use shoal_cluster::view::ViewRole;
use shoal_cluster::{ClusterMachine, ClusterView};
use shoal_state_machine::Rng;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The interval of syncs with `appendfsync everysec`.
const SYNC_INTERVAL_US: u64 = 1_000_000;

pub(super) struct Cluster {
    pub network: Network,
    pub journal: Journal,
    pub clients: Clients,
    settings: Settings,
    members: Vec<Member>,
    schedule: Queue<Event>,
    /// The nodes that were part of a takeover.
    takeovers: BTreeSet<usize>,
    /// The node whose executor runs, and its life.
    running: (usize, u64),
    /// The files of an executor whose process has ended during its turn.
    discarded_files: Files,
}

struct Member {
    files: Files,
    process: Option<Process>,
    /// The number of processes that have ended.
    life: u64,
}

struct Process {
    bus: Bus,
    /// `None` during a turn.
    executor: Option<Box<Executor>>,
    /// The connections of MIGRATE.
    remote: Caller,
    last_ticket: u64,
    command_deadline_us: u64,
    is_in_command: bool,
    bus_sleeps_until_us: u64,
    executor_sleeps_until_us: u64,
    /// After SIGTERM: how long the node stays down.
    terminated_for_us: Option<u64>,
    has_signal: bool,
}

#[derive(Debug)]
enum Event {
    Fault { fault: Fault, nodes: Vec<usize>, for_us: u64 },
    Start(usize),
    NetworkRecovers,
}

impl Cluster {
    /// Creates a cluster whose nodes know each other, and start at once.
    pub fn new(settings: Settings, clients: Clients, journal: Journal, mut rng: Rng) -> Self {
        let saved = ready_configurations(&Scenario::calm(settings.shards, settings.replicas), &mut rng);
        let members =
            saved.into_iter().map(|saved| Member { files: Files::new(saved), process: None, life: 0 });
        let mut cluster = Self {
            network: Network::new(rng),
            journal,
            clients,
            settings,
            members: members.collect(),
            schedule: Queue::new(),
            takeovers: BTreeSet::new(),
            running: (0, 0),
            discarded_files: Files::default(),
        };
        (0..cluster.members.len()).for_each(|node| cluster.schedule(0, Event::Start(node)));
        cluster
    }

    pub fn record(&mut self, text: impl FnOnce() -> String) {
        self.journal.record(self.network.now_us(), text);
    }

    pub fn schedule_fault(&mut self, at_us: u64, fault: Fault, nodes: Vec<usize>, for_us: u64) {
        self.schedule(at_us, Event::Fault { fault, nodes, for_us });
    }

    /// Runs all actors until `poll` returns a value, but not beyond the deadline. An executor that waits calls this function
    /// too. Its wait cannot end before the waits that have begun meanwhile, as if its thread got no CPU for this time.
    pub fn run_until<T>(
        &mut self,
        deadline_us: u64,
        mut poll: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<T> {
        loop {
            if let Some(value) = poll(self) {
                return Some(value);
            }
            match self.network.next_actor(deadline_us)? {
                Actor::Faults => self.run_schedule(),
                Actor::Bus(node) => self.run_bus(node),
                Actor::Executor(node) => self.run_executor(node),
                Actor::Client(client) => self.clients.run(client, &mut self.network, &mut self.journal),
                Actor::Operator => {}
            }
        }
    }

    /// Lets time pass.
    pub fn run_for(&mut self, time_us: u64) -> Result<(), String> {
        self.run_until(self.network.now_us() + time_us, |_| None::<()>);
        self.journal.check()
    }

    /// The last view of each node. `None` for a node that is down, or shuts down.
    pub fn views(&self) -> Vec<Option<Arc<ClusterView>>> {
        let processes = self.members.iter().map(|member| member.process.as_ref());
        let staying = processes.map(|process| process.filter(|process| process.terminated_for_us.is_none()));
        staying.map(|process| process?.bus.view().cloned()).collect()
    }

    pub fn key_count(&self, node: usize) -> Option<usize> {
        Some(self.members[node].process.as_ref()?.executor.as_ref()?.key_count())
    }

    pub fn has_takeovers(&self) -> bool {
        !self.takeovers.is_empty()
    }

    /// Returns the nodes that were part of a takeover since the last call, without those that the operator has forced.
    pub fn take_takeovers(&mut self) -> BTreeSet<usize> {
        std::mem::take(&mut self.takeovers)
    }

    fn schedule(&mut self, at_us: u64, event: Event) {
        self.schedule.schedule(at_us, event);
        self.network.wake(Actor::Faults, at_us);
    }

    fn run_schedule(&mut self) {
        while let Some(event) = self.schedule.pop_due(self.network.now_us()) {
            self.record(|| format!("{event:?}"));
            match event {
                Event::Fault { fault, nodes, for_us } => self.cause(fault, &nodes, for_us),
                Event::Start(node) => self.start(node).unwrap_or_else(|text| self.fail(node, &text)),
                Event::NetworkRecovers => self.network.quality = Quality::good(),
            }
        }
    }

    fn run_bus(&mut self, node: usize) {
        let Self { network, journal, members, .. } = self;
        let Member { files, process: Some(process), .. } = &mut members[node] else { return };
        if process.bus_sleeps_until_us > network.now_us() {
            return;
        }
        let is_in_command = process.is_in_command && process.executor_sleeps_until_us <= network.now_us();
        process.bus.turn(&mut Outside { network, files, journal }, is_in_command);
        if process.bus.take_takeover() {
            self.takeovers.insert(node);
        }
    }

    fn run_executor(&mut self, node: usize) {
        let (now_us, life) = (self.network.now_us(), self.members[node].life);
        let process = self.members[node].process.as_mut();
        let Some(process) = process.filter(|process| process.executor_sleeps_until_us <= now_us) else {
            return;
        };
        let Some(mut executor) = process.executor.take() else { return };
        if std::mem::take(&mut process.has_signal) {
            executor.terminate();
        }
        let outer = std::mem::replace(&mut self.running, (node, life));
        let next_us = executor.turn(self);
        self.running = outer;
        let member = &mut self.members[node];
        let Some(process) = member.process.as_mut().filter(|_| member.life == life) else { return };
        member.files.sync_aof(now_us, SYNC_INTERVAL_US);
        if executor.has_stopped() {
            let down_us = process.terminated_for_us.unwrap_or(0);
            self.record(|| format!("n{node} has shut down"));
            return self.end_process(node, down_us);
        }
        process.executor = Some(executor);
        match next_us {
            Ok(next_us) => {
                next_us.into_iter().for_each(|at_us| self.network.wake(Actor::Executor(node), at_us));
            }
            Err(text) => self.fail(node, &text),
        }
    }

    fn fail(&mut self, node: usize, text: &str) {
        self.journal.fail(format!("n{node} cannot start: {text}"));
    }

    fn start(&mut self, node: usize) -> Result<(), String> {
        let (now, rng) = (self.network.now(), &mut self.network.rng);
        let executor = Executor::new(&self.settings.configuration(), now, rng)?;
        let member = &mut self.members[node];
        let saved = member.files.read_nodes_conf()?;
        let machine =
            ClusterMachine::new(now, rng.fork(), Arc::new(executor.cluster_config()), saved.as_ref());
        member.process = Some(Process {
            bus: Bus::new(node, machine),
            executor: Some(Box::new(executor)),
            remote: Caller::new(Actor::Executor(node)),
            last_ticket: 0,
            command_deadline_us: 0,
            is_in_command: false,
            bus_sleeps_until_us: 0,
            executor_sleeps_until_us: 0,
            terminated_for_us: None,
            has_signal: false,
        });
        for actor in [Actor::Bus(node), Actor::Executor(node)] {
            self.network.listen(actor);
            self.network.wake(actor, 0);
        }
        Ok(())
    }

    fn end_process(&mut self, node: usize, down_us: u64) {
        let Self { network, journal, members, .. } = self;
        let Member { files, process, life } = &mut members[node];
        let Some(process) = process.take() else { return };
        *life += 1;
        process.bus.end(&mut Outside { network, files, journal });
        files.end_process();
        network.end_process(node);
        journal.count("restarts", 1);
        self.schedule(self.network.now_us() + down_us, Event::Start(node));
    }

    fn cause(&mut self, fault: Fault, nodes: &[usize], for_us: u64) {
        let until_us = self.network.now_us() + for_us;
        match fault {
            Fault::Kill | Fault::PowerCut | Fault::LoseKeys => {
                nodes.iter().for_each(|&node| self.crash(node, fault, for_us));
            }
            Fault::Terminate | Fault::Pause | Fault::Hang => {
                nodes.iter().for_each(|&node| self.signal(node, fault, for_us));
            }
            Fault::CutOff { clients } => {
                let clients_in =
                    |range: std::ops::Range<usize>| range.map(|client| Actor::Client(client).place());
                let inside: Vec<usize> = nodes.iter().copied().chain(clients_in(0..clients)).collect();
                let others = (0..self.members.len()).filter(|node| !nodes.contains(node));
                for outside in others.chain(clients_in(clients..Clients::COUNT)) {
                    inside.iter().for_each(|&one| self.network.partitions.separate(one, outside, until_us));
                }
            }
            Fault::Silence => {
                let Some((&from, others)) = nodes.split_first() else { return };
                others.iter().for_each(|&to| self.network.partitions.block(from, to, until_us));
            }
            Fault::BreakConnections => nodes.iter().for_each(|&node| self.network.break_connections(node)),
            Fault::Slow => {
                self.network.quality.max_delay_us = 80_000;
                self.schedule(until_us, Event::NetworkRecovers);
            }
        }
        // Input may wait for the end of the fault.
        for node in 0..self.members.len() {
            self.network.wake(Actor::Bus(node), until_us);
            self.network.wake(Actor::Executor(node), until_us);
        }
    }

    fn crash(&mut self, node: usize, fault: Fault, down_us: u64) {
        let Member { files, process: Some(process), .. } = &mut self.members[node] else { return };
        let is_primary = process.bus.view().is_some_and(|view| view.role == ViewRole::Primary);
        if is_primary && self.settings.storage.loses_writes(fault) {
            self.takeovers.insert(node);
        }
        let now_us = self.network.now_us();
        if fault == Fault::PowerCut {
            if self.settings.storage == Storage::Always && self.settings.sabotage != Sabotage::LyingDisk {
                files.sync_aof(now_us, 0);
            }
            files.cut_power(now_us, &mut self.network.rng);
            self.network.cut_power(node, now_us + down_us);
        }
        self.end_process(node, down_us);
        if fault == Fault::LoseKeys {
            self.members[node].files.lose_keys();
        }
    }

    fn signal(&mut self, node: usize, fault: Fault, for_us: u64) {
        let Some(process) = &mut self.members[node].process else { return };
        let until_us = self.network.now_us() + for_us;
        if fault == Fault::Terminate {
            (process.has_signal, process.terminated_for_us) = (true, Some(for_us));
            return self.network.wake(Actor::Executor(node), 0);
        }
        process.executor_sleeps_until_us = process.executor_sleeps_until_us.max(until_us);
        if fault == Fault::Pause {
            process.bus_sleeps_until_us = process.bus_sleeps_until_us.max(until_us);
        }
    }
}
