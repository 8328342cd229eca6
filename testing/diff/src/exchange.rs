//! Checks that data from random commands arrive whole in the other server (`cargo xtask diff --exchange`).
//!
//! ```text
//!                          ┌─ replication stream ─▶ a replica
//!  Generator ──▶ source ───┼─ snapshot ───────────▶ a new server        all of the other kind
//!                          └─ append-only file ───▶ a new server
//! ```
//!
//! The peer is the source first, and then Shoal. The peers do not pass on everything, for example a consumer that
//! XAUTOCLAIM has created. So Shoal must have what the peer itself gets in the same way. A peer must have all of Shoal.

use crate::compare::{Verdict, compare, is_named};
use crate::data_versions::has_other_effect;
use crate::generate::{Choice, Generator, Operation, Reference, Vocabulary, WAITER};
use crate::pair::{Problem, members};
use crate::peer::{Answer, CONTROL, LIMIT, Peer, words};
use crate::shown::{short, shown_words};
use shoal_client::wait_for;
use shoal_harness::Outcome;
use shoal_protocol::value::Value;
use std::path::Path;

/// The options of a server that makes the data.
pub const SOURCE_OPTIONS: &str =
    "--appendonly yes --appendfsync no --auto-aof-rewrite-percentage 0 --repl-diskless-sync-delay 0";
/// The number of commands between two comparisons.
const COMPARE_EVERY: usize = 2000;
const DATABASES: u8 = 16;
/// Longer than the shortest time to live, which is one millisecond.
const EXPIRY_PAUSE_MS: u64 = 4;
/// The greatest index of an array.
const INDEX_MAX: &str = "18446744073709551614";

/// Returns a summary, or an error that names the first key that differs.
pub fn exchange(seed: u64, operations: usize, binary: &Path, choice: &Choice) -> Outcome<String> {
    let (binary, program) = (binary.to_string_lossy(), choice.peer_program()?);
    let shoal = [&[&binary, "server"], choice.peer.options_of_shoal()].concat();
    let program = program.to_string_lossy();
    let vocabulary = Peer::start("peer", &[&program])?.vocabulary(choice.peer)?;
    let mut summary = format!("{operations} commands of seed {seed} on each side");
    for (name, source, target) in [("to", &[&*program][..], &shoal[..]), ("from", &shoal, &[&program])] {
        let direction = Direction {
            source,
            target,
            peer: choice.peer,
            is_to_shoal: name == "to",
            vocabulary: &vocabulary,
        };
        let generator = Generator::new(seed, choice.clone(), vocabulary.clone());
        generator.check_groups()?;
        let keys = direction.run(generator, operations);
        summary += &format!(
            "; {} equal keys {name} Shoal",
            keys.map_err(|problem| format!("seed {seed}, {name} Shoal: {problem}"))?
        );
    }
    Ok(summary)
}

struct Direction<'a> {
    /// The program that makes the data, with its first arguments.
    source: &'a [&'a str],
    /// The program that receives the data.
    target: &'a [&'a str],
    peer: Reference,
    is_to_shoal: bool,
    vocabulary: &'a Vocabulary,
}

impl Direction<'_> {
    /// Returns the number of compared keys.
    fn run(&self, mut generator: Generator, operations: usize) -> Result<usize, Problem> {
        let source: Vec<&str> = self.source.iter().copied().chain(SOURCE_OPTIONS.split(' ')).collect();
        let mut source = Peer::start("source", &source)?;
        let mut replicas = self.receivers(|program| Peer::start("replica", program))?;
        for replica in &mut replicas {
            follow(replica, &source)?;
        }
        let mut keys = 0;
        for index in 1..=operations {
            let Operation { client, words } = generator.next();
            // These directives change what a value shows, and the other server does not learn of them.
            let is_local = words
                .iter()
                .any(|word| word.starts_with(b"hll-sparse-") || word.starts_with(b"stream-node-"));
            let is_about_login = ["quit", "auth", "hello"].iter().any(|name| is_named(&words, name));
            let is_unlike = self.peer == Reference::Valkey && has_other_effect(self.peer, &words);
            if client != WAITER && !is_about_login && !is_local && !is_unlike {
                match source.call(client, &words) {
                    Answer::Value(Value::Bulk(payload)) if is_named(&words, "dump") => {
                        generator.remember_payload(&payload);
                    }
                    Answer::Value(_) => {}
                    _ => return Err(format!("no reply to {}\n{}", shown_words(&words), source.log()).into()),
                }
            }
            if index % COMPARE_EVERY == 0 || index == operations {
                let compared = self.compare_all(&mut source, &mut replicas, index / COMPARE_EVERY);
                keys += compared.map_err(|problem| format!("after command {index}: {problem}"))?;
            }
        }
        Ok(keys)
    }

    /// Starts the target. If that is Shoal, a peer follows it in the list.
    fn receivers(&self, start: impl Fn(&[&str]) -> Result<Peer, String>) -> Result<Vec<Peer>, String> {
        [self.target, self.source].into_iter().take(if self.is_to_shoal { 2 } else { 1 }).map(start).collect()
    }

    /// The rounds take turns in what the next append-only file begins with, and in how the replica gets its data.
    fn compare_all(&self, source: &mut Peer, replicas: &mut [Peer], round: usize) -> Result<usize, Problem> {
        // Keys with the shortest time to live must not expire between two requests of the comparison.
        source.expect_ok(&format!("SET exchange:clock 1 PX {EXPIRY_PAUSE_MS}"))?;
        let has_expired = || members(&source.run(CONTROL, "KEYS exchange:clock")).is_empty().then_some(());
        wait_for("the end of the shortest times to live", LIMIT, has_expired)
            .map_err(|error| error.to_string())?;
        pass_on_all(source, replicas)?;
        replicas.iter_mut().try_for_each(require_obedience)?;
        let mut keys = self.compare_data("the replica", source, replicas)?;
        source.wait_for_snapshots()?;
        source.expect_ok("SAVE")?;
        for (name, appendonly) in [("the snapshot", "no"), ("the append-only file", "yes")] {
            let mut loaded = self.receivers(|program| {
                Peer::start_on_copy(name, &[program, &["--appendonly", appendonly]].concat(), source)
            })?;
            keys += self.compare_data(name, source, &mut loaded)?;
        }
        source.expect_ok(&format!(
            "CONFIG SET aof-use-rdb-preamble {}",
            if round.is_multiple_of(2) { "yes" } else { "no" }
        ))?;
        source.run(CONTROL, "BGREWRITEAOF");
        source.wait_for_snapshots()?;
        for replica in replicas.iter_mut().filter(|_| round % 3 == 2) {
            // A write of its own makes the replica need a full synchronisation.
            for line in ["REPLICAOF NO ONE", "SET own 1"] {
                replica.expect_ok(line)?;
            }
            follow(replica, source)?;
        }
        Ok(keys)
    }

    /// Returns the number of keys.
    fn compare_data(&self, name: &str, source: &mut Peer, receivers: &mut [Peer]) -> Result<usize, Problem> {
        let (copy, source) = match receivers {
            [copy, witness] => (copy, witness),
            _ => (&mut receivers[0], source),
        };
        let mut ask = |request: Vec<Vec<u8>>| {
            let (original, copied) = (source.call(CONTROL, &request), copy.call(CONTROL, &request));
            let (ours, theirs) = if self.is_to_shoal { (&copied, &original) } else { (&original, &copied) };
            match compare(self.peer, &request, &[], ours, theirs) {
                Verdict::Different => {
                    let (request, original, copied) =
                        (shown_words(&request), short(&original), short(&copied));
                    Err(Problem::Different(format!("{request}\n  expected: {original}\n  {name}: {copied}")))
                }
                _ => Ok(original),
            }
        };
        let mut count = 0;
        for database in (0..DATABASES).rev() {
            ask(words(&format!("SELECT {database}")))?;
            for key in members(&ask(words("KEYS *"))?) {
                let about = |start: &str, end: &str| [words(start), vec![key.clone()], words(end)].concat();
                ask(about("PEXPIRETIME", ""))?;
                let kind = members(&ask(about("TYPE", ""))?).concat();
                for (start, end) in requests_for(&kind) {
                    ask(about(start, &end))?;
                }
                if kind == b"hash" && self.vocabulary.has_option("hpexpiretime", "FIELDS") {
                    let fields = members(&ask(about("HKEYS", ""))?);
                    ask([about("HPEXPIRETIME", &format!("FIELDS {}", fields.len())), fields].concat())?;
                }
                count += 1;
            }
        }
        Ok(count)
    }
}

/// Waits until the append-only file and the replicas have all commands so far.
pub fn pass_on_all(source: &mut Peer, replicas: &mut [Peer]) -> Outcome<()> {
    // The reply to a write leaves when all earlier commands are in the file.
    for line in ["CONFIG SET appendfsync always", "SET exchange:marker 1", "CONFIG SET appendfsync no"] {
        source.expect_ok(line)?;
    }
    let offset = source.stream_offset()?;
    for replica in replicas {
        let has_all = || {
            let is_up = replica.info("master_link_status").is_some_and(|status| status == "up");
            (is_up && replica.stream_offset().is_ok_and(|own| own >= offset)).then_some(())
        };
        wait_for("the replica has the stream", LIMIT, has_all)
            .map_err(|error| format!("{error}\n{}", replica.log()))?;
    }
    Ok(())
}

/// Fails if a replica has refused a command of its primary.
pub fn require_obedience(replica: &mut Peer) -> Outcome<()> {
    if replica.info("unexpected_error_replies").is_some_and(|count| count != "0") {
        return Err(format!("a command of the stream has failed\n{}", replica.log()));
    }
    Ok(())
}

/// Waits for the link, so that all replicas begin with the same snapshot.
pub fn follow(replica: &mut Peer, source: &Peer) -> Outcome<()> {
    replica.expect_ok(&format!("REPLICAOF 127.0.0.1 {}", source.port()))?;
    let is_up = || replica.info("master_link_status").filter(|status| status == "up").map(drop);
    wait_for("the link", LIMIT, is_up).map_err(|error| format!("{error}\n{}", replica.log()))
}

/// The requests that show a whole value, as the words before and after its key.
fn requests_for(kind: &[u8]) -> Vec<(&'static str, String)> {
    let one = |start, end: &str| vec![(start, end.to_owned())];
    match kind {
        b"string" => one("GET", ""),
        b"list" => one("LRANGE", "0 -1"),
        b"set" => one("SMEMBERS", ""),
        b"zset" => one("ZRANGE", "0 -1 WITHSCORES"),
        b"hash" => one("HGETALL", ""),
        b"stream" => one("XINFO STREAM", "FULL COUNT 0"),
        _ => [one("ARSCAN", &format!("0 {INDEX_MAX}")), one("ARNEXT", "")].concat(),
    }
}
