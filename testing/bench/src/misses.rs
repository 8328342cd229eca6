//! The misses of eviction policies with the same `maxmemory`.
//!
//! The client reads keys, and writes those that were missing. All servers get the same trace in the same steps. The first
//! quarter fills the caches and does not count. A trace lasts about a minute, so the peers' LRU clock of one second is
//! coarse, and their LFU counters hardly decay.

use super::Size;
use super::loader::{connect, zipf_rank};
use super::report::Row;
use super::server::{Core, Server};
use shoal_client::Client;
use shoal_harness::{Kind, Outcome};
use shoal_state_machine::Rng;

const MAXMEMORY: &str = "16mb";
const VALUE_BYTES: usize = 200;
/// The number of keys with a rank. A cache holds about an eighth of them.
const RANKS: u64 = 500_000;
const ZIPF_EXPONENT: f64 = 0.9;
/// The reads of one step.
const STEP: u64 = 100;
/// The number of periods in a trace. Each one has a scan of new keys in its last fifth, or other popular keys.
const PERIODS: u64 = 6;

/// Returns the key for a position in the trace, the length of a period and a random rank.
type Trace = fn(u64, u64, u64) -> u64;
const TRACES: [(&str, Trace); 3] = [
    ("Zipf", |_, _, rank| rank),
    ("Zipf with scans", |at, period, rank| if at % period >= period / 5 * 4 { RANKS + at } else { rank }),
    ("changing popularity", |at, period, rank| (rank + at / period * (RANKS / PERIODS)) % RANKS),
];
const ADAPTIVE: &str = "allkeys-adaptive";
const COMMON_POLICIES: [&str; 2] = ["allkeys-lru", "allkeys-lfu"];

/// A server with one policy, and its misses.
struct Cache {
    server: Server,
    client: Client,
    misses: u64,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut rows = Vec::new();
    for (name, trace) in TRACES {
        let settings = |policy| [("maxmemory", MAXMEMORY), ("maxmemory-policy", policy)];
        let mut servers = vec![Server::start_set(Kind::Shoal, binary, Core::Server, &settings(ADAPTIVE))?];
        for policy in COMMON_POLICIES {
            servers.extend(Server::start_newest_set(binary, Core::Server, &settings(policy))?);
        }
        let percents = replay(servers, trace, size.trace_reads)?;
        let (adaptive, common) = (percents[0], percents[1..].as_chunks::<3>().0);
        for (policy, &[ours, valkey, redis]) in COMMON_POLICIES.iter().zip(common) {
            rows.push(Row::shown(format!("misses of {policy}, {name}"), "%", ours, [valkey, redis]));
        }
        let best = [1, 2].map(|peer| common.iter().filter_map(|percents| percents[peer]).reduce(f64::min));
        let name = format!("misses of {ADAPTIVE} and of the peers' best policy, {name}");
        rows.push(Row::ahead(name, "%", adaptive, best));
    }
    Ok(rows)
}

/// Returns the percentage of misses of each server.
fn replay(servers: Vec<Option<Server>>, trace: Trace, reads: u64) -> Outcome<Vec<Option<f64>>> {
    let cache = |server: Server| Outcome::Ok(Cache { client: connect(server.port)?, server, misses: 0 });
    let mut caches: Vec<_> =
        servers.into_iter().map(|server| server.map(cache).transpose()).collect::<Outcome<_>>()?;
    let (mut random, value, mut counted) = (Rng::new(1), "x".repeat(VALUE_BYTES), 0);
    for start in (0..reads).step_by(STEP as usize) {
        let key = |at| {
            format!("key:{:012}", trace(at, reads / PERIODS, zipf_rank(&mut random, RANKS, ZIPF_EXPONENT)))
        };
        let request: Vec<String> =
            ["MGET".to_owned()].into_iter().chain((start..start + STEP).map(key)).collect();
        let weight = u64::from(start >= reads / 4);
        counted += weight * STEP;
        for cache in caches.iter_mut().flatten() {
            let misses = read_through(&mut cache.client, &request, &value);
            cache.misses += weight * cache.server.named(misses)?;
        }
    }
    let percent = |Cache { server, misses, .. }| {
        if server.info("evicted_keys")? == 0.0 {
            return server.named(Err("the cache did not become full".to_owned()));
        }
        Ok(misses as f64 * 100.0 / counted as f64)
    };
    caches.into_iter().map(|cache| cache.map(percent).transpose()).collect()
}

/// Runs an MGET, and sets the missing keys. Returns their number.
fn read_through(client: &mut Client, request: &[String], value: &str) -> Outcome<u64> {
    let reply = client.run(request)?;
    let mut misses = 0;
    for (key, found) in request[1..].iter().zip(reply.as_elements().ok_or("MGET has returned no array")?) {
        if found.is_null() {
            client.queue(&["SET", key, value]);
            misses += 1;
        }
    }
    for _ in 0..misses {
        if let Some(text) = client.receive()?.as_error() {
            return Err(text.into_owned());
        }
    }
    Ok(misses)
}
