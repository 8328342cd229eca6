//! The command `cargo xtask documents`. It follows the documents that users read about Redis clusters, to their end.
//!
//! ```text
//!   tests/documents/NAME.steps ──► script ──► terminal ──► a machine of its own (machine.sh) with Shoal in the place of Redis
//!                                     └─────── what the documents promise ◄── what the programs print
//! ```
//! [`script`] describes the form of the files.

mod script;
mod terminal;

use script::{Part, Script, Step};
use shoal_harness::{Outcome, process, workspace};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use terminal::Terminal;

/// How long a program may need for an answer, and a cluster for a change that the document waits for.
const LIMIT: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_millis(300);

#[derive(clap::Args)]
pub struct Options {
    /// The documents to follow, by the names of their files. Without names: all
    names: Vec<String>,
    /// Print what the programs print, too
    #[arg(long)]
    output: bool,
    /// The program to test instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
}

pub fn run(options: Options) -> Outcome<()> {
    let binary = workspace::program_or(options.binary)?;
    follow(&binary, &options.names, if options.output { Shown::Output } else { Shown::Steps })
        .map(|summary| println!("{summary}"))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shown {
    /// The steps up to a failure.
    Failures,
    Steps,
    /// The steps and what the programs print.
    Output,
}

/// Follows documents at the same time.
///
/// # Errors
/// The names of the documents that failed.
pub fn follow(binary: &Path, names: &[String], shown: Shown) -> Outcome<String> {
    if !process::succeeds("unshare", &terminal::NAMESPACES) {
        return Ok("not followed, because this machine allows no namespaces".to_owned());
    }
    let scripts = Script::all()?;
    if let Some(unknown) = names.iter().find(|name| !scripts.iter().any(|script| script.name == **name)) {
        return Err(format!("no document is called {unknown}"));
    }
    let chosen = scripts.iter().filter(|script| names.is_empty() || names.contains(&script.name));
    let outcomes: Vec<_> = std::thread::scope(|scope| {
        let running: Vec<_> = chosen
            .map(|script| {
                let follow = move || {
                    let mut story = Vec::new();
                    let outcome = play(script, binary, shown, &mut story);
                    (script, story, outcome)
                };
                scope.spawn(follow)
            })
            .collect();
        running.into_iter().map(std::thread::ScopedJoinHandle::join).collect()
    });
    let mut failed = Vec::new();
    let mut steps = 0;
    for outcome in outcomes {
        let (script, story, outcome) = outcome.map_err(|_| "the reader of a document has panicked")?;
        steps += story.len();
        if shown != Shown::Failures || outcome.is_err() {
            println!("\n{}\n{}", script.name, story.join("\n"));
        }
        if let Err(reason) = outcome {
            println!("  FAILED: {reason}");
            failed.push(script.name.as_str());
        }
    }
    if failed.is_empty() {
        Ok(format!("{steps} steps"))
    } else {
        Err(format!("documents: {}", failed.join(", ")))
    }
}

fn play(script: &Script, binary: &Path, shown: Shown, story: &mut Vec<String>) -> Outcome<()> {
    let mut terminal = Terminal::open(binary, &script.addresses)?;
    for (index, part) in script.parts.iter().enumerate() {
        match part {
            Part::Title(title) => story.push(format!("# {title}")),
            Part::LeftOut(what) => story.push(format!("  not run: {what}")),
            Part::Step(step) => {
                story.push(format!("  {}", step.shown()));
                let next = script.parts.iter().skip(index + 1).find_map(Part::step);
                let next = next.and_then(|step| step.prompt.as_deref());
                let output = take(step, next, &mut terminal);
                let output = output.map_err(|reason| format!("line {}: {reason}", step.line))?;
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
