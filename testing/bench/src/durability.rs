//! The cost of the directive `durability`, and the time from the death of a durable primary to the next confirmed write.
//!
//! Each primary has two replicas and 50 clients. All processes share two cores. Every round runs all variants for one second
//! each, and the limits apply to the median of the rounds' ratios.
//!
//! `shoal benchmark` cannot send WAIT after each write. So the comparison with Redis uses a simple generator for both servers.

use super::cluster::READY_LIMIT;
use super::failover::{sentinel_group, until_write_ms};
use super::loader::{VALUE_BYTES, connect, fill, generator, set};
use super::report::{RATE, Row, Theirs};
use super::server::{Core, Server};
use super::speed::{GET, KEYS, SET, rate_of};
use super::{Size, median};
use shoal_client::{Client, ClientError, wait_for};
use shoal_harness::{Kind, Outcome, field, process};
use shoal_protocol::value::Value;
use std::io::Write;
use std::process::Command;
use std::time::{Duration, Instant};

const CLIENTS: usize = 50;
const MEMBERS: usize = 3;
const ROUND: Duration = Duration::from_secs(1);
/// The measured commands. A row has the name, the words, the requests per write, and the lowest throughput of `replicated`
/// relative to `async`.
const CASES: [(&str, &[&str], u64, f64); 3] =
    [("SET", SET, 1, 0.7), ("SET, -P 16", SET, 16, 0.7), ("GET", GET, 1, 0.95)];
/// The lowest throughput of `disk` relative to `async`.
const DISK_RATIO: f64 = 0.6;
/// The size of one SET in the append-only file.
const SET_BYTES: u64 = 107;
/// The lowest throughput relative to Redis with WAIT or WAITAOF.
const OF_REDIS: f64 = 2.0;
const FAILOVER_LIMIT_MS: f64 = 1000.0;
/// Each failover needs new nodes, which take some seconds to start.
const FAILOVERS_MAX: usize = 5;

/// A primary and its replicas, in this order.
struct Group(Vec<Server>);

/// The use of WAIT or WAITAOF after each write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    Never,
    /// The client sends WAIT after the reply to the write, as a program with two calls does.
    AfterReply,
    /// The client sends both in one packet.
    Pipelined,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    Core::Any.enter();
    let mut rows = against_async(binary, size.rounds)?;
    for level in ["replicated", "disk"] {
        rows.extend(against_redis(binary, size.rounds, level)?);
    }
    let count = size.failovers.min(FAILOVERS_MAX);
    rows.extend(failover_rows("in a cluster", count, || cluster_failover_ms(binary))?);
    rows.extend(failover_rows("under Sentinels", count, || sentinel_failover_ms(binary))?);
    Ok(rows)
}

fn against_async(binary: &str, rounds: usize) -> Outcome<Vec<Row>> {
    let start = |level| Group::start(Kind::Shoal, binary, &["--durability", level]);
    let groups = [start("async")?, start("replicated")?, start("disk")?];
    let mut rows = Vec::new();
    for (name, words, pipeline, limit) in CASES {
        let rates = alternate(rounds, groups.each_ref(), |group| group.rate(binary, words, pipeline))?;
        for (level, rates) in ["async", "replicated", "disk"].into_iter().zip(&rates) {
            let name = format!("{name}, durability {level}: throughput");
            rows.push(Row::shown(name, RATE, median(rates.clone()), Theirs(Vec::new())));
        }
        for (level, own, limit) in [("replicated", &rates[1], limit), ("disk", &rates[2], DISK_RATIO)] {
            let name = format!("{name}, durability {level}: relative throughput");
            rows.push(Row::shown(name, "× async", ratio(own, &rates[0]), Theirs(Vec::new())).at_least(limit));
        }
        if words == SET {
            let writes = CLIENTS as u64 * pipeline;
            let rates = (0..rounds).map(|_| Ok(syncs_per_second(writes * SET_BYTES)? * writes as f64));
            let name = format!("{name}: the throughput that the syncs of the disk allow");
            rows.push(Row::shown(name, RATE, median(rates.collect::<Outcome<_>>()?), Theirs(Vec::new())));
        }
    }
    Ok(rows)
}

/// How often each of [`MEMBERS`] threads can append this many bytes to its own file and sync them, while the others do too.
fn syncs_per_second(bytes: u64) -> Outcome<f64> {
    let block = vec![b'x'; bytes as usize];
    let sync = || -> std::io::Result<f64> {
        let (mut file, began, mut count) = (tempfile::tempfile()?, Instant::now(), 0);
        while began.elapsed() < ROUND / 2 {
            file.write_all(&block)?;
            file.sync_data()?;
            count += 1;
        }
        Ok(f64::from(count) / began.elapsed().as_secs_f64())
    };
    let rates =
        std::thread::scope(|scope| [(); MEMBERS].map(|()| scope.spawn(sync)).map(|thread| thread.join()));
    let rates = rates
        .into_iter()
        .map(|rate| rate.map_err(|_| "a thread has failed")?.map_err(|error| error.to_string()));
    Ok(median(rates.collect::<Outcome<_>>()?))
}

fn against_redis(binary: &str, rounds: usize, level: &str) -> Outcome<Vec<Row>> {
    let (options, wait): (&[&str], &[&str]) = if level == "disk" {
        (&["--appendonly", "yes", "--appendfsync", "always"], &["WAITAOF", "1", "1", "0"])
    } else {
        (&[], &["WAIT", "1", "0"])
    };
    let shoal = Group::start(Kind::Shoal, binary, &["--durability", level])?;
    let redis = Group::start(Kind::Redis8, binary, options)?;
    let variants = [(&shoal, Wait::Never), (&redis, Wait::AfterReply), (&redis, Wait::Pipelined)];
    let [ours, after_reply, pipelined] =
        alternate(rounds, variants, |(group, when)| group.write_rate(when, wait))?;
    let row = |how: String, theirs: Vec<f64>| {
        let (name, paired) = (format!("SET, durability {level}, against {how}"), ratio(&ours, &theirs));
        Row::shown(name, RATE, median(ours.clone()), median(theirs)).paired(paired)
    };
    let wait = wait[..wait.len() - 1].join(" ");
    Ok(vec![
        row(format!("{wait} after each write"), after_reply).at_least_times(OF_REDIS),
        row(format!("SET and {wait} in one pipeline"), pipelined),
    ])
}

/// Returns the figures of each variant, one per round. Each round begins with another variant.
fn alternate<T: Copy>(
    rounds: usize,
    variants: [T; 3],
    run: impl Fn(T) -> Outcome<f64>,
) -> Outcome<[Vec<f64>; 3]> {
    let mut figures = <[Vec<f64>; 3]>::default();
    for round in 0..rounds {
        for index in (round..round + variants.len()).map(|turn| turn % variants.len()) {
            figures[index].push(run(variants[index])?);
        }
    }
    Ok(figures)
}

/// The median of the ratios of single rounds.
fn ratio(ours: &[f64], theirs: &[f64]) -> f64 {
    median(ours.iter().zip(theirs).map(|(ours, theirs)| ours / theirs).collect())
}

impl Group {
    /// Starts and fills a group.
    fn start(kind: Kind, binary: &str, options: &[&str]) -> Outcome<Self> {
        let is_durable = matches!(options, ["--durability", level] if *level != "async");
        let mut servers = vec![Server::start_with(kind, binary, Core::Any, options)?];
        let port = servers[0].port.to_string();
        let options = [options, &["--replicaof", "127.0.0.1", &port]].concat();
        for _ in 1..MEMBERS {
            servers.push(Server::start_with(kind, binary, Core::Any, &options)?);
        }
        if is_durable {
            wait_until_durable(servers[0].port)?;
        }
        fill(binary, &servers[0], KEYS, VALUE_BYTES)?;
        let group = Self(servers);
        group.catch_up()?;
        Ok(group)
    }

    /// Waits for the replicas. Otherwise their work would disturb the next variant.
    fn catch_up(&self) -> Outcome<()> {
        let mut client = connect(self.0[0].port)?;
        client.run(&set(0))?;
        let replicas = (MEMBERS - 1).to_string();
        let count = client.text(&["WAIT", &replicas, &READY_LIMIT.as_millis().to_string()])?;
        if count == replicas {
            Ok(())
        } else {
            self.0[0].named(Err("the replicas do not catch up".to_owned()))
        }
    }

    /// Runs `shoal benchmark` for one round. Returns the requests per second.
    fn rate(&self, binary: &str, words: &[&str], pipeline: u64) -> Outcome<f64> {
        let mut command = generator(binary, &self.0[0], KEYS, VALUE_BYTES);
        command.args(["-c", &CLIENTS.to_string(), "-P", &pipeline.to_string()]);
        let rate = rate_of(command.args(["--duration", &ROUND.as_secs().to_string()]).args(words))?;
        self.catch_up().map(|()| rate)
    }

    /// Writes for one round. One thread serves the connections in turn. Returns the confirmed writes per second.
    fn write_rate(&self, wait: Wait, request: &[&str]) -> Outcome<f64> {
        let receive = |client: &mut Client| match client.receive()? {
            Value::Error(text) => Err(ClientError::Refused(String::from_utf8_lossy(&text).into_owned())),
            _ => Ok(()),
        };
        let mut clients = (0..CLIENTS).map(|_| connect(self.0[0].port)).collect::<Result<Vec<_>, _>>()?;
        let (began, mut sent) = (Instant::now(), 0);
        loop {
            let (is_first, is_over) = (sent == 0, began.elapsed() >= ROUND);
            for client in &mut clients {
                if !is_first {
                    receive(client)?;
                }
                if !is_over {
                    client.queue(&set(sent % KEYS));
                    if wait == Wait::Pipelined {
                        client.queue(request);
                    }
                    client.flush()?;
                    sent += 1;
                }
            }
            if is_over {
                break;
            }
            for client in clients.iter_mut().filter(|_| wait != Wait::Never) {
                receive(client)?;
                if wait == Wait::AfterReply {
                    client.send(request)?;
                }
            }
        }
        let rate = sent as f64 / began.elapsed().as_secs_f64();
        self.catch_up().map(|()| rate)
    }
}

/// Waits until a primary keeps its promise with all members.
fn wait_until_durable(port: u16) -> Outcome<()> {
    let mut info = String::new();
    let waited = wait_for("all members are in step", READY_LIMIT, || {
        info = connect(port).and_then(|mut client| client.text(&["INFO", "replication"])).unwrap_or_default();
        let has = |name, value: usize| field(&info, name) == Some(value.to_string());
        has("durability_holds", 1) && has("durability_members_in_step", MEMBERS)
    });
    waited.map_err(|error| format!("{error}:\n{info}"))
}

fn failover_rows(place: &str, count: usize, failover_ms: impl Fn() -> Outcome<f64>) -> Outcome<[Row; 2]> {
    let times = (0..count).map(|_| failover_ms()).collect::<Outcome<Vec<f64>>>()?;
    let slowest = times.iter().copied().fold(0.0, f64::max);
    Ok([("median", median(times)), ("slowest", slowest)].map(|(what, ms)| {
        Row::alone(
            format!("durable primary killed to confirmed write, {place}, {what}"),
            "ms",
            ms,
            FAILOVER_LIMIT_MS,
        )
    }))
}

/// Kills the owner of slot 0 in a new cluster of three shards. The node timeout has its default value.
fn cluster_failover_ms(binary: &str) -> Outcome<f64> {
    const KEY_OF_SLOT_0: &str = "{06S}";
    let options = ["--cluster-enabled", "yes", "--durability", "replicated"];
    let start = |_| Server::start_with(Kind::Shoal, binary, Core::Any, &options);
    let mut servers = (0..3 * MEMBERS).map(start).collect::<Outcome<Vec<_>>>()?;
    let mut manager = Command::new(binary);
    manager.args([
        "cli",
        "--cluster",
        "create",
        "--cluster-yes",
        "--cluster-replicas",
        &(MEMBERS - 1).to_string(),
    ]);
    process::output(manager.args(servers.iter().map(|server| format!("127.0.0.1:{}", server.port))))?;
    servers[..3].iter().try_for_each(|primary| wait_until_durable(primary.port))?;
    let mut replicas = Vec::new();
    for server in &servers {
        let mut client = connect(server.port)?;
        // A node votes only for a replica that it knows as such.
        wait_for("each node knows all replicas", READY_LIMIT, || {
            client
                .text(&["CLUSTER", "NODES"])
                .is_ok_and(|table| table.matches("slave").count() == 3 * (MEMBERS - 1))
                && client.text(&["CLUSTER", "INFO"]).is_ok_and(|info| info.contains("cluster_state:ok"))
        })?;
        if client.info("master_port")? == servers[0].port.to_string() {
            replicas.push(server.port);
        }
    }
    connect(servers[0].port)?.run(&["SET", KEY_OF_SLOT_0, "before"])?;
    let began = Instant::now();
    drop(servers.remove(0));
    until_write_ms(began, &replicas, KEY_OF_SLOT_0)
}

fn sentinel_failover_ms(binary: &str) -> Outcome<f64> {
    let nodes = sentinel_group(binary, &[])?;
    let members: Vec<u16> = nodes.ports().take(MEMBERS).collect();
    for &port in &members {
        connect(port)?.run(&["CONFIG", "SET", "durability", "replicated"])?;
    }
    wait_until_durable(nodes.port)?;
    connect(nodes.port)?.run(&["SET", "key", "before"])?;
    process::signal(nodes.process(nodes.port)?, "KILL")?;
    until_write_ms(Instant::now(), &members[1..], "key")
}
