//! Resident memory with `activedefrag yes`, after many deletions and while the sizes of values change.
//!
//! The other directives of defragmentation have their defaults.

use super::loader::{fill, generator, load};
use super::report::{MIB, Row};
use super::server::{Core, Server};
use super::{Size, of_newest};
use shoal_harness::{Outcome, process};
use std::time::{Duration, Instant};

const DEFRAG: (&str, &str) = ("activedefrag", "yes");
const DELETED_VALUE_BYTES: u64 = 200;
/// Keys per DEL.
const DELETION_STEP: u64 = 100;
/// After the deletions, resident memory may be this multiple of the used memory, plus [`SPARE_MIB`].
const USED_RATIO: f64 = 1.2;
const SPARE_MIB: f64 = 20.0;

/// The lengths of the values in the phases of the churn. Each phase writes half of `maxmemory`.
const PHASE_BYTES: [u64; 8] = [700, 100, 3000, 250, 12_000, 60, 1200, 40_000];
/// The estimated memory of a key without its value.
const KEY_BYTES: u64 = 50;
/// The limit for resident memory during the churn, relative to `maxmemory`.
const CHURN_RATIO: f64 = 1.15;

/// Deletes nine of ten keys. The servers run one after another.
pub fn measure_deletions(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let figures = of_newest(binary, &[DEFRAG], |server| {
        fill(binary, server, size.defrag_keys, DELETED_VALUE_BYTES)?;
        load(server.port, 0..size.defrag_keys / DELETION_STEP, |step| {
            let numbers =
                (step * DELETION_STEP..(step + 1) * DELETION_STEP).filter(|number| number % 10 != 0);
            ["DEL".to_owned()].into_iter().chain(numbers.map(|number| format!("key:{number:012}"))).collect()
        })?;
        std::thread::sleep(Duration::from_secs(size.defrag_seconds));
        Ok((server.resident_bytes() as f64 / MIB, server.info("used_memory")? / MIB))
    })?;
    let [resident, their_resident @ ..] = figures.map(|figures| Some(figures?.0));
    let [used, their_used @ ..] = figures.map(|figures| Some(figures?.1));
    let name = |what| format!("{what} {} s after 9 of 10 keys were deleted", size.defrag_seconds);
    let limit = used.unwrap_or(0.0) * USED_RATIO + SPARE_MIB;
    Ok(vec![
        Row::below(name("resident"), "MiB", resident, their_resident, limit),
        Row::shown(name("used"), "MiB", used, their_used),
    ])
}

/// Writes and reads random keys of a full cache. All servers get each phase at the same time, and share one core.
pub fn measure_churn(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let limit_bytes = size.churn_mib << 20;
    let settings = [DEFRAG, ("maxmemory", &limit_bytes.to_string()), ("maxmemory-policy", "allkeys-lru")];
    let servers = Server::start_newest_set(binary, Core::Server, &settings)?;
    let began = Instant::now();
    for (phase, &bytes) in PHASE_BYTES.iter().cycle().enumerate() {
        // Three phases fill the cache, however short the time is.
        if phase >= 3 && began.elapsed() >= size.churn {
            break;
        }
        std::thread::scope(|scope| {
            let start = |server| scope.spawn(move || run_phase(binary, server, limit_bytes, bytes));
            let mut loads = Vec::from_iter(servers.iter().flatten().map(start))
                .into_iter()
                .map(|load| load.join().map_err(|_| "a load has failed".to_owned())?);
            let ours = loads.next().unwrap_or(Ok(()));
            // A peer can refuse a write with OOM. That ends only its part of this phase.
            loads.filter_map(Result::err).for_each(|reason| eprintln!("  {reason}"));
            ours
        })?;
    }
    for server in servers.iter().flatten() {
        if server.info("evicted_keys")? == 0.0 {
            return server.named(Err("the cache did not become full".to_owned()));
        }
    }
    let [ours, theirs @ ..] = servers.map(|server| Some(server?.peak_bytes() as f64 / MIB));
    let (seconds, mib) = (size.churn.as_secs(), size.churn_mib);
    let name = format!("highest resident memory in {seconds} s of churn, maxmemory {mib} MiB");
    Ok(vec![Row::below(name, "MiB", ours, theirs, mib as f64 * CHURN_RATIO)])
}

fn run_phase(binary: &str, server: &Server, limit_bytes: u64, value_bytes: u64) -> Outcome<()> {
    // The reads keep some keys of earlier phases alive, between the blocks that eviction frees.
    let words = ["SET", "key:__rand_int__", "__data__", ";", "GET", "key:__rand_int__"];
    let requests = 2 * (limit_bytes / 2 / (value_bytes + KEY_BYTES));
    let mut command = generator(binary, server, limit_bytes / (2 * KEY_BYTES), value_bytes);
    command.args(["-c", "8", "-P", "8", "-n", &requests.to_string()]).args(words);
    server.named(process::output(&mut command).map(drop))
}
