//! The log of refused requests and logins, which ACL LOG shows.

use std::collections::VecDeque;

/// How many of the latest entries are compared with a new one.
const COMPARED_ENTRIES: usize = 10;
/// Equal refusals within this time are one entry.
const GROUPING_MS: u64 = 60_000;
/// The maximum number of bytes that an entry keeps of a key, a channel or a name.
const TEXT_BYTES_MAX: usize = 1024;

/// The place of a refused request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogContext {
    Toplevel,
    Multi,
    Lua,
}

impl LogContext {
    /// The word that ACL LOG shows.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Toplevel => "toplevel",
            Self::Multi => "multi",
            Self::Lua => "lua",
        }
    }
}

/// A refused request or login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// `command`, `key`, `channel` or `auth`.
    pub reason: &'static str,
    pub context: LogContext,
    /// The command, key or channel.
    pub object: Vec<u8>,
    pub user: Vec<u8>,
}

/// Equal refusals within a minute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub id: u64,
    pub refusal: Refusal,
    pub count: u64,
    /// The line of CLIENT LIST for the latest client.
    pub client: Vec<u8>,
    pub created_unix_ms: u64,
    pub updated_unix_ms: u64,
}

/// The latest refusals, newest first.
#[derive(Clone, Debug, Default)]
pub struct Log {
    entries: VecDeque<LogEntry>,
    next_id: u64,
}

impl Log {
    /// Adds a refusal. A new entry shortens the log to `length_max` entries, and an equal refusal does not.
    pub fn record(&mut self, mut refusal: Refusal, client: Vec<u8>, now_unix_ms: u64, length_max: usize) {
        refusal.object.truncate(TEXT_BYTES_MAX);
        refusal.user.truncate(TEXT_BYTES_MAX);
        let known = self.entries.iter().take(COMPARED_ENTRIES).position(|entry| {
            entry.refusal == refusal && now_unix_ms.abs_diff(entry.updated_unix_ms) <= GROUPING_MS
        });
        if let Some(entry) = known.and_then(|position| self.entries.remove(position)) {
            let count = entry.count + 1;
            self.entries.push_front(LogEntry { count, client, updated_unix_ms: now_unix_ms, ..entry });
            return;
        }
        self.entries.push_front(LogEntry {
            id: self.next_id,
            refusal,
            count: 1,
            client,
            created_unix_ms: now_unix_ms,
            updated_unix_ms: now_unix_ms,
        });
        self.next_id += 1;
        self.entries.truncate(length_max);
    }

    /// The entries, newest first.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &LogEntry> {
        self.entries.iter()
    }

    /// Removes all entries. Ids continue.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(object: &[u8]) -> Refusal {
        Refusal { reason: "key", context: LogContext::Toplevel, object: object.to_vec(), user: b"u".to_vec() }
    }

    fn summary(log: &Log) -> Vec<(u64, String, u64)> {
        let text = |entry: &LogEntry| String::from_utf8_lossy(&entry.refusal.object).into_owned();
        log.entries().map(|entry| (entry.id, text(entry), entry.count)).collect()
    }

    #[test]
    fn equal_refusals_are_one_entry() {
        let mut log = Log::default();
        for (object, now) in [(b"a", 0), (b"b", 10), (b"a", 60_000), (b"b", 60_011)] {
            log.record(refusal(object), Vec::new(), now, 3);
        }
        let expected = [(2, "b".to_owned(), 1), (0, "a".to_owned(), 2), (1, "b".to_owned(), 1)];
        assert_eq!(summary(&log), expected, "the second refusal of b came more than a minute later");
        log.record(refusal(b"c"), Vec::new(), 60_012, 3);
        assert_eq!(summary(&log).len(), 3, "the oldest entry is deleted");
        log.record(refusal(b"c"), Vec::new(), 60_012, 1);
        assert_eq!(summary(&log).len(), 3, "a lower limit applies from the next entry on");
        log.clear();
        log.record(refusal(&[b'x'; 5000]), Vec::new(), 60_013, 0);
        assert_eq!(log.entries().len(), 0);
    }
}
