//! The keys with the most requests. They come from a short sample of MONITOR, which all servers have with any
//! eviction policy.

use super::greatest;
use crate::nodes::{Peer, ask_all, cause};
use crate::survey::is_request;
use crate::text::{self, bytes_of};
use serde_json::{Value as Json, json};
use shoal_client::{Client, ClientError};
use shoal_manager::Access;
use shoal_protocol::command::Flags;
use shoal_protocol::quoting::split_arguments;
use shoal_protocol::{Command, OwnedRequest, keys};
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// A sample ends after this time, this number of commands, or this number of bytes.
const SAMPLE_TIME: Duration = Duration::from_secs(2);
const SAMPLE_COMMANDS_MAX: u64 = 20_000;
const SAMPLE_BYTES_MAX: usize = 4 << 20;
const ROWS_MAX: usize = 50;

/// The commands that one node has run.
#[derive(Default)]
struct Sample {
    /// The reads and the writes of each key, by database and name.
    keys: HashMap<(u64, Vec<u8>), [u64; 2]>,
    commands: u64,
    /// The times of the first and the last command, in seconds on the clock of the node.
    span_s: Option<(f64, f64)>,
}

pub(crate) fn hot_keys(access: &Access, servers: &[Peer]) -> Json {
    let answers = ask_all(servers, |peer| take_sample(peer.open(access, 0)?, peer).map_err(cause));
    let commands: u64 = answers.found.iter().map(|(_, (commands, _))| commands).sum();
    let rows =
        greatest(answers.found.into_iter().flat_map(|(_, (_, rows))| rows), "requests_per_s", ROWS_MAX);
    json!({"rows": rows, "commands": commands, "missing": answers.missing})
}

/// Returns the number of commands in the sample, and its hottest keys.
fn take_sample(mut client: Client, peer: &Peer) -> Result<(u64, Vec<Json>), ClientError> {
    client.run(&["MONITOR"])?;
    let mut sample = Sample::default();
    let mut bytes = 0;
    let end = Instant::now() + SAMPLE_TIME;
    while let Some(left) = end.checked_duration_since(Instant::now()).filter(|left| !left.is_zero()) {
        client.set_reply_timeout(Some(left))?;
        let line = match client.receive() {
            Err(error) if error.is_timeout() => break,
            outcome => outcome?,
        };
        sample.count(bytes_of(&line), !peer.is_primary);
        bytes += bytes_of(&line).len();
        if sample.commands >= SAMPLE_COMMANDS_MAX || bytes >= SAMPLE_BYTES_MAX {
            break;
        }
    }
    // The node must not collect further lines while they are counted.
    drop(client);
    // The console may read more slowly than the node runs, so a full sample has the duration of its own
    // times.
    let span_s = sample.span_s.map(|(first, last)| last - first).filter(|span_s| *span_s > 0.0);
    let is_full = Instant::now() < end || sample.commands >= SAMPLE_COMMANDS_MAX / 10;
    let seconds = match span_s {
        Some(span_s) if is_full => span_s,
        _ => SAMPLE_TIME.as_secs_f64(),
    };
    let mut hottest: Vec<_> = sample.keys.iter().collect();
    hottest.sort_unstable_by_key(|(_, [reads, writes])| std::cmp::Reverse(reads + writes));
    let row = |((database, name), [reads, writes]): (&(u64, Vec<u8>), &[u64; 2])| {
        let rate = |count: u64| json!((count as f64 / seconds).ceil() as u64);
        let mut row = json!(text::Name::new(name));
        row["node"] = json!(peer.address);
        row["database"] = json!(database);
        row["requests_per_s"] = rate(reads + writes);
        row["writes_per_s"] = rate(*writes);
        row
    };
    Ok((sample.commands, hottest.into_iter().take(ROWS_MAX).map(row).collect()))
}

impl Sample {
    /// Counts a line such as `1700000000.123456 [0 127.0.0.1:50000] "GET" "key"`.
    fn count(&mut self, line: &[u8], is_replica: bool) -> Option<()> {
        let (time, rest) = str::from_utf8(line).ok()?.split_once(" [")?;
        let (origin, words) = rest.split_once("] ")?;
        let time_s = time.parse().ok()?;
        let database = origin.split(' ').next()?.parse().ok()?;
        self.span_s = Some((self.span_s.map_or(time_s, |(first, _)| first), time_s));
        let words = split_arguments(words.as_bytes()).ok()?;
        let command = Command::of_words(&words).filter(|command| command.arity_fits(words.len()))?;
        if is_request(command.name.as_bytes(), is_replica) {
            self.commands += 1;
            let column = usize::from(command.flags.contains(Flags::WRITE));
            let request = OwnedRequest::new(&words);
            keys::for_each(command, &request.as_request(), |key| {
                self.keys.entry((database, key.to_vec())).or_default()[column] += 1;
            });
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_are_counted() {
        let mut sample = Sample::default();
        for (line, is_replica) in [
            (r#"1.5 [0 [::1]:5] "MSET" "a" "1" "\xff" "2""#, false),
            (r#"1.6 [0 lua] "get" "a""#, true),
            (r#"1.7 [0 h:1] "SET" "a" "from the primary""#, true),
            (r#"1.8 [3 h:1] "GET" "a""#, false),
            (r#"1.9 [0 h:1] "AUTH" "secret""#, false),
            (r#"2.0 [0 h:1] "SET""#, false),
            ("2.5 [0 h:1] ", false),
            ("] [", false),
        ] {
            sample.count(line.as_bytes(), is_replica);
        }
        let expected =
            [((0, b"a".to_vec()), [1, 1]), ((0, b"\xff".to_vec()), [0, 1]), ((3, b"a".to_vec()), [1, 0])];
        assert_eq!((sample.keys, sample.commands, sample.span_s), (expected.into(), 3, Some((1.5, 2.5))));
    }
}
