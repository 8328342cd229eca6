//! The state of a primary, in the form in which a `SourceStream` keeps it and a round uses it.

use crate::live::merge::Entry;
use crate::live::position::Process;
use shoal_client::Address;
use shoal_protocol::SlotRanges;
use shoal_source::probe::{Status, has_past, replicas_in};

#[derive(Clone, Debug, Default)]
pub(super) struct Reading {
    pub entry: Entry,
    /// The ID of the stream from which this one has branched off, and the last common offset.
    pub parent: (String, u64),
    /// The reason why its stream cannot be read now.
    pub obstacle: Option<&'static str>,
    pub is_shutting_down: bool,
    pub has_past: bool,
    /// The offset that a majority has. `None` without `durability`.
    pub confirmed: Option<u64>,
    pub replicas: Vec<Address>,
    pub node_id: String,
    /// The nodes that get keys of this one with MIGRATE.
    pub receiving_nodes: Vec<String>,
    /// The number of primaries that the node knows.
    pub primaries: usize,
}

impl Reading {
    pub fn of(status: Status, address: &Address) -> Self {
        Self {
            obstacle: status.obstacle(),
            entry: Entry {
                replication_id: status.replication_id,
                offset: status.offset,
                own: SlotRanges::from_iter(status.node.slots),
                importing: status.node.importing.into_keys().collect(),
                keys: status.keys,
                process: Process::of(&status.info, address),
                is_last: false,
            },
            parent: status.parent,
            is_shutting_down: status.is_shutting_down,
            has_past: has_past(&status.info),
            confirmed: status.confirmed,
            replicas: replicas_in(&status.info),
            node_id: status.node.id,
            receiving_nodes: status.node.migrating.into_values().collect(),
            primaries: status.primaries,
        }
    }

    /// Whether keys of the node move one by one.
    pub fn has_open_slots(&self) -> bool {
        !self.entry.importing.is_empty() || !self.receiving_nodes.is_empty()
    }
}
