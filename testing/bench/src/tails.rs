//! The slowest requests of one client while the server has other work: it rewrites its append-only file, frees large keys, or
//! deletes a million keys that expire at the same time.

use super::loader::{connect, load};
use super::persistence::{probe, wait_for_info};
use super::report::Row;
use super::server::{KINDS, Server};
use super::{Size, median, slowest_thousandth_us};
use shoal_client::{Client, wait_for};
use shoal_harness::Outcome;
use shoal_protocol::value::Value;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The number of measurements for each server. The servers alternate.
const ROUNDS: usize = 3;
/// The number of requests between two looks at the server.
const PROBES_PER_LOOK: usize = 64;
/// No work takes longer.
const LIMIT: Duration = Duration::from_secs(120);
/// One rewrite is too short for a thousand requests.
const REWRITES: usize = 6;
const LARGE_KEYS: usize = 4;
/// The requests that are timed after the deletion of a large key.
const PROBES_PER_DELETION: usize = 1000;
/// Fields that one request adds to a large hash.
const STEP: u64 = 50;
/// Keys expire after this time, or later if they are still being loaded.
const EXPIRY: Duration = Duration::from_secs(6);

/// Times requests while the server has work with this number of keys.
type Work = fn(&mut Probe, u64) -> Outcome<()>;
const WORK: [(&str, Work); 3] = [
    ("BGREWRITEAOF", while_rewriting),
    ("DEL of large hashes", while_deleting),
    ("the expiry of a million keys", while_expiring),
];

/// A client that times its requests.
struct Probe {
    port: u16,
    client: Client,
    keys: u64,
    waits: Vec<Duration>,
}

/// The 99.9th percentile and the longest wait of a GET during each kind of work.
pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let keys = size.persisted / 5;
    let mut samples = KINDS.map(|_| WORK.map(|_| (Vec::new(), Vec::new())));
    for _ in 0..ROUNDS {
        for (kind, samples) in KINDS.into_iter().zip(&mut samples) {
            let server = Server::start(kind, binary)?;
            load(server.port, 0..keys, |number| ["SET".to_owned(), key(number), "x".repeat(64)].to_vec())?;
            for ((name, work), (tails, longest)) in WORK.iter().zip(samples) {
                let client = connect(server.port)?;
                let mut probe = Probe { port: server.port, client, keys, waits: Vec::new() };
                work(&mut probe, keys).map_err(|error| format!("{kind:?}, {name}: {error}"))?;
                longest.extend(probe.waits.iter().max().map(|wait| wait.as_secs_f64() * 1e6));
                tails.push(slowest_thousandth_us(probe.waits));
            }
        }
    }
    let [ours, valkey, redis] = samples;
    let peers = valkey.into_iter().zip(redis);
    let rows = WORK.iter().zip(ours).zip(peers).flat_map(|(((name, _), ours), (valkey, redis))| {
        let (our_tail, our_longest) = (median(ours.0), median(ours.1));
        let tail = [valkey.0, redis.0].map(median);
        let longest = [valkey.1, redis.1].map(median);
        [
            Row::against(format!("p99.9 of GET during {name}"), "µs", our_tail, tail, 1.0),
            Row::shown(format!("the longest GET during {name}"), "µs", our_longest, longest),
        ]
    });
    Ok(rows.collect())
}

fn key(number: u64) -> String {
    format!("key:{number:012}")
}

impl Probe {
    /// Times requests for random keys.
    fn run(&mut self, requests: usize) -> Outcome<()> {
        for _ in 0..requests {
            let number = (self.waits.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) % self.keys;
            self.waits.push(probe(&mut self.client, &["GET", &key(number)])?);
        }
        Ok(())
    }

    /// Times requests until the work has ended.
    fn run_until(&mut self, mut has_ended: impl FnMut(&mut Client) -> Outcome<bool>) -> Outcome<()> {
        let mut other = connect(self.port)?;
        let began = Instant::now();
        while !has_ended(&mut other)? {
            if began.elapsed() > LIMIT {
                return Err("it does not end".to_owned());
            }
            self.run(PROBES_PER_LOOK)?;
        }
        Ok(())
    }
}

fn while_rewriting(probe: &mut Probe, _: u64) -> Outcome<()> {
    let mut client = connect(probe.port)?;
    client.run(&["CONFIG", "SET", "appendonly", "yes"])?;
    wait_for_info(&mut client, "aof_rewrite_in_progress", "0")?;
    for _ in 0..REWRITES {
        client.run(&["BGREWRITEAOF"])?;
        probe.run_until(|client| Ok(client.info("aof_rewrite_in_progress")? == "0"))?;
    }
    client.run(&["CONFIG", "SET", "appendonly", "no"])?;
    Ok(())
}

fn while_deleting(probe: &mut Probe, fields: u64) -> Outcome<()> {
    let mut client = connect(probe.port)?;
    for _ in 0..LARGE_KEYS {
        load(probe.port, 0..fields / STEP, |number| {
            let fields =
                (number * STEP..(number + 1) * STEP).flat_map(|field| [key(field), "value".to_owned()]);
            ["HSET".to_owned(), "large".to_owned()].into_iter().chain(fields).collect()
        })?;
        client.queue(&["DEL", "large"]);
        client.flush()?;
        probe.run(PROBES_PER_DELETION)?;
        client.receive()?;
    }
    Ok(())
}

fn while_expiring(probe: &mut Probe, keys: u64) -> Outcome<()> {
    let mut client = connect(probe.port)?;
    let before = client.run(&["DBSIZE"])?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|error| error.to_string())?;
    let at = (now + EXPIRY).as_millis().to_string();
    load(probe.port, 0..keys, |number| {
        [
            "SET".to_owned(),
            format!("expiring:{number:012}"),
            "value".to_owned(),
            "PXAT".to_owned(),
            at.clone(),
        ]
        .to_vec()
    })?;
    wait_for("the keys expire", LIMIT, || {
        client.run(&["GET", "expiring:000000000000"]).is_ok_and(|value| matches!(value, Value::Null(_)))
    })?;
    probe.run_until(|client| Ok(client.run(&["DBSIZE"])? == before))
}
