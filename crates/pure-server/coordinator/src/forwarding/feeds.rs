//! Brings the key events of all shards to the subscribers on this node's forwarding port.
//!
//! ```text
//!  subscribers ─▶ this node's table of subscribers ◀── bus: published messages
//!                                                  ◀── one feed from each primary: key events
//! ```
//!
//! A feed subscribes to each channel or pattern once, whatever the number of subscribers is. The keys of this
//! node report through a feed too, so no event has two ways.

use super::peers::ClusterPeers;
use crate::requests::encoded;
use crate::surroundings::{Base, Below};
use shoal_server_core::{Channel, ClientCore, FEED_NAME, Handle};
use shoal_state_machine::Monotonic;
use shoal_upstream::layout::Address;
use shoal_upstream::replies::{Answer, bulk, elements};
use shoal_upstream::{Expected, LinkId, Upstream, is_key_event};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The longest time that SUBSCRIBE waits for a primary that is silent, but not known to be down.
const WAIT_MS: u64 = 250;
/// The time between two attempts to reach a primary.
const RETRY_MS: u64 = 250;
/// The time between two searches for topics without subscribers. A new topic stays at least this long.
const SWEEP_MS: u64 = 2000;

/// A channel or a pattern.
pub(super) type Topic = (Channel, Vec<u8>);

#[derive(Default)]
pub(super) struct Feeds {
    members: ClusterPeers,
    feeds: Vec<Feed>,
    /// The topics, each with the time from which clients no longer wait for its confirmation.
    topics: BTreeMap<Topic, Monotonic>,
    /// The clients that wait for confirmations, with their deadlines. Each client appears once.
    waiting: VecDeque<(Expected, Monotonic)>,
    sweep_at: Monotonic,
}

struct Feed {
    address: Address,
    link: Option<LinkId>,
    unconfirmed: BTreeSet<Topic>,
    /// The time of the next attempt, after a failure.
    retry_at: Option<Monotonic>,
    /// The cluster suspects the primary.
    is_failing: bool,
    /// The primary has not confirmed a topic since its last failure, refusal or delay.
    has_failed: bool,
}

impl Feeds {
    /// Subscribes to a topic on all primaries. Returns false while a client must wait for them.
    pub fn provide(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        upstream: &mut Upstream,
        topic: Topic,
    ) -> bool {
        let now = below.now.monotonic;
        if !self.topics.contains_key(&topic) {
            self.topics.insert(topic.clone(), now.plus_ms(WAIT_MS));
            for feed in &mut self.feeds {
                feed.unconfirmed.insert(topic.clone());
                feed.send(below.core_mut(), upstream, &request(&topic, true));
            }
            self.connect(below, upstream);
        }
        self.topics[&topic] <= now || self.awaited().all(|feed| !feed.unconfirmed.contains(&topic))
    }

    /// Gives this request an empty reply as soon as its topics are provided.
    pub fn wait(&mut self, now: Monotonic, expected: Expected) {
        self.waiting.push_back((expected, now.plus_ms(WAIT_MS)));
    }

    #[inline]
    pub fn wake_at(&self) -> Option<Monotonic> {
        let retries = self.feeds.iter().filter_map(|feed| feed.retry_at);
        let sweep_at = (!self.topics.is_empty()).then_some(self.sweep_at);
        retries.chain(sweep_at).chain(self.waiting.front().map(|&(_, deadline)| deadline)).min()
    }

    /// Follows the primaries, repeats failed attempts, and drops unused topics.
    pub fn work(&mut self, below: &mut Below<'_, impl Base + ?Sized>, upstream: &mut Upstream) {
        if self.topics.is_empty() && self.waiting.is_empty() {
            return;
        }
        if self.sweep_at <= below.now.monotonic {
            self.sweep(below, upstream);
        }
        self.connect(below, upstream);
        let now = below.now.monotonic;
        if self.waiting.front().is_some_and(|&(_, until)| until <= now) {
            for feed in &mut self.feeds {
                feed.has_failed |= feed.unconfirmed.iter().any(|topic| self.topics[topic] <= now);
            }
        }
        let is_complete = self.awaited().all(|feed| feed.unconfirmed.is_empty());
        while let Some((expected, _)) = self.waiting.pop_front_if(|(_, until)| is_complete || *until <= now) {
            upstream.answer(below.core_mut(), &expected, Answer::Reply(b""));
        }
    }

    /// Takes an event, a confirmation or an error. Ignores other connections.
    pub fn hear(&mut self, below: &mut Below<'_, impl Base + ?Sized>, link: LinkId, frame: &[u8]) {
        let Some(feed) = self.feeds.iter_mut().find(|feed| feed.link == Some(link)) else { return };
        if frame.starts_with(b"-") {
            feed.has_failed = true;
            feed.retry_at.get_or_insert(below.now.monotonic.plus_ms(RETRY_MS));
        }
        let words: Vec<&[u8]> = elements(frame).into_iter().flatten().filter_map(bulk).collect();
        match words[..] {
            [b"subscribe", name] => feed.confirm(&(Channel::Plain, name.to_vec())),
            [b"psubscribe", name] => feed.confirm(&(Channel::Pattern, name.to_vec())),
            // Other servers send published messages too.
            [b"message", name, _] if is_key_event(name) => deliver(below, Channel::Plain, name, &words),
            [b"pmessage", name, channel, _] if is_key_event(channel) => {
                deliver(below, Channel::Pattern, name, &words);
            }
            _ => {}
        }
    }

    /// Handles the end of a connection. Ignores other connections.
    pub fn lose(&mut self, now: Monotonic, link: LinkId) {
        if let Some(feed) = self.feeds.iter_mut().find(|feed| feed.link == Some(link)) {
            feed.link = None;
            feed.has_failed = true;
            feed.unconfirmed = self.topics.keys().cloned().collect();
            feed.retry_at = Some(now.plus_ms(RETRY_MS));
        }
    }

    /// The feeds for which new subscribers wait. Waiting for a primary that is down would only lose the
    /// events of the others.
    fn awaited(&self) -> impl Iterator<Item = &Feed> {
        self.feeds.iter().filter(|feed| !feed.is_failing && !feed.has_failed)
    }

    /// Gives each primary a feed, while there are topics.
    fn connect(&mut self, below: &mut Below<'_, impl Base + ?Sized>, upstream: &mut Upstream) {
        let now = below.now.monotonic;
        if self.members.follow(below.base) || self.feeds.is_empty() != self.topics.is_empty() {
            let primaries = self.members.iter().filter(|member| member.is_primary && !self.topics.is_empty());
            let mut former = std::mem::take(&mut self.feeds);
            for primary in primaries {
                let feed = match former.iter().position(|feed| feed.address == primary.address) {
                    Some(index) => former.swap_remove(index),
                    None => Feed::new(now, primary.address.clone(), self.topics.keys().cloned().collect()),
                };
                self.feeds.push(Feed { is_failing: primary.is_failing, ..feed });
            }
            for link in former.into_iter().filter_map(|feed| feed.link) {
                upstream.close_aside(below.core_mut(), link);
            }
        }
        for feed in &mut self.feeds {
            if feed.retry_at.take_if(|at| *at <= now).is_some() {
                feed.subscribe(below.core_mut(), upstream);
            }
        }
    }

    fn sweep(&mut self, below: &mut Below<'_, impl Base + ?Sized>, upstream: &mut Upstream) {
        let now = below.now.monotonic;
        self.sweep_at = now.plus_ms(SWEEP_MS);
        let is_unused = |(kind, name): &Topic, since: &mut Monotonic| {
            now.ms_since(*since) >= SWEEP_MS && subscribers(below.core(), *kind, name).is_empty()
        };
        for (topic, _) in Vec::from_iter(self.topics.extract_if(.., is_unused)) {
            for feed in &mut self.feeds {
                feed.unconfirmed.remove(&topic);
                feed.send(below.core_mut(), upstream, &request(&topic, false));
            }
        }
    }
}

impl Feed {
    fn new(now: Monotonic, address: Address, unconfirmed: BTreeSet<Topic>) -> Self {
        Self { address, link: None, unconfirmed, retry_at: Some(now), is_failing: false, has_failed: false }
    }

    fn confirm(&mut self, topic: &Topic) {
        self.unconfirmed.remove(topic);
        self.has_failed = false;
    }

    /// Asks for all topics that the primary has not confirmed.
    fn subscribe(&mut self, core: &mut ClientCore, upstream: &mut Upstream) {
        if self.link.is_none() {
            self.link = Some(upstream.open_aside(self.address.clone()));
            self.send(core, upstream, &encoded(&["CLIENT", "SETNAME", FEED_NAME]));
        }
        for topic in &self.unconfirmed {
            self.send(core, upstream, &request(topic, true));
        }
    }

    fn send(&self, core: &mut ClientCore, upstream: &mut Upstream, request: &[u8]) {
        if let Some(link) = self.link {
            upstream.send_aside(core, link, request);
        }
    }
}

fn request(topic: &Topic, is_wanted: bool) -> Vec<u8> {
    let (kind, name) = topic;
    let command = match (kind, is_wanted) {
        (Channel::Pattern, true) => "PSUBSCRIBE",
        (Channel::Pattern, false) => "PUNSUBSCRIBE",
        (_, true) => "SUBSCRIBE",
        (_, false) => "UNSUBSCRIBE",
    };
    encoded(&[command.as_bytes(), name])
}

/// The clients of the forwarding port that have a topic.
fn subscribers(core: &ClientCore, kind: Channel, name: &[u8]) -> Vec<Handle> {
    let mut clients = core.subscribers.listeners(kind, name);
    clients
        .retain(|&client| core.clients.session(client).is_some_and(|session| session.identity.is_forwarding));
    clients
}

fn deliver(below: &mut Below<'_, impl Base + ?Sized>, kind: Channel, name: &[u8], words: &[&[u8]]) {
    for client in subscribers(below.core(), kind, name) {
        below.core_mut().push_to(client, None, |reply| {
            reply.push(words.len());
            words.iter().for_each(|word| reply.bulk(word));
        });
    }
}
