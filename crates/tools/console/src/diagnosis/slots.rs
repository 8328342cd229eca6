//! The keys or the load of all slots, as the manager measures them.

use crate::nodes::{Peer, TIMEOUT, ask_all};
use serde_json::{Value as Json, json};
use shoal_client::Timeouts;
use shoal_manager::Access;
use shoal_protocol::cluster_nodes::{Node, parse_address};
use shoal_protocol::slot::SLOT_COUNT;

/// Returns one figure for each slot, or null where the owner gives none. `by` is `keys`, `bytes` or `load`.
/// The load is the processor time in microseconds since the owner began to count.
pub(crate) fn slots(access: &Access, primaries: &[Peer], by: &str) -> Json {
    let answers = ask_all(primaries, |peer| {
        let (host, port, _) = parse_address(&peer.address).unwrap_or_default();
        let slots = peer.slots.iter().flat_map(|(first, last)| *first..=*last).collect();
        let owner = Node { slots, ..Node::at(&host, port) };
        let figures =
            access.measure_slots(&owner, by, Timeouts::all(TIMEOUT)).map_err(|error| error.to_string())?;
        Ok(owner.slots.into_iter().zip(figures))
    });
    let mut figures = vec![None; SLOT_COUNT.into()];
    for (slot, figure) in answers.found.into_iter().flat_map(|(_, found)| found) {
        figures[usize::from(slot)] = Some(figure);
    }
    json!({"figures": figures, "missing": answers.missing})
}
