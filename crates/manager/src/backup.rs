//! The command `--cluster backup`. It saves a snapshot of every primary and a file that describes the cluster.

use crate::check::{self, Findings};
use crate::client::{self, Cluster};
use crate::error::{OrFail, Step, abort};
use crate::node::{Node, ranges};
use crate::operator::{self, Unit, log};
use crate::options::Options;
use crate::progress::Progress;
use crate::snapshot;
use serde_json::{Value as Json, json};
use shoal_client::{Address, io_error_text};
use std::any::Any;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The file that describes the cluster.
pub const NODES_FILE: &str = "nodes.json";
pub(crate) const SNAPSHOT: &str = "rdb";

/// Snapshots of one moment.
pub struct Moment {
    /// The file for the address of each primary.
    pub files: BTreeMap<String, PathBuf>,
    /// It removes the files that were not taken.
    pub _directory: Box<dyn Any>,
}

/// Writes the backup of the cluster of the first argument into the directory of the second. `save_moment` gets the address of a
/// node and that directory. It serves clusters whose primaries can mark their streams. Others save each shard at its own moment.
pub fn run(
    arguments: &[Vec<u8>],
    options: &Options,
    save_moment: impl FnOnce(Address, &Path) -> Result<Moment, String>,
) -> Step<i32> {
    let directory = Path::new(OsStr::from_bytes(arguments.get(1).map_or(b".", |word| word)));
    if let Err(error) = std::fs::create_dir_all(directory) {
        abort!(File: "[ERR] Cannot use directory '{}': {}", directory.display(), io_error_text(&error));
    }
    let mut cluster = client::load(&arguments[..1], options)?;
    let findings = check::check(&mut cluster, false)?;
    let nodes = cluster.nodes();
    let first = Address::Tcp { host: nodes[0].host.clone(), port: nodes[0].port };
    let moment =
        has_marks(&mut cluster).then(|| save_moment(first, directory)).transpose().unwrap_or_else(|reason| {
            log!(Warning, "*** Each shard is saved at its own moment. {reason}\n");
            None
        });
    for member in cluster.members.iter_mut().filter(|member| !member.node.is_replica()) {
        let address = member.node.address();
        log!(Information, ">>> Node {address} -> Saving RDB...\n");
        let path = directory.join(file_name(&member.node));
        let announced = format!("{}:{}", member.announced_host, member.node.port);
        if let Some(saved) =
            moment.as_ref().and_then(|moment| moment.files.get(&address).or(moment.files.get(&announced)))
        {
            std::fs::File::open(saved)
                .and_then(|file| file.sync_all())
                .and_then(|()| std::fs::rename(saved, &path))
                .or_fail(format_args!("Error writing '{}'", path.display()))?;
            continue;
        }
        let mut progress = None;
        snapshot::fetch(&mut member.connection, &path, |piece, all| {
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

/// Whether all primaries can be reached, and can mark their streams.
fn has_marks(cluster: &mut Cluster) -> bool {
    let mut primaries = cluster.members.iter_mut().filter(|member| !member.node.is_replica());
    cluster.unreachable_primaries == 0
        && primaries.all(|member| member.call(&["REPLCONF", "backup", "0"]).is_ok())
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
