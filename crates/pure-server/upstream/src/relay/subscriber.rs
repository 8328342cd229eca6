//! The subscriptions of one client, and the part of them that each server has.

use crate::key_events::{has_key_events, is_key_event};
use crate::layout::Address;
use crate::replies::{Redirection, bulk, elements};
use shoal_protocol::value::encode_request;
use shoal_protocol::{OutputBuffer, Reply, Request};
use shoal_server_core::Channel;
use shoal_state_machine::Monotonic;
use std::collections::{BTreeSet, VecDeque};

/// The commands and confirmations for channels, patterns and shard channels: first those that begin a
/// subscription.
const NAMES: [[&str; 3]; 2] =
    [["subscribe", "psubscribe", "ssubscribe"], ["unsubscribe", "punsubscribe", "sunsubscribe"]];
const PATTERN: usize = 1;
const SHARD: usize = 2;
/// The time for which a command waits for servers that it can do without.
const OPTIONAL_MS: u64 = 1000;

/// The kind of a command or confirmation, and whether it ends subscriptions.
fn kind_of(name: &[u8]) -> Option<(usize, bool)> {
    let index = NAMES.as_flattened().iter().position(|known| known.as_bytes().eq_ignore_ascii_case(name))?;
    Some((index % NAMES[0].len(), index >= NAMES[0].len()))
}

/// A channel, a pattern or a shard channel.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Topic {
    kind: usize,
    name: Vec<u8>,
}

impl Topic {
    pub fn parts(&self) -> (Channel, &[u8]) {
        ([Channel::Plain, Channel::Pattern, Channel::Shard][self.kind], &self.name)
    }

    pub fn shard_channel(&self) -> Option<&[u8]> {
        (self.kind == SHARD).then_some(&self.name)
    }

    /// Whether events of keys can arrive for it.
    pub fn has_key_events(&self) -> bool {
        let (kind, name) = self.parts();
        has_key_events(kind, name)
    }
}

/// A connection to a server.
#[derive(Debug)]
struct Feed {
    link: usize,
    address: Address,
    topics: BTreeSet<Topic>,
    /// The requests without a confirmation, and whether they end a subscription.
    asked: VecDeque<(Topic, bool)>,
}

/// A command of the client that waits for the servers.
#[derive(Debug)]
struct Change {
    since: Monotonic,
    added: BTreeSet<Topic>,
    unconfirmed: BTreeSet<Topic>,
    /// The confirmations for the client, and then the first messages of the added topics.
    output: OutputBuffer,
}

/// The meaning of a server's output.
pub(super) enum Heard {
    Nothing,
    /// The server no longer has a topic, or cannot take it now.
    Elsewhere(Redirection),
    /// The server refuses the present command of the client.
    Refusal,
    /// The server refuses a topic that the client already has.
    Loss,
}

#[derive(Debug, Default)]
pub(super) struct Subscriber {
    topics: BTreeSet<Topic>,
    shard_count: usize,
    feeds: Vec<Feed>,
    change: Option<Change>,
    /// The server of the channels. Other servers add only events of keys and shard channels.
    main: Option<Address>,
    /// A server lacks a topic. The next attempt is due at this time.
    renew_at: Option<Monotonic>,
    /// The time of the first attempt that has found no working server.
    unserved_since: Option<Monotonic>,
}

impl Subscriber {
    /// The server of the channels. `choose` names one if the client has none.
    pub fn main(&mut self, choose: impl FnOnce() -> Option<Address>) -> Option<&Address> {
        self.main = self.main.take().or_else(choose);
        self.main.as_ref()
    }

    pub fn renew_at(&self) -> Option<Monotonic> {
        self.renew_at
    }

    /// Asks for another attempt to assign the topics, at this time or earlier.
    pub fn renew_by(&mut self, at: Monotonic) {
        self.renew_at = Some(self.renew_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// Begins such an attempt. Returns the time of the first attempt that has found no working server.
    pub fn begin_renewal(&mut self, now: Monotonic, keeps_main: impl FnOnce(&Address) -> bool) -> Monotonic {
        self.main.take_if(|main| !keeps_main(main));
        self.renew_at = None;
        self.unserved_since.take().unwrap_or(now)
    }

    pub fn stay_unserved(&mut self, since: Monotonic) {
        self.unserved_since = Some(since);
    }

    /// Begins SUBSCRIBE or a similar command. Returns the topics that it adds or removes.
    pub fn begin(&mut self, now: Monotonic, request: &Request<'_>, is_resp3: bool) -> Vec<Topic> {
        let (kind, ends) = kind_of(request.argument(0)).unwrap_or_default();
        let mut topics: Vec<Topic> =
            request.iter().skip(1).map(|name| Topic { kind, name: name.to_vec() }).collect();
        if topics.is_empty() {
            topics.extend(self.topics.iter().filter(|topic| topic.kind == kind).cloned());
        }
        let mut output = OutputBuffer::new();
        let mut confirm = |own: &Self, name: Option<&[u8]>| {
            let mut reply = Reply::new(&mut output, is_resp3);
            reply.push(3);
            reply.bulk(NAMES[usize::from(ends)][kind].as_bytes());
            match name {
                Some(name) => reply.bulk(name),
                None => reply.null(),
            }
            reply.integer(
                if kind == SHARD { own.shard_count } else { own.topics.len() - own.shard_count } as i64
            );
        };
        if topics.is_empty() {
            confirm(self, None);
        }
        topics.retain(|topic| {
            let is_changed = self.set(topic, !ends);
            confirm(self, Some(&topic.name));
            is_changed
        });
        let added: BTreeSet<Topic> = if ends { BTreeSet::new() } else { topics.iter().cloned().collect() };
        self.change = Some(Change { since: now, unconfirmed: added.clone(), added, output });
        topics
    }

    fn set(&mut self, topic: &Topic, is_wanted: bool) -> bool {
        let is_changed =
            if is_wanted { self.topics.insert(topic.clone()) } else { self.topics.remove(topic) };
        if is_changed && topic.kind == SHARD {
            self.shard_count = if is_wanted { self.shard_count + 1 } else { self.shard_count - 1 };
        }
        is_changed
    }

    /// Writes the reply to the present command if the servers have confirmed it.
    pub fn finish(&mut self, now: Monotonic, output: &mut OutputBuffer) {
        let is_done = |change: &mut Change| {
            change.unconfirmed.is_empty()
                && (self.feeds.iter().all(|feed| feed.asked.is_empty())
                    || now.ms_since(change.since) >= OPTIONAL_MS)
        };
        if let Some(mut change) = self.change.take_if(is_done) {
            output.append(&mut change.output);
        }
    }

    /// Gives up the present command. Returns the topics that it had added.
    pub fn cancel(&mut self) -> Vec<Topic> {
        let added = self.change.take().map(|change| change.added).unwrap_or_default();
        added.into_iter().filter(|topic| self.set(topic, false)).collect()
    }

    pub fn is_changing(&self) -> bool {
        self.change.is_some()
    }

    /// Whether the present command has waited this long for a necessary confirmation.
    pub fn is_late(&self, now: Monotonic, limit_ms: u64) -> bool {
        self.change
            .as_ref()
            .is_some_and(|change| !change.unconfirmed.is_empty() && now.ms_since(change.since) >= limit_ms)
    }

    /// The size of the output that waits for confirmations.
    pub fn bytes(&self) -> usize {
        self.change.as_ref().map_or(0, |change| change.output.len())
    }

    pub fn topics(&self) -> &BTreeSet<Topic> {
        &self.topics
    }

    pub fn has_link(&self, link: usize) -> bool {
        self.feeds.iter().any(|feed| feed.link == link)
    }

    /// The connections, each with its server, and whether another client can use it as it is.
    pub fn links(&self) -> impl Iterator<Item = (usize, &Address, bool)> {
        self.feeds
            .iter()
            .map(|feed| (feed.link, &feed.address, feed.topics.is_empty() && feed.asked.is_empty()))
    }

    pub fn add_link(&mut self, link: usize, address: Address) {
        self.feeds.push(Feed { link, address, topics: BTreeSet::new(), asked: VecDeque::new() });
    }

    /// Forgets a connection. Returns true if it led to the server of the channels.
    pub fn remove_link(&mut self, link: usize) -> bool {
        self.feeds.extract_if(.., |feed| feed.link == link).any(|feed| Some(feed.address) == self.main)
    }

    /// The requests, by connection, after which exactly these servers have a topic.
    pub fn assign(&mut self, topic: &Topic, servers: &[&Address]) -> Vec<(usize, Vec<u8>)> {
        let mut requests = Vec::new();
        for feed in &mut self.feeds {
            let ends = !servers.contains(&&feed.address);
            let is_changed = if ends { feed.topics.remove(topic) } else { feed.topics.insert(topic.clone()) };
            if is_changed {
                let mut request = Vec::new();
                encode_request(
                    &[NAMES[usize::from(ends)][topic.kind].to_uppercase().as_bytes(), &topic.name],
                    &mut request,
                );
                feed.asked.push_back((topic.clone(), ends));
                requests.push((feed.link, request));
            }
        }
        requests
    }

    /// Takes a message, a confirmation or an error of a server. Messages go to the client's `output`.
    pub fn hear(&mut self, link: usize, frame: &[u8], is_resp3: bool, output: &mut OutputBuffer) -> Heard {
        let Some(feed) = self.feeds.iter_mut().find(|feed| feed.link == link) else { return Heard::Nothing };
        if frame.starts_with(b"-") {
            let Some((topic, false)) = feed.asked.pop_front() else { return Heard::Nothing };
            feed.topics.remove(&topic);
            return match Redirection::read(frame) {
                Some(redirection) => Heard::Elsewhere(redirection),
                None if !self.topics.contains(&topic) => Heard::Nothing,
                None if self.change.as_ref().is_some_and(|change| change.added.contains(&topic)) => {
                    Heard::Refusal
                }
                None => Heard::Loss,
            };
        }
        let words = elements(frame).unwrap_or_default();
        let word = |index: usize| words.get(index).and_then(|word| bulk(word)).unwrap_or_default();
        let is_main = Some(&feed.address) == self.main.as_ref();
        if let Some(kind) =
            [&b"message"[..], b"pmessage", b"smessage"].iter().position(|name| *name == word(0))
        {
            let topic = Topic { kind, name: word(1).to_vec() };
            let channel = word(if kind == PATTERN { 2 } else { 1 });
            // All nodes of a cluster have the other messages.
            let is_unique = is_main || kind == SHARD || is_key_event(channel);
            let is_ending = self.change.as_ref().is_some_and(|change| change.added.is_empty());
            if is_unique && (is_ending || self.topics.contains(&topic)) {
                let early = self.change.as_mut().filter(|change| change.added.contains(&topic));
                let output = early.map_or(output, |change| &mut change.output);
                output.extend(if is_resp3 { b">" } else { b"*" });
                output.extend(&frame[1..]);
            }
            return Heard::Nothing;
        }
        let Some((kind, ends)) = kind_of(word(0)) else { return Heard::Nothing };
        let answered = (Topic { kind, name: word(1).to_vec() }, ends);
        if feed.asked.front() != Some(&answered) {
            // A node ends the shard channels of a slot that has moved.
            let is_lost = ends && feed.topics.remove(&answered.0);
            return if is_lost { Heard::Elsewhere(Redirection::Later) } else { Heard::Nothing };
        }
        feed.asked.pop_front();
        if !ends && let Some(change) = &mut self.change {
            change.unconfirmed.remove(&answered.0);
        }
        Heard::Nothing
    }
}
