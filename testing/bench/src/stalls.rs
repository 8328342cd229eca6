//! The longest wait of another client while one command reads or changes a very large key, and the duration of that command.
//!
//! ```text
//! for each size and type: fill all servers ──▶ for each command: Shoal, Valkey, Redis, Shoal, Valkey, …
//! ```
//!
//! The other client sends GET every 200 µs, until the server has also ended its background work. All processes can use all
//! cores. The duration ends with the last byte of the reply.

mod data;
mod mixed;
mod replica;

use super::loader::connect;
use super::persistence::probe;
use super::report::Row;
use super::server::{Core, Server};
use super::{Size, median};
use data::Data;
use shoal_harness::Outcome;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The limit for a wait, relative to the best peer.
const RATIO: f64 = 0.1;
/// A shorter wait always keeps its limit.
pub const SHORT_WAIT_MS: f64 = 5.0;
const ROUNDS: usize = 3;
/// A longer wait is not measured again. Pauses of the machine hardly change it.
const LONG_WAIT_MS: f64 = 2000.0;
/// A server has no background work if it is mostly idle for this time.
const QUIET_TIME: Duration = Duration::from_millis(50);
const QUIET_LOOKS_MAX: usize = 600;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Reads,
    /// Writes the key `target`.
    Stores,
    /// Removes nearly all elements. Such a command is the last one of its data.
    Removes,
    /// Makes all entries pending in a new group.
    Delivers,
    /// Changes or reads the entries that [`Effect::Delivers`] has made pending.
    UsesPending,
}

const DELIVERY: &str = "XREADGROUP GROUP group first STREAMS stream >";

const CASES: [(Data, &[(&str, Effect)]); 6] = [
    (
        data::HASH,
        &[
            ("HGETALL hash", Effect::Reads),
            ("DUMP hash", Effect::Reads),
            ("COPY hash target", Effect::Stores),
        ],
    ),
    (
        data::SETS,
        &[
            ("SMEMBERS set", Effect::Reads),
            ("SINTER set other", Effect::Reads),
            ("SUNIONSTORE target set", Effect::Stores),
        ],
    ),
    (data::LIST, &[("LRANGE list 0 -1", Effect::Reads), ("LTRIM list 0 9", Effect::Removes)]),
    (
        data::SORTED_SET,
        &[("ZRANGE scores 0 -1", Effect::Reads), ("ZREMRANGEBYSCORE scores 10 +inf", Effect::Removes)],
    ),
    (
        data::STREAM,
        &[
            ("XRANGE stream - +", Effect::Reads),
            (DELIVERY, Effect::Delivers),
            ("XAUTOCLAIM stream group second 0 0 COUNT 100000000", Effect::UsesPending),
            ("XINFO STREAM stream FULL COUNT 0", Effect::UsesPending),
        ],
    ),
    (data::KEYS, &[("KEYS *", Effect::Reads)]),
];

struct Round {
    wait_ms: f64,
    duration_ms: f64,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    Core::Any.enter();
    let mut rows = Vec::new();
    for &elements in size.stall_elements {
        for (data, commands) in &CASES {
            let selected = commands.iter().filter(|(command, _)| size.selects(command));
            if selected.clone().count() == 0 {
                continue;
            }
            let servers = Server::start_newest(binary, Core::Any, &[])?;
            data.fill(&servers.each_ref(), elements)?;
            for &(command, effect) in selected {
                let name = format!("{command}, {}", data.describe(elements));
                eprintln!("  {name}");
                let refill = |server: &Server| data.fill(&[server], elements);
                rows.extend(compare(&name, &servers, command, effect, refill)?);
                if command == mixed::READ {
                    rows.push(mixed::compare(&name, &servers)?);
                }
            }
        }
    }
    if size.selects("HSET") {
        rows.push(replica::compare(binary)?);
    }
    Ok(rows)
}

fn compare(
    name: &str,
    servers: &[Server; 3],
    command: &str,
    effect: Effect,
    refill: impl Fn(&Server) -> Outcome<()>,
) -> Outcome<[Row; 2]> {
    let mut samples = <[Vec<Round>; 3]>::default();
    for number in 0..ROUNDS {
        for (server, rounds) in servers.iter().zip(&mut samples) {
            if rounds.first().is_some_and(|round| round.wait_ms > LONG_WAIT_MS) {
                continue;
            }
            if effect == Effect::Removes && number > 0 {
                refill(server)?;
            }
            if matches!(effect, Effect::Delivers | Effect::UsesPending) {
                renew_group(server, effect == Effect::UsesPending)?;
            }
            rounds.push(server.named(round(server, command))?);
            connect(server.port)?.run(&["UNLINK", "target"])?;
            wait_until_quiet(server);
        }
    }
    let row = |what: &str, figure: fn(&Round) -> f64| {
        let [ours, theirs @ ..] =
            samples.each_ref().map(|rounds| median(rounds.iter().map(figure).collect()));
        Row::shown(format!("{name}: {what}"), "ms", ours, theirs)
    };
    let duration = row("duration", |round| round.duration_ms);
    Ok([
        row("the longest wait of another client", |round| round.wait_ms)
            .at_most_times_or(RATIO, SHORT_WAIT_MS),
        if matches!(effect, Effect::Stores | Effect::Removes) {
            duration.at_most_times_or(1.0, SHORT_WAIT_MS)
        } else {
            duration
        },
    ])
}

fn renew_group(server: &Server, is_delivered: bool) -> Outcome<()> {
    let mut client = connect(server.port)?;
    client.run(&["XGROUP", "DESTROY", "stream", "group"])?;
    client.run(&["XGROUP", "CREATE", "stream", "group", "0"])?;
    if is_delivered {
        data::run_unparsed(&mut client, DELIVERY)?;
    }
    wait_until_quiet(server);
    Ok(())
}

fn round(server: &Server, command: &str) -> Outcome<Round> {
    let (mut client, mut other) = (connect(server.port)?, connect(server.port)?);
    other.run(&["PING"])?;
    let (duration, longest) = beside(
        || {
            let began = Instant::now();
            data::run_unparsed(&mut client, command)?;
            let duration = began.elapsed();
            wait_until_quiet(server);
            Ok(duration)
        },
        |has_ended| {
            let mut longest = Duration::ZERO;
            while !has_ended.load(Ordering::Relaxed) {
                longest = longest.max(probe(&mut other, &["GET", "small"])?);
            }
            Ok(longest)
        },
    )?;
    Ok(Round { wait_ms: longest.as_secs_f64() * 1e3, duration_ms: duration.as_secs_f64() * 1e3 })
}

/// Runs `work`, and `other` on a second thread. The flag of `other` is set when `work` has ended.
fn beside<T, U: Send>(
    work: impl FnOnce() -> Outcome<T>,
    other: impl FnOnce(&AtomicBool) -> Outcome<U> + Send,
) -> Outcome<(T, U)> {
    let has_ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| other(&has_ended));
        let result = work();
        has_ended.store(true, Ordering::Relaxed);
        let others = thread.join().map_err(|_| "the thread of the other client has failed")?;
        Ok((result?, others?))
    })
}

fn wait_until_quiet(server: &Server) {
    for _ in 0..QUIET_LOOKS_MAX {
        let before = server.cpu();
        std::thread::sleep(QUIET_TIME);
        if server.cpu().saturating_sub(before) < QUIET_TIME / 3 {
            return;
        }
    }
}
