//! The entry of a span in the slow log. It has the keys and the number of shards.

use crate::forwarding::{Operation, Origin};
use crate::surroundings::Below;
use shoal_protocol::{CommandId, ErrorReply, OwnedRequest, keys};
use shoal_state_machine::Monotonic;

/// The number of keys in an entry.
const LOGGED_KEYS_MAX: usize = 16;

/// Records the duration and the error of a query for all shards. A forwarding port has its own statistics.
pub(super) fn record_query(below: &mut Below<'_>, operation: &Operation, since: Monotonic, reply: &[u8]) {
    let shards =
        below.view().map_or(0, |view| view.nodes.iter().filter(|node| !node.slots.is_empty()).count());
    record_if_slow(below, operation, since, shards);
    if matches!(operation.origin, Origin::OrdinaryPort) {
        let id = operation.requests[0].0.id;
        let stats = &mut below.base.core_mut().stats;
        stats.command(id).duration_us += below.now.monotonic.0.saturating_sub(since.0);
        if let Some(text) = reply.strip_prefix(b"-") {
            stats.command(id).failed_calls += 1;
            stats.count_error(&ErrorReply::with_words("{}", &[text]).code());
        }
    }
}

pub(super) fn record_if_slow(below: &mut Below<'_>, operation: &Operation, since: Monotonic, shards: usize) {
    let duration_us = below.now.monotonic.0.saturating_sub(since.0);
    let is_slow =
        u64::try_from(below.config().slowlog_log_slower_than_us).is_ok_and(|limit| duration_us >= limit);
    let (command, mut words) = match operation.requests.as_slice() {
        _ if !is_slow || operation.session(below.base).is_none() => return,
        [(command, words)] if !operation.is_transaction() => {
            (*command, words.iter().take(LOGGED_KEYS_MAX).map(<[u8]>::to_vec).collect())
        }
        requests => {
            let mut words = vec![b"EXEC".to_vec()];
            for (command, own) in requests {
                keys::for_each(command, &own.request(), |key| words.push(key.to_vec()));
            }
            words.dedup();
            // The row of EXEC keeps it out of the slow log.
            (CommandId::Multi.row(), words)
        }
    };
    words.truncate(LOGGED_KEYS_MAX);
    words.push(format!("... (across {shards} shards)").into_bytes());
    let Some(session) = below.core_mut().clients.take(operation.client) else { return };
    let request = OwnedRequest::new(words);
    below.base.core_mut().record_if_slow(below.now, &session, command, &request.as_request(), duration_us);
    below.core_mut().clients.put_back(operation.client, session);
}
