//! The command `--cluster restore`. It restores a `backup` into a cluster of any size.
//!
//! The file `nodes.json` of the backup names the snapshots, which are read in pieces. RESTORE sends each key to the primary
//! that now owns its slot. An existing key ends the command, unless `--cluster-replace` or `--cluster-if-needed` is given.

use crate::backup::{NODES_FILE, SNAPSHOT};
use crate::check;
use crate::client::{self, Cluster};
use crate::databases;
use crate::error::{OrFail, Step, fail};
use crate::operator::{self, Unit, log};
use crate::options::Options;
use crate::progress::Progress;
use crate::restore_functions::restore_libraries;
use serde_json::{Value as Json, json};
use shoal_formats::dump_payload::PayloadWriter;
use shoal_formats::rdb::{
    EntryNotes, RdbEvent, RdbReader, VALKEY_VERSION_MIN, VERSION, VERSION_OF_REDIS_7_0, ValueLayout,
};
use shoal_planner::plans::step::{self, Action, Arrival, PlannedStep, Risk};
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use shoal_protocol::value::Value;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Bytes read at a time.
const PIECE_BYTES: usize = 256 * 1024;
/// Bytes of RESTORE commands in flight to one node.
const IN_FLIGHT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Commands in flight to one node.
const IN_FLIGHT_MAX: usize = 1000;
/// The error of RESTORE for an existing key.
const KEY_EXISTS: &[u8] = b"BUSYKEY";
const KEY_EXISTS_ADVICE: &str = "\n*** --cluster-replace puts the backup's value there; --cluster-if-needed leaves such keys as they are.";
/// The first encoding that Redis 7.0 does not know.
const FIRST_NEWER_LAYOUT: u8 = 20;

/// Restores the backup in the directory of the second argument into the cluster of the first.
pub fn run(arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
    let directory = Path::new(OsStr::from_bytes(arguments.get(1).map_or(b".", |word| word)));
    let snapshots = snapshots(directory)?;
    let mut cluster = client::load(&arguments[..1], options)?;
    check::show_clean(&mut cluster)?;
    snapshots.iter().try_for_each(|name| require_restorable(&mut cluster, &directory.join(name), options))?;
    let mut restoration = Restoration::new(&cluster, options);
    for name in &snapshots {
        log!(Information, ">>> Restoring {name}\n");
        restoration.read_snapshot(&mut cluster, &directory.join(name), options)?;
    }
    for at in 0..cluster.members.len() {
        restoration.settle(&mut cluster, at)?;
    }
    let Restoration { keys, expired, kept, libraries, .. } = restoration;
    let loaded = restore_libraries(&mut cluster, &libraries, options)?;
    operator::record("keys", json!(keys));
    operator::record("expired", json!(expired));
    operator::record("kept", json!(kept));
    operator::record("libraries", json!(loaded));
    operator::record("snapshots", json!(snapshots));
    let count = snapshots.len();
    let kept = if kept > 0 { format!("; {kept} were there already") } else { String::new() };
    log!(Success, "[OK] {keys} keys restored from {count} snapshots; {expired} had expired{kept}.\n");
    Ok(0)
}

/// The steps that would restore the backup in a directory. There is one for each snapshot and primary, and one for the
/// function libraries. This reads the snapshots and asks the primaries which keys exist already.
pub(crate) fn planned(cluster: &mut Cluster, directory: &[u8], options: &Options) -> Step<Vec<PlannedStep>> {
    let directory = Path::new(OsStr::from_bytes(directory));
    let snapshots = snapshots(directory)?;
    let mut look = Restoration::new(cluster, options);
    look.only_looks = true;
    let mut steps = Vec::new();
    for name in &snapshots {
        look.read_snapshot(cluster, &directory.join(name), options)?;
        for at in 0..cluster.members.len() {
            look.settle(cluster, at)?;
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
fn require_restorable(cluster: &mut Cluster, path: &Path, options: &Options) -> Step {
    let mut checked = BTreeSet::new();
    read_events(path, "Checking", options, |event| match event {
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

fn refuse_module(key: &[u8]) -> Step {
    fail!("[ERR] The key {} belongs to a module; it cannot be restored.", String::from_utf8_lossy(key))
}

fn read_events(
    path: &Path,
    title: &'static str,
    options: &Options,
    mut take: impl FnMut(RdbEvent<'_>) -> Step,
) -> Step {
    let unreadable = format!("[ERR] Cannot read {}", path.display());
    let mut file = File::open(path).or_fail(&unreadable)?;
    let length = file.metadata().ok().map(|metadata| metadata.len());
    let progress = Progress::new(title, Unit::Bytes, length, options);
    let mut reader = RdbReader::new(true).skipping_modules();
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        match reader.next() {
            Ok(Some(RdbEvent::End { .. })) => return Ok(()),
            Ok(Some(event)) => {
                take(event)?;
                continue;
            }
            Ok(None) => {}
            Err(error) => fail!("[ERR] {}: {error}", path.display()),
        }
        let count = file.read(&mut piece).or_fail(&unreadable)?;
        if count == 0 {
            fail!("[ERR] {} ends too early.", path.display());
        }
        reader.feed(piece.get(..count).unwrap_or_default());
        progress.advance(count as u64);
    }
}

/// The file names of all snapshots of a backup. A missing snapshot is an error.
fn snapshots(directory: &Path) -> Step<Vec<String>> {
    let file = directory.join(NODES_FILE);
    let text =
        std::fs::read_to_string(&file).or_fail(format_args!("[ERR] Cannot read {}", file.display()))?;
    let nodes: Vec<Json> = serde_json::from_str(&text)
        .or_else(|error| fail!("[ERR] {} is not a list of nodes: {error}", file.display()))?;
    let mut names = Vec::new();
    for node in nodes.iter().filter(|node| node["replicate"].as_str().unwrap_or_default().is_empty()) {
        let id = node["name"].as_str().unwrap_or_default();
        let end = format!("-{id}.{SNAPSHOT}");
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        let mut found = entries.filter_map(|entry| entry.file_name().into_string().ok());
        match found.find(|name| !id.is_empty() && name.ends_with(&end)) {
            Some(name) => names.push(name),
            None => fail!("[ERR] The snapshot of node {id} is missing in {}.", directory.display()),
        }
    }
    if names.is_empty() {
        fail!("[ERR] {} names no primary.", file.display());
    }
    Ok(names)
}

/// The requests to one node that wait for their replies.
#[derive(Clone, Debug, Default)]
struct InFlight {
    keys: Vec<Vec<u8>>,
    bytes: usize,
}

/// A key whose value arrives in several events.
struct Opened {
    key: Vec<u8>,
    notes: EntryNotes,
    payload: PayloadWriter,
}

#[derive(Default)]
struct Restoration {
    /// Nothing is restored. `seen` counts the contents of the snapshots.
    only_looks: bool,
    /// The contents for each member.
    seen: Vec<Arrival>,
    /// The member that owns each slot.
    owners: Vec<usize>,
    in_flight: Vec<InFlight>,
    /// The database of the next key in the snapshot.
    database: u64,
    replaces: bool,
    /// Existing keys keep their values.
    keeps: bool,
    keys: u64,
    expired: u64,
    kept: u64,
    /// The code of all function libraries. Every primary gets the same ones.
    libraries: BTreeSet<Vec<u8>>,
    now_ms: u64,
}

impl Restoration {
    fn new(cluster: &Cluster, options: &Options) -> Self {
        let mut owners = vec![0; usize::from(SLOT_COUNT)];
        for (index, member) in cluster.members.iter().enumerate() {
            member.node.slots.iter().for_each(|slot| owners[usize::from(*slot)] = index);
        }
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let now_ms = since.map_or(0, |since| since.as_millis() as u64);
        let in_flight = vec![InFlight::default(); cluster.members.len()];
        let (replaces, keeps) = (options.replace, options.if_needed && !options.replace);
        let seen = vec![Arrival::default(); cluster.members.len()];
        Self { seen, owners, in_flight, replaces, keeps, now_ms, ..Self::default() }
    }

    fn read_snapshot(&mut self, cluster: &mut Cluster, path: &Path, options: &Options) -> Step {
        let mut opened = None;
        read_events(path, "Restoring", options, |event| self.take(cluster, event, &mut opened))?;
        self.database = 0;
        (0..cluster.members.len()).try_for_each(|at| self.follow_database(cluster, at))
    }

    /// Lets a node use the database of the next key.
    fn follow_database(&mut self, cluster: &mut Cluster, at: usize) -> Step {
        if cluster.members[at].database() != self.database {
            self.settle(cluster, at)?;
        }
        cluster.members[at].select(self.database)
    }

    fn take(&mut self, cluster: &mut Cluster, event: RdbEvent<'_>, opened: &mut Option<Opened>) -> Step {
        match event {
            RdbEvent::Entry(entry) => {
                let mut payload = PayloadWriter::new(version_for(entry.value.layout()), false);
                payload.value(entry.value);
                self.send(cluster, entry.key, entry.notes, &payload.finish())?;
            }
            RdbEvent::Open(open) => {
                let mut payload = PayloadWriter::new(version_for(open.layout), false);
                match open.layout {
                    // The fields have absolute expiries. With a base of 0, the payload keeps them as they are.
                    ValueLayout::TimedHash | ValueLayout::ValkeyTimedHash => {
                        payload.open_timed_hash(0, open.count);
                    }
                    layout => payload.open(layout, open.count),
                }
                *opened = Some(Opened { key: open.key.to_vec(), notes: open.notes, payload });
            }
            RdbEvent::Element(element) => {
                if let Some(opened) = opened {
                    opened.payload.element(&element);
                }
            }
            RdbEvent::Close => {
                if let Some(Opened { key, notes, payload }) = opened.take() {
                    self.send(cluster, &key, notes, &payload.finish())?;
                }
            }
            RdbEvent::Function(code) => {
                self.libraries.insert(code.to_vec());
            }
            RdbEvent::ModuleEntry { key, .. } => refuse_module(key)?,
            RdbEvent::SelectDatabase(index) => self.database = index,
            _ => {}
        }
        Ok(())
    }

    fn send(&mut self, cluster: &mut Cluster, key: &[u8], notes: EntryNotes, payload: &[u8]) -> Step {
        if notes.expiry_ms.is_some_and(|expiry_ms| expiry_ms <= self.now_ms) {
            self.expired += 1;
            return Ok(());
        }
        let at = self.owners[usize::from(key_slot(key))];
        self.follow_database(cluster, at)?;
        if self.only_looks {
            self.seen[at].bytes += payload.len() as u64;
            cluster.members[at].connection.queue(&[b"EXISTS".as_slice(), key]);
            return self.record_sent(cluster, at, key, payload);
        }
        let expiry = notes.expiry_ms.unwrap_or(0).to_string();
        let mut words: Vec<&[u8]> = vec![b"RESTORE", key, expiry.as_bytes(), payload, b"ABSTTL"];
        if self.replaces {
            words.push(b"REPLACE");
        }
        let heat = match (notes.idle_s, notes.frequency) {
            (Some(idle_s), _) => Some((b"IDLETIME".as_slice(), idle_s.to_string())),
            (None, Some(frequency)) => Some((b"FREQ".as_slice(), frequency.to_string())),
            (None, None) => None,
        };
        if let Some((name, value)) = &heat {
            words.extend([name, value.as_bytes()]);
        }
        cluster.members[at].connection.queue(&words);
        self.record_sent(cluster, at, key, payload)
    }

    fn record_sent(&mut self, cluster: &mut Cluster, at: usize, key: &[u8], payload: &[u8]) -> Step {
        let waiting = &mut self.in_flight[at];
        waiting.keys.push(key.to_vec());
        waiting.bytes += payload.len();
        if waiting.bytes > IN_FLIGHT_BYTES_MAX || waiting.keys.len() >= IN_FLIGHT_MAX {
            self.settle(cluster, at)?;
        }
        Ok(())
    }

    /// Reads all pending replies of a node.
    fn settle(&mut self, cluster: &mut Cluster, at: usize) -> Step {
        let member = &mut cluster.members[at];
        for key in std::mem::take(&mut self.in_flight[at]).keys {
            match member.receive() {
                Ok(Value::Error(text)) if self.keeps && text.starts_with(KEY_EXISTS) => self.kept += 1,
                Ok(Value::Error(text)) => {
                    let advice = if text.starts_with(KEY_EXISTS) { KEY_EXISTS_ADVICE } else { "" };
                    let (key, text) = (
                        String::from_utf8_lossy(&key).into_owned(),
                        String::from_utf8_lossy(&text).into_owned(),
                    );
                    fail!(Node: "[ERR] Node {} refused the key {key}: {text}{advice}", member.node.address());
                }
                Ok(found) if self.only_looks => {
                    self.seen[at].keys += 1;
                    self.seen[at].present += u64::from(found.as_integer() == Some(1));
                }
                Ok(_) => self.keys += 1,
                Err(error) => fail!(Node: "[ERR] Node {}: {error}", member.node.address()),
            }
        }
        Ok(())
    }
}

/// The lowest RDB version that supports a layout. So old servers accept as many payloads as possible.
fn version_for(layout: ValueLayout) -> u16 {
    match layout {
        ValueLayout::ValkeyTimedHash => VALKEY_VERSION_MIN,
        layout if layout.byte() < FIRST_NEWER_LAYOUT => VERSION_OF_REDIS_7_0,
        _ => VERSION,
    }
}
