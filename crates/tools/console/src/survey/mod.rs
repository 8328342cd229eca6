//! Follows a cluster, the groups of a Sentinel, or a server with its replicas.
//!
//! ```text
//!   watch: one thread per node ──▶ probe ──▶ Reading ──▶ Survey ──▶ Picture ──▶ Verdict
//! ```
//! [`Survey`] does no I/O, and its time is an argument. It takes the topology from one node, the *lead*: the
//! answering node with the greatest [rank](Facts::rank). So it needs the first address only while no member
//! answers. A proxy is not a member. It names the servers to ask, and their own topology counts if they are a
//! cluster.

mod events;
mod load;
mod picture;
mod probe;
#[cfg(test)]
mod tests;
mod topology;
mod watch;

pub(crate) use load::is_request;
pub(crate) use picture::{Picture, Row};
pub(crate) use shoal_manager::now_ms;
pub(crate) use shoal_planner::facts::Form;
pub(crate) use shoal_planner::findings::Level;
pub(crate) use watch::Watch;

use events::{Events, Logged, SAME_EVENT_MS};
use load::Load;
use probe::Reading;
use serde_json::{Value as Json, json};
use shoal_manager::entrance::PoolServer;
use shoal_planner::Silence;
use shoal_planner::facts::{Facts, Link};
use shoal_protocol::address::split_address;
use std::collections::{BTreeMap, VecDeque};
use topology::{KnownServer, Role, Topology};

/// The maximum number of members. Each has a thread and a connection.
const MEMBERS_MAX: usize = 1024;
/// The number of samples in the charts.
const SAMPLES_MAX: usize = 300;
/// The number of nodes, with the lead, that report their view each time. Another one can take over at once.
const WITNESSES: usize = 3;
/// A node whose last reading is older does not become the lead.
const FRESH_MS: u64 = 1500;
/// The time that can pass between the counters of a reading and its record.
const READING_MS: u64 = 1000;
/// A server forgets a replica when it disconnects. The survey shows such a replica as down for this time.
const ABSENT_MS: u64 = 3_600_000;

#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// The address that the user gave.
    seed: String,
    topology: Topology,
    /// When the lead reported that topology.
    topology_ms: u64,
    /// The addresses of the lead and of the other witnesses, in this order.
    witnesses: Vec<String>,
    /// The state of each address that has a thread.
    nodes: BTreeMap<String, Observed>,
    events: Events,
    /// When a node first reported its events.
    logs_since_ms: Option<u64>,
    history: VecDeque<Json>,
    /// When a step of a scan of the console last began or ended.
    scanned_ms: Option<u64>,
}

/// The knowledge about one address.
#[derive(Debug, Default)]
struct Observed {
    /// The last reading and its time. It stays while the node does not answer.
    last: Option<(Reading, u64)>,
    /// The load between the last two readings.
    rates: Option<Load>,
    /// Why the node does not answer, and since when.
    problem: Option<(Silence, u64)>,
    /// The number of the last event that the node has reported.
    event_number: u64,
    has_events: bool,
}

impl Observed {
    /// The facts of a node that answers, unless it is a proxy.
    fn facts(&self) -> Option<&Facts> {
        let (reading, _) = self.last.as_ref()?;
        (self.problem.is_none() && reading.pool.is_none()).then_some(&reading.facts)
    }
}

impl Survey {
    fn new(seed: String) -> Self {
        Self { seed, ..Self::default() }
    }

    /// Returns the addresses that need a thread. They count as watched until [`Self::release`].
    fn claim_addresses(&mut self) -> Vec<String> {
        let new: Vec<String> =
            self.wanted().filter(|address| !self.nodes.contains_key(*address)).cloned().collect();
        new.into_iter()
            .filter(|address| self.nodes.insert(address.clone(), Observed::default()).is_none())
            .collect()
    }

    /// Forgets an address that no member has. Returns whether its thread must end.
    fn release(&mut self, address: &str) -> bool {
        let is_wanted = self.wanted().any(|wanted| wanted == address);
        !is_wanted && self.nodes.remove(address).is_some()
    }

    fn wanted(&self) -> impl Iterator<Item = &String> {
        let members = self.topology.members.iter().map(|member| &member.node.address);
        // The members may have addresses that cannot be reached from here.
        // Only the first address then shows that they run.
        let answers = |address| self.nodes.get(address).and_then(Observed::facts).is_some();
        let needs_seed =
            !members.clone().any(answers) || self.doubtful_seed().is_some() || self.pool().is_some();
        members.chain(needs_seed.then_some(&self.seed))
    }

    /// The servers behind the first address, if that is a proxy.
    fn pool(&self) -> Option<&[PoolServer]> {
        self.nodes.get(&self.seed)?.last.as_ref()?.0.pool.as_deref()
    }

    /// The facts of the first address, if its node doubts its identity.
    /// A copy names the nodes of the original.
    fn doubtful_seed(&self) -> Option<&Facts> {
        self.nodes.get(&self.seed)?.facts().filter(|facts| facts.identity_fault.is_some())
    }

    fn is_witness(&self, address: &str) -> bool {
        self.witnesses.is_empty() || self.witnesses.iter().any(|witness| witness == address)
    }

    /// The address of the node whose view counts.
    pub fn lead(&self) -> Option<&str> {
        self.witnesses.first().map(String::as_str)
    }

    /// Whether the lead's word about its connection to an address is new enough.
    /// It is too old if that node has stopped answering since.
    fn knows_connection_to(&self, address: &str) -> bool {
        let node = self.nodes.get(address).filter(|node| node.last.is_some());
        let silent_since_ms = node.and_then(|node| node.problem.as_ref()).map(|(_, since_ms)| *since_ms);
        self.lead().is_some() && silent_since_ms < Some(self.topology_ms)
    }

    /// Whether each node has failed, or has answered often enough for rates.
    pub fn is_complete(&self) -> bool {
        let is_done = |node: &Observed| node.problem.is_some() || node.rates.is_some();
        self.wanted().all(|address| self.nodes.get(address).is_some_and(is_done))
    }

    /// Records the answers of a node, or why there are none.
    fn record(&mut self, address: &str, outcome: Result<Reading, Silence>, now_ms: u64) {
        let logged = match outcome {
            Ok(reading) => self.record_reading(address, reading, now_ms),
            Err(cause) => {
                self.record_failure(address, cause, now_ms);
                Vec::new()
            }
        };
        self.choose_witnesses(now_ms);
        if !self.adopt_pool() {
            self.adopt_view(now_ms);
        }
        for (at_ms, event) in logged {
            self.events.add_logged(at_ms, &event, address, &self.topology);
        }
    }

    fn record_failure(&mut self, address: &str, cause: Silence, now_ms: u64) {
        // The thread of a removed node asks it once more.
        let is_wanted = self.wanted().any(|wanted| wanted == address);
        let Some(node) = self.nodes.get_mut(address) else { return };
        let since_ms = node.problem.as_ref().map_or(now_ms, |(_, since_ms)| *since_ms);
        let text = format!("{address} {}", cause.fault());
        if is_wanted && node.problem.is_none() && !self.topology.members.is_empty() {
            self.events.add(now_ms, Level::Warning, text, &cause.text);
        } else if now_ms.saturating_sub(since_ms) <= SAME_EVENT_MS {
            // A dying process resets connections before its port refuses them, and the refusal says more.
            self.events.revise(since_ms, &text, &cause.text);
        }
        node.problem = Some((cause, since_ms));
        node.rates = None;
    }

    /// Returns the new events of the node, with their times on the console's clock.
    fn record_reading(&mut self, address: &str, mut reading: Reading, now_ms: u64) -> Vec<(u64, Logged)> {
        let Some(node) = self.nodes.get_mut(address) else { return Vec::new() };
        let problem = node.problem.take();
        if let Some((earlier, at_ms)) = &node.last {
            if earlier.facts.run_id != reading.facts.run_id {
                self.events.add(
                    now_ms,
                    Level::Note,
                    format!("{address} has restarted"),
                    "a new process answers",
                );
                node.event_number = 0;
            } else if let Some((_, since_ms)) = problem {
                let cause = format!("it was silent for {} s", now_ms.saturating_sub(since_ms).div_ceil(1000));
                self.events.add(now_ms, Level::Well, format!("{address} answers again"), &cause);
            }
            // A new role changes which commands count, so the counters cannot be compared.
            let is_comparable = earlier.facts.link.is_some() == reading.facts.link.is_some();
            let elapsed_ms = now_ms.saturating_sub(*at_ms);
            let (later, before) =
                match self.scanned_ms.is_some_and(|scanned_ms| scanned_ms + READING_MS >= *at_ms) {
                    true => (&reading.counters_without_scans, &earlier.counters_without_scans),
                    false => (&reading.counters, &earlier.counters),
                };
            node.rates = is_comparable.then(|| later.rate_since(before, elapsed_ms));
        }
        let mut new = Vec::new();
        if let Some(events) = reading.events.take() {
            // Only the first report gives the past. Each node has its own story of how the cluster formed.
            let oldest_ms =
                self.logs_since_ms.map_or(0, |since_ms| since_ms.max(now_ms.saturating_sub(SAME_EVENT_MS)));
            for event in events {
                let at_ms = now_ms.saturating_sub(reading.facts.clock_ms.saturating_sub(event.at_ms));
                if event.number > node.event_number {
                    node.event_number = event.number;
                    new.extend((at_ms >= oldest_ms).then_some((at_ms, event)));
                }
            }
            self.logs_since_ms.get_or_insert(now_ms);
            node.has_events = true;
        }
        node.last = Some((reading, now_ms));
        new
    }

    fn choose_witnesses(&mut self, now_ms: u64) {
        let mut ranked = Vec::new();
        for (address, node) in &self.nodes {
            let is_fresh =
                node.last.as_ref().is_some_and(|(_, at_ms)| now_ms.saturating_sub(*at_ms) <= FRESH_MS);
            // The servers of a group do not know their Sentinels.
            let knows_all =
                |facts: &&Facts| self.topology.form != Form::Sentinel || facts.form == Form::Sentinel;
            if let Some(facts) = node.facts().filter(knows_all)
                && is_fresh
            {
                // Equal nodes keep their places, so that the view does not change back and forth.
                let position =
                    self.witnesses.iter().position(|witness| witness == address).unwrap_or(WITNESSES);
                // The way to the top of a chain leads through the replica that the view lists as the primary.
                let is_above = facts.form == Form::Server
                    && facts.link.is_some()
                    && self.topology.form == Form::Server
                    && self.topology.find(address).is_some_and(|member| member.role == Role::Primary);
                ranked.push((
                    std::cmp::Reverse((facts.form, facts.rank.0, is_above, facts.rank)),
                    position,
                    address,
                ));
            }
        }
        ranked.sort_unstable();
        self.witnesses = ranked.into_iter().take(WITNESSES).map(|(.., address)| address.clone()).collect();
    }

    /// Takes the members from the pool of a proxy, unless they are a cluster. Returns whether it has done so.
    fn adopt_pool(&mut self) -> bool {
        let facts_of = |address: &str| self.nodes.get(address)?.facts();
        let lead = self.lead().and_then(facts_of);
        let is_cluster =
            self.topology.form == Form::Cluster || lead.is_some_and(|lead| lead.form == Form::Cluster);
        if is_cluster {
            return false;
        }
        let Some(pool) = self.pool() else { return false };
        let mut view = Topology::of_pool(pool, facts_of);
        view.members.truncate(MEMBERS_MAX);
        self.topology = view;
        true
    }

    fn adopt_view(&mut self, now_ms: u64) {
        let Some(lead) = self.witnesses.first().and_then(|address| self.nodes.get_mut(address)) else {
            return;
        };
        let Some((reading, read_ms)) = &mut lead.last else { return };
        let Some(mut view) = reading.view.take() else { return };
        self.topology_ms = *read_ms;
        let is_replica = reading.facts.link.is_some();
        if view.form == Form::Server && self.topology.form == Form::Server {
            // A replica knows less than its primary did.
            if is_replica && view.members.iter().all(|member| self.topology.find(&member.node.id).is_some()) {
                view = self.topology.clone();
                self.add_chained(&mut view);
                self.topology = view;
                return;
            }
            self.add_chained(&mut view);
            self.keep_absent_servers(&mut view, now_ms);
        } else if view.form != Form::Cluster {
            self.add_chained(&mut view);
        }
        view.members.truncate(MEMBERS_MAX);
        let has_logs =
            self.witnesses.iter().any(|witness| self.nodes.get(witness).is_some_and(|node| node.has_events));
        if !has_logs && !self.topology.members.is_empty() {
            self.events.compare(now_ms, &self.topology, &view);
        }
        for KnownServer { node, .. } in &self.topology.members {
            if view.form == Form::Cluster && view.find(&node.id).is_none() {
                self.events.add_departure(now_ms, &node.id, &node.address);
            }
        }
        self.topology = view;
    }

    fn add_chained(&self, view: &mut Topology) {
        let is_known = |known: &str, other: &str| known == other || self.is_same_process(known, other);
        view.add_chained(|address| self.nodes.get(address)?.facts(), is_known);
    }

    /// Whether two addresses have answered with the same run ID.
    fn is_same_process(&self, one: &str, other: &str) -> bool {
        let run_id =
            |address| self.nodes.get(address)?.facts().map(|facts| &facts.run_id).filter(|id| !id.is_empty());
        run_id(one).is_some() && run_id(one) == run_id(other)
    }

    /// Keeps the servers that the primary no longer lists, unless they have chosen another role.
    fn keep_absent_servers(&self, view: &mut Topology, now_ms: u64) {
        let Some(primary) = view.members.first().map(|primary| primary.node.id.clone()) else { return };
        for KnownServer { node: member, .. } in &self.topology.members {
            let is_replica = |topology: &Topology, id| {
                topology.find(id).is_some_and(|server| server.role == Role::Replica)
            };
            let feeder = member.primary().filter(|id| is_replica(&self.topology, id) && is_replica(view, id));
            let primary = feeder.unwrap_or(&primary);
            let follows = |link: &Link| !link.is_up || link.primary == primary;
            let Some(node) = self.nodes.get(&member.address) else { continue };
            let is_kept = match &node.problem {
                Some((_, since_ms)) => now_ms.saturating_sub(*since_ms) < ABSENT_MS,
                None => node.facts().and_then(|facts| facts.link.as_ref()).is_some_and(follows),
            };
            if is_kept
                && !view.members.iter().any(|other| self.is_alias(&member.address, &other.node.address))
            {
                view.add(KnownServer::at(&member.address, Role::Replica, Some(primary)));
            }
        }
    }

    /// Whether two addresses may lead to one process, as `localhost:6379` and `127.0.0.1:6379` do.
    fn is_alias(&self, known: &str, other: &str) -> bool {
        let port = |address| split_address(address).map(|(_, port)| port);
        let run_id =
            |address| self.nodes.get(address)?.last.as_ref().map(|(reading, _)| &reading.facts.run_id);
        port(known) == port(other) && run_id(other).is_none_or(|id| Some(id) == run_id(known))
    }

    /// Adds the present totals to the charts. They begin when all nodes have been asked.
    fn sample(&mut self, now_ms: u64) {
        if self.history.is_empty() && (self.topology.members.is_empty() || !self.is_complete()) {
            return;
        }
        let mut sample = self.picture().totals();
        sample["at_ms"] = json!(now_ms);
        if self.history.len() == SAMPLES_MAX {
            self.history.pop_front();
        }
        self.history.push_back(sample);
    }

    /// Records that the console scans the keys, so that its commands do not count as requests.
    pub fn note_scan(&mut self, now_ms: u64) {
        self.scanned_ms = Some(now_ms);
    }

    /// Records an event that the console has caused.
    pub fn note(&mut self, now_ms: u64, level: Level, text: String, cause: &str) {
        self.events.add(now_ms, level, text, cause);
    }

    /// The present state, the samples after `since_ms`, and the events.
    pub fn overview(&self, since_ms: u64) -> Json {
        let mut overview = self.picture().to_json();
        overview["history"] =
            self.history.iter().filter(|sample| sample["at_ms"].as_u64() > Some(since_ms)).cloned().collect();
        overview["events"] = self.events.to_json();
        overview
    }

    pub fn picture(&self) -> Picture<'_> {
        Picture::new(self)
    }
}
