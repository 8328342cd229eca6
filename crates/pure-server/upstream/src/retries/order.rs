//! The order of a client's requests while some of them are sent again.
//!
//! A server can refuse one request and run the next one, for example if a slot moves away and back between
//! them. So:
//!
//! 1. After a refusal, the client's new requests wait for all replies.
//! 2. The refused request is held until the later ones on its connection have their replies.
//! 3. If one of these has changed a key of the held request, or may have, the held request gets its error and
//!    never runs. If it has only read the key, it is held too.
//! 4. Held requests of one home leave together only for the same connection.
//!    The others follow after their replies.

use super::holds::{Held, Holds};
use crate::expected::{Expected, Recipient};
use crate::resending::{Delivery, may_send_again};
use crate::state::State;
use shoal_server_core::Handle;
use std::collections::{BTreeSet, VecDeque};

/// Whether a held request must run before another one of its client.
/// A request without keys concerns its whole home.
pub(super) fn precedes(held: &Held, to: &Recipient, home: usize, keys: &BTreeSet<Vec<u8>>) -> bool {
    held.target.home == home
        && held.position().0 < to.number
        && (held.keys.is_empty() || keys.is_empty() || !held.keys.is_disjoint(keys))
}

/// Whether no request on its way can still overtake the held requests of a client.
pub(super) fn is_way_clear(holds: &Holds, state: &State, client: Handle) -> bool {
    let mut checked = BTreeSet::new();
    let is_free = |held: &Held| {
        let Some(link) = held.named.as_ref().and_then(|named| named.on_link) else { return false };
        let mut open = state.link(link).requests().iter().rev().filter_map(|expected| expected.to);
        !checked.insert(link) || open.all(|to| to.client != client)
    };
    !holds.awaits_probe(client) && (!state.client(client).has_sent() || holds.of(client).iter().all(is_free))
}

/// Whether each request of a failed connection is lost.
/// Sent again, it could run twice, or after a later request of its client that may have run.
pub(super) fn find_lost(expected: &VecDeque<Expected>, delivery: Delivery) -> Vec<bool> {
    let mut writers = BTreeSet::new();
    let mut is_lost = vec![false; expected.len()];
    for (expected, is_lost) in expected.iter().zip(&mut is_lost).rev() {
        let client = expected.to.map(|to| to.client.0);
        let is_harmless = may_send_again(delivery, expected.effect());
        *is_lost = !is_harmless || client.is_some_and(|client| writers.contains(&client));
        if !is_harmless {
            writers.extend(client);
        }
    }
    is_lost
}
