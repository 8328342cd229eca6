//! The command `cargo xtask sim`. It runs many seeds of the simulator, or one seed with a log of every event.

mod operator;

use shoal_harness::{Outcome, process, workspace};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The default seeds for the cluster model and for whole nodes, without the end.
const DEFAULT_SEEDS: (u64, u64) = (0, 1000);
const DEFAULT_WHOLE_NODE_SEEDS: (u64, u64) = (0, 500);
const DEFAULT_OPERATOR_SEEDS: (u64, u64) = (0, 200);

/// The page with the table of large clusters, and the markers around the table.
const SCALE_PAGE: &str = "docs/development/scale.md";
const TABLE_BEGINS: &str = "<!-- begin of the table -->";
const TABLE_ENDS: &str = "<!-- end of the table -->";
/// The lines of a table above its first row.
const HEADING_LINES: usize = 2;

#[derive(clap::Args)]
pub struct Options {
    /// Simulate a cluster of whole nodes with keys and clients instead of a model
    #[arg(long, group = "whole", conflicts_with_all = ["replication", "sentinels", "proxy", "threads", "operator", "moving", "containers", "scale", "nodes"])]
    whole_nodes: bool,
    /// Simulate a group of whole nodes with keys and clients under three Sentinels
    #[arg(long, group = "whole", conflicts_with_all = ["replication", "sentinels", "proxy", "threads", "operator", "moving", "containers", "scale", "nodes"])]
    whole_group: bool,
    /// Simulate a cluster of whole nodes with clients on their forwarding ports
    #[arg(long, group = "whole", conflicts_with_all = ["replication", "sentinels", "proxy", "threads", "operator", "moving", "containers", "scale", "nodes"])]
    forwarding: bool,
    /// Simulate a cluster of whole nodes with transactions, scripts and commands across shards
    #[arg(long, group = "whole", conflicts_with_all = ["replication", "sentinels", "proxy", "threads", "operator", "moving", "containers", "scale", "nodes"])]
    spanning: bool,
    /// Simulate a cluster of whole nodes that founds and heals itself
    #[arg(long, group = "whole", conflicts_with_all = ["replication", "sentinels", "proxy", "threads", "operator", "moving", "containers", "scale", "nodes"])]
    healing: bool,
    /// Simulate the decisions of copies and backups, while whole nodes lose data
    #[arg(long, group = "whole", conflicts_with_all = ["replication", "sentinels", "proxy", "threads", "operator", "moving", "containers", "scale", "nodes", "linearizable"])]
    histories: bool,
    /// The same with events that lose no data, after which no tool may stop or set data aside
    #[arg(long, group = "whole", conflicts_with_all = ["replication", "sentinels", "proxy", "threads", "operator", "moving", "containers", "scale", "nodes", "linearizable"])]
    ordinary_histories: bool,
    /// With whole nodes: make the nodes durable, and allow no lost write and no stale read
    #[arg(long, requires = "whole")]
    linearizable: bool,
    /// With whole nodes: run only the seeds that draw a disk tier, which are a quarter
    #[arg(long, requires = "whole")]
    disk_tier: bool,
    /// With --linearizable, --histories or --disk-tier: ignore one safety rule, so that seeds must fail
    #[arg(long, value_name = "RULE", requires = "whole")]
    without: Option<String>,
    /// Simulate replication between whole nodes instead of a cluster
    #[arg(long, conflicts_with_all = ["moving", "nodes"])]
    replication: bool,
    /// Simulate Sentinels that watch whole nodes
    #[arg(long, conflicts_with_all = ["replication", "moving", "nodes"])]
    sentinels: bool,
    /// Simulate a proxy between clients and a cluster
    #[arg(long, conflicts_with_all = ["replication", "sentinels", "moving", "nodes"])]
    proxy: bool,
    /// Simulate the order in which a node, its I/O threads and its clients run
    #[arg(long, conflicts_with_all = ["replication", "sentinels", "proxy", "moving", "nodes", "log", "checksums"])]
    threads: bool,
    /// Let an operator run random commands of the cluster manager on real nodes, while nodes die
    #[arg(long, conflicts_with_all = ["replication", "sentinels", "proxy", "threads", "moving", "nodes", "log", "checksums"])]
    operator: bool,
    /// With --operator: the program to test instead of a new build
    #[arg(long, value_name = "PATH", requires = "operator")]
    binary: Option<std::path::PathBuf>,
    /// Move slots all the time
    #[arg(long)]
    moving: bool,
    /// Nodes return quickly, without their files or at other addresses
    #[arg(long, conflicts_with_all = ["replication", "sentinels", "proxy", "threads", "operator", "moving", "scale"])]
    containers: bool,
    /// Measure large clusters and renew the table in docs/development/scale.md
    #[arg(long, conflicts_with_all = ["replication", "sentinels", "moving", "seeds", "seed"])]
    scale: bool,
    /// With --scale: measure only the rules of this program
    #[arg(long, requires = "scale", value_parser = ["shoal", "redis"])]
    rules: Option<String>,
    /// The seeds from A up to but not including B
    #[arg(long, value_name = "A..B", value_parser = range, conflicts_with = "seed")]
    seeds: Option<(u64, u64)>,
    /// One seed
    #[arg(long)]
    seed: Option<u64>,
    /// Print the events of the seed
    #[arg(long, requires = "seed")]
    log: bool,
    /// Print a checksum of the events of each seed. A change that only moves code must not change them.
    #[arg(long, conflicts_with = "log")]
    checksums: bool,
    /// Number of nodes
    #[arg(long)]
    nodes: Option<usize>,
}

pub fn run(options: Options) -> Outcome<()> {
    let Options { replication: is_replication, moving: is_moving, nodes, log, checksums, .. } = options;
    if options.scale {
        return scale(nodes, options.rules.as_deref());
    }
    let (first, end) = match (options.seed, options.seeds) {
        (Some(seed), _) => (seed, seed + 1),
        (None, None) if is_replication || options.healing || options.whole_nodes || options.whole_group => {
            DEFAULT_WHOLE_NODE_SEEDS
        }
        (None, None) if options.operator => DEFAULT_OPERATOR_SEEDS,
        (None, seeds) => seeds.unwrap_or(DEFAULT_SEEDS),
    };
    if options.operator {
        let binary = workspace::program_or(options.binary)?;
        return operator::run(&binary, first..end);
    }
    if options.threads {
        return threads(first, end);
    }
    let mut cargo = workspace::cargo();
    cargo.args(["run", "--quiet", "--profile", workspace::LONG_PROFILE]);
    cargo.args(["--package", "shoal-simulator", "--example", "replay", "--"]);
    cargo.args([first.to_string(), end.to_string()]);
    cargo.args(options.sentinels.then_some("--sentinels")).args(options.proxy.then_some("--proxy"));
    cargo.args(is_replication.then_some("--replication")).args(is_moving.then_some("--moving"));
    cargo.args(options.whole_nodes.then_some("--whole-nodes"));
    cargo.args(options.whole_group.then_some("--whole-group"));
    cargo.args(options.forwarding.then_some("--forwarding"));
    cargo.args(options.spanning.then_some("--spanning"));
    cargo.args(options.healing.then_some("--healing"));
    cargo.args(options.histories.then_some("--histories"));
    cargo.args(options.ordinary_histories.then_some("--ordinary-histories"));
    cargo.args(options.linearizable.then_some("--linearizable"));
    cargo.args(options.disk_tier.then_some("--disk-tier"));
    cargo.args(options.without.as_ref().map(|rule| format!("--without={rule}")));
    cargo.args(options.containers.then_some("--containers"));
    cargo.args(log.then_some("--log")).args(checksums.then_some("--checksums"));
    cargo.args(nodes.map(|nodes| format!("--nodes={nodes}")));
    process::run(&mut cargo).map_err(|_| {
        "seeds failed; --seed S --log shows the events of one, with the other options of this run".to_owned()
    })
}

/// The simulation of threads is a test of the event loop, because it needs its private parts.
fn threads(first: u64, end: u64) -> Outcome<()> {
    let mut cargo = workspace::cargo();
    cargo.args(["test", "--quiet", "--package", "shoal-event-loop", "--lib", "io_threads::simulation"]);
    cargo.args(["--profile", workspace::LONG_PROFILE, "--", "--include-ignored"]);
    process::run(cargo.env("SHOAL_SEEDS", format!("{first}..{end}")))
        .map_err(|_| format!("a seed from {first} to {end} failed"))
}

/// Measures large clusters. Updates the table in the documentation after each line.
fn scale(nodes: Option<usize>, rules: Option<&str>) -> Outcome<()> {
    let mut cargo = workspace::cargo();
    cargo.args(["run", "--quiet", "--release", "--package", "shoal-simulator", "--example", "scale", "--"]);
    cargo.args(rules).args(nodes.map(|nodes| nodes.to_string()));
    let path = workspace::root().join(SCALE_PAGE);
    let mut table = String::new();
    process::each_line(&mut cargo, |line| {
        println!("{line}");
        table.push_str(line);
        table.push('\n');
        if table.lines().count() <= HEADING_LINES {
            return Ok(());
        }
        let page = std::fs::read_to_string(&path).map_err(|error| format!("{SCALE_PAGE}: {error}"))?;
        let page =
            with_lines(&page, &table).ok_or_else(|| format!("{SCALE_PAGE} has no place for the table"))?;
        std::fs::write(&path, page).map_err(|error| format!("{SCALE_PAGE}: {error}"))
    })
}

/// Updates the table of a page with these lines. Keeps the old lines about other clusters.
fn with_lines(page: &str, table: &str) -> Option<String> {
    let (head, rest) = page.split_once(TABLE_BEGINS)?;
    let (old, tail) = rest.split_once(TABLE_ENDS)?;
    let mut clusters = clusters_of(old);
    clusters.extend(clusters_of(table));
    let lines: Vec<&str> = clusters.values().flatten().copied().collect();
    let heading: Vec<&str> = table.lines().take(HEADING_LINES).collect();
    Some(format!("{head}{TABLE_BEGINS}\n{}\n{}\n{TABLE_ENDS}{tail}", heading.join("\n"), lines.join("\n")))
}

/// The lines about each cluster, by its number of nodes and its name. Only the first line of a cluster has the name.
fn clusters_of(table: &str) -> BTreeMap<(usize, Reverse<&str>), Vec<&str>> {
    let mut clusters = BTreeMap::new();
    let mut current = None;
    for line in table.trim().lines().skip(HEADING_LINES) {
        let name = line.split('|').nth(1).unwrap_or_default().trim();
        if let Some(nodes) = name.split(' ').next().and_then(|nodes| nodes.parse().ok()) {
            current = Some((nodes, Reverse(name)));
        }
        if let Some(cluster) = current {
            clusters.entry(cluster).or_insert_with(Vec::new).push(line);
        }
    }
    clusters
}

/// Reads `A..B`, B not included.
fn range(text: &str) -> Outcome<(u64, u64)> {
    let bounds =
        text.split_once("..").and_then(|(first, end)| Some((first.parse().ok()?, end.parse().ok()?)));
    bounds
        .filter(|(first, end)| first < end)
        .ok_or_else(|| format!("--seeds is A..B with A below B, not {text:?}"))
}

#[cfg(test)]
mod tests {
    use super::{TABLE_BEGINS, TABLE_ENDS, range, with_lines};

    #[test]
    fn lines_are_replaced_by_cluster() {
        let heading = "| | formed |\n|---|---|";
        let page = |lines: &str| format!("# A\n\n{TABLE_BEGINS}\n{heading}\n{lines}\n{TABLE_ENDS}\n\nend\n");
        let old = page(
            "| 200 nodes, Shoal | 1 |\n|  | 2 |\n| 200 nodes, Redis's rules | 3 |\n| 2000 nodes, Shoal | 4 |",
        );
        let new =
            format!("{heading}\n| 1000 nodes, Shoal | 5 |\n| 200 nodes, Shoal | 6 |\n|  | 7 |\n|  | 8 |\n");
        let wanted = "| 200 nodes, Shoal | 6 |\n|  | 7 |\n|  | 8 |\n| 200 nodes, Redis's rules | 3 |\n\
                      | 1000 nodes, Shoal | 5 |\n| 2000 nodes, Shoal | 4 |";
        assert_eq!(with_lines(&old, &new), Some(page(wanted)));
        assert_eq!(with_lines("# A", "new"), None);
    }

    #[test]
    fn ranges() {
        assert_eq!(range("3..10"), Ok((3, 10)));
        for text in ["3", "3..3", "9..3", "a..b", ""] {
            assert!(range(text).is_err(), "{text}");
        }
    }
}
