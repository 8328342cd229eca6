//! The record that a destination of `shoal copy` keeps with its data.
//! It is the argument of an ECHO in streams and append-only files, and the field [`AUX`] of snapshots.
//!
//! ```text
//! shoal-copy-1 STATE SEQUENCE TIME SLOTS
//! PEER
//! POSITION
//! ```

use shoal_protocol::SlotRanges;
use std::fmt;

pub const AUX: &str = "shoal-copy";
const PREFIX: &str = "shoal-copy-1 ";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyState {
    /// Clients can write.
    #[default]
    Open,
    /// The data are incomplete.
    Copying,
    Following,
    /// A switch has moved the clients to the peer.
    Retired,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyRecord {
    pub state: CopyState,
    /// The number of the last batch. All shards have the same one.
    pub sequence: u64,
    /// The data have all writes of the source up to this time.
    /// It is in milliseconds since 1970, and 0 while they are incomplete.
    pub time_ms: u64,
    /// The slots whose keys have all batches up to the last one.
    pub slots: SlotRanges,
    /// The name of the other side, in one line.
    pub peer: String,
    /// The place in the source's streams. Only the copy reads it.
    pub position: String,
}

impl CopyState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Copying => "copying",
            Self::Following => "following",
            Self::Retired => "retired",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        [Self::Open, Self::Copying, Self::Following, Self::Retired]
            .into_iter()
            .find(|state| state.name() == name)
    }
}

impl CopyRecord {
    /// Returns `None` if the bytes are not a record.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let mut lines = str::from_utf8(bytes.strip_prefix(PREFIX.as_bytes())?).ok()?.splitn(3, '\n');
        let mut words = lines.next()?.split(' ');
        Some(Self {
            state: CopyState::named(words.next()?)?,
            sequence: words.next()?.parse().ok()?,
            time_ms: words.next()?.parse().ok()?,
            slots: SlotRanges::parse(words.next()?.as_bytes())?,
            peer: lines.next().filter(|peer| !peer.contains('\r'))?.to_owned(),
            position: lines.next()?.to_owned(),
        })
    }

    /// Whether the writes of clients are refused.
    pub fn is_closed(&self) -> bool {
        self.state != CopyState::Open
    }

    /// Whether both records come from the same batch.
    pub fn is_of_batch(&self, other: &Self) -> bool {
        (self.state, self.sequence, &self.position) == (other.state, other.sequence, &other.position)
    }
}

impl fmt::Display for CopyRecord {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { state, sequence, time_ms, slots, peer, position } = self;
        let state = state.name();
        let slots = slots.with_commas();
        let peer = peer.replace(['\r', '\n'], " ");
        write!(formatter, "{PREFIX}{state} {sequence} {time_ms} {slots}\n{peer}\n{position}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_their_texts() {
        for text in ["shoal-copy-1 following 7 1200 0-5,9\na file.yml\n{\n}", "shoal-copy-1 open 0 0 \n\n"] {
            assert_eq!(CopyRecord::parse(text.as_bytes()).unwrap().to_string(), text);
        }
        for text in
            ["shoal-copy-1 closed 0 0 \n\n", "shoal-copy-1 open 0 0\n\n", "shoal-copy-1 open 0 0 \na\r\n"]
        {
            assert_eq!(CopyRecord::parse(text.as_bytes()), None);
        }
    }
}
