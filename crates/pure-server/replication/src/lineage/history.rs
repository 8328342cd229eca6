//! Compares the data of two servers without `durability`. A replica, a restarted cluster primary and a
//! Sentinel all decide with it whether one server may copy the other.

use crate::id::ReplicationId;

/// The stream that has led to the data of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct History {
    /// `None` if the ID is not known, as on the cluster bus.
    pub id: Option<ReplicationId>,
    /// The offset of the next byte.
    pub end: u64,
    /// The previous ID, and the first offset for which it is not valid.
    pub second: Option<(ReplicationId, u64)>,
    pub has_keys: bool,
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
    /// The history of a server whose IDs are not known. `offset` is that of the last byte.
    pub fn at_offset(offset: u64, has_keys: bool) -> Self {
        Self { id: None, end: offset.saturating_add(1), second: None, has_keys }
    }

    pub fn compare(&self, other: &Self) -> Comparison {
        match (self.common_end(other), other.has_keys) {
            (Some(common_end), _) if common_end < self.end => Comparison::Behind,
            (Some(_), _) => Comparison::Complete,
            (None, true) if other.end < self.end => Comparison::Shorter,
            (None, true) => Comparison::Unrelated,
            (None, false) if other.end <= self.end => Comparison::Lost,
            (None, false) => Comparison::Emptied,
        }
    }

    /// The first offset that the two streams do not share. `None` without a common ID.
    pub fn common_end(&self, other: &Self) -> Option<u64> {
        self.ids().find_map(|(id, end)| Some(end.min(other.end_of(id)?)))
    }

    /// The first offset for which an ID is not valid here.
    pub(crate) fn end_of(&self, id: ReplicationId) -> Option<u64> {
        self.ids().find(|&(known, _)| known == id).map(|(_, end)| end)
    }

    fn ids(&self) -> impl Iterator<Item = (ReplicationId, u64)> {
        self.id.map(|id| (id, self.end)).into_iter().chain(self.second)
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
            Some((id, word[1..].parse().ok()?))
        });
        let (id, end) = ids.next().unwrap();
        let second = ids.next().map(|(id, end)| (id.unwrap(), end));
        History { id, end, second, has_keys: !text.ends_with("empty") }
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
