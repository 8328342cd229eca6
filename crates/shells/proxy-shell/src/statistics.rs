//! The statistics port of twemproxy. Each connection gets one line of JSON, whatever it sends.

use super::options::VERSION;
use super::pools::SharedMailboxes;
use super::worker::{Mailbox, WorkerRequest};
use serde_json::{Value, json};
use shoal_event_loop::error_text;
use shoal_metrics::port;
use shoal_proxy::server::{PoolReport, ServerReport};
use std::io;
use std::sync::PoisonError;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The time limit for the report of a pool.
const LIMIT: Duration = Duration::from_secs(1);

/// Answers at the address in a new thread. Returns the line for the log.
pub fn start(host: &str, port: u16, pools: SharedMailboxes) -> Result<String, String> {
    let failed = |error: &io::Error| {
        format!(
            "Cannot open the statistics port {host}:{port}: {}. Another proxy may use it; the option -s sets another port.",
            error_text(error)
        )
    };
    let listener = port::listen(host, port).map_err(|error| failed(&error))?;
    let began = Instant::now();
    port::serve("statistics", vec![listener], move |_| {
        Some(line(&reports(&pools), began.elapsed()).into_bytes())
    })
    .map_err(|error| failed(&error))?;
    Ok(format!("The statistics are at {host}:{port}"))
}

/// The counters of all pools.
pub fn reports(pools: &SharedMailboxes) -> Vec<PoolReport> {
    let pools = pools.lock().unwrap_or_else(PoisonError::into_inner).clone();
    pools.iter().filter_map(|pool| report(pool)).collect()
}

fn line(reports: &[PoolReport], uptime: Duration) -> String {
    let unix_time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let sum = |count: fn(&PoolReport) -> u64| reports.iter().map(count).sum::<u64>();
    let of_servers = |count: fn(&ServerReport) -> u64| {
        reports.iter().flat_map(|pool| &pool.servers).map(count).sum::<u64>()
    };
    let mut fields = json!({
        "service": "nutcracker",
        "source": shoal_system::host_name(),
        "version": VERSION,
        "uptime": uptime.as_secs(),
        "timestamp": unix_time.as_secs(),
        "total_connections": sum(|pool| pool.accepted) + of_servers(|server| server.opened),
        "curr_connections": sum(|pool| pool.clients) + of_servers(|server| server.connections),
    });
    for report in reports {
        fields[&report.name] = pool_fields(report);
    }
    format!("{fields}\n")
}

/// The sums of all threads of a pool.
fn report(pool: &[Mailbox]) -> Option<PoolReport> {
    let reports = pool.iter().filter_map(|thread| {
        let (answer, report) = sync_channel(1);
        thread.send(WorkerRequest::Report(answer));
        report.recv_timeout(LIMIT).ok()
    });
    reports.reduce(|mut sum, report| {
        sum.add(report);
        sum
    })
}

fn pool_fields(report: &PoolReport) -> Value {
    let mut fields = json!({
        "client_eof": report.client_ends,
        "client_err": report.client_errors,
        "client_connections": report.clients,
        "server_ejects": report.ejections,
        "forward_error": report.refused,
        "fragments": 0,
    });
    for server in &report.servers {
        fields[&server.name] = server_fields(server);
    }
    fields
}

fn server_fields(report: &ServerReport) -> Value {
    json!({
        "server_eof": report.ends,
        "server_err": report.errors,
        "server_timedout": report.timeouts,
        "server_connections": report.connections,
        "server_ejected_at": report.ejected_at_unix_us,
        "requests": report.requests,
        "request_bytes": report.request_bytes,
        "responses": report.responses,
        "response_bytes": report.response_bytes,
        "in_queue": report.waiting,
        "in_queue_bytes": report.waiting_bytes,
        "out_queue": report.unanswered,
        "out_queue_bytes": report.unanswered_bytes,
    })
}
