//! A client that sends one blocking request after another to a forwarding port.

use super::deliveries::Deliveries;
use super::kinds::{JOB, Shape};
use crate::whole_nodes::caller::{Broken, Caller};
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::network::{Actor, Network};
use crate::whole_nodes::ordering::ACTOR;
use crate::whole_nodes::ordering::pipeliner::{begins, is_failure};
use crate::whole_nodes::ordering::scene::Scene;
use shoal_bank::{REFUSALS, describe};
use shoal_protocol::value::Value;
use std::collections::BTreeMap;

/// The pause after an error or a lost connection.
const PAUSE_US: u64 = 200_000;
/// The errors after a takeover has lost a group. The request has taken nothing.
const LOST_GROUP: [&str; 2] = ["NOGROUP", "UNBLOCKED the stream key no longer exists"];

pub(super) struct Worker {
    caller: Caller,
    node: Option<usize>,
    /// The open request is the blocking one, and not the greeting.
    is_taking: bool,
    due_us: u64,
    /// The last entry that the worker has got from each stream.
    last_ids: BTreeMap<String, String>,
}

impl Default for Worker {
    fn default() -> Self {
        Self {
            caller: Caller::new(ACTOR),
            node: None,
            is_taking: false,
            due_us: 0,
            last_ids: BTreeMap::new(),
        }
    }
}

impl Worker {
    pub fn run(
        &mut self,
        shape: &Shape,
        scene: &Scene,
        deliveries: &mut Deliveries,
        network: &mut Network,
        journal: &mut Journal,
    ) {
        let now_us = network.now_us();
        if now_us < self.due_us {
            return;
        }
        let node = *self.node.get_or_insert_with(|| {
            let node = scene.any_node(&mut network.rng);
            self.caller.open(network, node);
            self.caller.send(network, node, &shape.greeting());
            node
        });
        let reply = match self.caller.receive(network, node) {
            Ok(None) => return,
            Ok(Some(reply)) => Some(reply),
            Err(Broken) => None,
        };
        let text = || {
            let request = if self.is_taking { shape.to_string() } else { shape.greeting() };
            let reply = reply.as_ref().map(|reply| describe(std::slice::from_ref(reply)));
            format!("q n{node} {request}: {}", reply.as_deref().unwrap_or("the connection is lost"))
        };
        journal.record(now_us, text);
        if let Some(reply) = reply.as_ref().filter(|reply| !reply.is_error()) {
            self.take_jobs(reply, deliveries);
            self.is_taking = true;
            let last_id = |key: &str| self.last_ids.get(key).cloned().unwrap_or_else(|| "0".to_owned());
            return self.caller.send(network, node, &shape.take(last_id));
        }

        let is_refusal =
            reply.as_ref().is_some_and(|reply| begins(reply, &REFUSALS) || begins(reply, &LOST_GROUP));
        if !is_refusal && reply.as_ref().is_some_and(|reply| !is_failure(reply)) {
            journal.fail(format!("an unexpected reply: {}", text()));
        }
        if self.is_taking {
            // The end of the worker's own node does not count.
            let is_error = reply.is_some() || network.is_listening(Actor::Executor(node));
            journal.count("errors of workers", u64::from(is_error));
            deliveries.doubted += if is_refusal { 0 } else { shape.jobs_per_request() };
            deliveries.first_failure.get_or_insert_with(text);
        }
        self.close(network);
        self.due_us = now_us + PAUSE_US;
        network.wake(ACTOR, self.due_us);
    }

    pub fn close(&mut self, network: &mut Network) {
        self.node.take().into_iter().for_each(|node| self.caller.close(network, node));
        self.is_taking = false;
    }

    fn take_jobs(&mut self, reply: &Value, deliveries: &mut Deliveries) {
        collect_jobs(reply, &mut deliveries.jobs);
        self.last_ids.extend(reply.as_elements().unwrap_or_default().iter().filter_map(last_id_in));
    }
}

/// Finds the jobs at any depth of a reply.
fn collect_jobs(reply: &Value, jobs: &mut Vec<u64>) {
    jobs.extend(reply.as_text().and_then(|text| text.strip_prefix(JOB)?.parse::<u64>().ok()));
    reply.as_elements().unwrap_or_default().iter().for_each(|element| collect_jobs(element, jobs));
}

/// The key and the last ID in the part of a reply that belongs to one stream.
fn last_id_in(stream: &Value) -> Option<(String, String)> {
    let [key, entries] = stream.as_elements()? else { return None };
    let id = entries.as_elements()?.last()?.as_elements()?.first()?;
    Some((key.as_text()?.into_owned(), id.as_text()?.into_owned()))
}
