//! The files of a node. All written bytes survive the end of the process. Only synced bytes survive a power cut.

use shoal_cluster::nodes_conf::NodesConf;
use shoal_config::AppendFsync;
use shoal_node::testing::TestHost;
use shoal_node::{AofHealth, AppendOnlyFiles, SnapshotContext, SnapshotFile, SnapshotTarget};
use shoal_sentinel::State;
use shoal_state_machine::Rng;
use shoal_store::Keyspace;
use std::sync::Arc;

/// The path of the configuration file in [`TestHost::files`]. All files there are always synced.
pub(super) const CONFIGURATION_FILE: &str = "shoal.conf";

/// The work of a walk in one turn: about two keys.
const WALKED_BYTES: u64 = 200;

/// The time after which the shell syncs a nodes.conf that the machine does not need to be durable.
const NODES_CONF_SYNC_US: u64 = 200_000;

#[derive(Default)]
pub(super) struct Files {
    /// The snapshot file and the append-only files, with the traits through which a node uses them.
    pub host: TestHost,
    /// The configuration file of a Sentinel.
    pub sentinel: Option<Arc<State>>,
    /// The disk ignores the syncs of the policy `always`.
    pub is_lying: bool,
    /// The number of bytes at the end of the open append-only file that are not synced.
    unsynced_bytes: usize,
    aof_synced_us: u64,
    nodes_conf: Option<Arc<NodesConf>>,
    /// The nodes.conf that a power cut brings back, and the time until which it does.
    older_nodes_conf: Option<(Arc<NodesConf>, u64)>,
}

impl Files {
    pub fn new(nodes_conf: Option<NodesConf>) -> Self {
        Self { nodes_conf: nodes_conf.map(Arc::new), ..Self::default() }
    }

    /// Reads nodes.conf from its text, as a starting process does.
    pub fn read_nodes_conf(&self) -> Result<Option<NodesConf>, String> {
        let Some(contents) = &self.nodes_conf else { return Ok(None) };
        NodesConf::parse(&contents.to_string()).map_err(|error| error.to_string())
    }

    pub fn write_nodes_conf(&mut self, now_us: u64, contents: Arc<NodesConf>, is_durable: bool) {
        let replaced = self.nodes_conf.replace(contents);
        let unsynced = self.older_nodes_conf.take().filter(|&(_, until_us)| until_us > now_us);
        if !is_durable {
            self.older_nodes_conf = unsynced.or(replaced.map(|older| (older, now_us + NODES_CONF_SYNC_US)));
        }
    }

    /// Syncs the append-only file if the last sync is at least this old.
    pub fn sync_aof(&mut self, now_us: u64, interval_us: u64) {
        if now_us >= self.aof_synced_us + interval_us {
            (self.unsynced_bytes, self.aof_synced_us) = (0, now_us);
        }
    }

    /// Returns the target and the contents of a background snapshot that the node has begun since the last call.
    pub fn take_snapshot(&mut self) -> Option<(SnapshotTarget, Vec<u8>)> {
        // Clients then change keys that a walk has not reached.
        self.host.slice_bytes = WALKED_BYTES;
        if self.host.walk.is_some() {
            return None;
        }
        // The host needs the image again if it becomes the base of the append-only file.
        Some((self.host.snapshots.pop()?, self.host.images.last()?.clone()))
    }

    /// Loses a random part of the bytes that are not synced.
    pub fn cut_power(&mut self, now_us: u64, rng: &mut Rng) {
        if let Some((older, _)) = self.older_nodes_conf.take().filter(|&(_, until_us)| until_us > now_us) {
            self.nodes_conf = Some(older);
        }
        let aof = &mut self.host.aof;
        let Some(file) = aof.open.as_ref().and_then(|name| aof.files.get_mut(name)) else { return };
        let synced_bytes = file.len().saturating_sub(self.unsynced_bytes);
        file.truncate(synced_bytes + rng.index(file.len() - synced_bytes + 1));
    }

    /// Forgets the state of a process, and keeps its files.
    pub fn end_process(&mut self) {
        let old = std::mem::take(&mut self.host);
        (self.host.snapshot_file, self.host.aof.files) = (old.snapshot_file, old.aof.files);
        (self.host.files, self.unsynced_bytes, self.aof_synced_us) = (old.files, 0, 0);
    }

    /// Loses the snapshot and the append-only files.
    pub fn lose_keys(&mut self) {
        self.host = TestHost { files: std::mem::take(&mut self.host.files), ..TestHost::default() };
    }

    /// Loses all files except nodes.conf and the configuration file.
    pub fn lose_disk(&mut self) {
        self.lose_keys();
        self.host.files.retain(|path, _| path == CONFIGURATION_FILE);
    }
}

/// Passes methods of [`AppendOnlyFiles`] to the test host.
macro_rules! delegate {
    ($($name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)*) => {
        $(fn $name(&mut self, $($argument: $kind),*) -> $result {
            AppendOnlyFiles::$name(&mut self.host, $($argument),*)
        })*
    };
}

/// Counts the bytes that are not synced, and reports them to the node.
impl AppendOnlyFiles for Files {
    fn append(&mut self, bytes: &[u8], policy: AppendFsync) -> AofHealth {
        let health = self.host.append(bytes, policy);
        let is_synced = policy == AppendFsync::Always;
        self.unsynced_bytes = if is_synced && !self.is_lying { 0 } else { self.unsynced_bytes + bytes.len() };
        let pending_bytes = if is_synced { 0 } else { self.unsynced_bytes as u64 };
        AofHealth { synced_bytes: health.synced_bytes - pending_bytes, ..health }
    }

    fn open(&mut self, name: &str, is_new: bool) -> Result<u64, String> {
        self.unsynced_bytes = 0;
        self.host.open(name, is_new)
    }

    fn close(&mut self) {
        self.unsynced_bytes = 0;
        self.host.close();
    }

    delegate! {
        write_base(keyspace: &Keyspace, context: &SnapshotContext, name: &str) -> Result<u64, String>;
        adopt_base(process_id: u32, name: &str) -> Result<u64, String>;
        discard_base(process_id: u32) -> ();
        read(name: &str) -> Result<Option<Vec<u8>>, String>;
        replace(name: &str, bytes: &[u8]) -> Result<(), String>;
        rename(from: &str, to: &str) -> Result<(), String>;
        remove(name: &str) -> ();
        size(name: &str) -> Result<u64, String>;
        read_piece(name: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, String>;
        truncate(name: &str, size: u64) -> Result<(), String>;
        changed_us(name: &str) -> Result<u64, String>;
        snapshot_start() -> Vec<u8>;
        copy_snapshot(name: &str) -> Result<bool, String>;
        list() -> Result<Vec<String>, String>;
        has_old(name: &str) -> bool;
        move_old(name: &str) -> Result<(), String>;
    }
}

/// A complete snapshot from the primary replaces the snapshot file.
impl SnapshotFile for Files {
    fn begin(&mut self) -> Result<(), String> {
        self.host.received_snapshot.begin()
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.host.received_snapshot.append(bytes)
    }

    fn finish(&mut self) -> Result<u64, String> {
        let size_bytes = self.host.received_snapshot.finish()?;
        self.host.snapshot_file.clone_from(&self.host.received_snapshot.complete);
        Ok(size_bytes)
    }

    fn keep_old(&mut self) -> Result<String, String> {
        self.host.snapshot_file.clear();
        self.host.received_snapshot.keep_old()
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<usize, String> {
        self.host.received_snapshot.read(offset, buffer)
    }

    fn discard(&mut self) {
        self.host.received_snapshot.discard();
    }
}
