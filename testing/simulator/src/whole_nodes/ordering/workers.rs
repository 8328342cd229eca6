//! Clients that wait for lists of several shards, without a timeout. Their lists stay empty until the round ends. So
//! they wait through its failovers and moving slots.

use super::ACTOR;
use super::pipeliner::is_failure;
use super::scene::Scene;
use crate::whole_nodes::caller::{Broken, Caller};
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::network::Network;
use shoal_bank::describe;
use shoal_protocol::value::Value;

/// The only element that a worker can get.
pub(super) const ELEMENT: &str = "job";
/// The pause after an error or a lost connection.
const PAUSE_US: u64 = 200_000;

#[derive(Default)]
pub(super) struct Workers {
    /// The worker of the round, until it has got an element.
    pub waiting: Option<Worker>,
}

pub(super) struct Worker {
    pub command: String,
    /// One of the lists for which the worker waits.
    pub list: String,
    /// An earlier request has failed. It may still take an element.
    pub was_interrupted: bool,
    /// The time at which a node has last refused the request, because its last snapshot had failed.
    pub refused_us: u64,
    caller: Caller,
    node: Option<usize>,
    due_us: u64,
}

impl Workers {
    pub fn keys(scene: &Scene) -> Vec<String> {
        scene.keys("jobs")
    }

    pub fn begin(&mut self, scene: &Scene, network: &mut Network) {
        let (mut lists, rng) = (Self::keys(scene), &mut network.rng);
        rng.shuffle(&mut lists);
        let (command, position) = match rng.index(3) {
            0 => (format!("BLMOVE {} {} LEFT RIGHT 0", lists[0], lists[1]), 0),
            1 => (format!("BLPOP {} 0", lists.join(" ")), rng.index(lists.len())),
            _ => (format!("BRPOP {} 0", lists.join(" ")), rng.index(lists.len())),
        };
        let list = lists.swap_remove(position);
        let caller = Caller::new(ACTOR);
        self.waiting = Some(Worker {
            command,
            list,
            was_interrupted: false,
            refused_us: 0,
            caller,
            node: None,
            due_us: 0,
        });
        network.wake(ACTOR, 0);
    }

    pub fn run(&mut self, scene: &Scene, network: &mut Network, journal: &mut Journal) {
        let now_us = network.now_us();
        let Some(worker) = self.waiting.as_mut().filter(|worker| worker.due_us <= now_us) else { return };
        let node = *worker.node.get_or_insert_with(|| {
            let node = scene.any_node(&mut network.rng);
            journal.record(now_us, || format!("v n{node} sends {}", worker.command));
            worker.caller.open(network, node);
            worker.caller.send(network, node, &worker.command);
            node
        });
        match worker.caller.receive(network, node) {
            Ok(None) => return,
            Ok(Some(reply)) => {
                let text =
                    format!("v n{node} {}: {}", worker.command, describe(std::slice::from_ref(&reply)));
                journal.record(now_us, || text.clone());
                if matches!(&reply, Value::Error(text) if text.starts_with(b"MISCONF ")) {
                    worker.refused_us = now_us;
                }
                if !is_failure(&reply) {
                    let element = reply.as_elements().and_then(<[_]>::last).unwrap_or(&reply);
                    if element.as_bytes() != Some(ELEMENT.as_bytes()) {
                        journal.fail(format!("an unexpected reply: {text}"));
                    }
                    return self.close(network);
                }
            }
            Err(Broken) => {}
        }
        worker.caller.close(network, node);
        (worker.node, worker.was_interrupted, worker.due_us) = (None, true, now_us + PAUSE_US);
        network.wake(ACTOR, worker.due_us);
    }

    pub fn close(&mut self, network: &mut Network) {
        if let Some(Worker { mut caller, node: Some(node), .. }) = self.waiting.take() {
            caller.close(network, node);
        }
    }
}
