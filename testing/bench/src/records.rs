//! The memory of small collections, and the memory and the cost of `value-compression` with real records.

use super::elements::wait_until_settled;
use super::loader::{connect, load};
use super::report::{KEYS_HELD, Row};
use super::server::{Core, KINDS, Server};
use super::speed::{self, GET, Test};
use super::{Size, median};
use serde_json::{Map, Value};
use shoal_client::wait_for;
use shoal_harness::{Kind, Outcome};
use shoal_state_machine::Rng;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

/// The most memory and CPU, as a multiple of the best peer's.
const COLLECTION_RATIO: f64 = 0.8;
const RECORD_RATIO: f64 = 0.45;
const COLD_READ_RATIO: f64 = 1.3;
/// The same for random bytes, as a multiple of Shoal's without the setting.
const NOISE_RATIO: f64 = 1.03;
/// An idle server must have finished after this time.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);
const NOISE_KEYS: u64 = 200_000;
const NOISE_BYTES: usize = 400;
const COLLECTION_KEYS: u64 = 200_000;
const CACHE_LIMIT: &str = "32mb";
const SKEWED_READS: u64 = 3_000_000;
const COLD_READS: u64 = 100_000;
const TURNS: u64 = 20;

type Request = Vec<Vec<u8>>;
/// Gives the arguments of the command that creates the key with this number.
type Arguments<'a> = &'a dyn Fn(u64) -> Request;

struct Records {
    name: String,
    lines: Vec<String>,
}

pub fn measure_collections(binary: &str, _: Size) -> Outcome<Vec<Row>> {
    let session = |number| {
        let fields = [("user", 8), ("role", 6), ("seen", 10), ("token", 150)];
        [words([key(number).as_str()]), pairs(number, fields)].concat()
    };
    let profile = |number| {
        let names = Vec::from_iter((0..20).map(|field| format!("field:{field}")));
        let fields =
            names.iter().enumerate().map(|(index, name)| (&**name, if index % 7 == 0 { 120 } else { 12 }));
        [words([key(number).as_str()]), pairs(number, fields)].concat()
    };
    let tags = |number: u64, count: u64| {
        let members = (0..count).map(|tag| text(number + tag, 10));
        [words([key(number).as_str()]), members.collect()].concat()
    };
    let cases: [(&str, &str, u64, Arguments<'_>); 4] = [
        ("sessions: four fields, one of 150 bytes, with a TTL", "HSET", COLLECTION_KEYS, &session),
        ("hashes of 20 fields, three of 120 bytes", "HSET", COLLECTION_KEYS, &profile),
        ("sets of 20 strings of 10 bytes", "SADD", COLLECTION_KEYS, &|number| tags(number, 20)),
        ("sets of 200 strings of 10 bytes", "SADD", COLLECTION_KEYS / 10, &|number| tags(number, 200)),
    ];
    let mut rows = Vec::new();
    for (name, command, keys, arguments) in cases {
        let [ours, theirs @ ..] = of_each_kind(|kind| {
            let server = Server::start(kind, binary)?;
            let before = server.resident_bytes();
            send(&server, keys, |number| [words([command]), arguments(number)].concat())?;
            if name.ends_with("TTL") {
                send(&server, keys, |number| words(["EXPIRE", &key(number), "86400"]))?;
            }
            Ok(server.resident_bytes().saturating_sub(before) as f64 / keys as f64)
        })?;
        rows.push(Row::against(format!("resident, {name}"), "bytes/key", ours, theirs, COLLECTION_RATIO));
    }
    Ok(rows)
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let sets = size.records.iter().map(|path| Records::read(path)).collect::<Outcome<Vec<_>>>()?;
    let shortest = sets.iter().map(|set| set.lines.len()).min().ok_or("the part records needs --records")?;
    let mixed =
        |count: usize| (0..count).flat_map(|index| sets.iter().map(move |set| set.lines[index].clone()));
    let tenth = Records { name: "a tenth of the mix".to_owned(), lines: mixed(shortest / 10).collect() };
    let mix = Records { name: "the mix".to_owned(), lines: mixed(shortest).collect() };
    let mut rows = Vec::new();
    for set in sets.iter().chain([&tenth, &mix]) {
        rows.extend(measure_memory(binary, set)?);
    }
    rows.extend(measure_reads(binary, &mix)?);
    rows.extend(measure_noise(binary, size)?);
    let [ours, theirs @ ..] = of_each_kind(|kind| {
        let server = start(kind, binary, &["--maxmemory", CACHE_LIMIT, "--maxmemory-policy", "allkeys-lru"])?;
        send(&server, mix.count(), |number| mix.set(number))?;
        let keys = connect(server.port)?.run(&["DBSIZE"])?.as_integer();
        Ok(keys.unwrap_or(0) as f64)
    })?;
    let name = format!("records of the mix in a full cache of {CACHE_LIMIT}");
    rows.push(Row::shown(name, KEYS_HELD, ours, theirs).at_least_times(2.0));
    Ok(rows)
}

/// Strings and hashes have their own servers, which wait together.
fn measure_memory(binary: &str, set: &Records) -> Outcome<Vec<Row>> {
    let mut servers = Vec::new();
    let mut empty_bytes = Vec::new();
    for is_hash in [false, true] {
        for kind in KINDS {
            let server = start(kind, binary, &[])?;
            empty_bytes.push(server.resident_bytes());
            send(&server, set.count(), |number| if is_hash { set.hset(number) } else { set.set(number) })?;
            servers.push(server);
        }
    }
    servers.iter().try_for_each(settle)?;
    wait_until_settled(&servers)?;
    let figures =
        Vec::from_iter(servers.iter().zip(empty_bytes).map(|(server, before)| {
            server.resident_bytes().saturating_sub(before) as f64 / set.count() as f64
        }));
    let row = |(form, figures): (&str, &[f64; 3])| {
        let name = format!("resident with compression, {} as {form}", set.name);
        Row::against(name, "bytes/key", figures[0], [figures[1], figures[2]], RECORD_RATIO)
    };
    Ok(["strings", "hashes"].into_iter().zip(figures.as_chunks().0).map(row).collect())
}

/// Both workloads begin when all values are compressed.
fn measure_reads(binary: &str, set: &Records) -> Outcome<[Row; 2]> {
    let share = |number: u64| Rng::new(number).below(1 << 32) as f64 / (1_u64 << 32) as f64;
    let servers = of_each_kind(|kind| start(kind, binary, &[]))?;
    for server in &servers {
        send(server, set.count(), |number| set.set(number))?;
    }
    servers.iter().try_for_each(settle)?;
    let cold = cpu_us_in_turns(&servers, COLD_READS, |server, numbers| {
        let mut client = connect(server.port)?;
        for number in numbers {
            client.run(&["GET", &key((share(number) * set.count() as f64) as u64)])?;
        }
        Ok(())
    })?;
    // Zipf's distribution with the exponent 1. One request in ten is a write.
    let request = |number| {
        let rank = (set.count() as f64).powf(share(number)) as u64 - 1;
        if number % 10 == 0 { set.set(rank) } else { words(["GET", &key(rank)]) }
    };
    let skewed = cpu_us_in_turns(&servers, SKEWED_READS, |server, numbers| {
        server.named(load(server.port, numbers, request).map_err(String::from))
    })?;
    let cases =
        [("uniform reads of cold values", COLD_READ_RATIO), ("a skewed workload with pipelines", 1.0)];
    Ok([0, 1].map(|index| {
        let [ours, theirs @ ..] = [cold, skewed][index];
        let (name, ratio) = cases[index];
        Row::against(format!("CPU with compression, {name}"), "µs", ours, theirs, ratio)
    }))
}

/// The CPU time of each server for one request. The servers take turns, so that a change of the machine's speed hits
/// all of them. The time between its turns counts for a server too, because it may compress then.
fn cpu_us_in_turns(
    servers: &[Server; 3],
    requests: u64,
    run: impl Fn(&Server, Range<u64>) -> Outcome<()>,
) -> Outcome<[f64; 3]> {
    let began = servers.each_ref().map(Server::cpu);
    for turn in 0..TURNS {
        let numbers = requests * turn / TURNS..requests * (turn + 1) / TURNS;
        servers.iter().try_for_each(|server| run(server, numbers.clone()))?;
    }
    let cost_us = |index: usize| {
        servers[index].cpu().saturating_sub(began[index]).as_secs_f64() * 1e6 / requests as f64
    };
    Ok(std::array::from_fn(cost_us))
}

/// Random bytes cannot be compressed, so the setting should cost nothing. The rounds alternate.
fn measure_noise(binary: &str, size: Size) -> Outcome<[Row; 2]> {
    let servers = [start(Kind::Shoal, binary, &[])?, Server::start(Kind::Shoal, binary)?];
    let request = |number| {
        let mut rng = Rng::new(number);
        let value = (0..NOISE_BYTES / 8).flat_map(|_| rng.next_u64().to_le_bytes());
        vec![b"SET".to_vec(), key(number).into_bytes(), value.collect()]
    };
    servers.iter().try_for_each(|server| send(server, NOISE_KEYS, request))?;
    settle(&servers[0])?;
    wait_until_settled(&servers)?;
    let memory = servers[0].resident_bytes() as f64 / servers[1].resident_bytes() as f64;
    let test = Test { words: GET, keys: NOISE_KEYS, pipeline: 16, requests: size.requests * 4, binary };
    let ratio = |_| Ok(speed::cpu_us(&servers[0], &test)? / speed::cpu_us(&servers[1], &test)?);
    let cpu = median((0..size.rounds).map(ratio).collect::<Outcome<_>>()?);
    let row = |(title, ratio)| {
        Row::alone(format!("random bytes: {title}, relative to no compression"), "×", ratio, NOISE_RATIO)
    };
    Ok([("resident memory", memory), ("CPU of GET", cpu)].map(row))
}

impl Records {
    fn read(path: &Path) -> Outcome<Self> {
        let text = std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { name, lines: text.lines().map(String::from).collect() })
    }

    fn count(&self) -> u64 {
        self.lines.len() as u64
    }

    fn set(&self, number: u64) -> Request {
        words(["SET", &key(number), &self.lines[number as usize]])
    }

    /// A line that is not an object gives a request that the servers refuse.
    fn hset(&self, number: u64) -> Request {
        let object: Map<String, Value> =
            serde_json::from_str(&self.lines[number as usize]).unwrap_or_default();
        let mut request = words(["HSET", &key(number)]);
        for (name, value) in object {
            let text = value.as_str().map_or_else(|| value.to_string(), String::from);
            request.extend([name.into_bytes(), text.into_bytes()]);
        }
        request
    }
}

fn start(kind: Kind, binary: &str, arguments: &[&str]) -> Outcome<Server> {
    let own: &[&str] = if kind == Kind::Shoal { &["--value-compression", "yes"] } else { &[] };
    Server::start_with(kind, binary, Core::Server, &[arguments, own].concat())
}

fn settle(server: &Server) -> Outcome<()> {
    if server.kind == Kind::Shoal {
        wait_for("the compression has finished", SETTLE_LIMIT, || {
            server.info("compression_running") == Ok(0.0)
        })?;
    }
    Ok(())
}

fn of_each_kind<T>(measure: impl Fn(Kind) -> Outcome<T>) -> Outcome<[T; 3]> {
    Ok([measure(KINDS[0])?, measure(KINDS[1])?, measure(KINDS[2])?])
}

fn send(server: &Server, count: u64, request: impl Fn(u64) -> Request) -> Outcome<()> {
    server.named(load(server.port, 0..count, request).map_err(String::from))
}

fn key(number: u64) -> String {
    format!("key:{number:012}")
}

fn words<'a>(words: impl IntoIterator<Item = &'a str>) -> Request {
    words.into_iter().map(Vec::from).collect()
}

/// Random letters.
fn text(seed: u64, length: usize) -> Vec<u8> {
    let mut rng = Rng::new(seed);
    (0..length).map(|_| b'a' + rng.below(26) as u8).collect()
}

/// Fields with values of these lengths.
fn pairs<'a>(seed: u64, fields: impl IntoIterator<Item = (&'a str, usize)>) -> Request {
    fields.into_iter().flat_map(|(name, length)| [name.into(), text(seed, length)]).collect()
}
