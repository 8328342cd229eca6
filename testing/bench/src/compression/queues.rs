//! The CPU time of a short queue and of a consumer group that keeps up, with and without `value-compression`.
//!
//! Both servers first get a dataset of the same kind under other keys, so that compression has its
//! dictionaries. Then each pipeline goes to both servers in turn, so a change of the machine's speed affects
//! them equally.

use super::datasets::{CELERY_JOBS, Datasets, Request, STREAMS};
use super::{CpuMeter, send_all, settle, start_shoal};
use crate::loader::connect;
use crate::median;
use crate::report::Row;
use crate::server::{Core, Server};
use shoal_harness::Outcome;
use shoal_protocol::value::{Value, encode_request};
use std::time::{Duration, Instant};

/// The most CPU time with the setting, as a multiple of that without it.
const SETTING_RATIO: f64 = 1.05;
/// All rounds together last longer than compression waits for a value to become idle.
const ROUNDS: usize = 21;
const ROUND_TIME: Duration = Duration::from_secs(1);
const PIPELINE_OPERATIONS: usize = 16;
const QUEUE_JOBS: usize = 48;
const STREAM_ENTRIES: &str = "1000";

/// Gives the requests of the operation with this number.
type Operation<'a> = &'a dyn Fn(usize) -> Vec<Request>;

pub fn measure(binary: &str, datasets: &Datasets) -> Outcome<Vec<Row>> {
    let jobs = datasets.requests_of(CELERY_JOBS, "LPUSH")?;
    let entries = datasets.requests_of(STREAMS, "XADD")?;
    let lists = start_pair(binary, &jobs)?;
    let streams = start_pair(binary, &entries)?;
    settle([&lists[0], &streams[0]])?;

    // The job follows the name of the command and the key.
    let push = |number: usize| [&words("LPUSH queue"), &jobs[number % jobs.len()][2..]].concat();
    send_all(&lists, &Vec::from_iter((0..QUEUE_JOBS).map(push)))?;
    let pass_job = |number| vec![push(QUEUE_JOBS + number), words("RPOP queue")];
    let queue_rows = compare("a short queue (LPUSH, RPOP)", &lists, &pass_job)?;

    send_all(&streams, &[words("XGROUP CREATE events workers $ MKSTREAM")])?;
    let pass_entry = |number: usize| {
        // An ID of the client's choice lets XACK be in the same pipeline.
        let id = format!("{}-0", number + 1);
        let add = words(&format!("XADD events MAXLEN ~ {STREAM_ENTRIES} {id}"));
        vec![
            [&add, &entries[number % entries.len()][3..]].concat(),
            words("XREADGROUP GROUP workers worker COUNT 1 STREAMS events >"),
            words(&format!("XACK events workers {id}")),
        ]
    };
    let group_rows = compare("a consumer group (XADD, XREADGROUP, XACK)", &streams, &pass_entry)?;
    Ok(queue_rows.into_iter().chain(group_rows).collect())
}

/// A server with the setting, and one without it.
fn start_pair(binary: &str, requests: &[Request]) -> Outcome<[Server; 2]> {
    let servers = [start_shoal(binary, Core::Server, true)?, start_shoal(binary, Core::Server, false)?];
    send_all(&servers, requests)?;
    Ok(servers)
}

/// The median of the rounds has the limit. Their mean is shown too, because a median hides rare work.
fn compare(title: &str, servers: &[Server; 2], operation: Operation<'_>) -> Outcome<[Row; 2]> {
    let mut next = 0;
    let rounds = (0..ROUNDS).map(|_| measure_round(servers, operation, &mut next));
    let rounds = rounds.collect::<Outcome<Vec<_>>>().map_err(|error| format!("{title}: {error}"))?;
    let costs = [0, 1].map(|index| Vec::from_iter(rounds.iter().map(|costs| costs[index])));
    let [mean_with, mean_without] = costs.each_ref().map(|costs| costs.iter().sum::<f64>() / ROUNDS as f64);
    let [with, without] = costs.map(median);
    let ratio = median(rounds.iter().map(|[with, without]| with / without).collect());
    let name = format!("CPU of {title}, against no compression");
    Ok([
        Row::against(name, "µs", with, without, SETTING_RATIO).paired(ratio),
        Row::shown("the same, as the mean of the rounds".to_owned(), "µs", mean_with, mean_without),
    ])
}

/// The CPU time of one operation in each server, in microseconds. `next` is the number of the next operation.
fn measure_round(servers: &[Server; 2], operation: Operation<'_>, next: &mut usize) -> Outcome<[f64; 2]> {
    let mut clients = [connect(servers[0].port)?, connect(servers[1].port)?];
    let meters = servers.each_ref().map(CpuMeter::start);
    let first = *next;
    let began = Instant::now();
    while began.elapsed() < ROUND_TIME {
        let requests = Vec::from_iter((*next..*next + PIPELINE_OPERATIONS).flat_map(operation));
        let mut pipeline = Vec::new();
        requests.iter().for_each(|request| encode_request(request, &mut pipeline));
        for client in &mut clients {
            client.queue_encoded(&pipeline);
            for _ in &requests {
                if let reply @ (Value::Error(_) | Value::Null(_) | Value::Integer(0)) = client.receive()? {
                    return Err(format!("a command has failed, or has found nothing: {reply:?}"));
                }
            }
        }
        clients.reverse();
        *next += PIPELINE_OPERATIONS;
    }
    Ok(meters.map(|meter| meter.elapsed_us() / (*next - first) as f64))
}

fn words(text: &str) -> Request {
    text.split(' ').map(Vec::from).collect()
}
