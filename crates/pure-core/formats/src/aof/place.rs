//! Annotations that connect the append-only file with the replication stream.
//!
//! ```text
//! #REPL:0123456789012345678901234567890123456789 1234 0       replication ID, offset, selected database
//! #REPL:                                                       the position is unknown from here on
//! ```
//!
//! Each command after the annotation advances the offset by its length, because the stream has the same
//! bytes. If the stream differs, another annotation follows. Redis ignores these lines.

use crate::ReplicationPlace;
use shoal_protocol::number::parse_i64;
use std::fmt;

const PREFIX: &[u8] = b"#REPL:";

impl ReplicationPlace {
    /// The annotation for an unknown position.
    pub const END: &[u8] = b"#REPL:\r\n";

    /// Whether an annotation is about the position, even if the position is unknown or damaged.
    pub(super) fn is_stated_in(line: &[u8]) -> bool {
        line.starts_with(PREFIX)
    }

    /// Parses a line without its end. Returns `None` for other annotations.
    pub(super) fn parse(line: &[u8]) -> Option<Self> {
        let mut words = line.strip_prefix(PREFIX)?.split(|&byte| byte == b' ');
        let id = words.next()?.try_into().ok()?;
        let mut number = || words.next().and_then(parse_i64).and_then(|number| u64::try_from(number).ok());
        let offset = number()?;
        let database = number()?;
        words.next().is_none().then_some(Self { id, offset, database })
    }
}

impl fmt::Display for ReplicationPlace {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, offset, database } = self;
        write!(formatter, "#REPL:{} {offset} {database}\r\n", String::from_utf8_lossy(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_come_back() {
        let place = ReplicationPlace { id: [b'a'; 40], offset: 17, database: 3 };
        let line = place.to_string();
        assert_eq!(line, format!("#REPL:{} 17 3\r\n", "a".repeat(40)));
        assert_eq!(ReplicationPlace::parse(line.trim_end().as_bytes()), Some(place));
        let id = "a".repeat(40);
        for other in
            ["#TS:1".to_owned(), "#REPL:".to_owned(), format!("#REPL:{id} -1 0"), format!("#REPL:{id} 1 0 1")]
        {
            assert_eq!(ReplicationPlace::parse(other.as_bytes()), None, "{other}");
        }
    }
}
