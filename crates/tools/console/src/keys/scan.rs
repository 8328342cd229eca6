//! Walks over the keys of primaries with SCAN. The page keeps the cursors, so the console has no state for a
//! walk.

use crate::nodes::{Peer, ask_all, cause, missing};
use crate::text::{self, Name, bytes_of};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value as Json;
use shoal_client::{Client, ClientError, Scan};
use shoal_manager::Access;
use shoal_protocol::value::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The cursor at the beginning and after the end.
const START: &str = "0";
/// The COUNT of SCAN.
pub(crate) const BATCH_KEYS: i64 = 250;
/// The number of keys whose commands are sent before their replies are read.
const PIPELINE_KEYS: usize = 256;

/// The cursor of each primary that has further keys, by its address.
#[derive(Deserialize)]
pub(crate) struct Cursors(BTreeMap<String, String>);

impl Cursors {
    /// Reads `cursors` of a request. Without them, all primaries are at their beginning.
    pub fn read(parameters: &Json, primaries: &[Peer]) -> Self {
        let given =
            |(address, cursor): (&String, &Json)| Some((address.clone(), cursor.as_str()?.to_owned()));
        match parameters["cursors"].as_object() {
            Some(cursors) => Self(cursors.iter().filter_map(given).collect()),
            None => Self::start(primaries),
        }
    }

    pub fn start(primaries: &[Peer]) -> Self {
        Self(primaries.iter().map(|peer| (peer.address.clone(), START.to_owned())).collect())
    }

    /// Continues `scan` side by side at all primaries that have further keys, and gives `step` the walk of
    /// each. Returns the results, and the missing nodes, whose walks end.
    pub fn advance<T: Send>(
        &mut self,
        access: &Access,
        primaries: &[Peer],
        database: u64,
        scan: &Scan,
        step: impl Fn(&mut Walk, &Peer) -> Result<T, ClientError> + Sync,
    ) -> (Vec<T>, Vec<Json>) {
        let mut missing = self.lost(primaries);
        let pending: Vec<Peer> = primaries.iter().filter(|peer| self.of(peer).is_some()).cloned().collect();
        let answers = ask_all(&pending, |peer| {
            let scan = scan.clone().at(self.of(peer).unwrap_or_default());
            let mut walk = Walk { client: peer.open(access, database)?, scan, began: Instant::now() };
            let result = step(&mut walk, peer).map_err(cause)?;
            Ok((walk.scan.cursor(), result))
        });
        missing.extend(answers.missing);
        self.0.clear();
        let mut results = Vec::new();
        for (address, (next, result)) in answers.found {
            self.0.extend(next.map(|next| (address, next)));
            results.push(result);
        }
        (results, missing)
    }

    /// Removes the cursors of nodes that are no longer primaries, and describes these nodes as missing.
    pub fn lost(&mut self, primaries: &[Peer]) -> Vec<Json> {
        let lost = self.0.extract_if(.., |address, _| primaries.iter().all(|peer| peer.address != *address));
        lost.map(|(address, _)| missing(&address, "It is no longer a primary, so start again")).collect()
    }

    pub fn of(&self, peer: &Peer) -> Option<String> {
        self.0.get(&peer.address).cloned()
    }

    /// `None` ends the walk of this primary.
    pub fn set(&mut self, peer: &Peer, cursor: Option<String>) {
        self.0.remove(&peer.address);
        self.0.extend(cursor.map(|cursor| (peer.address.clone(), cursor)));
    }
}

/// Null after the end.
impl Serialize for Cursors {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Some(&self.0).filter(|cursors| !cursors.is_empty()).serialize(serializer)
    }
}

/// A key with its facts.
#[derive(Serialize)]
pub(crate) struct Key {
    #[serde(flatten)]
    name: Name,
    #[serde(skip)]
    pub raw_name: Vec<u8>,
    node: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub ttl_ms: Option<u64>,
    /// `None` if the server refuses MEMORY USAGE.
    pub bytes: Option<u64>,
}

impl Key {
    /// `ttl` and `memory` are the replies to PTTL and MEMORY USAGE.
    pub fn new(peer: &Peer, name: &[u8], kind: String, ttl: &Value, memory: &Value) -> Self {
        let number = |reply: &Value| reply.as_integer().and_then(|number| number.try_into().ok());
        Self {
            name: Name::new(name),
            raw_name: name.to_vec(),
            node: peer.address.clone(),
            kind,
            ttl_ms: number(ttl),
            bytes: number(memory),
        }
    }
}

/// The part of a scan that one request of the page does at one primary.
pub(crate) struct Walk {
    pub client: Client,
    scan: Scan,
    began: Instant,
}

impl Walk {
    /// Returns `None` at the end of the keys, or if the walk has lasted for `limit`.
    pub fn next_keys(&mut self, limit: Duration) -> Result<Option<Vec<Vec<u8>>>, ClientError> {
        if self.began.elapsed() < limit { self.scan.next_keys(&mut self.client) } else { Ok(None) }
    }
}

/// Describes keys with their type, time to live and memory. Leaves out keys that do not exist.
pub(crate) fn describe(
    client: &mut Client,
    peer: &Peer,
    names: &[impl AsRef<[u8]>],
) -> Result<Vec<Key>, ClientError> {
    let mut keys = Vec::new();
    for batch in names.chunks(PIPELINE_KEYS) {
        for name in batch.iter().map(AsRef::as_ref) {
            client.queue(&[b"TYPE", name]);
            client.queue(&[b"PTTL", name]);
            client.queue(&[b"MEMORY", b"USAGE".as_slice(), name]);
        }
        for name in batch {
            let kind = client.receive()?;
            let ttl = client.receive()?;
            let memory = client.receive()?;
            // The user may have no permission for a key, or its slot may have moved.
            let kind = if kind.is_error() { "unknown".to_owned() } else { text::shown(bytes_of(&kind)) };
            if kind != "none" {
                keys.push(Key::new(peer, name.as_ref(), kind, &ttl, &memory));
            }
        }
    }
    Ok(keys)
}
