//! The command `cargo xtask test`. It runs all tests, in the same way on a developer's machine and in continuous
//! integration.
//!
//! ```text
//!   tools -> format -> clippy -> tidy -> dependencies -> build -> unit -> simulator -> differential -> corpora -> end-to-end -> documents -> packages -> doc
//! ```
//!
//! All tests are built once with one profile, and then their programs run directly. If each step selected its own packages,
//! cargo would build the dependencies again with other features. A failed step prints how to repeat it alone. The later
//! steps still run, so that one run shows all failures.

mod dependencies;
mod programs;

use crate::{conformance, diff, documents, package, tidy};
use programs::{Kind, Programs};
use shoal_harness::tools;
use shoal_harness::{Outcome, process, workspace};
use std::time::{Duration, Instant};

/// The number of random commands that are compared with a real server.
const DIFFERENTIAL_OPERATIONS: usize = 200_000;
/// Random programs for EVAL.
const SCRIPT_OPERATIONS: usize = 20_000;
/// The number of random commands that are compared through the proxy, with one server and with three.
const PROXY_OPERATIONS: usize = 20_000;
/// The number of random commands that are compared in cluster mode.
const CLUSTER_OPERATIONS: usize = 20_000;
/// The number of random commands that are compared while users and their rules change.
const USER_OPERATIONS: usize = 10_000;

/// A step by name, what it does, and how it is repeated by hand.
struct Step {
    name: &'static str,
    help: &'static str,
    repeat: &'static str,
    run: fn(&mut Context) -> Outcome<String>,
}

const STEPS: [Step; 15] = [
    Step {
        name: "tools",
        help: "the programs that the tests need; --install adds missing ones",
        repeat: "cargo xtask test --install --only tools",
        run: |context| {
            let installed = tools::install(context.may_install)?;
            dependencies::DENY.program()?;
            Ok(installed)
        },
    },
    Step {
        name: "format",
        help: "cargo fmt",
        repeat: "cargo fmt --all",
        run: |_| process::run(workspace::cargo().args(["fmt", "--all", "--check"])).map(|()| String::new()),
    },
    Step {
        name: "clippy",
        help: "warnings are errors",
        repeat: "cargo clippy --workspace --all-targets -- -D warnings",
        run: |_| {
            let words = ["clippy", "--quiet", "--workspace", "--all-targets", "--", "-D", "warnings"];
            process::run(workspace::cargo().args(words)).map(|()| String::new())
        },
    },
    Step {
        name: "tidy",
        help: "the rules of the source tree",
        repeat: "cargo xtask tidy",
        run: |_| tidy::run().map(|()| String::new()),
    },
    Step {
        name: "dependencies",
        help: "their licences, origins and known faults",
        repeat: "cargo xtask test --only dependencies",
        run: |_| dependencies::check(),
    },
    Step {
        name: "build",
        help: "all tests and the program",
        repeat: "cargo test --workspace --no-run",
        run: |context| context.programs().map(|programs| format!("{} test programs", programs.count())),
    },
    Step {
        name: "unit",
        help: "every crate by itself: commands, machines, formats",
        repeat: "cargo test --workspace --lib --bins",
        run: |context| context.run(Kind::Unit),
    },
    Step {
        name: "simulator",
        help: "the cluster machine under faults chosen by seeds",
        repeat: "cargo test -p shoal-simulator",
        run: |context| context.run(Kind::Simulator),
    },
    Step {
        name: "differential",
        help: "against what an installed redis-server answers",
        repeat: "cargo test -p shoal-store -p shoal-config --test '*'; cargo xtask diff --ops 200000; \
                 cargo xtask diff --cluster --ops 20000; cargo xtask diff --group script --ops 20000; \
                 cargo xtask diff --users --ops 10000; \
                 cargo xtask diff --proxy 1 --ops 20000; cargo xtask diff --proxy 3 --ops 20000",
        run: |context| {
            let tests = context.run(Kind::Differential)?;
            let shoal = context.programs()?.shoal.clone();
            let single = diff::Choice::default();
            let cluster = diff::Choice { is_cluster: true, ..diff::Choice::default() };
            let commands = diff::differential(1, DIFFERENTIAL_OPERATIONS, &shoal, &single, false)?;
            let routed = diff::differential(1, CLUSTER_OPERATIONS, &shoal, &cluster, false)?;
            let users = diff::Choice { has_users: true, ..diff::Choice::default() };
            let rights = diff::differential(1, USER_OPERATIONS, &shoal, &users, false)?;
            let scripts = diff::Choice { groups: vec!["script".to_owned()], ..diff::Choice::default() };
            let programs = diff::differential(1, SCRIPT_OPERATIONS, &shoal, &scripts, false)?;
            let through = |servers| diff::compare_proxy(1, PROXY_OPERATIONS, &shoal, &single, servers);
            let (one, three) = (through(1)?, through(3)?);
            Ok(format!(
                "{tests}, {commands}; in cluster mode: {routed}; users: {rights}; scripts: {programs}; {one}; {three}"
            ))
        },
    },
    Step {
        name: "conformance",
        help: "fast files of Redis's own test suite",
        repeat: "cargo xtask conformance --list-failures --file FILE",
        run: |context| conformance::guard(&context.programs()?.shoal),
    },
    Step {
        name: "corpora",
        help: "inputs of the fuzz targets, as they are and changed",
        repeat: "cargo test -p shoal-fuzz",
        run: |context| context.run(Kind::Corpora),
    },
    Step {
        name: "end-to-end",
        help: "real processes, real clients, mixed with real servers",
        repeat: "cargo test -p shoal -p shoal-cli --test '*'",
        run: |context| context.run(Kind::EndToEnd),
    },
    Step {
        name: "documents",
        help: "what users read about Redis clusters, followed to its end",
        repeat: "cargo xtask documents",
        run: |context| documents::follow(&context.programs()?.shoal, &[], documents::Shown::Failures),
    },
    Step {
        name: "packages",
        help: "the Debian package is installed, upgraded and removed",
        repeat: "cargo xtask test --only packages",
        run: |context| package::check(&context.programs()?.shoal),
    },
    Step {
        name: "doc",
        help: "examples in comments",
        repeat: "cargo test --workspace --doc",
        run: |_| {
            let words = ["test", "--quiet", "--workspace", "--doc"];
            let limit = Duration::from_secs(600);
            let finished = process::caught(workspace::cargo().args(words), limit)?;
            match finished.success {
                true => Ok(String::new()),
                false => Err(finished.output),
            }
        },
    },
];

/// The data that the steps share.
struct Context {
    /// The user allows the installation of missing tools.
    may_install: bool,
    programs: Option<Programs>,
}

impl Context {
    /// Returns the programs of all tests. Builds them if necessary.
    fn programs(&mut self) -> Outcome<&Programs> {
        let built = match self.programs.take() {
            Some(programs) => programs,
            None => Programs::build()?,
        };
        Ok(self.programs.insert(built))
    }

    fn run(&mut self, kind: Kind) -> Outcome<String> {
        self.programs()?.run(kind)
    }
}

#[derive(clap::Args)]
pub struct Options {
    /// First install missing Debian packages and parts of the Rust toolchain
    #[arg(long = "install")]
    may_install: bool,
    /// Run only these steps
    #[arg(long, value_name = "STEP,STEP", value_delimiter = ',', value_parser = STEPS.map(|step| step.name))]
    only: Vec<String>,
    /// Leave out these steps
    #[arg(long, value_name = "STEP,STEP", value_delimiter = ',', value_parser = STEPS.map(|step| step.name))]
    skip: Vec<String>,
    /// Print the steps
    #[arg(long)]
    list: bool,
}

/// Runs the chosen steps.
pub fn run(options: Options) -> Outcome<()> {
    let Options { may_install, only, skip, list } = options;
    if list {
        for step in &STEPS {
            println!("{:<14}{}", step.name, step.help);
        }
        return Ok(());
    }
    let chosen = |step: &&Step| {
        let name = step.name.to_owned();
        (only.is_empty() || only.contains(&name)) && !skip.contains(&name)
    };
    let steps: Vec<&Step> = STEPS.iter().filter(chosen).collect();
    run_steps(&steps, Context { may_install, programs: None })
}

fn run_steps(steps: &[&Step], mut context: Context) -> Outcome<()> {
    let began = Instant::now();
    let mut failed = Vec::new();
    for (index, step) in steps.iter().enumerate() {
        println!("\n=== {} of {}: {} ({})", index + 1, steps.len(), step.name, step.help);
        let step_began = Instant::now();
        let outcome = (step.run)(&mut context);
        let seconds = step_began.elapsed().as_secs_f64();
        match outcome {
            Ok(text) if text.is_empty() => println!("ok in {seconds:.1} s"),
            Ok(text) => println!("ok in {seconds:.1} s: {text}"),
            // Without the tools, most other steps fail too.
            Err(text) if step.name == "tools" => return Err(text),
            Err(text) => {
                println!("{text}\nFAILED after {seconds:.1} s. To repeat: {}", step.repeat);
                failed.push(step.name);
            }
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    if failed.is_empty() {
        println!("\nAll {} steps passed in {seconds:.0} s.", steps.len());
        return Ok(());
    }
    println!("\n{} of {} steps failed in {seconds:.0} s.", failed.len(), steps.len());
    Err(format!("failed: {}", failed.join(", ")))
}
