//! Reads the writes that a node has in its backlog, and that its new primary lacks.
//! A former primary or member also saves them as commands, before a full synchronisation drops them.

use crate::base::Below;
use shoal_change_log::{StreamLog, changed_keys_of, encoded};
use shoal_protocol::Request;
use shoal_protocol::number::parse_i64;
use shoal_protocol::request::{Limits, RequestReader};
use shoal_replication::Stream;
use std::collections::BTreeSet;

const FILE_NAME: &str = "discarded-writes.resp";
/// New writes replace the older ones if the file would be larger. Writes beyond this size are only counted.
const FILE_MAX_BYTES: usize = 64 * 1024 * 1024;

/// The end of a stream. Deletions by expiry and eviction are not among its writes.
#[derive(Debug)]
pub(super) struct Tail {
    script: Script,
    /// The bytes at its beginning that the backlog no longer has.
    missing_bytes: u64,
    /// The keys of the writes. `None` if one of them changes more than the keys that it names.
    keys: Option<BTreeSet<Vec<u8>>>,
}

/// The commands for the file.
#[derive(Debug, Default)]
struct Script {
    bytes: Vec<u8>,
    saved: u64,
    skipped: u64,
    /// The database that `bytes` selects at its end.
    selected: Option<i64>,
    is_in_transaction: bool,
}

impl Tail {
    /// `from` is the first offset that the new primary lacks. Returns `None` if the stream is not recorded.
    pub fn read(log: &StreamLog, from: u64) -> Option<Self> {
        let is_removal = |offset| log.is_removal(offset);
        log.has_backlog().then(|| Self::of(log.bytes(), from, log.last_selected_database(), is_removal))
    }

    pub fn has_no_writes(&self) -> bool {
        self.missing_bytes == 0 && self.script.saved + self.script.skipped == 0
    }

    /// The keys of all writes, if they are known.
    pub fn into_keys(self) -> Option<BTreeSet<Vec<u8>>> {
        if self.missing_bytes == 0 { self.keys } else { None }
    }

    /// Adds the writes to the file.
    pub fn save(&self, below: &mut Below<'_>) {
        let Self { script: Script { bytes, saved, skipped, .. }, missing_bytes, .. } = self;
        if *saved > 0 {
            let mut all = below.host.configuration().read(FILE_NAME).ok().flatten().unwrap_or_default();
            if all.len() + bytes.len() > FILE_MAX_BYTES && !all.is_empty() {
                let older_bytes = std::mem::take(&mut all).len();
                below.warn(&format!(
                    "The file {FILE_NAME} is full, so it loses {older_bytes} bytes of earlier writes."
                ));
            }
            all.extend_from_slice(bytes);
            let location = match below.host.configuration().write(FILE_NAME, &all) {
                Ok(()) => format!("They are in the file {FILE_NAME}"),
                Err(reason) => format!("They cannot be saved: {reason}"),
            };
            below.warn(&format!("This node discards {saved} writes that the new primary lacks. {location}."));
        }
        if *skipped > 0 {
            below.warn(&format!(
                "The new primary lacks {skipped} further writes that {FILE_NAME} cannot hold."
            ));
        }
        if *missing_bytes > 0 {
            below.warn(&format!(
                "The new primary lacks {missing_bytes} bytes of this node's writes that have left its backlog, so \
                 {FILE_NAME} does not list them."
            ));
        }
    }

    /// `last_database` is selected at the end of the stream.
    fn of(stream: &Stream, from: u64, last_database: usize, is_removal: impl Fn(u64) -> bool) -> Self {
        let missing_bytes = stream.kept_from().saturating_sub(from);
        let mut tail = Self { script: Script::default(), missing_bytes, keys: Some(BTreeSet::new()) };
        if from >= stream.end() {
            return tail;
        }
        let mut has_select = false;
        each_command(stream, |_, request| has_select |= request.argument(0).eq_ignore_ascii_case(b"SELECT"));
        let mut database = (!has_select).then_some(last_database as i64);
        each_command(stream, |offset, request| match &request.argument(0).to_ascii_uppercase()[..] {
            b"SELECT" => database = request.iter().nth(1).and_then(parse_i64),
            b"PING" | b"ECHO" | b"REPLCONF" | b"PUBLISH" | b"SPUBLISH" | b"CLUSTER" => {}
            _ if offset < from || is_removal(offset) => {}
            name => {
                tail.script.add(name, &Vec::from_iter(request.iter()), database);
                tail.add_keys(name, request);
            }
        });
        tail
    }

    fn add_keys(&mut self, name: &[u8], request: &Request<'_>) {
        let Some(keys) = &mut self.keys else { return };
        let mut has_key = name == b"MULTI" || name == b"EXEC";
        let is_named = changed_keys_of(None, request, |key| {
            has_key = true;
            keys.insert(key.to_vec());
        });
        // A write without keys changes functions or search definitions. A time series fills the destinations
        // of its compaction rules.
        if !is_named || !has_key || name.starts_with(b"TS.") {
            self.keys = None;
        }
    }
}

/// Visits the commands of the backlog with their offsets.
fn each_command(stream: &Stream, mut visit: impl FnMut(u64, &Request<'_>)) {
    let limits = Limits { max_bulk_bytes: i64::MAX, max_buffer_bytes: usize::MAX, authenticated: true };
    let mut reader = RequestReader::new();
    let mut offset = stream.kept_from();
    let mut fed_until = stream.kept_from();
    for block in stream.slices(offset, usize::MAX) {
        reader.feed(&block);
        fed_until += block.len() as u64;
        while let Ok(Some(request)) = reader.next(&limits) {
            if request.len() > 0 {
                visit(offset, &request);
            }
            reader.release();
            offset = fed_until - reader.buffered_bytes() as u64;
        }
    }
}

impl Script {
    fn add(&mut self, name: &[u8], words: &[&[u8]], database: Option<i64>) {
        let is_write = name != b"MULTI" && name != b"EXEC";
        // A transaction is saved whole. The backlog can begin inside one.
        let fits = self.is_in_transaction || self.bytes.len() < FILE_MAX_BYTES && name != b"EXEC";
        let number = match database {
            Some(number) if fits => number,
            _ => {
                self.skipped += u64::from(is_write);
                return;
            }
        };
        if self.selected.replace(number) != database {
            self.bytes.extend(encoded(&["SELECT", &number.to_string()]));
        }
        self.bytes.extend(encoded(words));
        self.saved += u64::from(is_write);
        self.is_in_transaction = name == b"MULTI" || self.is_in_transaction && is_write;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream_of(lines: &[&str]) -> Stream {
        let mut stream = Stream::new(1);
        lines.iter().for_each(|line| stream.append(&encoded(&line.split(' ').collect::<Vec<_>>())));
        stream
    }

    #[track_caller]
    fn check(shared: &[&str], own: &[&str], expected: &[&str], saved: u64, skipped: u64) {
        let script =
            Tail::of(&stream_of(&[shared, own].concat()), stream_of(shared).end(), 7, |_| false).script;
        let expected: Vec<u8> =
            stream_of(expected).slices(1, 9).iter().flat_map(|slice| slice.to_vec()).collect();
        assert_eq!(String::from_utf8(script.bytes), String::from_utf8(expected));
        assert_eq!((script.saved, script.skipped), (saved, skipped));
    }

    #[test]
    fn writes_keep_their_database_and_their_transaction() {
        let own = ["SET b 2", "PING", "SELECT 3", "MULTI", "INCR c", "PUBLISH x y", "EXEC"];
        let expected = ["SELECT 2", "SET b 2", "SELECT 3", "MULTI", "INCR c", "EXEC"];
        check(&["SELECT 2", "SET a 1"], &own, &expected, 2, 0);
    }

    #[test]
    fn the_keys_are_known_unless_a_write_changes_others() {
        let keys =
            |lines: &[&str]| Tail::of(&stream_of(lines), 1, 0, |_| false).into_keys().map(Vec::from_iter);
        assert_eq!(
            keys(&["MULTI", "MSET a 1 b 2", "EXEC", "PING"]),
            Some(vec![b"a".to_vec(), b"b".to_vec()])
        );
        for line in ["FLUSHDB", "SWAPDB 0 1", "FUNCTION FLUSH", "UNKNOWN a"] {
            assert_eq!(keys(&["SET a 1", line]), None, "{line}");
        }
    }

    #[test]
    fn the_marks_of_lineages_and_backups_are_not_writes() {
        check(&[], &["ECHO mark", "SELECT 1", "ECHO mark"], &[], 0, 0);
    }

    #[test]
    fn a_backlog_without_its_beginning_gives_only_valid_commands() {
        check(&[], &["INCR a", "EXEC", "DEL b"], &["SELECT 7", "INCR a", "DEL b"], 2, 0);
        check(&[], &["INCR a", "SELECT 1", "DEL b"], &["SELECT 1", "DEL b"], 1, 1);
    }
}
