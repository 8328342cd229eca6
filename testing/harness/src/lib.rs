//! The harness of all tests and tools. It hands out ports, starts servers, and installs other software.
//!
//! ```text
//!   tests   cluster, sentinels ──▶ server ──▶ connection, certificates, cutter, clients       a failure is a panic
//!                                    │
//!   tools                            ▼
//!           daemon, ports, peers, conda, tools, process, workspace                            a failure is an Outcome
//! ```
//!
//! Every server has its own directory and its own port. Dropping the value kills the server.
//!
//! A test that needs other software than Shoal has the attribute `#[ignore = "needs …"]`. So `cargo test` runs on any
//! Linux, and `cargo xtask test` runs the rest.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tools print their progress, and tests their logs"
)]

pub mod certificates;
pub mod clients;
pub mod cluster;
pub mod conda;
pub mod connection;
pub mod cutter;
pub mod daemon;
mod languages;
pub mod network;
pub mod peers;
pub mod ports;
pub mod process;
pub mod sentinels;
pub mod server;
pub mod tools;
pub mod trial;
pub mod workspace;
pub mod writer;

use shoal_client::Probe;
use std::time::{Duration, Instant};
use tempfile::TempDir;

pub use certificates::Certificates;
pub use cluster::{Cluster, FAILOVER};
pub use connection::Connection;
pub use daemon::Daemon;
pub use network::Network;
pub use peers::Kind;
pub use ports::Port;
pub use sentinels::Watched;
pub use server::{Server, Setup};

/// The result of a tool. The error is a text for the user.
pub type Outcome<T> = Result<T, String>;

/// The timeout for events that should happen immediately.
pub const SOON: Duration = Duration::from_secs(20);
/// The timeout for agreement in a cluster, on a busy machine.
pub const LATER: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A file system in memory, and the room that it needs for the tests.
const MEMORY: &str = "/dev/shm";
const MEMORY_MIN_BYTES: u64 = 1 << 30;

/// Polls until `probe` returns `true` or a value. The test fails if this takes longer than `limit`.
#[track_caller]
pub fn wait_for<P: Probe>(what: &str, limit: Duration, probe: impl FnMut() -> P) -> P::Found {
    succeed(shoal_client::wait_for(what, limit, probe))
}

/// Polls for the whole `period`. The test fails as soon as `probe` is false.
#[track_caller]
pub fn always(period: Duration, what: &str, mut probe: impl FnMut() -> bool) {
    let start = Instant::now();
    while start.elapsed() < period {
        assert!(probe(), "did not stay so for {period:?}: {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Sends a signal (`TERM`, `KILL`, `STOP` …) to a process that this test started.
#[track_caller]
pub fn signal(process: u32, name: &str) {
    succeed(process::signal(process, name));
}

/// Returns the value of the line `name:` in a text such as INFO or CLUSTER INFO.
pub fn field(text: &str, name: &str) -> Option<String> {
    text.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim().to_string()))
}

/// Creates a directory for the files of servers. It is in memory if the machine has room there, because the syncs of a busy
/// disk can take longer than the timeouts of a cluster.
///
/// # Errors
/// The directory cannot be created.
pub fn directory() -> Outcome<TempDir> {
    let has_room =
        rustix::fs::statvfs(MEMORY).is_ok_and(|room| room.f_bavail * room.f_frsize > MEMORY_MIN_BYTES);
    let parent = if has_room { MEMORY.into() } else { std::env::temp_dir() };
    TempDir::with_prefix_in("shoal-test-", &parent).map_err(|error| format!("{}: {error}", parent.display()))
}

/// Returns the name of a program that Shoal does not bring, such as `redis-cli`. The test fails unless it has the
/// attribute `ignore`, also on a machine that has the program. The commands of `xtask` are not tests, and always pass.
#[track_caller]
pub fn outside(program: &str) -> &str {
    let runs_ignored = std::env::args().any(|word| word == "--ignored" || word == "--include-ignored");
    // `cargo xtask chaos` runs a program of its own.
    let is_xtask =
        std::env::current_exe().is_ok_and(|path| path.ends_with("xtask") || path.ends_with("shoal-chaos"));
    assert!(
        runs_ignored || is_xtask,
        "this test needs {program}: give it the attribute #[ignore = \"needs …\"]"
    );
    program
}

/// Returns the value, or fails the test with the text of the error.
#[track_caller]
fn succeed<T>(outcome: Result<T, impl std::fmt::Display>) -> T {
    match outcome {
        Ok(value) => value,
        Err(error) => panic!("{error}"),
    }
}
