//! The nodes whose data the tools save, and the model of a transfer.

use crate::whole_nodes::cluster::Cluster;
use crate::whole_nodes::keys::{Key, numbers_in};
use crate::whole_nodes::operator::{Layout, Operator};
use crate::whole_nodes::plan::Topology;
use shoal_protocol::SlotRanges;
use shoal_protocol::info::{info_count, info_field};
use shoal_replication::{Lineage, ReplicationId};
use shoal_state_machine::Rng;
use std::collections::BTreeSet;

/// The time for which the clients write between two events.
const WRITING_US: u64 = 60_000;
/// A heartbeat can advance a stream while its keys are read.
const READ_ATTEMPTS: usize = 10;

/// The numbers of writes.
pub(super) type Writes = BTreeSet<u64>;

pub(super) struct Source {
    pub cluster: Cluster,
    pub operator: Operator,
    /// That of the last settled cluster.
    pub layout: Layout,
    /// The writes that a client has deleted.
    pub flushed: Writes,
    /// A replica that lacks writes, and is about to take over.
    pub promotion: Option<usize>,
    /// The tools reach this server in place of the primary, until the source settles.
    pub clone: Option<usize>,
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
    pub fn new(cluster: Cluster) -> Self {
        let operator = Operator::new(cluster.settings.shards);
        Self {
            cluster,
            operator,
            layout: Layout::default(),
            flushed: Writes::new(),
            promotion: None,
            clone: None,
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

    /// The nodes that serve slots, with these slots.
    pub fn primaries(&mut self) -> Result<Vec<(usize, SlotRanges)>, String> {
        if let Some(clone) = self.clone {
            return Ok(vec![(clone, SlotRanges::all())]);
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
                snapshot.writes.extend(numbers);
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
        let info = self.info(node, "server persistence replication lineage")?;
        let field = |name| info_field(&info, name).unwrap_or_default().trim().as_bytes();
        let invalid = || format!("n{node} shows no lineage");
        Ok(Snapshot {
            node,
            slots: slots.clone(),
            id: ReplicationId::parse(field("master_replid")).ok_or_else(invalid)?,
            offset: info_count(&info, "master_repl_offset"),
            lineage: Lineage::parse(field("lineage")).ok_or_else(invalid)?,
            info,
            keys: 0,
            writes: Writes::new(),
        })
    }

    fn slots_of(&mut self, node: usize) -> Result<SlotRanges, String> {
        if self.cluster.settings.topology == Topology::Sentinels {
            let is_primary = self.info(node, "replication")?.contains("role:master");
            return Ok(if is_primary { SlotRanges::all() } else { SlotRanges::default() });
        }
        let view = self.cluster.view(node).ok_or("a node starts")?;
        if !view.migrating.is_empty() || !view.importing.is_empty() {
            return Err("keys move".to_owned());
        }
        Ok(view.my_facts().map(|facts| facts.slots.iter().collect()).unwrap_or_default())
    }

    fn info(&mut self, node: usize, sections: &str) -> Result<String, String> {
        let reply = self.operator.ask(&mut self.cluster, node, &format!("INFO {sections}"))?;
        Ok(reply.as_text().unwrap_or_default().into_owned())
    }
}
