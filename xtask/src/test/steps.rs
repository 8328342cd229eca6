//! The steps that run side by side.

use super::programs::{Programs, Tests};
use super::{dependencies, macos, page, portable};
use crate::{documents, kubernetes, manual, package, site};
use shoal_harness::{Outcome, process, workspace};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The time limit for one program.
const LIMIT: Duration = Duration::from_secs(1800);
/// The end of the names of tests that need the rights of root.
const AS_ROOT: &str = "_as_root";
/// The module whose tests run the suites of other projects.
const SUITES: &str = "modules::suites::";

pub struct Step {
    pub name: &'static str,
    pub help: &'static str,
    /// Returns the reason if this machine cannot run the step.
    pub can_run: fn() -> Outcome<()>,
    work: Work,
}

enum Work {
    /// A command of cargo.
    Cargo(&'static [&'static str]),
    /// Commands of `cargo xtask`, with the program under test. They have their own processes, which keeps their output apart.
    Verbs(&'static [&'static str]),
    /// The tests with the attribute `ignore` that these arguments select.
    Ignored(Tests, &'static [&'static str]),
    /// A check of the source tree.
    Tree(fn() -> Outcome<String>),
    /// A check of the program under test.
    Program(fn(&Path) -> Outcome<String>),
}

/// The long steps come first, so that all end at about the same time.
pub const STEPS: &[Step] = &[
    step(
        "peers",
        "tests with Redis, Valkey, twemproxy, S3, Chromium and client libraries",
        Work::Ignored(Tests::Long, &["--skip", AS_ROOT, "--skip", SUITES]),
    ),
    step(
        "suites",
        "the tests of redis-py for JSON, filters and time series",
        Work::Ignored(Tests::Long, &[SUITES]),
    ),
    step(
        "differential",
        "random commands, compared with the replies of Redis",
        Work::Verbs(&[
            "diff --ops 200000",
            "diff --ops 30000 --reply-slice-size 20",
            "diff --ops 20000 --cluster",
            "diff --ops 10000 --users",
            "diff --ops 20000 --group script",
            "diff --ops 20000 --proxy 1",
            "diff --ops 20000 --proxy 3",
            "diff --ops 20000 --forwarding",
            "diff --ops 10000 --forwarding --cluster",
            "diff --ops 20000 --forwarding --reply-slice-size 20",
            "diff --ops 8000 --forwarding --reply-slice-size 20 --group set",
        ]),
    ),
    Step {
        can_run: documents::can_run,
        ..step(
            "newer-servers",
            "random commands and their data, compared with newer Redis and Valkey",
            Work::Verbs(&[
                "diff --ops 20000 --peer redis8 --seed 1",
                "diff --ops 10000 --peer redis8 --seed 2 --reply-slice-size 1",
                "diff --ops 15000 --peer redis8 --seed 3 --compressed",
                "diff --ops 10000 --peer redis8 --seed 4 --compressed --cold",
                "diff --ops 4000 --peer redis8 --group vectors --seed 1",
                "diff --ops 20000 --peer valkey --seed 1",
                "diff --ops 10000 --peer redis72 --seed 1",
                "diff --ops 6000 --peer redis8 --exchange --seed 1",
                "diff --ops 6000 --peer valkey --exchange --seed 1",
            ]),
        )
    },
    Step {
        can_run: shoal_diff::can_build_last_release,
        ..step(
            "releases",
            "replies, files and replication, compared with the last release",
            Work::Verbs(&["diff --peer previous"]),
        )
    },
    step(
        "clippy",
        "the linter; warnings are errors",
        Work::Cargo(&[
            "clippy",
            "--quiet",
            "--workspace",
            "--all-targets",
            "--features=shoal/long-tests",
            "--",
            "-D",
            "warnings",
        ]),
    ),
    step(
        "rustdoc",
        "the documentation of the code, with its links; warnings are errors",
        Work::Cargo(&[
            "doc",
            "--quiet",
            "--workspace",
            "--no-deps",
            "--document-private-items",
            "--config=build.rustdocflags=['-Dwarnings']",
        ]),
    ),
    step(
        "crates",
        "the long tests of single crates, and those with other software",
        Work::Ignored(Tests::Quick, &[]),
    ),
    step("macos", "the code and its tests compile for macOS", Work::Tree(macos::compile)),
    step("portable", "tests with the system calls that macOS gets", Work::Tree(portable::run)),
    step("conformance", "fast files of Redis's own test suite", Work::Program(shoal_conformance::guard)),
    Step {
        can_run: documents::can_run,
        ..step(
            "documents",
            "what users read about Redis clusters, followed to its end",
            Work::Program(|shoal| documents::follow(shoal, &[], documents::Shown::Failures)),
        )
    },
    Step {
        can_run: documents::can_run,
        ..step(
            "manual",
            "the commands of the README and the users' pages",
            Work::Program(|shoal| manual::follow(shoal, &[], documents::Shown::Failures)),
        )
    },
    Step {
        can_run: documents::can_run,
        // The other steps take the processors, so the pause is longer than on a quiet machine.
        ..step(
            "machines",
            "three machines, each lost and replaced in turn",
            Work::Verbs(&["machines --pause 30"]),
        )
    },
    Step {
        can_run: package::can_check,
        ..step(
            "packages",
            "the Debian package is installed, upgraded and removed",
            Work::Program(package::check),
        )
    },
    Step {
        can_run: has_root,
        ..step(
            "namespaces",
            "tests as root, most with networks of their own",
            Work::Ignored(Tests::Long, &[AS_ROOT]),
        )
    },
    step("dashboard", "its queries, in a Prometheus that watches a cluster", Work::Verbs(&["dashboard"])),
    step("chart", "the rendered Helm chart, and the alert rules", Work::Tree(kubernetes::chart::check)),
    step(
        "workflows",
        "the workflow of a release, with actionlint",
        Work::Tree(package::release::check_workflows),
    ),
    step("site", "the manual as a site, and its links", Work::Tree(site::check)),
    step("dependencies", "their licences, origins and known faults", Work::Tree(dependencies::check)),
    step("page", "the format and the types of the console's JavaScript", Work::Tree(page::check)),
    step("tidy", "the rules of the source tree", Work::Tree(|| crate::tidy::run().map(|()| String::new()))),
    step("format", "cargo fmt", Work::Cargo(&["fmt", "--all", "--check"])),
];

impl Step {
    pub fn needs_programs(&self) -> bool {
        !matches!(self.work, Work::Cargo(_) | Work::Tree(_))
    }

    /// Returns a summary, or the output of what has failed.
    pub fn run(&self, programs: &Programs) -> Outcome<String> {
        match self.work {
            Work::Cargo(words) => output_of(workspace::cargo().args(words)),
            Work::Verbs(lines) => {
                let xtask = std::env::current_exe().map_err(|error| error.to_string())?;
                let run = |line: &&str| {
                    output_of(Command::new(&xtask).args(line.split(' ')).arg("--binary").arg(&programs.shoal))
                };
                lines.iter().map(run).collect()
            }
            Work::Ignored(tests, words) => programs.run_ignored(tests, words, LIMIT),
            Work::Tree(check) => check(),
            Work::Program(check) => check(&programs.shoal),
        }
    }
}

/// Creates a step that runs on any machine with the tools.
const fn step(name: &'static str, help: &'static str, work: Work) -> Step {
    Step { name, help, can_run: || Ok(()), work }
}

fn has_root() -> Outcome<()> {
    if process::is_root() { Ok(()) } else { Err("it needs the rights of root".to_owned()) }
}

pub(super) fn output_of(command: &mut Command) -> Outcome<String> {
    let finished = process::caught(command, LIMIT)?;
    if finished.success {
        Ok(finished.output)
    } else {
        Err(format!("{}:\n{}", process::shown(command), finished.output))
    }
}
