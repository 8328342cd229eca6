//! Deletes the keys that match a search. Each request deletes a further part, so the user can stop between
//! two.

use super::scan::{BATCH_KEYS, Cursors, Walk};
use crate::nodes::Peer;
use crate::refusal::Refusal;
use crate::text::{count, pattern_bytes};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use shoal_client::{ClientError, Scan};
use shoal_manager::Access;
use std::time::Duration;

/// The time that one request spends at each primary.
const STEP_TIME: Duration = Duration::from_millis(200);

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
    /// The number of keys for which a node has refused UNLINK, as it does without permission or while their
    /// slot moves.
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
    let mut scan = Scan::with_count(BATCH_KEYS);
    scan.pattern = Some(pattern_bytes(&request.pattern));
    scan.kind = Some(request.kind).filter(|kind| !kind.is_empty());
    let mut cursors = request.cursors.unwrap_or_else(|| Cursors::start(primaries));
    let (parts, missing) = cursors.advance(access, primaries, request.database, &scan, |walk, _| step(walk));
    let (deleted, refused) = parts.iter().fold((0, 0), |sum, part| (sum.0 + part.0, sum.1 + part.1));
    Ok(Reply { deleted, refused, cursors, missing })
}

/// Returns the numbers of deleted and of refused keys.
fn step(walk: &mut Walk) -> Result<(u64, u64), ClientError> {
    let mut deleted = 0;
    let mut refused = 0;
    while let Some(names) = walk.next_keys(STEP_TIME)? {
        // Each key has its own command, because the keys have different slots.
        names.iter().for_each(|name| walk.client.queue(&[b"UNLINK".as_slice(), name]));
        for _ in names {
            let reply = walk.client.receive()?;
            deleted += count(Some(&reply)).min(1);
            refused += u64::from(reply.is_error());
        }
    }
    Ok((deleted, refused))
}
