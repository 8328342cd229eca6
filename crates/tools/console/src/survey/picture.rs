//! The state of all members at one moment. The page and `shoal status` both show it.

use super::load::Load;
use super::topology::{KnownServer, Role};
use super::{Observed, Survey};
use crate::nodes::Peer;
use serde_json::{Value as Json, json};
use shoal_manager::entrance::PoolServer;
use shoal_manager::layout::answered;
use shoal_manager::{domains_json, goal_json, losses_json, remarks_json};
use shoal_planner::facts::{Facts, Form};
use shoal_planner::findings::{Level, domains};
use shoal_planner::verdict::Remark;
use shoal_planner::{Layout, Node, Observation, Silence, Standing, Verdict};

pub(crate) struct Picture<'a> {
    /// The address that the user gave.
    pub seed: &'a str,
    /// Why that address does not answer, while the survey needs it.
    pub seed_problem: Option<&'a Silence>,
    /// Whether the node at that address says that it loads its data.
    is_seed_loading: bool,
    /// The node at that address, if it is kept out of the cluster that it names.
    outsider: Option<&'a Facts>,
    /// The servers behind that address, if it is a proxy.
    pool: Option<&'a [PoolServer]>,
    pub form: Form,
    /// Each primary with its replicas, in the order of the slots. The Sentinels come last.
    pub rows: Vec<Row<'a>>,
}

/// A member, and what it says about itself.
pub(crate) struct Row<'a> {
    /// The node as the lead lists it.
    pub member: &'a Node,
    pub role: Role,
    /// The id of the primary of its shard. For a primary or a Sentinel, this is its own id.
    pub shard: &'a str,
    /// `None` if the member has a problem, or has not been asked yet.
    pub facts: Option<&'a Facts>,
    pub rates: Option<&'a Load>,
    /// The zone from its last answer, or else from gossip.
    pub zone: &'a str,
    /// Why it does not answer.
    pub problem: Option<Silence>,
    /// The part of the replication stream that a linked replica lacks.
    pub lag_bytes: Option<u64>,
    /// Whether a node that answers has a connection to the member.
    is_connected: bool,
}

impl<'a> Picture<'a> {
    pub(super) fn new(survey: &'a Survey) -> Self {
        let topology = &survey.topology;
        let row = |server: &'a KnownServer| {
            let member = &server.node;
            let primary = member.primary().and_then(|id| topology.find(id));
            let head = topology.head_of(member).unwrap_or(server);
            let mut row = Row::new(server, &head.node.id, survey.nodes.get(&member.address));
            let of_primary = primary.and_then(|primary| survey.nodes.get(&primary.node.address)?.facts());
            row.lag_bytes = of_primary.and_then(|primary| row.facts?.lag_bytes(&member.address, primary));
            row.is_connected = member.observed.is_connected && survey.knows_connection_to(&member.address);
            // Shorter addresses come first, so that port 9999 precedes port 10000.
            let position = |KnownServer { node, role }: &'a KnownServer| {
                (*role, node.address.len(), &node.address, &node.id)
            };
            (
                (head.node.slots.first().map_or(u16::MAX, |range| range.0), position(head), position(server)),
                row,
            )
        };
        let mut rows: Vec<_> = topology.members.iter().map(row).collect();
        rows.sort_by_key(|(position, _)| *position);
        let is_member = |own: &Facts| {
            rows.iter().any(|(_, row)| row.facts.is_some_and(|facts| facts.run_id == own.run_id))
        };
        Self {
            outsider: survey.doubtful_seed().filter(|facts| !is_member(facts)),
            pool: survey.pool(),
            seed: &survey.seed,
            seed_problem: survey.nodes.get(&survey.seed).and_then(problem_of),
            is_seed_loading: survey
                .nodes
                .get(&survey.seed)
                .and_then(Observed::facts)
                .is_some_and(|facts| facts.is_loading),
            form: topology.form,
            rows: rows.into_iter().map(|(_, row)| row).collect(),
        }
    }

    pub fn layout(&self) -> Layout {
        let sentinels = self.rows.iter().filter(|row| row.role == Role::Sentinel);
        let outsider = self
            .outsider
            .map(|facts| Node::observe(self.seed, self.seed, Observation::of(Ok(facts.clone()))));
        Layout {
            nodes: self.servers().map(Row::to_node).chain(outsider).collect(),
            form: self.form,
            sentinels: sentinels.map(Row::to_node).collect(),
        }
    }

    /// The verdict on the [layout](Self::layout).
    pub fn verdict(&self, layout: &Layout) -> Verdict {
        let seed = self.seed;
        let problem = self.seed_problem;
        if self.rows.is_empty() && self.is_seed_loading {
            let text = format!("{seed} is loading its data, so its nodes are unknown.");
            return Verdict {
                remarks: vec![Remark::new(Level::Critical, &text, "Wait, or ask another node.")],
            };
        }
        let answering_pool = if problem.is_none() { self.pool } else { None };
        let Some(pool) = answering_pool else {
            let needs_seed = self.rows.is_empty() || self.pool.is_some();
            return if needs_seed { Verdict::of_seed(seed, problem) } else { Verdict::of(layout) };
        };
        let mut verdict = Verdict::of(layout);
        if self.rows.is_empty() {
            let text = format!("{seed} is a proxy, and names no servers.");
            verdict.add(Remark::new(Level::Critical, &text, "Give the address of a server behind it."));
        }
        let answers = |address| layout.nodes.iter().any(|node| node.address == address && !node.is_lost());
        for server in pool.iter().filter(|server| server.is_away && answers(&*server.address)) {
            let text = format!("The proxy {seed} avoids {}, although that server answers.", server.address);
            verdict.add(Remark::new(
                Level::Warning,
                &text,
                "If this lasts, the log of the proxy names the reason.",
            ));
        }
        verdict
    }

    /// The servers that hold data. Among independent servers, only their proxy knows the place of a key.
    pub fn peers(&self) -> Vec<Peer> {
        if let Some(pool) = self.pool
            && self.form != Form::Cluster
        {
            let problem = self.seed_problem.map(Silence::to_string);
            return vec![Peer {
                address: self.seed.to_owned(),
                is_primary: true,
                is_sharding_proxy: pool.iter().filter(|server| !server.is_replica).count() > 1,
                problem,
                ..Peer::default()
            }];
        }
        let peer = |row: &Row<'_>| Peer {
            address: row.member.address.clone(),
            is_primary: row.role == Role::Primary && (self.form != Form::Cluster || row.member.has_slots()),
            slots: row.member.slots.clone(),
            is_sharding_proxy: false,
            problem: row.problem.as_ref().map(Silence::to_string),
        };
        self.servers().map(peer).collect()
    }

    pub fn servers(&self) -> impl Iterator<Item = &Row<'a>> {
        self.rows.iter().filter(|row| row.role != Role::Sentinel)
    }

    /// The sums over all servers that answer. Keys count at their primaries.
    pub fn totals(&self) -> Json {
        let sum = |figure: fn(&Facts) -> u64| {
            self.servers().filter_map(|row| row.facts).map(figure).fold(0, u64::saturating_add)
        };
        let load =
            self.servers().filter_map(|row| row.rates).fold(Load::default(), |sum, rates| sum.plus(rates));
        let mut totals = load.to_json();
        totals["keys"] = json!(sum(|facts| if facts.link.is_none() { facts.keys() } else { 0 }));
        totals["memory_bytes"] = json!(sum(|facts| facts.memory_bytes));
        totals["clients"] = json!(sum(|facts| facts.clients));
        // The links of other programs cannot be told from their clients.
        totals["applications"] = json!(sum(|facts| facts.applications.unwrap_or(facts.clients)));
        totals
    }

    pub fn to_json(&self) -> Json {
        let layout = self.layout();
        let verdict = self.verdict(&layout);
        json!({
            "address": self.seed,
            "form": (!self.rows.is_empty()).then(|| self.form.name()),
            "name": layout.name(),
            "state": verdict.state().name(),
            "headline": verdict.headline(),
            "findings": remarks_json(&verdict),
            "unresolved_losses": losses_json(&layout),
            "domains": domains_json(&layout),
            "losses": domains::answers(&layout),
            "goal": layout.goal().map(goal_json),
            "versions": shoal_manager::versions_json(&shoal_planner::Versions::of(&layout)),
            "totals": self.totals(),
            "nodes": self.rows.iter().map(Row::to_json).collect::<Json>(),
        })
    }
}

impl<'a> Row<'a> {
    fn new(server: &'a KnownServer, shard: &'a str, observed: Option<&'a Observed>) -> Self {
        let KnownServer { node: ref member, role } = *server;
        let facts = observed.and_then(Observed::facts);
        let last = observed.and_then(|observed| observed.last.as_ref());
        let zone = last.map_or(&member.location.zone, |(reading, _)| &reading.facts.zone);
        let mut row = Self {
            member,
            role,
            shard,
            zone,
            facts: None,
            rates: None,
            problem: None,
            lag_bytes: None,
            is_connected: false,
        };
        if facts.and_then(|facts| facts.id.as_ref()).is_some_and(|id| *id != member.id) {
            row.problem = Some(Silence::other_id());
        } else if let Some(observed) = observed {
            row.facts = facts;
            row.rates = observed.rates.as_ref();
            row.problem = problem_of(observed).cloned();
        }
        row
    }

    fn to_node(&self) -> Node {
        let answer = self.facts.cloned().map(Ok).or_else(|| self.problem.clone().map(Err));
        let mut node = answered(self.member.clone(), answer);
        node.location.zone = self.zone.to_owned();
        node.observed.is_connected = self.is_connected;
        node
    }

    /// One word about the node.
    pub fn state(&self) -> &'static str {
        let link = self.facts.and_then(|facts| facts.link.as_ref());
        match (self.member.observed.standing, self.facts) {
            (Standing::Failed, _) => "failed",
            _ if self.problem.as_ref().is_some_and(Silence::is_login_error) => "unknown",
            (Standing::Trusted, _) if self.problem.is_some() && self.is_connected => "unreachable",
            _ if self.problem.as_ref().is_some_and(Silence::shows_life) => "unknown",
            _ if self.problem.is_some() => "down",
            (Standing::Suspected, _) => "suspected",
            (_, None) => "unknown",
            (_, Some(facts)) if !facts.is_loading && facts.unknown().next().is_some() => "unknown",
            _ if link.is_some_and(|link| link.is_copying) => "copying",
            (_, Some(facts)) if facts.is_loading => "loading",
            _ if link.is_some_and(|link| !link.is_up) => "unlinked",
            _ => "up",
        }
    }

    fn to_json(&self) -> Json {
        let Self { member, facts, .. } = self;
        let mut node = self.rates.map_or_else(|| json!({}), Load::to_json);
        let mut add = |fields: Json| {
            for (name, value) in fields.as_object().into_iter().flatten() {
                node[name] = value.clone();
            }
        };
        add(json!({
            "id": member.id, "address": member.address, "role": self.role.name(), "shard": self.shard,
            "slots": member.slots, "group": member.observed.group.as_ref().map(|(name, _)| name),
            "state": self.state(), "problem": self.problem.as_ref().map(Silence::to_string),
            "lag_bytes": self.lag_bytes, "replica_of": member.primary(),
            "zone": Some(self.zone).filter(|zone| !zone.is_empty()),
        }));
        if let Some(facts) = facts {
            add(json!({"software": facts.software, "uptime_s": facts.uptime_s, "clients": facts.clients}));
            add(json!({"applications": facts.applications}));
        }
        if let Some(facts) = facts
            && self.role != Role::Sentinel
        {
            let durability = facts.durability.as_ref();
            add(json!({
                "keys": facts.keys(), "databases": facts.databases,
                "memory_bytes": facts.memory_bytes, "memory_max_bytes": facts.memory_max_bytes,
                "compression_saved_bytes": facts.compression_saved_bytes,
                "disk_tier": facts.tier.as_ref().map(|tier| json!({
                    "values": tier.values, "used_bytes": tier.used_bytes, "free_bytes": tier.free_bytes,
                    "reads": tier.reads, "waiting_clients": tier.waiting_clients,
                })),
                "append_only": facts.has_append_only_file,
                "durability": durability.map_or("async", |durability| &durability.level),
                "durability_holds": durability.map(|durability| durability.holds),
            }));
        }
        node
    }
}

fn problem_of(observed: &Observed) -> Option<&Silence> {
    observed.problem.as_ref().map(|(cause, _)| cause)
}
