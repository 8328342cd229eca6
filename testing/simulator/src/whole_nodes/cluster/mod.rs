//! The nodes, their Sentinels and their clients on the network, and the faults that hit them.

mod faults;
mod holdings;
mod host;
mod names;
mod samples;

use super::bus::{Bus, Outside};
use super::caller::{Broken, Caller};
use super::clients::Clients;
use super::executor::{Executor, TURN_US};
use super::files::{CONFIGURATION_FILE, Files};
use super::heap::Account;
use super::journal::Journal;
use super::network::{Actor, Network};
use super::plan::{Fault, Settings, Topology};
use super::sabotage::Sabotage;
use super::watcher::{Watcher, ready_states};
use crate::addresses::address;
use crate::circumstances::Circumstance;
use crate::link::Quality;
use crate::queue::Queue;
use crate::report::{Failure, Report};
use crate::scenario::{Scenario, ready_configurations};
use crate::world::PORT;

pub(super) use holdings::{Deletion, Holdings};
use names::Names;
use shoal_cluster::{ClusterMachine, ClusterView};
use shoal_protocol::value::Value;
use shoal_sentinel::{Sentinel, State};
use shoal_state_machine::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The interval of syncs with `appendfsync everysec`.
const SYNC_INTERVAL_US: u64 = 1_000_000;
/// No work of these small nodes needs more turns in a row.
const BUSY_TURNS_MAX: u32 = 20_000;
/// The shortest time between two checks of the verdict of `shoal status`. Each check asks all nodes for INFO, which is slow.
const VERDICT_INTERVAL_US: u64 = 700_000;

/// The work of [`Actor::Tool`].
pub(super) type Tool = Box<dyn FnMut(&mut Network, &mut Journal)>;

pub(super) struct Cluster {
    pub network: Network,
    pub names: Names,
    pub journal: Journal,
    pub clients: Clients,
    pub settings: Settings,
    pub tool: Option<Tool>,
    /// `None` unless a check needs the deletions of the nodes.
    pub holdings: Option<Holdings>,
    /// The first nodes, the spare nodes, and the Sentinels.
    members: Vec<Member>,
    schedule: Queue<Event>,
    /// The nodes that were part of a takeover.
    takeovers: BTreeSet<usize>,
    /// The node whose executor runs, and its life.
    running: (usize, u64),
    /// The node whose turn has ended last, until a check takes it.
    last_turn: Option<usize>,
    /// The files of an executor whose process has ended during its turn.
    discarded_files: Files,
    next_verdict_us: u64,
}

#[derive(Default)]
struct Member {
    /// False for a spare node before it joins, and for a node that has left.
    is_present: bool,
    files: Files,
    process: Option<Process>,
    /// The number of processes that have ended.
    life: u64,
    crowded_until_us: u64,
}

struct Process {
    /// `None` outside of a cluster.
    bus: Option<Bus>,
    /// `None` during a turn.
    executor: Option<Program>,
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
    /// After damage to its disk tier: the time at which the node starts again.
    damaged_until_us: Option<u64>,
    /// The number of turns since the executor has last had nothing to do.
    busy_turns: u32,
}

enum Program {
    Node(Box<Executor>),
    Sentinel(Box<Watcher>),
}

#[derive(Debug)]
enum Event {
    Fault {
        fault: Fault,
        nodes: Vec<usize>,
        for_us: u64,
    },
    Start(usize),
    /// Kills a process that has not noticed the damage to its disk tier.
    EndDamaged(usize),
    NetworkRecovers,
    DiskRecovers(usize),
}

impl Cluster {
    pub fn without_nodes(settings: Settings, mut journal: Journal, rng: Rng) -> Self {
        settings.circumstances().for_each(|feature| journal.record_feature(feature));
        Self {
            network: Network::new(rng),
            names: Names::default(),
            journal,
            clients: Clients::new(&settings),
            settings,
            tool: None,
            holdings: None,
            members: Vec::new(),
            schedule: Queue::new(),
            takeovers: BTreeSet::new(),
            running: (0, 0),
            last_turn: None,
            discarded_files: Files::default(),
            next_verdict_us: 0,
        }
    }

    /// Creates a cluster whose nodes know each other, and start at once.
    pub fn new(settings: Settings, journal: Journal, mut rng: Rng) -> Self {
        let mut members: Vec<Member> = (0..settings.sentinels().end).map(|_| Member::default()).collect();
        if settings.topology == Topology::Cluster {
            let saved = ready_configurations(&Scenario::calm(settings.shards, settings.replicas), &mut rng);
            members.iter_mut().zip(saved).for_each(|(member, saved)| member.files = Files::new(saved));
        } else {
            for (node, state) in settings.sentinels().zip(ready_states(&settings, &mut rng)) {
                members[node].files.sentinel = Some(Arc::new(state));
            }
        }
        let first = (0..settings.nodes()).chain(settings.sentinels());
        let mut cluster = Self { members, ..Self::without_nodes(settings, journal, rng) };
        if cluster.settings.has_slow_replicas {
            let end = cluster.settings.nodes();
            cluster.network.slow_nodes.extend(end - cluster.settings.shards..end);
        }
        first.for_each(|node| cluster.add(node, 0));
        cluster
    }

    /// Starts a node for the first time. Under Sentinels, its configuration names this primary.
    pub fn add(&mut self, node: usize, primary: usize) {
        let mut text = self.settings.configuration();
        if self.settings.topology == Topology::Sentinels && node != primary {
            text = format!("{text}replicaof {} {PORT}\n", address(primary));
        }
        self.configure(node, text);
        let member = &mut self.members[node];
        (member.is_present, member.files.is_lying) = (true, self.settings.sabotage == Sabotage::LyingDisk);
        self.schedule(0, Event::Start(node));
    }

    /// Starts a node without files at a new address. Returns its index.
    pub fn add_empty(&mut self, configuration: String, delay_us: u64) -> usize {
        let node = self.members.len();
        self.members.push(Member { is_present: true, ..Member::default() });
        self.configure(node, configuration);
        self.schedule(self.network.now_us() + delay_us, Event::Start(node));
        node
    }

    /// Starts a node with a copy of the files of another one, at a new address. Returns its index.
    pub fn add_copy(&mut self, original: usize, configuration: String) -> usize {
        let (node, files) = (self.add_empty(String::new(), 0), self.members[original].files.copy());
        self.members[node].files = files;
        self.configure(node, configuration);
        node
    }

    pub fn set_sync_time(&mut self, node: usize, sync_us: u64) {
        self.members[node].files.sync_us = sync_us;
    }

    /// Replaces the configuration file of a node.
    pub fn configure(&mut self, node: usize, text: String) {
        self.members[node].files.host.files.insert(CONFIGURATION_FILE.to_owned(), text.into_bytes());
    }

    pub fn files_of(&mut self, node: usize) -> &mut Files {
        &mut self.members[node].files
    }

    /// The number of processes that have ended at the address of a node.
    pub fn life(&self, node: usize) -> u64 {
        self.members[node].life
    }

    /// Returns the node that has just had a turn. A check calls it from the `poll` of [`Cluster::run_until`].
    pub fn take_last_turn(&mut self) -> Option<usize> {
        self.last_turn.take()
    }

    /// The number of addresses that have been used.
    pub fn node_count(&self) -> usize {
        self.members.len()
    }

    /// Kills a node permanently.
    pub fn remove(&mut self, node: usize) {
        self.record(|| format!("n{node} ends permanently"));
        self.journal.record_event(Circumstance::LostMachine);
        self.members[node].is_present = false;
        self.crash(node, Fault::Kill, 0);
    }

    /// Returns the spare node that joins a shard next.
    pub fn spare(&self, shard: usize) -> Option<usize> {
        let mut nodes = (shard..self.settings.sentinels().start).step_by(self.settings.shards);
        nodes.find(|&node| self.members[node].files.host.files.is_empty())
    }

    /// The present nodes, without the Sentinels.
    pub fn nodes(&self) -> impl Iterator<Item = usize> {
        let is_present = |node: &usize| self.members[*node].is_present;
        (0..self.members.len()).filter(is_present).filter(|node| !self.settings.sentinels().contains(node))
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
        let _charging = Account::OUTSIDE.charge();
        loop {
            if let Some(value) = poll(self) {
                return Some(value);
            }
            match self.network.next_actor(deadline_us)? {
                Actor::Faults => self.run_schedule(),
                Actor::Bus(node) => self.run_bus(node),
                Actor::Executor(node) => self.run_executor(node),
                Actor::Client(client) => self.clients.run(client, &mut self.network, &mut self.journal),
                Actor::Tool => {
                    if let Some(tool) = &mut self.tool {
                        tool(&mut self.network, &mut self.journal);
                    }
                }
                Actor::Operator => {}
            }
        }
    }

    /// Runs all actors until the next reply of a node has arrived. Returns `None` at the deadline.
    pub fn await_reply(
        &mut self,
        caller: &mut Caller,
        node: usize,
        deadline_us: u64,
    ) -> Option<Result<Value, Broken>> {
        self.run_until(deadline_us, |cluster| caller.receive(&mut cluster.network, node).transpose())
    }

    /// Ends a run. A failure in the journal precedes that of `result`.
    pub fn conclude(&mut self, seed: u64, result: Result<(), String>) -> Result<Report, Failure> {
        let now_us = self.network.now_us();
        self.journal.count("virtual ms", now_us / 1000);
        let result = self.journal.check().and(result);
        self.journal.take_report().conclude(seed, now_us, result)
    }

    /// Lets time pass.
    pub fn run_for(&mut self, time_us: u64) -> Result<(), String> {
        self.run_until(self.network.now_us() + time_us, |_| None::<()>);
        // A sample could read a damaged value outside of a turn.
        if self.network.now_us() >= self.next_verdict_us && !self.has_damaged_tier() {
            self.next_verdict_us = self.network.now_us() + VERDICT_INTERVAL_US;
            super::verdict::check(self).unwrap_or_else(|text| self.journal.fail(text));
        }
        self.journal.check()
    }

    /// The last view of each present node. `None` if a node is down, or shuts down.
    pub fn views(&self) -> Option<BTreeMap<usize, Arc<ClusterView>>> {
        self.nodes().map(|node| Some((node, self.view(node)?))).collect()
    }

    pub fn view(&self, node: usize) -> Option<Arc<ClusterView>> {
        self.staying(node)?.bus.as_ref()?.view().cloned()
    }

    /// Whether a node runs, and does not shut down.
    pub fn is_up(&self, node: usize) -> bool {
        self.staying(node).is_some()
    }

    pub fn sentinel(&self, node: usize) -> Option<&Sentinel> {
        let Program::Sentinel(watcher) = self.staying(node)?.executor.as_ref()? else { return None };
        Some(watcher.sentinel())
    }

    pub fn key_count(&self, node: usize) -> Option<usize> {
        self.executor(node).map(Executor::key_count)
    }

    /// The number of files in which a node has set data aside.
    pub fn kept_files(&self, node: usize) -> usize {
        self.members[node].files.host.kept_files
    }

    pub fn is_primary(&self, node: usize) -> bool {
        self.executor(node).is_some_and(Executor::is_primary)
    }

    pub fn is_synchronized(&self, node: usize) -> bool {
        self.executor(node).is_some_and(Executor::is_synchronized)
    }

    /// The memory that a process has allocated since its start. Without a limit the number is fixed, because
    /// it varies a little with the earlier runs of the thread.
    pub fn used_memory_of(&self, node: usize) -> u64 {
        let files = &self.members[node].files;
        if !self.settings.values.has_limit() {
            return files.host.facts.used_memory_bytes;
        }
        files.encoder_bytes.saturating_add_signed(Account::of_node(node).used_bytes())
    }

    /// Returns the nodes that were part of a takeover since the last call, without those that the operator has forced.
    pub fn take_takeovers(&mut self) -> BTreeSet<usize> {
        std::mem::take(&mut self.takeovers)
    }

    pub fn executor(&self, node: usize) -> Option<&Executor> {
        let Program::Node(executor) = self.staying(node)?.executor.as_ref()? else { return None };
        Some(executor)
    }

    fn staying(&self, node: usize) -> Option<&Process> {
        self.members[node].process.as_ref().filter(|process| process.terminated_for_us.is_none())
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
                Event::Start(node) if !self.members[node].is_present => {}
                Event::Start(node) => self.start(node).unwrap_or_else(|text| self.fail(node, &text)),
                Event::EndDamaged(node) => _ = self.end_damaged(node),
                Event::DiskRecovers(node) => self.members[node].files.fillers -= 1,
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
        let Some(bus) = &mut process.bus else { return };
        bus.turn(&mut Outside { network, files, journal }, is_in_command);
        if bus.take_takeover() {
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
            match &mut executor {
                Program::Node(executor) => executor.terminate(),
                Program::Sentinel(watcher) => watcher.terminate(),
            }
        }
        let outer = std::mem::replace(&mut self.running, (node, life));
        let charging = Account::of_node(node).charge();
        let (next_us, has_stopped) = match &mut executor {
            Program::Node(executor) => (executor.turn(self), executor.has_stopped()),
            Program::Sentinel(watcher) => (Ok(watcher.turn(self)), watcher.has_stopped()),
        };
        drop(charging);
        self.running = outer;
        self.last_turn = Some(node);
        if let Program::Node(executor) = &executor
            && let Some(reason) = executor.given_up()
        {
            return self.handle_unreadable_value(node, life, reason);
        }
        if let Program::Node(executor) = &executor
            && let Some(keys) = executor.keyspace().filter(|_| self.members[node].life == life)
        {
            self.see_holding(node, keys);
        }
        let member = &mut self.members[node];
        let Some(process) = member.process.as_mut().filter(|_| member.life == life) else { return };
        member.files.sync_aof(now_us, SYNC_INTERVAL_US);
        if member.files.has_aborted() {
            return self.crash(node, Fault::Kill, faults::RESTART_US);
        }
        if has_stopped {
            let down_us = process.terminated_for_us.unwrap_or(0);
            self.record(|| format!("n{node} has shut down"));
            return self.end_process(node, down_us);
        }
        if let Program::Node(executor) = &mut executor
            && executor.take_cancelled_shutdown()
        {
            process.terminated_for_us = None;
        }
        process.executor = Some(executor);
        let is_busy = next_us == Ok(Some(now_us + TURN_US));
        process.busy_turns = if is_busy { process.busy_turns + 1 } else { 0 };
        match next_us {
            Ok(_) if process.busy_turns > BUSY_TURNS_MAX => self.journal.fail(format!("n{node} never rests")),
            Ok(next_us) => {
                next_us.into_iter().for_each(|at_us| self.network.wake(Actor::Executor(node), at_us));
            }
            Err(text) => self.handle_refusal(node, &text),
        }
    }

    fn fail(&mut self, node: usize, text: &str) {
        self.journal.fail(format!("n{node} cannot start: {text}"));
    }

    fn start(&mut self, node: usize) -> Result<(), String> {
        let (now, rng) = (self.network.now(node), &mut self.network.rng);
        let member = &mut self.members[node];
        let (program, bus) = if let Some(state) = &member.files.sentinel {
            let shortens_intervals = self.settings.topology == Topology::Sentinels;
            let watcher = Watcher::new(State::clone(state), shortens_intervals, now, rng)?;
            (Program::Sentinel(Box::new(watcher)), None)
        } else {
            let executor = Executor::new(&member.files.host.files, now, rng)?;
            let saved = member.files.read_nodes_conf()?;
            let bus = (self.settings.topology == Topology::Cluster).then(|| {
                let config = Arc::new(executor.cluster_config());
                Bus::new(node, ClusterMachine::new(now, rng.fork(), config, saved.as_ref()))
            });
            (Program::Node(Box::new(executor)), bus)
        };
        Account::of_node(node).mark_idle();
        member.process = Some(Process {
            bus,
            executor: Some(program),
            remote: Caller::new(Actor::Executor(node)),
            last_ticket: 0,
            command_deadline_us: 0,
            is_in_command: false,
            bus_sleeps_until_us: 0,
            executor_sleeps_until_us: 0,
            terminated_for_us: None,
            has_signal: false,
            damaged_until_us: None,
            busy_turns: 0,
        });
        for actor in [Actor::Bus(node), Actor::Executor(node)] {
            self.network.listen(actor);
            self.network.wake(actor, 0);
        }
        Ok(())
    }

    fn end_process(&mut self, node: usize, down_us: u64) {
        let Self { network, journal, members, .. } = self;
        let Member { files, process, life, .. } = &mut members[node];
        let Some(process) = process.take() else { return };
        *life += 1;
        if let Some(bus) = process.bus {
            bus.end(&mut Outside { network, files, journal });
        }
        files.end_process();
        network.end_process(node);
        journal.count("restarts", 1);
        if let Some(holdings) = &mut self.holdings {
            holdings.end_process(node);
        }
        self.schedule(self.network.now_us() + down_us, Event::Start(node));
    }
}
