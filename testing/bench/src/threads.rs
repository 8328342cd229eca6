//! Many commands on Shoal, Valkey 9.1 and Redis 8.2, with and without I/O threads.
//!
//! ```text
//! for 1 and 3 threads: start all servers, then for each command: Shoal, Valkey, Redis, Shoal, Valkey, …
//! ```

use super::loader::{VALUE, connect, load, set};
use super::report::{self, Row};
use super::server::{Core, KINDS, Server};
use super::{Size, median};
use serde_json::Value;
use shoal_harness::{Outcome, process};
use std::process::{Child, Command, Stdio};

const THREADS: [&str; 2] = ["1", "3"];
const PIPELINES: [u64; 2] = [1, 16];
const CONNECTIONS: u64 = 50;
/// The table has many rows, so each of them gets fewer rounds than other figures.
const ROUNDS_MAX: usize = 5;
const KEYS: u64 = 100_000;
/// The document's table is between these lines.
const BEGIN: &str = "<!-- threads: written by cargo xtask bench -->";
const END: &str = "<!-- end of threads -->";

/// A row of the table.
struct Case {
    name: &'static str,
    /// The words of the command. `__rand_int__` becomes a random number.
    words: &'static [&'static str],
    keys: Keys,
    /// A tenth of the connections sends SET instead.
    has_writers: bool,
    /// Requests of a round, compared to those of a small command.
    share: f64,
}

#[derive(Clone, Copy, PartialEq)]
enum Keys {
    Usual,
    Many,
}

const fn case(name: &'static str, words: &'static [&'static str]) -> Case {
    Case { name, words, keys: Keys::Usual, has_writers: false, share: 1.0 }
}

const KEY: &str = "key:__rand_int__";
const CASES: [Case; 15] = [
    case("GET", &["GET", KEY]),
    case("SET", &["SET", KEY, VALUE]),
    Case { has_writers: true, ..case("90 % GET, 10 % SET", &["GET", KEY]) },
    case("INCR", &["INCR", "counter:__rand_int__"]),
    case("LPUSH", &["LPUSH", "list:__rand_int__", VALUE]),
    case("RPOP", &["RPOP", "list:__rand_int__"]),
    case("SADD", &["SADD", "set:__rand_int__", "member:__rand_int__"]),
    case("HSET", &["HSET", "hash:__rand_int__", "field:__rand_int__", VALUE]),
    case("ZADD", &["ZADD", "zset:__rand_int__", "__rand_int__", "member:__rand_int__"]),
    Case {
        share: 0.3,
        ..case(
            "MSET of 10 keys",
            &[
                "MSET", KEY, VALUE, KEY, VALUE, KEY, VALUE, KEY, VALUE, KEY, VALUE, KEY, VALUE, KEY, VALUE,
                KEY, VALUE, KEY, VALUE, KEY, VALUE,
            ],
        )
    },
    Case {
        share: 0.3,
        ..case("MGET of 10 keys", &["MGET", KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY, KEY])
    },
    Case { share: 0.2, ..case("LRANGE of 100", &["LRANGE", "long-list", "0", "99"]) },
    Case { share: 0.1, ..case("GET of 64 KiB", &["GET", "large"]) },
    case("EVALSHA of one GET", &["EVALSHA", SCRIPT_CHECKSUM, "1", KEY]),
    Case { keys: Keys::Many, ..case("GET, many keys", &["GET", KEY]) },
];
const SCRIPT: &str = "return redis.call('GET', KEYS[1])";
const SCRIPT_CHECKSUM: &str = "d3c21d0c2b9ca22f82737626a27bcaf5d288f99f";

/// The medians of one server in one case.
#[derive(Clone, Copy)]
struct Figures {
    main_us: f64,
    all_us: f64,
    rate: f64,
    p99_ms: f64,
    p999_ms: f64,
}

/// One row of the table.
struct Measured {
    name: &'static str,
    /// The medians of Shoal and its peers.
    figures: [Figures; 3],
    /// The CPU time of Shoal divided by that of the best peer: of the main thread, and of all threads.
    main_ratio: f64,
    all_ratio: f64,
}

/// Measures all cases, writes the table to the document, and returns a summary.
pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut text = format!("{}. Valkey 9.1.2, Redis 8.2.3.\n", report::day_and_machine()?);
    let mut rows = Vec::new();
    for threads in THREADS {
        let options = ["--io-threads", threads];
        // Servers with threads need all cores, and so does their load.
        let core = if threads == "1" { Core::Server } else { Core::Any };
        if core == Core::Any {
            let own = std::process::id().to_string();
            let _ = process::output(Command::new("taskset").args(["-a", "-p", "-c", "0,1", &own]));
        }
        let servers = KINDS.map(|kind| Server::start_with(kind, binary, core, &options));
        let [shoal, valkey, redis] = servers;
        let servers = [shoal?, valkey?, redis?];
        for server in &servers {
            prepare(server)?;
        }
        let mut tables = PIPELINES.map(|_| Vec::new());
        for keys in [Keys::Usual, Keys::Many] {
            if keys == Keys::Many {
                for server in &servers {
                    load(server.port, 0..size.many_keys, set)?;
                }
            }
            for (pipeline, table) in PIPELINES.into_iter().zip(&mut tables) {
                for case in CASES.iter().filter(|case| case.keys == keys) {
                    eprintln!("  io-threads {threads}, -P {pipeline}: {}", case.name);
                    table.push(compare(&servers, case, pipeline, binary, size)?);
                }
            }
        }
        for (pipeline, measured) in PIPELINES.into_iter().zip(&tables) {
            let title = format!("io-threads {threads}, -P {pipeline}");
            text.push_str(&table(&title, measured));
            rows.extend(summary(&title, measured));
        }
    }
    // The standard output is for the summary, which can be JSON.
    eprintln!("{text}");
    if size.renews_page {
        report::replace(BEGIN, END, &text)?;
    }
    Ok(rows)
}

/// Adds the data that the commands read.
fn prepare(server: &Server) -> Outcome<()> {
    let mut client = connect(server.port)?;
    let large = "x".repeat(64 * 1024);
    client.run(&["SET", "large", &large])?;
    let elements = vec![VALUE; 100];
    client.run(&[&["RPUSH", "long-list"], elements.as_slice()].concat())?;
    let checksum = client.run(&["SCRIPT", "LOAD", SCRIPT])?;
    if checksum.as_text().as_deref() != Some(SCRIPT_CHECKSUM) {
        return Err(format!("the script has the checksum {checksum:?}"));
    }
    load(server.port, 0..KEYS, set)?;
    Ok(())
}

fn compare(servers: &[Server; 3], case: &Case, pipeline: u64, binary: &str, size: Size) -> Outcome<Measured> {
    let mut samples: [Vec<Figures>; 3] = Default::default();
    let factor = if pipeline == 1 { 0.1 } else { 0.5 };
    let requests = (size.requests as f64 * factor * case.share) as u64;
    for _ in 0..size.rounds.min(ROUNDS_MAX) {
        for (server, samples) in servers.iter().zip(&mut samples) {
            samples.push(round(server, case, pipeline, requests, binary, size)?);
        }
    }
    // The speed of the machine changes, so only figures of the same round are compared.
    let ratio = |figure: fn(&Figures) -> f64| {
        let [ours, valkey, redis] = &samples;
        let rounds = ours.iter().zip(valkey.iter().zip(redis));
        median(rounds.map(|(ours, (one, other))| figure(ours) / figure(one).min(figure(other))).collect())
    };
    let (main_ratio, all_ratio) = (ratio(|figures| figures.main_us), ratio(|figures| figures.all_us));
    let figures = samples.map(|samples| {
        let of = |figure: fn(&Figures) -> f64| median(samples.iter().map(figure).collect());
        Figures {
            main_us: of(|figures| figures.main_us),
            all_us: of(|figures| figures.all_us),
            rate: of(|figures| figures.rate),
            p99_ms: of(|figures| figures.p99_ms),
            p999_ms: of(|figures| figures.p999_ms),
        }
    });
    Ok(Measured { name: case.name, figures, main_ratio, all_ratio })
}

fn round(
    server: &Server,
    case: &Case,
    pipeline: u64,
    requests: u64,
    binary: &str,
    size: Size,
) -> Outcome<Figures> {
    let keys = if case.keys == Keys::Many { size.many_keys } else { KEYS };
    let start = |words: &[&str], connections: u64, requests: u64| -> Outcome<Child> {
        let mut command = Command::new(binary);
        command.args(["benchmark", "--json", "-p", &server.port.to_string(), "-P", &pipeline.to_string()]);
        command.args(["-c", &connections.to_string(), "-n", &requests.to_string()]);
        command.args(["-r", &keys.to_string()]).args(words);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        command.spawn().map_err(|error| error.to_string())
    };
    let before = server.cpu_by_thread();
    let (writers, writes) = if case.has_writers { (CONNECTIONS / 10, requests / 10) } else { (0, 0) };
    let other = if case.has_writers { Some(start(&["SET", KEY, VALUE], writers, writes)?) } else { None };
    let reader = start(case.words, CONNECTIONS - writers, requests - writes)?;
    let result = finish(reader)?;
    if let Some(other) = other {
        finish(other)?;
    }
    let after = server.cpu_by_thread();
    let number = |pointer: &str| result.pointer(pointer).and_then(Value::as_f64).unwrap_or(f64::NAN);
    let per_request_us = |spent: std::time::Duration| spent.as_secs_f64() * 1e6 / requests as f64;
    Ok(Figures {
        main_us: per_request_us(after.main.saturating_sub(before.main)),
        all_us: per_request_us(after.all.saturating_sub(before.all)),
        rate: number("/requests_per_second"),
        p99_ms: number("/latency_ms/p99"),
        p999_ms: number("/latency_ms/p99.9"),
    })
}

fn finish(load: Child) -> Outcome<Value> {
    let output = load.wait_with_output().map_err(|error| error.to_string())?;
    serde_json::from_slice(&output.stdout).map_err(|error| format!("the load generator: {error}"))
}

fn table(title: &str, rows: &[Measured]) -> String {
    let mut text = format!(
        "\n{title}:\n\n| command | main thread: µs | ratio | all threads: µs | ratio | requests/s | p99: ms | p99.9: ms |\n\
         |---|---|---:|---|---:|---|---|---|\n"
    );
    for Measured { name, figures, main_ratio, all_ratio } in rows {
        let all = |figure: fn(&Figures) -> f64, digits: usize| {
            figures
                .iter()
                .map(|figures| format!("{:.digits$}", figure(figures)))
                .collect::<Vec<_>>()
                .join(" / ")
        };
        text.push_str(&format!(
            "| {name} | {} | {main_ratio:.2} | {} | {all_ratio:.2} | {} | {} | {} |\n",
            all(|figures| figures.main_us, 2),
            all(|figures| figures.all_us, 2),
            all(|figures| figures.rate, 0),
            all(|figures| figures.p99_ms, 2),
            all(|figures| figures.p999_ms, 2),
        ));
    }
    text
}

fn summary(title: &str, rows: &[Measured]) -> Vec<Row> {
    let ratios = |ratio: fn(&Measured) -> f64| -> Vec<f64> { rows.iter().map(ratio).collect() };
    let worst = |ratios: &[f64]| ratios.iter().copied().fold(0.0, f64::max);
    let (main, all) = (ratios(|row| row.main_ratio), ratios(|row| row.all_ratio));
    let row = |text: &str, ratio, limit| {
        Row::alone(format!("{title}: CPU of {text}"), "× the best peer", ratio, limit)
    };
    vec![
        row("the main thread, highest ratio", worst(&main), 1.0),
        row("all threads, highest ratio", worst(&all), 1.0),
        row("the main thread, median ratio", median(main), 0.8),
    ]
}
