//! Checks that a forwarding port keeps the order of one server. These are the rules 11 to 15, 17 and 18 of [`super`].
//!
//! ```text
//!  Rounds ── Visitors ── Writers ────▶ Effects: order of requests, clients that close early
//!                    ├── Publishers ─▶ Messages: order and delivery
//!                    ├── Meter: a compaction rule between slots
//!                    ├── Queues ─────▶ Deliveries: each job once, or an error
//!                    └── Workers: blocked clients
//! ```
//!
//! A *round* has its own keys, so that a takeover excuses only one history. Each episode is a round. One round without
//! faults precedes the episodes, and one follows them.

mod calm;
mod effects;
mod messages;
mod meter;
mod pipeliner;
mod publishers;
mod queues;
mod rounds;
mod scene;
#[cfg(test)]
mod tests;
mod workers;
mod writers;

use super::journal::Journal;
use super::network::{Actor, Network};
use super::tellers::TELLERS;
use meter::Meter;
use publishers::Publishers;
use queues::Queue;
pub(super) use rounds::Rounds;
use scene::Scene;
use workers::Workers;
use writers::Writers;

/// The index of the client that has the connections of all visitors.
pub(super) const VISITORS: usize = TELLERS.end;
const ACTOR: Actor = Actor::Client(VISITORS);

/// The longest pause between two bursts of requests while the visitors hurry, and otherwise.
const HURRIED_PAUSE_US: u64 = 400_000;
const PAUSE_US: u64 = 5_000_000;

/// The way in which the visitors send their requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Pace {
    #[default]
    Pipelined,
    /// Each connection has one request at a time, and all messages come from PUBLISH at one node. A failure then needs
    /// no wrong order of a pipeline, so this pace reveals false alarms.
    #[cfg_attr(not(test), expect(dead_code, reason = "only tests choose it"))]
    Serial,
}

/// The clients of all rounds.
#[derive(Default)]
pub(super) struct Visitors {
    pub uses_modules: bool,
    scene: Scene,
    writers: Writers,
    publishers: Publishers,
    workers: Workers,
    queues: Vec<Queue>,
    meter: Meter,
    /// The time of the next burst, or `None` while the visitors rest.
    due_us: Option<u64>,
    hurry_until_us: u64,
}

impl Visitors {
    /// Takes the replies that have arrived. All idle clients begin their next requests together, so that these overlap.
    pub fn run(&mut self, network: &mut Network, journal: &mut Journal) {
        let now_us = network.now_us();
        self.writers.receive(&self.scene, network, journal);
        self.publishers.receive(network, journal);
        self.meter.receive(network, journal);
        self.workers.run(&self.scene, network, journal);
        for queue in &mut self.queues {
            queue.run(&self.scene, self.hurry_until_us, network, journal);
        }
        if self.due_us.is_none_or(|due_us| now_us < due_us) {
            return;
        }

        self.writers.send(&self.scene, network, journal);
        self.publishers.send(&self.scene, network, journal);
        if self.uses_modules {
            self.meter.send(&self.scene, network, journal);
        }
        let pause_max_us = if now_us < self.hurry_until_us { HURRIED_PAUSE_US } else { PAUSE_US };
        let speed = if self.scene.pace == Pace::Pipelined { 1 } else { 10 };
        self.send_at(network, now_us, pause_max_us / speed);
    }

    fn send_at(&mut self, network: &mut Network, earliest_us: u64, range_us: u64) {
        let due_us = earliest_us + 1 + network.rng.below(range_us);
        self.due_us = Some(due_us);
        network.wake(ACTOR, due_us);
    }

    fn are_done(&self) -> bool {
        self.writers.are_done()
            && self.publishers.are_done()
            && self.meter.is_done()
            && self.queues.iter().all(Queue::is_done)
    }
}
