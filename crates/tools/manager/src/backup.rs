//! The command `--cluster backup`. It saves a snapshot of every primary and a file that describes the
//! cluster.

use crate::check::{self, Findings};
use crate::client::Cluster;
use crate::context::{Context, Entry};
use crate::error::{OrFail, Outcome, abort};
use crate::node::{Node, ranges};
use crate::operator::{Unit, log};
use crate::progress::Progress;
use crate::snapshot;
use serde_json::{Value as Json, json};
use shoal_client::{Address, io_error_text};
use std::any::Any;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The file that describes the cluster.
pub const NODES_FILE: &str = "nodes.json";
pub(crate) const SNAPSHOT: &str = "rdb";

#[derive(Clone, Debug)]
pub struct Backup {
    pub entry: Entry,
    pub directory: PathBuf,
}

/// Snapshots of one moment.
pub struct Moment {
    /// The file for the address of each primary.
    pub files: BTreeMap<String, PathBuf>,
    /// It removes the files that were not taken.
    pub _directory: Box<dyn Any>,
}

/// Writes the backup of a cluster into a directory. `save_moment` gets the address of a
/// node and that directory. It serves clusters whose primaries can mark their streams.
/// Others save each shard at its own moment.
pub fn run(
    command: &Backup,
    context: &Context,
    save_moment: impl FnOnce(Address, &Path) -> Result<Moment, String>,
) -> Outcome<i32> {
    let directory = &command.directory;
    if let Err(error) = std::fs::create_dir_all(directory) {
        abort!(File: "[ERR] Cannot use directory '{}': {}", directory.display(), io_error_text(&error));
    }
    let mut cluster = Cluster::load(&command.entry, context)?;
    let findings = check::check(&mut cluster, false)?;
    let nodes = cluster.nodes();
    let first = Address::Tcp { host: nodes[0].host.clone(), port: nodes[0].port };
    let moment =
        has_marks(&mut cluster).then(|| save_moment(first, directory)).transpose().unwrap_or_else(|reason| {
            log!(context.operator, Warning, "*** Each shard is saved at its own moment. {reason}\n");
            None
        });
    for member in cluster.members.iter_mut().filter(|member| !member.node.is_replica()) {
        let address = member.node.address();
        log!(context.operator, Information, ">>> Node {address} -> Saving RDB...\n");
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
        snapshot::fetch(member.raw_connection(), &path, &context.operator, |piece, all| {
            progress
                .get_or_insert_with(|| Progress::new("Saving", Unit::Bytes, all, context))
                .advance(piece.len() as u64);
        })?;
    }
    let file = directory.join(NODES_FILE);
    log!(context.operator, Information, "Saving cluster configuration to: {}\n", file.display());
    let described = nodes.iter().map(|node| describe(node, &findings)).collect();
    if let Err(error) = std::fs::write(&file, format!("{:#}\n", Json::Array(described))) {
        log!(
            context.operator,
            Error,
            "Could not save nodes to: {}: {}\n",
            file.display(),
            io_error_text(&error)
        );
        abort!(File: "[ERR] Failed to back cluster!");
    }
    if !findings.is_clean() {
        log!(
            context.operator,
            Warning,
            "*** Cluster seems to have some problems, please be aware of it if you're going to restore this backup.\n"
        );
    }
    context.operator.record("directory", json!(directory));
    if let Some(node) = cluster.unreachable.iter().find(|node| !node.slots.is_empty()) {
        abort!(Node: "[ERR] The backup lacks the keys of {}, which cannot be reached.", node.address());
    }
    log!(context.operator, Success, "[OK] Backup created into: {}\n", directory.display());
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
