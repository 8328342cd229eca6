//! Compares the replication streams of two servers. Each stream is read from the backlog, so no replica changes the replies.

use crate::compare::is_named;
use crate::pair::Problem;
use crate::peer::{CONTROL, Peer};
use crate::shown::shown_words;
use shoal_protocol::number::parse_i64;

/// The accepted difference between two times, and the smallest number that counts as a time.
const CLOCK_SLACK_MS: u64 = 1500;
const SMALLEST_TIME_MS: i64 = 1_000_000_000_000;
/// The number of commands that are shown from the first difference on.
const SHOWN_COMMANDS: usize = 6;
const SHOWN_CHARACTERS: usize = 100;

type Words = Vec<Vec<u8>>;

/// The offsets up to which both streams were read.
#[derive(Default)]
pub struct Streams {
    offsets: [u64; 2],
    /// The number of equal commands.
    pub equal: u64,
}

impl Streams {
    /// Makes both servers record their streams.
    pub fn begin(peers: &mut [Peer; 2]) -> Result<Self, Problem> {
        for peer in peers.iter_mut() {
            peer.expect_ok(
                "CONFIG SET repl-backlog-size 256mb repl-backlog-ttl 0 repl-diskless-sync-delay 0",
            )?;
            peer.begin_stream()?;
        }
        Ok(Self::default())
    }

    /// Ignores the streams up to now.
    pub fn skip(&mut self, peers: &mut [Peer; 2]) -> Result<(), Problem> {
        for (peer, offset) in peers.iter_mut().zip(&mut self.offsets) {
            // Both streams then continue in the same database.
            peer.run(CONTROL, "SET stream:marker 1");
            peer.run(CONTROL, "DEL stream:marker");
            *offset = peer.stream_offset()?;
        }
        Ok(())
    }

    /// Compares the commands since the last call.
    pub fn compare(&mut self, peers: &mut [Peer; 2]) -> Result<(), Problem> {
        let mut streams: [Vec<Words>; 2] = Default::default();
        for ((peer, offset), stream) in peers.iter_mut().zip(&mut self.offsets).zip(&mut streams) {
            *stream = peer.read_stream(offset)?;
            stream.retain(|words| !is_named(words, "ping") && !is_named(words, "replconf"));
            stream.iter_mut().for_each(drop_conditions);
        }
        let [ours, theirs] = streams;
        let equal = ours.iter().zip(&theirs).take_while(|(ours, theirs)| is_same(ours, theirs)).count();
        self.equal += equal as u64;
        if equal == ours.len() && equal == theirs.len() {
            return Ok(());
        }
        let rest = |stream: &[Words]| {
            let commands = stream
                .iter()
                .skip(equal)
                .take(SHOWN_COMMANDS)
                .map(|words| shown_words(words).chars().take(SHOWN_CHARACTERS).collect::<String>());
            commands.collect::<Vec<_>>().join("; ")
        };
        let text = format!(
            "the streams differ after {equal} commands\n  shoal: {}\n  redis: {}",
            rest(&ours),
            rest(&theirs)
        );
        Err(Problem::Different(text))
    }
}

/// Whether Shoal replicates a command by other commands than Redis. `--exchange` shows that the effect is the same.
pub fn has_own_form(words: &[Vec<u8>]) -> bool {
    // Redis does not replicate a VADD that changes an element.
    ["spop", "xreadgroup", "xclaim", "xautoclaim", "vadd"].iter().any(|name| is_named(words, name))
}

/// Removes what has no effect on the data of a replica.
fn drop_conditions(words: &mut Words) {
    if is_named(words, "pexpireat") {
        words.truncate(3);
    }
    if is_named(words, "unlink") {
        words[0] = b"DEL".to_vec();
    }
    if is_named(words, "set") && words.len() > 3 {
        let options = words.split_off(3).into_iter().map(|word| word.to_ascii_uppercase());
        words.extend(options.filter(|word| !matches!(word.as_slice(), b"NX" | b"XX" | b"GET")));
    }
}

/// Whether two commands are equal except for the case of their names, and for times.
fn is_same(ours: &[Vec<u8>], theirs: &[Vec<u8>]) -> bool {
    let is_close = |ours: &[u8], theirs: &[u8]| match (parse_i64(ours), parse_i64(theirs)) {
        (Some(ours), Some(theirs)) => ours > SMALLEST_TIME_MS && ours.abs_diff(theirs) <= CLOCK_SLACK_MS,
        _ => false,
    };
    let is_same_word = |(at, (ours, theirs)): (usize, (&Vec<u8>, &Vec<u8>))| {
        ours == theirs || at == 0 && ours.eq_ignore_ascii_case(theirs) || is_close(ours, theirs)
    };
    ours.len() == theirs.len() && ours.iter().zip(theirs).enumerate().all(is_same_word)
}
