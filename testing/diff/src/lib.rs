//! The command `cargo xtask diff`. It sends random commands to Shoal and to Redis or Valkey. The replies and the
//! data must be equal. With `--peer previous`, the other server is the last release of Shoal, see `releases`.
//!
//! ```text
//!   Generator --operation--> Pair { ours, theirs } --two answers--> compare (rules) --different--> shrink
//! ```
//!
//! A failing sequence is replayed and reduced to the shortest one that still fails. The result is printed as commands that a
//! person can type.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool prints its results")]

mod compare;
mod data_versions;
mod exchange;
mod forwarding;
mod generate;
mod modules;
mod pair;
mod peer;
mod proxied;
mod releases;
mod shown;
mod shrink;
mod stream;
mod users;
mod vectors;
mod waiter;

use generate::Generator;
pub use generate::{Choice, Reference};
use pair::{Pair, Problem};
pub use proxied::{compare_forwarding, compare_proxy};
pub use releases::can_build_last_release;
use shoal_harness::{Outcome, workspace};
use std::path::{Path, PathBuf};
use std::time::Instant;

/// The number of commands between two comparisons of all data.
const DIGEST_EVERY: usize = 1000;
/// The number of commands after which both servers reload their data before the comparison.
const RELOAD_EVERY: usize = 5000;
/// The accepted number of differences that a replay does not reproduce. Their cause is a key that expired between two
/// replies.
const RACES_MAX: usize = 3;
const DEFAULT_OPERATIONS: usize = 100_000;

#[derive(clap::Args)]
pub struct Options {
    /// Selects the commands
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of commands. The default is 100000, and 3000 for each group of `--peer previous`
    #[arg(long = "ops", value_name = "N")]
    operations: Option<usize>,
    /// With `--peer previous`, build this release or commit instead of the last release
    #[arg(long, value_name = "VERSION", conflicts_with = "peer_binary")]
    release: Option<String>,
    #[command(flatten)]
    choice: Choice,
    /// Compare the proxy in front of this number of servers with a direct connection to one server
    #[arg(long = "proxy", value_name = "N", value_parser = clap::value_parser!(u8).range(1..=8))]
    proxied_servers: Option<u8>,
    /// Compare the data that snapshots, append-only files and replication carry in both directions
    #[arg(long, conflicts_with_all = ["proxied_servers", "is_forwarded", "is_cluster", "has_users", "tls"])]
    exchange: bool,
    /// Load this module into Redis 8, and draw only the commands of modules.
    /// Their groups are `json`, `sketches` and `timeseries`
    #[arg(long = "module", value_name = "PATH")]
    #[arg(conflicts_with_all = ["proxied_servers", "is_forwarded", "is_cluster", "has_users"])]
    modules: Vec<PathBuf>,
    /// Encrypt all connections
    #[arg(long)]
    tls: bool,
    /// Print every failure and continue
    #[arg(long)]
    keep_going: bool,
    /// The program to test instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
}

/// Compares the replies to random commands.
pub fn run(options: Options) -> Outcome<()> {
    let Options {
        seed,
        operations,
        release,
        choice,
        proxied_servers,
        exchange,
        modules,
        tls,
        keep_going,
        binary,
    } = options;
    let is_release = choice.peer == Reference::Previous;
    if release.is_some() && !is_release {
        return Err("--release needs --peer previous".to_owned());
    }
    if is_release && (proxied_servers.is_some() || choice.is_forwarded || !modules.is_empty()) {
        return Err("--peer previous works without --proxy, --forwarding and --module".to_owned());
    }
    let certificates = tempfile::tempdir().map_err(|error| error.to_string())?;
    if tls {
        shoal_harness::trial::encrypt(certificates.path())?;
    }
    let binary = match binary {
        Some(path) => path,
        None => workspace::program(false)?,
    };
    if is_release {
        let operations = operations.unwrap_or(releases::DEFAULT_OPERATIONS);
        return releases::Plan { seed, operations, choice, keep_going }.run(&binary, release.as_deref());
    }
    let operations = operations.unwrap_or(DEFAULT_OPERATIONS);
    if modules.is_empty() {
        println!("skipped: the commands of JSON, sketches and time series, because they need --module");
    }
    let summary = match proxied_servers {
        None if !modules.is_empty() => {
            let plan = modules::Plan { seed, operations, choice: &choice, exchange, keep_going };
            plan.run(&binary, &modules)?
        }
        Some(servers) => compare_proxy(seed, operations, &binary, &choice, servers, keep_going)?,
        None if exchange => exchange::exchange(seed, operations, &binary, &choice)?,
        None if choice.is_forwarded => compare_forwarding(seed, operations, &binary, &choice, keep_going)?,
        None => differential(seed, operations, &binary, &choice, keep_going)?,
    };
    println!("{summary}");
    Ok(())
}

/// Runs random commands. Returns a summary, or an error with the shortest failing sequence. With `keep_going`, prints every
/// failure and continues with empty servers.
pub fn differential(
    seed: u64,
    operations: usize,
    binary: &Path,
    choice: &Choice,
    keep_going: bool,
) -> Outcome<String> {
    let began = Instant::now();
    let mut pair = Pair::start(&binary.to_string_lossy(), choice)?;
    let mut generator = Generator::new(seed, choice.clone(), pair.vocabulary.clone());
    generator.check_groups()?;
    let mut history = Vec::new();
    let (mut races, mut failures) = (0, 0);
    for index in 1..=operations {
        let operation = generator.next();
        // Alternate every thousand commands. One part compares events, and the other part leaves expired keys in the dataset.
        pair.hears_events = ((index - 1) / DIGEST_EVERY).is_multiple_of(2);
        let outcome = pair.run(&operation);
        history.push(operation);
        for payload in outcome.iter().flatten() {
            generator.remember_payload(payload);
        }
        let with_reload = index % RELOAD_EVERY == 0;
        let outcome =
            outcome.map(drop).and_then(|()| match index % DIGEST_EVERY == 0 || index == operations {
                true => pair.compare_all(with_reload),
                false => Ok(()),
            });
        let Err(problem) = outcome else { continue };
        let Problem::Different(text) = problem else { return Err(problem.to_string()) };
        eprintln!("seed {seed}, command {index}: {text}\nlooking for a shorter sequence…");
        match shrink::shrink(&mut pair, &history, with_reload)? {
            Some(shortest) => {
                let log = pair.log_of_a_crash();
                let report = format!("seed {seed}, command {index}, the shortest sequence:\n{shortest}{log}");
                if !keep_going {
                    return Err(report);
                }
                println!("{report}\n");
                failures += 1;
                pair.reset().map_err(|problem| problem.to_string())?;
                history.clear();
            }
            None if races < RACES_MAX => {
                races += 1;
                println!("not repeatable, counted as a race of clocks ({races}): {text}");
                pair.reset().map_err(|problem| problem.to_string())?;
                history.clear();
            }
            None => return Err(format!("seed {seed}, command {index}, not repeatable: {text}")),
        }
    }
    if failures > 0 {
        return Err(format!("{failures} differences"));
    }
    let rate = operations as f64 / began.elapsed().as_secs_f64();
    Ok(format!(
        "{operations} commands of seed {seed}, {rate:.0} per second, {} of them answered with errors; {}",
        pair.errors,
        pair.accepted()
    ))
}
