//! The subsystems of a node. Each owns its state, and receives only those below it.

use crate::base::Extent;
use crate::base::{
    Backlogs, Base, Below, Compressor, Defragmentation, DiskTier, Eviction, Expiry, Holder, Housekeeping,
    Indexer, NodeStats, Pressure,
};
use crate::clients::Own;
use crate::cluster::ClusterState;
use crate::cron::Cron;
use crate::host::Host;
use crate::long_reads::LongReads;
use crate::persistence::Persistence;
use crate::replication::{PrimaryConnection, Replication};
use crate::requests::Requests;
use crate::scripts::Scripts;
use crate::shutdown::Shutdown;
use shoal_cluster::ClusterConfig;
use shoal_config::Config;
use shoal_coordinator::Spanning;
use shoal_server_core::ServerIdentity;
use shoal_state_machine::Now;
use shoal_store::Keyspace;

#[derive(Debug)]
pub struct NodeSettings {
    pub config: Config,
    /// The facts that identify the node.
    pub identity: ServerIdentity,
    pub seed: u64,
    /// The secret key of the hash tables.
    pub hash_key: (u64, u64),
}

/// A complete server without sockets.
pub struct Node {
    pub(crate) base: Base,
    pub(crate) expiry: Expiry,
    pub(crate) eviction: Eviction,
    pub(crate) defragmentation: Defragmentation,
    pub(crate) compressor: Compressor,
    pub(crate) disk_tier: DiskTier,
    pub(crate) indexer: Indexer,
    pub(crate) persistence: Persistence,
    pub(crate) replication: Replication,
    pub(crate) cluster: ClusterState,
    pub(crate) shutdown: Shutdown,
    pub(crate) cron: Cron,
    pub(crate) requests: Requests,
    pub(crate) long_reads: LongReads,
    pub(crate) scripts: Scripts,
    /// `None` outside of a cluster, and while it works.
    pub(crate) spanning: Option<Box<Spanning>>,
}

/// The subsystems of a node, borrowed one by one for a call.
pub(crate) struct Parts<'a> {
    pub below: Below<'a>,
    pub persistence: &'a mut Persistence,
    pub replication: &'a mut Replication,
    pub cluster: &'a mut ClusterState,
    pub shutdown: &'a mut Shutdown,
}

impl Node {
    /// The configuration in force.
    pub fn config(&self) -> &Config {
        self.base.config()
    }

    pub fn stats(&self) -> &NodeStats {
        self.base.stats()
    }

    pub fn keyspace(&self) -> &Keyspace {
        self.base.keys()
    }

    /// Whether this node follows a primary.
    pub fn is_replica(&self) -> bool {
        self.replication.is_replica()
    }

    /// Whether this node has the data of its primary, and has its role in a durable shard.
    pub fn is_synchronized(&self) -> bool {
        self.replication.is_settled(self.config())
    }

    /// The part of the configuration that the cluster state machine needs.
    pub fn cluster_config(&self) -> ClusterConfig {
        self.cluster.machine_config(self.config())
    }

    #[inline]
    pub(crate) fn parts<'a>(&'a mut self, now: Now, host: &'a mut dyn Host) -> Parts<'a> {
        let Self { base, persistence, replication, cluster, shutdown, .. } = self;
        Parts { below: base.below(now, host), persistence, replication, cluster, shutdown }
    }

    /// Frees memory if `maxmemory` is exceeded. `own` is the client whose command is about to run.
    pub(crate) fn evict(&mut self, now: Now, host: &mut dyn Host, own: Own<'_>) -> Pressure {
        let housekeeping = self.housekeeping();
        self.eviction.evict(&mut self.base.below(now, host), own, housekeeping)
    }

    /// Compresses values above the memory limit. The commands of a file, a transaction or a script do not
    /// pass [`Node::evict`], and neither does any command without `maxmemory`.
    #[inline]
    pub(crate) fn compress_excess(&mut self, now: Now, host: &mut dyn Host, extent: Extent) {
        let is_compressing = self.eviction.is_compressing();
        if !self.keyspace().has_relief() && !is_compressing {
            return;
        }
        let limit_bytes = self.compressor.limit_bytes(&self.base);
        let is_suspended = extent == Extent::Slice && self.base.is_script_running();
        if (is_compressing || host.used_memory_bytes() > limit_bytes) && !is_suspended {
            let housekeeping = self.housekeeping();
            self.eviction.compress_to(&mut self.base.below(now, host), &housekeeping, limit_bytes, extent);
        }
    }

    /// Keeps the memory beside `maxmemory` within its budget.
    pub(crate) fn keep_budget(&mut self, now: Now, host: &mut dyn Host) {
        if self.base.below(now, host).can_budget_rest() {
            return;
        }
        let housekeeping = self.housekeeping();
        let primary = &mut self.replication.primary;
        let migrations = &mut self.cluster.migrations;
        let below = &mut self.base.below(now, host);
        let backlogs = Backlogs {
            replica_bytes: primary.backlog.lag_bytes(below, &primary.replicas),
            export_bytes: migrations.exports.buffered_bytes(below),
        };
        match below.keep_budget(&housekeeping, backlogs) {
            Some(Holder::Replica) => primary.disconnect_slowest(below),
            Some(Holder::Export) => migrations.exports.end_largest(below),
            Some(Holder::Clients | Holder::Snapshot) | None => {}
        }
        primary.backlog.use_spool(below, &mut primary.replicas);
        below.release_stream(self.replication.connection().is_some_and(PrimaryConnection::is_delayed));
    }

    pub(crate) fn housekeeping(&self) -> Housekeeping {
        let migrations = &self.cluster.migrations;
        Housekeeping {
            link_bytes: self.synchronisation_bytes()
                + migrations.exports.buffered_bytes(&self.base)
                + migrations.imports.link_bytes(&self.base),
            held_reply_bytes: self.replication.quorum.held_bytes() as u64,
            is_synchronising: self.replication.connection().is_some_and(PrimaryConnection::is_synchronising),
            has_imported_keys: migrations.imports.can_make_room(self.base.keys()),
            is_dropping_keys: migrations.imports.has_keys_to_drop(),
        }
    }

    /// The parts of a snapshot that wait for replicas, and the part of the primary's stream that waits here.
    pub(crate) fn synchronisation_bytes(&self) -> u64 {
        let replicas = self.replication.primary.replicas.readers();
        let sent: u64 = replicas.map(|(handle, _)| self.base.link_bytes(handle)).sum();
        sent + self.replication.primary.backlog.spool().memory_bytes()
            + self.replication.connection().map_or(0, PrimaryConnection::unapplied_bytes)
    }
}
