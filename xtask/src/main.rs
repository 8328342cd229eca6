//! The project's own tools, called as `cargo xtask VERB`.
//!
//! Every verb has a module with its name, or a crate in `testing/`.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool prints its results")]

mod arm;
mod chaos;
mod compose;
mod crash;
mod dashboard;
mod documents;
mod fuzz;
mod kubernetes;
mod machines;
mod manual;
mod package;
mod sim;
mod site;
mod soak;
mod test;
mod tidy;

use clap::Parser;
use shoal_bench::{self as bench, compression, hostile};
use shoal_conformance as conformance;
use shoal_diff as diff;
use std::process::ExitCode;

/// The tools of the project
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Verb {
    /// Run all tests, as continuous integration does
    Test(test::Options),
    /// Check the rules of the source tree
    Tidy,
    /// Kill servers under load, also on a disk that loses what was not synced, and compare their data
    Crash(crash::Options),
    /// Run a cluster in network namespaces under faults and load, and check its data. Needs the rights of
    /// root.
    Chaos(chaos::Options),
    /// Lose each of three machines with `shoal up --join` in turn, while a client writes
    Machines(machines::Options),
    /// Run the image and the Helm chart on Kubernetes, while clients write. Needs the rights of root.
    Kubernetes(kubernetes::Options),
    /// Run the image and the compose files in Podman, and kill their primaries. Needs the rights of root.
    Compose(compose::Options),
    /// Run the queries of the Grafana dashboard in a Prometheus that watches a cluster
    Dashboard(dashboard::Options),
    /// Give damaged and random input to every decoder
    Fuzz(fuzz::Options),
    /// Let many clients try to use up the memory of a server, beside an installed redis-server
    Hostile(hostile::Options),
    /// Measure speed, memory and latency beside an installed redis-server
    Bench(bench::Options),
    /// Measure the memory and CPU of value-compression with the data of real libraries, beside Redis and
    /// Valkey
    Compression(compression::Options),
    /// Make a Debian package, an archive and a container image
    Package(package::Options),
    /// Build for 64-bit Arm, and check the server under qemu-user with pages of 4, 16 and 64 KiB
    Arm(arm::Options),
    /// Simulate clusters or replication under faults that each seed selects
    Sim(sim::Options),
    /// Run all simulations with new seeds, at low priority
    Soak(soak::Options),
    /// Compare the replies to random commands with those of an installed redis-server
    Diff(diff::Options),
    /// Follow documents about Redis clusters to their end, with Shoal in the place of Redis
    Documents(documents::Options),
    /// Run the commands of the README and of the pages for users, as they are shown
    Manual(documents::Options),
    /// Build the manual as a site with navigation and search, and check its links
    Site(site::Options),
    /// Run the test suite of Redis
    Conformance(conformance::Options),
}

fn main() -> ExitCode {
    let outcome = match Verb::parse() {
        Verb::Test(options) => test::run(options),
        Verb::Tidy => tidy::run(),
        Verb::Crash(options) => crash::run(options),
        Verb::Chaos(options) => chaos::run(options),
        Verb::Machines(options) => machines::run(options),
        Verb::Kubernetes(options) => kubernetes::run(options),
        Verb::Compose(options) => compose::run(options),
        Verb::Dashboard(options) => dashboard::run(options),
        Verb::Fuzz(options) => fuzz::run(options),
        Verb::Hostile(options) => hostile::run(options),
        Verb::Bench(options) => bench::run(options),
        Verb::Compression(options) => compression::run(options),
        Verb::Package(options) => package::run(options),
        Verb::Arm(options) => arm::run(options),
        Verb::Sim(options) => sim::run(options),
        Verb::Soak(options) => soak::run(options),
        Verb::Diff(options) => diff::run(options),
        Verb::Documents(options) => documents::run(options),
        Verb::Manual(options) => manual::run(options),
        Verb::Site(options) => site::run(options),
        Verb::Conformance(options) => conformance::run(options),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(text) => {
            eprintln!("cargo xtask: {text}");
            ExitCode::FAILURE
        }
    }
}
