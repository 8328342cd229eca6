//! Finds many entries by their ids. A search in the log decodes half of a node, but the next pending entry is
//! mostly close behind.

use super::log::{Entries, Log};
use super::node::StreamEntry;
use shoal_formats::stream_id::StreamId;

/// The number of entries that are passed before a new search begins.
const STEPS_MAX: usize = 8;

/// Finds entries in any order, and is fast for ascending ids.
#[derive(Debug)]
pub struct Seeker<'a> {
    log: &'a Log,
    /// The last wanted id, the first entry from there on, and the entries behind that one.
    place: Option<(StreamId, StreamEntry<'a>, Entries<'a>)>,
}

impl<'a> Seeker<'a> {
    pub fn new(log: &'a Log) -> Self {
        Self { log, place: None }
    }

    /// `None` if the entry was deleted, or has never existed.
    pub fn find(&mut self, id: StreamId) -> Option<StreamEntry<'a>> {
        let near = self.place.take().filter(|(wanted, ..)| *wanted <= id).and_then(|(_, first, mut rest)| {
            let mut next = std::iter::once(first).chain(rest.by_ref().take(STEPS_MAX));
            Some((next.find(|entry| entry.id >= id)?, rest))
        });
        let (entry, rest) = near.or_else(|| {
            let mut rest = self.log.entries(id, StreamId::MAX);
            Some((rest.next()?, rest))
        })?;
        let found = (entry.id == id).then(|| entry.clone());
        self.place = Some((id, entry, rest));
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::EncodingLimits;

    #[test]
    fn it_finds_what_the_log_contains_in_any_order() {
        let mut log = Log::default();
        let id = |ms| StreamId::new(ms, 0);
        for ms in 1..=500 {
            log.append(id(ms * 2), &[b"field", b"value"], &EncodingLimits::default()).unwrap();
        }
        log.delete(&Vec::from_iter((300..420).chain([2, 1000]).map(id)));
        for step in [0, 1, 2, 15, 16, 17, 18, 19, 230, 1009] {
            let mut seeker = Seeker::new(&log);
            for wanted in (0..1200).map(|turn| id(turn * step % 1010)) {
                let expected = log.contains(wanted).then_some(wanted);
                assert_eq!(seeker.find(wanted).map(|entry| entry.id), expected, "steps of {step}");
            }
        }
    }
}
