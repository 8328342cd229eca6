//! The CPU time of `GEOADD`, and of `GEOSEARCH` for the 5 nearest places, in pipelines of 16.
//!
//! The set has 100,000 places in a square of one degree, so a square kilometer has about eight. Each request
//! has random coordinates in this square. `GEOADD` moves a place there.

use super::loader::load_all;
use super::report::Row;
use super::server::{Core, Server};
use super::{Size, speed};
use shoal_harness::Outcome;
use shoal_state_machine::Rng;

const PLACES: u64 = 100_000;
const PIPELINE: u64 = 16;
/// The limit for the CPU time, relative to the best peer.
const RATIO: f64 = 0.7;
/// A random number below [`PLACES`], scaled to a fraction of a degree.
const COORDINATE: &str = "__rand_int__e-5";
/// The areas of the searches. The peers read all places of an area, so the number of requests is divided by
/// the second figure.
const AREAS: [(&str, u64); 4] =
    [("BYRADIUS 200 m", 1), ("BYRADIUS 1 km", 5), ("BYRADIUS 10 km", 100), ("BYBOX 2 2 km", 5)];

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let servers = Server::start_newest(binary, Core::Server, &[])?;
    load_all(&servers.each_ref().map(|server| server.port), 0..PLACES, place)?;
    let row = |name: &str, words: &[&str], requests| {
        let test = speed::Test { words, keys: PLACES, pipeline: PIPELINE, requests, binary };
        let mut samples = <[Vec<f64>; 3]>::default();
        for _ in 0..size.rounds {
            for (server, samples) in servers.iter().zip(&mut samples) {
                samples.push(server.named(speed::cpu_us(server, &test))?);
            }
        }
        Outcome::Ok(Row::of_rounds(format!("{name}, -P {PIPELINE}: CPU per request"), "µs", samples, RATIO))
    };
    let add = ["GEOADD", "places", COORDINATE, COORDINATE, "place:__rand_int__"];
    let mut rows = vec![row("GEOADD among 100,000 places", &add, size.requests)?];
    for (area, divisor) in AREAS {
        let search = format!("GEOSEARCH places FROMLONLAT {COORDINATE} {COORDINATE} {area} COUNT 5 ASC");
        let words: Vec<&str> = search.split(' ').collect();
        rows.push(row(&format!("GEOSEARCH of the 5 nearest, {area}"), &words, size.requests / divisor)?);
    }
    Ok(rows)
}

/// The request that adds a place, with the name that the load generator makes from its number.
fn place(number: u64) -> Vec<String> {
    let mut random = Rng::new(number);
    let mut coordinate = || format!("0.{:05}", random.below(PLACES));
    vec!["GEOADD".to_owned(), "places".to_owned(), coordinate(), coordinate(), format!("place:{number:012}")]
}
