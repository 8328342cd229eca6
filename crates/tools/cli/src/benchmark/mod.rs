//! The load generator. It behaves like `redis-benchmark` but needs less CPU time per request.
//!
//! `request` builds the requests, `load` sends them from one or more threads, `histogram` stores the
//! latencies, and `report` prints the results.

mod cluster;
mod follower;
mod functions;
mod histogram;
mod load;
mod options;
mod pace;
mod report;
mod request;
mod scanner;
mod sequence;
mod server;

use crate::text::{lossy, read_standard_input};
use cluster::LoadedNode;
use follower::Follower;
use histogram::Histogram;
use load::{LoadError, Shared, Target, Worker};
use options::{Options, Output, Readers};
use pace::Pause;
use report::Measured;
use request::{SUITE, Template, check_tests};
use server::ServerConfiguration;
use shoal_client::Address;
use shoal_terminal::exit::{OrFail, Outcome, fail};
use shoal_terminal::output::{self, err, out};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Barrier, Mutex, OnceLock, mpsc};
use std::time::{Duration, Instant};

/// Time between two lines about the progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Runs the benchmark of a command line, without the program's name.
pub(crate) fn run(arguments: &[Vec<u8>]) -> Outcome {
    let (mut options, command) = options::parse(arguments)?;
    if let Some(names) = options.tests.as_deref()
        && command.is_empty()
    {
        check_tests(names)?;
    }
    if options.server.group.is_used() {
        let found = options.server.group.primary(&options.server.login);
        (options.server.host, options.server.port) = found.or_else(|reason| fail!("{reason}"))?;
    }
    let mut members = Vec::new();
    let mut configuration = None;
    if options.cluster {
        members = cluster::discover(&options)?;
        if options.threads == 0 {
            options.threads = members.len();
        }
    } else {
        configuration = ServerConfiguration::fetch(&options.server.address(), &options)?;
        if configuration.is_none() {
            err!("WARNING: Could not fetch server CONFIG");
        }
    }
    if !options.keep_alive {
        err!(
            "WARNING: Keepalive disabled. You probably need 'echo 1 > /proc/sys/net/ipv4/tcp_tw_reuse' for Linux to use \
             a lot of clients/requests"
        );
    }
    if !command.is_empty() && options.tests.is_some() {
        err!("WARNING: Option -t is ignored.");
    }
    let benchmark = Benchmark { options, members, configuration };
    if benchmark.options.idle {
        out!(
            "Creating {} idle connections and waiting forever (Ctrl+C when done)\n",
            benchmark.options.clients
        );
        return benchmark.run_test("", b"", 1, 0);
    }
    if benchmark.options.output == Output::Csv {
        out!("{}", report::CSV_HEADING);
    }
    if command.is_empty() { benchmark.run_suite() } else { benchmark.run_command(&command) }
}

struct Benchmark {
    options: Options,
    members: Vec<LoadedNode>,
    configuration: Option<ServerConfiguration>,
}

impl Benchmark {
    /// The value for SET and similar commands.
    fn data(&self) -> Vec<u8> {
        let mut random = self.options.seed.map_or_else(fastrand::Rng::new, fastrand::Rng::with_seed);
        std::iter::repeat_with(|| random.alphanumeric() as u8).take(self.options.data_length).collect()
    }

    fn run_suite(&self) -> Outcome {
        let options = &self.options;
        let data = self.data();
        loop {
            for test in SUITE.iter().filter(|test| test.is_selected(options.tests.as_deref())) {
                let request = test.request(&data, options.cluster, options.key_count.is_some());
                self.run_test(test.title, &request, 1, options.data_length)?;
            }
            self.run_function_tests()?;
            if !matches!(options.output, Output::Csv | Output::Json) {
                out!("\n");
            }
            if !options.repeat {
                return Ok(());
            }
        }
    }

    fn run_command(&self, words: &[Vec<u8>]) -> Outcome {
        let title = words.iter().map(|word| lossy(word)).collect::<Vec<_>>().join(" ");
        let last = self.options.standard_input.then(read_standard_input).transpose()?;
        let (request, count) = sequence::encode(words, &self.data(), last)?;
        loop {
            self.run_test(&title, &request, count, request.len())?;
            if !self.options.repeat {
                return Ok(());
            }
        }
    }

    fn template(&self, request: &[u8]) -> Template {
        let options = &self.options;
        let mut template =
            Template::new(request, options.pipeline, options.key_count.is_some(), options.cluster);
        if let Some(words) = options.server.login.words() {
            template.push_prefix(&words);
        }
        if options.readers != Readers::Primaries {
            template.push_prefix(&[b"READONLY"]);
        }
        if options.tracking {
            template.push_prefix(&[b"CLIENT", b"TRACKING", b"on"]);
        }
        if options.server.database != 0 {
            template.push_prefix(&[b"SELECT", options.server.database.to_string().as_bytes()]);
        }
        if options.resp3 {
            template.push_prefix(&[b"HELLO", b"3"]);
        }
        template
    }

    /// The servers that get the requests.
    fn addresses(&self) -> Vec<Address> {
        if self.members.is_empty() {
            vec![self.options.server.address()]
        } else {
            self.members.iter().map(|member| member.address.clone()).collect()
        }
    }

    fn targets(&self) -> Outcome<Vec<Target>> {
        let resolve = |address| {
            Target::resolve(address).or_fail(format_args!("Could not connect to Redis at {address}"))
        };
        self.addresses().iter().map(resolve).collect()
    }

    /// Measures a request, which consists of `count` commands.
    fn run_test(&self, title: &str, request: &[u8], count: u32, data_length: usize) -> Outcome {
        let options = &self.options;
        let template = self.template(request);
        let targets = self.targets()?;
        // Only one thread at a time loads the slots again. The other threads wait and use its result.
        let refreshing = Mutex::new(Instant::now());
        let refresh = || {
            let asked = Instant::now();
            let mut last = refreshing.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
            let result = *last > asked || cluster::refresh(&self.members, options).is_ok();
            *last = Instant::now();
            result
        };
        let follower = Follower::new(options);
        let shared = Shared {
            template: &template,
            targets: &targets,
            members: &self.members,
            requests: if options.duration.is_some() { u64::MAX } else { options.requests },
            duration: options.duration.map(|duration| duration + options.warmup),
            warmup: options.warmup,
            pause: Pause::new(options),
            seed: options.seed,
            next_numbers: options.sequential.then(Default::default),
            began: OnceLock::new(),
            pipeline: options.pipeline.saturating_mul(count),
            key_count: options.key_count.unwrap_or(0),
            keep_alive: options.keep_alive,
            idle: options.idle,
            precision: options.precision,
            issued: AtomicU64::new(0),
            finished: AtomicU64::new(0),
            latency_sum_us: AtomicU64::new(0),
            stop: AtomicBool::new(false),
            refresh: &refresh,
            follower: options.server.group.is_used().then_some(&follower),
        };
        let mut progress = Progress { title, options, printed: 0, last: Snapshot::default() };
        let (histogram, elapsed) =
            drive(&shared, options, &mut progress).or_else(|error| fail!("{}", error.text))?;
        let requests = shared.finished.load(Ordering::Relaxed);
        let outcome = Measured { title, requests, elapsed, histogram, data_length };
        outcome.print(options, &self.members, self.configuration.as_ref(), progress.printed);
        Ok(())
    }
}

/// Runs all threads to their end, showing the progress. Returns what they measured and how long it took.
fn drive(
    shared: &Shared<'_>,
    options: &Options,
    progress: &mut Progress<'_>,
) -> Result<(Histogram, Duration), LoadError> {
    let threads = options.threads.max(1);
    let ready = Barrier::new(threads + 1);
    std::thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for thread in 0..threads {
            let sender = sender.clone();
            let ready = &ready;
            scope.spawn(move || {
                let clients = (thread..options.clients as usize).step_by(threads);
                let worker = Worker::new(shared, clients);
                ready.wait();
                let result = worker.and_then(Worker::run);
                if result.is_err() {
                    shared.stop.store(true, Ordering::Relaxed);
                }
                // The receiver is closed only if another thread has already failed.
                let _ = sender.send(result);
            });
        }
        ready.wait();
        let start = Instant::now();
        let mut histogram = Histogram::new(options.precision);
        let mut running = threads;
        while running > 0 {
            match results.recv_timeout(PROGRESS_INTERVAL) {
                Ok(result) => {
                    histogram.merge(&result?);
                    running -= 1;
                }
                Err(_) => progress.print(shared, start.elapsed()),
            }
        }
        Ok((histogram, start.elapsed().saturating_sub(options.warmup)))
    })
}

/// The line about the progress.
struct Progress<'a> {
    title: &'a str,
    options: &'a Options,
    /// Length of the line that was printed last.
    printed: usize,
    last: Snapshot,
}

#[derive(Clone, Copy, Default)]
struct Snapshot {
    elapsed: Duration,
    finished: u64,
    latency_sum_us: u64,
}

impl Progress<'_> {
    fn print(&mut self, shared: &Shared<'_>, elapsed: Duration) {
        if matches!(self.options.output, Output::Csv | Output::Json) {
            return;
        }
        if self.options.idle {
            out!("clients: {}\r", self.options.clients);
            output::flush();
            return;
        }
        let now = Snapshot {
            elapsed,
            finished: shared.finished.load(Ordering::Relaxed),
            latency_sum_us: shared.latency_sum_us.load(Ordering::Relaxed),
        };
        let (rate, latency) = now.since(self.last);
        let (overall_rate, overall_latency) = now.since(Snapshot::default());
        report::wipe(self.printed);
        let line = format!(
            "{}: rps={rate:.1} (overall: {overall_rate:.1}) avg_msec={latency:.3} (overall: {overall_latency:.3})\r",
            self.title
        );
        self.printed = line.len();
        out!("{line}");
        output::flush();
        self.last = now;
    }
}

impl Snapshot {
    /// Requests per second and average latency in milliseconds since an earlier snapshot.
    fn since(self, earlier: Self) -> (f64, f64) {
        let seconds = (self.elapsed - earlier.elapsed).as_secs_f64().max(1e-6);
        let finished = self.finished - earlier.finished;
        let latency_ms =
            (self.latency_sum_us - earlier.latency_sum_us) as f64 / finished.max(1) as f64 / 1000.0;
        (finished as f64 / seconds, latency_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_give_rates() {
        let early = Snapshot { elapsed: Duration::from_secs(1), finished: 100, latency_sum_us: 100_000 };
        let late = Snapshot { elapsed: Duration::from_secs(3), finished: 300, latency_sum_us: 500_000 };
        assert_eq!(late.since(early), (100.0, 2.0));
        assert_eq!(early.since(early).1, 0.0);
    }
}
