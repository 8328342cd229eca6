//! Remembers the streams that have consumer groups, because workers change these without an event.

use crate::choice::Key;
use crate::live::batch::DestinationCommand;
use crate::live::fetching::payload_of;
use shoal_formats::dump_payload;
use shoal_formats::rdb::{Element, ValueEvent};
use std::collections::BTreeSet;

/// With more streams, each change of a group needs a pass over all keys.
const STREAMS_MAX: usize = 100_000;

#[derive(Default)]
pub(super) struct GroupedStreams {
    keys: BTreeSet<Key>,
    is_incomplete: bool,
}

impl GroupedStreams {
    /// Takes the step for a key that was read. A new group has an event, so its stream is read too.
    pub fn see(&mut self, step: &DestinationCommand) {
        let key = || (step.call.database as u64, step.call.words.get(1).to_vec());
        if has_groups(payload_of(step)) {
            if self.keys.len() < STREAMS_MAX {
                self.keys.insert(key());
            } else {
                self.is_incomplete |= !self.keys.contains(&key());
            }
        } else if !self.keys.is_empty() {
            self.keys.remove(&key());
        }
    }

    /// Returns `None` if there are too many.
    pub fn keys(&self) -> Option<&BTreeSet<Key>> {
        (!self.is_incomplete).then_some(&self.keys)
    }
}

fn has_groups(payload: &[u8]) -> bool {
    let Ok(mut reader) = dump_payload::read(payload, false) else { return false };
    if !matches!(reader.next(), Ok(Some(ValueEvent::Open { layout, .. })) if layout.is_stream()) {
        return false;
    }
    loop {
        match reader.next() {
            // A stream that cannot be parsed may have groups.
            Ok(Some(ValueEvent::Element(Element::Group { .. }))) | Err(_) => return true,
            Ok(Some(ValueEvent::Element(_))) => {}
            Ok(_) => return false,
        }
    }
}
