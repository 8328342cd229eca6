//! Takes readings of one node, over one connection.

use super::events::Logged;
use super::load::Load;
use super::topology::{KnownServer, Role, Topology};
use crate::nodes::{TIMEOUT, connect, silence};
use crate::text::{bytes_of, count, elements};
use shoal_client::{Client, ClientError, Timeouts, cluster_nodes};
use shoal_manager::entrance::{PoolServer, address_of, ask_for_info, pool_of};
use shoal_manager::layout::check_tls;
use shoal_manager::{Access, now_ms};
use shoal_planner::facts::{Facts, Form, View, zones_in};
use shoal_planner::{Probed, Silence, SilenceKind};
use shoal_protocol::ErrorCode;
use shoal_protocol::cluster_nodes::Node;
use shoal_protocol::info::info_field;

/// A node that is not a witness is asked for CLUSTER NODES after a change, and after this number of readings.
/// That reply grows with the cluster, so asking all nodes each time would cost the square of their number.
const VIEW_PERIOD: u32 = 10;
/// The number of events that a reading asks for.
const EVENTS_ASKED: &str = "64";
/// The maximum number of groups of a Sentinel that are shown.
const GROUPS_MAX: usize = 256;

/// The answers of a node at one time.
#[derive(Debug, Default)]
pub(crate) struct Reading {
    pub facts: Facts,
    pub counters: Load,
    pub counters_without_scans: Load,
    pub view: Option<Topology>,
    /// The newest events of a Shoal cluster node, the oldest first.
    /// `None` if the node has none or was not asked.
    pub events: Option<Vec<Logged>>,
    /// The servers behind a proxy. `None` for all other programs.
    pub pool: Option<Vec<PoolServer>>,
}

pub(crate) struct Probe {
    client: Client,
    address: String,
    /// Whether LATENCY HISTOGRAM has not been refused.
    /// Each refusal would show in the error statistics of the node.
    has_histograms: bool,
    /// The lines of CLUSTER INFO that change with the topology, at the last CLUSTER NODES.
    summary: String,
    /// The number of readings since the last CLUSTER NODES.
    view_age: u32,
    /// The lines of the last CLUSTER NODES about the node itself, and about those that it cannot reach.
    lines: Vec<Node>,
}

impl Probe {
    /// Connects to a node. A forwarding port leads to the ordinary port of its node.
    pub fn open(access: &Access, address: &str) -> Result<Self, Silence> {
        let explain = |error| check_tls(&address_of(address), access.uses_tls(), silence(error));
        let mut client = connect(access, address).map_err(explain)?;
        let info = ask_for_info(&mut client).map_err(explain)?;
        let mut address = address.to_owned();
        let ordinary =
            access.ordinary_port(&address_of(&address), &mut client, &info, Timeouts::all(TIMEOUT));
        let unreached = |error: ClientError| Silence::new(SilenceKind::ForwardingPort, error.to_string());
        if let Some(ordinary) = ordinary.map_err(unreached)? {
            address = ordinary.to_string();
            client = connect(access, &address).map_err(silence)?;
        }
        Ok(Self {
            client,
            address,
            has_histograms: true,
            summary: String::new(),
            view_age: 0,
            lines: Vec::new(),
        })
    }

    /// Asks the node. A witness also reports its view of the cluster and its events.
    ///
    /// # Errors
    /// The connection cannot be used again.
    pub fn read(&mut self, is_witness: bool) -> Result<Reading, ClientError> {
        let asked_ms = now_ms();
        let info = ask_for_info(&mut self.client)?;
        let answered_ms = now_ms();
        if let pool @ Some(_) = pool_of(&info) {
            return Ok(Reading { pool, ..Reading::default() });
        }
        let form = Form::of(&info);
        let cluster =
            if form == Form::Cluster { self.probe(&["CLUSTER", "INFO"])? } else { Probed::NotAsked };
        let mut reading = Reading { facts: Facts::of_replies(&info, &cluster), ..Reading::default() };
        reading.facts.note_times(asked_ms, answered_ms);
        match form {
            Form::Sentinel => return self.read_groups(reading),
            // Without its role, a server would pass for a primary.
            Form::Server if info_field(&info, "role").is_none() => return Err(ClientError::UnexpectedReply),
            Form::Server => reading.view = Some(Topology::of_server(&self.address, &reading.facts)),
            Form::Cluster if reading.facts.is_loading => {}
            Form::Cluster => self.read_cluster(&mut reading, cluster.seen(), is_witness)?,
        }
        let commands = self.client.text(&["INFO", "commandstats"])?;
        let histograms =
            self.has_histograms.then(|| self.client.call(&["LATENCY", "HISTOGRAM"])).transpose()?;
        self.has_histograms &= histograms.as_ref().is_some_and(|reply| !reply.is_error());
        let histograms = histograms.as_ref().map(elements).unwrap_or_default();
        let is_replica = reading.facts.link.is_some();
        reading.counters = Load::read(&info, &commands, histograms, is_replica);
        reading.counters_without_scans = Load::read_without_scans(&info, &commands, histograms, is_replica);
        Ok(reading)
    }

    fn read_cluster(
        &mut self,
        reading: &mut Reading,
        info: Option<&String>,
        is_witness: bool,
    ) -> Result<(), ClientError> {
        let lines = info.into_iter().flat_map(|info| info.lines());
        let summary: String = lines.filter(|line| !line.contains("_stats_")).collect();
        reading.facts.add_view(&self.lines);
        let is_calm =
            |view: &View| view.open_slots == 0 && view.suspects.is_empty() && view.unheard.is_empty();
        let is_unsettled =
            info.is_none() || reading.facts.id.is_none() || !reading.facts.view.seen().is_some_and(is_calm);
        self.view_age += 1;
        if is_witness || is_unsettled || summary != self.summary || self.view_age >= VIEW_PERIOD {
            let nodes = cluster_nodes(&mut self.client)?;
            reading.facts.add_view(&nodes);
            reading.facts.id.as_ref().ok_or(ClientError::UnexpectedReply)?;
            self.summary = summary;
            self.view_age = 0;
            let has_zone = !reading.facts.zone.is_empty();
            let shards = has_zone.then(|| self.client.call(&["CLUSTER", "SHARDS"])).transpose()?;
            let zones = shards.as_ref().map(zones_in).unwrap_or_default();
            reading.view = Some(Topology::of_cluster(&self.address, &nodes, &zones));
            let is_in_doubt = |view: &View, id| view.suspects.contains(id) || view.unheard.contains(id);
            let view = reading.facts.view.seen();
            let kept = nodes.iter().filter(|node| {
                node.has_flag("myself") || view.is_some_and(|view| is_in_doubt(view, &node.id))
            });
            self.lines = kept.cloned().collect();
        }
        if is_witness && reading.facts.is_shoal {
            let reply = self.client.call(&["CLUSTER", "EVENTS", "COUNT", EVENTS_ASKED])?;
            reading.events =
                reply.as_elements().map(|events| events.iter().rev().map(Logged::read).collect());
        }
        Ok(())
    }

    fn read_groups(&mut self, mut reading: Reading) -> Result<Reading, ClientError> {
        let myself = KnownServer::at(&self.address, Role::Sentinel, None);
        let mut view = Topology { form: Form::Sentinel, members: vec![myself] };
        let mut epochs = 0_u64;
        for group in elements(&self.client.run(&["SENTINEL", "MASTERS"])?).iter().take(GROUPS_MAX) {
            let name = group.field("name").map(bytes_of).unwrap_or_default();
            let replicas = self.client.run(&[b"SENTINEL".as_slice(), b"REPLICAS", name])?;
            let sentinels = self.client.run(&[b"SENTINEL".as_slice(), b"SENTINELS", name])?;
            view.add_group(group, elements(&replicas), elements(&sentinels));
            epochs = epochs.saturating_add(count(group.field("config-epoch")));
        }
        reading.facts.rank = (view.members.len() > 1, false, epochs);
        Ok(Reading { view: Some(view), ..reading })
    }

    /// Asks a question whose refusal leaves only a part of the facts unknown.
    fn probe(&mut self, words: &[&str]) -> Result<Probed<String>, ClientError> {
        match self.client.text(words) {
            Err(error) if error.code().is_some_and(|code| code != ErrorCode::TooManyClients) => {
                Ok(Probed::Failed(silence(error)))
            }
            outcome => outcome.map(Probed::Seen),
        }
    }
}
