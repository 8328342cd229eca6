//! The replies for clients that expect a cluster: one node with all slots, which is the proxy.

use md5::{Digest, Md5};
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use shoal_protocol::{CommandId, Reply, Request};

const LAST_SLOT: u16 = SLOT_COUNT - 1;
/// The length of the id of a node.
const ID_LENGTH: usize = 40;

/// All threads and all proxies with the same pool have this id.
fn node_id(pool: &str) -> String {
    Md5::digest(pool).iter().cycle().take(ID_LENGTH / 2).map(|byte| format!("{byte:02x}")).collect()
}

/// Writes the reply to a command about the cluster. `address` is the one that the client has used.
/// Returns `None` for other commands.
pub fn reply(
    command: CommandId,
    request: &Request<'_>,
    pool: &str,
    address: &str,
    reply: &mut Reply<'_>,
) -> Option<()> {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    let port: i64 = port.parse().unwrap_or_default();
    let id = node_id(pool);
    match command {
        CommandId::Readonly | CommandId::Readwrite | CommandId::Asking => reply.ok(),
        CommandId::ClusterMyid => reply.bulk(id.as_bytes()),
        CommandId::ClusterKeyslot => reply.integer(key_slot(request.argument(2)).into()),
        CommandId::ClusterInfo => {
            let lines = format!(
                "cluster_enabled:1\r\ncluster_state:ok\r\ncluster_slots_assigned:{SLOT_COUNT}\r\ncluster_slots_ok:{SLOT_COUNT}\r\n\
                 cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:1\r\ncluster_size:1\r\n"
            );
            reply.verbatim("txt", lines.as_bytes());
        }
        CommandId::ClusterNodes => {
            let line = format!("{id} {host}:{port}@0 myself,master - 0 0 1 connected 0-{LAST_SLOT}\n");
            reply.verbatim("txt", line.as_bytes());
        }
        CommandId::ClusterSlots => {
            reply.array(1);
            reply.array(3);
            reply.integer(0);
            reply.integer(LAST_SLOT.into());
            reply.array(4);
            reply.bulk(host.as_bytes());
            reply.integer(port);
            reply.bulk(id.as_bytes());
            reply.array(0);
        }
        CommandId::ClusterShards => {
            reply.array(1);
            reply.map(2);
            reply.bulk(b"slots");
            reply.array(2);
            reply.integer(0);
            reply.integer(LAST_SLOT.into());
            reply.bulk(b"nodes");
            reply.array(1);
            reply.map(7);
            for (name, value) in [
                ("id", id.as_str()),
                ("ip", host),
                ("endpoint", host),
                ("role", "master"),
                ("health", "online"),
            ] {
                reply.bulk(name.as_bytes());
                reply.bulk(value.as_bytes());
            }
            for (name, value) in [("port", port), ("replication-offset", 0)] {
                reply.bulk(name.as_bytes());
                reply.integer(value);
            }
        }
        _ => return None,
    }
    Some(())
}
