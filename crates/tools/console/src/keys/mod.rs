//! The key browser. It reads keys and values in pages, changes them, and never sends a command whose time
//! grows with the whole dataset.

mod document;
mod edit;
mod filter;
mod forwarding;
mod groups;
mod link;
mod page;
mod prefixes;
mod purge;
mod rename;
mod scan;
mod series;
mod value;
mod vectors;
mod write;

pub(crate) use document::branch;
pub(crate) use edit::edit;
pub(crate) use forwarding::forwarding_port;
pub(crate) use groups::groups;
pub(crate) use link::{Failure, Link, Servers, explain, is_too_long};
pub(crate) use prefixes::prefixes;
pub(crate) use purge::purge;
pub(crate) use scan::{BATCH_KEYS, Cursors, Key, Walk, describe};
pub(crate) use series::series;
pub(crate) use value::value;
pub(crate) use vectors::vectors;

use crate::nodes::{Peer, cause, missing};
use crate::text::pattern_bytes;
use serde_json::{Value as Json, json};
use shoal_client::{ClientError, Scan};
use shoal_manager::Access;
use shoal_protocol::slot::key_slot;
use std::time::{Duration, Instant};

/// A page ends when it has this number of keys. The last SCAN can add more.
const PAGE_KEYS: usize = 100;
/// A page also ends after this time, so that the user can stop a search that finds little.
const PAGE_TIME: Duration = Duration::from_millis(300);
/// The COUNT of a SCAN that follows one without results.
const SPARSE_COUNT: i64 = 1000;

/// Returns the next keys of `database` that match `pattern` and `type`, one primary after another.
/// The result has the `cursors` for the next request.
pub(crate) fn list(access: &Access, primaries: &[Peer], parameters: &Json) -> Json {
    let pattern =
        pattern_bytes(parameters["pattern"].as_str().filter(|text| !text.is_empty()).unwrap_or("*"));
    let kind = parameters["type"].as_str().filter(|text| !text.is_empty());
    let is_name = !pattern.iter().any(|byte| b"*?[\\".contains(byte));
    let mut cursors = Cursors::read(parameters, primaries);
    let end = Instant::now() + PAGE_TIME;
    let mut keys = Vec::new();
    let mut failures = cursors.lost(primaries);
    for peer in primaries {
        let Some(cursor) = cursors.of(peer) else { continue };
        let has_room = |keys: &[Key]| keys.len() < PAGE_KEYS && Instant::now() < end;
        if !has_room(&keys) {
            break;
        }
        cursors.set(peer, None);
        if is_name && !may_hold(peer, &pattern) {
            continue;
        }
        let read = |mut client| -> Result<(), ClientError> {
            if is_name {
                let found = describe(&mut client, peer, &[&pattern])?;
                keys.extend(found.into_iter().filter(|key| kind.is_none_or(|kind| key.kind == kind)));
                return Ok(());
            }
            let mut scan = Scan::with_count(PAGE_KEYS as i64).at(cursor);
            scan.pattern = Some(pattern.clone());
            scan.kind = kind.map(str::to_owned);
            while let Some(names) = scan.next_keys(&mut client)? {
                keys.extend(describe(&mut client, peer, &names)?);
                scan.count = Some(if names.is_empty() { SPARSE_COUNT } else { PAGE_KEYS as i64 });
                if !has_room(&keys) {
                    break;
                }
            }
            cursors.set(peer, scan.cursor());
            Ok(())
        };
        if let Err(problem) =
            peer.open(access, database(parameters)).and_then(|client| { read }(client).map_err(cause))
        {
            failures.push(missing(&peer.address, &problem));
        }
    }
    json!({"keys": keys, "cursors": cursors, "missing": failures})
}

pub(crate) fn database(parameters: &Json) -> u64 {
    parameters["database"].as_u64().unwrap_or(0)
}

/// Whether a primary owns the slot of a key. Outside a cluster, each primary may have it.
pub(crate) fn may_hold(peer: &Peer, key: &[u8]) -> bool {
    let slot = key_slot(key);
    peer.slots.is_empty() || peer.slots.iter().any(|(first, last)| (*first..=*last).contains(&slot))
}
