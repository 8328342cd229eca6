//! INFO, which needs the counters of all threads of the pool.

use super::report::PoolReport;
use super::{Action, ProxyServer, predixy};
use shoal_protocol::{OutputBuffer, Reply};
use shoal_server_core::info::{Lines, cpu_info, is_wanted, list_value};
use shoal_state_machine::Now;
use shoal_upstream::replies::Answer;
use shoal_upstream::{Call, Expected, Role, Shape};

/// The present state of the process, for INFO.
#[derive(Clone, Debug, Default)]
pub struct ProcessReport {
    pub started_unix_s: u64,
    /// The same time as text.
    pub started: String,
    pub used_memory: u64,
    pub resident_bytes: u64,
    pub system_us: u64,
    pub user_us: u64,
}

/// INFO, which needs the counters of all threads.
#[derive(Debug)]
pub(super) struct Question {
    expected: Expected,
    words: Vec<String>,
}

impl ProxyServer {
    pub(super) fn ask_for_info(&mut self, call: &Call<'_>) {
        let words =
            call.request.iter().skip(1).map(|word| String::from_utf8_lossy(word).into_owned()).collect();
        let expected = self.relay().expect(call, Shape::Whole);
        self.questions.push(Question { expected, words });
        self.actions.push(Action::Gather);
    }

    /// Answers INFO with the counters of all threads.
    pub fn gathered(&mut self, now: Now, report: &PoolReport, process: &ProcessReport) {
        for Question { expected, words } in std::mem::take(&mut self.questions) {
            let mut output = OutputBuffer::new();
            let mut reply = Reply::new(&mut output, false);
            let text = match self.config.predixy {
                Some(_) => predixy::info(
                    &self.config,
                    &self.core.config.reported_redis_version,
                    report,
                    process,
                    &words,
                ),
                None => Ok(Some(self.info(now, report, process, &words))),
            };
            match text {
                Ok(Some(text)) => reply.bulk(text.as_bytes()),
                Ok(None) => {
                    self.actions.push(Action::ResetCounters);
                    reply.ok();
                }
                Err(text) => reply.error(&format!("ERR {text}").into()),
            }
            self.upstream.answer(&mut self.core, &expected, Answer::Reply(&output.to_vec()));
        }
        self.settle();
    }

    /// The text of INFO in pools of `proxy.toml`.
    fn info(&self, now: Now, report: &PoolReport, process: &ProcessReport, wanted: &[String]) -> String {
        let wanted: Vec<&[u8]> = wanted.iter().map(String::as_bytes).collect();
        let mut lines = Lines::default();
        if is_wanted(&wanted, "server", true) {
            lines.section("Server");
            self.core.server_info(now, self.core.mode, None, &mut lines);
        }
        if is_wanted(&wanted, "clients", true) {
            lines.section("Clients");
            lines.field("connected_clients", report.clients);
        }
        if is_wanted(&wanted, "memory", true) {
            lines.section("Memory");
            lines.bytes("used_memory", process.used_memory);
            lines.field("used_memory_rss", process.resident_bytes);
        }
        if is_wanted(&wanted, "stats", true) {
            lines.section("Stats");
            lines.field("total_connections_received", report.accepted);
            lines.field("total_commands_processed", report.requests);
            lines.field("total_net_input_bytes", report.received_bytes);
            lines.field("total_net_output_bytes", report.sent_bytes);
            lines.field("total_error_replies", report.refused);
        }
        if is_wanted(&wanted, "cpu", true) {
            lines.section("CPU");
            cpu_info([process.system_us, 0, 0], [process.user_us, 0, 0], &mut lines);
        }
        if is_wanted(&wanted, "proxy", true) {
            lines.section("Proxy");
            lines.field("proxy_servers", report.servers.len());
            for (index, server) in report.servers.iter().enumerate() {
                let role =
                    if server.role.is_none_or(|role| role == Role::Primary) { "primary" } else { "replica" };
                let value = format!(
                    "address={},role={role},away={}",
                    list_value(&server.address.to_string()),
                    u8::from(server.is_away)
                );
                lines.field(&format!("proxy_server{index}"), value);
            }
        }
        if is_wanted(&wanted, "commandstats", false) {
            lines.section("Commandstats");
            for command in &report.commands {
                let per_call = command.duration_us as f64 / command.calls.max(1) as f64;
                let value = format!(
                    "calls={},usec={},usec_per_call={per_call:.2}",
                    command.calls, command.duration_us
                );
                lines.field(&format!("cmdstat_{}", command.name), value);
            }
        }
        lines.0
    }
}
