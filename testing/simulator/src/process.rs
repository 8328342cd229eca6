//! The process of a simulated cluster node, and the files that outlive it.

use crate::addresses::host_name;
use crate::disk::Disk;
use crate::faults::Loss;
use crate::keys::Keys;
use crate::node_model::NodeModel;
use crate::scenario::Scenario;
use crate::world::PORT;
use shoal_cluster::nodes_conf::NodesConf;
use shoal_cluster::{ClusterConfig, ClusterMachine, ClusterView, CommandResult, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct SimulatedNode {
    pub machine: Option<ClusterMachine>,
    pub incarnation: u32,
    pub model: Option<NodeModel>,
    pub disk: Disk,
    /// The real disk, while the node runs without it, under a new ID.
    lost_disk: Option<Disk>,
    pub config: Arc<ClusterConfig>,
    pub clock_skew_us: u64,
    pub timer_us: Option<u64>,
    /// Messages between the two threads keep their order.
    pub last_to_node_us: u64,
    pub last_to_machine_us: u64,
    pub accepted: u64,
    pub dies_after_vote_ms: Option<u64>,
    pub last_offset: u64,
    pub last_keys: Keys,
    /// The last view of the executor before a crash. `last_followed` is the primary that it followed.
    pub last_view: Option<Arc<ClusterView>>,
    pub last_followed: Option<NodeId>,
    pub replies: BTreeMap<u64, CommandResult>,
}

impl SimulatedNode {
    pub(crate) fn new(
        scenario: &Scenario,
        index: usize,
        saved: Option<NodesConf>,
        clock_skew_us: u64,
    ) -> Self {
        let announce_hostname = (scenario.rates.recreations > 0).then(|| host_name(index));
        Self {
            disk: Disk::holding(saved, scenario.sabotage),
            config: Arc::new(ClusterConfig { port: PORT, announce_hostname, ..scenario.config.clone() }),
            clock_skew_us,
            last_offset: 1,
            ..Self::default()
        }
    }

    /// Takes files away from a node that is down.
    pub(crate) fn lose(&mut self, loss: Loss) {
        if loss != Loss::Nothing {
            (self.last_offset, self.last_keys) = (0, Keys::default());
        }
        if loss == Loss::AllFiles {
            self.lost_disk.get_or_insert(std::mem::take(&mut self.disk));
        }
    }

    pub(crate) fn has_lost_disk(&self) -> bool {
        self.lost_disk.is_some()
    }

    pub(crate) fn restore_disk(&mut self) {
        if let Some(disk) = self.lost_disk.take() {
            self.disk = disk;
        }
    }
}
