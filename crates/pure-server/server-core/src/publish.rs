//! Delivers messages to the subscribers, and other output outside of replies.

use crate::client_core::ClientCore;
use crate::clients::Handle;
use crate::session::{Admission, Session};
use crate::subscriptions::Channel;
use shoal_protocol::{OutputBuffer, Reply, SharedBytes};

/// Subscribers share one copy of a message of this size.
/// For shorter ones, sending many pieces costs more than copying.
const SHARED_FROM_BYTES: usize = 1024;
/// A subscriber with this many waiting blocks gets copies in large blocks, because measuring its memory
/// visits each block.
const SHARING_BLOCKS_MAX: usize = 128;

/// The name of a link on which a forwarding node receives key events for all its subscribers.
pub const FEED_NAME: &str = "shoal-node-events";

/// The kinds of output for subscribers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum News {
    Message,
    ShardMessage,
    KeyEvent { is_replica: bool },
}

impl News {
    /// Messages reach each node on the bus. Key events reach a forwarding port through the feeds of the
    /// primaries. So each subscriber has one source for both.
    fn reaches(self, session: &Session) -> bool {
        match self {
            Self::Message | Self::ShardMessage => !is_feed(session),
            Self::KeyEvent { is_replica } => {
                !(session.identity.is_forwarding || is_replica && is_feed(session))
            }
        }
    }
}

fn is_feed(session: &Session) -> bool {
    session.admission == Admission::Link && session.name == FEED_NAME.as_bytes()
}

impl ClientCore {
    /// Delivers a message to the subscribers. `own` is the client whose command is running.
    /// Returns the number of receivers.
    pub fn deliver(
        &mut self,
        channel: &[u8],
        message: &[u8],
        is_sharded: bool,
        own: Option<(Handle, &mut Session)>,
    ) -> usize {
        self.spread(if is_sharded { News::ShardMessage } else { News::Message }, channel, message, own)
    }

    /// Delivers an event of this node's keys to the subscribers.
    pub fn deliver_key_event(
        &mut self,
        channel: &[u8],
        message: &[u8],
        is_replica: bool,
        own: Option<(Handle, &mut Session)>,
    ) {
        self.spread(News::KeyEvent { is_replica }, channel, message, own);
    }

    /// The number of clients with a subscription to exactly this name. Feeds are not clients.
    pub(crate) fn client_count(&self, kind: Channel, name: &[u8]) -> usize {
        if !self.config.cluster_enabled {
            return self.subscribers.listener_count(kind, name);
        }
        let sessions = self.subscribers.each_listener(kind, name).map(|client| self.clients.session(client));
        // Only the client of the running command is missing in the table.
        sessions.filter(|session| session.is_none_or(|session| News::Message.reaches(session))).count()
    }

    pub fn has_subscribers(&self) -> bool {
        !self.subscribers.is_empty()
    }

    /// The number of clients that a message would reach.
    pub fn count_receivers(&self, channel: &[u8], is_sharded: bool) -> usize {
        if is_sharded {
            return self.client_count(Channel::Shard, channel);
        }
        let patterns = self.subscribers.matching(channel).into_iter();
        let by_pattern: usize = patterns.map(|pattern| self.client_count(Channel::Pattern, pattern)).sum();
        self.client_count(Channel::Plain, channel) + by_pattern
    }

    fn spread(
        &mut self,
        news: News,
        channel: &[u8],
        message: &[u8],
        mut own: Option<(Handle, &mut Session)>,
    ) -> usize {
        if self.subscribers.is_empty() {
            return 0;
        }
        // Writing to a client changes no subscription.
        let subscribers = std::mem::take(&mut self.subscribers);
        let is_sharded = news == News::ShardMessage;
        let (kind, word) =
            if is_sharded { (Channel::Shard, "smessage") } else { (Channel::Plain, "message") };
        let listeners = subscribers.each_listener(kind, channel);
        let mut count = self.push_to_all(news, listeners, &mut own, &[word.as_bytes(), channel, message]);
        for pattern in if is_sharded { Vec::new() } else { subscribers.matching(channel) } {
            let listeners = subscribers.each_listener(Channel::Pattern, pattern);
            count += self.push_to_all(news, listeners, &mut own, &[b"pmessage", pattern, channel, message]);
        }
        self.subscribers = subscribers;
        count
    }

    /// Writes a message to those of these clients that it reaches, and returns their number.
    /// It is encoded once for each version of the protocol.
    fn push_to_all(
        &mut self,
        news: News,
        clients: impl ExactSizeIterator<Item = Handle>,
        own: &mut Option<(Handle, &mut Session)>,
        words: &[&[u8]],
    ) -> usize {
        let encode = |reply: &mut Reply<'_>| {
            reply.push(words.len());
            words.iter().for_each(|word| reply.bulk(word));
        };
        let is_alone = clients.len() == 1;
        let is_cluster = self.config.cluster_enabled;
        let mut count = 0;
        let mut encoded: [Option<SharedBytes>; 2] = [None, None];
        for handle in clients {
            let session = || self.clients.session(handle).or(own.as_ref().map(|(_, session)| &**session));
            if is_cluster && session().is_some_and(|session| !news.reaches(session)) {
                continue;
            }
            count += 1;
            self.push_to(handle, own.as_mut(), |reply| {
                if is_alone {
                    return encode(reply);
                }
                let bytes = encoded[usize::from(reply.is_resp3())].get_or_insert_with(|| {
                    let mut buffer = OutputBuffer::new();
                    encode(&mut Reply::new(&mut buffer, reply.is_resp3()));
                    buffer.to_vec().into()
                });
                if bytes.len() < SHARED_FROM_BYTES || reply.output().block_count() >= SHARING_BLOCKS_MAX {
                    reply.output().extend(bytes);
                } else {
                    reply.output().share(bytes);
                }
            });
        }
        count
    }

    /// Writes a message to the output of a client, outside of its replies.
    #[inline]
    pub fn push_to(
        &mut self,
        handle: Handle,
        own: Option<&mut (Handle, &mut Session)>,
        write: impl FnOnce(&mut Reply<'_>),
    ) {
        match own {
            // A message to the client of the running command follows the reply, so that it does not appear
            // inside the reply.
            Some((own_handle, session)) if *own_handle == handle => {
                // Only clients that speak RESP3 can run scripts while they have subscriptions.
                write(&mut Reply::new(&mut self.pushes_after_reply, session.is_resp3 || session.is_script));
            }
            _ => {
                if let Some(session) = self.clients.session_mut(handle) {
                    write(&mut session.reply());
                    let waiting_bytes = session.output.len();
                    self.clients.mark_pending(handle);
                    self.record_output(handle, waiting_bytes);
                }
            }
        }
    }
}
