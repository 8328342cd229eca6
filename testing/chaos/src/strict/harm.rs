//! The faults of one shard that leave it a healthy majority: damaged files, a full disk, a partial partition, a full
//! server. The shard must serve while the fault lasts.

use crate::Outcome;
use crate::client::{Answer, Client, ask, open};
use crate::cluster::{Cluster, Durability, NODE_TIMEOUT_MS, View};
use crate::load::Common;
use crate::network::Network;
use crate::run::{Settings, wait_until_served};
use crate::variety::CLIENTS_MAX;
use shoal_client::wait_for;
use shoal_protocol::slot::key_slot;
use shoal_state_machine::Rng;
use std::time::Duration;

/// A healthy majority serves again within this time.
const SERVICE_LIMIT: Duration = Duration::from_millis(10 * NODE_TIMEOUT_MS);
/// Members replace their links after a pause of this length.
const PAUSE: Duration = Duration::from_millis(2500);
/// A write of this size needs new space on the disk.
const PROBE_BYTES: usize = 8192;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Snapshots,
    CutFromMembers,
    /// Clients fill all members, which then stand still.
    Crowd,
    FullDisk,
    FlippedBit,
    ShortFile,
    OldDirectory,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Harm {
    kind: Kind,
    /// The primary, which suffers the fault, and its replicas.
    shard: Vec<usize>,
    /// A key of the shard.
    key: String,
    /// Chooses the file, and the place in it.
    choice: usize,
}

impl Harm {
    pub fn draw(rng: &mut Rng, view: &View, shard: Vec<usize>, settings: &Settings) -> Self {
        let mut kinds = vec![Kind::Snapshots, Kind::CutFromMembers];
        kinds.extend(settings.variety.has_few_clients.then_some(Kind::Crowd));
        if settings.durability == Some(Durability::Disk) {
            kinds.extend([Kind::FullDisk, Kind::FlippedBit, Kind::ShortFile, Kind::OldDirectory]);
        }
        let mut keys = (0..1_000_000).map(|number| format!("probe:{number}"));
        let key = keys.find(|key| view.owner(key_slot(key.as_bytes())) == Some(shard[0])).unwrap_or_default();
        Self { kind: kinds[rng.index(kinds.len())], shard, key, choice: rng.index(1 << 30) }
    }

    pub fn carry_out(&self, cluster: &mut Cluster, network: &Network, common: &Common) -> Outcome<()> {
        let primary = self.shard[0];
        let client = &mut Client::new(cluster.len(), Rng::new(self.choice as u64));
        match self.kind {
            Kind::Snapshots => (0..cluster.len()).for_each(|node| drop(ask(node, &["BGSAVE"]))),
            Kind::CutFromMembers => {
                for &replica in &self.shard[1..] {
                    network.block(primary, replica)?;
                    network.block(replica, primary)?;
                }
            }
            Kind::Crowd => return self.crowd(cluster),
            Kind::FullDisk => cluster.disk(primary).fill()?,
            Kind::FlippedBit | Kind::ShortFile => self.damage_file(cluster, common)?,
            Kind::OldDirectory => self.restore_old_directory(cluster, common)?,
        }
        let value = "x".repeat(PROBE_BYTES);
        // The first write can be the one that finds the disk full.
        for _ in 0..2 {
            wait_for("the healthy majority serves", SERVICE_LIMIT, || {
                matches!(client.call(&self.key, &["SET", &self.key, &value]).0, Answer::Reply(_))
            })?;
        }
        if self.kind == Kind::FullDisk { cluster.disk(primary).free() } else { network.heal() }
    }

    fn crowd(&self, cluster: &Cluster) -> Outcome<()> {
        let mut first: Vec<_> = self.shard.iter().filter_map(|&node| open(node)).collect();
        let fill = |&node: &usize| (0..CLIENTS_MAX).filter_map(move |_| open(node));
        let _crowd: Vec<_> = self.shard.iter().flat_map(fill).collect();
        cluster.signal(self.shard[0], "STOP")?;
        std::thread::sleep(PAUSE);
        cluster.signal(self.shard[0], "CONT")?;
        Ok(wait_for("the full servers serve their clients", SERVICE_LIMIT, || {
            first.iter_mut().any(|client| client.text(&["SET", &self.key, "1"]).is_ok())
        })?)
    }

    /// The damaged primary returns together with a replica that has missed writes. The healthy member comes last.
    fn damage_file(&self, cluster: &mut Cluster, common: &Common) -> Outcome<()> {
        let [primary, behind, healthy] = self.shard[..] else {
            return Err("a shard has three members".to_owned());
        };
        cluster.kill(behind);
        wait_until_served(common)?;
        cluster.kill(healthy);
        cluster.kill(primary);
        cluster.disk(primary).change_file(self.choice, |bytes| {
            let at = self.choice / 8 % bytes.len();
            if self.kind == Kind::ShortFile {
                bytes.truncate(at);
            } else {
                bytes[at] ^= 1 << (self.choice % 8);
            }
        })?;
        cluster.start_node(primary)?;
        cluster.start_node(behind)?;
        std::thread::sleep(2 * PAUSE);
        cluster.start_node(healthy)
    }

    fn restore_old_directory(&self, cluster: &mut Cluster, common: &Common) -> Outcome<()> {
        let primary = self.shard[0];
        let place = tempfile::tempdir().map_err(|error| error.to_string())?;
        let copy = place.path().join("copy");
        cluster.signal(primary, "STOP")?;
        cluster.disk(primary).copy_to(&copy)?;
        cluster.signal(primary, "CONT")?;
        cluster.kill(self.shard[1]);
        wait_until_served(common)?;
        self.shard.iter().for_each(|&node| cluster.kill(node));
        cluster.disk(primary).restore_from(&copy)?;
        self.shard.iter().try_for_each(|&node| cluster.start_node(node))
    }
}

impl std::fmt::Display for Harm {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{:?} at the shard {:?}", self.kind, self.shard)
    }
}
