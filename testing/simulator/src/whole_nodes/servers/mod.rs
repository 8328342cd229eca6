//! Runs the plans for servers without cluster mode, in which any server can be a primary and lose writes.
//!
//! ```text
//!  Servers ── Cluster: the nodes and Sentinels, their network and their faults
//!         ├── Client: one for each Role
//!         └── Checks, after each turn ── Replicas: the data at each offset
//!                                     ├── Copies: the data of a group under Sentinels
//!                                     └── Promises: the epochs of the Sentinels
//! ```
//!
//! A failed check goes to the journal, so most functions return no error.

mod client;
pub(super) mod copies;
mod promises;
mod replicas;
mod streams;

use super::cluster::Cluster;
use super::journal::Journal;
use super::network::Route;
use super::plan::{
    EPISODE_US, Episode, FOLLOW, Fault, OTHER_SERVER, SLOW_RATE, Settings, Step, USUAL_RATE, Who,
};
use super::verdict;
use crate::addresses::address;
use crate::report::{Failure, Report};
use crate::world::PORT;
use client::Client;
use copies::Copies;
use promises::Promises;
use replicas::Replicas;
use shoal_node::testing::show;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;

/// The clients act once in this time.
pub(super) const STEP_US: u64 = 50_000;
/// A node that does not delay a request answers within this time, even on a new connection.
const REPLY_US: u64 = 10_000;
/// It is not a multiple of a second, so that the check meets the timers of the nodes in all phases.
const VERDICT_INTERVAL_US: u64 = 1_350_000;
/// The limits of the links between servers. Rates are in bytes per second.
const DELAY_MAX_US: u64 = 120_000;
const RATES: [u64; 6] = [SLOW_RATE, 6000, 6000, USUAL_RATE, USUAL_RATE, 2_000_000];

/// Has the arguments of [`Servers::cause`].
type Cause = fn(&mut Servers, Fault, &[usize], u64);

pub(super) struct Servers {
    pub cluster: Cluster,
    clients: [Client; 3],
    checks: Option<Checks>,
}

/// Each role has its own connections, because those of the others may be blocked.
#[derive(Clone, Copy)]
pub(super) enum Role {
    Operator,
    Writer,
    /// Sends blocking commands.
    Waiter,
}

#[derive(Default)]
struct Checks {
    replicas: Replicas,
    copies: Copies,
    promises: Promises,
}

impl Servers {
    /// Starts each server as an empty primary.
    pub fn new(seed: u64, settings: Settings, keeps_log: bool) -> Self {
        let journal = Journal::of_servers(keeps_log);
        let mut cluster = Cluster::without_nodes(settings, journal, Rng::new(seed));
        for _ in 0..cluster.settings.nodes() {
            let node = cluster.add_empty(cluster.settings.configuration(), 0);
            cluster.network.routes.insert(node, Route { delays_us: 0..DELAY_MAX_US, rates: RATES.to_vec() });
        }
        Self { cluster, clients: [(); 3].map(|()| Client::new()), checks: Some(Checks::default()) }
    }

    /// Servers whose replicas may get any data.
    pub fn without_checks(settings: Settings) -> Self {
        Self { checks: None, ..Self::new(1, settings, false) }
    }

    /// Runs the episodes. `cause` carries out one of their faults, and `work` lets the clients act.
    pub fn play(
        &mut self,
        episodes: &[Episode],
        cause: Cause,
        mut work: impl FnMut(&mut Self),
    ) -> Result<(), String> {
        let mut next_verdict_us = self.now_us() + VERDICT_INTERVAL_US;
        for episode in episodes {
            self.cluster.journal.begin_episode();
            let begin_us = self.now_us();
            let mut steps = episode.steps.iter().peekable();
            while steps.peek().is_some() || self.now_us() < begin_us + EPISODE_US {
                while let Some((_, step)) = steps.next_if(|(at_us, _)| begin_us + at_us <= self.now_us()) {
                    self.perform(step, cause);
                }
                work(self);
                self.step();
                self.cluster.journal.check()?;
                if self.now_us() >= next_verdict_us {
                    next_verdict_us += VERDICT_INTERVAL_US;
                    verdict::check(&mut self.cluster)?;
                }
            }
            self.cluster.journal.count("episodes", 1);
        }
        self.cluster.record(|| "the faults end".to_owned());
        self.cluster.network.partitions.heal();
        self.cluster.network.least_rate = USUAL_RATE;
        Ok(())
    }

    /// Checks the last verdict, and returns the result of the run.
    pub fn conclude(mut self, seed: u64, result: Result<(), String>) -> Result<Report, Failure> {
        let result = result.and_then(|()| verdict::check(&mut self.cluster));
        let served = self.late_results(Role::Waiter);
        self.cluster.journal.count("served", served);
        self.cluster.conclude(seed, result)
    }

    pub fn now_us(&self) -> u64 {
        self.cluster.network.now_us()
    }

    pub fn rng(&mut self) -> &mut Rng {
        &mut self.cluster.network.rng
    }

    /// Lets time pass until the next multiple of [`STEP_US`].
    pub fn step(&mut self) {
        self.run_until((self.now_us() + 1).next_multiple_of(STEP_US));
        for client in &mut self.clients {
            client.receive_late_replies(&mut self.cluster.network);
        }
    }

    /// Runs steps until a condition holds. Returns false at the time limit, or after a failed check.
    pub fn wait_until(&mut self, limit_us: u64, mut is_reached: impl FnMut(&mut Self) -> bool) -> bool {
        let end_us = self.now_us() + limit_us;
        while self.cluster.journal.check().is_ok() {
            if is_reached(self) {
                return true;
            }
            if self.now_us() >= end_us {
                break;
            }
            self.step();
        }
        false
    }

    /// Causes a fault at once.
    pub fn cause(&mut self, fault: Fault, nodes: &[usize], for_us: u64) {
        self.cluster.schedule_fault(self.now_us(), fault, nodes.to_vec(), for_us);
        self.run_until(self.now_us());
    }

    /// Sends one request for each line, unless the client still waits for this node. Returns the last reply,
    /// unless that is late.
    pub fn call(&mut self, role: Role, node: usize, lines: &str) -> Option<Value> {
        let Self { cluster, clients, checks } = self;
        let client = &mut clients[role as usize];
        if !client.send(&mut cluster.network, node, lines) {
            return None;
        }
        let result = cluster.run_until(cluster.network.now_us() + REPLY_US, |cluster| {
            checks.iter_mut().for_each(|checks| checks.see_turn(cluster));
            client.receive(&mut cluster.network, node)
        });
        result?.ok()
    }

    /// Sends a command or a transaction that changes the data at most once. A replica must never show a part
    /// of it.
    pub fn write(&mut self, node: usize, lines: &str) -> Option<Value> {
        self.checks.iter_mut().for_each(|checks| checks.replicas.single_write_at = Some(node));
        let reply = self.call(Role::Writer, node, lines);
        self.checks.iter_mut().for_each(|checks| checks.replicas.single_write_at = None);
        reply
    }

    /// Sends commands of the operator, and writes the result to the log.
    pub fn command(&mut self, node: usize, lines: &str) -> Option<Value> {
        let reply = self.call(Role::Operator, node, lines);
        let shown = || reply.as_ref().map_or("no reply".to_owned(), show);
        self.cluster.record(|| format!("operator n{node} {lines:?}: {}", shown()));
        reply
    }

    pub fn follow(&mut self, node: usize, primary: usize) {
        self.command(node, &naming(FOLLOW, primary));
    }

    /// Returns false if the node is down, or busy with another snapshot.
    pub fn save(&mut self, node: usize) -> bool {
        self.command(node, "SAVE").is_some_and(|reply| !reply.is_error())
    }

    /// The number of values that a client has received after [`Servers::call`] had returned.
    pub fn late_results(&self, role: Role) -> u64 {
        self.clients[role as usize].late_results
    }

    /// Whether a running server has had the data of its group since its start.
    pub fn holds_own_data(&self, node: usize) -> bool {
        self.checks.as_ref().is_some_and(|checks| checks.copies.is_held_by(&self.cluster, node))
    }

    /// The state of all servers, for a message.
    pub fn describe(&mut self) -> String {
        let nodes = 0..self.cluster.settings.nodes();
        let describe =
            |node| format!("n{node}: {:?}, {:?}", self.cluster.facts(node), self.cluster.digest(node));
        Vec::from_iter(nodes.map(describe)).join("; ")
    }

    fn perform(&mut self, step: &Step, cause: Cause) {
        let count = self.cluster.settings.nodes();
        let first_sentinel = self.cluster.settings.sentinels().start;
        let node_of = |who: &Who| if who.shard == 0 { who.rank } else { first_sentinel + who.rank };
        match step {
            Step::Fault { fault, nodes, for_us } => {
                cause(self, *fault, &Vec::from_iter(nodes.iter().map(node_of)), *for_us);
            }
            Step::Command(who, lines) => {
                let mut node = node_of(who);
                if lines.starts_with("FAILOVER") {
                    node = self.next_primary(node).unwrap_or(node);
                }
                let other = (node + 1 + self.rng().index(count - 1)) % count;
                self.command(node, &naming(lines, other));
            }
            _ => unreachable!("the plans of servers have only faults and commands"),
        }
    }

    /// The first primary from this node on that has had replicas.
    fn next_primary(&mut self, first: usize) -> Option<usize> {
        let mut nodes = (first..self.cluster.settings.nodes()).chain(0..first);
        nodes
            .find(|&node| self.cluster.facts(node).is_some_and(|facts| facts.is_primary && facts.has_backlog))
    }

    fn run_until(&mut self, end_us: u64) {
        self.cluster.run_until(end_us, |cluster| {
            self.checks.iter_mut().for_each(|checks| checks.see_turn(cluster));
            None::<()>
        });
    }
}

impl Checks {
    fn see_turn(&mut self, cluster: &mut Cluster) {
        let Some(node) = cluster.take_last_turn() else { return };
        let sentinels = cluster.settings.sentinels();
        let result = if sentinels.contains(&node) {
            self.promises.check(cluster, node)
        } else if sentinels.is_empty() {
            self.replicas.check(cluster, node)
        } else {
            self.replicas.check(cluster, node).and_then(|()| self.copies.check(cluster, node))
        };
        if let Err(text) = result {
            cluster.journal.fail(format!("n{node}: {text}"));
        }
    }
}

/// Replaces [`OTHER_SERVER`] with the address of a server.
fn naming(lines: &str, server: usize) -> String {
    lines.replace(OTHER_SERVER, &format!("{} {PORT}", address(server)))
}
