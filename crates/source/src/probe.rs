//! Reads the replies of a primary to INFO and CLUSTER NODES.

use shoal_client::Address;
use shoal_protocol::cluster_nodes::{Node, parse_node};
use shoal_protocol::info::{database_sizes, info_count, info_field, numbered_fields, property};

/// The replicas in the INFO of a primary. Readers that announce no port are left out.
pub fn replicas_in(info: &str) -> Vec<Address> {
    let address = |(_, list)| {
        let port = property(list, ',', "port")?.parse().ok().filter(|port| *port > 0)?;
        Some(Address::Tcp { host: property(list, ',', "ip")?.to_owned(), port })
    };
    numbered_fields(info, "slave").filter_map(address).collect()
}

/// The number of keys in all databases of an INFO.
pub fn keys_in(info: &str) -> u64 {
    database_sizes(info).map(|(_, keys)| keys.max(0).unsigned_abs()).fold(0, u64::saturating_add)
}

/// Whether the INFO of a primary names an earlier stream or an append-only file.
pub fn has_past(info: &str) -> bool {
    let has_parent =
        info_field(info, "master_replid2").is_some_and(|id| id.trim().contains(|digit| digit != '0'));
    has_parent || info_count(info, "aof_enabled") == 1
}

/// The own line in the reply to CLUSTER NODES.
pub fn myself_in(nodes: &str) -> Node {
    nodes.lines().find(|line| flags(line).contains("myself")).and_then(parse_node).unwrap_or_default()
}

/// The number of primaries in the reply to CLUSTER NODES that have not failed.
pub fn primaries_in(nodes: &str) -> usize {
    nodes.lines().map(flags).filter(|flags| flags.contains("master") && !flags.contains("fail")).count()
}

fn flags(line: &str) -> &str {
    line.split(' ').nth(2).unwrap_or_default()
}
