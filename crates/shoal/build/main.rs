//! Gives the program its commit, in the variable `SHOAL_COMMIT`.
//!
//! No other package of the program has the commit at its build, so a new commit rebuilds only this one.

#![allow(clippy::print_stdout, reason = "cargo reads the output")]

mod commit;

use std::path::Path;

fn main() {
    // Cargo runs the script in the directory of the package.
    let found = commit::find(Path::new("../.."));
    println!("cargo::rustc-env=SHOAL_COMMIT={}", found.commit.as_deref().unwrap_or("unknown"));
    for path in found.sources {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}
