//! The position that a member has acknowledged, as it is stored beside its data.
//!
//! A file of commands cannot show that its end is missing. So a record in another place must say how far it
//! has reached (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018). The
//! member writes the receipt after the sync of its data, and does not sync it. A power cut can make it too
//! old, but never too new.

use super::words::Words;
use super::{MemberId, Position};
use shoal_formats::crc64::crc64;
use std::fmt;

/// All texts have this length and a line end, so that each one replaces the last.
const LINE_BYTES: usize = 159;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    pub id: MemberId,
    pub position: Position,
    /// The size of the shard at that time.
    pub members: usize,
}

impl Receipt {
    /// Parses the text of [`fmt::Display`]. Returns `None` if it is damaged.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let mut words = Words::new(std::str::from_utf8(bytes).ok()?);
        let receipt = Self {
            id: words.named("id")?,
            position: words.named("position")?,
            members: words.named("members")?,
        };
        (words.named("checksum") == Some(crc64(receipt.fields().as_bytes()))).then_some(receipt)
    }

    fn fields(&self) -> String {
        let Self { id, position, members } = self;
        format!("id {id} position {position} members {members}")
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = self.fields();
        let line = format!("{fields} checksum {}", crc64(fields.as_bytes()));
        writeln!(formatter, "{line:LINE_BYTES$}")
    }
}
