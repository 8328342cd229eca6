//! The command `cargo xtask machines`. Three machines run the same `shoal up --join`, and each is lost or upgraded in turn.
//!
//! ```text
//!   writer ── bridge ──┬── machine 1: three nodes      the name `machines` leads to the present ones
//!                      ├── machine 2
//!                      └── machine 3                   later 4, 5 and 6
//! ```
//! The command starts itself again in private namespaces. Their end removes all networks and processes.

mod all_types;
mod losses;
mod site;
mod upgrade;

use crate::documents;
use shoal_harness::{Outcome, process, workspace};
use site::Site;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

#[derive(clap::Args)]
pub struct Options {
    /// Instead of losing machines, put the cluster under heavy load for this time, and allow no failover
    #[arg(long, value_name = "SECONDS")]
    load: Option<u64>,
    /// The time after a loss in which all shards must confirm writes again
    #[arg(long, value_name = "SECONDS", default_value_t = 5, conflicts_with = "load")]
    pause: u64,
    /// Instead of losing machines, upgrade them from this program, with TLS, forwarding and a following backup
    #[arg(long, value_name = "PATH", conflicts_with_all = ["load", "pause"])]
    upgrade_from: Option<PathBuf>,
    /// After the upgrade, return to the older program
    #[arg(long, requires = "upgrade_from")]
    roll_back: bool,
    /// The program to test instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// The directory for all files. Only the process inside the namespaces has it
    #[arg(long, hide = true)]
    inside: Option<PathBuf>,
}

pub fn run(options: Options) -> Outcome<()> {
    documents::can_run()?;
    let binary = workspace::program_or(options.binary)?;
    let older = options.upgrade_from.map(|path| workspace::program_or(Some(path))).transpose()?;
    let Some(directory) = options.inside else {
        let directory = shoal_harness::directory()?;
        let mut command = Command::new("unshare");
        command.args(documents::NAMESPACES).arg("--mount-proc");
        command.arg(std::env::current_exe().map_err(|error| error.to_string())?);
        command.arg("machines").arg("--binary").arg(binary).arg("--inside").arg(directory.path());
        match (older, options.load) {
            (Some(older), _) => command.arg("--upgrade-from").arg(older),
            (None, Some(seconds)) => command.arg(format!("--load={seconds}")),
            (None, None) => command.arg(format!("--pause={}", options.pause)),
        };
        command.args(options.roll_back.then_some("--roll-back"));
        return process::run(&mut command).map_err(|_| "the run has failed".to_owned());
    };
    let mut site = Site::new(older.as_ref().unwrap_or(&binary).clone(), directory)?;
    let outcome = match (older, options.load) {
        (Some(_), _) => upgrade::play(&mut site, binary, options.roll_back),
        (None, Some(seconds)) => losses::load(&mut site, Duration::from_secs(seconds)),
        (None, None) => losses::replace_all(&mut site, Duration::from_secs(options.pause)),
    };
    outcome.map_err(|error| format!("{error}\n{}", site.logs()))
}
