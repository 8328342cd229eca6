//! Deletes the keys that match a search. Each request deletes a further part, so the user can stop between
//! two.

use super::scan::{Cursors, Scan};
use crate::nodes::Peer;
use crate::refusal::Refusal;
use crate::text::{count, pattern_bytes};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use shoal_client::{Client, ClientError};
use shoal_manager::Access;
use std::time::{Duration, Instant};

/// The time that one request spends at each primary.
const STEP_TIME: Duration = Duration::from_millis(200);
/// The COUNT of SCAN.
const BATCH_KEYS: usize = 250;

#[derive(Deserialize)]
pub(crate) struct Request {
    pattern: String,
    #[serde(default, rename = "type")]
    kind: String,
    #[serde(default)]
    database: u64,
    #[serde(default)]
    confirmed: bool,
    cursors: Option<Cursors>,
}

#[derive(Serialize)]
pub(crate) struct Reply {
    deleted: u64,
    /// The number of keys for which a node has refused UNLINK, as it does without rights or while their slot
    /// moves.
    refused: u64,
    cursors: Cursors,
    missing: Vec<Json>,
}

/// Continues at the `cursors` of the request.
pub(crate) fn purge(access: &Access, primaries: &[Peer], request: Request) -> Result<Reply, Refusal> {
    if request.pattern.is_empty() {
        return Err("The pattern is empty. Give one, such as cache:*.".to_owned().into());
    }
    if !request.confirmed {
        return Err(Refusal::unconfirmed("This cannot be undone."));
    }
    let pattern = pattern_bytes(&request.pattern);
    let scan = Scan { pattern: &pattern, kind: Some(request.kind.as_str()).filter(|kind| !kind.is_empty()) };
    let mut cursors = request.cursors.unwrap_or_else(|| Cursors::start(primaries));
    let (parts, missing) =
        cursors.advance(access, primaries, request.database, |client, _, cursor| step(client, &scan, cursor));
    let (deleted, refused) = parts.iter().fold((0, 0), |sum, part| (sum.0 + part.0, sum.1 + part.1));
    Ok(Reply { deleted, refused, cursors, missing })
}

/// Returns the next cursor, and the numbers of deleted and of refused keys.
fn step(
    client: &mut Client,
    scan: &Scan<'_>,
    cursor: String,
) -> Result<(Option<String>, (u64, u64)), ClientError> {
    let mut next = Some(cursor);
    let mut deleted = 0;
    let mut refused = 0;
    let end = Instant::now() + STEP_TIME;
    while let Some(cursor) = next.take_if(|_| Instant::now() < end) {
        let names;
        (next, names) = scan.step(client, &cursor, BATCH_KEYS)?;
        // Each key has its own command, because the keys have different slots.
        names.iter().for_each(|name| client.queue(&[b"UNLINK".as_slice(), name]));
        for _ in names {
            let reply = client.receive()?;
            deleted += count(Some(&reply)).min(1);
            refused += u64::from(reply.is_error());
        }
    }
    Ok((next, (deleted, refused)))
}
