//! The publishers and subscribers whose messages [`Messages`] records. Subscribers stay between rounds, so they see late
//! duplicates.

use super::messages::{Entry, Messages, Publication, Subscription};
use super::pipeliner::{Fate, Pipeliner, is_failure};
use super::scene::Scene;
use super::{ACTOR, Pace};
use crate::whole_nodes::caller::{Broken, Caller};
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::network::Network;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;

const CHANNEL: &str = "order";
const PIPELINE_MAX: usize = 6;

#[derive(Default)]
pub(super) struct Publishers {
    pub messages: Messages,
    pipeliners: [Pipeliner; 2],
    subscribers: [Option<Subscriber>; 2],
}

struct Subscriber {
    caller: Caller,
    node: usize,
    /// The index in [`Messages::subscriptions`], after the reply to SUBSCRIBE.
    subscription: Option<usize>,
}

impl Publishers {
    /// The ledger, and two counters of other slots.
    pub fn keys(scene: &Scene) -> [String; 3] {
        [(0, "ledger"), (1, "sent"), (2, "watched")]
            .map(|(tag_index, name)| scene.key(scene.round + tag_index, name))
    }

    pub fn are_done(&self) -> bool {
        self.pipeliners.iter().all(Pipeliner::is_idle)
    }

    /// Closes the connections of the publishers, and sometimes that of a subscriber. So they reach other nodes.
    pub fn close(&mut self, network: &mut Network) {
        self.pipeliners.iter_mut().for_each(|pipeliner| pipeliner.close(network));
        let index = network.rng.index(2 * self.subscribers.len());
        if let Some(mut subscriber) = self.subscribers.get_mut(index).and_then(Option::take) {
            subscriber.close(&mut self.messages, network);
        }
    }

    pub fn subscribe(&mut self, scene: &Scene, network: &mut Network) {
        for subscriber in self.subscribers.iter_mut().filter(|subscriber| subscriber.is_none()) {
            let (mut caller, node) = (Caller::new(ACTOR), scene.any_node(&mut network.rng));
            caller.open(network, node);
            caller.send(network, node, &format!("SUBSCRIBE {CHANNEL}"));
            *subscriber = Some(Subscriber { caller, node, subscription: None });
        }
    }

    /// Lets the idle publishers send their next requests.
    pub fn send(&mut self, scene: &Scene, network: &mut Network, journal: &mut Journal) {
        self.subscribe(scene, network);
        let publications = &mut self.messages.publications;
        for pipeliner in self.pipeliners.iter_mut().filter(|pipeliner| pipeliner.is_idle()) {
            let connection = match scene.pace {
                Pace::Pipelined => pipeliner.connect(scene, network, publications.len()),
                Pace::Serial => pipeliner.connect_to(scene.nodes[0], network, publications.len()),
            };
            let mut numbered = Vec::new();
            for _ in 0..scene.pipeline_length(&mut network.rng, 1, PIPELINE_MAX) {
                let (number, begin_us) = (publications.len(), network.now_us());
                let (text, entry) = draft(scene, number, &mut network.rng);
                numbered.push((number, text.clone()));
                publications.push(Publication { text, connection, begin_us, fate: Fate::Unknown, entry });
            }
            pipeliner.send(numbered, network, journal);
        }
    }

    pub fn receive(&mut self, network: &mut Network, journal: &mut Journal) {
        for pipeliner in &mut self.pipeliners {
            while let Some(answer) = pipeliner.receive(network, journal) {
                self.messages.publications[answer.number].fate = answer.fate;
            }
        }
        for entry in &mut self.subscribers {
            let Some(subscriber) = entry else { continue };
            if subscriber.receive(&mut self.messages, network, journal).is_err() {
                subscriber.close(&mut self.messages, network);
                *entry = None;
            }
        }
    }
}

impl Subscriber {
    fn receive(
        &mut self,
        messages: &mut Messages,
        network: &mut Network,
        journal: &mut Journal,
    ) -> Result<(), Broken> {
        let (node, now_us) = (self.node, network.now_us());
        while let Some(reply) = self.caller.receive(network, node)? {
            let words = reply.as_elements().unwrap_or_default();
            let number = words.get(2).and_then(Value::as_text).and_then(|text| text.parse().ok());
            match (self.subscription, words.first().and_then(Value::as_bytes), number) {
                (None, Some(b"subscribe"), _) => {
                    self.subscription = Some(messages.subscriptions.len());
                    let received = Vec::new();
                    messages.subscriptions.push(Subscription {
                        node,
                        begin_us: now_us,
                        end_us: u64::MAX,
                        received,
                    });
                }
                (None, ..) if is_failure(&reply) => return Err(Broken),
                (Some(index), Some(b"message"), Some(number)) => {
                    journal
                        .record(now_us, || format!("v n{node} delivers #{number} to subscription {index}"));
                    messages.subscriptions[index].received.push((number, now_us));
                }
                _ => journal.fail(format!("an unexpected reply of n{node} to a subscriber: {reply:?}")),
            }
        }
        Ok(())
    }

    fn close(&mut self, messages: &mut Messages, network: &mut Network) {
        self.caller.close(network, self.node);
        if let Some(index) = self.subscription {
            messages.subscriptions[index].end_us = network.now_us();
        }
    }
}

/// Returns the commands of a request that publishes its number.
fn draft(scene: &Scene, number: usize, rng: &mut Rng) -> (String, Entry) {
    let [ledger, counter, watched] = Publishers::keys(scene);
    let publish = format!("PUBLISH {CHANNEL} {number}");
    let both = format!("RPUSH {ledger} {number}\n{publish}");
    let script = format!("redis.call('RPUSH',KEYS[1],ARGV[1])redis.call('PUBLISH','{CHANNEL}',ARGV[1])");
    let text = match if scene.pace == Pace::Pipelined { rng.index(16) } else { usize::MAX } {
        0 => format!("MULTI\n{both}\nEXEC"),
        1 => format!("MULTI\n{both}\nINCR {counter}\nEXEC"),
        2 => format!("WATCH {watched}\nINCR {watched}\nMULTI\n{both}\nEXEC"),
        3 | 4 => format!("EVAL {script} 1 {ledger} {number}"),
        5 => format!("EVAL {script}redis.call('INCR',KEYS[2]) 2 {ledger} {counter} {number}"),
        // The trial of this script publishes, and is then undone.
        6 => format!("EVAL {script}redis.call('INCR',ARGV[2]) 1 {ledger} {number} {counter}"),
        7 => return (format!("MULTI\n{publish}\nEXEC"), Entry::None),
        _ => return (publish, Entry::None),
    };
    (text, Entry::Expected)
}
