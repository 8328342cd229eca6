//! The nodes of a cluster that get requests, and keys that belong to them.

use super::options::{Options, Readers};
use super::server::{ServerConfiguration, open};
use shoal_client::{Address, ClientError, cluster_nodes};
use shoal_protocol::cluster_nodes::Node;
use shoal_protocol::slot::hash_tag_of_slot;
use shoal_terminal::exit::{Outcome, fail};
use shoal_terminal::output::{err, out};
use std::sync::RwLock;

/// A primary that owns slots, or one of its replicas.
pub(super) struct LoadedNode {
    pub address: Address,
    pub configuration: Option<ServerConfiguration>,
    /// The slots of the primary. They change when the cluster changes.
    slots: RwLock<Vec<u16>>,
    id: String,
    /// The primary that owns the slots.
    owner: String,
}

impl LoadedNode {
    /// The hash tag of one of its slots, chosen by `random`.
    pub(super) fn hash_tag(&self, random: &mut fastrand::Rng) -> [u8; 3] {
        let slots = self.slots.read().unwrap_or_else(std::sync::PoisonError::into_inner);
        let slot = if slots.is_empty() { 0 } else { slots[random.usize(..slots.len())] };
        hash_tag_of_slot(slot)
    }
}

/// Asks a node for the members of the cluster, and prints them.
pub(super) fn discover(options: &Options) -> Outcome<Vec<LoadedNode>> {
    let mut members = Vec::new();
    let nodes = known_nodes(&options.server.address(), options)?;
    for node in &nodes {
        let is_wanted = match options.readers {
            Readers::Primaries => !node.is_replica(),
            Readers::Replicas => node.is_replica(),
            Readers::All => true,
        };
        if !is_wanted {
            continue;
        }
        let host = if node.host.is_empty() { options.server.host.clone() } else { node.host.clone() };
        let address = Address::Tcp { host, port: node.port };
        let owner = node.primary_id.as_ref().unwrap_or(&node.id);
        let Some(primary) =
            nodes.iter().find(|other| other.id == *owner).filter(|owner| !owner.slots.is_empty())
        else {
            err!("WARNING: {} node {address} has no slots, skipping...", role(&node.id, owner));
            continue;
        };
        members.push(LoadedNode {
            address,
            configuration: None,
            slots: RwLock::new(primary.slots.clone()),
            id: node.id.clone(),
            owner: owner.clone(),
        });
    }
    if members.len() <= 1 {
        fail!("Invalid cluster: {} node(s).", members.len());
    }
    let quiet = options.output == super::options::Output::Json;
    if !quiet {
        let kind = if options.readers == Readers::Primaries { "master nodes" } else { "nodes to read from" };
        out!("Cluster has {} {kind}:\n\n", members.len());
    }
    for (index, member) in members.iter_mut().enumerate() {
        if !quiet {
            out!("{} {index}: {} {}\n", role(&member.id, &member.owner), member.id, member.address);
        }
        member.configuration = ServerConfiguration::fetch(&member.address, options)?;
        if member.configuration.is_none() {
            err!("WARNING: Could not fetch node CONFIG {}", member.address);
        }
    }
    if !quiet {
        out!("\n");
    }
    Ok(members)
}

fn role(id: &str, owner: &str) -> &'static str {
    if id == owner { "Master" } else { "Replica" }
}

/// Loads the owners of the slots again, after a node has redirected a client.
pub(super) fn refresh(members: &[LoadedNode], options: &Options) -> Outcome {
    err!("WARNING: Cluster slots configuration changed, fetching new one...");
    let Some(first) = members.first() else { return Ok(()) };
    let nodes = known_nodes(&first.address, options)?;
    for member in members {
        if let Some(node) = nodes.iter().find(|node| node.id == member.owner) {
            let mut slots = member.slots.write().unwrap_or_else(std::sync::PoisonError::into_inner);
            slots.clone_from(&node.slots);
        }
    }
    Ok(())
}

fn known_nodes(address: &Address, options: &Options) -> Outcome<Vec<Node>> {
    let Some(mut connection) = open(address, options)? else {
        fail!("Failed to fetch cluster configuration from {address}");
    };
    match cluster_nodes(&mut connection) {
        Ok(nodes) => return Ok(nodes),
        Err(ClientError::Refused(error)) => err!("Cluster node {address} replied with error:\n{error}"),
        Err(error) => err!("Error: {error}"),
    }
    fail!("Failed to fetch cluster configuration from {address}");
}
