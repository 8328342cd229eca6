//! `shoal up`, `shoal down` and `shoal status`, which manage the nodes on this machine.

mod connection;
mod create_cluster;
mod error;
mod join;
mod local;
mod ports;
mod progress;
mod stopping;

use std::ffi::OsString;
use std::io::{self, Write};

pub use create_cluster::{create_cluster_main, script as create_cluster_script};
use error::Failure;
use local::{down, options, status, up};

/// Runs `shoal up` and returns the exit code.
pub fn up_main(arguments: Vec<OsString>) -> i32 {
    if join::is_requested(&arguments) {
        return run("up", join::options(arguments), join::up);
    }
    run("up", options::up(arguments), up)
}

/// Runs `shoal down` and returns the exit code.
pub fn down_main(arguments: Vec<OsString>) -> i32 {
    run("down", options::down(arguments), down)
}

/// Runs `shoal status` and returns the exit code, which is 1 unless the cluster is healthy.
pub fn status_main(arguments: Vec<OsString>) -> i32 {
    run("status", options::status(arguments), status)
}

fn run<T>(command: &str, options: Result<T, i32>, body: fn(&T) -> Result<i32, Failure>) -> i32 {
    match options.map(|options| body(&options)) {
        Ok(Ok(code)) | Err(code) => code,
        Ok(Err(failure)) => {
            let _ = writeln!(io::stderr(), "shoal {command}: {failure}");
            1
        }
    }
}
