//! The keys with the most memory. Each request measures a further part of the keys, and the page merges the results.

use super::greatest;
use crate::keys::{Cursors, Key, Scan, database, describe};
use crate::nodes::{Peer, ask_all, cause};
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
    next: Option<String>,
    scanned: usize,
    largest: Vec<Key>,
}

/// Continues at the `cursors` of the request.
pub(crate) fn large_keys(access: &Access, primaries: &[Peer], parameters: &Json) -> Json {
    let mut cursors = Cursors::read(parameters, primaries);
    let mut missing = cursors.lost(primaries);
    let pending: Vec<Peer> = primaries.iter().filter(|peer| cursors.of(peer).is_some()).cloned().collect();
    let answers = ask_all(&pending, |peer| {
        measure(&mut peer.open(access, database(parameters))?, peer, cursors.of(peer)).map_err(cause)
    });
    for peer in &pending {
        let part = answers.found.iter().find(|(address, _)| *address == peer.address);
        cursors.set(peer, part.and_then(|(_, part)| part.next.clone()));
    }
    missing.extend(answers.missing);
    let scanned: usize = answers.found.iter().map(|(_, part)| part.scanned).sum();
    let largest = answers.found.into_iter().flat_map(|(_, part)| part.largest);
    let rows = greatest(largest.map(|key| json!(key)), "bytes", ROWS_MAX);
    json!({"rows": rows, "scanned": scanned, "cursors": cursors.to_json(), "missing": missing})
}

fn measure(client: &mut Client, peer: &Peer, mut next: Option<String>) -> Result<Part, ClientError> {
    let (mut largest, mut scanned, end) = (Vec::new(), 0, Instant::now() + STEP_TIME);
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
    Ok(Part { next, scanned, largest: describe(client, peer, &names)? })
}
