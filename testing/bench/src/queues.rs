//! The throughput of job queues, and the CPU time of all servers per job. Clients and servers share all cores.
//!
//! The programs in `../queues` get a port, and a prefix or the name of a queue. Each input line is a number of empty jobs.
//! A program creates these jobs, waits for their end, and prints the jobs per second. It ends with its input.
//! The libraries have the versions of the end-to-end tests.

use super::Size;
use super::forwarding::{cpu_us_of, three_shards};
use super::report::Row;
use super::server::{Core, Server};
use shoal_harness::clients::{node_program, python_packages, source};
use shoal_harness::{Kind, Outcome, process, workspace};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};

pub const LIBRARIES: [&str; 2] = ["Celery", "BullMQ"];
pub const SETUPS: [&str; 3] = ["one server", "three shards, with a tag", "three shards, without a tag"];
/// The argument of each library in each setup, and the jobs of a round.
const LOADS: [[(&str, u64); 3]; 2] =
    [[("", 150), ("{celery}", 150), ("", 100)], [("jobs", 1500), ("{jobs}", 1000), ("jobs", 200)]];
/// The time limit for all rounds of one program, in seconds.
const TIMEOUT_S: &str = "300";

pub fn measure(binaries: &[&str], size: Size) -> Outcome<Vec<Row>> {
    Core::Any.enter();
    let mut rows = Vec::new();
    for (library, loads) in LIBRARIES.into_iter().zip(LOADS) {
        for (setup, (argument, jobs)) in SETUPS.into_iter().zip(loads) {
            let name = format!("{library}, {setup}");
            let rounds = |binary: &&str| Ok((Queue::start(binary, library, setup, argument)?, Vec::new()));
            let mut queues = binaries.iter().map(rounds).collect::<Outcome<Vec<_>>>()?;
            for _ in 0..=size.rounds {
                for (queue, rounds) in &mut queues {
                    rounds.push(queue.round(jobs).map_err(|error| format!("{name}: {error}"))?);
                }
            }
            for (index, (figure, unit)) in
                [("throughput", "jobs/s"), ("total CPU per job", "µs")].iter().enumerate()
            {
                // The first round only warms up the client and the servers.
                let samples =
                    queues.iter().map(|(_, rounds)| rounds[1..].iter().map(|round| round[index]).collect());
                rows.push(Row::of_programs(format!("{name}: {figure}"), unit, samples));
            }
        }
    }
    Ok(rows)
}

/// A running program with its own servers.
struct Queue {
    program: Child,
    servers: Vec<Server>,
}

impl Queue {
    fn start(binary: &str, library: &str, setup: &str, argument: &str) -> Outcome<Self> {
        let mut command = program(library);
        let (port, servers) = if setup == SETUPS[0] {
            let server = Server::start_on(Kind::Shoal, binary, Core::Any)?;
            (server.port, vec![server])
        } else {
            three_shards(binary, [Core::Any; 3])?
        };
        command.args([&port.to_string(), argument]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let program = command.spawn().map_err(|error| format!("{}: {error}", process::shown(&command)))?;
        Ok(Self { program, servers })
    }

    /// Returns the jobs per second, and the CPU time per job in µs.
    fn round(&mut self, jobs: u64) -> Outcome<[f64; 2]> {
        let mut line = String::new();
        let cpu_us = cpu_us_of(&self.servers, jobs, || {
            let pipes = self.program.stdin.as_mut().zip(self.program.stdout.as_mut());
            let (input, output) = pipes.ok_or("the client has no pipes")?;
            let read = writeln!(input, "{jobs}").and_then(|()| BufReader::new(output).read_line(&mut line));
            read.map(drop).map_err(|error| format!("the client has ended: {error}"))
        })?;
        Ok([line.trim().parse().map_err(|_| format!("the client printed no rate: {line:?}"))?, cpu_us])
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        // `wait` closes the input, which ends the program.
        let _ = self.program.wait();
    }
}

/// The command for the program of a library. Installs the library if it is missing.
fn program(library: &str) -> Command {
    let directory = workspace::root().join("testing/bench/queues");
    let mut command = Command::new("timeout");
    command.arg(TIMEOUT_S);
    if library == LIBRARIES[0] {
        command.env("PYTHONPATH", python_packages("celery", &source("clients/celery/requirements.txt")));
        command.args(["python3", "-B", "-Wignore"]).arg(directory.join("celery_jobs.py"));
    } else {
        command.env("NODE_PATH", node_program("clients/bullmq", "node_modules"));
        command.arg("node").arg(directory.join("bullmq.cjs"));
    }
    command
}
