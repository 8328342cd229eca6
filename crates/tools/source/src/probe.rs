//! Asks a primary for its state, with INFO and CLUSTER NODES. A stream has no room for questions, so this
//! needs a second connection.

use crate::{Error, ErrorKind, Outcome};
use shoal_client::{Address, Client, Timeouts};
use shoal_manager::Access;
use shoal_protocol::cluster_nodes::{Node, parse_node};
use shoal_protocol::info::{database_sizes, info_count, info_field, numbered_fields, property};
use std::time::Duration;

/// The time for a connection, and for each reply.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// The states of a migration of Valkey that has ended.
const ENDED_STATES: [&str; 3] = ["success", "failed", "cancelled"];

/// A connection that asks a primary for its slots, and then for the end of its stream.
pub struct Probe {
    client: Client,
    is_of_cluster: bool,
}

/// The state of a server at one moment.
#[derive(Clone, Debug, Default)]
pub struct Status {
    pub is_primary: bool,
    pub is_loading: bool,
    pub is_shutting_down: bool,
    pub is_cluster: bool,
    /// The clock of the server. It is 0 for an old server, which does not show it.
    pub clock_ms: u64,
    pub keys: u64,
    pub replication_id: String,
    pub offset: u64,
    /// The ID of the stream from which this one has branched off, and the last common offset.
    pub parent: (String, u64),
    /// The ID of a stream, and its last change before the node lost its last slot. Only Shoal has it.
    pub served: Option<(String, u64)>,
    /// The offset that a majority has. `None` without `durability`.
    pub confirmed: Option<u64>,
    /// The server's own line in CLUSTER NODES. It is empty unless a [`Probe`] has asked a node of a cluster.
    pub node: Node,
    /// The number of primaries that such a node knows.
    pub primaries: usize,
    /// The whole reply to INFO.
    pub info: String,
}

impl Probe {
    /// # Errors
    /// The connection has failed.
    pub fn open(access: &Access, address: &Address, is_of_cluster: bool) -> Outcome<Self> {
        Ok(Self { client: access.connect(address, Timeouts::all(ANSWER_LIMIT))?, is_of_cluster })
    }

    /// Sends the questions without waiting, so that many primaries can answer at about the same time.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn ask(&mut self) -> Outcome {
        if self.is_of_cluster {
            self.client.queue(&["CLUSTER", "NODES"]);
        }
        Ok(self.client.send(&["INFO"])?)
    }

    /// Must follow [`Probe::ask`].
    ///
    /// # Errors
    /// The connection has failed, or the server has refused a question.
    pub fn answer(&mut self) -> Outcome<Status> {
        let nodes = if self.is_of_cluster { self.receive_text()? } else { String::new() };
        Ok(Status::parse(self.receive_text()?, &nodes))
    }

    /// Asks, and waits for the answer.
    ///
    /// # Errors
    /// See [`Probe::answer`].
    pub fn read(&mut self) -> Outcome<Status> {
        self.ask()?;
        self.answer()
    }

    /// Whether the node takes part in a move of whole slots.
    ///
    /// # Errors
    /// The connection has failed, or the node refuses CLUSTER INFO.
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

impl Status {
    /// Asks only for INFO, on any connection.
    ///
    /// # Errors
    /// The connection has failed, or the server refuses INFO.
    pub fn read(client: &mut Client) -> Outcome<Self> {
        Ok(Self::parse(client.text(&["INFO"])?, ""))
    }

    /// The reason why the server's stream cannot be read now.
    pub fn obstacle(&self) -> Option<&'static str> {
        if !self.is_primary {
            Some("it is not a primary")
        } else if self.is_loading {
            Some("it is loading its data")
        } else if self.is_shutting_down {
            Some("it is shutting down")
        } else {
            None
        }
    }

    /// The present and the previous ID of the server's stream, as far as it shows them.
    pub fn replication_ids(&self) -> Vec<String> {
        let ids = ["master_replid", "master_replid2"].iter().filter_map(|name| info_field(&self.info, name));
        ids.map(|id| id.trim().to_owned()).collect()
    }

    /// The ID of the server's process.
    pub fn run_id(&self) -> Option<&str> {
        info_field(&self.info, "run_id")
    }

    /// Interprets the replies to INFO and to CLUSTER NODES. The second one can be empty.
    pub fn parse(info: String, nodes: &str) -> Self {
        let text = |name| info_field(&info, name).unwrap_or_default().trim();
        let is_durable = info_field(&info, "durability").is_some_and(|level| level.trim() != "async");
        let served = info_field(&info, "served_stream").and_then(|list| {
            let id = property(list, ',', "id")?;
            Some((id.to_owned(), property(list, ',', "offset")?.trim().parse().ok()?))
        });
        Self {
            is_primary: text("role") == "master",
            is_loading: info_count(&info, "loading") != 0,
            is_shutting_down: info_field(&info, "shutdown_in_milliseconds").is_some(),
            is_cluster: info_count(&info, "cluster_enabled") == 1,
            clock_ms: info_count(&info, "server_time_usec") / 1000,
            keys: keys_in(&info),
            replication_id: text("master_replid").to_owned(),
            offset: info_count(&info, "master_repl_offset"),
            parent: (
                text("master_replid2").to_owned(),
                info_count(&info, "second_repl_offset").saturating_sub(1),
            ),
            served,
            confirmed: is_durable.then(|| info_count(&info, "durability_confirmed_offset")),
            node: myself_in(nodes),
            primaries: primaries_in(nodes),
            info,
        }
    }
}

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
fn primaries_in(nodes: &str) -> usize {
    nodes.lines().map(flags).filter(|flags| flags.contains("master") && !flags.contains("fail")).count()
}

fn flags(line: &str) -> &str {
    line.split(' ').nth(2).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(lines: &str, nodes: &str) -> Status {
        Status::parse(lines.replace(' ', "\r\n"), nodes)
    }

    #[test]
    fn a_status_has_the_stream_the_keys_and_the_own_node() {
        let info = "role:master master_replid:b master_replid2:a master_repl_offset:90 second_repl_offset:41 \
            db0:keys=3,expires=0 db5:keys=4,expires=1";
        let nodes = "one h:1@2 master - 0 0 1 connected 0-9\n\
            two h:3@4 myself,master - 0 0 2 connected 10\n\
            three h:5@6 master,fail - 0 0 3 disconnected\n";
        let status = status(info, nodes);
        assert_eq!(status.replication_ids(), ["b", "a"]);
        assert_eq!((status.offset, status.parent.1, status.keys), (90, 40, 7));
        assert_eq!((status.node.id.as_str(), status.primaries, status.confirmed), ("two", 2, None));
    }

    #[test]
    fn only_a_running_primary_can_be_read() {
        for (info, obstacle) in [
            ("role:master loading:0", None),
            ("role:slave loading:1", Some("it is not a primary")),
            ("role:master loading:1", Some("it is loading its data")),
            ("role:master shutdown_in_milliseconds:9", Some("it is shutting down")),
        ] {
            assert_eq!(status(info, "").obstacle(), obstacle, "{info}");
        }
    }
}
