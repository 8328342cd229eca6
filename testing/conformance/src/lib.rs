//! The command `cargo xtask conformance`. It runs Redis's own test suite with Shoal in place of `redis-server`.
//!
//! ```text
//!   source (Debian's package) -> suite (a private copy, one file at a time) -> outcome (names of tests)
//!                                                                                 |
//!   reference.json (what the real server passes)  +  skiplist.txt  ----------> report (terminal, JSON, document)
//! ```
//!
//! This repository contains only the names of the tests, not the suite. With `--real`, the installed `redis-server` runs
//! instead. The tests that it passes become the reference.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool prints its results")]

mod outcome;
mod reference;
mod report;
mod skiplist;
mod source;
mod suite;

use outcome::Results;
use reference::Reference;
use report::{CLUSTER_PLACE, PLACE, Report, SENTINEL_PLACE, Score};
use shoal_harness::tools;
use shoal_harness::{Outcome, workspace};
use skiplist::Skiplist;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;
use suite::{Server, Suite};

/// The default time limit for one file.
const FILE_LIMIT_S: u64 = 900;
/// The files of the suite that `cargo xtask test` runs. They are fast, and Shoal passes all their tests.
const GUARDED: &[&str] = &[
    "unit/quit",
    "unit/protocol",
    "unit/type/incr",
    "unit/type/set",
    "unit/type/hash",
    "unit/type/zset",
    "unit/type/stream-cgroups",
    "unit/bitops",
    "unit/bitfield",
    "unit/pubsub",
    "unit/pubsubshard",
    "unit/sort",
    "integration/redis-benchmark",
    "integration/aof",
    "integration/aof-multi-part",
];

/// A part of the suite, with the name that issues and documents use. A file name with a `*` at the end matches all names
/// with this beginning.
pub struct Group {
    pub name: &'static str,
    /// The files of the part, as the suite names them.
    pub files: &'static [&'static str],
}

/// The groups that run if no file is named.
const GROUPS: &[Group] = &[
    Group { name: "data types", files: &["unit/type/*"] },
    Group {
        name: "commands and server",
        files: &[
            "unit/keyspace",
            "unit/expire",
            "unit/scan",
            "unit/sort",
            "unit/bitops",
            "unit/bitfield",
            "unit/geo",
            "unit/hyperloglog",
            "unit/multi",
            "unit/pubsub",
            "unit/pubsubshard",
            "unit/dump",
            "unit/limits",
            "unit/other",
            "unit/protocol",
            "unit/querybuf",
            "unit/info",
            "unit/slowlog",
            "unit/latency-monitor",
            "unit/maxmemory",
            "unit/lazyfree",
            "unit/client-eviction",
            "unit/obuf-limits",
            "unit/introspection",
            "unit/introspection-2",
            "unit/tracking",
            "unit/scripting",
            "unit/functions",
            "unit/wait",
            "unit/pause",
            "unit/shutdown",
            "unit/info-command",
            "unit/oom-score-adj",
            "unit/replybufsize",
            "unit/memefficiency",
        ],
    },
    Group {
        name: "users and connections",
        files: &["unit/acl", "unit/acl-v2", "unit/auth", "unit/networking", "unit/quit", "unit/tls"],
    },
    Group {
        name: "snapshots",
        files: &[
            "integration/rdb",
            "integration/corrupt-dump",
            "integration/corrupt-dump-fuzzer",
            "integration/dismiss-mem",
            "integration/convert-ziplist-hash-on-load",
            "integration/convert-ziplist-zset-on-load",
            "integration/convert-zipmap-hash-on-load",
            "integration/shutdown",
            "integration/logging",
        ],
    },
    Group {
        name: "append-only file",
        files: &["integration/aof", "integration/aof-multi-part", "unit/aofrw"],
    },
    Group {
        name: "replication",
        files: &[
            "integration/replication*",
            "integration/psync2*",
            "integration/block-repl",
            "integration/failover",
        ],
    },
    Group { name: "client programs", files: &["integration/redis-cli", "integration/redis-benchmark"] },
];

const CLUSTER_GROUPS: &[Group] = &[Group { name: "clusters", files: &["cluster/*", "unit/cluster*"] }];

const SENTINEL_GROUPS: &[Group] = &[Group { name: "Sentinel", files: &["sentinel/*"] }];

impl Group {
    fn holds(&self, file: &str) -> bool {
        self.files.iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(beginning) => file.starts_with(beginning),
            None => file == *pattern,
        })
    }
}

#[derive(clap::Args)]
pub struct Options {
    /// Run only these files of the suite
    #[arg(long = "file", value_name = "F,F", value_delimiter = ',')]
    files: Vec<String>,
    /// Run all files, also those without a place in the figures
    #[arg(long)]
    all: bool,
    /// Run the suite for clusters instead of the others
    #[arg(long)]
    cluster: bool,
    /// Run the suite for Sentinel instead of the others
    #[arg(long, conflicts_with = "cluster")]
    sentinel: bool,
    /// Run all connections over TLS
    #[arg(long)]
    tls: bool,
    /// Measure the real server, which is the reference
    #[arg(long)]
    real: bool,
    /// Renew conformance/results and docs/development/conformance.md
    #[arg(long)]
    write: bool,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
    /// Print the name of each failed test
    #[arg(long)]
    list_failures: bool,
    /// Number of files that run at the same time
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    jobs: u16,
    /// Time limit for a file
    #[arg(long = "seconds", value_name = "N", default_value_t = FILE_LIMIT_S)]
    limit_s: u64,
    /// The value of io-threads for the servers under test
    #[arg(long, value_name = "N", default_value_t = 1)]
    io_threads: u16,
    /// Shoal compresses each value after each use
    #[arg(long, conflicts_with_all = ["write", "real"])]
    compressed: bool,
    /// Shoal moves each value to its disk tier after each use
    #[arg(long, conflicts_with_all = ["write", "real"])]
    cold: bool,
    /// The program to test instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
}

impl Options {
    fn groups(&self) -> &'static [Group] {
        match (self.cluster, self.sentinel) {
            (true, _) => CLUSTER_GROUPS,
            (_, true) => SENTINEL_GROUPS,
            _ => GROUPS,
        }
    }

    /// The section of the document for the figures.
    fn place(&self) -> report::Place {
        match (self.cluster, self.sentinel) {
            (true, _) => CLUSTER_PLACE,
            (_, true) => SENTINEL_PLACE,
            _ => PLACE,
        }
    }
}

/// Runs the named files, or the files of all groups. `--all` selects every file of the suite.
pub fn run(options: Options) -> Outcome<()> {
    if options.write && !options.files.is_empty() && !options.real {
        return Err("--write needs a run of all files".to_owned());
    }
    if options.write && options.tls && !options.real {
        return Err("--write needs a run without --tls".to_owned());
    }
    tools::require(&["tcl", "dpkg-dev", "procps", "redis-server", "redis-tools"])?;
    if options.tls {
        tools::require(&["tcl-tls", "openssl"])?;
    }
    let suite = Suite::new(&source::obtain()?, options.tls)?;
    let files = chosen(&options, &suite)?;
    if options.real {
        return measure_real(&suite, &files, &options);
    }
    let reference = Reference::load()?;
    let skiplist = Skiplist::load()?;
    let binary = match &options.binary {
        Some(path) => std::path::absolute(path).map_err(|error| format!("{}: {error}", path.display()))?,
        None => workspace::program(true)?,
    };
    let server = Server::Ours {
        binary,
        io_threads: options.io_threads,
        compresses: options.compressed,
        is_cold: options.cold,
    };
    let results = run_files(&suite, &files, &server, &skiplist, &options)?;
    let scores = results.iter().map(|(file, results)| {
        let passes = reference.passes(file);
        if passes.is_none() {
            eprintln!("{file}: not measured with the real server yet (--real --file {file})");
        }
        Score::new(file, passes.unwrap_or_default(), &skiplist, results)
    });
    let report = Report::new(scores.collect(), options.groups(), &reference.version);
    match options.json {
        true => println!("{}", report.json()),
        false => print!("{}", report.text(options.list_failures)),
    }
    if options.write { report.write(options.place()) } else { Ok(()) }
}

/// Runs the guarded files. A failed test is an error if the real server passes it and the skiplist does not contain it.
pub fn guard(binary: &Path) -> Outcome<String> {
    let suite = Suite::new(&source::obtain()?, false)?;
    let (reference, skiplist) = (Reference::load()?, Skiplist::load()?);
    let server =
        Server::Ours { binary: binary.to_path_buf(), io_threads: 1, compresses: false, is_cold: false };
    let mut passed = 0;
    let mut failures = String::new();
    for file in GUARDED {
        let results = suite.run(file, &server, &skiplist, Duration::from_secs(FILE_LIMIT_S))?;
        let passes = reference.passes(file).ok_or_else(|| format!("{file} is not in the reference"))?;
        let score = Score::new(file, passes, &skiplist, &results);
        passed += score.passed;
        failures.push_str(&score.failures_text());
    }
    match failures.is_empty() {
        true => Ok(format!("{passed} tests of the suite in {} files", GUARDED.len())),
        false => Err(failures),
    }
}

/// The files to run, in the order of the suite.
fn chosen(options: &Options, suite: &Suite) -> Outcome<Vec<String>> {
    let named = |file: &String| match options.files.is_empty() {
        true if file == "unit/tls" => options.tls,
        true => options.all || options.groups().iter().any(|group| group.holds(file)),
        false => options.files.iter().any(|name| file == name || file.starts_with(&format!("{name}/"))),
    };
    let unknown = options.files.iter().find(|name| {
        !suite.files().iter().any(|file| file == *name || file.starts_with(&format!("{name}/")))
    });
    match unknown {
        Some(name) => Err(format!("the suite has no file {name}")),
        None => Ok(suite.files().iter().filter(|file| named(file)).cloned().collect()),
    }
}

/// Runs the files with the installed server and keeps the names of the tests that pass.
fn measure_real(suite: &Suite, files: &[String], options: &Options) -> Outcome<()> {
    let mut reference = Reference::load().unwrap_or_default();
    let results = run_files(suite, files, &Server::Installed, &Skiplist::default(), options)?;
    reference.version = suite.version().to_owned();
    for (file, results) in &results {
        let (passed, failed) = (results.passed().count(), results.failed().count());
        println!("{file}: {passed} passed, {failed} failed{}", results.ending());
        reference.set(file, results);
    }
    if options.write { reference.save() } else { Ok(()) }
}

/// Runs files, `jobs` at a time, and gives the results in the order of the files.
fn run_files(
    suite: &Suite,
    files: &[String],
    server: &Server,
    skiplist: &Skiplist,
    options: &Options,
) -> Outcome<Vec<(String, Results)>> {
    let waiting: Mutex<VecDeque<usize>> = Mutex::new((0..files.len()).collect());
    let finished: Mutex<Vec<(usize, Outcome<Results>)>> = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..options.jobs {
            let (waiting, finished) = (&waiting, &finished);
            scope.spawn(move || {
                loop {
                    let next = waiting.lock().ok().and_then(|mut queue| queue.pop_front());
                    let Some((index, file)) = next.and_then(|index| Some((index, files.get(index)?))) else {
                        return;
                    };
                    let results = suite.run(file, server, skiplist, Duration::from_secs(options.limit_s));
                    if let Ok(results) = &results {
                        eprintln!("{file}: {}", results.summary());
                    }
                    if let Ok(mut finished) = finished.lock() {
                        finished.push((index, results));
                    }
                }
            });
        }
    });
    let mut finished = finished.into_inner().map_err(|_| "a run of the suite broke off".to_owned())?;
    finished.sort_by_key(|(index, _)| *index);
    let named = finished
        .into_iter()
        .map(|(index, results)| Ok((files.get(index).cloned().unwrap_or_default(), results?)));
    named.collect()
}
