//! The figures for Prometheus at `/metrics`, and `/health` for load balancers.

use super::pools::SharedMailboxes;
use super::statistics::reports;
use shoal_event_loop::error_text;
use shoal_metrics::http::{self, Answer, OK, Pages, UNAVAILABLE};
use shoal_metrics::{label, of_info, port};
use shoal_process::log_line;
use shoal_proxy::config::Listen;
use shoal_proxy::server::{PoolReport, ServerReport};
use shoal_server_core::Histogram;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The ends of the steps of all histograms, in microseconds.
const STEPS_US: [u64; 12] =
    [100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000];

/// Answers at the address in a new thread.
pub fn start(address: &Listen, pools: SharedMailboxes) -> Result<(), String> {
    let failed = |error: &io::Error| format!("Cannot open {address} for the metrics: {}", error_text(error));
    let Listen::Tcp { host, port } = address else { return Ok(()) };
    let listener = port::listen(host, *port).map_err(|error| failed(&error))?;
    http::serve(vec![listener], ProxyPages { pools, started: Instant::now() })?;
    log_line!(Notice, "The metrics are at http://{address}/metrics");
    Ok(())
}

/// The pages of the proxy. Who may see them is a matter of the address.
struct ProxyPages {
    pools: SharedMailboxes,
    started: Instant,
}

impl Pages for ProxyPages {
    fn metrics(&mut self, _: IpAddr) -> Answer {
        let pools = reports(&self.pools);
        (OK, metrics(&pools) + &of_info(&totals(&pools, self.started.elapsed())))
    }

    fn health(&mut self, _: IpAddr) -> Answer {
        health(&reports(&self.pools))
    }
}

/// The proxy is healthy if each pool has a server that works. Without one, another proxy can be better.
fn health(pools: &[PoolReport]) -> Answer {
    let mut text = String::new();
    let mut is_healthy = true;
    for pool in pools {
        let working = pool.servers.iter().filter(|server| !server.is_away).count();
        is_healthy &= working > 0;
        let _ = writeln!(text, "{}: {working} of {} servers work", pool.name, pool.servers.len());
    }
    (if is_healthy { OK } else { UNAVAILABLE }, text)
}

/// The sums over all pools, as the fields of a server's INFO.
fn totals(pools: &[PoolReport], uptime: Duration) -> String {
    let sum = |value: fn(&PoolReport) -> u64| pools.iter().map(value).sum::<u64>();
    let mut info = String::new();
    for (name, value) in [
        ("uptime_in_seconds", uptime.as_secs()),
        ("connected_clients", sum(|pool| pool.clients)),
        ("total_connections_received", sum(|pool| pool.accepted)),
        ("total_commands_processed", sum(|pool| pool.requests)),
        ("total_net_input_bytes", sum(|pool| pool.received_bytes)),
        ("total_net_output_bytes", sum(|pool| pool.sent_bytes)),
    ] {
        let _ = writeln!(info, "{name}:{value}");
    }
    let mut commands = BTreeMap::<&str, (u64, u64)>::new();
    for command in pools.iter().flat_map(|pool| &pool.commands) {
        let (calls, duration_us) = commands.entry(command.name).or_default();
        *calls += command.latencies.total();
        *duration_us += command.duration_us;
    }
    for (name, (calls, duration_us)) in commands {
        let _ = writeln!(info, "cmdstat_{name}:calls={calls},usec={duration_us}");
    }
    info
}

/// The metrics of a family: its name, its kind, and a line for each set of labels.
struct Family<'a> {
    text: &'a mut String,
    name: &'static str,
}

impl<'a> Family<'a> {
    fn new(text: &'a mut String, name: &'static str, kind: &str, help: &str) -> Self {
        let _ = write!(text, "# HELP shoal_proxy_{name} {help}\n# TYPE shoal_proxy_{name} {kind}\n");
        Self { text, name }
    }

    fn line(&mut self, labels: &str, value: u64) {
        let _ = writeln!(self.text, "shoal_proxy_{}{{{labels}}} {value}", self.name);
    }

    fn histogram(&mut self, labels: &str, latencies: &Histogram, sum_us: u64) {
        let name = self.name;
        for step_us in STEPS_US {
            let step = step_us as f64 / 1e6;
            let count = latencies.count_up_to_us(step_us);
            let _ = writeln!(self.text, "shoal_proxy_{name}_bucket{{{labels},le=\"{step}\"}} {count}");
        }
        let sum = sum_us as f64 / 1e6;
        let count = latencies.total();
        let _ = write!(
            self.text,
            "shoal_proxy_{name}_bucket{{{labels},le=\"+Inf\"}} {count}\nshoal_proxy_{name}_sum{{{labels}}} {sum}\n\
             shoal_proxy_{name}_count{{{labels}}} {count}\n"
        );
    }
}

type Value<T> = (&'static str, &'static str, &'static str, fn(&T) -> u64);

const POOL_VALUES: [Value<PoolReport>; 6] = [
    ("clients", "gauge", "Clients now.", |pool| pool.clients),
    ("connections_total", "counter", "Connections of clients.", |pool| pool.accepted),
    ("requests_total", "counter", "Requests of clients.", |pool| pool.requests),
    ("refused_total", "counter", "Requests that got an error of the proxy.", |pool| pool.refused),
    ("received_bytes_total", "counter", "Bytes from clients.", |pool| pool.received_bytes),
    ("sent_bytes_total", "counter", "Bytes to clients.", |pool| pool.sent_bytes),
];

const SERVER_VALUES: [Value<ServerReport>; 7] = [
    ("server_up", "gauge", "Whether the server gets requests.", |server| u64::from(!server.is_away)),
    ("server_connections", "gauge", "Open connections.", |server| server.connections),
    ("server_requests_total", "counter", "Requests.", |server| server.requests),
    ("server_request_bytes_total", "counter", "Bytes to the server.", |server| server.request_bytes),
    ("server_response_bytes_total", "counter", "Bytes from the server.", |server| server.response_bytes),
    ("server_failures_total", "counter", "Connections that have failed.", |server| server.errors),
    ("server_timeouts_total", "counter", "Connections closed because a reply was late.", |server| {
        server.timeouts
    }),
];

fn metrics(pools: &[PoolReport]) -> String {
    let mut text = String::new();
    for (name, kind, help, value) in POOL_VALUES {
        let mut family = Family::new(&mut text, name, kind, help);
        pools.iter().for_each(|pool| family.line(&label("pool", &pool.name), value(pool)));
    }
    let servers = || {
        pools.iter().flat_map(|pool| {
            let labels = move |server: &ServerReport| {
                format!("{},{}", label("pool", &pool.name), label("server", &server.name))
            };
            pool.servers.iter().map(move |server| (labels(server), server))
        })
    };
    for (name, kind, help, value) in SERVER_VALUES {
        let mut family = Family::new(&mut text, name, kind, help);
        servers().for_each(|(labels, server)| family.line(&labels, value(server)));
    }
    let help = "The time from a request to its reply, by server.";
    let mut family = Family::new(&mut text, "server_latency_seconds", "histogram", help);
    servers().for_each(|(labels, server)| family.histogram(&labels, &server.latencies, server.duration_us));
    let help = "The time from a request to its reply, by command.";
    let mut family = Family::new(&mut text, "command_latency_seconds", "histogram", help);
    for pool in pools {
        for command in &pool.commands {
            let labels = format!("{},{}", label("pool", &pool.name), label("command", command.name));
            family.histogram(&labels, &command.latencies, command.duration_us);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_have_the_form_of_prometheus() {
        let mut server =
            ServerReport { name: "a\"b".to_owned(), duration_us: 3000, ..ServerReport::default() };
        server.latencies.record_us(3000);
        let pool = PoolReport { name: "alpha".to_owned(), servers: vec![server], ..PoolReport::default() };
        let text = metrics(std::slice::from_ref(&pool));
        for line in [
            "# TYPE shoal_proxy_clients gauge",
            "shoal_proxy_clients{pool=\"alpha\"} 0",
            "shoal_proxy_server_up{pool=\"alpha\",server=\"a\\\"b\"} 1",
            "shoal_proxy_server_latency_seconds_bucket{pool=\"alpha\",server=\"a\\\"b\",le=\"0.0025\"} 0",
            "shoal_proxy_server_latency_seconds_bucket{pool=\"alpha\",server=\"a\\\"b\",le=\"0.005\"} 1",
            "shoal_proxy_server_latency_seconds_sum{pool=\"alpha\",server=\"a\\\"b\"} 0.003",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert_eq!(health(std::slice::from_ref(&pool)).0, "200 OK");
        let mut down = pool;
        down.servers[0].is_away = true;
        assert_eq!(health(&[down]), ("503 Service Unavailable", "alpha: 0 of 1 servers work\n".to_owned()));
    }
}
