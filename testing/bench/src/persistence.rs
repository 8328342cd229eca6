//! Measures snapshots with millions of keys of every type: the background save, the latency during the save, and the
//! rewrite of the append-only file.
//!
//! Times are as a client sees them. The latency during `BGSAVE` is that
//! of one connection, which sends `SET` every 200 µs during six snapshots. The row `the file` has the size of a
//! snapshot.

use super::loader::{connect, load_all};
use super::report::Row;
use super::server::{Core, KINDS, Server};
use super::{Size, median, slowest_thousandth_us};
use shoal_client::{Client, wait_for};
use shoal_harness::Outcome;
use std::time::{Duration, Instant};

/// The number of measurements of each kind. The servers alternate.
const ROUNDS: usize = 3;
/// The number of snapshots per round during which requests are timed. One snapshot covers only about ten thousand requests,
/// so the slowest thousandth has very few.
const PROBED_SAVES: usize = 2;
/// Between two requests of the probe.
const PROBE_INTERVAL: Duration = Duration::from_micros(200);
/// The time limit for every measured operation.
const LIMIT: Duration = Duration::from_secs(300);
/// The limits for the time of a snapshot and of a rewrite, relative to the best peer.
const SAVE_RATIO: f64 = 1.0;
const REWRITE_RATIO: f64 = 0.8;
/// Elements of a large collection, and how many of each type there are.
const LARGE_ELEMENTS: u64 = 5000;
const LARGE_KEYS: u64 = 20;
/// Elements that one request adds to a large collection.
const LARGE_STEP: u64 = 100;

#[derive(Default)]
struct Figures {
    save_s: Vec<f64>,
    waits: Vec<Duration>,
    rewrite_s: Vec<f64>,
    file_bytes: f64,
}

/// Runs all measurements of this module.
pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let servers = Server::start_newest(binary, Core::Server, &[])?;
    fill(&servers, size.persisted)?;
    let mut figures = KINDS.map(|_| Figures::default());
    for _ in 0..ROUNDS {
        for (server, figures) in servers.iter().zip(&mut figures) {
            let mut client = connect(server.port)?;
            figures.save_s.push(seconds(|| background_save(&mut client))?);
            for _ in 0..PROBED_SAVES {
                probe_while_saving(server.port, &mut client, &mut figures.waits)?;
            }
            figures.file_bytes = server.file_bytes("dump.rdb");
            figures.rewrite_s.push(seconds(|| {
                client.run(&["BGREWRITEAOF"])?;
                wait_for_info(&mut client, "aof_rewrite_in_progress", "0")
            })?);
        }
    }
    Ok(rows(size, &figures))
}

fn rows(size: Size, [ours, peers @ ..]: &[Figures; KINDS.len()]) -> Vec<Row> {
    let what = describe(size);
    let theirs = |figure: &dyn Fn(&Figures) -> f64| peers.each_ref().map(figure);
    let against = |name: &str, unit, figure: &dyn Fn(&Figures) -> f64, ratio| {
        Row::against(format!("{name}, {what}"), unit, figure(ours), theirs(figure), ratio)
    };
    let shown = |name: &str, unit, figure: &dyn Fn(&Figures) -> f64| {
        Row::shown(name.to_owned(), unit, figure(ours), theirs(figure))
    };
    vec![
        against("BGSAVE", "s", &|figures| median(figures.save_s.clone()), SAVE_RATIO),
        against("BGREWRITEAOF", "s", &|figures| median(figures.rewrite_s.clone()), REWRITE_RATIO),
        against(
            "p99.9 of SET during BGSAVE",
            "µs",
            &|figures| slowest_thousandth_us(figures.waits.clone()),
            1.0,
        ),
        shown("the file", "MB", &|figures| figures.file_bytes / 1e6),
    ]
}

pub fn describe(size: Size) -> String {
    format!("{:.1} M keys of all types", size.persisted as f64 / 1e6)
}

pub fn seconds(action: impl FnOnce() -> Outcome<()>) -> Outcome<f64> {
    let began = Instant::now();
    action()?;
    Ok(began.elapsed().as_secs_f64())
}

pub fn wait_for_info(client: &mut Client, field: &str, value: &str) -> Outcome<()> {
    let is_reached = || client.info(field).is_ok_and(|found| found == value);
    Ok(wait_for(&format!("{field}:{value}"), LIMIT, is_reached)?)
}

fn background_save(client: &mut Client) -> Outcome<()> {
    client.run(&["BGSAVE"])?;
    wait_for_info(client, "rdb_bgsave_in_progress", "0")
}

/// Times one request. A pause follows, so that the next one meets another moment of the server's work.
pub fn probe(client: &mut Client, words: &[&str]) -> Outcome<Duration> {
    let began = Instant::now();
    client.run(words)?;
    let wait = began.elapsed();
    std::thread::sleep(PROBE_INTERVAL);
    Ok(wait)
}

/// Measures the time of each SET while a snapshot is written.
fn probe_while_saving(port: u16, client: &mut Client, waits: &mut Vec<Duration>) -> Outcome<()> {
    let mut prober = connect(port)?;
    client.run(&["BGSAVE"])?;
    for number in 0u64.. {
        // The keys are spread over all the memory.
        let key = format!("string:{:09}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % 15_000 * 20 + 3);
        waits.push(probe(&mut prober, &["SET", &key, "value:0123456789"])?);
        let is_time_to_look = number % 64 == 63;
        if is_time_to_look && client.info("rdb_bgsave_in_progress")? == "0" {
            break;
        }
    }
    Ok(())
}

/// Creates this number of keys. Half of them are strings, and the rest are small collections of all types. Also creates a
/// few large collections.
pub fn fill(servers: &[Server], keys: u64) -> Outcome<()> {
    let ports: Vec<u16> = servers.iter().map(|server| server.port).collect();
    load_all(&ports, 0..keys, small)?;
    let steps = LARGE_ELEMENTS / LARGE_STEP;
    Ok(load_all(&ports, 0..5 * LARGE_KEYS * steps, |number| large(number / steps, number % steps))?)
}

fn small(number: u64) -> Vec<String> {
    let noise = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    let mut words = Vec::with_capacity(16);
    let mut start =
        |command: &str, name: &str| words.extend([command.to_owned(), format!("{name}:{number:09}")]);
    match number % 20 {
        0..2 => {
            start("SET", "number");
            words.push(noise.to_string());
        }
        kind @ 2..10 => {
            start("SET", "string");
            words.push(format!("{noise:x}-").repeat(7));
            if kind == 2 {
                words.extend(["EX".to_owned(), "1000000".to_owned()]);
            }
        }
        10..13 => {
            start("HSET", "hash");
            for field in 0..5 {
                words.extend([format!("field{field}"), format!("value:{}", noise + field)]);
            }
        }
        13..15 => {
            start("RPUSH", "list");
            words.extend((0..8).map(|element| format!("element:{:08}", noise % 1000 + element)));
        }
        15..17 => {
            start("SADD", "set");
            let members = (0..6).map(|member| noise % 10_000 + member * 7);
            words.extend(members.map(|member| match number % 2 {
                0 => member.to_string(),
                _ => format!("member:{member}"),
            }));
        }
        17..19 => {
            start("ZADD", "scores");
            for member in 0..6 {
                words.extend([(noise % 1000 + member).to_string(), format!("member:{member}")]);
            }
        }
        _ => {
            start("XADD", "stream");
            words.extend(["*", "field", "value", "number"].map(str::to_owned));
            words.push(noise.to_string());
        }
    }
    words
}

fn large(key: u64, step: u64) -> Vec<String> {
    let elements = step * LARGE_STEP..(step + 1) * LARGE_STEP;
    let (command, name) = match key % 5 {
        0 => ("HSET", "hash"),
        1 => ("RPUSH", "list"),
        2 => ("SADD", "set"),
        3 => ("ZADD", "scores"),
        _ => {
            return ["XADD", &format!("large:stream:{key}"), "*", "field", &step.to_string()]
                .map(str::to_owned)
                .into();
        }
    };
    let mut words = vec![command.to_owned(), format!("large:{name}:{key}")];
    for element in elements {
        match key % 5 {
            0 => words.extend([format!("field:{element}"), format!("value:{element:012}")]),
            3 => words.extend([(element * 7919 % 100_000).to_string(), format!("member:{element}")]),
            _ => words.push(format!("element:{element:012}")),
        }
    }
    words
}
