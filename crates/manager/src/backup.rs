//! The command `--cluster backup`. It saves a snapshot of every primary and a file that describes the cluster.

use crate::check::{self, Findings};
use crate::client;
use crate::error::{Step, abort};
use crate::node::{Node, ranges};
use crate::operator::{self, Unit, log};
use crate::options::Options;
use crate::progress::Progress;
use crate::snapshot;
use serde_json::{Value as Json, json};
use shoal_client::io_error_text;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// The file that describes the cluster.
pub(crate) const NODES_FILE: &str = "nodes.json";
pub(crate) const SNAPSHOT: &str = "rdb";

/// Writes the backup of the cluster of the first argument into the directory of the second.
pub fn run(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    let directory = Path::new(OsStr::from_bytes(arguments.get(1).map_or(b".", |word| word)));
    if let Err(error) = std::fs::create_dir_all(directory) {
        abort!(File: "[ERR] Cannot use directory '{}': {}", directory.display(), io_error_text(&error));
    }
    let mut cluster = client::load(&arguments[..1], options)?;
    let findings = check::check(&mut cluster, false)?;
    let nodes = cluster.nodes();
    for member in cluster.members.iter_mut().filter(|member| !member.node.is_replica()) {
        let address = member.node.address();
        log!(Information, ">>> Node {address} -> Saving RDB...\n");
        let mut progress = None;
        snapshot::fetch(&mut member.connection, &directory.join(file_name(&member.node)), |piece, all| {
            progress
                .get_or_insert_with(|| Progress::new("Saving", Unit::Bytes, all, options))
                .advance(piece.len() as u64);
        })?;
    }
    let file = directory.join(NODES_FILE);
    log!(Information, "Saving cluster configuration to: {}\n", file.display());
    let described = nodes.iter().map(|node| describe(node, &findings)).collect();
    if let Err(error) = std::fs::write(&file, format!("{:#}\n", Json::Array(described))) {
        log!(Error, "Could not save nodes to: {}: {}\n", file.display(), io_error_text(&error));
        abort!(File: "[ERR] Failed to back cluster!");
    }
    if !findings.is_clean() {
        log!(
            Warning,
            "*** Cluster seems to have some problems, please be aware of it if you're going to restore this backup.\n"
        );
    }
    operator::record("directory", json!(directory));
    if let Some(node) = cluster.unreachable.iter().find(|node| !node.slots.is_empty()) {
        abort!(Node: "[ERR] The backup lacks the keys of {}, which cannot be reached.", node.address());
    }
    log!(Success, "[OK] Backup created into: {}\n", directory.display());
    Ok(0)
}

/// The file name of a primary's snapshot. The colons of an IPv6 address are replaced.
fn file_name(node: &Node) -> String {
    format!("redis-node-{}-{}-{}.{SNAPSHOT}", node.host.replace(':', "_"), node.port, node.id)
}

/// A node with the fields that redis-cli writes.
fn describe(node: &Node, findings: &Findings) -> Json {
    let mut described = json!({
        "name": node.id,
        "host": node.host,
        "port": node.port,
        "replicate": node.primary_id,
        "slots": ranges(&node.slots),
        "slots_count": node.slots.len(),
        "flags": node.flags.iter().filter(|flag| *flag != "myself").cloned().collect::<Vec<_>>().join(","),
        "current_epoch": node.epoch,
    });
    let errors = findings.error_count();
    if errors > 0 {
        described["cluster_errors"] = json!(errors);
    }
    for (name, slots) in [("migrating", &node.migrating), ("importing", &node.importing)] {
        if !slots.is_empty() {
            let pairs = slots.iter().map(|(slot, id)| (slot.to_string(), json!(id)));
            described[name] = Json::Object(pairs.collect());
        }
    }
    described
}
