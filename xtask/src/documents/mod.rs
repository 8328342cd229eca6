//! The command `cargo xtask documents`. It follows the documents that users read about Redis clusters, to their end.
//!
//! ```text
//!   tests/documents/NAME.steps ──► script ──► terminal ──► a machine of its own (machine.sh) with Shoal in the place of Redis
//!                                     └─────── what the documents promise ◄── what the programs print
//! ```
//! [`script`] describes the form of the files.

pub mod script;
mod terminal;

pub use terminal::{NAMESPACES, can_run};

use script::{Part, Script, Step};
use shoal_harness::{Outcome, workspace};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use terminal::Terminal;

/// How long a program may need for an answer, and a cluster for a change that the document waits for.
const LIMIT: Duration = Duration::from_secs(180);
const INTERVAL: Duration = Duration::from_millis(100);
/// The report shows the duration of steps that take at least this long.
const SLOW: Duration = Duration::from_secs(1);
/// Scripts mostly wait, but each starts many servers. With more at a time, the servers miss their timeouts.
const SCRIPTS_PER_CORE: usize = 3;

#[derive(clap::Args)]
pub struct Options {
    /// The documents to follow, by the names of their files without the extension. Without names: all
    names: Vec<String>,
    /// Print what the programs print, too
    #[arg(long)]
    output: bool,
    /// The program to test instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
}

impl Options {
    /// Calls a function like [`follow`] with these options, and prints its summary.
    pub fn apply(self, follow: fn(&Path, &[String], Shown) -> Outcome<String>) -> Outcome<()> {
        // A build would be wasted without namespaces.
        can_run()?;
        let binary = workspace::program_or(self.binary)?;
        let summary = follow(&binary, &self.names, if self.output { Shown::Output } else { Shown::Steps })?;
        println!("{summary}");
        Ok(())
    }
}

pub fn run(options: Options) -> Outcome<()> {
    options.apply(follow)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shown {
    /// The steps up to a failure.
    Failures,
    Steps,
    /// The steps and what the programs print.
    Output,
}

/// Follows the documents with these names, or all of them. Returns a summary.
///
/// # Errors
/// The names of the documents that failed, or the reason of [`can_run`].
pub fn follow(binary: &Path, names: &[String], shown: Shown) -> Outcome<String> {
    let scripts = chosen(Script::all_in("tests/documents/")?, names)?;
    play_all(&scripts, binary, shown)?;
    let steps = scripts.iter().flat_map(|script| &script.parts).filter_map(Part::step).count();
    Ok(format!("{steps} steps"))
}

/// Returns the scripts with these names, or all of them for an empty list.
pub fn chosen(mut scripts: Vec<Script>, names: &[String]) -> Outcome<Vec<Script>> {
    if let Some(unknown) = names.iter().find(|name| !scripts.iter().any(|script| script.name == **name)) {
        return Err(format!("no document is called {unknown}"));
    }
    scripts.retain(|script| names.is_empty() || names.contains(&script.name));
    Ok(scripts)
}

/// Plays several scripts at a time, each on a machine of its own.
///
/// # Errors
/// The names of the scripts that failed, or the reason of [`can_run`].
pub fn play_all(scripts: &[Script], binary: &Path, shown: Shown) -> Outcome<()> {
    can_run()?;
    let lanes = std::thread::available_parallelism().map_or(1, usize::from) * SCRIPTS_PER_CORE;
    let next = AtomicUsize::new(0);
    let play_one = |script| {
        let (start, mut story) = (Instant::now(), Vec::new());
        let outcome = play(script, binary, shown, &mut story);
        (script, story, outcome, start.elapsed())
    };
    let lane = || {
        let waiting = std::iter::from_fn(|| scripts.get(next.fetch_add(1, Ordering::Relaxed)));
        waiting.map(play_one).collect::<Vec<_>>()
    };
    let outcomes: Result<Vec<_>, _> = std::thread::scope(|scope| {
        let running: Vec<_> = (0..lanes).map(|_| scope.spawn(lane)).collect();
        running.into_iter().map(std::thread::ScopedJoinHandle::join).collect()
    });
    let outcomes = outcomes.map_err(|_| "the reader of a document has panicked")?;
    let mut failed = Vec::new();
    for (script, story, outcome, time) in outcomes.into_iter().flatten() {
        if shown != Shown::Failures || outcome.is_err() {
            println!("\n{} ({:.1} s)\n{}", script.name, time.as_secs_f64(), story.join("\n"));
        }
        if let Err(reason) = outcome {
            println!("  FAILED: {reason}");
            failed.push(script.name.as_str());
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(format!("these documents failed: {}", failed.join(", "))) }
}

fn play(script: &Script, binary: &Path, shown: Shown, story: &mut Vec<String>) -> Outcome<()> {
    let mut terminal = Terminal::open(binary, &script.addresses, LIMIT)?;
    for (index, part) in script.parts.iter().enumerate() {
        match part {
            Part::Title(title) => story.push(format!("# {title}")),
            Part::LeftOut(what) => story.push(format!("  not run: {what}")),
            Part::Step(step) => {
                story.push(format!("  {}", step.shown()));
                let next = script.parts.iter().skip(index + 1).find_map(Part::step);
                let next = next.and_then(|step| step.prompt.as_deref());
                let start = Instant::now();
                let output = take(step, next, &mut terminal);
                let output = output.map_err(|reason| format!("{}: {reason}", step.place))?;
                if start.elapsed() >= SLOW {
                    story.push(format!("    took {:.1} s", start.elapsed().as_secs_f64()));
                }
                if shown == Shown::Output {
                    story.push(output);
                }
            }
        }
    }
    Ok(())
}

fn take(step: &Step, next: Option<&str>, terminal: &mut Terminal) -> Outcome<String> {
    let start = Instant::now();
    loop {
        let (output, code) = terminal.enter(step, next, LIMIT)?;
        let Err(reason) = step.check(&output, code, &terminal.variables) else {
            terminal.remember(step, LIMIT)?;
            return Ok(output);
        };
        if !step.repeats || start.elapsed() > LIMIT {
            return Err(format!("{reason}\n{output}"));
        }
        std::thread::sleep(INTERVAL);
    }
}
