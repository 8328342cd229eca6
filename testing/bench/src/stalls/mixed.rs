//! Small requests at a fixed rate, while another client reads a large hash once a second.
//!
//! A wait begins when the request is due. So a stall counts for all requests that it delays.

use super::{RATIO, SHORT_WAIT_MS, beside, data};
use crate::loader::connect;
use crate::report::Row;
use crate::server::Server;
use crate::slowest_thousandth_us;
use shoal_client::Client;
use shoal_harness::Outcome;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub const READ: &str = "HGETALL hash";
const READ_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_INTERVAL: Duration = Duration::from_micros(500);
/// No read begins after this time.
const DURATION: Duration = Duration::from_secs(8);
const SMALL_KEYS: u32 = 999;

pub fn compare(name: &str, servers: &[Server; 3]) -> Outcome<Row> {
    let [ours, valkey, redis] = servers.each_ref().map(|server| server.named(tail_ms(server)));
    let name = format!("{name}, once a second: p99.9 of small requests at a fixed rate");
    Ok(Row::shown(name, "ms", ours?, [valkey?, redis?]).at_most_times_or(RATIO, SHORT_WAIT_MS))
}

fn tail_ms(server: &Server) -> Outcome<f64> {
    let (mut reader, mut other) = (connect(server.port)?, connect(server.port)?);
    let read = || {
        let began = Instant::now();
        while began.elapsed() < DURATION {
            let next = Instant::now() + READ_INTERVAL;
            data::run_unparsed(&mut reader, READ)?;
            sleep_until(next);
        }
        Ok(())
    };
    let ((), waits) = beside(read, |has_ended| send_small(&mut other, has_ended))?;
    Ok(slowest_thousandth_us(waits) / 1e3)
}

/// Returns the wait of each request. Of ten requests, one is a SET, and one changes the large hash.
fn send_small(client: &mut Client, has_ended: &AtomicBool) -> Outcome<Vec<Duration>> {
    let (began, mut waits, mut sent) = (Instant::now(), Vec::new(), 0);
    let due = |number: u32| began + REQUEST_INTERVAL * number;
    while !has_ended.load(Ordering::Relaxed) {
        sleep_until(due(sent));
        let (first, now) = (sent, Instant::now());
        while due(sent) <= now {
            let number = sent % SMALL_KEYS;
            match sent % 10 {
                0 => client.queue(&["SET", &format!("small:{number}"), "value"]),
                5 => client.queue(&["HSET", "hash", &format!("field:{number:010}"), "other:0123456789"]),
                _ => client.queue(&["GET", &format!("small:{number}")]),
            }
            sent += 1;
        }
        for number in first..sent {
            if let Some(text) = client.receive()?.as_error() {
                return Err(text.into_owned());
            }
            waits.push(due(number).elapsed());
        }
    }
    Ok(waits)
}

fn sleep_until(time: Instant) {
    std::thread::sleep(time.saturating_duration_since(Instant::now()));
}
