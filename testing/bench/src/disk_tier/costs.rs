//! The cost of the tier for requests that need no disk: beside the readers of a slow disk, and with data that fit.

use super::load::{Call, Connection, Skew, Traffic};
use super::{Data, MILLION, target_of};
use crate::loader::connect;
use crate::report::Row;
use crate::server::{Core, Server};
use crate::{Size, median};
use shoal_harness::{Kind, Outcome};
use std::time::Instant;

/// These figures do not depend on the size of the data.
const DATA: Data = Data { keys: MILLION / 5 };
const READ_DELAY_US: &str = "10000";
const HOT_KEYS: u64 = 100;
const HOT_P99_MAX_MS: f64 = 2.0;
const COLD_PIPELINE: usize = 16;
const COLD_PIPELINE_MAX_MS: f64 = 30.0;
const COLD_PIPELINES: usize = 200;
const FITTING_KEYS: u64 = 10_000;
const FITTING_RATIO: f64 = 1.05;

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut rows = Vec::from(with_slow_disk(binary)?);
    let servers = [DATA.start_shoal(binary, &[])?, Server::start_on(Kind::Shoal, binary, Core::Server)?];
    let limit_bytes = connect(servers[0].port)?.info("maxmemory")?;
    connect(servers[1].port)?.run(&["CONFIG", "SET", "maxmemory", &limit_bytes])?;
    for (name, call) in [("SET", Call::Set), ("GET", Call::Get)] {
        for pipeline in [1, 16] {
            let name = format!("CPU of {name} with data that fit, against no tier, -P {pipeline}");
            let requests = size.requests / if pipeline == 1 { 4 } else { 1 };
            let ratios = (0..size.rounds as u64).map(|seed| {
                let traffic = Traffic { keys: FITTING_KEYS, skew: Skew::Uniform, pipeline, requests, seed };
                Ok(cpu_s(&servers[0], traffic, call)? / cpu_s(&servers[1], traffic, call)?)
            });
            rows.push(Row::alone(name, "×", median(ratios.collect::<Outcome<_>>()?), FITTING_RATIO));
        }
    }
    Ok(rows)
}

/// One client reads pipelines of cold keys, while another one reads hot keys without a pause.
fn with_slow_disk(binary: &str) -> Outcome<[Row; 2]> {
    let server = DATA.start_shoal(binary, &[])?;
    let target = target_of(&server);
    target.fill(0..DATA.keys)?;
    target.count_missing(HOT_KEYS)?;
    connect(server.port)?.run(&["CONFIG", "SET", "disk-tier-read-delay", READ_DELAY_US])?;
    let mut hot = target.connect()?;
    let mut cold = target.connect()?;
    let cold_keys = Vec::from_iter((HOT_KEYS..).take(COLD_PIPELINES * COLD_PIPELINE));
    let mut hot_ms = Vec::new();
    let cold_ms: Outcome<Vec<f64>> = std::thread::scope(|scope| {
        let reader =
            scope.spawn(|| cold_keys.chunks(COLD_PIPELINE).map(|keys| time_ms(&mut cold, keys)).collect());
        for number in (0..HOT_KEYS).cycle().take_while(|_| !reader.is_finished()) {
            hot_ms.push(time_ms(&mut hot, &[number])?);
        }
        reader.join().map_err(|_| "a client has panicked")?
    });
    if server.info("disk_tier_reads")? < cold_keys.len() as f64 * 0.9 {
        return Err("the keys of the pipelines were not cold".to_owned());
    }
    hot_ms.sort_by(f64::total_cmp);
    let p99_ms = hot_ms.get(hot_ms.len() * 99 / 100).copied().unwrap_or(f64::NAN);
    let row = |name, time_ms, max_ms| {
        Row::alone(format!("with 10 ms added to each read: {name}"), "ms", time_ms, max_ms)
    };
    Ok([
        row("p99 of a client of hot keys", p99_ms, HOT_P99_MAX_MS),
        row("a pipeline of 16 cold keys", median(cold_ms?), COLD_PIPELINE_MAX_MS),
    ])
}

fn time_ms(connection: &mut Connection, numbers: &[u64]) -> Outcome<f64> {
    let began = Instant::now();
    if connection.call(Call::Get, numbers)? > 0 {
        return Err("a key is missing".to_owned());
    }
    Ok(began.elapsed().as_secs_f64() * 1000.0)
}

fn cpu_s(server: &Server, traffic: Traffic, call: Call) -> Outcome<f64> {
    let before = server.cpu_at_rest()?;
    if target_of(server).send(traffic, call)? > 0 {
        return Err("a key is missing, or a write was refused".to_owned());
    }
    Ok(server.cpu_at_rest()?.saturating_sub(before).as_secs_f64())
}
