//! The counters of a server.

use crate::histogram::Histogram;
use crate::info_text::field_name;
use shoal_protocol::CommandId;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub struct CommandStats {
    pub calls: u64,
    /// The total duration in microseconds.
    pub duration_us: u64,
    /// The number of calls that were refused before the command ran.
    pub rejected_calls: u64,
    pub failed_calls: u64,
    /// The durations of single calls, if `latency-tracking` is on.
    pub latencies: Histogram,
    pub slow: SlowCalls,
}

/// The calls that have reached the slow log.
#[derive(Clone, Copy, Debug, Default)]
pub struct SlowCalls {
    pub count: u64,
    pub total_us: u64,
    pub longest_us: u64,
}

impl SlowCalls {
    pub fn add(&mut self, duration_us: u64) {
        self.count += 1;
        self.total_us += duration_us;
        self.longest_us = self.longest_us.max(duration_us);
    }
}

/// The times that requests of a client have run directly after each other, and the number of these requests.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pipelines {
    pub count: u64,
    pub requests: u64,
}

impl Pipelines {
    pub fn add(&mut self, requests: usize) {
        self.count += u64::from(requests > 0);
        self.requests += requests as u64;
    }
}

/// The reads and writes for the clients of one I/O thread.
#[derive(Clone, Copy, Debug, Default)]
pub struct ThreadStats {
    pub reads: u64,
    pub writes: u64,
}

/// The maximum number of different error codes. Without a limit, scripts with random error codes could fill
/// the memory.
const ERROR_CODES_MAX: usize = 128;
/// A longer code is cut. Telegraf stops reading INFO at a line of 64 KiB.
const ERROR_CODE_MAX_LETTERS: usize = 128;

/// The number of samples for the average of a rate.
const SAMPLES: usize = 16;

/// A rate per second, averaged over the last samples.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rate {
    samples: [u64; SAMPLES],
    next: usize,
    last_value: u64,
    last_at_ms: u64,
}

impl Rate {
    /// Takes a sample of a counter.
    pub fn sample(&mut self, value: u64, at_ms: u64) {
        let elapsed_ms = at_ms.saturating_sub(self.last_at_ms);
        if self.last_at_ms != 0 && elapsed_ms > 0 {
            let change = value.saturating_sub(self.last_value);
            self.samples[self.next] = change * 1000 / elapsed_ms;
            self.next = (self.next + 1) % SAMPLES;
        }
        self.last_value = value;
        self.last_at_ms = at_ms;
    }

    pub fn per_second(&self) -> u64 {
        self.samples.iter().sum::<u64>() / SAMPLES as u64
    }
}

/// The counters that every program with clients has. `CONFIG RESETSTAT` resets them.
#[derive(Debug, Default)]
pub struct Stats {
    pub commands: StatsByCommand,
    /// The number of errors by their code.
    pub errors: BTreeMap<Box<str>, u64>,
    pub total_errors: u64,
    pub total_commands: u64,
    pub connections: u64,
    pub rejected_connections: u64,
    /// The bytes read from clients, without the primary. The shell updates this counter.
    pub input_bytes: u64,
    /// The bytes written to clients, without replicas. The shell updates this counter.
    pub output_bytes: u64,
    pub reads: u64,
    pub writes: u64,
    /// The part of the I/O threads in these, by their numbers. The entry of the executor stays empty.
    pub threads: Vec<ThreadStats>,
    pub pipelines: Pipelines,
    pub slow: SlowCalls,
    /// Clients disconnected because their memory was used up.
    pub evicted_clients: u64,
    pub denied_authentications: u64,
    /// Certificates of clients that name no enabled user.
    pub denied_certificates: u64,
    /// Requests that the rules of their user did not allow, by the reason.
    pub denied_commands: u64,
    pub denied_keys: u64,
    pub denied_channels: u64,
    pub denied_databases: u64,
    /// Clients disconnected for their output buffers.
    pub output_limit_disconnections: u64,
    /// Clients disconnected for their query buffers.
    pub query_limit_disconnections: u64,
    /// Connections closed because their input broke the protocol.
    pub protocol_errors: u64,
    pub loop_cycles: u64,
    /// The turns of the loop in which clients were read.
    pub client_cycles: u64,
    /// Time spent in turns of the loop.
    pub loop_us: u64,
    /// Time spent in commands.
    pub command_us: u64,
    /// Commands per second.
    pub command_rate: Rate,
    /// Bytes read per second, those from the primary included.
    pub input_rate: Rate,
    /// Bytes written per second, those to replicas included.
    pub output_rate: Rate,
    /// Turns of the loop per second.
    pub loop_rate: Rate,
}

/// The counters of all commands, in the order of the command table.
#[derive(Debug)]
pub struct StatsByCommand(pub Box<[CommandStats]>);

impl Default for StatsByCommand {
    fn default() -> Self {
        Self(vec![CommandStats::default(); CommandId::COUNT].into())
    }
}

impl Stats {
    #[inline]
    pub fn command(&mut self, id: CommandId) -> &mut CommandStats {
        &mut self.commands.0[id as usize]
    }

    pub fn thread(&mut self, number: u8) -> &mut ThreadStats {
        let number = usize::from(number);
        if self.threads.len() <= number {
            self.threads.resize(number + 1, ThreadStats::default());
        }
        &mut self.threads[number]
    }

    /// The reads and writes of all I/O threads.
    pub fn threaded(&self) -> ThreadStats {
        let threads = || self.threads.iter();
        ThreadStats {
            reads: threads().map(|one| one.reads).sum(),
            writes: threads().map(|one| one.writes).sum(),
        }
    }

    pub fn count_error(&mut self, code: &str) {
        self.total_errors += 1;
        // A script chooses its own codes. The client gets a space for a line end, so the code ends there.
        let word = code.split(['\r', '\n']).next().unwrap_or_default();
        let end = word.char_indices().nth(ERROR_CODE_MAX_LETTERS).map_or(word.len(), |(at, _)| at);
        let name = field_name(&word[..end]);
        if let Some(count) = self.errors.get_mut(&*name) {
            *count += 1;
        } else if self.errors.len() < ERROR_CODES_MAX {
            self.errors.insert(name.into(), 1);
        }
    }

    /// Samples all rates. A program calls this function ten times per second.
    /// `other_input` and `other_output` are the bytes that other servers have sent and received.
    pub fn sample(&mut self, at_ms: u64, other_input: u64, other_output: u64) {
        self.command_rate.sample(self.total_commands, at_ms);
        self.input_rate.sample(self.input_bytes + other_input, at_ms);
        self.output_rate.sample(self.output_bytes + other_output, at_ms);
        self.loop_rate.sample(self.loop_cycles, at_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_averages() {
        let mut rate = Rate::default();
        for second in 1..=20 {
            rate.sample(second * 100, second * 1000);
        }
        assert_eq!(rate.per_second(), 100);
    }

    #[test]
    fn error_codes_are_bounded() {
        let mut stats = Stats::default();
        for number in 0..1000 {
            stats.count_error(&format!("CODE{number}"));
        }
        stats.count_error("CODE1");
        assert_eq!(stats.errors.len(), ERROR_CODES_MAX);
        assert_eq!((stats.total_errors, stats.errors["CODE1"]), (1001, 2));
    }

    #[test]
    fn each_error_code_is_the_name_of_one_field() {
        let mut stats = Stats::default();
        for code in ["quota:max=5", "quota\tmax=5", "invalid\r\norder", "invalid", &"é".repeat(70_000)] {
            stats.count_error(code);
        }
        let long = "é".repeat(ERROR_CODE_MAX_LETTERS);
        let counts = ["quota_max=5", "invalid", &long].map(|name| stats.errors[name]);
        assert_eq!(counts, [2, 2, 1]);
    }
}
