//! Deletes the documents of an index, for `FT.DROPINDEX … DD`.

use crate::indexes::{DatabaseIndexes, SLICE_NS};
use crate::live::LiveIndex;
use shoal_index::Budget;
use shoal_protocol::{ErrorReply, Outcome, OwnedRequest};
use shoal_state_machine::Now;
use shoal_store::{Change, Database, KeyContext};

/// The keys of the first slice. Each [`SLICES_PER_KEY`] slices add one, so that no writer can prevent the
/// end.
const SLICE_KEYS: usize = 256;
const SLICES_PER_KEY: usize = 16;

pub const OTHER_INDEX: ErrorReply = ErrorReply::new(
    "ERR The index has changed while its documents were deleted, and some may be left. The name can now mean another index, so check it with FT.INFO",
);
const UNINVITED: ErrorReply = ErrorReply::new(
    "ERR DD could delete the keys that SKIPINITIALSCAN had left out, because a restart, a copy or a move of slots adds them. Drop the index without DD",
);

/// Deletes some of the documents that are meant. Returns true if none is left.
///
/// # Errors
/// The index can have documents that its user has not meant.
pub fn delete_slice(
    context: &mut KeyContext<'_, '_>,
    name: &[u8],
    is_meant: impl Fn(&[u8]) -> bool,
) -> Result<bool, ErrorReply> {
    let now = context.now;
    let database = context.database_index;
    let (doomed, is_last) =
        context.keyspace.with_indexes(database, |indexes: &mut DatabaseIndexes, indexing, keys| {
            indexes.catch_up_within(indexing, keys, now, 0);
            let live = indexes.live_mut(name).ok_or(UNINVITED)?;
            check_ownership(live).map(|()| next_slice(live, keys, now, is_meant))
        })?;
    for key in doomed {
        if let Some(found) = context.find_for_write(&key) {
            context.remove(found, &key, Change::DELETION);
            context.effects.propagate_requested_deletion(database, OwnedRequest::new([b"DEL", &key[..]]));
        }
    }
    context.propagate_only_deletions();
    Ok(is_last)
}

pub(crate) fn check_ownership(live: &LiveIndex) -> Outcome {
    live.owns_documents().then_some(()).ok_or(UNINVITED)
}

/// Returns some keys, and whether they are the last ones.
fn next_slice(
    live: &mut LiveIndex,
    keys: &Database,
    now: Now,
    is_meant: impl Fn(&[u8]) -> bool,
) -> (Vec<Vec<u8>>, bool) {
    let budget = &mut Budget::of_ns(SLICE_NS);
    if live.refresh_due(keys, now, budget).is_err() {
        return (Vec::new(), false);
    }
    live.continue_scan(keys, now, budget);
    let count = SLICE_KEYS + live.purge.slices / SLICES_PER_KEY;
    let mut next = live.purge.next;
    let found = live.index().keys_from(next).filter(|(_, key)| is_meant(key)).take(count);
    let doomed = Vec::from_iter(found.inspect(|(id, _)| next = id + 1).map(|(_, key)| key.to_vec()));
    live.purge.next = next;
    live.purge.slices += 1;
    let is_last = doomed.len() < count && !live.is_scanning();
    (doomed, is_last)
}
