//! The CPU time of the six nodes of `shoal up` while they have no requests.

use super::Size;
use super::launched::Launched;
use super::report::Row;
use super::server::cpu_of;
use shoal_harness::Outcome;
use std::time::{Duration, Instant};

/// Most percent of one core, all nodes together.
const LIMIT_PERCENT: f64 = 2.0;
/// The delay before the measurement. At first the replicas synchronise and the nodes write logs.
const SETTLE: Duration = Duration::from_secs(5);

/// Starts the cluster in a new directory, measures it and stops it.
pub fn measure(binary: &str, size: Size) -> Outcome<Vec<Row>> {
    let nodes = Launched::start(binary, &[])?;
    let processes: Vec<u32> = nodes.ports().map(|port| nodes.process(port)).collect::<Outcome<_>>()?;
    let cpu = || processes.iter().map(|&process| cpu_of(process)).sum::<Duration>();
    std::thread::sleep(SETTLE);
    let (before, began) = (cpu(), Instant::now());
    std::thread::sleep(Duration::from_secs(size.idle_seconds));
    let percent = (cpu() - before).as_secs_f64() / began.elapsed().as_secs_f64() * 100.0;
    Ok(vec![Row::alone("six idle nodes of `shoal up`".to_owned(), "% of a core", percent, LIMIT_PERCENT)])
}
