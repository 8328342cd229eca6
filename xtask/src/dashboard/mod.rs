//! The command `cargo xtask dashboard`. It runs all queries of the Grafana dashboard in a real Prometheus.
//!
//! ```text
//!   one server ── copy ──► a durable cluster with a spare ── backup ──► a directory
//!   └ job "source" ┘       └─────────────── job "cluster" ─────────┘
//! ```

mod prometheus;
mod queries;
mod site;

use prometheus::Prometheus;
use queries::Dashboard;
use shoal_client::wait_for;
use shoal_harness::{Outcome, tools, workspace};
use site::{CLUSTER, KEYS, NODES, REPLICAS, SHARDS, SOURCE, Site};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

pub const PATH: &str = "packaging/helm/shoal/files/dashboard.json";
/// The time limit for each wait, on a very busy machine.
const LIMIT: Duration = Duration::from_secs(180);
/// The value of the variable `instance` that selects all nodes.
const ALL: &str = ".*";

/// The title of a panel, the number of series of its first query, and the bounds of their sum.
type Truth = (&'static str, usize, RangeInclusive<f64>);

const HEALTHY: &[Truth] = &[
    number("Nodes", NODES),
    number("Down", 0),
    number("Keys", KEYS),
    ("Hit ratio", 1, 0.6..=0.9),
    number("Unresolved losses", 0),
    number("Keys in unresolved losses", 0),
    number("Files set aside", 0),
    number("Cluster state", 1),
    number("Shards", SHARDS),
    number("Slots without service", 0),
    number("Linked replicas", SHARDS * REPLICAS),
    ("Keys by primary", NODES - SHARDS * REPLICAS, exactly(KEYS)),
    ("Share of maxmemory", NODES, 0.001..=NODES as f64),
    ("Saved by compression", NODES, exactly(0)),
    ("Share saved by compression", NODES, exactly(0)),
    number("Durable shards", 1),
    number("Members behind", 0),
    number("Nodes with disk errors", 0),
    number("State of healing", NODES),
    number("Wanted shards", SHARDS),
    number("Wanted replicas", REPLICAS),
    number("Lost nodes", 0),
    number("Wanted and running nodes", SHARDS * (REPLICAS + 1)),
    // Grafana reads a time as milliseconds.
    ("Newest restorable time", 1, 1e12..=1e13),
    number("Faults of the backup", 0),
    ("Age of the backup", 1, 0.0..=60.0),
    number("State of the copy", 1),
    ("Lag of the copy", SHARDS, 0.0..=60_000.0),
];

const AFTER_FAILOVER: &[Truth] = &[
    number("Nodes", NODES - 1),
    number("Down", 1),
    number("Keys", KEYS),
    number("Shards", SHARDS),
    number("Lost nodes", 1),
];

/// The source is not a cluster, and has no `maxmemory`, durability or backup. It has set data aside.
const OF_SOURCE: &[Truth] = &[
    number("Nodes", 1),
    number("Keys", KEYS),
    number("Files set aside", 1),
    nothing("Share of maxmemory"),
    nothing("Durable shards"),
    nothing("Members behind"),
    nothing("Members in step"),
    nothing("Nodes by state of durability"),
    // The panel shows only the name of a series, so it needs one for "no desired size" too.
    number("State of healing", 0),
    nothing("Age of the backup"),
    nothing("State of the copy"),
];

const OF_ONE_NODE: &[Truth] = &[("Used memory", 1, 1e5..=1e9), number("Keys", KEYS)];

#[derive(clap::Args)]
pub struct Options {
    /// The program to test instead of a new build
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// The time in which the queries must return the right values
    #[arg(long, value_name = "SECONDS", default_value_t = LIMIT.as_secs())]
    limit: u64,
}

pub fn run(options: Options) -> Outcome<()> {
    tools::require(&["prometheus"])?;
    let dashboard = Dashboard::parse(&workspace::text(PATH)?.unwrap_or_default())?;
    let mut site = Site::start(workspace::program_or(options.binary)?)?;
    let prometheus = Prometheus::start(&site.targets())?;
    site.fill()?;
    let check = Check { dashboard, prometheus };
    let nodes = site.instances();
    let limit = Duration::from_secs(options.limit);
    settle(limit, || {
        // A query that also counts replicas is right by chance while Prometheus knows only some nodes.
        let stored = check.prometheus.values(&format!("sum(redis_db_keys{{job='{CLUSTER}'}})"))?;
        let is_complete = stored == [(KEYS * (REPLICAS + 1)) as f64];
        let mut faults = Vec::from_iter((!is_complete).then(|| format!("all nodes have {stored:?} keys")));
        faults.extend(site.send_requests().err());
        faults.extend(check.variable("job", &[CLUSTER.to_owned(), SOURCE.to_owned()])?);
        faults.extend(check.variable("instance", &nodes)?);
        faults.extend(check.empty_queries()?);
        faults.extend(check.wrong_values(HEALTHY, CLUSTER, ALL)?);
        faults.extend(check.wrong_values(OF_SOURCE, SOURCE, ALL)?);
        faults.extend(check.wrong_values(OF_ONE_NODE, CLUSTER, &nodes[0])?);
        Ok(faults)
    })?;
    site.kill_primary()?;
    settle(limit, || check.wrong_values(AFTER_FAILOVER, CLUSTER, ALL))?;
    let known = HEALTHY.len() + OF_SOURCE.len() + OF_ONE_NODE.len() + AFTER_FAILOVER.len();
    println!("{} queries return series, and {known} values are right", check.dashboard.queries.len());
    Ok(())
}

/// Repeats a round of checks until it finds no fault. An error, such as an invalid query, ends the wait at once.
fn settle(limit: Duration, mut round: impl FnMut() -> Outcome<Vec<String>>) -> Outcome<()> {
    let mut faults = Vec::new();
    let outcome = wait_for("the right values", limit, || match round() {
        Ok(found) => {
            faults = found;
            faults.is_empty().then_some(Ok(()))
        }
        Err(error) => Some(Err(error)),
    });
    outcome.map_err(|_| format!("after {limit:?}:\n{}", faults.join("\n")))?
}

struct Check {
    dashboard: Dashboard,
    prometheus: Prometheus,
}

impl Check {
    fn variable(&self, name: &str, expected: &[String]) -> Outcome<Option<String>> {
        let (selector, label) = self.dashboard.variable(name)?;
        let found = self.prometheus.label_values(&queries::expand(selector, CLUSTER, ALL), label)?;
        Ok((found != expected).then(|| format!("the variable {name} offers {found:?}, not {expected:?}")))
    }

    /// Also asks for each metric alone, because `or` can hide a wrong name.
    fn empty_queries(&self) -> Outcome<Vec<String>> {
        let mut faults = Vec::new();
        for query in &self.dashboard.queries {
            for text in std::iter::once(&query.text).chain(&query.metrics) {
                let values = self.prometheus.values(&queries::expand(text, CLUSTER, ALL))?;
                if values.is_empty() || !values.iter().all(|value| value.is_finite()) {
                    faults.push(format!("{}: {text} returns {values:?}", query.panel));
                }
            }
        }
        Ok(faults)
    }

    fn wrong_values(&self, truths: &[Truth], job: &str, instance: &str) -> Outcome<Vec<String>> {
        let mut faults = Vec::new();
        for (panel, series, sum) in truths {
            let values =
                self.prometheus.values(&queries::expand(self.dashboard.query(panel)?, job, instance))?;
            if values.len() != *series || !sum.contains(&values.iter().sum()) {
                faults.push(format!(
                    "{panel} shows {values:?} for {job}, not {series} series with the sum {sum:?}"
                ));
            }
        }
        Ok(faults)
    }
}

const fn number(panel: &'static str, value: usize) -> Truth {
    (panel, 1, exactly(value))
}

const fn nothing(panel: &'static str) -> Truth {
    (panel, 0, exactly(0))
}

const fn exactly(value: usize) -> RangeInclusive<f64> {
    value as f64..=value as f64
}
