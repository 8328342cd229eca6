//! The keys with the most memory. Each request measures a further part of the keys, and the page merges the
//! results.

use super::greatest;
use crate::keys::{Cursors, Key, Scan, database, describe};
use crate::nodes::Peer;
use crate::text::count;
use serde_json::{Value as Json, json};
use shoal_client::{Client, ClientError};
use shoal_manager::Access;
use std::time::{Duration, Instant};

/// The time that one request spends at each primary.
const STEP_TIME: Duration = Duration::from_millis(500);
/// The COUNT of SCAN.
const BATCH_KEYS: usize = 250;
const ROWS_MAX: usize = 50;

/// The result of one request at one primary.
struct Part {
    scanned: usize,
    largest: Vec<Key>,
}

/// Continues at the `cursors` of the request.
pub(crate) fn large_keys(access: &Access, primaries: &[Peer], parameters: &Json) -> Json {
    let mut cursors = Cursors::read(parameters, primaries);
    let (parts, missing) = cursors.advance(access, primaries, database(parameters), measure);
    let scanned: usize = parts.iter().map(|part| part.scanned).sum();
    let rows =
        greatest(parts.into_iter().flat_map(|part| part.largest).map(|key| json!(key)), "bytes", ROWS_MAX);
    json!({"rows": rows, "scanned": scanned, "cursors": cursors, "missing": missing})
}

fn measure(client: &mut Client, peer: &Peer, cursor: String) -> Result<(Option<String>, Part), ClientError> {
    let mut next = Some(cursor);
    let mut largest = Vec::new();
    let mut scanned = 0;
    let end = Instant::now() + STEP_TIME;
    while let Some(cursor) = next.take_if(|_| Instant::now() < end) {
        let names;
        (next, names) = Scan { pattern: b"*", kind: None }.step(client, &cursor, BATCH_KEYS)?;
        scanned += names.len();
        names.iter().for_each(|name| client.queue(&[b"MEMORY", b"USAGE".as_slice(), name]));
        for name in names {
            largest.push((count(Some(&client.receive()?)), name));
        }
        largest.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        largest.truncate(ROWS_MAX);
    }
    let names: Vec<_> = largest.into_iter().map(|(_, name)| name).collect();
    Ok((next, Part { scanned, largest: describe(client, peer, &names)? }))
}
