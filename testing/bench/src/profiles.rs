//! The gain of link-time optimisation: CPU time per request of the profile `release`, relative to the profile `dist`.
//!
//! The speed of the machine changes within seconds, so there are many short pairs of rounds. The ratio is the median of the
//! ratios of these pairs. One process can be some percent faster than the next, so both programs are started several times.

use super::commands::{GET, HSET, INCR, LPUSH, MSET, SET, ZADD};
use super::loader::{load, set};
use super::report::Row;
use super::server::Server;
use super::speed::KEYS;
use super::{Size, median};
use shoal_harness::{Kind, Outcome};

const PIPELINE: u64 = 16;
/// The pairs of rounds after each start. The number is even, so each program begins equally often.
const PAIRS: usize = 4;

/// Compares two programs. The load generator is that of `release` for both.
pub fn measure(release: &str, dist: &str, size: Size) -> Outcome<Vec<Row>> {
    let mut samples = [GET, SET, INCR, HSET, ZADD, LPUSH, MSET].map(|case| (case, Vec::new()));
    for _ in 0..size.rounds {
        let servers = [Server::start(Kind::Shoal, release)?, Server::start(Kind::Shoal, dist)?];
        for server in &servers {
            load(server.port, 0..KEYS, set)?;
        }
        for (case, pairs) in &mut samples {
            let requests = (size.requests as f64 / 3.0 * case.share) as u64;
            for number in 0..PAIRS {
                let mut pair = [0.0; 2];
                for index in [number % 2, 1 - number % 2] {
                    pair[index] = case.round(&servers[index], PIPELINE, requests, KEYS, release)?.all_us;
                }
                pairs.push(pair);
            }
        }
    }
    let rows = samples.map(|(case, pairs)| {
        let of = |figure: fn(&[f64; 2]) -> f64| median(pairs.iter().map(figure).collect());
        let name = format!("{}, -P {PIPELINE}: CPU per request", case.name);
        Row::shown(name, "µs", of(|pair| pair[0]), of(|pair| pair[1])).paired(of(|pair| pair[0] / pair[1]))
    });
    Ok(rows.into())
}
