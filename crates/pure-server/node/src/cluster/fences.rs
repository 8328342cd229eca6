//! Keeps the late keys of an abandoned MIGRATE from replacing newer values.
//!
//! The system still delivers what a source has sent before its timeout or its crash. By then, a second
//! attempt may have moved the key, and clients may have changed it. A source gets a reply on each new
//! connection before it sends keys. So the ids of the clients have the order of the attempts, and the target
//! refuses a connection that a later one has overtaken.

use std::collections::BTreeMap;

/// The lowest id of a client that may still restore keys, by slot. There is at most one entry for each slot.
#[derive(Debug, Default)]
pub(crate) struct Fences(BTreeMap<u16, u64>);

impl Fences {
    /// Shuts out the clients below this id.
    pub fn raise(&mut self, slot: u16, client_id: u64) {
        let fence = self.0.entry(slot).or_default();
        *fence = client_id.max(*fence);
    }

    pub fn shuts_out(&self, slot: u16, client_id: u64) -> bool {
        self.0.get(&slot).is_some_and(|fence| client_id < *fence)
    }
}
