//! Replication IDs.

use shoal_state_machine::Rng;
use std::fmt;

/// The number of characters that all IDs of one dataset have in common. Sentinels recognise the data by them.
const ORIGIN_CHARACTERS: usize = 16;

/// The ID of a replication history, with 40 hexadecimal characters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicationId([u8; 40]);

impl ReplicationId {
    /// The ID that means "none". It consists of zeros.
    pub const NONE: Self = Self([b'0'; 40]);

    pub fn random(rng: &mut Rng) -> Self {
        Self(rng.hex_id())
    }

    /// Returns this ID with the first characters of an earlier ID of the same data.
    #[must_use]
    pub fn descending_from(mut self, earlier: Self) -> Self {
        self.0[..ORIGIN_CHARACTERS].copy_from_slice(&earlier.0[..ORIGIN_CHARACTERS]);
        self
    }

    /// Parses an ID of exactly 40 printable characters without spaces.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let id: [u8; 40] = text.try_into().ok()?;
        id.iter().all(u8::is_ascii_graphic).then_some(Self(id))
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub fn to_bytes(self) -> [u8; 40] {
        self.0
    }

    /// Whether the text is this ID. The comparison ignores case.
    pub fn matches(&self, text: &[u8]) -> bool {
        self.0.eq_ignore_ascii_case(text)
    }
}

impl fmt::Display for ReplicationId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&String::from_utf8_lossy(&self.0))
    }
}

impl fmt::Debug for ReplicationId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}
