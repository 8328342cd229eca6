//! The price of cluster mode and of many keys: Shoal compared with itself.

use super::cluster::READY_LIMIT;
use super::loader::{connect, load, set};
use super::report::Row;
use super::server::{Core, Server};
use super::speed::{GET, KEYS, SET, Test, cpu_us};
use super::{Size, median};
use shoal_client::wait_for;
use shoal_harness::{Kind, Outcome};

const FEW_KEYS: u64 = 10_000;
/// The limits for the ratios of CPU times.
const CLUSTER_RATIO: f64 = 1.03;
const MANY_KEYS_RATIO: f64 = 1.3;
/// The speed of the machine changes within seconds, so there are many short rounds.
const ROUNDS: usize = 31;
/// Servers are started several times, because the place of their data in memory makes a difference of some percent.
const STARTS: usize = 5;
const TESTS: [(&str, &[&str], u64); 3] = [("GET", GET, 1), ("GET, -P 16", GET, 16), ("SET, -P 16", SET, 16)];

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut rows = price_of_cluster_mode(binary, size)?;
    let alone = Server::start(Kind::Shoal, binary)?;
    load(alone.port, 0..KEYS, set)?;
    let many = Server::start(Kind::Shoal, binary)?;
    load(many.port, 0..size.many_keys, set)?;
    let test = |keys| Test { words: GET, keys, pipeline: 16, requests: size.requests / 3, binary };
    let (few, all) = (test(FEW_KEYS), test(size.many_keys));
    let ratio = median(ratios(ROUNDS, || cpu_us(&many, &all), || cpu_us(&alone, &few))?);
    let name = format!("GET, -P 16, {:.1} M keys: CPU per request", size.many_keys as f64 / 1e6);
    rows.push(Row::alone(name, "× 10,000 keys", ratio, MANY_KEYS_RATIO));
    Ok(rows)
}

fn price_of_cluster_mode(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut found = TESTS.map(|_| Vec::new());
    for _ in 0..STARTS {
        let alone = Server::start(Kind::Shoal, binary)?;
        let cluster = Server::start_with(Kind::Shoal, binary, Core::Server, &["--cluster-enabled", "yes"])?;
        let mut client = connect(cluster.port)?;
        client.run(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
        wait_for("the cluster serves requests", READY_LIMIT, || {
            client.run(&["SET", "key", "value"]).is_ok()
        })?;
        for server in [&alone, &cluster] {
            load(server.port, 0..KEYS, set)?;
        }
        for ((_, words, pipeline), found) in TESTS.into_iter().zip(&mut found) {
            let requests = if pipeline == 1 { size.requests / 10 } else { size.requests / 3 };
            let test = Test { words, keys: KEYS, pipeline, requests, binary };
            let rounds = ROUNDS.div_ceil(STARTS);
            found.extend(ratios(rounds, || cpu_us(&cluster, &test), || cpu_us(&alone, &test))?);
        }
    }
    let row = |((name, ..), found): ((&str, _, _), Vec<f64>)| {
        let name = format!("{name} in cluster mode: CPU per request");
        Row::alone(name, "× standalone", median(found), CLUSTER_RATIO)
    };
    Ok(TESTS.into_iter().zip(found).map(row).collect())
}

/// The ratios of two figures that are measured in turns.
pub fn ratios(
    rounds: usize,
    one: impl Fn() -> Outcome<f64>,
    other: impl Fn() -> Outcome<f64>,
) -> Outcome<Vec<f64>> {
    (0..rounds).map(|_| Ok(one()? / other()?)).collect()
}
