//! How punctually a server reports expired keys, while a million other keys have a TTL that ends much later.
//!
//! No client reads the keys, so the server must find them itself. A subscriber of the keyspace event `expired`
//! notes the time of each report.

use super::loader::{VALUE, connect, load};
use super::report::Row;
use super::server::Server;
use super::{Size, of_newest};
use shoal_harness::Outcome;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const EXPIRING_KEYS: u64 = 1000;
/// The time for setting these keys. They all expire at its end.
const LEAD: Duration = Duration::from_millis(500);
const OTHER_TTL_SECONDS: &str = "86400";
/// The limit for the delay of the last report.
const DELAY_MAX_MS: f64 = 200.0;

/// The reports of one server.
struct Reports {
    count: u64,
    /// The time from the expiry to the last report.
    delay: Duration,
}

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let settings = [("notify-keyspace-events", "Ex")];
    let all = of_newest(binary, &settings, |server| server.named(watch(server, size)))?;
    let [ours, theirs @ ..] = all.each_ref().map(|reports| Some(reports.as_ref()?.count as f64));
    let name = format!("of 1,000 expired keys, reported within {} seconds", size.expiry_watch.as_secs());
    let counts = Row::shown(name, "keys", ours, theirs).at_least(EXPIRING_KEYS as f64);
    let complete = all[0].as_ref().filter(|reports| reports.count == EXPIRING_KEYS);
    let delay_ms = complete.map_or(f64::NAN, |reports| reports.delay.as_secs_f64() * 1e3);
    Ok(vec![counts, Row::alone("time until all are reported".to_owned(), "ms", delay_ms, DELAY_MAX_MS)])
}

fn watch(server: &Server, size: Size) -> Outcome<Reports> {
    let set = |key: String, option: &str, time: &str| {
        Vec::from(["SET", &key, VALUE, option, time].map(str::to_owned))
    };
    load(server.port, 0..size.elements, |number| set(format!("key:{number}"), "EX", OTHER_TTL_SECONDS))?;
    let mut subscriber = connect(server.port)?;
    subscriber.run(&["SUBSCRIBE", "__keyevent@0__:expired"])?;

    let expiry = Instant::now() + LEAD;
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|error| error.to_string())?;
    let expiry_ms = (since_1970 + LEAD).as_millis().to_string();
    load(server.port, 0..EXPIRING_KEYS, |number| set(format!("soon:{number}"), "PXAT", &expiry_ms))?;
    if Instant::now() >= expiry {
        return Err("the keys were set too slowly".to_owned());
    }

    let mut reports = Reports { count: 0, delay: Duration::ZERO };
    while reports.count < EXPIRING_KEYS {
        let left = (expiry + size.expiry_watch).saturating_duration_since(Instant::now());
        if subscriber.set_reply_timeout(Some(left)).is_err() || subscriber.receive_any().is_err() {
            break;
        }
        reports = Reports { count: reports.count + 1, delay: expiry.elapsed() };
    }
    Ok(reports)
}
