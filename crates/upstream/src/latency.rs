//! The time that requests need, by server, by command, and in the latency monitors of predixy.

use crate::links::{Expected, Recipient};
use crate::retries::ACCEPTED;
use crate::upstream::Upstream;
use shoal_protocol::{Command, CommandId, RequestReader};
use shoal_server_core::{ClientCore, LogKind};
use shoal_state_machine::Now;

/// The maximum number of lines about slow requests in a second.
const SLOW_LINES_MAX: u32 = 20;

/// The lines of the log about slow requests.
#[derive(Debug, Default)]
pub(crate) struct SlowLines {
    /// The time from which a request is slow.
    pub from_us: Option<u64>,
    /// A second since 1970, and the number of lines in it.
    second: u64,
    count: u32,
}

/// A histogram of the time that some commands need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LatencyMonitor {
    pub name: String,
    /// By the ids of the commands. The last value is for commands without an id.
    pub covers: Vec<bool>,
    /// The ends of the steps in microseconds, in ascending order.
    pub steps_us: Vec<u64>,
}

/// The requests of a latency monitor by their duration: the sum of microseconds and the number for each step. The last step has no
/// end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Steps(pub Vec<(u64, u64)>);

impl Steps {
    /// The steps of these monitors, without measurements.
    pub(crate) fn for_all(monitors: &[LatencyMonitor]) -> Vec<Self> {
        monitors.iter().map(|monitor| Self(vec![(0, 0); monitor.steps_us.len() + 1])).collect()
    }

    fn record(&mut self, monitor: &LatencyMonitor, duration_us: u64) {
        let step = monitor.steps_us.partition_point(|&end_us| end_us < duration_us);
        if let Some((sum_us, count)) = self.0.get_mut(step) {
            *sum_us += duration_us;
            *count += 1;
        }
    }

    pub fn add(&mut self, other: &Self) {
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            *own = (own.0 + other.0, own.1 + other.1);
        }
    }
}

impl Upstream {
    /// Records the reply of a server to a request of a client.
    #[inline]
    pub(crate) fn record_latency(
        &mut self,
        core: &mut ClientCore,
        index: usize,
        expected: &Expected,
        duration_us: u64,
    ) {
        if let Some(command) = expected.command {
            core.account(command, duration_us);
        }
        let Some(server) = self.links[index].server else { return };
        let report = &mut self.pool.servers[server].report;
        report.latencies.record_us(duration_us);
        report.duration_us += duration_us;
        let monitors = &self.settings.monitors;
        let id = expected.command.map_or(CommandId::COUNT, |command| command.id as usize);
        for (place, monitor) in monitors.iter().enumerate().filter(|(_, monitor)| monitor.covers[id]) {
            if report.monitors.len() != monitors.len() {
                report.monitors = Steps::for_all(monitors);
            }
            report.monitors[place].record(monitor, duration_us);
            self.counters.monitors[place].record(monitor, duration_us);
        }
    }

    /// Writes a slow request to the log.
    pub(crate) fn record_slow_request(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        index: usize,
        to: &Recipient,
        request: &[u8],
        duration_us: u64,
    ) {
        let second = now.unix_s();
        let lines = &mut self.slow_lines;
        if lines.second != second {
            (lines.second, lines.count) = (second, 0);
        }
        lines.count += 1;
        let Some(server) = self.links[index].server.filter(|_| lines.count <= SLOW_LINES_MAX) else {
            return;
        };
        let mut reader = RequestReader::new();
        reader.feed(request);
        let (Ok(Some(request)), Some(session)) = (reader.next(&ACCEPTED), core.clients.session(to.client))
        else {
            return;
        };
        let Some(command) = Command::lookup(request.argument(0)) else { return };
        // The log of slow commands shortens long words and hides passwords.
        core.command_logs.add((LogKind::Slow, duration_us), &core.config, now, session, (command, &request));
        let words = core
            .command_logs
            .entries(LogKind::Slow)
            .next()
            .map(|entry| entry.words.clone())
            .unwrap_or_default();
        let words: Vec<String> = words.iter().map(|word| word.escape_ascii().to_string()).collect();
        let text = format!(
            "needed {} ms for '{}' of {}",
            duration_us / 1000,
            words.join(" "),
            session.identity.address
        );
        self.notice(server, &text);
    }
}
