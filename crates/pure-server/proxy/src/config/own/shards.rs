//! The keys of pools whose servers have replicas.

use super::{ADDRESS, Keys};
use crate::config::{
    ConfigError, GroupConfig, Layout, ReadPolicy, ServerAddress, ShardsConfig, Spread, parse_address,
};
use shoal_upstream::placement::GroupHash;
use toml::Value;

const REFRESH_MS: u32 = 1000;

pub fn read_cluster(keys: &mut Keys, nodes: Value) -> Result<ShardsConfig, ConfigError> {
    let nodes = addresses(keys, "cluster", nodes, None)?;
    shards(keys, Layout::Cluster { nodes })
}

/// Reads a list of names, which the Sentinels know, or of tables with a name and servers.
pub fn read_groups(keys: &mut Keys, groups: Value) -> Result<ShardsConfig, ConfigError> {
    let password = keys.text("sentinel_password")?;
    let sentinels = keys.table.remove("sentinels");
    let sentinels =
        sentinels.map_or(Ok(Vec::new()), |list| addresses(keys, "sentinels", list, password.as_ref()))?;
    let Value::Array(groups) = groups else { return Err(keys.wrong("groups", "must be a list")) };
    let mut list: Vec<GroupConfig> = Vec::new();
    for (index, group) in groups.into_iter().enumerate() {
        let group = match group {
            Value::String(name) => GroupConfig { name, servers: Vec::new() },
            table => {
                let mut group = keys.inner("groups", index, table)?;
                let name = group.text("name")?.ok_or_else(|| group.wrong("name", "is missing"))?;
                let servers = group.table.remove("servers");
                let servers =
                    servers.map_or(Ok(Vec::new()), |list| addresses(&group, "servers", list, None))?;
                group.finish()?;
                GroupConfig { name, servers }
            }
        };
        if list.iter().any(|other| other.name == group.name) {
            return Err(keys.wrong_entry("groups", index, &format!("has the name '{}' twice", group.name)));
        }
        if sentinels.is_empty() && group.servers.is_empty() {
            let reason =
                format!("has '{}' without servers. They or the key sentinels are necessary", group.name);
            return Err(keys.wrong_entry("groups", index, &reason));
        }
        list.push(group);
    }
    if list.is_empty() {
        return Err(keys.wrong("groups", "must not be empty"));
    }
    let hash =
        keys.choice("hash", "crc16 or atol", &[("crc16", GroupHash::Crc16), ("atol", GroupHash::Atol)])?;
    let spread =
        Spread { hash: hash.unwrap_or(GroupHash::Crc16), hash_tag: Some(keys.hash_tag()?), is_random: false };
    shards(keys, Layout::Groups { groups: list, spread, sentinels })
}

fn shards(keys: &mut Keys, layout: Layout) -> Result<ShardsConfig, ConfigError> {
    let expected = "primary, primary_first, replicas_first or all";
    let priorities =
        [("primary", (1, 0)), ("primary_first", (2, 1)), ("replicas_first", (1, 2)), ("all", (1, 1))];
    let (primary, replica) = keys.choice("read_from", expected, &priorities)?.unwrap_or((1, 0));
    let reading = ReadPolicy { primary, listed_replica: replica, found_replica: replica, centres: None };
    let refresh_ms = keys.number("refresh_ms", 1..=u32::MAX, REFRESH_MS)?.into();
    Ok(ShardsConfig { layout, reading, refresh_ms })
}

fn addresses(
    keys: &Keys,
    key: &str,
    list: Value,
    password: Option<&String>,
) -> Result<Vec<ServerAddress>, ConfigError> {
    let Value::Array(list) = list else { return Err(keys.wrong(key, "must be a list of addresses")) };
    if list.is_empty() {
        return Err(keys.wrong(key, "must not be empty"));
    }
    let read = |(index, value): (usize, Value)| {
        let address = value.as_str().and_then(parse_address);
        let address = address
            .ok_or_else(|| keys.wrong_entry(key, index, &format!("has {value}, which is not {ADDRESS}")))?;
        Ok(ServerAddress { address, password: password.cloned() })
    };
    list.into_iter().enumerate().map(read).collect()
}
