//! Checks the data of replicas. At each offset of a stream, a replica must hold the same data as its primary
//! held there.
//!
//! A stream has a name. It contains notes with the digests of the data at its offsets, as its primary had
//! them. A stream starts without data or where another stream ended, for example at a promotion or a restart.
//! The bytes between two notes do not change the data until the change of the second note is complete. So the
//! data at an offset are those of the last note before it. If several changes happened between two notes, the
//! data between these notes are unknown.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The replication position and the data of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Point {
    pub id: String,
    pub offset: u64,
    pub digest: String,
}

#[derive(Debug, Default)]
pub(super) struct Streams {
    all: BTreeMap<String, Stream>,
}

#[derive(Debug, Default)]
struct Stream {
    /// The previous stream, and the first offset that does not belong to it.
    before: Option<(String, u64)>,
    digests: BTreeMap<u64, Note>,
}

#[derive(Debug)]
struct Note {
    digest: String,
    /// Whether the data have changed at most once since the previous note.
    is_single: bool,
}

impl Streams {
    /// Records the position of a primary. `before` is the previous stream, and the offset at which it ended.
    /// `is_single` tells whether the data have changed at most once since the last note.
    ///
    /// # Errors
    /// The same position was recorded with other data.
    pub fn record(
        &mut self,
        point: &Point,
        before: Option<(String, u64)>,
        is_single: bool,
    ) -> Result<(), String> {
        let stream = self.all.entry(point.id.clone()).or_default();
        if stream.before.is_none() {
            stream.before = before;
        }
        let digest = point.digest.clone();
        match stream.digests.entry(point.offset) {
            Entry::Vacant(entry) => {
                entry.insert(Note { digest, is_single });
                Ok(())
            }
            Entry::Occupied(entry) if entry.get().digest == digest => Ok(()),
            Entry::Occupied(_) => {
                Err(format!("{}:{} has been written twice, with different data", point.id, point.offset))
            }
        }
    }

    /// Checks the position of a replica. Returns false if the expected data are unknown.
    ///
    /// # Errors
    /// The data differ from those of the primary at this offset.
    pub fn check(&self, point: &Point) -> Result<bool, String> {
        let (mut id, mut offset) = (&point.id, point.offset);
        let mut is_known = true;
        // Each step leads to an older stream. Cycles are impossible, because all names are new.
        for _ in 0..=self.all.len() {
            let Some(stream) = self.all.get(id) else { break };
            let next = stream.digests.range(offset.saturating_add(1)..).next();
            is_known &= next.is_none_or(|(_, note)| note.is_single);
            match stream.digests.range(..=offset).next_back() {
                Some((_, note)) if note.digest == point.digest => return Ok(true),
                Some((&at, _)) if is_known || at == point.offset => {
                    let next = next.map_or(0, |(&next, _)| next);
                    return Err(format!(
                        "the data at {}:{} are not those that its primary had there, by the notes of {id} at {at} and \
                         {next}",
                        point.id, point.offset
                    ));
                }
                Some(_) => return Ok(false),
                None => {}
            }
            let Some((older, end)) = &stream.before else { break };
            (id, offset) = (older, offset.min(end.saturating_sub(1)));
        }
        if is_known { Err(format!("no server has written {}:{}", point.id, point.offset)) } else { Ok(false) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(id: &str, offset: u64, digest: &str) -> Point {
        Point { id: id.to_owned(), offset, digest: digest.to_owned() }
    }

    #[test]
    fn positions_and_data() {
        let mut streams = Streams::default();
        streams.record(&point("a", 0, "nothing"), None, true).unwrap();
        streams.record(&point("a", 30, "x"), None, true).unwrap();
        streams.record(&point("a", 45, "z"), None, true).unwrap();
        streams.record(&point("b", 40, "y"), Some(("a".to_owned(), 36)), true).unwrap();
        for (at, digest) in [(("a", 0), "nothing"), (("a", 29), "nothing"), (("a", 31), "x")] {
            assert_eq!(streams.check(&point(at.0, at.1, digest)), Ok(true));
        }
        assert_eq!(streams.check(&point("b", 35, "x")), Ok(true));
        assert_eq!(streams.check(&point("b", 41, "y")), Ok(true));
        for (at, digest) in [(("b", 41), "x"), (("c", 1), "x"), (("a", 29), "x"), (("b", 37), "z")] {
            assert!(streams.check(&point(at.0, at.1, digest)).is_err(), "{at:?}");
        }
        assert!(streams.record(&point("a", 30, "z"), None, true).is_err());
    }

    #[test]
    fn several_changes_at_once() {
        let mut streams = Streams::default();
        streams.record(&point("a", 10, "x"), None, true).unwrap();
        streams.record(&point("a", 30, "y"), None, false).unwrap();
        assert_eq!(streams.check(&point("a", 20, "between")), Ok(false));
        assert_eq!(streams.check(&point("a", 20, "x")), Ok(true));
        for offset in [10, 30, 31] {
            assert!(streams.check(&point("a", offset, "between")).is_err(), "{offset}");
        }
        streams.record(&point("b", 60, "y"), Some(("a".to_owned(), 41)), false).unwrap();
        assert_eq!(streams.check(&point("b", 50, "between")), Ok(false));
        assert!(streams.check(&point("b", 60, "between")).is_err());
        assert!(streams.check(&point("b", 30, "between")).is_err());
    }
}
