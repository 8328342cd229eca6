//! Job queues whose workers use all blocking commands. These are the rules 17 and 18 of [`crate::whole_nodes`].
//!
//! ```text
//!  producer ── one script ─┬─▶ sources ──▶ workers ──▶ Deliveries
//!                          └─▶ ledgers ──▶ the jobs that the workers must have got
//! ```
//!
//! A ledger has the slot of its source, so a takeover loses a job from both or from neither. So even a takeover does not excuse a
//! job that has left its queue silently.

mod deliveries;
mod kinds;
#[cfg(test)]
mod tests;
mod worker;

use super::ACTOR;
use super::pipeliner::Pipeliner;
use super::scene::Scene;
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::network::Network;
use deliveries::Deliveries;
use kinds::{KINDS, Shape};
use worker::Worker;

const QUEUES: usize = 2;
const WORKERS_MAX: usize = 2;
/// The longest pause of a producer while the visitors hurry, and otherwise.
const HURRIED_PAUSE_US: u64 = 40_000;
const PAUSE_US: u64 = 1_000_000;

pub(super) struct Queue {
    pub shape: Shape,
    pub deliveries: Deliveries,
    workers: Vec<Worker>,
    producer: Pipeliner,
    /// The number of the next job.
    next_job: usize,
    /// The time of the next job, or `None` while the producer rests.
    due_us: Option<u64>,
}

impl Queue {
    /// Draws the queues of a round. Most use the hash tag with the index `focus`, whose shard gets the
    /// faults.
    pub fn draw_all(scene: &Scene, focus: usize, network: &mut Network) -> Vec<Self> {
        network.wake(ACTOR, 0);
        let draw = |index: usize| {
            let rng = &mut network.rng;
            let tag_index = if rng.chance(3, 4) { focus } else { rng.index(scene.tags.len()) };
            Self {
                shape: Shape::draw(KINDS[rng.index(KINDS.len())], scene, index, tag_index, rng),
                deliveries: Deliveries::default(),
                workers: (0..=rng.index(WORKERS_MAX)).map(|_| Worker::default()).collect(),
                producer: Pipeliner::default(),
                next_job: 0,
                // The workers of some queues stay idle.
                due_us: rng.chance(5, 6).then_some(0),
            }
        };
        let mut queues: Vec<Self> = (0..QUEUES).map(draw).collect();
        // Each reader of XREAD gets all entries.
        queues
            .iter_mut()
            .filter(|queue| !queue.shape.takes_jobs())
            .for_each(|queue| queue.workers.truncate(1));
        queues
    }

    pub fn run(&mut self, scene: &Scene, hurry_until_us: u64, network: &mut Network, journal: &mut Journal) {
        for worker in &mut self.workers {
            worker.run(&self.shape, scene, &mut self.deliveries, network, journal);
        }
        while self.producer.receive(network, journal).is_some() {}
        let now_us = network.now_us();
        if self.due_us.is_none_or(|due_us| now_us < due_us) {
            return;
        }

        if self.producer.is_idle() {
            let jobs = self.next_job..self.next_job + 1 + network.rng.index(2);
            self.next_job = jobs.end;
            let requests = jobs.map(|job| (job, self.shape.add(job, &mut network.rng))).collect();
            self.producer.connect(scene, network, 0);
            self.producer.send(requests, network, journal);
        }
        let pause_max_us = if now_us < hurry_until_us { HURRIED_PAUSE_US } else { PAUSE_US };
        let due_us = now_us + 1 + network.rng.below(pause_max_us);
        self.due_us = Some(due_us);
        network.wake(ACTOR, due_us);
    }

    /// Lets the producer add no further jobs.
    pub fn rest(&mut self) {
        self.due_us = None;
    }

    pub fn is_done(&self) -> bool {
        self.producer.is_idle()
    }

    pub fn close(&mut self, network: &mut Network) {
        self.producer.close(network);
        self.workers.iter_mut().for_each(|worker| worker.close(network));
    }
}
