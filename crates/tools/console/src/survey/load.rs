//! The load of a node: its counters, and the rates between two readings.

use crate::text::{bytes_of, count, elements};
use serde_json::{Value as Json, json};
use shoal_protocol::Command;
use shoal_protocol::command::{Categories, Flags};
use shoal_protocol::info::{info_field, info_fields, info_number, property};
use shoal_protocol::value::Value;

/// The commands of consoles, Sentinels and other nodes, and those that prepare a connection.
/// They are not requests of applications.
const OVERHEAD: [&str; 17] = [
    "auth",
    "client",
    "cluster",
    "command",
    "config",
    "ft._shard",
    "hello",
    "info",
    "latency",
    "memory",
    "monitor",
    "ping",
    "psync",
    "replconf",
    "select",
    "slowlog",
    "span",
];
/// The commands with which the console walks over the keys.
const SCANNING: [&str; 3] = ["scan", "type", "pttl"];
/// Bucket `n` of the latencies counts the commands that took about 2^n microseconds, and more than half of
/// that.
const BUCKETS: usize = 32;

/// Sums since the start of a node, or their growth per second.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Load {
    pub requests: f64,
    /// The transactions, scripts and commands across slots that the node has coordinated.
    spans: f64,
    /// The time in which the requests ran.
    busy_us: f64,
    hits: f64,
    misses: f64,
    latencies: [f64; BUCKETS],
    /// The times for which replies have waited for the members of a durable shard, and their sum.
    waits: [f64; BUCKETS],
    waited_us: f64,
}

impl Load {
    /// Reads INFO, INFO commandstats and LATENCY HISTOGRAM.
    /// A replica counts only reads, so that each write counts once.
    pub fn read(info: &str, commands: &str, histograms: &[Value], is_replica: bool) -> Self {
        Self::read_some(info, commands, histograms, |name| is_request(name, is_replica))
    }

    /// Like [`Self::read`], for a time in which the console scans. No server counts commands by client, so
    /// this leaves out the same commands of applications. The hits are unknown, because TYPE and PTTL count
    /// as hits.
    pub fn read_without_scans(info: &str, commands: &str, histograms: &[Value], is_replica: bool) -> Self {
        let counts = |name: &[u8]| {
            is_request(name, is_replica) && !SCANNING.iter().any(|other| other.as_bytes() == name)
        };
        Self { hits: 0.0, misses: 0.0, ..Self::read_some(info, commands, histograms, counts) }
    }

    fn read_some(info: &str, commands: &str, histograms: &[Value], counts: impl Fn(&[u8]) -> bool) -> Self {
        let number = |name| info_number(info, name) as f64;
        let mut load =
            Self { hits: number("keyspace_hits"), misses: number("keyspace_misses"), ..Self::default() };
        load.spans = number("span_commits");
        let lines =
            info_fields(commands).filter_map(|(name, list)| Some((name.strip_prefix("cmdstat_")?, list)));
        for (_, list) in lines.filter(|(name, _)| counts(name.as_bytes())) {
            let number =
                |name| property(list, ',', name).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
            load.requests += number("calls") as f64;
            load.busy_us += number("usec") as f64;
        }
        for [_, histogram] in histograms.as_chunks().0.iter().filter(|[command, _]| counts(bytes_of(command)))
        {
            let (steps, _) = histogram.field("histogram_usec").map(elements).unwrap_or_default().as_chunks();
            add_steps(
                &mut load.latencies,
                steps.iter().map(|[limit, calls]| (count(Some(limit)), count(Some(calls)))),
            );
        }
        let steps = info_field(info, "durability_wait_histogram_usec").unwrap_or_default().split(',');
        let steps = steps.filter_map(|step| step.split_once('='));
        add_steps(
            &mut load.waits,
            steps.filter_map(|(time, calls)| time.parse().ok().zip(calls.parse().ok())),
        );
        load.waited_us = number("durability_wait_usec");
        load
    }

    /// The growth per second since an earlier reading. A counter that was reset has none.
    pub fn rate_since(&self, earlier: &Self, elapsed_ms: u64) -> Self {
        self.combine(earlier, |now, then| (now - then).max(0.0) * 1000.0 / elapsed_ms.max(1) as f64)
    }

    pub fn plus(&self, other: &Self) -> Self {
        self.combine(other, |one, other| one + other)
    }

    /// Describes a rate. A figure without requests is null.
    pub fn to_json(&self) -> Json {
        let ratio = |part: f64, all: f64| (all > 0.0).then(|| (part / all * 100.0).round() / 100.0);
        // The replies of a pipeline wait together, so their number is not known.
        // Each request counts as one that waits.
        let mean_wait_us = ratio(self.waited_us, self.waits.iter().sum()).unwrap_or(0.0);
        let long_wait_us = percentile_us(&self.waits, 0.99).unwrap_or(0);
        json!({
            "requests_per_s": self.requests.round(),
            "spans_per_s": (self.spans > 0.0).then(|| self.spans.round()),
            "latency_mean_us": ratio(self.busy_us + mean_wait_us * self.requests, self.requests),
            "latency_p99_us": percentile_us(&self.latencies, 0.99).map(|run_us| run_us + long_wait_us),
            "hit_percent": ratio(self.hits * 100.0, self.hits + self.misses),
        })
    }

    fn combine(&self, other: &Self, combine: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            requests: combine(self.requests, other.requests),
            spans: combine(self.spans, other.spans),
            busy_us: combine(self.busy_us, other.busy_us),
            hits: combine(self.hits, other.hits),
            misses: combine(self.misses, other.misses),
            waits: std::array::from_fn(|index| combine(self.waits[index], other.waits[index])),
            waited_us: combine(self.waited_us, other.waited_us),
            latencies: std::array::from_fn(|index| combine(self.latencies[index], other.latencies[index])),
        }
    }
}

/// Each step has a time in microseconds, and the number of all calls up to that time.
fn add_steps(buckets: &mut [f64; BUCKETS], steps: impl Iterator<Item = (u64, u64)>) {
    let mut below = 0;
    for (time_us, calls) in steps {
        buckets[(time_us.max(1).ilog2() as usize).min(BUCKETS - 1)] += calls.saturating_sub(below) as f64;
        below = calls;
    }
}

fn percentile_us(buckets: &[f64; BUCKETS], share: f64) -> Option<u64> {
    let wanted = buckets.iter().sum::<f64>() * share;
    let mut seen = 0.0;
    let bucket = buckets.iter().position(|calls| {
        seen += calls;
        seen > wanted
    });
    bucket.map(|bucket| 1 << bucket)
}

/// Whether an application sends the command with this name, such as `get` or `client|list`, to this node.
pub(crate) fn is_request(name: &[u8], is_replica: bool) -> bool {
    let name = name.split(|byte| *byte == b'|').next().unwrap_or_default();
    let is_read = |command: &Command| {
        command.flags.contains(Flags::READONLY) || command.categories.contains(Categories::SCRIPTING)
    };
    let is_overhead = OVERHEAD.iter().any(|other| other.as_bytes().eq_ignore_ascii_case(name));
    !is_overhead && (!is_replica || Command::lookup(name).is_some_and(is_read))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram(name: &str, steps: &[i64]) -> [Value; 2] {
        let steps = Value::Array(steps.iter().copied().map(Value::Integer).collect());
        [Value::Bulk(name.into()), Value::Array(vec![Value::Bulk("histogram_usec".into()), steps])]
    }

    #[test]
    fn latency_includes_the_wait_for_members() {
        let info = "durability_wait_usec:20000\r\ndurability_wait_histogram_usec:1024=9,16384=10\r\n";
        let mut load = Load::read(info, "cmdstat_set:calls=10,usec=50\r\n", &[], false);
        load.latencies[3] = 10.0;
        assert_eq!(load.to_json()["latency_mean_us"], 2005.0);
        assert_eq!(load.to_json()["latency_p99_us"], 16384 + 8);
    }

    #[test]
    fn rates_count_the_requests_of_applications() {
        let info = "keyspace_hits:30\r\nkeyspace_misses:10\r\nspan_commits:8\r\n";
        let commands = "cmdstat_get:calls=100,usec=300\r\ncmdstat_set:calls=100,usec=700\r\n\
                        cmdstat_cluster|nodes:calls=9,usec=9000\r\ncmdstat_select:calls=8,usec=8\r\n\
                        cmdstat_ft._shard|page:calls=8,usec=80\r\n";
        let histograms =
            [histogram("get", &[2, 100]), histogram("set", &[4, 97, 66, 100]), histogram("info", &[528, 50])]
                .concat();
        let rate = |is_replica| {
            Load::read(info, commands, &histograms, is_replica).rate_since(&Load::default(), 2000)
        };
        let expected = json!({
            "requests_per_s": 100.0, "spans_per_s": 4.0, "latency_mean_us": 5.0, "latency_p99_us": 64, "hit_percent": 75.0,
        });
        assert_eq!(rate(false).to_json(), expected);
        assert_eq!((rate(true).requests, percentile_us(&rate(true).latencies, 0.99)), (50.0, Some(2)));
        let after_reset = Load::default().rate_since(&rate(false), 0);
        assert_eq!(after_reset, Load::default());
        assert!(after_reset.to_json()["latency_p99_us"].is_null());
    }
}
