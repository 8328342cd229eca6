//! Sends the keys of snapshots to the primaries that own their slots, with RESTORE.

use super::files::read_all;
use crate::client::{CallError, Cluster, Member};
use crate::error::{Step, fail};
use crate::options::Options;
use shoal_formats::dump_payload::PayloadWriter;
use shoal_formats::rdb::{
    EntryNotes, RdbEvent, VALKEY_VERSION_MIN, VERSION, VERSION_OF_REDIS_7_0, ValueLayout,
};
use shoal_planner::plans::step::Arrival;
use shoal_protocol::slot::{SLOT_COUNT, key_slot, tag_of_slot};
use shoal_protocol::value::Value;
use std::collections::BTreeSet;
use std::path::Path;

/// Bytes of RESTORE commands in flight to one node.
const IN_FLIGHT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Commands in flight to one node.
const IN_FLIGHT_MAX: usize = 1000;
/// The error of RESTORE for an existing key.
const KEY_EXISTS: &[u8] = b"BUSYKEY";
const KEY_EXISTS_ADVICE: &str = "\n*** --cluster-replace puts the backup's value there; --cluster-if-needed leaves such keys as they are.";
/// The first encoding that Redis 7.0 does not know.
const FIRST_NEWER_LAYOUT: u8 = 20;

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
pub(super) struct Restoration {
    /// Nothing is restored. `seen` counts the contents of the snapshots.
    pub only_looks: bool,
    /// The contents for each member.
    pub seen: Vec<Arrival>,
    /// The size of the largest value that a look has found, and its key.
    pub largest: (usize, Vec<u8>),
    /// The member that owns each slot.
    owners: Vec<usize>,
    /// Valkey has its own form of hashes with expiring fields.
    is_valkey: Vec<bool>,
    /// The types of values that a look has tried at each member. `None` if it tries none.
    pub tried: Option<BTreeSet<(usize, u8)>>,
    in_flight: Vec<InFlight>,
    /// The database of the next key in the snapshot.
    database: u64,
    replaces: bool,
    /// Existing keys keep their values.
    keeps: bool,
    pub keys: u64,
    pub expired: u64,
    pub kept: u64,
    /// The code of all function libraries. Every primary gets the same ones.
    pub libraries: BTreeSet<Vec<u8>>,
    now_ms: u64,
}

impl Restoration {
    pub fn new(cluster: &mut Cluster, options: &Options) -> Self {
        let mut owners = vec![0; usize::from(SLOT_COUNT)];
        for (index, member) in cluster.members.iter().enumerate() {
            member.node.slots.iter().for_each(|slot| owners[usize::from(*slot)] = index);
        }
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let now_ms = since.map_or(0, |since| since.as_millis() as u64);
        let in_flight = vec![InFlight::default(); cluster.members.len()];
        let (replaces, keeps) = (options.replace, options.if_needed && !options.replace);
        let seen = vec![Arrival::default(); cluster.members.len()];
        let is_valkey = |member: &mut Member| {
            let info = member.call(&["INFO", "server"]).ok();
            info.is_some_and(|info| info.as_text().is_some_and(|info| info.contains("server_name:valkey")))
        };
        let is_valkey = cluster.members.iter_mut().map(is_valkey).collect();
        Self { seen, owners, is_valkey, in_flight, replaces, keeps, now_ms, ..Self::default() }
    }

    /// Returns after all replies.
    pub fn read_snapshot(&mut self, cluster: &mut Cluster, path: &Path) -> Step {
        let mut opened = None;
        read_all(path, if self.only_looks { "Planning" } else { "Restoring" }, |event| {
            self.take(cluster, event, &mut opened)
        })?;
        self.database = 0;
        (0..cluster.members.len())
            .try_for_each(|at| self.settle(cluster, at).and_then(|()| self.follow_database(cluster, at)))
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
                let is_timed = matches!(open.layout, ValueLayout::TimedHash | ValueLayout::ValkeyTimedHash);
                let is_for_valkey = is_timed && self.is_valkey[self.owners[usize::from(key_slot(open.key))]];
                let version = if is_for_valkey { VALKEY_VERSION_MIN } else { version_for(open.layout) };
                let mut payload = PayloadWriter::new(version, false);
                if is_timed {
                    // The fields have absolute expiries. With a base of 0, the payload keeps them as they are.
                    payload.open_timed_hash(0, open.count);
                } else {
                    payload.open(open.layout, open.count);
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
            if payload.len() > self.largest.0 {
                self.largest = (payload.len(), key.to_vec());
            }
            if self
                .tried
                .as_mut()
                .is_some_and(|tried| tried.insert((at, payload.first().copied().unwrap_or(0))))
            {
                self.settle(cluster, at)?;
                try_value(&mut cluster.members[at], key, payload)?;
            }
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

/// Checks that a node can read a value. It stores nothing, because the key has expired already.
fn try_value(member: &mut Member, key: &[u8], payload: &[u8]) -> Step {
    let name = [b"{", tag_of_slot(key_slot(key)).as_slice(), b"}shoal-restore-check"].concat();
    match member.call(&[b"RESTORE".as_slice(), &name, b"1", payload, b"ABSTTL"]) {
        Err(CallError::Refused(text)) if text.contains("payload") || text.contains("data format") => {
            let (address, key) = (member.node.address(), key.escape_ascii());
            fail!("{address} cannot read the value of {key}: {text}. It needs a newer version.")
        }
        Err(CallError::Refused(text)) if text.as_bytes().starts_with(KEY_EXISTS) => Ok(()),
        reply => {
            reply.map(drop).or_else(|error| fail!(Node: "{} refuses RESTORE: {error}", member.node.address()))
        }
    }
}

/// The lowest RDB version that supports a layout. So old servers accept as many payloads as possible.
fn version_for(layout: ValueLayout) -> u16 {
    match layout {
        layout if layout.byte() < FIRST_NEWER_LAYOUT => VERSION_OF_REDIS_7_0,
        _ => VERSION,
    }
}

pub(super) fn refuse_module(key: &[u8]) -> Step {
    fail!("[ERR] The key {} belongs to a module; it cannot be restored.", String::from_utf8_lossy(key))
}
