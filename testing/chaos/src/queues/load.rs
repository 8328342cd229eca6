//! The producer and the worker of each queue. Both change their node after an error.

use super::history::{History, Taken};
use crate::Outcome;
use crate::site::{LIMIT, enter};
use shoal_bank::REFUSALS;
use shoal_client::{Client, wait_for};
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::thread::JoinHandle;
use std::time::Duration;

/// One for the queues of a shard, and one for each queue across shards. Spans with a common slot would wait for each other.
pub(super) const TAGS_PER_SHARD: usize = 4;
/// The beginning of the name of each job. Its number follows.
const JOB: &str = "job";
/// The pause of a producer between two jobs, and that of any client after an error.
const JOB_PAUSE: Duration = Duration::from_millis(2);
const ERROR_PAUSE: Duration = Duration::from_millis(50);
/// The number of undelivered jobs at which a producer waits. So its worker finds jobs at some times, and blocks at others.
const BACKLOG_MAX: usize = 8;
/// The number of jobs after which a producer stops. It bounds the memory of a run.
const JOBS_MAX: u64 = 5_000_000;

/// The requests of a queue. The producer appends the name of a job to `add`.
#[derive(Clone)]
struct Requests {
    prepare: Vec<String>,
    add: String,
    take: String,
}

pub(super) struct Queue {
    requests: Requests,
    progress: Arc<Progress>,
    producer: JoinHandle<BTreeSet<u64>>,
    worker: JoinHandle<Vec<Taken>>,
}

#[derive(Default)]
struct Progress {
    delivered: AtomicUsize,
    /// The highest number of a delivered job.
    last_job: AtomicU64,
    stops_producer: AtomicBool,
    stops_worker: AtomicBool,
}

/// A connection that opens itself when it is needed.
struct Line {
    client: Option<Client>,
    rng: Rng,
}

impl Queue {
    /// Starts a queue for each command in each shard, and one for each command with keys of two shards.
    pub fn start_all(tags: &[Vec<u32>], rng: &mut Rng) -> Vec<Self> {
        let single = tags.iter().map(|own| [[own[0]; 2]; 3]);
        let across =
            tags.first_chunk().map(|[first, second]| [1, 2, 3].map(|place| [first[place], second[place]]));
        let pairs = single.chain(across);
        let requests = pairs.enumerate().flat_map(|(index, tags)| Requests::of_all_commands(index, tags));
        requests.map(|requests| Self::start(requests, rng)).collect()
    }

    pub fn name(&self) -> String {
        self.requests.take.clone()
    }

    pub fn delivered(&self) -> usize {
        self.progress.delivered.load(Relaxed)
    }

    pub fn stop_producer(&self) {
        self.progress.stops_producer.store(true, Relaxed);
    }

    /// Lets the worker empty the queue of a stopped producer. The check reports the jobs that have not arrived by then.
    pub fn finish(self) -> Outcome<History> {
        let confirmed = self.producer.join().map_err(|_| "a producer has panicked")?;
        let last = confirmed.last().copied().unwrap_or(0);
        let _ = wait_for("the last job", LIMIT, || self.progress.last_job.load(Relaxed) >= last);
        self.progress.stops_worker.store(true, Relaxed);
        Ok(History { confirmed, taken: self.worker.join().map_err(|_| "a worker has panicked")? })
    }

    fn start(requests: Requests, rng: &mut Rng) -> Self {
        let progress = Arc::new(Progress::default());
        let mut parts = || (Line { client: None, rng: rng.fork() }, requests.clone(), Arc::clone(&progress));
        let (line, own, shared) = parts();
        let producer = std::thread::spawn(move || produce(line, &own, &shared));
        let (line, own, shared) = parts();
        let worker = std::thread::spawn(move || work(line, &own, &shared));
        Self { requests, progress, producer, worker }
    }
}

impl Requests {
    /// Each command has a pair of tags. Only the key with the first tag gets jobs, so that they have one order.
    fn of_all_commands(index: usize, pairs: [[u32; 2]; 3]) -> [Self; 3] {
        let keys =
            |name: &str, tags: [u32; 2]| [0, 1].map(|rank| format!("{{{}}}{name}{index}-{rank}", tags[rank]));
        let [list, other] = keys("list", pairs[0]);
        let [source, destination] = keys("moved", pairs[1]);
        let [stream, idle] = keys("stream", pairs[2]);
        [
            Self {
                prepare: Vec::new(),
                add: format!("RPUSH {list}"),
                take: format!("BLPOP {other} {list} 1"),
            },
            Self {
                prepare: Vec::new(),
                add: format!("RPUSH {source}"),
                take: format!("BLMOVE {source} {destination} LEFT RIGHT 1"),
            },
            Self {
                prepare: [&stream, &idle].map(|key| format!("XGROUP CREATE {key} g 0 MKSTREAM")).to_vec(),
                add: format!("XADD {stream} * name"),
                take: format!("XREADGROUP GROUP g c COUNT 1 BLOCK 1000 STREAMS {idle} {stream} > >"),
            },
        ]
    }
}

impl Line {
    /// Returns `None` if the request was not sent, and `Some(None)` if the connection was lost afterwards.
    fn call(&mut self, request: &str) -> Option<Option<Value>> {
        let mut client = self.client.take().or_else(|| enter(&mut self.rng));
        let words: Vec<&str> = request.split(' ').collect();
        let reply = client.as_mut().map(|client| client.call(&words).ok());
        if matches!(&reply, Some(Some(reply)) if !reply.is_error()) {
            self.client = client;
        } else {
            std::thread::sleep(ERROR_PAUSE);
        }
        reply
    }
}

/// Returns the confirmed jobs.
fn produce(mut line: Line, requests: &Requests, progress: &Progress) -> BTreeSet<u64> {
    let mut confirmed = BTreeSet::new();
    let mut job = 0;
    while job < JOBS_MAX && !progress.stops_producer.load(Relaxed) {
        std::thread::sleep(JOB_PAUSE);
        if confirmed.range(progress.last_job.load(Relaxed) + 1..).count() >= BACKLOG_MAX {
            continue;
        }
        job += 1;
        if line.call(&format!("{} {JOB}{job}", requests.add)).flatten().is_some_and(|reply| !reply.is_error())
        {
            confirmed.insert(job);
        }
    }
    confirmed
}

fn work(mut line: Line, requests: &Requests, progress: &Progress) -> Vec<Taken> {
    for request in &requests.prepare {
        let is_done = |reply: Value| reply.as_error().is_none_or(|text| text.starts_with("BUSYGROUP"));
        // Without its group, the worker gets no job, which fails the run.
        let _ = wait_for(request, LIMIT, || line.call(request).flatten().is_some_and(is_done));
    }
    let mut history = Vec::new();
    while !progress.stops_worker.load(Relaxed) {
        let Some(reply) = line.call(&requests.take) else { continue };
        let taken = reply.as_ref().map_or(Some(Taken::Doubt), taken_in);
        if let Some(Taken::Job(job)) = taken {
            progress.delivered.fetch_add(1, Relaxed);
            progress.last_job.fetch_max(job, Relaxed);
        }
        history.extend(taken);
    }
    history
}

/// Returns `None` after a timeout.
fn taken_in(reply: &Value) -> Option<Taken> {
    if let Some(text) = reply.as_error() {
        let is_refusal = REFUSALS.iter().any(|start| text.starts_with(start));
        return Some(if is_refusal { Taken::Refusal } else { Taken::Doubt });
    }
    match reply.as_elements() {
        Some(elements) => taken_in(elements.last()?),
        None => reply.as_text()?.strip_prefix(JOB)?.parse().ok().map(Taken::Job),
    }
}
