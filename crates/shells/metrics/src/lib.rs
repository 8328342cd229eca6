//! `metrics-port`: the figures of a server or a Sentinel for Prometheus, and its state for probes.
//!
//! ```text
//!   Prometheus ──► thread ──► question ──► event loop ──► INFO ──► the names of redis_exporter
//! ```

mod convert;
pub mod http;
mod names;
pub mod port;

pub use convert::label;

use http::{Answer, FORBIDDEN, OK, Pages, UNAVAILABLE};
use shoal_config::Config;
use shoal_event_loop::{Asker, Listeners, ServerState};
use shoal_planner::verdict::Readiness;
use shoal_process::log_line;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How long a server can be busy before it counts as down.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
const READY: &str = "The server is ready.\n";
const SILENT: &str = "The server does not answer.\n";

/// Opens `metrics-port`, if it is set, at the addresses of `bind`.
///
/// # Errors
/// Returns the text to show.
pub fn start(config: &Config, asker: &Asker) -> Result<(), String> {
    if config.metrics_port == 0 {
        return Ok(());
    }
    let mut listeners = Listeners::default();
    listeners
        .bind_tcp(&config.bind.0, config.metrics_port, config.tcp_backlog)
        .map_err(|error| format!("Cannot open metrics-port: {error}"))?;
    http::serve(listeners.tcp, ServerPages { asker: asker.clone(), readiness: Readiness::default() })?;
    log_line!(Notice, "The metrics are at port {}, path /metrics", config.metrics_port);
    Ok(())
}

/// Converts the fields of INFO to metrics with the names of redis_exporter.
pub fn of_info(info: &str) -> String {
    convert::metrics(info, SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64())
}

/// The pages of a server or Sentinel.
struct ServerPages {
    asker: Asker,
    readiness: Readiness,
}

/// Whether protected mode hides the state of the server from this client.
fn is_hidden(state: &ServerState, client: IpAddr) -> bool {
    state.is_protected && !client.to_canonical().is_loopback()
}

impl ServerPages {
    /// The state of the server, or the answer to a client that may not see it.
    fn state(&self, client: IpAddr) -> Result<Option<String>, Answer> {
        let state = self.asker.ask(ANSWER_LIMIT);
        match state {
            Some(state) if is_hidden(&state, client) => {
                let text = "The server is in protected mode: only clients of its machine see this page.\n";
                Err((FORBIDDEN, text.to_owned()))
            }
            state => Ok(state.map(|state| state.info)),
        }
    }
}

impl Pages for ServerPages {
    fn metrics(&mut self, client: IpAddr) -> Answer {
        match self.state(client) {
            Err(refusal) => refusal,
            Ok(info) => (OK, info.map_or_else(convert::down, |info| of_info(&info))),
        }
    }

    fn health(&mut self, client: IpAddr) -> Answer {
        match self.state(client) {
            Err(refusal) => refusal,
            Ok(None) => (UNAVAILABLE, SILENT.to_owned()),
            Ok(Some(info)) => health(&info),
        }
    }

    fn live(&mut self) -> Answer {
        match self.asker.ask(ANSWER_LIMIT) {
            Some(_) => (OK, "The server answers.\n".to_owned()),
            None => (UNAVAILABLE, SILENT.to_owned()),
        }
    }

    /// Probes come from other machines, so protected mode hides only the reason.
    fn ready(&mut self, client: IpAddr) -> Answer {
        let Some(state) = self.asker.ask(ANSWER_LIMIT) else { return (UNAVAILABLE, SILENT.to_owned()) };
        match self.readiness.judge(&state.info) {
            Ok(_) if is_hidden(&state, client) => (OK, READY.to_owned()),
            Ok(remarks) => {
                (OK, remarks.iter().fold(READY.to_owned(), |text, remark| text + &remark.to_string()))
            }
            Err(_) if is_hidden(&state, client) => (UNAVAILABLE, "The server is not ready.\n".to_owned()),
            Err(reason) => (UNAVAILABLE, format!("{reason}\n")),
        }
    }
}

/// A server is healthy if it serves its data: they are loaded, a replica has them all, and its cluster is up.
fn health(info: &str) -> Answer {
    let faults = [
        ("loading:1", "The server loads its data."),
        ("master_link_status:down", "The replica has no connection to its primary."),
        ("cluster_state:fail", "The cluster is down."),
        ("durability_state:electing", "The primary waits for the votes of its members."),
        ("durability_state:no_majority", "The primary lacks a majority of its members."),
        ("durability_state:stalled", "The members confirm no changes."),
        ("durability_state:cannot_save", "The member cannot write to its disk."),
    ];
    let is_there = |wanted: &str| info.lines().any(|line| line.trim_end() == wanted);
    match faults.iter().find(|(line, _)| is_there(line)) {
        Some((_, text)) => (UNAVAILABLE, format!("{text}\n")),
        None => (OK, "The server works.\n".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_names_the_fault() {
        assert_eq!(health("loading:0\r\nrole:master\r\n").0, OK);
        assert_eq!(
            health("loading:0\r\ncluster_state:fail\r\n"),
            (UNAVAILABLE, "The cluster is down.\n".into())
        );
    }
}
