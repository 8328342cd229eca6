//! The mode `--scan`, and the scan of all keys that other modes share.

use super::{call, interrupt_flag, primaries};
use crate::format::{OutputFormat, json};
use crate::session::Session;
use crate::text::leading_integer;
use shoal_protocol::cluster_nodes::Node;
use shoal_protocol::quoting::quote;
use shoal_protocol::value::Value;
use shoal_terminal::exit::{Outcome, fail};
use shoal_terminal::output::{self, err, out};
use std::sync::atomic::Ordering;

/// Prints all keys, one per line.
pub(super) fn run(session: &mut Session) -> Outcome {
    let interrupted = interrupt_flag();
    let mut scan = Scan::default();
    while let Some(keys) = scan.next_keys(session)? {
        let mut text = Vec::new();
        for key in keys {
            match session.options.format {
                OutputFormat::Tty => text.extend_from_slice(quote(&key).as_bytes()),
                format if format.is_json() => {
                    json::write(&Value::Bulk(key), json::Strings::of(format), &mut text);
                }
                _ => text.extend_from_slice(&key),
            }
            text.push(b'\n');
        }
        output::write_out_bytes(&text);
        if interrupted.load(Ordering::Relaxed) {
            break;
        }
        std::thread::sleep(session.options.interval);
    }
    Ok(())
}

/// A scan of the database, with the pattern of the options.
/// With `-c`, it continues at the other primaries of the cluster.
#[derive(Default)]
pub(super) struct Scan {
    /// The primaries that follow. `None` before the first SCAN.
    next_nodes: Option<Vec<Node>>,
    cursor: Vec<u8>,
    finished: bool,
    /// SCAN commands sent.
    pub rounds: u64,
}

impl Scan {
    /// Returns the next keys, possibly none. Returns `None` at the end.
    pub(super) fn next_keys(&mut self, session: &mut Session) -> Outcome<Option<Vec<Vec<u8>>>> {
        if session.options.cluster_mode && self.next_nodes.is_none() {
            let nodes = primaries::find(session)?;
            if nodes.len() > 1 {
                err!(
                    "Hint: With -c, the keys of all {} primaries are read. Leave out -c for one node.",
                    nodes.len()
                );
            }
            self.next_nodes = Some(nodes.into_iter().rev().collect());
            self.finished = true;
        }
        if self.finished {
            let Some(node) = self.next_nodes.as_mut().and_then(Vec::pop) else { return Ok(None) };
            primaries::go_to(session, &node)?;
        }
        if self.rounds == 0 {
            self.cursor = std::mem::take(&mut session.options.scan_cursor);
        }
        let cursor = if self.cursor.is_empty() { b"0".to_vec() } else { std::mem::take(&mut self.cursor) };
        let pattern = session.options.pattern.clone();
        let count = session.options.scan_count;
        let count = count.map(|count| count.to_string());
        let mut words: Vec<&[u8]> = vec![b"SCAN", &cursor];
        words.extend(pattern.iter().flat_map(|pattern| [b"MATCH".as_slice(), pattern]));
        words.extend(count.iter().flat_map(|count| [b"COUNT".as_slice(), count.as_bytes()]));
        let reply = call(session, &words)?;
        self.rounds += 1;
        if let Some(error) = reply.as_error() {
            fail!("SCAN error: {error}");
        }
        let Some(parts) = reply.as_elements() else { fail!("Non ARRAY response from SCAN!") };
        let [cursor, Value::Array(keys)] = parts else { fail!("Invalid element count from SCAN!") };
        self.cursor = cursor.as_bytes().unwrap_or_default().to_vec();
        self.finished = self.cursor == b"0" || self.cursor.is_empty();
        Ok(Some(keys.iter().filter_map(Value::as_bytes).map(<[u8]>::to_vec).collect()))
    }

    /// The cursor at which the scan of the current node would continue.
    pub(super) fn unfinished_cursor(&self) -> Option<String> {
        (!self.finished && self.rounds > 0).then(|| crate::text::lossy(&self.cursor).into_owned())
    }

    /// Sleeps for the interval of `-i` after every hundredth SCAN.
    pub(super) fn pause(&self, session: &Session) {
        if self.rounds.is_multiple_of(100) {
            std::thread::sleep(session.options.interval);
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    /// The number of scanned keys.
    pub sampled: u64,
    /// The scanned share of the database before the current keys.
    pub percent: f64,
}

impl Progress {
    /// Counts a key. Prints the progress at regular intervals.
    pub(super) fn count(&mut self) {
        /// Keys between two lines about the progress.
        const LINE_EVERY: u64 = 1_000_000;
        self.sampled += 1;
        if self.sampled.is_multiple_of(LINE_EVERY) {
            out!("[{:05.2}%] Sampled {} keys so far\n", self.percent, self.sampled);
        }
    }
}

/// Passes all keys of the database to `visit`, some at a time. Ctrl-C ends the scan.
/// Prints a heading and a summary. Returns the number of keys.
pub(super) fn survey(
    session: &mut Session,
    wanted: &str,
    mut visit: impl FnMut(&mut Session, &[Vec<u8>], &mut Progress) -> Outcome,
) -> Outcome<u64> {
    let interrupted = interrupt_flag();
    let total = total_size(session)?;
    out!(
        "\n# Scanning the entire keyspace to find {wanted} keys as well as\n\
         # average sizes per key type.  You can use -i 0.1 to sleep 0.1 sec\n\
         # per 100 SCAN commands (not usually needed).\n\n"
    );
    let mut progress = Progress::default();
    let mut scan = Scan::default();
    while let Some(keys) = scan.next_keys(session)? {
        progress.percent = 100.0 * progress.sampled as f64 / total as f64;
        visit(session, &keys, &mut progress)?;
        output::flush();
        scan.pause(session);
        if interrupted.load(Ordering::Relaxed) {
            break;
        }
    }
    out!("\n-------- summary -------\n\n");
    if interrupted.load(Ordering::Relaxed) {
        out!("[{:05.2}%] ", progress.percent);
    }
    out!("Sampled {} keys in the keyspace!\n", progress.sampled);
    Ok(progress.sampled)
}

/// The number of keys, with `-c` those of the whole cluster.
pub(super) fn total_size(session: &mut Session) -> Outcome<i64> {
    if !session.options.cluster_mode {
        return database_size(session);
    }
    let mut total = 0;
    for node in primaries::find(session)? {
        primaries::go_to(session, &node)?;
        total += database_size(session)?;
    }
    Ok(total)
}

fn database_size(session: &mut Session) -> Outcome<i64> {
    let reply = call(session, &[b"DBSIZE"])?;
    match &reply {
        Value::Integer(size) => Ok(*size),
        Value::Error(error) => fail!("Couldn't determine DBSIZE: {}", crate::text::lossy(error)),
        other => Ok(other.as_bytes().map_or(0, leading_integer)),
    }
}
