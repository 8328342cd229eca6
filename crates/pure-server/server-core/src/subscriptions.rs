//! The subscriptions of clients: to channels, patterns and shard channels.

use crate::pattern_index::PatternIndex;
use std::collections::{BTreeMap, BTreeSet};

/// The kinds of subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Channel {
    Plain,
    Pattern,
    /// A channel of the slot that its name hashes to.
    Shard,
}

#[derive(Clone, Debug, Default)]
pub struct Subscriptions {
    channels: BTreeSet<Vec<u8>>,
    patterns: BTreeSet<Vec<u8>>,
    shard_channels: BTreeSet<Vec<u8>>,
    size_bytes: usize,
}

/// The memory of a subscription in addition to its name: in the session, and in the table of subscribers.
const SUBSCRIPTION_OVERHEAD_BYTES: usize = 96;

impl Subscriptions {
    pub fn of(&self, kind: Channel) -> &BTreeSet<Vec<u8>> {
        match kind {
            Channel::Plain => &self.channels,
            Channel::Pattern => &self.patterns,
            Channel::Shard => &self.shard_channels,
        }
    }

    fn of_mut(&mut self, kind: Channel) -> &mut BTreeSet<Vec<u8>> {
        match kind {
            Channel::Plain => &mut self.channels,
            Channel::Pattern => &mut self.patterns,
            Channel::Shard => &mut self.shard_channels,
        }
    }

    /// Adds or removes a subscription without [`Subscribers`], so this server delivers nothing for it.
    /// Returns false if nothing has changed.
    pub fn set(&mut self, kind: Channel, name: &[u8], is_wanted: bool) -> bool {
        let names = self.of_mut(kind);
        let is_changed = if is_wanted { names.insert(name.to_vec()) } else { names.remove(name) };
        let bytes = usize::from(is_changed) * (name.len() + SUBSCRIPTION_OVERHEAD_BYTES);
        self.size_bytes = if is_wanted { self.size_bytes + bytes } else { self.size_bytes - bytes };
        is_changed
    }

    /// Whether the client has no subscriptions.
    pub fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shard_channels.is_empty()
    }

    /// The number of subscriptions that a confirmation reports. Shard channels are counted separately.
    pub fn count(&self, kind: Channel) -> usize {
        match kind {
            Channel::Plain | Channel::Pattern => self.channels.len() + self.patterns.len(),
            Channel::Shard => self.shard_channels.len(),
        }
    }

    /// The approximate memory in bytes.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }
}

/// The subscriptions of all clients, by name. `Client` is the type that identifies a client.
#[derive(Debug)]
pub struct Subscribers<Client> {
    channels: BTreeMap<Vec<u8>, BTreeSet<Client>>,
    patterns: BTreeMap<Vec<u8>, BTreeSet<Client>>,
    shard_channels: BTreeMap<Vec<u8>, BTreeSet<Client>>,
    index: PatternIndex,
}

impl<Client> Default for Subscribers<Client> {
    fn default() -> Self {
        Self {
            channels: BTreeMap::new(),
            patterns: BTreeMap::new(),
            shard_channels: BTreeMap::new(),
            index: PatternIndex::default(),
        }
    }
}

impl<Client: Ord + Copy> Subscribers<Client> {
    fn of(&self, kind: Channel) -> &BTreeMap<Vec<u8>, BTreeSet<Client>> {
        match kind {
            Channel::Plain => &self.channels,
            Channel::Pattern => &self.patterns,
            Channel::Shard => &self.shard_channels,
        }
    }

    fn of_mut(&mut self, kind: Channel) -> &mut BTreeMap<Vec<u8>, BTreeSet<Client>> {
        match kind {
            Channel::Plain => &mut self.channels,
            Channel::Pattern => &mut self.patterns,
            Channel::Shard => &mut self.shard_channels,
        }
    }

    /// Subscribes a client. Returns false if the client was already subscribed.
    pub fn subscribe(&mut self, kind: Channel, name: &[u8], client: Client, own: &mut Subscriptions) -> bool {
        let is_new = own.set(kind, name, true);
        if is_new {
            if kind == Channel::Pattern {
                self.index.insert(name);
            }
            self.of_mut(kind).entry(name.to_vec()).or_default().insert(client);
        }
        is_new
    }

    /// Ends a subscription. Returns false if it did not exist.
    pub fn unsubscribe(
        &mut self,
        kind: Channel,
        name: &[u8],
        client: Client,
        own: &mut Subscriptions,
    ) -> bool {
        let was = own.set(kind, name, false);
        if was {
            let names = self.of_mut(kind);
            if let Some(clients) = names.get_mut(name) {
                clients.remove(&client);
                if clients.is_empty() {
                    names.remove(name);
                    if kind == Channel::Pattern {
                        self.index.remove(name);
                    }
                }
            }
        }
        was
    }

    pub fn remove(&mut self, client: Client, own: &mut Subscriptions) {
        for kind in [Channel::Plain, Channel::Pattern, Channel::Shard] {
            for name in own.of(kind).clone() {
                self.unsubscribe(kind, &name, client, own);
            }
        }
    }

    /// The clients with a subscription to exactly this name.
    pub fn listeners(&self, kind: Channel, name: &[u8]) -> Vec<Client> {
        self.each_listener(kind, name).collect()
    }

    /// Like [`Subscribers::listeners`], without a copy.
    pub fn each_listener(&self, kind: Channel, name: &[u8]) -> impl ExactSizeIterator<Item = Client> {
        self.of(kind).get(name).map(BTreeSet::iter).unwrap_or_default().copied()
    }

    /// The patterns that match a channel.
    pub fn matching(&self, channel: &[u8]) -> Vec<&[u8]> {
        self.index.matching(channel)
    }

    pub fn names(&self, kind: Channel) -> impl Iterator<Item = &[u8]> {
        self.of(kind).keys().map(Vec::as_slice)
    }

    pub fn name_count(&self, kind: Channel) -> usize {
        self.of(kind).len()
    }

    pub fn listener_count(&self, kind: Channel, name: &[u8]) -> usize {
        self.of(kind).get(name).map_or(0, BTreeSet::len)
    }

    /// Whether no client has subscriptions.
    pub fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shard_channels.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_come_and_go() {
        let mut all = Subscribers::default();
        let mut first = Subscriptions::default();
        let mut second = Subscriptions::default();
        assert!(all.subscribe(Channel::Plain, b"news", 1, &mut first));
        assert!(!all.subscribe(Channel::Plain, b"news", 1, &mut first));
        assert!(all.subscribe(Channel::Pattern, b"n*", 2, &mut second));
        assert!(all.subscribe(Channel::Shard, b"news", 2, &mut second));
        assert_eq!(all.listeners(Channel::Plain, b"news"), [1]);
        assert_eq!(all.matching(b"news"), [b"n*"]);
        assert_eq!(all.listeners(Channel::Shard, b"news"), [2]);
        assert_eq!((second.count(Channel::Plain), second.count(Channel::Shard)), (1, 1));
        assert!(second.size_bytes() > first.size_bytes());
        all.remove(2, &mut second);
        assert_eq!(second.size_bytes(), 0);
        assert!(second.is_empty() && all.matching(b"news").is_empty());
        assert!(all.unsubscribe(Channel::Plain, b"news", 1, &mut first));
        assert!(!all.unsubscribe(Channel::Plain, b"news", 1, &mut first));
        assert!(all.is_empty());
    }
}
