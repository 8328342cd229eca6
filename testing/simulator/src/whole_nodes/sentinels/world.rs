//! Runs the simulation with its time and connections. After the faults, the group must agree.

use super::NUMBERS;
use super::copies::{Copies, FOREIGN, OWN};
use super::link::{Link, Peer, answer_value};
use super::process::{GROUP, Process};
use super::promises::Promises;
use crate::report::Report;
use crate::whole_nodes::replication::member::Member;
use crate::whole_nodes::replication::verdict::VERDICT_INTERVAL_MS;
use crate::whole_nodes::replication::world::{Changes, FIRST_PORT, STEP_MS, World as Nodes};
use shoal_node::ClientService;
use shoal_node::testing::Fixture;
use shoal_planner::facts::Form;
use shoal_sentinel::{Address, ConnectionId, Event, Input, Output, RefusalPolicy};
use shoal_server_core::Identity;
use shoal_state_machine::Rng;
use std::fmt::Write as _;

/// The time until the Sentinels must know each other and the replicas.
const FORMATION_MS: u64 = 15_000;
const FAULTS_MS: u64 = 90_000;
/// The time limit until the group agrees after the faults.
const HEALING_MS: u64 = 120_000;
/// The port of the first Sentinel.
const FIRST_SENTINEL_PORT: u16 = 26_000;
const DELAY_MAX_MS: u64 = 60;
const SAVE_MAX_MS: u64 = 100;
/// The time after which a connection attempt without an answer fails.
const CONNECTING_MAX_MS: u64 = 3000;

/// A connection that a Sentinel has requested.
struct Attempt {
    owner: usize,
    life: u64,
    connection: ConnectionId,
    port: u16,
    due_ms: u64,
    gives_up_ms: u64,
}

pub(super) struct World {
    pub rng: Rng,
    seed: u64,
    /// The nodes, and the partitions of all places. The Sentinels are numbered after the nodes.
    pub nodes: Nodes,
    pub processes: Vec<Process>,
    links: Vec<Link>,
    attempts: Vec<Attempt>,
    promises: Promises,
    copies: Copies,
    /// The stopped node whose address the stranger has.
    pub displaced: Option<usize>,
    pub last_ticket: u64,
    written: u64,
    pub report: Report,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let node_count = 2 + rng.index(3);
        let sentinel_count = rng.choose(&[3, 5, 7]).copied().unwrap_or(3);
        let directives = || {
            [
                ("repl-diskless-sync-delay", "0"),
                ("save", "\"\""),
                ("repl-timeout", "10"),
                ("replica-protect-data", "yes"),
            ]
            .map(|(name, value)| (name, value.to_owned()))
            .to_vec()
        };
        let members =
            (0..=node_count).map(|index| Member::new(FIRST_PORT + index as u16, directives())).collect();
        let quorum = sentinel_count as u32 / 2 + 1;
        let master = Address::new("127.0.0.1", FIRST_PORT);
        let policy = if seed.is_multiple_of(2) { RefusalPolicy::Yes } else { RefusalPolicy::No };
        let processes = (0..sentinel_count).map(|index| {
            let id = rng.hex_id().map(char::from).iter().collect();
            Process::new(FIRST_SENTINEL_PORT + index as u16, id, master.clone(), quorum, policy)
        });
        let processes = processes.collect();
        let nodes = Nodes::of(seed, rng.fork(), members);
        Self {
            rng,
            seed,
            nodes,
            processes,
            links: Vec::new(),
            attempts: Vec::new(),
            promises: Promises::default(),
            copies: Copies::default(),
            displaced: None,
            last_ticket: 0,
            written: 0,
            report: Report::new(NUMBERS),
        }
    }

    /// The last node is the master of another group.
    pub fn stranger(&self) -> usize {
        self.nodes.members.len() - 1
    }

    /// Starts all processes, and waits until they know each other.
    pub fn form(&mut self) -> Result<(), String> {
        let stranger = self.stranger();
        (0..=stranger).try_for_each(|index| self.nodes.start(index))?;
        self.nodes.command(0, &format!("SET mark {OWN}"))?;
        self.nodes.command(stranger, &format!("SET mark {FOREIGN}"))?;
        self.nodes.members[stranger].shut_down(u64::MAX);
        (1..stranger).try_for_each(|index| self.nodes.follow(index, 0))?;
        for index in 0..self.processes.len() {
            self.start(index);
        }
        while !self.is_formed() {
            if self.nodes.now_ms > FORMATION_MS {
                return Err("the Sentinels do not know their group".to_owned());
            }
            self.step()?;
        }
        Ok(())
    }

    pub fn run(&mut self) -> Result<(), String> {
        self.form()?;
        while self.nodes.now_ms < FORMATION_MS + FAULTS_MS {
            if self.rng.chance(1, 60) {
                self.fault();
            }
            // Each write compares the data of all nodes, which takes most of the time.
            if self.rng.chance(1, 10) {
                self.write()?;
            }
            self.step()?;
            if self.nodes.now_ms.is_multiple_of(VERDICT_INTERVAL_MS) {
                self.check_verdicts()?;
            }
        }
        self.heal()?;
        self.check_verdicts()
    }

    /// Checks the verdict of `shoal status` on the servers that each running Sentinel names.
    fn check_verdicts(&mut self) -> Result<(), String> {
        let states = self
            .processes
            .iter()
            .filter_map(|process| process.machine.as_ref()?.state().groups.remove(GROUP));
        let mut groups =
            Vec::from_iter(states.map(|group| {
                (group.master.port, group.replicas.iter().map(|replica| replica.port).collect())
            }));
        groups.dedup();
        for name in self.nodes.check_groups(Form::Sentinel, &groups)? {
            self.report.add(name, 1);
        }
        Ok(())
    }

    pub fn record(&mut self, text: &str) {
        let _ = writeln!(self.report.log, "{:>7} {text}", self.nodes.now_ms);
    }

    pub fn start(&mut self, index: usize) {
        let now = self.nodes.now();
        let seed = self.seed * 1000 + self.rng.below(1000);
        self.processes[index].start(now, seed);
        self.record(&format!("Sentinel {index} starts"));
    }

    fn is_formed(&self) -> bool {
        let (replicas, peers) = (self.stranger() - 1, self.processes.len() - 1);
        self.processes.iter().all(|process| {
            let state = process.machine.as_ref().map(shoal_sentinel::Sentinel::state);
            state
                .and_then(|mut state| state.groups.remove(GROUP))
                .is_some_and(|group| group.replicas.len() == replicas && group.sentinels.len() == peers)
        })
    }

    /// Writes to the master that the first running Sentinel names.
    fn write(&mut self) -> Result<(), String> {
        let Some(port) = self.processes.iter().find_map(Process::master_port) else { return Ok(()) };
        let Some(index) = self.nodes.index_at(port) else { return Ok(()) };
        self.written += 1;
        self.nodes.members[index].try_write(&[
            "SET",
            &format!("key:{}", self.written % 4),
            &self.written.to_string(),
        ]);
        self.nodes.carry_out_actions();
        self.nodes.observe(index, Changes::One)
    }

    fn are_apart(&self, sentinel: usize, peer: Peer) -> bool {
        let count = self.nodes.members.len();
        let other = match peer {
            Peer::Node { index, .. } => index,
            Peer::Sentinel { index } => count + index,
        };
        self.nodes.are_apart(count + sentinel, other)
    }

    /// Advances the nodes, and checks their data.
    fn step_nodes(&mut self) -> Result<(), String> {
        let (stranger, next_ms) = (self.stranger(), self.nodes.now_ms + STEP_MS);
        if self.displaced.take_if(|index| self.nodes.members[*index].returns_at_ms <= next_ms).is_some() {
            self.nodes.members[stranger].shut_down(u64::MAX);
        }
        self.nodes.step()?;
        self.report.log.push_str(&std::mem::take(&mut self.nodes.report.log));
        let mut nodes = self.nodes.members.iter_mut().enumerate();
        nodes.try_for_each(|(index, node)| {
            self.copies.check(index, node, if index == stranger { FOREIGN } else { OWN })
        })
    }

    /// Advances the time by one step.
    pub fn step(&mut self) -> Result<(), String> {
        self.step_nodes()?;
        let now_ms = self.nodes.now_ms;
        self.connect_due();
        let mut links = std::mem::take(&mut self.links);
        links.retain_mut(|link| {
            if !link.is_owner_alive(&self.processes) {
                self.end_at_peer(link);
                return false;
            }
            if self.are_apart(link.owner, link.peer) {
                return true;
            }
            let goes_on =
                link.carry(now_ms, &mut self.nodes.members, &mut self.processes, &mut self.last_ticket);
            if !goes_on {
                self.processes[link.owner].deliver(Input::Closed { connection: link.connection });
                self.end_at_peer(link);
            }
            goes_on
        });
        self.links = links;
        self.nodes.carry_out_actions();
        for index in 0..self.processes.len() {
            let process = &mut self.processes[index];
            if process.machine.is_none() && process.returns_at_ms <= now_ms {
                self.start(index);
            }
            let now = self.nodes.now();
            for output in self.processes[index].step(now, now_ms) {
                self.carry_out(index, output)?;
            }
            let process = &self.processes[index];
            if let (Some(epoch), Some(port)) = (process.config_epoch(), process.master_port()) {
                self.promises.named(index, epoch, port)?;
            }
        }
        Ok(())
    }

    fn end_at_peer(&mut self, link: &Link) {
        if let Peer::Node { index, handle } = link.peer
            && link.is_node_alive(&self.nodes.members)
            && let Some(Fixture { node, host, .. }) = &mut self.nodes.members[index].fixture
        {
            node.disconnected(host.clock, host, handle);
        }
    }

    fn carry_out(&mut self, index: usize, output: Output) -> Result<(), String> {
        let now_ms = self.nodes.now_ms;
        match output {
            Output::Connect { connection, address } => {
                let due_ms = now_ms + self.rng.below(DELAY_MAX_MS);
                let life = self.processes[index].life;
                let gives_up_ms = now_ms + CONNECTING_MAX_MS;
                self.attempts.push(Attempt {
                    owner: index,
                    life,
                    connection,
                    port: address.port,
                    due_ms,
                    gives_up_ms,
                });
            }
            Output::Close { connection } => {
                self.attempts.retain(|attempt| (attempt.owner, attempt.connection) != (index, connection));
                let is_closed = |link: &Link| (link.owner, link.connection) == (index, connection);
                if let Some(at) = self.links.iter().position(is_closed) {
                    let link = self.links.remove(at);
                    self.end_at_peer(&link);
                }
            }
            Output::Send { connection, requests } => {
                let mut links = self.links.iter_mut();
                if let Some(link) = links.find(|link| (link.owner, link.connection) == (index, connection)) {
                    link.send(now_ms, requests);
                }
            }
            Output::Save { version, state } => {
                let due_ms = now_ms + self.rng.below(SAVE_MAX_MS);
                self.processes[index].save(version, state, due_ms);
            }
            Output::Answer { ticket, answer } => {
                if let Some(link) = self.links.iter_mut().find(|link| link.asked == Some(ticket)) {
                    link.asked = None;
                    if let Ok(answer) = answer {
                        link.reply(now_ms, answer_value(&answer));
                    }
                }
            }
            Output::Event(event) => return self.take_event(index, &event),
            Output::Log { text, .. } => self.record(&format!("Sentinel {index}: {text}")),
            _ => {}
        }
        Ok(())
    }

    fn take_event(&mut self, index: usize, event: &Event) -> Result<(), String> {
        self.record(&format!("Sentinel {index}: {} {} ({})", event.name, event.text, event.cause));
        match event.name {
            "+elected-leader" => {
                self.report.add("elections", 1);
                let machine = self.processes[index].machine.as_ref();
                let epoch = machine.and_then(|machine| machine.failover(GROUP)).map_or(0, |(_, epoch)| epoch);
                self.promises.elected(index, epoch)?;
            }
            "-failover-abort-not-elected" => self.report.add("lost elections", 1),
            "+promoted-slave" => self.report.add("promotions", 1),
            "+tilt" => self.report.add("tilts", 1),
            _ => {}
        }
        Ok(())
    }

    fn connect_due(&mut self) {
        let now_ms = self.nodes.now_ms;
        let due: Vec<Attempt> = self.attempts.extract_if(.., |attempt| attempt.due_ms <= now_ms).collect();
        for attempt in due {
            let process = &self.processes[attempt.owner];
            if process.machine.is_none() || process.life != attempt.life {
                continue;
            }
            let place = if let Some(index) = attempt.port.checked_sub(FIRST_SENTINEL_PORT) {
                Peer::Sentinel { index: index.into() }
            } else {
                let stopped = || self.nodes.members.iter().position(|member| member.port == attempt.port);
                let index = self.nodes.index_at(attempt.port).or_else(stopped).unwrap_or_default();
                Peer::Node { index, handle: shoal_node::Handle(0) }
            };
            if self.are_apart(attempt.owner, place) {
                if attempt.gives_up_ms <= now_ms {
                    self.refuse(&attempt, false);
                } else {
                    self.attempts.push(attempt);
                }
                continue;
            }
            match self.accept(&attempt, place) {
                Some(peer) => {
                    let owner = (attempt.owner, attempt.life);
                    let delay_ms = self.rng.below(DELAY_MAX_MS);
                    self.links.push(Link::new(owner, attempt.connection, peer, delay_ms));
                    let ip = || "127.0.0.1".to_owned();
                    let input =
                        Input::Opened { connection: attempt.connection, peer_ip: ip(), local_ip: ip() };
                    self.processes[attempt.owner].deliver(input);
                }
                None => self.refuse(&attempt, true),
            }
        }
    }

    fn refuse(&mut self, attempt: &Attempt, is_refused: bool) {
        let reason = if is_refused { "Connection refused" } else { "Connection timed out" }.to_owned();
        let failure = shoal_server_core::LinkFailure::of_network(&reason, is_refused);
        let input = Input::Unreachable { connection: attempt.connection, failure };
        self.processes[attempt.owner].deliver(input);
    }

    /// Connects to a node or a Sentinel. Returns `None` if it is down.
    fn accept(&mut self, attempt: &Attempt, place: Peer) -> Option<(Peer, u64)> {
        match place {
            Peer::Sentinel { index } => {
                let process = &self.processes[index];
                process.machine.as_ref().map(|_| (place, process.life))
            }
            Peer::Node { index, .. } => {
                let member = &mut self.nodes.members[index];
                let Fixture { node, host, .. } = member.fixture.as_mut()?;
                let port = self.processes[attempt.owner].port;
                let address = format!("127.0.0.1:{port}");
                let identity = Identity { address, is_local: true, ..Identity::default() };
                let handle = node.core_mut().connect(host.clock, identity).ok()?;
                Some((Peer::Node { index, handle }, member.life))
            }
        }
    }

    /// Ends all faults, and waits until the group agrees.
    pub fn heal(&mut self) -> Result<(), String> {
        self.record("faults end");
        self.nodes.partitions.heal();
        for process in &mut self.processes {
            process.still_until_ms = 0;
        }
        let end_ms = self.nodes.now_ms + HEALING_MS;
        while !self.is_healed() {
            if self.nodes.now_ms == end_ms - HEALING_MS / 2 {
                self.empty_other_data();
            }
            if self.nodes.now_ms >= end_ms {
                return Err(format!("the group does not agree after the faults: {}", self.describe()));
            }
            self.step()?;
        }
        let text = format!("healed: {}", self.describe());
        self.record(&text);
        Ok(())
    }

    /// Sentinels leave data of unknown origin alone, such as a saved copy of the stranger. An operator deletes them.
    fn empty_other_data(&mut self) {
        for index in 0..self.stranger() {
            if !self.copies.is_held_by(index, &self.nodes.members[index]) {
                self.lose_file(index, STEP_MS);
            }
        }
    }

    /// Whether all Sentinels name one master with the data, and all other nodes follow it.
    pub fn is_healed(&mut self) -> bool {
        let Some(port) = self.processes[0].master_port() else { return false };
        if !self.processes.iter().all(|process| process.master_port() == Some(port)) {
            return false;
        }
        let count = self.stranger();
        self.nodes.members.iter_mut().take(count).enumerate().all(|(index, member)| {
            let is_master = member.port == port;
            self.copies.is_held_by(index, member)
                && member.facts().is_some_and(|facts| {
                    facts.is_primary == is_master
                        && (is_master || facts.is_link_up && facts.primary_port == Some(port))
                })
        })
    }

    fn describe(&mut self) -> String {
        let named: Vec<Option<u16>> = self.processes.iter().map(Process::master_port).collect();
        let mut text = format!("the Sentinels name {named:?}; ");
        for member in &mut self.nodes.members {
            if let Some(facts) = member.facts() {
                let _ = write!(
                    text,
                    "[{} follows {:?}, up: {}] ",
                    member.port, facts.primary_port, facts.is_link_up
                );
            }
        }
        text
    }
}
