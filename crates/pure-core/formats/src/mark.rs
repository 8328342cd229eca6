//! The marks that give the replication stream times for a backup.
//! Each is the argument of an ECHO, which every replica can read.
//!
//! ```text
//! shoal-mark-1 TIME CONFIRMED LEASE first|next [OWN;IMPORTING;MIGRATING]
//! ```

use std::fmt;

pub const PREFIX: &str = "shoal-mark-1 ";
/// The times of marks are multiples of this. So the marks of all shards divide their changes at the same
/// moments.
pub const STEP_MS: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamTimestamp<'a> {
    /// The changes up to the next mark were made in the step that begins at this time.
    pub time_ms: u64,
    /// The offset up to which a majority has the stream. `None` without `durability`.
    pub confirmed: Option<u64>,
    /// The time for which marks will follow, also from a promoted replica.
    pub lease_s: u64,
    /// The changes since the previous mark may have had no marks.
    pub is_first: bool,
    /// The own, importing and migrating slots of a cluster node, each as a text such as `5,7-9`.
    /// Only a change repeats them.
    pub slots: Option<[&'a str; 3]>,
}

impl<'a> StreamTimestamp<'a> {
    /// Returns `None` if the bytes are not a mark.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut words = str::from_utf8(bytes.strip_prefix(PREFIX.as_bytes())?).ok()?.split(' ');
        Some(Self {
            time_ms: words.next()?.parse().ok()?,
            confirmed: words.next()?.parse().ok(),
            lease_s: words.next()?.parse().ok()?,
            is_first: words.next()? == "first",
            slots: words.next().and_then(|slots| slots.split(';').collect::<Vec<_>>().try_into().ok()),
        })
    }
}

impl fmt::Display for StreamTimestamp<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let confirmed = self.confirmed.map_or_else(|| "all".to_owned(), |offset| offset.to_string());
        let place = if self.is_first { "first" } else { "next" };
        write!(formatter, "{PREFIX}{} {confirmed} {} {place}", self.time_ms, self.lease_s)?;
        self.slots.map_or(Ok(()), |slots| write!(formatter, " {}", slots.join(";")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_keep_their_texts() {
        for text in ["shoal-mark-1 1200 all 10 first", "shoal-mark-1 1300 77 3600 next 0-5,9;;5"] {
            assert_eq!(StreamTimestamp::parse(text.as_bytes()).unwrap().to_string(), text);
        }
        assert_eq!(StreamTimestamp::parse(b"shoal-mark-1 1200 all 10"), None);
    }
}
