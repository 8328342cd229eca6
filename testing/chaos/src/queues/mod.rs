//! Job queues on the set-up of `docs/production.md`, while one primary after another is killed. No job may be lost silently.
//!
//! ```text
//!  producer ─▶ any forwarding port ─▶ queue ─▶ any forwarding port ─▶ worker
//! ```
//!
//! Each queue has one producer and one worker, so the worker gets the jobs in their order. If it misses a confirmed job, it must
//! have got an error at that place.

mod history;
mod load;

use crate::Outcome;
use crate::site::{self, LIMIT, Site};
use history::Totals;
use load::Queue;
use shoal_client::wait_for;
use shoal_state_machine::Rng;
use std::path::Path;

/// The number of jobs that each worker must get between two kills.
const JOBS_BETWEEN_KILLS: usize = 5;

/// Runs in private namespaces, whose end removes all nodes.
pub fn run(program: &Path, directory: &Path, seed: u64, kills: u64, say: impl Fn(&str)) -> Outcome<()> {
    let rng = &mut Rng::new(seed);
    let site = Site::start(program, directory)?;
    let queues = Queue::start_all(&site.tags_of_shards(load::TAGS_PER_SHARD)?, rng);
    for kill in 1..=kills {
        await_jobs(&queues)?;
        let primary = site::any_primary(rng)?;
        site::kill(std::slice::from_ref(&primary))?;
        say(&format!("kill {kill} of {kills}: the primary {primary}"));
        site.wait_until_well()?;
    }
    await_jobs(&queues)?;
    queues.iter().for_each(Queue::stop_producer);

    let mut totals = Totals::default();
    let mut failures = Vec::new();
    for queue in queues {
        let name = queue.name();
        let history = queue.finish()?;
        totals.add(&history);
        failures.extend(history.check().err().map(|text| format!("{name}: {text}")));
    }
    say(&format!("{kills} kills of primaries, {totals}"));
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

fn await_jobs(queues: &[Queue]) -> Outcome<()> {
    let goals: Vec<usize> = queues.iter().map(|queue| queue.delivered() + JOBS_BETWEEN_KILLS).collect();
    for (queue, goal) in queues.iter().zip(goals) {
        wait_for(&format!("jobs for {}", queue.name()), LIMIT, || queue.delivered() >= goal)?;
    }
    Ok(())
}
