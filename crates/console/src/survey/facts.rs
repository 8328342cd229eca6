//! The facts that a node reports about itself in INFO and CLUSTER INFO.

use super::topology::Form;
use shoal_cli::{Durability, NodeFault, counted_memory_bytes};
use shoal_protocol::info::{database_sizes, info_count, info_field, info_number, numbered_fields, property};

#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    pub form: Form,
    /// The name and the version of the program.
    pub software: String,
    pub is_shoal: bool,
    /// Changes with each start of the process.
    pub run_id: String,
    /// The node's own clock, in milliseconds since 1970.
    pub clock_ms: u64,
    pub uptime_s: u64,
    pub is_loading: bool,
    /// The link to the primary. Only a replica has one.
    pub link: Option<Link>,
    /// The position in the replication stream, in bytes.
    pub offset: u64,
    pub followers: Vec<Follower>,
    /// The number of each database that has keys, and the number of its keys.
    pub databases: Vec<(u64, u64)>,
    pub memory_bytes: u64,
    /// The part of it that counts for the limit.
    pub counted_memory_bytes: u64,
    /// 0 means no limit.
    pub memory_max_bytes: u64,
    pub evicts: bool,
    pub clients: u64,
    pub clients_max: u64,
    pub durability: Option<Durability>,
    pub has_append_only_file: bool,
    pub faults: Vec<NodeFault>,
    /// Whether the node says `cluster_state:fail`.
    pub is_cluster_down: bool,
    /// The digest of the shared settings, if the node has any.
    pub settings_digest: Option<String>,
    /// The id of a cluster node. INFO does not have it.
    pub id: Option<String>,
    /// The number of slots that the node migrates or imports. INFO does not have it.
    pub open_slots: usize,
    /// The topology comes from the node with the greatest rank.
    pub rank: (bool, bool, u64),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Link {
    /// The address of the primary.
    pub primary: String,
    pub is_up: bool,
    /// Whether the replica receives a snapshot.
    pub is_copying: bool,
}

/// A replica, as its primary sees it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Follower {
    pub address: String,
    /// The last offset that the replica has confirmed.
    pub offset: u64,
}

impl Facts {
    /// Reads the replies. `cluster` is empty outside a cluster.
    pub fn read(info: &str, cluster: &str) -> Self {
        let text = |name| info_field(info, name).unwrap_or_default();
        let number = |name| info_count(info, name);
        let programs = [("Shoal", "shoal_version"), ("Valkey", "valkey_version"), ("Redis", "redis_version")];
        let software =
            programs.iter().find_map(|(name, field)| Some(format!("{name} {}", info_field(info, field)?)));
        let link = (text("role") == "slave").then(|| Link {
            primary: format!("{}:{}", text("master_host"), text("master_port")),
            is_up: text("master_link_status") == "up",
            is_copying: number("master_sync_in_progress") == 1,
        });
        let followers: Vec<Follower> =
            numbered_fields(info, "slave").filter_map(|(_, list)| follower(list)).collect();
        let (form, state) = (Form::of(info), info_field(cluster, "cluster_state"));
        // A removed node knows no slots, and a node in a minority says `fail`. So neither hides the real cluster.
        let rank = match form {
            Form::Cluster => (
                info_number(cluster, "cluster_slots_assigned") > 0,
                state == Some("ok"),
                info_number(cluster, "cluster_current_epoch").unsigned_abs(),
            ),
            Form::Server | Form::Sentinel => (link.is_none(), false, followers.len() as u64),
        };
        Self {
            form,
            software: software.unwrap_or_default(),
            is_shoal: !text("shoal_version").is_empty(),
            run_id: text("run_id").to_owned(),
            clock_ms: number("server_time_usec") / 1000,
            uptime_s: number("uptime_in_seconds"),
            is_loading: number("loading") == 1,
            offset: number(if link.is_some() { "slave_repl_offset" } else { "master_repl_offset" }),
            link,
            followers,
            databases: database_sizes(info).map(|(number, keys)| (number, keys.unsigned_abs())).collect(),
            memory_bytes: number("used_memory"),
            counted_memory_bytes: counted_memory_bytes(info),
            memory_max_bytes: number("maxmemory"),
            evicts: text("maxmemory_policy") != "noeviction",
            clients: number("connected_clients"),
            clients_max: number("maxclients"),
            durability: Durability::read(info),
            has_append_only_file: number("aof_enabled") == 1,
            faults: NodeFault::find_all(info),
            is_cluster_down: state == Some("fail"),
            settings_digest: info_field(info, "shared_settings_digest").map(str::to_owned),
            id: None,
            open_slots: 0,
            rank,
        }
    }

    pub fn keys(&self) -> u64 {
        self.databases.iter().fold(0, |sum, (_, keys)| sum.saturating_add(*keys))
    }
}

/// Reads a list such as `ip=127.0.0.1,port=30004,state=online,offset=14,lag=0`.
fn follower(list: &str) -> Option<Follower> {
    let value = |name| property(list, ',', name);
    Some(Follower {
        address: format!("{}:{}", value("ip")?, value("port")?),
        offset: value("offset")?.parse().ok()?,
    })
}
