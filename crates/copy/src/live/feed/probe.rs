//! Asks a primary for its slots, and then for the end of its stream.

use crate::live::merge::Entry;
use crate::live::position::Process;
use shoal_client::{Address, Client, Timeouts};
use shoal_manager::Access;
use shoal_protocol::SlotRanges;
use shoal_protocol::info::{info_count, info_field, property};
use shoal_source::probe::{has_past, keys_in, myself_in, primaries_in, replicas_in};
use shoal_source::{Error, ErrorKind, Outcome};
use std::time::Duration;

/// The time for a connection, and for each reply.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// The states of a migration of Valkey that has ended.
const ENDED_STATES: [&str; 3] = ["success", "failed", "cancelled"];

pub(super) struct Probe {
    client: Client,
    address: Address,
    is_of_cluster: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Reading {
    pub entry: Entry,
    /// The ID of the stream from which this one has branched off, and the last common offset.
    pub parent: (String, u64),
    /// The ID of a stream, and its last change before the node lost its last slot. Only Shoal has it.
    pub served: Option<(String, u64)>,
    /// The reason why its stream cannot be read now.
    pub obstacle: Option<&'static str>,
    pub is_shutting_down: bool,
    pub has_past: bool,
    /// The offset that a majority has. `None` without `durability`.
    pub confirmed: Option<u64>,
    pub replicas: Vec<Address>,
    pub node_id: String,
    /// The nodes that get keys of this one with MIGRATE.
    pub targets: Vec<String>,
    /// The number of primaries that the node knows.
    pub primaries: usize,
}

impl Probe {
    pub fn open(access: &Access, address: &Address, is_of_cluster: bool) -> Outcome<Self> {
        let client = access.connect(address, Timeouts::all(ANSWER_LIMIT))?;
        Ok(Self { client, address: address.clone(), is_of_cluster })
    }

    pub fn ask(&mut self) -> Outcome {
        if self.is_of_cluster {
            self.client.queue(&["CLUSTER", "NODES"]);
        }
        Ok(self.client.send(&["INFO"])?)
    }

    /// Must follow [`Probe::ask`].
    pub fn answer(&mut self) -> Outcome<Reading> {
        let nodes = if self.is_of_cluster { self.receive_text()? } else { String::new() };
        let info = self.receive_text()?;
        let text = |name| info_field(&info, name).unwrap_or_default().trim().to_owned();
        let myself = myself_in(&nodes);
        let is_shutting_down = info_field(&info, "shutdown_in_milliseconds").is_some();
        let obstacles = [
            (text("role") != "master", "it is not a primary"),
            (info_count(&info, "loading") == 1, "it is loading its data"),
            (is_shutting_down, "it is shutting down"),
        ];
        let is_durable = info_field(&info, "durability").is_some_and(|level| level.trim() != "async");
        Ok(Reading {
            entry: Entry {
                replication_id: text("master_replid"),
                offset: info_count(&info, "master_repl_offset"),
                own: SlotRanges::from_iter(myself.slots),
                importing: myself.importing.into_keys().collect(),
                keys: keys_in(&info),
                process: Process::of(&info, &self.address),
                is_last: false,
            },
            parent: (text("master_replid2"), info_count(&info, "second_repl_offset").saturating_sub(1)),
            served: info_field(&info, "served_stream").and_then(|list| {
                Some((
                    property(list, ',', "id")?.to_owned(),
                    property(list, ',', "offset")?.trim().parse().ok()?,
                ))
            }),
            obstacle: obstacles.into_iter().find(|(applies, _)| *applies).map(|(_, reason)| reason),
            is_shutting_down,
            has_past: has_past(&info),
            confirmed: is_durable.then(|| info_count(&info, "durability_confirmed_offset")),
            replicas: replicas_in(&info),
            node_id: myself.id,
            targets: myself.migrating.into_values().collect(),
            primaries: primaries_in(&nodes),
        })
    }

    pub fn read(&mut self) -> Outcome<Reading> {
        self.ask()?;
        self.answer()
    }

    /// Whether the node takes part in a move of whole slots.
    pub fn moves_whole_slots(&mut self) -> Outcome<bool> {
        if !self.is_of_cluster {
            return Ok(false);
        }
        let tasks =
            info_count(&self.client.text(&["CLUSTER", "INFO"])?, "cluster_slot_migration_active_tasks");
        let migrations = self.client.call(&["CLUSTER", "GETSLOTMIGRATIONS"])?;
        let mut states =
            migrations.as_elements().into_iter().flatten().filter_map(|one| one.field("state")?.as_text());
        Ok(tasks > 0 || states.any(|state| !ENDED_STATES.contains(&&*state)))
    }

    fn receive_text(&mut self) -> Outcome<String> {
        let reply = self.client.receive()?;
        if let Some(text) = reply.as_error() {
            return Err(Error::of_reply(&text));
        }
        Ok(reply.as_text().ok_or_else(|| ErrorKind::Server.error("its reply is invalid"))?.into_owned())
    }
}

impl Reading {
    /// Whether keys of the node move one by one.
    pub fn has_open_slots(&self) -> bool {
        !self.entry.importing.is_empty() || !self.targets.is_empty()
    }
}
