//! The CPU time of a write to a full cache, against that of a write to a cache with room.
//!
//! Three servers with `value-compression` begin with the same compressed values. One is then limited to the
//! memory that it uses, and one keeps its room. Both get the same writes at the same pace. A round lasts
//! until compression has finished, so each figure includes the compression of its values. The third server
//! gets no writes. Its CPU time is subtracted from that of the others, because the cost of the wait would
//! otherwise move the ratio towards 1.

use super::datasets::{DJANGO, Datasets, PAGES, Request};
use super::{CpuMeter, count_keys, settle, start_shoal};
use crate::loader::{connect, load_all};
use crate::median;
use crate::report::{KEYS_HELD, Row};
use crate::server::{Core, Server};
use shoal_client::Client;
use shoal_harness::Outcome;
use std::time::Duration;

/// The most CPU time in the full cache, as a multiple of that with room.
const FULL_RATIO: f64 = 1.5;
const FIRST_KEYS: u64 = 20_000;
const ROUNDS: u64 = 3;
const ROUND_WRITES: u64 = 5_000;
/// A batch and a pause give almost 500 writes per second.
const BATCH_WRITES: u64 = 5;
const BATCH_PAUSE: Duration = Duration::from_millis(10);

/// The servers for one kind of values.
struct Case {
    title: &'static str,
    /// Calls of `SET`. They are repeated with new keys.
    requests: Vec<Request>,
    full: Server,
    roomy: Server,
    idle: Server,
}

/// The CPU time of one write in a round.
struct Cost {
    full_us: f64,
    roomy_us: f64,
}

pub fn measure(binary: &str, datasets: &Datasets) -> Outcome<Vec<Row>> {
    let cases = [
        Case::start(binary, "a page of 10 KB", datasets.requests_of(PAGES, "SET")?)?,
        Case::start(binary, "a fragment of Django", datasets.requests_of(DJANGO, "SET")?)?,
    ];
    let meters = cases.each_ref().map(|case| CpuMeter::start(&case.roomy));
    cases.iter().try_for_each(Case::fill)?;
    settle(cases.iter().flat_map(Case::servers))?;
    let fill_us = meters.map(|meter| meter.elapsed_us() / FIRST_KEYS as f64);
    for case in &cases {
        let mut client = connect(case.full.port)?;
        let used_bytes = client.info("used_memory")?;
        client.run(&["CONFIG", "SET", "maxmemory", &used_bytes])?;
    }
    let rounds = (0..ROUNDS).map(|round| measure_round(&cases, FIRST_KEYS + round * ROUND_WRITES));
    let rounds = rounds.collect::<Outcome<Vec<_>>>()?;
    let mut rows = Vec::new();
    for (index, case) in cases.iter().enumerate() {
        if case.full.info("evicted_keys")? == 0.0 {
            return Err(format!("{}: the full cache has evicted nothing", case.title));
        }
        let middle =
            |figure: fn(&Cost) -> f64| median(rounds.iter().map(|costs| figure(&costs[index])).collect());
        let name = format!("CPU of writing {} to a full cache, against one with room", case.title);
        let row =
            Row::against(name, "µs", middle(|cost| cost.full_us), middle(|cost| cost.roomy_us), FULL_RATIO);
        rows.push(row.paired(middle(|cost| cost.full_us / cost.roomy_us)));
        // Slow writes can cost much more than fast ones even with room, and the first ratio would hide that.
        let name = "the same, against filling an empty cache at full speed".to_owned();
        rows.push(Row::shown(name, "µs", middle(|cost| cost.full_us), fill_us[index]));
        // A cache could save CPU time by evicting keys instead of compressing them.
        let name = "keys in that cache at the end, against the beginning".to_owned();
        rows.push(Row::shown(name, KEYS_HELD, count_keys(&case.full)? as f64, FIRST_KEYS as f64));
    }
    Ok(rows)
}

/// The cases share a round, because most of its time is spent waiting.
fn measure_round(cases: &[Case], first_key: u64) -> Outcome<Vec<Cost>> {
    let mut writers = Vec::new();
    for case in cases {
        writers.extend([(case, connect(case.full.port)?), (case, connect(case.roomy.port)?)]);
    }
    let meters = Vec::from_iter(cases.iter().map(|case| case.servers().map(CpuMeter::start)));
    for first in (first_key..first_key + ROUND_WRITES).step_by(BATCH_WRITES as usize) {
        writers.iter_mut().try_for_each(|(case, client)| case.write_batch(client, first))?;
        // The first server after a pause finds a cold core, so the servers take turns.
        writers.rotate_left(1);
        std::thread::sleep(BATCH_PAUSE);
    }
    settle(cases.iter().flat_map(Case::servers))?;
    let cost = |meters: &[CpuMeter<'_>; 3]| {
        let [full_us, roomy_us, idle_us] =
            meters.each_ref().map(|meter| meter.elapsed_us() / ROUND_WRITES as f64);
        Cost { full_us: full_us - idle_us, roomy_us: roomy_us - idle_us }
    };
    Ok(meters.iter().map(cost).collect())
}

impl Case {
    fn start(binary: &str, title: &'static str, requests: Vec<Request>) -> Outcome<Self> {
        let start = || -> Outcome<Server> {
            let server = start_shoal(binary, Core::Server, true)?;
            connect(server.port)?.run(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"])?;
            Ok(server)
        };
        Ok(Self { title, requests, full: start()?, roomy: start()?, idle: start()? })
    }

    fn fill(&self) -> Outcome<()> {
        Ok(load_all(&self.servers().map(|server| server.port), 0..FIRST_KEYS, |number| self.request(number))?)
    }

    fn servers(&self) -> [&Server; 3] {
        [&self.full, &self.roomy, &self.idle]
    }

    fn request(&self, number: u64) -> Request {
        let mut request = self.requests[number as usize % self.requests.len()].clone();
        request[1].extend(format!(":{number}").bytes());
        request
    }

    fn write_batch(&self, client: &mut Client, first: u64) -> Outcome<()> {
        (first..first + BATCH_WRITES).for_each(|number| client.queue(&self.request(number)));
        for _ in 0..BATCH_WRITES {
            if let Some(error) = client.receive()?.as_error() {
                return Err(format!("{}: {error}", self.title));
            }
        }
        Ok(())
    }
}
