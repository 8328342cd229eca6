//! Job queues on a durable group under Sentinels. Every job that the producer sees accepted is done in spite of failovers.
//!
//! A program gets its role (`producer` or `worker`), the name of the group, and the ports of the Sentinels. It communicates
//! through files in its working directory:
//!
//! | file | meaning |
//! |---|---|
//! | `accepted`, `done` | the producer and the worker append the number of each job |
//! | `stop` | the producer ends |
//! | `hold`, `held` | while the first exists, jobs of Celery do not end; each such job is appended to the second |

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::support::clients::{node_program, python_packages, source};
use crate::support::sentinels::{DOWN_AFTER_MS, NAME, wait_until_it_knows};
use crate::support::{Daemon, Kind, LATER, Setup, Watched, directory, wait_for};

/// The environment variable with the number of failovers in each test.
const FAILOVERS_VARIABLE: &str = "SHOAL_TEST_FAILOVERS";
const FAILOVERS: usize = 2;
/// If this environment variable is set, Celery also fetches jobs at the moment of a fault. Then it can lose one.
const FETCHING_VARIABLE: &str = "SHOAL_TEST_CELERY_KEEPS_FETCHING";
/// The number of jobs that are accepted, and done, before each failover and after the last.
const JOBS_BETWEEN: usize = 20;
/// The number of jobs that a worker runs at a time.
const CONCURRENCY: usize = 2;
/// The time before each fault in which the replicas receive nothing.
const UNREPLICATED: Duration = Duration::from_millis(200);

/// Celery takes a job with BRPOP, and records it as unacknowledged with a second request. A broken connection between the two
/// loses the job with any server. So the worker is fully busy at the moment of each fault, while the producer continues.
#[test]
#[ignore = "needs client libraries"]
fn celery_loses_no_accepted_job() {
    let packages = python_packages("celery", &source("clients/celery/requirements.txt"));
    let program = || {
        let mut command = Command::new("python3");
        command.arg("-B").arg(source("clients/celery/jobs.py")).env("PYTHONPATH", &packages);
        command
    };
    loses_no_accepted_job(program, std::env::var_os(FETCHING_VARIABLE).is_none());
}

#[test]
#[ignore = "needs client libraries"]
fn bullmq_loses_no_accepted_job() {
    let script = node_program("clients/bullmq", "jobs.js");
    let program = || {
        let mut command = Command::new("node");
        command.arg(&script);
        command
    };
    loses_no_accepted_job(program, false);
}

/// Kills and suspends primaries in turn, and then compares the jobs.
fn loses_no_accepted_job(program: impl Fn() -> Command, holds_worker: bool) {
    let failovers = std::env::var(FAILOVERS_VARIABLE).map_or(FAILOVERS, |text| text.parse().unwrap());
    let lines = format!(
        "sentinel down-after-milliseconds {NAME} {DOWN_AFTER_MS}\nsentinel failover-timeout {NAME} 5000"
    );
    let mut group =
        Watched::start_from(&Setup::shoal().conf("durability replicated"), &[Kind::Shoal; 3], &lines);
    let mut primary = 0;
    wait_until_ready(&group, primary);
    let mut jobs = Jobs::start(program, &group);
    for failover in 0..failovers {
        jobs.wait_for_progress();
        if holds_worker {
            jobs.hold_worker();
        }
        let (old, is_killed) = (primary, failover.is_multiple_of(2));
        fail_ahead_of_replicas(&mut group, old, is_killed);
        jobs.remove("hold");
        primary = group.wait_for_new_primary(old);
        match is_killed {
            true => group.servers[old].start(),
            false => group.servers[old].signal("CONT"),
        }
        wait_until_ready(&group, primary);
    }
    jobs.wait_for_progress();
    let accepted = jobs.finish();
    eprintln!("{accepted} jobs were accepted and done, in {failovers} failovers");
}

/// Kills or suspends the primary after its replicas have missed some writes. Without durability, that loses accepted jobs.
fn fail_ahead_of_replicas(group: &mut Watched, primary: usize, is_killed: bool) {
    let signal_replicas = |group: &Watched, name| {
        let replicas = group.servers.iter().enumerate().filter(|&(index, _)| index != primary);
        replicas.for_each(|(_, replica)| replica.signal(name));
    };
    signal_replicas(group, "STOP");
    // The sockets of suspended replicas would still receive the writes. A durable primary may hold this reply.
    let mut connection = group.servers[primary].connect();
    connection.send(&["CLIENT", "KILL", "TYPE", "replica"]);
    std::thread::sleep(UNREPLICATED);
    match is_killed {
        true => group.servers[primary].kill(),
        false => group.servers[primary].signal("STOP"),
    }
    signal_replicas(group, "CONT");
}

/// Waits until the group can lose its primary again.
fn wait_until_ready(group: &Watched, primary: usize) {
    let primary = &group.servers[primary];
    for replica in group.servers.iter().filter(|server| server.port() != primary.port()) {
        replica.wait_until_it_follows(primary);
    }
    primary.wait_for_info("replication", "durability_members_in_step", "3");
    primary.wait_for_info("replication", "durability_holds", "1");
    group.sentinels.iter().for_each(|sentinel| wait_until_it_knows(sentinel, NAME, 2, 2));
}

/// A running producer and a running worker, with their files.
struct Jobs {
    producer: Daemon,
    worker: Daemon,
    directory: TempDir,
}

impl Jobs {
    fn start(program: impl Fn() -> Command, group: &Watched) -> Self {
        let directory = directory().unwrap();
        let [producer, worker] = ["producer", "worker"].map(|role| {
            let mut command = program();
            command
                .args([role, NAME])
                .args(group.sentinels.iter().map(|sentinel| sentinel.port().to_string()));
            Daemon::spawn(command.current_dir(directory.path()), &directory.path().join(role)).unwrap()
        });
        Self { producer, worker, directory }
    }

    fn wait_for_progress(&self) {
        for file in ["accepted", "done"] {
            let target = self.numbers(file).len() + JOBS_BETWEEN;
            wait_for(&format!("more jobs are {file}"), LATER, || self.numbers(file).len() >= target);
        }
    }

    /// Waits until the worker fetches no job, because none of its jobs ends.
    fn hold_worker(&self) {
        self.remove("held");
        self.create("hold");
        wait_for("the worker is busy", LATER, || self.numbers("held").len() >= CONCURRENCY);
    }

    /// Stops the producer, and waits until all accepted jobs are done. Returns their number.
    fn finish(&mut self) -> usize {
        self.create("stop");
        assert!(self.producer.wait_for_end().unwrap().success());
        let accepted = self.numbers("accepted");
        wait_for("all accepted jobs are done", LATER, || accepted.is_subset(&self.numbers("done")));
        accepted.len()
    }

    /// Returns the numbers in the complete lines of a file.
    fn numbers(&self, file: &str) -> BTreeSet<u64> {
        let text = fs::read_to_string(self.directory.path().join(file)).unwrap_or_default();
        text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.parse().ok()).collect()
    }

    fn create(&self, file: &str) {
        fs::write(self.directory.path().join(file), "").unwrap();
    }

    /// Removes a file if it exists.
    fn remove(&self, file: &str) {
        let _ = fs::remove_file(self.directory.path().join(file));
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("=== accepted and not done: {:?}", &self.numbers("accepted") - &self.numbers("done"));
            eprintln!("=== producer:\n{}\n=== worker:\n{}", self.producer.log_end(), self.worker.log_end());
        }
    }
}
