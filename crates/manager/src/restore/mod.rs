//! Restores snapshots into a cluster of any size, for `--cluster restore` and for `shoal restore`.
//!
//! The snapshots are read in pieces. RESTORE sends each key to the primary that now owns its slot. An existing key ends the
//! command, unless `--cluster-replace` or `--cluster-if-needed` is given.

mod files;
mod functions;
mod keys;

pub use files::{read_events, snapshots_in};
pub use functions::library_name;

use crate::access::Access;
use crate::check;
use crate::client::{self, Cluster};
use crate::databases;
use crate::error::{Step, fail};
use crate::operator::{self, Transcript, log};
use crate::options::Options;
use functions::{refuse_other_libraries, restore_libraries};
use keys::{Restoration, refuse_module};
use serde_json::json;
use shoal_client::Address;
use shoal_formats::rdb::RdbEvent;
use shoal_planner::plans::step::{self, Action, Arrival, PlannedStep, Risk};
use shoal_protocol::info::info_count;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The fate of a key that the destination has already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    Refuse,
    Replace,
    Keep,
}

/// The numbers of keys, and of loads of libraries.
#[derive(Clone, Copy, Debug)]
pub struct Restored {
    pub keys: u64,
    pub expired: u64,
    pub kept: u64,
    pub libraries: usize,
}

/// A cluster or a single primary that gets the keys of snapshots.
pub struct Destination {
    cluster: Cluster,
    options: Options,
}

impl Destination {
    /// # Errors
    /// A node cannot be reached, or the cluster has a problem with its slots.
    pub fn open(address: &Address, access: &Access, existing: Existing) -> Step<Self> {
        let options = Options {
            replace: existing == Existing::Replace,
            if_needed: existing == Existing::Keep,
            ..access.options.clone()
        };
        let Address::Tcp { host, port } = address else { fail!("A restore needs host:port.") };
        let mut cluster = Cluster::load_any(host, *port, &options)?;
        if cluster.node(0).has_flag("myself")
            && !Transcript::of(|| check::check(&mut cluster, false)).0?.is_clean()
        {
            fail!(
                "The cluster has open or uncovered slots, or its nodes disagree. `shoal status {address}` shows more."
            );
        }
        Ok(Self { cluster, options })
    }

    /// The keys for each primary with slots. It changes nothing.
    ///
    /// # Errors
    /// The snapshots cannot be restored whole.
    pub fn look(&mut self, snapshots: &[PathBuf]) -> Step<Vec<(String, Arrival)>> {
        let Self { cluster, options } = self;
        let mut look = Restoration::new(cluster, options);
        (look.only_looks, look.tried) = (true, Some(BTreeSet::new()));
        for path in snapshots {
            require_restorable(cluster, path)?;
            look.read_snapshot(cluster, path)?;
        }
        refuse_other_libraries(cluster, &look.libraries, options)?;
        let primaries =
            cluster.members.iter_mut().zip(look.seen).filter(|(member, _)| !member.node.slots.is_empty());
        let mut arrivals = Vec::new();
        for (member, arrival) in primaries {
            let reply = member.call(&["CONFIG", "GET", "proto-max-bulk-len"]).ok();
            let limit =
                reply.and_then(|reply| reply.field("proto-max-bulk-len")?.as_text()?.parse::<usize>().ok());
            let ((bytes, key), address) = (&look.largest, member.node.address());
            if limit.is_some_and(|limit| *bytes > limit) {
                fail!(
                    "The key {} has {bytes} bytes. Raise proto-max-bulk-len and client-query-buffer-limit at {address}.",
                    key.escape_ascii()
                );
            }
            let memory_bytes = info_count(&member.text(&["INFO", "memory"])?, "maxmemory");
            if memory_bytes > 0 && arrival.bytes > memory_bytes {
                fail!(
                    "The values for {address} have {} bytes, but its maxmemory is {memory_bytes}.",
                    arrival.bytes
                );
            }
            arrivals.push((address, arrival));
        }
        arrivals.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(arrivals)
    }

    /// # Errors
    /// A node has failed, has refused a key, or has evicted keys. The other keys stay.
    pub fn restore(&mut self, snapshots: &[PathBuf]) -> Step<Restored> {
        let evicted = self.evicted_keys()?;
        let restored = self.send(snapshots, |_| {})?;
        match self.evicted_keys()?.saturating_sub(evicted) {
            0 => Ok(restored),
            count => fail!("{count} keys were evicted during the restore. Raise maxmemory."),
        }
    }

    fn evicted_keys(&mut self) -> Step<u64> {
        let primaries = self.cluster.members.iter_mut().filter(|member| !member.node.slots.is_empty());
        primaries.map(|member| Ok(info_count(&member.text(&["INFO", "stats"])?, "evicted_keys"))).sum()
    }

    fn send(&mut self, snapshots: &[PathBuf], announce: impl Fn(&Path)) -> Step<Restored> {
        let Self { cluster, options } = self;
        let mut restoration = Restoration::new(cluster, options);
        for path in snapshots {
            announce(path);
            restoration.read_snapshot(cluster, path)?;
        }
        let Restoration { keys, expired, kept, libraries, .. } = restoration;
        Ok(Restored { keys, expired, kept, libraries: restore_libraries(cluster, &libraries, options)? })
    }
}

/// The command `--cluster restore`. It restores these snapshots into the cluster of the first argument.
pub fn run(arguments: &[Vec<u8>], snapshots: &[PathBuf], options: &Options) -> Step<i32> {
    let mut cluster = client::load(&arguments[..1], options)?;
    check::show_clean(&mut cluster)?;
    snapshots.iter().try_for_each(|path| require_restorable(&mut cluster, path))?;
    let Restored { keys, expired, kept, libraries } = Destination { cluster, options: options.clone() }
        .send(snapshots, |path| log!(Information, ">>> Restoring {}\n", name_of(path)))?;
    operator::record("keys", json!(keys));
    operator::record("expired", json!(expired));
    operator::record("kept", json!(kept));
    operator::record("libraries", json!(libraries));
    operator::record("snapshots", snapshots.iter().map(|path| name_of(path)).collect());
    let count = snapshots.len();
    let kept = if kept > 0 { format!("; {kept} were there already") } else { String::new() };
    log!(Success, "[OK] {keys} keys restored from {count} snapshots; {expired} had expired{kept}.\n");
    Ok(0)
}

/// The steps that would restore the backup in a directory. There is one for each snapshot and primary, and one for the
/// function libraries. This reads the snapshots and asks the primaries which keys exist already.
pub(crate) fn planned(cluster: &mut Cluster, directory: &[u8], options: &Options) -> Step<Vec<PlannedStep>> {
    let directory = Path::new(OsStr::from_bytes(directory));
    let snapshots = snapshots_in(directory)?;
    let mut look = Restoration::new(cluster, options);
    look.only_looks = true;
    let mut steps = Vec::new();
    for path in &snapshots {
        let name = name_of(path);
        look.read_snapshot(cluster, path)?;
        for at in 0..cluster.members.len() {
            let arrival = std::mem::take(&mut look.seen[at]);
            if arrival.keys > 0 {
                let node = &cluster.members[at].node;
                let text = format!("restore keys of {name} at {}", node.address());
                steps.push(step::arrival(Action::RestoreKeys, text, node, arrival, options.arrival_rules()));
            }
        }
    }
    if !look.libraries.is_empty() {
        let text = format!("load {} function libraries at every primary", look.libraries.len());
        let (risk, why) = match options.replace {
            true => (Risk::Medium, "other libraries of the same names are replaced"),
            false => (Risk::Low, "another library of the same name ends it, and nothing is replaced"),
        };
        steps.push(PlannedStep::new(Action::LoadLibraries, text, risk, why));
    }
    Ok(steps)
}

/// Refuses a snapshot that cannot be restored whole, before the first key is sent.
fn require_restorable(cluster: &mut Cluster, path: &Path) -> Step {
    let mut checked = BTreeSet::new();
    files::read_all(path, "Checking", |event| match event {
        RdbEvent::ModuleEntry { key, .. } => refuse_module(key),
        RdbEvent::SelectDatabase(index) if checked.insert(index) => require_database(cluster, index),
        _ => Ok(()),
    })
}

fn require_database(cluster: &mut Cluster, index: u64) -> Step {
    match databases::owner_without(cluster, index)? {
        Some(node) => fail!(
            "[ERR] The snapshot has keys in database {index}, which {node} lacks. Raise its cluster-databases."
        ),
        None => Ok(()),
    }
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
