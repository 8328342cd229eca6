//! The keys with the most memory. Each request measures a further part of the keys, and the page merges the
//! results.

use super::greatest;
use crate::keys::{BATCH_KEYS, Cursors, Key, Walk, database, describe};
use crate::nodes::Peer;
use crate::text::count;
use serde_json::{Value as Json, json};
use shoal_client::{ClientError, Scan};
use shoal_manager::Access;
use std::time::Duration;

/// The time that one request spends at each primary.
const STEP_TIME: Duration = Duration::from_millis(500);
const ROWS_MAX: usize = 50;

/// The result of one request at one primary.
struct Part {
    scanned: usize,
    largest: Vec<Key>,
}

/// Continues at the `cursors` of the request.
pub(crate) fn large_keys(access: &Access, primaries: &[Peer], parameters: &Json) -> Json {
    let mut cursors = Cursors::read(parameters, primaries);
    let (parts, missing) =
        cursors.advance(access, primaries, database(parameters), &Scan::with_count(BATCH_KEYS), measure);
    let scanned: usize = parts.iter().map(|part| part.scanned).sum();
    let rows =
        greatest(parts.into_iter().flat_map(|part| part.largest).map(|key| json!(key)), "bytes", ROWS_MAX);
    json!({"rows": rows, "scanned": scanned, "cursors": cursors, "missing": missing})
}

fn measure(walk: &mut Walk, peer: &Peer) -> Result<Part, ClientError> {
    let mut largest = Vec::new();
    let mut scanned = 0;
    while let Some(names) = walk.next_keys(STEP_TIME)? {
        scanned += names.len();
        names.iter().for_each(|name| walk.client.queue(&[b"MEMORY", b"USAGE".as_slice(), name]));
        for name in names {
            largest.push((count(Some(&walk.client.receive()?)), name));
        }
        largest.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        largest.truncate(ROWS_MAX);
    }
    let names: Vec<_> = largest.into_iter().map(|(_, name)| name).collect();
    Ok(Part { scanned, largest: describe(&mut walk.client, peer, &names)? })
}
