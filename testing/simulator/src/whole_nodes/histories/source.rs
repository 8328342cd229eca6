//! The nodes whose data the tools save, and the model of a transfer.

use super::backup::surveys::{address_of, node_of};
use super::disguise;
use crate::whole_nodes::cluster::Cluster;
use crate::whole_nodes::contents::{FILLER, Writes};
use crate::whole_nodes::keys::{Key, numbers_in};
use crate::whole_nodes::network::node_at;
use crate::whole_nodes::operator::{Layout, Operator};
use crate::whole_nodes::plan::Topology;
use crate::whole_nodes::watcher::GROUP;
use shoal_protocol::SlotRanges;
use shoal_protocol::cluster_nodes::parse_nodes;
use shoal_protocol::info::{info_count, info_field};
use shoal_protocol::value::Value;
use shoal_replication::{Lineage, ReplicationId};
use shoal_source::ErrorKind;
use shoal_source::probe::Status;
use shoal_source::view::{Answer, SourceView};
use shoal_state_machine::Rng;

/// The time for which the clients write between two events.
const WRITING_US: u64 = 60_000;
/// A heartbeat can advance a stream while its keys are read.
const READ_ATTEMPTS: usize = 10;

pub(super) struct Source {
    pub cluster: Cluster,
    pub operator: Operator,
    /// That of the last settled cluster.
    pub layout: Layout,
    /// The writes that a client has deleted, with FLUSHALL or DEL.
    pub flushed: Writes,
    /// The confirmed writes whose last copy a node has moved to a file.
    pub set_aside: Writes,
    /// A replica that lacks writes, and is about to take over.
    pub promotion: Option<usize>,
    /// The tools reach this server in place of the primary, until the source settles.
    pub clone: Option<usize>,
    /// The tools see only what Redis would show.
    pub is_like_redis: bool,
    /// The slot to which the clients have written most during the last event.
    pub affected_slot: u16,
    /// A crash has hit the move of this slot. One side may have deleted the keys on the word of the other.
    pub torn_slot: Option<u16>,
}

/// The data of one primary at one offset.
#[derive(Clone, Debug)]
pub(super) struct Snapshot {
    pub node: usize,
    pub slots: SlotRanges,
    pub id: ReplicationId,
    pub offset: u64,
    pub lineage: Lineage,
    /// The text of INFO.
    pub info: String,
    pub keys: u64,
    pub writes: Writes,
}

impl Source {
    pub fn new(cluster: Cluster, is_like_redis: bool) -> Self {
        let operator = Operator::new(cluster.settings.shards);
        Self {
            cluster,
            operator,
            layout: Layout::default(),
            flushed: Writes::new(),
            set_aside: Writes::new(),
            promotion: None,
            clone: None,
            is_like_redis,
            affected_slot: 0,
            torn_slot: None,
        }
    }

    pub fn rng(&mut self) -> &mut Rng {
        &mut self.cluster.network.rng
    }

    pub fn settle(&mut self) -> Result<(), String> {
        if let Some(clone) = self.clone.take() {
            self.cluster.remove(clone);
        }
        if let Some(replica) = self.promotion.take() {
            _ = self.operator.order(&mut self.cluster, replica, "CLUSTER FAILOVER TAKEOVER");
        }
        self.layout = self.operator.settle(&mut self.cluster)?.0;
        Ok(())
    }

    /// Lets the clients write mostly to this slot, until [`Source::rest_after`].
    pub fn begin_writing(&mut self, slot: u16) {
        let until_us = self.cluster.network.now_us() + WRITING_US;
        self.cluster.clients.focus_on(&mut self.cluster.network, slot, until_us);
    }

    pub fn rest_after(&mut self, time_us: u64) -> Result<(), String> {
        self.cluster.run_for(time_us)?;
        self.cluster.clients.rest();
        self.cluster.run_for(WRITING_US)
    }

    pub fn write(&mut self) -> Result<(), String> {
        let slot = self.random_slot();
        self.begin_writing(slot);
        self.rest_after(WRITING_US)
    }

    /// A slot with keys.
    pub fn random_slot(&mut self) -> u16 {
        let keys = Key::all(self.cluster.settings.shards);
        keys[self.rng().index(keys.len())].slot
    }

    /// One snapshot of each primary. Fails while a slot moves or has no primary, as the tools do.
    pub fn snapshots(&mut self) -> Result<Vec<Snapshot>, String> {
        let primaries = self.primaries()?;
        let snapshots = primaries.iter().map(|(node, slots)| self.snapshot(*node, slots));
        let snapshots = snapshots.collect::<Result<Vec<_>, _>>()?;
        if self.primaries()? == primaries {
            Ok(snapshots)
        } else {
            Err("the primaries have changed".to_owned())
        }
    }

    /// The same for a tool, which also waits while a failover may replace a primary that has just started.
    pub fn snapshots_of_chosen(&mut self) -> Result<Vec<Snapshot>, String> {
        let snapshots = self.snapshots()?;
        if self.clone.is_some() {
            return Ok(snapshots);
        }
        let view = self.survey(snapshots[0].node)?;
        for Snapshot { node, info, .. } in &snapshots {
            let primary = view.primaries.iter().find(|primary| node_of(&primary.address) == Some(*node));
            let election = &primary.ok_or("the primaries have changed")?.election;
            let result = election.require_end_with(&Status::parse(info.clone(), ""), |address| {
                let node = node_of(address).ok_or_else(|| ErrorKind::Server.error("it is not a node"))?;
                self.status(node).map_err(|text| ErrorKind::Server.error(text))
            });
            self.cluster.journal.count("awaited elections", result.is_err().into());
            result.map_err(|error| error.to_string())?;
        }
        Ok(snapshots)
    }

    /// The writes that the primaries serve.
    pub fn served(&mut self) -> Result<Writes, String> {
        Ok(self.snapshots()?.into_iter().flat_map(|snapshot| snapshot.writes).collect())
    }

    /// `None` unless all slots have a primary.
    pub fn primary_of(&mut self, slot: u16) -> Option<usize> {
        self.primaries().ok()?.into_iter().find_map(|(node, slots)| slots.contains(slot).then_some(node))
    }

    /// The nodes that serve slots, with these slots.
    pub fn primaries(&mut self) -> Result<Vec<(usize, SlotRanges)>, String> {
        if let Some(clone) = self.clone {
            return Ok(vec![(clone, SlotRanges::all())]);
        }
        if self.cluster.settings.topology == Topology::Sentinels {
            return Ok(vec![(self.named_primary()?, SlotRanges::all())]);
        }
        let mut primaries = Vec::new();
        for node in Vec::from_iter(self.cluster.nodes().filter(|node| self.cluster.is_up(*node))) {
            let slots = self.slots_of(node)?;
            if !slots.is_empty() {
                primaries.push((node, slots));
            }
        }
        let mut served = SlotRanges::default();
        for (_, slots) in &primaries {
            if served.intersects(slots) {
                return Err("a slot has two primaries".to_owned());
            }
            served.add(slots);
        }
        if served == SlotRanges::all() { Ok(primaries) } else { Err("a slot has no primary".to_owned()) }
    }

    pub fn snapshot(&mut self, node: usize, slots: &SlotRanges) -> Result<Snapshot, String> {
        for _ in 0..READ_ATTEMPTS {
            // Like PSYNC, this gives the primary a backlog and marks.
            self.operator.ask(&mut self.cluster, node, "DESTINATION ORIGIN 3600")?;
            let mut snapshot = self.position(node, slots)?;
            for key in
                Key::all(self.cluster.settings.shards).into_iter().filter(|key| slots.contains(key.slot))
            {
                self.operator.database = key.database(self.cluster.settings.databases());
                let is_imported =
                    self.cluster.view(node).is_some_and(|view| view.importing.contains_key(&key.slot));
                let asking = if is_imported { "ASKING\n" } else { "" };
                let reply =
                    self.operator.ask(&mut self.cluster, node, &format!("{asking}{}", key.read_all()))?;
                let numbers = numbers_in(&reply).ok_or_else(|| format!("{key} holds {reply:?}"))?;
                snapshot.keys += u64::from(!numbers.is_empty());
                snapshot.writes.extend(numbers.into_iter().filter(|number| *number != FILLER));
            }
            if self.position(node, slots)?.lineage == snapshot.lineage {
                self.cluster
                    .record(|| format!("snapshot of n{node}, {:?}: {}", slots.as_slice(), snapshot.lineage));
                return Ok(snapshot);
            }
        }
        Err(format!("n{node} keeps changing"))
    }

    /// A snapshot without keys.
    fn position(&mut self, node: usize, slots: &SlotRanges) -> Result<Snapshot, String> {
        let info = self.shown_info(node, "server persistence stats replication keyspace lineage")?;
        let field = |name| info_field(&info, name).unwrap_or_default().trim().as_bytes();
        let invalid = || format!("n{node} shows no lineage");
        Ok(Snapshot {
            node,
            slots: slots.clone(),
            id: ReplicationId::parse(field("master_replid")).ok_or_else(invalid)?,
            offset: info_count(&info, "master_repl_offset"),
            lineage: if self.is_like_redis {
                Lineage::of_info(&info)
            } else {
                Lineage::parse(field("lineage")).ok_or_else(invalid)?
            },
            info,
            keys: 0,
            writes: Writes::new(),
        })
    }

    /// The primary that any of the Sentinels names.
    fn named_primary(&mut self) -> Result<usize, String> {
        let sentinel = self.any_sentinel();
        let group = self.operator.call(&mut self.cluster, sentinel, &["SENTINEL", "MASTER", GROUP])?;
        let node =
            group.field("ip").and_then(|host| node_at(&host.as_text()?)).ok_or("no primary is named")?;
        if self.info(node, "replication")?.contains("role:master") {
            Ok(node)
        } else {
            Err(format!("n{node} is named, but is a replica"))
        }
    }

    fn any_sentinel(&mut self) -> usize {
        let sentinels = self.cluster.settings.sentinels();
        sentinels.start + self.rng().index(sentinels.len())
    }

    /// The view of a Sentinel, or of this node of a cluster.
    fn survey(&mut self, node: usize) -> Result<SourceView, String> {
        if self.cluster.settings.topology == Topology::Sentinels {
            let sentinel = self.any_sentinel();
            let mut ask = |word| self.operator.call(&mut self.cluster, sentinel, &["SENTINEL", word, GROUP]);
            return Ok(Answer::of_group(
                GROUP,
                &ask("MASTER")?,
                &Value::Array(Vec::new()),
                &ask("REPLICAS")?,
            )
            .view);
        }
        let reply = self.operator.ask(&mut self.cluster, node, "CLUSTER NODES")?;
        let nodes =
            reply.as_text().and_then(|text| parse_nodes(&text)).ok_or("a list of nodes is invalid")?;
        Ok(Answer::of_cluster(&nodes, &address_of(node), "").map_err(|error| error.to_string())?.view)
    }

    fn status(&mut self, node: usize) -> Result<Status, String> {
        Ok(Status::parse(self.shown_info(node, "server persistence stats replication keyspace")?, ""))
    }

    fn shown_info(&mut self, node: usize, sections: &str) -> Result<String, String> {
        let info = self.info(node, sections)?;
        Ok(if self.is_like_redis { disguise::info(&info) } else { info })
    }

    fn slots_of(&mut self, node: usize) -> Result<SlotRanges, String> {
        let view = self.cluster.view(node).ok_or("a node starts")?;
        if !view.migrating.is_empty() || !view.importing.is_empty() {
            return Err("keys move".to_owned());
        }
        Ok(view.my_facts().map(|facts| facts.slots.iter().collect()).unwrap_or_default())
    }

    pub fn info(&mut self, node: usize, sections: &str) -> Result<String, String> {
        let reply = self.operator.ask(&mut self.cluster, node, &format!("INFO {sections}"))?;
        Ok(reply.as_text().unwrap_or_default().into_owned())
    }
}
