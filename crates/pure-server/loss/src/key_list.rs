//! The file with the keys of one loss. It consists of RESP arrays:
//!
//! ```text
//! shoal-loss-1 compared|uncompared SLOTS LINEAGE STREAM OFFSET
//! lost DATABASE KEY DIGEST | conflict DATABASE KEY | deleted DATABASE KEY DIGEST
//! end
//! ```
//!
//! `lost` and `conflict` have the order of the keys in the last copy, so a recovery reads both files side by
//! side. `deleted` follows them. `DIGEST` is that of the outdated value, and is empty for a missing key, or
//! for a deletion that is a conflict.

use crate::evidence::{Finding, Version};
use shoal_protocol::SlotRanges;
use shoal_protocol::value::{Decoder, Value, encode_request};
use shoal_replication::{DataPoint, Lineage, ReplicationId, Successor, compare};

const SIGNATURE: &[u8] = b"shoal-loss-1";

/// The facts about the last copy as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyListHead {
    /// The records name each affected key. Otherwise there are none, and each key of `slots` can be affected.
    pub is_compared: bool,
    pub slots: SlotRanges,
    /// The history of the last copy, with its last stream. It is `None` if that is not the history of the
    /// servers that get the keys.
    pub lineage: Option<Lineage>,
    /// The stream and the offset of its last change. Data that contain this place lack nothing.
    pub last_change: Option<(ReplicationId, u64)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRecord {
    /// A key of the last copy.
    Saved {
        database: u64,
        key: Vec<u8>,
        finding: Finding,
    },
    /// A lost write has deleted this key.
    Deleted {
        database: u64,
        key: Vec<u8>,
        /// `None` makes the key a conflict.
        outdated: Option<Version>,
    },
    End,
}

impl KeyListHead {
    /// Whether this last copy has each write of the other one. Its values are then at least as new.
    pub fn contains(&self, other: &Self) -> bool {
        let Some(lineage) = &self.lineage else { return false };
        let Some((id, offset)) = other.last_change else { return false };
        let slots = self.slots.intersection(&other.slots);
        let point = DataPoint::at(Some(id), offset, slots.clone());
        !slots.is_empty() && compare(&[point], &[Successor { slots: &slots, lineage }]).is_proof()
    }

    pub fn encode(&self) -> Vec<u8> {
        let state = if self.is_compared { "compared" } else { "uncompared" };
        let slots = self.slots.with_commas();
        let lineage = self.lineage.as_ref().map(ToString::to_string).unwrap_or_default();
        let stream = self.last_change.map(|(id, _)| id.to_string()).unwrap_or_default();
        let offset = self.last_change.map_or(0, |(_, offset)| offset).to_string();
        let texts = [state, &slots, &lineage, &stream, &offset].map(str::as_bytes);
        let mut bytes = Vec::new();
        encode_request(&[&[SIGNATURE][..], &texts].concat(), &mut bytes);
        bytes
    }

    pub(crate) fn decode(array: &Value) -> Option<Self> {
        let [SIGNATURE, state, slots, lineage, stream, offset, ..] = words_of(array)?[..] else {
            return None;
        };
        Some(Self {
            is_compared: state == b"compared",
            slots: SlotRanges::parse(slots)?,
            lineage: if lineage.is_empty() { None } else { Some(Lineage::parse(lineage)?) },
            last_change: ReplicationId::parse(stream).zip(number(offset)),
        })
    }
}

impl KeyRecord {
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let (kind, database, key, outdated) = match self {
            Self::Saved { database, key, finding: Finding::Lost { outdated } } => {
                ("lost", database, key, *outdated)
            }
            Self::Saved { database, key, finding: Finding::Conflict } => ("conflict", database, key, None),
            Self::Deleted { database, key, outdated } => ("deleted", database, key, *outdated),
            Self::End => return encode_request(&["end"], bytes),
        };
        let database = database.to_string();
        let digest = outdated.map(|version| version.digest.to_string()).unwrap_or_default();
        encode_request(&[kind.as_bytes(), database.as_bytes(), key, digest.as_bytes()], bytes);
    }

    pub(crate) fn decode(array: &Value) -> Option<Self> {
        let words = words_of(array)?;
        let [kind, database, key, digest] = words[..] else {
            return (words == [b"end"]).then_some(Self::End);
        };
        let database = number(database)?;
        let key = key.to_vec();
        let version = || number(digest).map(|digest| Version { digest, is_linked: false });
        let finding = match kind {
            b"lost" if digest.is_empty() => Finding::Lost { outdated: None },
            b"lost" => Finding::Lost { outdated: Some(version()?) },
            b"conflict" => Finding::Conflict,
            b"deleted" => return Some(Self::Deleted { database, key, outdated: version() }),
            _ => return None,
        };
        Some(Self::Saved { database, key, finding })
    }
}

/// Reads any bytes as a key list.
///
/// # Panics
/// An accepted record does not survive its encoding.
pub fn fuzz_key_list(bytes: &[u8]) {
    let arrays = |bytes: &[u8]| {
        let mut decoder = Decoder::default();
        decoder.feed(bytes);
        std::iter::from_fn(move || decoder.next_value().ok()?)
    };
    for array in arrays(bytes) {
        drop(KeyListHead::decode(&array));
        if let Some(record) = KeyRecord::decode(&array) {
            let mut encoded = Vec::new();
            record.encode(&mut encoded);
            assert_eq!(arrays(&encoded).next().as_ref().and_then(KeyRecord::decode), Some(record));
        }
    }
}

fn words_of(array: &Value) -> Option<Vec<&[u8]>> {
    array.as_elements()?.iter().map(Value::as_bytes).collect()
}

fn number(word: &[u8]) -> Option<u64> {
    str::from_utf8(word).ok()?.parse().ok()
}
