//! The CPU time of GET on the forwarding port of a node.
//!
//! A forwarded GET is compared with one through `shoal proxy` in front of the same cluster. The time is the sum of the first
//! process and the owner of the key. The first process has its own core, and the owner shares the other one with the load.
//!
//! A local GET is compared with one on a node without `cluster-forwarding`. The environment variable `SHOAL_BENCH_BEFORE` can
//! name an older program for that node.

use super::cluster::READY_LIMIT;
use super::loader::{VALUE, connect, load, set};
use super::modes::ratios;
use super::report::Row;
use super::server::{Core, Server, cpu_of, spawn};
use super::speed::{Test, cpu_us_with};
use super::{Size, median};
use shoal_client::wait_for;
use shoal_harness::{Kind, Outcome, Port};
use shoal_protocol::slot::SLOT_COUNT;
use std::time::Duration;

const KEYS: u64 = 100_000;
const GET: &[&str] = &["GET", "key:__rand_int__"];
const PIPELINES: [u64; 2] = [1, 16];
/// The limits for the ratios of CPU times.
const FORWARDED_RATIO: f64 = 1.0;
const LOCAL_RATIO: f64 = 1.02;
/// Processes are started several times, because the place of their data in memory makes a difference of some percent.
pub const STARTS: usize = 3;

const FIGURES: [(&str, &str, f64); 3] = [
    ("forwarded GET", "× proxy", FORWARDED_RATIO),
    ("local GET on the forwarding port", "× without forwarding", LOCAL_RATIO),
    ("GET on the ordinary port", "× without forwarding", LOCAL_RATIO),
];

pub struct Node {
    pub server: Server,
    pub forwarding: Port,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut found = PIPELINES.map(|_| FIGURES.map(|_| Vec::new()));
    for _ in 0..STARTS {
        let tests = PIPELINES.map(|pipeline| {
            let requests = if pipeline == 1 { size.requests / 10 } else { size.requests / 3 };
            Test { words: GET, keys: KEYS, pipeline, requests, binary }
        });
        for (found, forwarded) in found.iter_mut().zip(forwarded(binary, &tests, 2 * size.rounds)?) {
            found[0].extend(forwarded);
        }
        let (node, before) = (start(binary, Core::Server)?, std::env::var("SHOAL_BENCH_BEFORE").ok());
        let plain = Server::start_with(
            Kind::Shoal,
            before.as_deref().unwrap_or(binary),
            Core::Server,
            &["--cluster-enabled", "yes"],
        )?;
        fill(&node.server)?;
        fill(&plain)?;
        for (found, test) in found.iter_mut().zip(&tests) {
            for (found, port) in found[1..].iter_mut().zip([node.forwarding.number(), node.server.port]) {
                let of = |server, port| cpu_us(server, port, test, || Duration::ZERO);
                found.extend(ratios(2 * size.rounds, || of(&node.server, port), || of(&plain, plain.port))?);
            }
        }
    }
    let mut rows = Vec::new();
    for (pipeline, found) in PIPELINES.into_iter().zip(found) {
        for ((name, unit, limit), found) in FIGURES.into_iter().zip(found) {
            rows.push(Row::alone(
                format!("{name}, -P {pipeline}: total CPU per request"),
                unit,
                median(found),
                limit,
            ));
        }
    }
    Ok(rows)
}

/// The ratios of a forwarding node and the proxy for each test. Another node has all slots.
fn forwarded(binary: &str, tests: &[Test<'_>], rounds: usize) -> Outcome<Vec<Vec<f64>>> {
    let (first, owner) = (start(binary, Core::Server)?, start(binary, Core::Load)?.server);
    fill(&owner)?;
    let mut client = connect(first.server.port)?;
    client.run(&["CLUSTER", "MEET", "127.0.0.1", &owner.port.to_string()])?;
    wait_for("the nodes form a cluster", READY_LIMIT, || {
        client.text(&["CLUSTER", "INFO"]).is_ok_and(|info| info.contains("cluster_state:ok"))
    })?;
    let (directory, port) = (tempfile::tempdir().map_err(|error| error.to_string())?, Port::reserve()?);
    let file = directory.path().join("proxy.toml");
    let text = format!(
        "[pools.bench]\nlisten = \"127.0.0.1:{}\"\ncluster = [\"127.0.0.1:{}\"]\n",
        port.number(),
        owner.port
    );
    std::fs::write(&file, text).map_err(|error| error.to_string())?;
    let mut command = Core::Server.command(binary);
    command.arg("proxy").arg(&file).args([
        "-a",
        "127.0.0.1",
        "-s",
        &port.bus().to_string(),
        "-o",
        "/dev/null",
    ]);
    let proxy = spawn(&mut command, &directory, port.number())?;
    let compare = |test| {
        let through_node = || cpu_us(&owner, first.forwarding.number(), test, || first.server.cpu());
        ratios(rounds, through_node, || cpu_us(&owner, port.number(), test, || cpu_of(proxy.id())))
    };
    tests.iter().map(compare).collect()
}

/// The CPU time per request of a server and of another process, in µs.
fn cpu_us(server: &Server, port: u16, test: &Test<'_>, other: impl Fn() -> Duration) -> Outcome<f64> {
    let before = other();
    let own_us = cpu_us_with(server, &["-p", &port.to_string()], test)?;
    Ok(own_us + other().saturating_sub(before).as_secs_f64() * 1e6 / test.requests as f64)
}

pub fn start(binary: &str, core: Core) -> Outcome<Node> {
    let forwarding = Port::reserve()?;
    let port = forwarding.number().to_string();
    let options =
        ["--cluster-enabled", "yes", "--cluster-forwarding", "yes", "--cluster-forwarding-port", &port];
    Ok(Node { server: Server::start_with(Kind::Shoal, binary, core, &options)?, forwarding })
}

/// Joins the nodes, and gives each of the owners an equal range of slots.
pub fn form_cluster(nodes: &[Node], owners: &[Node]) -> Outcome<()> {
    for (index, owner) in owners.iter().enumerate() {
        let [first, end] = [index, index + 1].map(|index| index * usize::from(SLOT_COUNT) / owners.len());
        connect(owner.server.port)?.run(&[
            "CLUSTER",
            "ADDSLOTSRANGE",
            &first.to_string(),
            &(end - 1).to_string(),
        ])?;
    }
    for node in &nodes[1..] {
        connect(node.server.port)?.run(&[
            "CLUSTER",
            "MEET",
            "127.0.0.1",
            &nodes[0].server.port.to_string(),
        ])?;
    }
    for node in nodes {
        let mut client = connect(node.server.port)?;
        wait_for("the nodes form a cluster", READY_LIMIT, || {
            client.text(&["CLUSTER", "INFO"]).is_ok_and(|info| info.contains("cluster_state:ok"))
        })?;
    }
    Ok(())
}

/// Starts three shards without replicas. Returns the forwarding port of the first node, and the servers.
pub fn three_shards(binary: &str, cores: [Core; 3]) -> Outcome<(u16, Vec<Server>)> {
    let nodes = cores.into_iter().map(|core| start(binary, core)).collect::<Outcome<Vec<_>>>()?;
    form_cluster(&nodes, &nodes)?;
    Ok((nodes[0].forwarding.number(), nodes.into_iter().map(|node| node.server).collect()))
}

/// The CPU time of all servers during `work`, in µs for each of its `count` operations.
pub fn cpu_us_of(servers: &[Server], count: u64, work: impl FnOnce() -> Outcome<()>) -> Outcome<f64> {
    let cpu = || servers.iter().map(Server::cpu_at_rest).sum::<Outcome<Duration>>();
    let before = cpu()?;
    work()?;
    Ok(cpu()?.saturating_sub(before).as_secs_f64() * 1e6 / count as f64)
}

/// Gives a node all slots and keys.
fn fill(server: &Server) -> Outcome<()> {
    let mut client = connect(server.port)?;
    client.run(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
    wait_for("the cluster serves requests", READY_LIMIT, || client.run(&["SET", "key", VALUE]).is_ok())?;
    Ok(load(server.port, 0..KEYS, set)?)
}
