//! The mode `--scan`, and the scan of all keys that other modes share.

use super::{call, interrupt_flag, primaries};
use crate::format::{OutputFormat, json};
use crate::session::Session;
use crate::text::{leading_integer, lossy};
use shoal_protocol::cluster_nodes::Node;
use shoal_protocol::quoting::quote;
use shoal_protocol::value::Value;
use shoal_terminal::exit::{Exit, Outcome, fail};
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
    /// The primaries that follow, the next one last.
    next_nodes: Vec<Node>,
    /// The scan of the current node. `None` before the first SCAN.
    current: Option<shoal_client::Scan>,
    /// SCAN commands sent.
    pub rounds: u64,
}

impl Scan {
    /// Returns the next keys, possibly none. Returns `None` at the end, and must not be called again then.
    pub(super) fn next_keys(&mut self, session: &mut Session) -> Outcome<Option<Vec<Vec<u8>>>> {
        let mut scan = match self.current.take() {
            Some(scan) if !scan.has_ended() => scan,
            Some(_) if self.next_nodes.is_empty() => return Ok(None),
            _ => self.begin_next_node(session)?,
        };
        let run = |words: &[&[u8]]| match call(session, words)? {
            Value::Error(error) => fail!("SCAN error: {}", lossy(&error)),
            reply @ Value::Array(_) => Ok(reply),
            _ => fail!("Non ARRAY response from SCAN!"),
        };
        let keys = scan.next_keys_by(run, || {
            err!("Invalid element count from SCAN!");
            Exit(1)
        });
        self.rounds += 1;
        self.current = Some(scan);
        keys
    }

    fn begin_next_node(&mut self, session: &mut Session) -> Outcome<shoal_client::Scan> {
        if session.options.cluster_mode && self.rounds == 0 {
            self.next_nodes = primaries::find(session)?.into_iter().rev().collect();
            let count = self.next_nodes.len();
            if count > 1 {
                err!("Hint: With -c, the keys of all {count} primaries are read. Leave out -c for one node.");
            }
        }
        if let Some(node) = self.next_nodes.pop() {
            primaries::go_to(session, &node)?;
        }
        let mut scan = shoal_client::Scan::default();
        scan.pattern.clone_from(&session.options.pattern);
        scan.count = session.options.scan_count;
        let cursor = std::mem::take(&mut session.options.scan_cursor);
        Ok(if cursor.is_empty() { scan } else { scan.at(cursor) })
    }

    /// The cursor at which the scan of the current node would continue.
    pub(super) fn unfinished_cursor(&self) -> Option<String> {
        self.current.as_ref()?.cursor()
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
        Value::Error(error) => fail!("Couldn't determine DBSIZE: {}", lossy(error)),
        other => Ok(other.as_bytes().map_or(0, leading_integer)),
    }
}
