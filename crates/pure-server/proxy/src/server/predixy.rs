//! The commands that predixy carries out itself. twemproxy has only AUTH and PING of them.

use super::info::ProcessReport;
use super::report::PoolReport;
use super::{Action, ProxyServer};
use crate::config::predixy::{LatencyMonitor, SAMPLES, bytes};
use crate::config::{PoolConfig, PredixyConfig};
use shoal_protocol::{CommandId, OutputBuffer, Reply};
use shoal_server_core::info::one_line;
use shoal_upstream::Call;
use shoal_upstream::{Role, ServerReport, Steps};
use std::fmt::Write;

const WRONG_ARGUMENT: &[u8] = b"-ERR argument wrong\r\n";
/// The version that clients and scripts see.
pub const VERSION: &str = "1.0.5";
/// The highest version of Redis that clients find in INFO. Some need it to choose their commands.
pub(super) const REDIS_VERSION: &str = "7.2.4";

impl ProxyServer {
    pub(super) fn run_listed_command(&mut self, call: Call<'_>) {
        let Call { client, request, .. } = call;
        let mut output = OutputBuffer::new();
        let mut reply = Reply::new(&mut output, false);
        match call.id() {
            Some(CommandId::Auth) => return self.authenticate(&call),
            Some(CommandId::Config) => return self.run_config(&call),
            Some(CommandId::Select) => {
                if self.select(client, request.argument(1)).is_err() {
                    return self.relay().reply(client, b"-ERR invalid DB index\r\n");
                }
                self.upstream.client_mut(client).wait_for_replies();
                reply.ok();
            }
            Some(CommandId::Command) => reply.array(0),
            _ if request.len() > 1 => reply.bulk(request.argument(1)),
            _ => reply.simple("PONG"),
        }
        self.relay().reply(client, &output.to_vec());
    }

    fn run_config(&mut self, call: &Call<'_>) {
        let words: Vec<String> =
            call.request.iter().skip(1).map(|word| String::from_utf8_lossy(word).into_owned()).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let subcommand = words[0].to_ascii_lowercase();
        let reply = match (subcommand.as_str(), &words[1..]) {
            ("get", &[name]) => {
                let all = settings(&self.config);
                let found: Vec<&(&str, String)> =
                    all.iter().filter(|(known, _)| name == "*" || known.eq_ignore_ascii_case(name)).collect();
                let mut output = OutputBuffer::new();
                let mut reply = Reply::new(&mut output, false);
                reply.array(2 * found.len());
                for (name, value) in found {
                    reply.bulk(name.as_bytes());
                    reply.bulk(value.as_bytes());
                }
                output.to_vec()
            }
            ("set", &[name, value]) => match changed(&self.config, name, value) {
                Some(config) => {
                    self.actions.push(Action::Configure(Box::new(config)));
                    b"+OK\r\n".to_vec()
                }
                None => WRONG_ARGUMENT.to_vec(),
            },
            ("resetstat", []) => {
                self.actions.push(Action::ResetCounters);
                b"+OK\r\n".to_vec()
            }
            ("get" | "set" | "resetstat", _) => WRONG_ARGUMENT.to_vec(),
            _ => b"-ERR CONFIG subcommand must be one of GET, SET\r\n".to_vec(),
        };
        self.relay().reply(call.client, &reply);
    }
}

/// The settings that CONFIG shows, in the order of predixy.
fn settings(config: &PoolConfig) -> Vec<(&'static str, String)> {
    let Some(own) = &config.predixy else { return Vec::new() };
    let mut settings = vec![
        ("Name", own.name.clone()),
        ("Bind", config.listen.to_string()),
        ("WorkerThreads", config.threads.to_string()),
        ("BufSize", own.buffer_bytes.to_string()),
        ("LocalDC", own.local_centre.clone()),
        ("MaxMemory", config.memory_max_bytes.unwrap_or_default().to_string()),
        ("ClientTimeout", config.client_timeout_seconds.to_string()),
        ("AllowMissLog", own.log.may_miss_lines.to_string()),
    ];
    settings.extend(SAMPLES.iter().zip(own.log.samples).map(|(&name, every)| (name, every.to_string())));
    settings
}

/// The configuration with another value, or `None` if it cannot be changed or the value is wrong.
fn changed(config: &PoolConfig, name: &str, value: &str) -> Option<PoolConfig> {
    let mut config = config.clone();
    let own = config.predixy.as_mut()?;
    match name.to_ascii_lowercase().as_str() {
        "maxmemory" => config.memory_max_bytes = Some(bytes(value)?).filter(|&bytes| bytes > 0),
        "clienttimeout" => config.client_timeout_seconds = value.parse().ok()?,
        "allowmisslog" => own.log.may_miss_lines = value.parse().ok()?,
        name => {
            let place = SAMPLES.iter().position(|sample| sample.eq_ignore_ascii_case(name))?;
            own.log.samples[place] = value.parse().ok()?;
        }
    }
    Some(config)
}

/// The text of INFO. `None` means that the counters must be reset.
pub(super) fn info(
    config: &PoolConfig,
    redis_version: &str,
    report: &PoolReport,
    process: &ProcessReport,
    words: &[String],
) -> Result<Option<String>, String> {
    let own = config.predixy.as_deref().cloned().unwrap_or_default();
    let monitor = |name: &str| {
        let place = own.monitors.iter().position(|monitor| monitor.name == name);
        place.ok_or_else(|| format!("latency \"{name}\" no exists"))
    };
    let lower: Vec<String> = words.iter().map(|word| word.to_ascii_lowercase()).collect();
    match lower.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => Ok(Some(sections(config, redis_version, &own, report, process, "all"))),
        ["resetstats"] => Ok(None),
        ["latency", _] => {
            let place = monitor(&words[1])?;
            let mut text = monitor_text(
                "# LatencyMonitor\nLatencyMonitorName:",
                &own.monitors[place],
                report.monitors.get(place),
            );
            for server in &report.servers {
                text.push_str(&server_monitor(&own.monitors[place], place, server));
            }
            Ok(Some(text))
        }
        ["serverlatency", _] | ["serverlatency", _, _] => {
            let server = report.servers.iter().find(|server| server.name == words[1]);
            let server = server.ok_or_else(|| format!("server \"{}\" no exists", words[1]))?;
            let chosen = words.get(2).map(|name| monitor(name)).transpose()?;
            let monitors = own
                .monitors
                .iter()
                .enumerate()
                .filter(|(place, _)| chosen.is_none_or(|chosen| chosen == *place));
            Ok(Some(monitors.map(|(place, monitor)| server_monitor(monitor, place, server)).collect()))
        }
        [section] => Ok(Some(sections(config, redis_version, &own, report, process, section))),
        _ => Err("argument wrong".to_owned()),
    }
}

fn sections(
    config: &PoolConfig,
    redis_version: &str,
    own: &PredixyConfig,
    report: &PoolReport,
    process: &ProcessReport,
    wanted: &str,
) -> String {
    let mut sections = Vec::new();
    let mut add = |name: &str, title: &str, fields: Vec<(&str, String)>| {
        if wanted == "all" || wanted == name {
            let lines: String =
                fields.into_iter().map(|(name, value)| format!("{name}:{}\n", one_line(&value))).collect();
            sections.push(format!("# {title}\n{lines}"));
        }
    };
    let threads = config.threads;
    let seconds = |us: u64| format!("{:.3}", us as f64 / 1e6);
    let proxy = vec![
        ("Version", VERSION.to_owned()),
        ("Name", own.name.clone()),
        ("Bind", config.listen.to_string()),
        ("RedisMode", "proxy".to_owned()),
        ("SingleThread", (threads == 1).to_string()),
        ("WorkerThreads", threads.to_string()),
        ("Uptime", process.started_unix_s.to_string()),
        ("UptimeSince", process.started.clone()),
        ("redis_version", redis_version.to_owned()),
    ];
    add(if wanted == "server" { "server" } else { "proxy" }, "Proxy", proxy);
    let resources = vec![
        ("UsedMemory", process.used_memory.to_string()),
        ("MaxMemory", config.memory_max_bytes.unwrap_or_default().to_string()),
        ("MaxRSS", process.resident_bytes.to_string()),
        ("UsedCpuSys", seconds(process.system_us)),
        ("UsedCpuUser", seconds(process.user_us)),
    ];
    add("systemresource", "SystemResource", resources);
    let sum = |count: fn(&ServerReport) -> u64| report.servers.iter().map(count).sum::<u64>().to_string();
    let stats = vec![
        ("Accept", report.accepted.to_string()),
        ("ClientConnections", report.clients.to_string()),
        ("TotalRequests", report.requests.to_string()),
        ("TotalResponses", report.responses.to_string()),
        ("TotalRecvClientBytes", report.received_bytes.to_string()),
        ("TotalSendServerBytes", sum(|server| server.request_bytes)),
        ("TotalRecvServerBytes", sum(|server| server.response_bytes)),
        ("TotalSendClientBytes", report.sent_bytes.to_string()),
    ];
    add("stats", "Stats", stats);
    if wanted == "all" || wanted == "servers" {
        let servers: Vec<String> = report.servers.iter().map(server_text).collect();
        sections.push(format!("# Servers\n{}", servers.join("\n")));
    }
    if wanted == "all" || wanted == "latencymonitor" {
        let monitors =
            own.monitors.iter().enumerate().map(|(place, monitor)| {
                monitor_text("LatencyMonitorName:", monitor, report.monitors.get(place))
            });
        sections.push(format!("# LatencyMonitor\n{}", monitors.collect::<Vec<_>>().join("\n")));
    }
    sections.join("\n")
}

fn server_text(server: &ServerReport) -> String {
    let role = match server.role {
        Some(Role::Primary) => "master",
        Some(Role::ListedReplica | Role::FoundReplica) => "slave",
        _ => "unknown",
    };
    format!(
        "Server:{}\nRole:{role}\nGroup:{}\nDC:{}\nCurrentIsFail:{}\nConnections:{}\nConnect:{}\nRequests:{}\nResponses:{}\n\
         SendBytes:{}\nRecvBytes:{}\n",
        one_line(&server.name),
        one_line(&server.shard),
        one_line(&server.centre),
        u8::from(server.is_away),
        server.connections,
        server.attempts,
        server.requests,
        server.responses,
        server.request_bytes,
        server.response_bytes
    )
}

fn server_monitor(monitor: &LatencyMonitor, place: usize, server: &ServerReport) -> String {
    let title = format!("\n# ServerLatencyMonitor\nServerLatencyMonitorName:{} ", one_line(&server.name));
    monitor_text(&title, monitor, server.monitors.get(place))
}

/// The lines of a latency monitor: its name after `title`, the steps with requests, and the total.
fn monitor_text(title: &str, monitor: &LatencyMonitor, steps: Option<&Steps>) -> String {
    let mut text = format!("{title}{}\n", one_line(&monitor.name));
    let steps = steps.map(|steps| steps.0.as_slice()).unwrap_or_default();
    let (sum_us, count) =
        steps.iter().fold((0, 0), |(sum_us, count), step| (sum_us + step.0, count + step.1));
    let mut seen = 0;
    for (index, &(step_us, step_count)) in steps.iter().enumerate().filter(|(_, (_, count))| *count > 0) {
        seen += step_count;
        let share = seen as f64 / count as f64 * 100.0;
        let (sign, limit) = match monitor.steps_us.get(index) {
            Some(limit) => ("<=", limit),
            None => ("> ", monitor.steps_us.last().unwrap_or(&0)),
        };
        let _ = writeln!(text, "{sign} {limit:>12} {step_us:>20} {step_count:>16} {share:.2}%");
    }
    let average = sum_us / count.max(1);
    let _ = writeln!(text, "T  {average:>12} {sum_us:>20} {count:>16}");
    text
}
