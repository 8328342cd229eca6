//! The servers of a pool, as a configuration names them.

use crate::placement::{Distribution, GroupHash, HashTag, KeyHash};
use std::fmt;

/// The address of a server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Address {
    Tcp {
        /// A name, or an IP address without brackets.
        host: String,
        port: u16,
    },
    /// The path of a Unix socket.
    Unix(String),
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp { host, port } => write!(formatter, "{host}:{port}"),
            Self::Unix(path) => formatter.write_str(path),
        }
    }
}

/// The servers of a pool, and the rule that distributes the keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServersConfig {
    /// Independent servers with weights, as in twemproxy.
    Ring(RingConfig),
    /// Primaries with replicas.
    Shards(ShardsConfig),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RingConfig {
    pub hash: KeyHash,
    pub hash_tag: Option<HashTag>,
    pub distribution: Distribution,
    /// A failed server leaves the ring, and its keys go to the others.
    pub ejects: bool,
    pub servers: Vec<RingServer>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingServer {
    pub address: Address,
    /// The name decides which keys the server gets. It is also shown in the statistics.
    pub name: String,
    /// 1 or more.
    pub weight: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardsConfig {
    pub layout: Layout,
    pub reading: ReadPolicy,
    /// The time between two questions for the present servers.
    pub refresh_ms: u64,
}

impl ShardsConfig {
    pub fn is_cluster(&self) -> bool {
        matches!(self.layout, Layout::Cluster { .. })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layout {
    Groups {
        groups: Vec<GroupConfig>,
        spread: Spread,
        /// The Sentinels that know the servers of the groups.
        /// Without them, the first server of each group is the primary.
        sentinels: Vec<ServerAddress>,
    },
    Cluster {
        /// Some nodes, which know the others.
        nodes: Vec<ServerAddress>,
    },
}

/// A primary and its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// The name of the primary in the Sentinels.
    pub name: String,
    pub servers: Vec<ServerAddress>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerAddress {
    pub address: Address,
    /// `None` means the password of the pool.
    pub password: Option<String>,
}

/// The rule that distributes the keys over the groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spread {
    pub hash: GroupHash,
    pub hash_tag: Option<HashTag>,
    /// Any group for each request, whatever its key is.
    pub is_random: bool,
}

impl Default for Spread {
    fn default() -> Self {
        Self { hash: GroupHash::Crc16, hash_tag: None, is_random: false }
    }
}

/// The servers that answer reads. Those with the highest priority are used, and 0 means never.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadPolicy {
    pub primary: u32,
    /// The priority of replicas that the configuration file names.
    pub listed_replica: u32,
    /// The priority of replicas that Sentinels or the cluster have named.
    pub found_replica: u32,
    pub centres: Option<Centres>,
}

/// Data centres, as the one in which the proxy runs sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Centres {
    /// Beginnings of addresses, with the index of their centre.
    pub prefixes: Vec<(String, usize)>,
    pub centres: Vec<Centre>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Centre {
    pub name: String,
    /// 0 means that its servers answer no reads.
    pub priority: u32,
    /// Its share among the centres with the same priority.
    pub weight: u32,
}

impl Centres {
    /// The centre of a server. The longest beginning of its address decides.
    pub fn of(&self, address: &str) -> Option<usize> {
        let fitting = self.prefixes.iter().filter(|(prefix, _)| address.starts_with(prefix.as_str()));
        fitting.max_by_key(|(prefix, _)| prefix.len()).map(|&(_, centre)| centre)
    }
}

/// The present servers.
#[derive(Debug)]
pub enum View {
    /// The first and the last slot of each range, with their shard.
    Slots(Vec<(u16, u16, NamedShard)>),
    /// Groups with their indexes in the configuration. The other groups keep their servers.
    Groups { groups: Vec<(usize, NamedShard)>, sentinels: Vec<ServerAddress> },
}

/// A primary with its replicas.
#[derive(Debug)]
pub struct NamedShard {
    /// Ranges of slots with the same name belong to one shard. Groups need none.
    pub name: String,
    pub primary: Address,
    pub replicas: Vec<Address>,
}
