//! The CPU time of commands of the built-in modules, relative to older commands on as much data. Also the memory of a sample.
//! No packaged peer has these modules.

use super::loader::{connect, load};
use super::report::Row;
use super::server::Server;
use super::speed::{KEYS, SET, Test, cpu_us};
use super::{Size, median};
use shoal_harness::{Kind, Outcome};

const PIPELINE: u64 = 16;
/// The names of the documents, and their numbers of members. A member has about 23 bytes.
const DOCUMENTS: [(&str, u64); 2] = [("1 KB", 44), ("20 MB", 800_000)];
const JSON_RATIO_MAX: f64 = 2.0;
const ADD_RATIO_MAX: f64 = 1.3;
const SAMPLES: u64 = 1_000_000;
const SAMPLE_BYTES_MAX: f64 = 1.1;
const SERIES_BYTES_MAX: f64 = 500.0;

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let server = Server::start(Kind::Shoal, binary)?;
    let mut client = connect(server.port)?;
    // Returns the median ratio of alternating rounds.
    let compare = |pair: [&[&str]; 2], keys| -> Outcome<f64> {
        let cpu = |words| {
            cpu_us(&server, &Test { words, keys, pipeline: PIPELINE, requests: size.requests, binary })
        };
        Ok(median((0..size.rounds).map(|_| Ok(cpu(pair[0])? / cpu(pair[1])?)).collect::<Outcome<_>>()?))
    };
    let mut rows = Vec::new();
    for (title, members) in DOCUMENTS {
        let name = |number: u64| format!("field{number:012}");
        let text = Vec::from_iter((0..members).map(|number| format!("\"{}\":{number}", name(number))));
        client.run(&["JSON.SET", "document", "$", &format!("{{{}}}", text.join(","))])?;
        load(server.port, 0..members, |number| {
            vec!["HSET".into(), "hash".into(), name(number), number.to_string()]
        })?;
        let (path, field) = ("$.field__rand_int__", "field__rand_int__");
        let pairs: [[&[&str]; 2]; 2] = [
            [&["JSON.GET", "document", path], &["HGET", "hash", field]],
            [&["JSON.NUMINCRBY", "document", path, "1"], &["HINCRBY", "hash", field, "1"]],
        ];
        for pair in pairs {
            for (paths, count) in [("one path", 1), ("random paths", members)] {
                let name = format!("{} of {paths} in {title}: CPU, relative to {}", pair[0][0], pair[1][0]);
                rows.push(Row::alone(name, "×", compare(pair, count)?, JSON_RATIO_MAX));
            }
        }
    }
    client.run(&["BF.RESERVE", "filter", "0.01", &KEYS.to_string()])?;
    let additions: [&[&str]; 2] = [
        &["BF.ADD", "filter", "item:__rand_int__"],
        &["TS.ADD", "series:__rand_int__", "*", "7", "ON_DUPLICATE", "last"],
    ];
    for (words, keys) in additions.into_iter().flat_map(|words| [(words, 1000), (words, KEYS)]) {
        let name = format!("{} of {keys} names: CPU, relative to SET", words[0]);
        rows.push(Row::alone(name, "×", compare([words, SET], keys)?, ADD_RATIO_MAX));
    }
    let sample = |number: u64| [(number * 1000).to_string(), (number * 7919 % 97).to_string()];
    load(server.port, 0..SAMPLES, |number| {
        [["TS.ADD", "regular"].map(String::from), sample(number)].concat()
    })?;
    let bytes = client.run(&["MEMORY", "USAGE", "regular", "SAMPLES", "0"])?.as_integer().unwrap_or(i64::MAX);
    let name = "memory of a regular sample below 100".to_owned();
    rows.push(Row::alone(name, "bytes", bytes as f64 / SAMPLES as f64, SAMPLE_BYTES_MAX));
    client.run(&["TS.ADD", "short", "1000", "1"])?;
    let bytes = client.run(&["MEMORY", "USAGE", "short"])?.as_integer().unwrap_or(i64::MAX);
    rows.push(Row::alone(
        "memory of a series with one sample".to_owned(),
        "bytes",
        bytes as f64,
        SERIES_BYTES_MAX,
    ));
    Ok(rows)
}
