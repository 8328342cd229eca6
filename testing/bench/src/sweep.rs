//! The CPU time of every data command on a small and a large value, and of messages to waiting clients.
//!
//! `sweep/cases.txt` lists the requests. A round runs waves of requests on each server. The ratio of a row is the median
//! over its rounds. A row fails if a reply is an error, or shows that the command had nothing to work on.

mod cases;
mod messages;
mod waves;

use super::report::{self, Row};
use super::server::{Core, Server};
use super::{Size, loader};
use cases::{Case, RATIO_MAX};
use messages::{Exchange, MESSAGE_BYTES, PATTERNS, Pattern};
use shoal_client::Client;
use shoal_harness::{LATER, Outcome};
use shoal_protocol::value::Value;
use std::time::{Duration, Instant};
use waves::Waves;

/// The limit for the median of all ratios.
const MEDIAN_RATIO_MAX: f64 = 0.65;

/// The CPU time of a server for some requests.
#[derive(Default)]
struct Spent {
    cpu: Duration,
    requests: u64,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let servers = Server::start_newest(binary, Core::Server, &[])?;
    let mut rows = Vec::new();
    for case in cases::all()?.iter().filter(|case| size.selects(case.request)) {
        rows.push(row(case.name(), case.limit, of_case(&servers, case, size)));
    }
    for pattern in PATTERNS.iter().filter(|pattern| size.selects(pattern.name)) {
        for bytes in MESSAGE_BYTES {
            let name = format!("{}, message of {bytes} bytes", pattern.name);
            rows.push(row(name, RATIO_MAX, of_pattern(&servers, pattern, bytes, size)));
        }
    }
    if rows.is_empty() {
        return Err("--commands names no command of the benchmark".to_owned());
    }
    let [middle, worst] = report::summary("CPU of all commands", &rows);
    rows.extend([middle.at_most(MEDIAN_RATIO_MAX), worst.at_most(RATIO_MAX)]);
    Ok(rows)
}

/// The CPU time per request in µs, in each round. A server that lacks the command has no figures.
type Samples = [Vec<f64>; 3];

fn of_case(servers: &[Server; 3], case: &Case, size: Size) -> Outcome<Samples> {
    let create = waves::creation(case)?;
    let mut all = Vec::new();
    let mut connections = u64::MAX;
    for server in servers {
        let mut waves = server.named(Waves::prepare(server, case, &create))?;
        if let Some(waves) = &mut waves {
            connections = connections.min(server.named(waves.calibrate(size.command_wave))?);
        }
        all.push(waves);
    }
    all.iter_mut().flatten().try_for_each(|waves| waves.plan(connections))?;
    rounds(servers, all, Waves::run, size)
}

fn of_pattern(servers: &[Server; 3], pattern: &Pattern, bytes: usize, size: Size) -> Outcome<Samples> {
    let all = servers.iter().map(|server| server.named(Exchange::prepare(server, pattern, bytes)).map(Some));
    rounds(servers, all.collect::<Outcome<_>>()?, Exchange::run, size)
}

fn rounds<T>(
    servers: &[Server; 3],
    mut loads: Vec<Option<T>>,
    wave: fn(&mut T) -> Outcome<Spent>,
    size: Size,
) -> Outcome<Samples> {
    let mut samples = Samples::default();
    for _ in 0..size.rounds {
        for ((server, load), samples) in servers.iter().zip(&mut loads).zip(&mut samples) {
            let Some(load) = load else { continue };
            let (mut sum, began) = (Spent::default(), Instant::now());
            while sum.requests == 0 || began.elapsed() < size.command_round {
                let Spent { cpu, requests } = server.named(wave(load))?;
                sum = Spent { cpu: sum.cpu + cpu, requests: sum.requests + requests };
            }
            samples.push(sum.cpu.as_secs_f64() * 1e6 / sum.requests as f64);
        }
    }
    Ok(samples)
}

fn row(name: String, limit: f64, samples: Outcome<Samples>) -> Row {
    let row = match samples {
        Ok(samples) => Row::of_rounds(name, "µs", samples, limit),
        Err(reason) => Row::failed(name, reason),
    };
    eprintln!("  {}: {}", row.name, row.judgement().join(" "));
    row
}

/// Connects with a time limit, so that a lost reply fails its row.
fn connect(server: &Server) -> Outcome<Client> {
    let client = loader::connect(server.port)?;
    client.set_reply_timeout(Some(LATER)).map_err(|error| error.to_string())?;
    Ok(client)
}

/// Returns an error if the reply is one, or if it shows that the command found nothing.
fn check_reply(reply: &Value, allows_zero: bool) -> Outcome<()> {
    match reply.as_error() {
        Some(text) => Err(text.into_owned()),
        None if has_content(reply, allows_zero) => Ok(()),
        None => Err(format!("the command found nothing to work on: {reply:?}")),
    }
}

fn has_content(reply: &Value, allows_zero: bool) -> bool {
    match reply {
        Value::Null(_) | Value::Error(_) => false,
        Value::Integer(number) => *number > 0 || allows_zero && *number == 0,
        // The zeros are the cursors of SCAN and XAUTOCLAIM at their end.
        Value::Bulk(text) => !matches!(&text[..], b"" | b"0" | b"0-0"),
        Value::Array(elements) => elements.iter().any(|element| has_content(element, allows_zero)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::check_reply;
    use shoal_protocol::value::Decoder;

    #[test]
    fn errors_and_empty_replies_fail() {
        let cases = [
            ("+OK", false, true),
            (":1", false, true),
            (":0", true, true),
            ("*2\r\n$1\r\n0\r\n*1\r\n$1\r\nk", false, true),
            ("-ERR syntax error", true, false),
            (":0", false, false),
            ("$-1", true, false),
            ("*0", true, false),
            ("*1\r\n:-2", true, false),
            ("*2\r\n$1\r\n0\r\n*0", false, false),
        ];
        for (bytes, allows_zero, expected) in cases {
            let mut decoder = Decoder::new();
            decoder.feed(format!("{bytes}\r\n").as_bytes());
            let reply = decoder.next_value().unwrap().unwrap();
            assert_eq!(check_reply(&reply, allows_zero).is_ok(), expected, "{bytes}");
        }
    }
}
