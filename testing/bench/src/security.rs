//! The price of TLS and of users.
//!
//! The clients of TLS show certificates. A user with all rights is compared with clients without login, in pairs of rounds on
//! one server.

use super::loader::{connect, load, set};
use super::report::Row;
use super::server::{Core, Server, TlsPort};
use super::speed::{GET, KEYS, Test, cpu_us_with};
use super::{Size, median};
use shoal_harness::{Kind, Outcome};

/// The limits for the ratios of CPU times.
const TLS_RATIO: f64 = 0.8;
const USER_RATIO: f64 = 1.01;
/// A difference of one percent shows only in many short rounds.
const USER_ROUNDS: usize = 201;

pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let test = |requests| Test { words: GET, keys: KEYS, pipeline: 16, requests, binary };
    Ok(vec![price_of_tls(&test(size.requests * 4), size.rounds)?, price_of_a_user(&test(size.requests / 3))?])
}

fn price_of_tls(test: &Test<'_>, rounds: usize) -> Outcome<Row> {
    let start = |kind| -> Outcome<_> {
        let tls = TlsPort::new()?;
        let server = Server::start_with(kind, test.binary, Core::Server, &tls.server_options())?;
        load(server.port, 0..KEYS, set)?;
        Ok((server, tls, Vec::new()))
    };
    let mut both = [start(Kind::Shoal)?, start(Kind::Redis)?];
    for _ in 0..rounds {
        for (server, tls, samples) in &mut both {
            samples.push(cpu_us_with(server, &tls.client_options(), test)?);
        }
    }
    let [ours, theirs] = both.map(|(_, _, samples)| median(samples));
    Ok(Row::against("GET, -P 16 over TLS: CPU per request".to_owned(), "µs", ours, theirs, TLS_RATIO))
}

fn price_of_a_user(test: &Test<'_>) -> Outcome<Row> {
    let server = Server::start(Kind::Shoal, test.binary)?;
    load(server.port, 0..KEYS, set)?;
    connect(server.port)?.run(&["ACL", "SETUSER", "all", "on", ">password", "~*", "&*", "+@all"])?;
    let port = server.port.to_string();
    let ratio = |_| -> Outcome<f64> {
        let with_user = cpu_us_with(&server, &["-p", &port, "--user", "all", "-a", "password"], test)?;
        Ok(with_user / cpu_us_with(&server, &["-p", &port], test)?)
    };
    let ratio = median((0..USER_ROUNDS).map(ratio).collect::<Outcome<_>>()?);
    let name = "GET, -P 16 of a user without restrictions: CPU per request".to_owned();
    Ok(Row::alone(name, "× without login", ratio, USER_RATIO))
}
