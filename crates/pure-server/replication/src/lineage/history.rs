//! The little that a server tells about its data before it sends any: two IDs, an offset, and whether it has
//! keys. A replica, a restarted cluster primary and a Sentinel decide with it whether one server may copy
//! another.

use super::{DataPoint, Lineage, Successor, compare};
use crate::id::ReplicationId;
use shoal_protocol::SlotRanges;

/// A lineage of at most two streams, with the facts that describe a server if the lineages show nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    lineage: Lineage,
    /// The offset of the last byte.
    offset: u64,
    has_keys: bool,
}

/// The data of another server, seen from a server with keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// Its stream contains this one.
    Complete,
    /// It has left the common stream before the end of this one.
    Behind,
    /// It has keys, no common ID, and a shorter stream.
    Shorter,
    /// It has keys and no common ID. Its stream is long enough to continue this one.
    Unrelated,
    /// It has no keys and no common ID. Its stream is too short for their deletion.
    Lost,
    /// It has no keys and no common ID. Its stream is longer, so it may have deleted them.
    Emptied,
}

impl History {
    /// `offset` is that of the last byte of the stream `id`. `second` has the previous ID, and the first
    /// offset for which it is not valid.
    pub fn new(
        id: Option<ReplicationId>,
        offset: u64,
        second: Option<(ReplicationId, u64)>,
        has_keys: bool,
    ) -> Self {
        Self { lineage: Lineage::of_ids(id, offset, second), offset, has_keys }
    }

    /// The history of a server whose IDs are not known, as on the cluster bus.
    pub fn at_offset(offset: u64, has_keys: bool) -> Self {
        Self::new(None, offset, None, has_keys)
    }

    pub fn compare(&self, other: &Self) -> Comparison {
        if self.is_contained_in(other) {
            return Comparison::Complete;
        }
        match (self.common_end(other), other.has_keys) {
            (Some(_), _) => Comparison::Behind,
            (None, true) if other.offset < self.offset => Comparison::Shorter,
            (None, true) => Comparison::Unrelated,
            (None, false) if other.offset <= self.offset => Comparison::Lost,
            (None, false) => Comparison::Emptied,
        }
    }

    /// The first offset that the two streams do not share. `None` without a common ID.
    pub fn common_end(&self, other: &Self) -> Option<u64> {
        let (_, last) = self.lineage.last_common_offset(&other.lineage, &SlotRanges::all())?;
        Some(last.saturating_add(1))
    }

    pub(crate) fn has_stream(&self, id: ReplicationId) -> bool {
        self.lineage.streams().any(|known| known == id)
    }

    /// Data that have not changed since their stream has branched have a place in both streams.
    fn is_contained_in(&self, other: &Self) -> bool {
        let slots = SlotRanges::all();
        let successor = Successor { slots: &slots, lineage: &other.lineage };
        let mut streams = self.lineage.ancestors.iter().filter(|stream| stream.last >= self.offset);
        streams.any(|stream| {
            compare(&[DataPoint::at(Some(stream.id), self.offset, slots.clone())], &[successor]).is_proof()
        })
    }
}

impl Comparison {
    /// Whether the other server certainly lacks writes.
    pub fn lacks_writes(self) -> bool {
        matches!(self, Self::Behind | Self::Shorter | Self::Lost)
    }
}

#[cfg(test)]
mod tests {
    use super::Comparison::*;
    use super::*;

    /// Each word is the digit of an ID, or `?`, and its end. The present ID comes first.
    fn history(text: &str) -> History {
        let mut ids = text.split(' ').filter_map(|word| {
            let id =
                if word.starts_with('?') { None } else { ReplicationId::parse(&[word.as_bytes()[0]; 40]) };
            Some((id, word[1..].parse::<u64>().ok()?))
        });
        let (id, end) = ids.next().unwrap();
        let second = ids.next().map(|(id, end)| (id.unwrap(), end));
        History::new(id, end - 1, second, !text.ends_with("empty"))
    }

    #[test]
    fn the_cases() {
        for (case, own, other, expected) in [
            ("a primary that kept running", "a100", "a150", Complete),
            ("it has deleted all keys", "a100", "a150 empty", Complete),
            ("a restart with all data", "a100", "b100 a100", Complete),
            ("a restart from an old file", "a100", "b50 a50", Behind),
            ("the same, with new writes", "a100", "b500 a50", Behind),
            ("a file from before the last failover", "b100 a80", "c50 a50", Behind),
            ("a promoted replica that lagged", "a100", "b120 a90", Behind),
            ("a promotion without later writes", "b80 a80", "a200", Complete),
            ("a promotion with later writes", "b81 a80", "a200", Behind),
            ("a torn file", "a100", "b90", Shorter),
            ("a file without an offset", "?100", "?1", Shorter),
            ("the same offset on the bus", "?100", "?100", Unrelated),
            ("two missed failovers, or a stranger", "a100", "c300 b200", Unrelated),
            ("a restart without files", "a100", "b1 empty", Lost),
            ("the same, and no offset at the replica", "?1", "?1 empty", Lost),
            ("a deletion that the replica has missed", "?100", "?101 empty", Emptied),
        ] {
            assert_eq!(history(own).compare(&history(other)), expected, "{case}");
        }
    }
}
