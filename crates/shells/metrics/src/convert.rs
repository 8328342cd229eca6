//! Converts INFO and CLUSTER INFO to the text format of Prometheus, with the names of redis_exporter.
//! So its dashboards work here.

use super::names::{FIELDS, Kind};
use shoal_protocol::info::info_fields;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Lines of one metric. More values, for example of replicas, are left out.
const LINES_MAX: usize = 10_000;
/// The number of databases that have a line also when they are empty.
const EMPTY_DATABASES_MAX: u32 = 1024;
/// Fields with these beginnings keep their names.
const KEPT: [&str; 5] = ["cluster_", "sentinel_", "config_", "slowlog_", "last_slow_"];
const LATENCIES: &str = "latency_percentiles_usec";

/// The metrics by name, each with its kind and its values.
/// A value's key is the text behind the name, so no line appears twice.
#[derive(Default)]
struct Metrics {
    all: BTreeMap<String, (Kind, BTreeMap<String, f64>)>,
}

impl Metrics {
    fn add(&mut self, name: &str, suffix: &str, kind: Kind, labels: &[(&str, &str)], value: f64) {
        // Prometheus rejects the whole page for one invalid name.
        let name = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        let (_, lines) = self.all.entry(name).or_insert_with(|| (kind, BTreeMap::new()));
        if lines.len() >= LINES_MAX {
            return;
        }
        let labels: Vec<String> = labels.iter().map(|(name, value)| label(name, value)).collect();
        let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        lines.entry(format!("{suffix}{labels}")).or_insert(value);
    }

    fn gauge(&mut self, name: &str, labels: &[(&str, &str)], value: f64) {
        self.add(name, "", Kind::Gauge, labels, value);
    }

    fn counter(&mut self, name: &str, labels: &[(&str, &str)], value: f64) {
        self.add(name, "", Kind::Counter, labels, value);
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for (name, (kind, lines)) in &self.all {
            let kind = match kind {
                Kind::Gauge => "gauge",
                Kind::Counter => "counter",
                Kind::Summary => "summary",
            };
            let _ =
                writeln!(text, "# HELP redis_{name} {}\n# TYPE redis_{name} {kind}", name.replace('_', " "));
            for (rest, value) in lines {
                let _ = writeln!(text, "redis_{name}{rest} {value}");
            }
        }
        text
    }
}

/// A label with its value in the form of Prometheus.
pub fn label(name: &str, value: &str) -> String {
    let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    format!("{name}=\"{value}\"")
}

/// The metrics of a server that is not answering.
pub fn down() -> String {
    let mut metrics = Metrics::default();
    metrics.gauge("up", &[], 0.0);
    metrics.text()
}

/// The metrics of a server or Sentinel with this INFO. `now_s` is the Unix time.
pub fn metrics(info: &str, now_s: f64) -> String {
    let fields: Vec<(&str, &str)> = info_fields(info).collect();
    let find = |name| value_of(&fields, name);
    let primary = [("master_host", find("master_host")), ("master_port", find("master_port"))];
    // The uptime belongs to the moment of the reply, and the second can have changed since.
    let now_s = number(find("server_time_usec")).map_or(now_s, |time_us| time_us / 1e6);
    let mut metrics = Metrics::default();
    metrics.gauge("up", &[], 1.0);
    for &(name, value) in &fields {
        let amount = number(value);
        if let (Ok(place), Some(amount)) =
            (FIELDS.binary_search_by(|(field, _, _)| (*field).cmp(name)), amount)
        {
            let (_, metric, kind) = FIELDS[place];
            metrics.add(metric, "", kind, &[], amount);
        }
        let (metric, labels, amount): (_, &[_], _) = match name {
            "mem_fragmentation_ratio" => (name, &[], amount),
            "latest_fork_usec" => ("latest_fork_seconds", &[], amount.map(|time_us| time_us / 1e6)),
            "uptime_in_seconds" => ("start_time_seconds", &[], amount.map(|uptime| now_s.floor() - uptime)),
            "master_link_status" => ("master_link_up", &primary, Some(f64::from(u8::from(value == "up")))),
            "master_last_io_seconds_ago" | "master_sync_in_progress" | "slave_repl_offset" => {
                (name, &primary, amount)
            }
            _ if KEPT.iter().any(|start| name.starts_with(start)) => (name, &[], amount),
            _ => {
                structured(&mut metrics, name, value);
                continue;
            }
        };
        amount.into_iter().for_each(|amount| metrics.gauge(metric, labels, amount));
    }
    let databases =
        if find("cluster_enabled") == "1" { 1 } else { find("config_databases").parse().unwrap_or(0) };
    for database in (0..EMPTY_DATABASES_MAX.min(databases)).map(|number| format!("db{number}")) {
        metrics.gauge("db_keys", &[("db", &database)], 0.0);
        metrics.gauge("db_keys_expiring", &[("db", &database)], 0.0);
    }
    let identity = [
        "role",
        "redis_version",
        "redis_mode",
        "os",
        "maxmemory_policy",
        "tcp_port",
        "run_id",
        "process_id",
        "redis_build_id",
    ];
    metrics.gauge("instance_info", &identity.map(|name| (name, find(name))), 1.0);
    if !find("durability").is_empty() {
        let labels = [("level", find("durability")), ("state", find("durability_state"))];
        metrics.gauge("durability_info", &labels, 1.0);
    }
    if !find("cluster_goal_state").is_empty() {
        metrics.gauge("cluster_goal_info", &[("state", find("cluster_goal_state"))], 1.0);
    }
    if find("role") == "slave" {
        let labels = [primary[0], primary[1], ("read_only", find("slave_read_only"))];
        metrics.gauge("slave_info", &labels, 1.0);
    }
    metrics.text()
}

/// Adds fields with several values, such as `db0:keys=1,expires=0,avg_ttl=0`.
fn structured(metrics: &mut Metrics, name: &str, value: &str) {
    let parts: Vec<(&str, &str)> = value.split(',').filter_map(|part| part.split_once('=')).collect();
    let text = |name| value_of(&parts, name);
    let amount = |wanted| number(text(wanted)).unwrap_or(0.0);
    if let Some(command) = name.strip_prefix("cmdstat_") {
        let labels = [("cmd", command)];
        metrics.counter("commands_total", &labels, amount("calls"));
        // The dashboards for its versions up to 0.3 use this name.
        metrics.counter("command_calls_total", &labels, amount("calls"));
        metrics.counter("commands_duration_seconds_total", &labels, amount("usec") / 1e6);
        metrics.counter("commands_rejected_calls_total", &labels, amount("rejected_calls"));
        metrics.counter("commands_failed_calls_total", &labels, amount("failed_calls"));
        metrics.add(LATENCIES, "_sum", Kind::Summary, &labels, amount("usec"));
        metrics.add(LATENCIES, "_count", Kind::Summary, &labels, amount("calls"));
    } else if let Some(event) = name.strip_prefix("latency_spike_") {
        metrics.gauge("latency_spike_last", &[("event_name", event)], amount("at"));
        metrics.gauge("latency_spike_duration_seconds", &[("event_name", event)], amount("ms") / 1000.0);
    } else if let Some(error) = name.strip_prefix("errorstat_") {
        metrics.counter("errors_total", &[("err", error)], amount("count"));
    } else if let Some(command) = name.strip_prefix("latency_percentiles_usec_") {
        for (percentile, value) in &parts {
            let quantile = percentile.strip_prefix('p').and_then(number).unwrap_or(0.0);
            let labels = [("cmd", command), ("quantile", &*quantile.to_string())];
            number(value)
                .into_iter()
                .for_each(|value| metrics.add(LATENCIES, "", Kind::Summary, &labels, value));
        }
    } else if is_numbered(name, "db") {
        metrics.gauge("db_keys", &[("db", name)], amount("keys"));
        metrics.gauge("db_keys_expiring", &[("db", name)], amount("expires"));
        metrics.gauge("db_avg_ttl_seconds", &[("db", name)], amount("avg_ttl") / 1000.0);
    } else if is_numbered(name, "slave") {
        let labels = [("slave_ip", text("ip")), ("slave_port", text("port")), ("slave_state", text("state"))];
        metrics.gauge("connected_slave_offset_bytes", &labels, amount("offset"));
        metrics.gauge("connected_slave_lag_seconds", &labels, amount("lag"));
    } else if is_numbered(name, "master") {
        let master = [("master_name", text("name")), ("master_address", text("address"))];
        let status = text("status");
        let with_status = [master[0], master[1], ("master_status", status)];
        metrics.gauge("sentinel_master_status", &with_status, f64::from(u8::from(status == "ok")));
        metrics.gauge("sentinel_master_slaves", &master, amount("slaves"));
        metrics.gauge("sentinel_master_sentinels", &master, amount("sentinels"));
    } else if is_numbered(name, "watched") {
        let master = [("master_name", text("name")), ("master_address", text("address"))];
        metrics.gauge("sentinel_master_ok_slaves", &master, amount("ok_slaves"));
        metrics.gauge("sentinel_master_ok_sentinels", &master, amount("ok_sentinels"));
        let message = value.split_once(",ckquorum=").map_or("", |(_, message)| message);
        let status = f64::from(u8::from(message.starts_with("OK")));
        metrics.gauge("sentinel_master_ckquorum_status", &[master[0], ("message", message)], status);
    }
}

/// The value with this name, or an empty text.
fn value_of<'a>(pairs: &[(&str, &'a str)], wanted: &str) -> &'a str {
    pairs.iter().find(|(name, _)| *name == wanted).map_or("", |(_, value)| value)
}

fn is_numbered(name: &str, prefix: &str) -> bool {
    name.strip_prefix(prefix)
        .is_some_and(|rest| !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The value of a field. Words about a state become 0 or 1.
fn number(value: &str) -> Option<f64> {
    match value {
        "ok" | "true" => Some(1.0),
        "err" | "fail" | "false" => Some(0.0),
        _ => value.parse().ok().filter(|number: &f64| number.is_finite()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_sorted() {
        assert!(FIELDS.is_sorted_by(|one, next| one.0 < next.0));
    }

    #[test]
    fn fields_become_metrics() {
        let info = "# Server\r\nuptime_in_seconds:10\r\nrole:slave\r\nmaster_host:h\r\nmaster_port:1\r\nmaster_link_status:up\r\n\
                    used_memory:2048\r\nrdb_last_bgsave_status:ok\r\nlatest_fork_usec:1500\r\n\
                    db0:keys=3,expires=1,avg_ttl=2500\r\ncmdstat_get:calls=2,usec=5,usec_per_call=2.50,rejected_calls=0,failed_calls=1\r\n\
                    errorstat_ERR:count=4\r\nlatency_percentiles_usec_get:p50=0.001,p99.9=4.015\r\n\
                    slave0:ip=::1,port=7000,state=online,offset=14,lag=0\r\ncluster_state:ok\r\n\
                    master0:name=my\"master,status=ok,address=127.0.0.1:6379,slaves=2,sentinels=3\r\n";
        let text = metrics(info, 100.0);
        for line in [
            "# TYPE redis_memory_used_bytes gauge",
            "redis_memory_used_bytes 2048",
            "redis_start_time_seconds 90",
            "redis_rdb_last_bgsave_status 1",
            "redis_latest_fork_seconds 0.0015",
            "redis_db_keys{db=\"db0\"} 3",
            "redis_db_avg_ttl_seconds{db=\"db0\"} 2.5",
            "# TYPE redis_commands_total counter",
            "redis_commands_total{cmd=\"get\"} 2",
            "redis_errors_total{err=\"ERR\"} 4",
            "redis_latency_percentiles_usec{cmd=\"get\",quantile=\"50\"} 0.001",
            "redis_master_link_up{master_host=\"h\",master_port=\"1\"} 1",
            "redis_connected_slave_offset_bytes{slave_ip=\"::1\",slave_port=\"7000\",slave_state=\"online\"} 14",
            "redis_cluster_state 1",
            "redis_sentinel_master_slaves{master_name=\"my\\\"master\",master_address=\"127.0.0.1:6379\"} 2",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert_eq!(down(), "# HELP redis_up up\n# TYPE redis_up gauge\nredis_up 0\n");
    }

    #[test]
    fn durability_has_only_numbers_and_one_gauge_with_labels() {
        let lines = |info| {
            let text = metrics(info, 0.0);
            text.lines()
                .filter_map(|line| line.strip_prefix("redis_durability"))
                .collect::<Vec<_>>()
                .join(" ")
        };
        let info = "durability:disk\r\ndurability_holds:1\r\ndurability_state:ok\r\ndurability_reason:a=1,b:2\r\n\
                    durability_members:3\r\ndurability_unknown_outcomes:4\r\ndurability_member0:name=h:1,state=behind\r\n";
        assert_eq!(
            lines(info),
            r#"_holds 1 _info{level="disk",state="ok"} 1 _members 3 _unknown_outcomes_total 4"#
        );
        assert_eq!(lines("durability:async\r\n"), r#"_info{level="async",state=""} 1"#);
        assert_eq!(lines("role:master\r\n"), "");
    }

    #[test]
    fn the_goal_has_numbers_and_a_state() {
        let info = "cluster_goal_state:waiting\r\ncluster_goal_detail:3 nodes are missing.\r\n\
                    cluster_goal_shards:3\r\ncluster_goal_replicas:2\r\ncluster_goal_placed:0\r\n";
        let text = metrics(info, 0.0);
        let lines: Vec<_> =
            text.lines().filter_map(|line| line.strip_prefix("redis_cluster_goal_")).collect();
        assert_eq!(lines, [r#"info{state="waiting"} 1"#, "placed 0", "replicas 2", "shards 3"]);
    }

    #[test]
    fn names_are_valid_and_lines_are_unique() {
        let info = "cluster_stats_messages_auth-ack_sent:1\nslave0:ip=a,port=0,state=online,lag=1\n\
                    slave1:ip=a,port=0,state=online,lag=2\ndb1:keys=3\nconfig_databases:2\nslowlog_length:4\n\
                    latency_percentiles_usec_get:p99.9=1,p99.9=1\nlatency_spike_command:at=5,ms=20\n\
                    watched0:name=m,address=a:1,ok_slaves=1,ok_sentinels=2,ckquorum=NOQUORUM a, b\n";
        let text = metrics(info, 0.0);
        for start in [
            "redis_cluster_stats_messages_auth_ack_sent 1",
            "redis_connected_slave_lag_seconds{",
            "redis_db_keys{db=\"db0\"} 0",
            "redis_db_keys{db=\"db1\"} 3",
            "redis_slowlog_length 4",
            "redis_latency_percentiles_usec{cmd=\"get\",quantile=\"99.9\"} 1",
            "redis_latency_spike_duration_seconds{event_name=\"command\"} 0.02",
            "redis_sentinel_master_ckquorum_status{master_name=\"m\",message=\"NOQUORUM a, b\"} 0",
        ] {
            assert_eq!(text.lines().filter(|line| line.starts_with(start)).count(), 1, "{start}\n{text}");
        }
    }

    #[test]
    fn the_start_time_follows_from_the_clock_of_the_reply() {
        let text = metrics("server_time_usec:100999999\r\nuptime_in_seconds:10\r\n", 101.0);
        assert!(text.contains("redis_start_time_seconds 90\n"), "{text}");
    }
}
