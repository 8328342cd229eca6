//! The command `cargo xtask chaos`. It runs a cluster of real processes in network namespaces, under faults and a recorded
//! load.

use shoal_harness::{Outcome, process, workspace};
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Options {
    /// Duration of the faults
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Selects the settings, the faults and the load
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run shards of three members with this level, and allow no loss at a failover. Needs Go. The level async fails
    #[arg(long, value_name = "LEVEL", value_parser = ["async", "replicated", "disk"], conflicts_with = "proxy")]
    durability: Option<String>,
    /// Also send transactions across shards, and check that they are strictly serializable. Needs Go
    #[arg(long, conflicts_with_all = ["proxy", "experiment"])]
    spanning: bool,
    /// Only cut a primary off with its client for 12 seconds, and count the lost writes. Needs redis-cli
    #[arg(long, conflicts_with_all = ["proxy", "seconds"])]
    experiment: bool,
    /// The replicas of each primary in the experiment [default: 2]
    #[arg(long, value_name = "N", value_parser = ["1", "2"], requires = "experiment")]
    replicas: Option<String>,
    /// Instead, kill the primaries of the cluster of docs/production.md, while workers wait for jobs. Does not need root
    #[arg(long, group = "production", conflicts_with_all = ["seconds", "durability", "spanning", "experiment", "proxy", "tls"])]
    queues: bool,
    /// Instead, kill and freeze the nodes of that cluster, while a backup and a standby follow it. Does not need root
    #[arg(long, group = "production", conflicts_with_all = ["seconds", "durability", "spanning", "experiment", "proxy", "tls"])]
    tools: bool,
    /// Instead, kill and freeze its primaries under real libraries, and compare with one Redis; --durability async takes a
    /// smaller cluster. Does not need root
    #[arg(long, group = "production", conflicts_with_all = ["seconds", "spanning", "experiment", "proxy", "tls"])]
    libraries: bool,
    /// Instead, fill that cluster with five times its memory, kill its nodes, add a shard and restore a backup. Does not need
    /// root
    #[arg(long, group = "production", conflicts_with_all = ["seconds", "durability", "spanning", "experiment", "proxy", "tls"])]
    disk_tier: bool,
    /// The number of faults [default: 50 with --queues, 30 with --tools, otherwise 20]
    #[arg(long, value_name = "N", requires = "production")]
    kills: Option<u64>,
    /// Let the clients use a proxy in front of the cluster
    #[arg(long)]
    proxy: bool,
    /// Encrypt all connections
    #[arg(long)]
    tls: bool,
    /// Keep the files and logs of the nodes
    #[arg(long)]
    keep: bool,
    /// The program to test instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
}

/// Runs one seed. Needs the rights of root.
pub fn run(options: Options) -> Outcome<()> {
    let Options {
        seconds,
        seed,
        durability,
        spanning,
        experiment,
        replicas,
        queues,
        tools,
        libraries,
        disk_tier,
        kills,
        proxy,
        tls,
        keep,
        binary,
    } = options;
    let binary = match binary {
        named @ Some(_) => workspace::program_or(named)?,
        None => workspace::program(true)?,
    };
    let mut cargo = workspace::cargo();
    cargo.args(["run", "--quiet", "--package", "shoal-chaos", "--release", "--", "--program"]).arg(binary);
    cargo
        .args(["--seed", &seed.to_string(), "--seconds", &seconds.to_string()])
        .args(durability.iter().flat_map(|level| ["--durability", level]))
        .args(spanning.then_some("--spanning"))
        .args(experiment.then_some("--experiment"))
        .args(replicas.iter().flat_map(|count| ["--replicas", count]))
        .args(queues.then_some("--queues"))
        .args(tools.then_some("--tools"))
        .args(libraries.then_some("--libraries"))
        .args(disk_tier.then_some("--disk-tier"))
        .args(kills.map(|count| ["--kills".to_owned(), count.to_string()]).into_iter().flatten())
        .args(proxy.then_some("--proxy"))
        .args(tls.then_some("--tls"))
        .args(keep.then_some("--keep"));
    process::run(&mut cargo)
        .map_err(|_| format!("the run failed; --seed {seed} --keep leaves the nodes' logs"))
}
