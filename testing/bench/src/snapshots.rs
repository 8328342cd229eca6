//! Memory, pauses and duration of BGSAVE, without load and while `shoal benchmark` overwrites random keys at full speed.
//!
//! ```text
//! for each server: load the keys ──▶ rounds of three snapshots: without load, writes and probes, writes and memory
//! ```
//!
//! The servers run one after another, and can use both cores. Memory has its own snapshot, because reading the pages of
//! a child process delays the probe. The pause is the longer wait of BGSAVE and of the next request.

use super::elements::wait_until_settled;
use super::loader::{connect, fill, generator};
use super::persistence::probe;
use super::report::{RATE, Row};
use super::server::{Core, Server, Settings};
use super::stalls::SHORT_WAIT_MS;
use super::{Size, median, slowest_thousandth_us};
use shoal_client::{Client, wait_for};
use shoal_harness::{Daemon, Kind, Outcome, SOON, field};
use std::time::{Duration, Instant};

const VALUE_BYTES: u64 = 500;
/// The estimated memory of a key with its value.
const KEY_BYTES: u64 = 560;
/// Larger datasets get one round, and none with `snapshot-method fork`.
const ROUNDS_MIB_MAX: u64 = 2048;
/// A server that forks needs this multiple of the dataset.
const MEMORY_FACTOR: f64 = 2.1;
const LIMIT: Duration = Duration::from_secs(1800);
/// The number of requests between two looks at the server.
const PROBES_PER_LOOK: usize = 32;
const LOOK_INTERVAL: Duration = Duration::from_millis(10);
const PEAK_RATIO: f64 = 1.1;
const LONGEST_RATIO: f64 = 0.5;
const PAUSE_MAX_MS: f64 = 2.0;

const VARIANTS: [(Kind, Settings<'static>); 4] = [
    (Kind::Shoal, &[]),
    (Kind::Shoal, &[("snapshot-method", "fork")]),
    (Kind::Valkey, &[]),
    (Kind::Redis8, &[]),
];

/// The figures of one round.
struct Round {
    idle: Snapshot,
    loaded: Snapshot,
    tail_us: f64,
    longest_ms: f64,
    writes_per_s: f64,
    peak_ratio: f64,
}

struct Snapshot {
    pause_ms: f64,
    seconds: f64,
}

/// The name, the unit, the figure, and the limit for Shoal's default.
type Figure = (&'static str, &'static str, fn(&Round) -> f64, fn(Row) -> Row);
const FIGURES: [Figure; 8] = [
    ("duration without load", "s", |round| round.idle.seconds, |row| row.at_most_times(1.0)),
    ("pause at the start without load", "ms", |round| round.idle.pause_ms, |row| row.at_most(PAUSE_MAX_MS)),
    ("duration under writes", "s", |round| round.loaded.seconds, |row| row),
    ("pause at the start under writes", "ms", |round| round.loaded.pause_ms, |row| row.at_most(PAUSE_MAX_MS)),
    ("peak memory under writes", "× before", |round| round.peak_ratio, |row| row.at_most(PEAK_RATIO)),
    ("p99.9 of SET under writes", "µs", |round| round.tail_us, |row| row.at_most_times(1.0)),
    (
        "the longest SET under writes",
        "ms",
        |round| round.longest_ms,
        |row| row.at_most_times_or(LONGEST_RATIO, SHORT_WAIT_MS),
    ),
    ("throughput of the writes", RATE, |round| round.writes_per_s, |row| row),
];

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut rows = Vec::new();
    for &mib in size.snapshot_mib {
        check_memory(mib)?;
        let count = if mib > ROUNDS_MIB_MAX { 1 } else { size.rounds / 2 };
        let mut variants = <[Option<Vec<Round>>; 4]>::default();
        for ((kind, settings), rounds) in VARIANTS.into_iter().zip(&mut variants) {
            if mib > ROUNDS_MIB_MAX && !settings.is_empty() {
                continue;
            }
            let Some(server) = Server::start_set(kind, binary, Core::Any, settings)? else { continue };
            let keys = (mib << 20) / KEY_BYTES;
            fill(binary, &server, keys, VALUE_BYTES)?;
            wait_until_settled(std::slice::from_ref(&server))?;
            // Memory that an earlier snapshot has left must not raise the base of the peak.
            let before = server.resident_bytes();
            *rounds = Some(server.named((0..count).map(|_| round(binary, &server, keys, before)).collect())?);
        }
        for (name, unit, figure, limit) in FIGURES {
            let [default, fork, theirs @ ..] =
                variants.each_ref().map(|rounds| Some(median(rounds.as_ref()?.iter().map(figure).collect())));
            let name = |method| format!("BGSAVE of {mib} MiB{method}: {name}");
            rows.push(limit(Row::shown(name(""), unit, default, theirs)));
            rows.extend(fork.map(|_| Row::shown(name(", snapshot-method fork"), unit, fork, theirs)));
        }
    }
    Ok(rows)
}

/// Returns an error if the kernel would have to kill a process.
fn check_memory(mib: u64) -> Outcome<()> {
    let text = std::fs::read_to_string("/proc/meminfo").map_err(|error| error.to_string())?;
    let kib = field(&text, "MemAvailable").and_then(|text| text.trim_end_matches(" kB").parse::<f64>().ok());
    let needed_mib = mib as f64 * MEMORY_FACTOR;
    if kib.is_some_and(|kib| kib / 1024.0 < needed_mib) {
        return Err(format!("a snapshot of {mib} MiB needs {needed_mib:.0} MiB of free memory"));
    }
    Ok(())
}

fn round(binary: &str, server: &Server, keys: u64, before_bytes: u64) -> Outcome<Round> {
    let mut client = connect(server.port)?;
    let idle = save(&mut client, |_| {
        std::thread::sleep(LOOK_INTERVAL);
        Ok(())
    })?;

    let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
    let mut command = generator(binary, server, keys, VALUE_BYTES);
    // Few connections keep the server busy, and add little to the waits of the probe.
    command.args(["-c", "8", "-P", "16", "--duration", "86400", "SET", "key:__rand_int__", "__data__"]);
    let mut writer = Daemon::spawn(&mut command, &directory.path().join("log"))?;
    let changes = || server.info("rdb_changes_since_last_save").is_ok_and(|changes| changes > 10_000.0);
    writer.wait_until("the writes have begun", SOON, changes)?;

    let (mut waits, value) = (Vec::new(), "x".repeat(VALUE_BYTES as usize));
    let commands_before = server.info("total_commands_processed")?;
    let loaded = save(&mut client, |client| {
        for _ in 0..PROBES_PER_LOOK {
            let number = (waits.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) % keys;
            waits.push(probe(client, &["SET", &format!("key:{number:012}"), &value])?);
        }
        Ok(())
    })?;
    let writes_per_s = (server.info("total_commands_processed")? - commands_before) / loaded.seconds;

    let mut peak = 0;
    save(&mut client, |_| {
        peak = server.resident_bytes_with_children()?.max(peak);
        std::thread::sleep(LOOK_INTERVAL);
        Ok(())
    })?;
    if writer.status().is_some() {
        return Err(format!("the writes have ended early: {}", writer.log_end()));
    }
    drop(writer);
    wait_for("the writers have disconnected", SOON, || server.info("connected_clients") == Ok(2.0))?;

    let longest_ms = waits.iter().max().map_or(f64::NAN, |wait| wait.as_secs_f64() * 1e3);
    let (tail_us, peak_ratio) = (slowest_thousandth_us(waits), peak as f64 / before_bytes as f64);
    Ok(Round { idle, loaded, tail_us, longest_ms, writes_per_s, peak_ratio })
}

/// Makes a snapshot, and calls `watch` until it has ended.
fn save(client: &mut Client, mut watch: impl FnMut(&mut Client) -> Outcome<()>) -> Outcome<Snapshot> {
    let began = Instant::now();
    client.run(&["BGSAVE"])?;
    let pause = began.elapsed().max(probe(client, &["PING"])?);
    while began.elapsed() < LIMIT {
        watch(client)?;
        let info = client.text(&["INFO", "persistence"])?;
        if field(&info, "rdb_bgsave_in_progress").as_deref() == Some("0") {
            if field(&info, "rdb_last_bgsave_status").as_deref() != Some("ok") {
                return Err("the snapshot has failed; the disk may be full".to_owned());
            }
            return Ok(Snapshot {
                pause_ms: pause.as_secs_f64() * 1e3,
                seconds: began.elapsed().as_secs_f64(),
            });
        }
    }
    Err(format!("the snapshot has not ended within {LIMIT:?}"))
}
