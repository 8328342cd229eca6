//! The counters of a pool, under the names that twemproxy's statistics have.

use shoal_server_core::Histogram;
use shoal_upstream::{ServerReport, Steps};

/// Adds the counters of a list to those of another report.
macro_rules! add_all {
    ($own:ident, $other:ident: $($field:ident),+) => { $($own.$field += $other.$field;)+ };
}

/// The counters of a pool and its servers.
#[derive(Clone, Debug, Default)]
pub struct PoolReport {
    pub name: String,
    /// Connections of clients since the start.
    pub accepted: u64,
    /// Clients now.
    pub clients: u64,
    /// Connections of clients that have ended.
    pub client_ends: u64,
    /// Connections of clients that broke the protocol.
    pub client_errors: u64,
    /// Requests of clients since the start, and those that have their replies.
    pub requests: u64,
    pub responses: u64,
    /// The bytes that clients have sent and received.
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// Requests that the proxy has answered with an error of its own.
    pub refused: u64,
    /// How often a server was ejected.
    pub ejections: u64,
    pub servers: Vec<ServerReport>,
    /// The commands that have been carried out, with their durations.
    pub commands: Vec<CommandReport>,
    /// The latency monitors of predixy, in the order of the configuration file.
    pub monitors: Vec<Steps>,
}

#[derive(Clone, Debug)]
pub struct CommandReport {
    pub name: &'static str,
    pub calls: u64,
    pub duration_us: u64,
    pub latencies: Histogram,
}

impl PoolReport {
    /// Adds the counters of another thread of the same pool.
    pub fn add(&mut self, other: Self) {
        add_all!(self, other: accepted, clients, client_ends, client_errors, requests, responses, received_bytes, sent_bytes);
        add_all!(self, other: refused, ejections);
        for server in other.servers {
            match self.servers.iter_mut().find(|own| own.name == server.name) {
                Some(own) => add_server(own, &server),
                None => self.servers.push(server),
            }
        }
        for command in other.commands {
            match self.commands.iter_mut().find(|own| own.name == command.name) {
                Some(own) => {
                    add_all!(own, command: calls, duration_us);
                    own.latencies.add(&command.latencies);
                }
                None => self.commands.push(command),
            }
        }
        self.monitors.iter_mut().zip(&other.monitors).for_each(|(own, other)| own.add(other));
    }
}

fn add_server(sum: &mut ServerReport, other: &ServerReport) {
    add_all!(sum, other: attempts, opened, connections, ends, errors, timeouts, requests, request_bytes);
    add_all!(sum, other: responses, response_bytes, waiting, waiting_bytes, unanswered, unanswered_bytes, duration_us);
    sum.is_away |= other.is_away;
    sum.ejected_at_unix_us = sum.ejected_at_unix_us.max(other.ejected_at_unix_us);
    sum.latencies.add(&other.latencies);
    sum.monitors.iter_mut().zip(&other.monitors).for_each(|(own, other)| own.add(other));
}
