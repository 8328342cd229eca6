//! Groups keys by the next part of their names. One result is one level of the tree of keys, or of the memory
//! by prefix.
//!
//! Each request scans a further part of the keys, and the page adds up the results.
//! The console filters the names itself, because SCAN with MATCH does not say how many keys it has seen.

use super::scan::{Cursors, Key, Walk, describe};
use crate::nodes::Peer;
use crate::text::{Id, KEY_BYTES_MAX, Text, hex, pattern_bytes, shown};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use shoal_client::{ClientError, Scan};
use shoal_manager::Access;
use shoal_protocol::glob::{self, Case};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// A request ends after about this number of keys of all primaries together, or after this time.
const STEP_KEYS: usize = 10_000;
const STEP_TIME: Duration = Duration::from_millis(500);
/// The COUNT of SCAN.
const BATCH_KEYS: i64 = 500;
/// The number of prefixes that a result names. The greatest ones stay.
const FOLDERS_MAX: usize = 500;
/// The number of keys without a further delimiter that a result describes.
const LEAVES_MAX: usize = 200;

#[derive(Deserialize)]
pub(crate) struct Request {
    delimiter: Text,
    /// The start of all names of this level.
    #[serde(default)]
    prefix: Id,
    #[serde(default)]
    pattern: String,
    #[serde(default, rename = "type")]
    kind: String,
    #[serde(default)]
    database: u64,
    /// Whether to ask for the memory, the type and the expiry of each key.
    #[serde(default)]
    measures: bool,
    cursors: Option<Cursors>,
}

#[derive(Serialize)]
pub(crate) struct Reply {
    folders: Vec<Folder>,
    /// The keys of the prefixes beyond [`FOLDERS_MAX`].
    others: Sum,
    /// The keys without a further delimiter. `keys` describes the first ones.
    leaves: Sum,
    keys: Vec<Key>,
    types: BTreeMap<String, Sum>,
    /// The number of keys that SCAN has returned, also those that do not match.
    scanned: usize,
    cursors: Cursors,
    missing: Vec<Json>,
}

#[derive(Serialize)]
struct Folder {
    /// The part of the name that belongs to this level, with its delimiter.
    name: String,
    /// The whole prefix.
    id: String,
    #[serde(flatten)]
    sum: Sum,
}

/// Only `keys` is counted unless the request measures.
#[derive(Clone, Copy, Default, Serialize)]
struct Sum {
    keys: u64,
    bytes: u64,
    /// The number of keys with a time to live.
    expiring: u64,
    /// The number of keys whose memory the server has not told.
    unmeasured: u64,
}

/// The result of one request at one primary, or at all of them.
#[derive(Default)]
struct Level {
    folders: BTreeMap<Vec<u8>, Sum>,
    leaves: Sum,
    keys: Vec<Key>,
    types: BTreeMap<String, Sum>,
    scanned: usize,
}

/// Continues at the `cursors` of the request.
pub(crate) fn prefixes(access: &Access, primaries: &[Peer], mut request: Request) -> Result<Reply, String> {
    if request.delimiter.0.is_empty() {
        return Err("The delimiter is empty. Choose one, such as a colon.".to_owned());
    }
    let mut cursors = request.cursors.take().unwrap_or_else(|| Cursors::start(primaries));
    let keys_each = STEP_KEYS.div_ceil(primaries.len().max(1));
    let scan = Scan::with_count(BATCH_KEYS);
    let step = |walk: &mut Walk, peer: &Peer| request.walk(walk, peer, keys_each);
    let (parts, missing) = cursors.advance(access, primaries, request.database, &scan, step);
    let Level { folders, leaves, mut keys, types, scanned } =
        parts.into_iter().fold(Level::default(), Level::join);
    keys.truncate(LEAVES_MAX);
    let mut folders: Vec<_> = folders.into_iter().collect();
    folders.sort_by_key(|(_, sum)| Reverse((sum.bytes, sum.keys)));
    let mut others = Sum::default();
    folders.drain(FOLDERS_MAX.min(folders.len())..).for_each(|(_, sum)| others.add(sum));
    let folder = |(prefix, sum): (Vec<u8>, Sum)| Folder {
        name: shown(&prefix[request.prefix.0.len()..]),
        id: hex(&prefix),
        sum,
    };
    let folders = folders.into_iter().map(folder).collect();
    Ok(Reply { folders, others, leaves, keys, types, scanned, cursors, missing })
}

impl Request {
    /// Scans about `keys_max` keys of a primary.
    fn walk(&self, walk: &mut Walk, peer: &Peer, keys_max: usize) -> Result<Level, ClientError> {
        let mut level = Level::default();
        let pattern = pattern_bytes(&self.pattern);
        let is_wanted = |name: &Vec<u8>| {
            name.starts_with(&self.prefix.0)
                && (pattern.is_empty() || glob::matches(&pattern, name, Case::Sensitive))
        };
        while level.scanned < keys_max
            && let Some(mut names) = walk.next_keys(STEP_TIME)?
        {
            level.scanned += names.len();
            names.retain(is_wanted);
            if self.measures || !self.kind.is_empty() {
                self.measure(describe(&mut walk.client, peer, &names)?, &mut level);
                continue;
            }
            let one = Sum { keys: 1, ..Sum::default() };
            names.retain(|name| level.count(self.folder_of(name), one));
            names.truncate(LEAVES_MAX.saturating_sub(level.keys.len()));
            level.keys.extend(describe(&mut walk.client, peer, &names)?);
        }
        Ok(level)
    }

    fn measure(&self, keys: Vec<Key>, level: &mut Level) {
        for key in keys.into_iter().filter(|key| self.kind.is_empty() || key.kind == self.kind) {
            let sum = Sum {
                keys: 1,
                bytes: key.bytes.unwrap_or(0),
                expiring: key.ttl_ms.is_some().into(),
                unmeasured: key.bytes.is_none().into(),
            };
            level.types.entry(key.kind.clone()).or_default().add(sum);
            if level.count(self.folder_of(&key.raw_name), sum) && level.keys.len() < LEAVES_MAX {
                level.keys.push(key);
            }
        }
    }

    /// Returns a name up to its first delimiter after the prefix, if a request can name that.
    fn folder_of<'a>(&self, name: &'a [u8]) -> Option<&'a [u8]> {
        let start = self.prefix.0.len();
        let delimiter = &self.delimiter.0;
        let rest = name.get(start..name.len().min(KEY_BYTES_MAX))?;
        let position = rest.windows(delimiter.len()).position(|window| window == delimiter)?;
        name.get(..start + position + delimiter.len())
    }
}

impl Level {
    /// Counts a key. Returns whether it is a leaf.
    fn count(&mut self, folder: Option<&[u8]>, sum: Sum) -> bool {
        folder.map_or(&mut self.leaves, |prefix| self.folders.entry(prefix.to_vec()).or_default()).add(sum);
        folder.is_none()
    }

    fn join(mut self, other: Self) -> Self {
        other.folders.into_iter().for_each(|(prefix, sum)| self.folders.entry(prefix).or_default().add(sum));
        other.types.into_iter().for_each(|(kind, sum)| self.types.entry(kind).or_default().add(sum));
        self.leaves.add(other.leaves);
        self.keys.extend(other.keys);
        self.scanned += other.scanned;
        self
    }
}

impl Sum {
    fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.expiring += other.expiring;
        self.unmeasured += other.unmeasured;
    }
}
