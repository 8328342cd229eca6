//! The queue of messages to the bus thread.
//!
//! Clients can publish faster than the bus thread can send. Published messages can use
//! [`PUBLISHED_MAX_BYTES`], and further ones are dropped. All other messages are few: the executor sends them
//! at intervals, or waits for the answer.

use crate::executor_queue::{PUBLISHED_MAX_BYTES, publication_bytes};
use mio::Waker;
use shoal_cluster::{ClusterCommand, Input, LinkId, NodeMessage};
use shoal_node::LinkBuffer;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

pub(crate) enum ToBus {
    Message(NodeMessage),
    Command(u64, ClusterCommand),
    LinkBuffers(Sender<BTreeMap<LinkId, LinkBuffer>>),
    /// The result of saving nodes.conf.
    Saved(Input),
    Stop,
}

#[derive(Debug, Default)]
struct Published {
    /// The size of the published messages in the queue.
    waiting_bytes: AtomicUsize,
    /// The number of messages that were dropped since the bus thread last looked.
    dropped: AtomicU64,
}

#[derive(Clone)]
pub(crate) struct BusSender {
    sender: Sender<ToBus>,
    waker: Arc<Waker>,
    published: Arc<Published>,
}

pub(crate) struct BusReceiver {
    receiver: Receiver<ToBus>,
    published: Arc<Published>,
}

/// Creates the queue. `waker` wakes the poll of the bus thread.
pub(crate) fn bus_queue(waker: Arc<Waker>) -> (BusSender, BusReceiver) {
    let (sender, receiver) = channel();
    let published = Arc::new(Published::default());
    (BusSender { sender, waker, published: Arc::clone(&published) }, BusReceiver { receiver, published })
}

impl BusSender {
    /// Sends a message and wakes the bus thread. Returns false if the thread has ended.
    pub fn send(&self, message: ToBus) -> bool {
        let bytes = published_bytes(&message);
        if bytes > 0 {
            let waiting = self.published.waiting_bytes.load(Ordering::Relaxed);
            if waiting > 0 && waiting + bytes > PUBLISHED_MAX_BYTES {
                self.published.dropped.fetch_add(1, Ordering::Relaxed);
                return true;
            }
            self.published.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        let is_sent = self.sender.send(message).is_ok();
        if is_sent {
            let _ = self.waker.wake();
        }
        is_sent
    }
}

impl BusReceiver {
    /// Removes the first message, if there is one.
    pub fn next(&self) -> Option<ToBus> {
        let message = self.receiver.try_recv().ok()?;
        self.published.waiting_bytes.fetch_sub(published_bytes(&message), Ordering::Relaxed);
        Some(message)
    }

    /// The number of published messages that were dropped since the last call.
    pub fn take_dropped(&self) -> u64 {
        self.published.dropped.swap(0, Ordering::Relaxed)
    }
}

/// The memory for a published or sealed message, which can be dropped, or 0 for another message.
fn published_bytes(message: &ToBus) -> usize {
    match message {
        ToBus::Message(
            NodeMessage::Published { publication, .. } | NodeMessage::PublishedFor { publication, .. },
        ) => publication_bytes(publication),
        ToBus::Message(NodeMessage::Sealed { bytes, .. } | NodeMessage::Coordination { bytes, .. }) => {
            bytes.len() + size_of::<ToBus>()
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mio::{Poll, Token};
    use shoal_cluster::messages::Publication;

    fn published(bytes: usize) -> ToBus {
        let publication = Publication { channel: (*b"c").into(), message: vec![0; bytes].into() };
        ToBus::Message(NodeMessage::Published { publication, sharded: false })
    }

    #[test]
    fn published_messages_have_a_limit() {
        let poll = Poll::new().unwrap();
        let (sender, receiver) = bus_queue(Arc::new(Waker::new(poll.registry(), Token(0)).unwrap()));
        // A single message can be larger than the limit.
        assert!(sender.send(published(PUBLISHED_MAX_BYTES)));
        assert!(sender.send(published(1)) && sender.send(published(1)));
        assert!(sender.send(ToBus::Message(NodeMessage::Progress)));
        assert!(matches!(receiver.next(), Some(ToBus::Message(NodeMessage::Published { .. }))));
        assert!(matches!(receiver.next(), Some(ToBus::Message(NodeMessage::Progress))));
        assert!(receiver.next().is_none());
        assert_eq!((receiver.take_dropped(), receiver.take_dropped()), (2, 0));
        assert!(sender.send(published(1)));
        assert!(receiver.next().is_some());
        drop(receiver);
        assert!(!sender.send(ToBus::Stop));
    }
}
