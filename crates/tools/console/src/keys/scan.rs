//! Walks over the keys of primaries with SCAN. The page keeps the cursors, so the console has no state for a
//! walk.

use crate::nodes::{Peer, ask_all, cause, missing};
use crate::text::{self, Name, bytes_of, elements};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value as Json;
use shoal_client::{Client, ClientError};
use shoal_manager::Access;
use shoal_protocol::value::Value;
use std::collections::BTreeMap;

/// The cursor at the beginning and after the end.
const START: &str = "0";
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

    /// Runs `step` side by side at all primaries that have further keys. It gets a cursor, and returns the
    /// next one with its result. Returns the results, and the missing nodes, whose walks end.
    pub fn advance<T: Send>(
        &mut self,
        access: &Access,
        primaries: &[Peer],
        database: u64,
        step: impl Fn(&mut Client, &Peer, String) -> Result<(Option<String>, T), ClientError> + Sync,
    ) -> (Vec<T>, Vec<Json>) {
        let mut missing = self.lost(primaries);
        let pending: Vec<Peer> = primaries.iter().filter(|peer| self.of(peer).is_some()).cloned().collect();
        let answers = ask_all(&pending, |peer| {
            step(&mut peer.open(access, database)?, peer, self.of(peer).unwrap_or_default()).map_err(cause)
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

/// The keys that a walk looks for.
pub(crate) struct Scan<'a> {
    pub pattern: &'a [u8],
    /// The name of a type.
    pub kind: Option<&'a str>,
}

impl Scan<'_> {
    /// Sends one SCAN. Returns the next cursor unless the walk has ended, and the keys.
    pub fn step(
        &self,
        client: &mut Client,
        cursor: &str,
        count: usize,
    ) -> Result<(Option<String>, Vec<Vec<u8>>), ClientError> {
        let count = count.to_string();
        let mut words =
            vec![b"SCAN".as_slice(), cursor.as_bytes(), b"MATCH", self.pattern, b"COUNT", count.as_bytes()];
        words.extend(self.kind.into_iter().flat_map(|kind| [b"TYPE".as_slice(), kind.as_bytes()]));
        let reply = client.run(&words)?;
        let (next, names) = read_step(&reply)?;
        Ok((next, names.iter().map(|name| bytes_of(name).to_vec()).collect()))
    }
}

/// Splits a reply to SCAN, HSCAN or SSCAN into the next cursor and the elements.
pub(super) fn read_step(reply: &Value) -> Result<(Option<String>, &[Value]), ClientError> {
    let [cursor, found] = elements(reply) else { return Err(ClientError::UnexpectedReply) };
    Ok((cursor.as_text().filter(|cursor| cursor != START).map(String::from), elements(found)))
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
            // The user may have no right to a key, or its slot may have moved.
            let kind = if kind.is_error() { "unknown".to_owned() } else { text::shown(bytes_of(&kind)) };
            if kind != "none" {
                keys.push(Key::new(peer, name.as_ref(), kind, &ttl, &memory));
            }
        }
    }
    Ok(keys)
}
