//! The latency of one client while another client loads millions of keys. It shows whether a growing table blocks the
//! server.
//!
//! The probe sends `SET` every 200 µs. The other client loads in pipelines of 64.
//! The CPU time is that of separate loads, without the probe and with short values.

use super::loader::fill;
use super::memory::{Values, load};
use super::report::Row;
use super::server::{KINDS, Server};
use super::{Size, median, slowest_thousandth_us};
use shoal_harness::{Kind, Outcome};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Between two requests of the probe.
const PROBE_INTERVAL: Duration = Duration::from_micros(200);
/// The number of loads for each server. The servers alternate.
const ROUNDS: usize = 3;
/// The limit for the CPU time of a load, relative to the best peer.
const CPU_RATIO: f64 = 0.7;
const SHORT_VALUE_BYTES: u64 = 16;

/// The waits of the probe during one load, in microseconds.
struct Waits {
    tail_us: f64,
    longest_us: f64,
}

/// The 99.9th percentile and the longest wait of a SET, and the CPU time of the load.
pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut rounds = <[Vec<Waits>; 3]>::default();
    for _ in 0..ROUNDS {
        for (kind, rounds) in KINDS.into_iter().zip(&mut rounds) {
            rounds.push(probe_while_loading(kind, binary, size.load)?);
        }
    }
    let row = |title: &str, figure: fn(&Waits) -> f64| {
        let [ours, theirs @ ..] = rounds.each_ref().map(|rounds| median(rounds.iter().map(figure).collect()));
        let name = format!("{title} while {:.0} M keys are loaded", size.load as f64 / 1e6);
        Row::against(name, "µs", ours, theirs, 1.0)
    };
    Ok(vec![
        row("p99.9 of SET", |waits| waits.tail_us),
        row("the longest SET", |waits| waits.longest_us),
        cpu_of_loading(binary, size.load)?,
    ])
}

fn cpu_of_loading(binary: &str, keys: u64) -> Outcome<Row> {
    let mut samples = <[Vec<f64>; 3]>::default();
    for _ in 0..ROUNDS {
        for (kind, samples) in KINDS.into_iter().zip(&mut samples) {
            let server = Server::start(kind, binary)?;
            let before = server.cpu();
            fill(binary, &server, keys, SHORT_VALUE_BYTES)?;
            samples.push(server.cpu().saturating_sub(before).as_secs_f64() * 1e6 / keys as f64);
        }
    }
    let name = format!("loading {:.0} M small keys: CPU per key", keys as f64 / 1e6);
    Ok(Row::of_rounds(name, "µs", samples, CPU_RATIO))
}

fn probe_while_loading(kind: Kind, binary: &str, keys: u64) -> Outcome<Waits> {
    let server = Server::start(kind, binary)?;
    let is_loaded = AtomicBool::new(false);
    let port = server.port;
    let (loaded, waits) = std::thread::scope(|scope| {
        let prober = scope.spawn(|| probe(port, &is_loaded));
        let loaded = load(port, Values::Strings, keys);
        is_loaded.store(true, Ordering::Relaxed);
        (loaded, prober.join())
    });
    loaded.map_err(|error| format!("loading {kind:?}: {error}"))?;
    let waits = waits
        .map_err(|_| "the probe failed".to_owned())?
        .map_err(|error| format!("probing {kind:?}: {error}"))?;
    let longest_us = waits.iter().max().map_or(f64::NAN, |wait| wait.as_secs_f64() * 1e6);
    Ok(Waits { tail_us: slowest_thousandth_us(waits), longest_us })
}

fn probe(port: u16, is_loaded: &AtomicBool) -> std::io::Result<Vec<Duration>> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_nodelay(true)?;
    let mut waits = Vec::new();
    let mut reply = [0; 5];
    while !is_loaded.load(Ordering::Relaxed) {
        let request =
            format!("*3\r\n$3\r\nSET\r\n$10\r\nprobe:{:04}\r\n$5\r\nvalue\r\n", waits.len() % 10_000);
        let began = Instant::now();
        stream.write_all(request.as_bytes())?;
        stream.read_exact(&mut reply)?;
        waits.push(began.elapsed());
        std::thread::sleep(PROBE_INTERVAL);
    }
    Ok(waits)
}
