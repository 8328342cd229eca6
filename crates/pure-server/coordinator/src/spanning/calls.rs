//! Requests to several primaries, each on its own connection.

use super::links::{LinkId, Links, Owner};
use crate::surroundings::Below;
use shoal_cluster::NodeFlags;
use shoal_cluster::view::NodeFacts;
use shoal_protocol::ErrorCode;
use shoal_spanning::Peer;
use shoal_state_machine::Monotonic;

/// The time for the reply to a query without a timeout.
pub(super) const DAY_MS: u64 = 86_400_000;

/// The node, the connections and the database that the requests of one job use.
pub(super) struct CallContext<'a, 'b> {
    pub below: &'a mut Below<'b>,
    pub links: &'a mut Links,
    pub owner: Owner,
    pub database: usize,
}

/// The requests without a reply. Each has a note of the caller.
#[derive(Default)]
pub(super) struct Calls<T>(Vec<Call<T>>);

struct Call<T> {
    note: T,
    peer: Peer,
    link: LinkId,
    has_selected: bool,
    deadline: Monotonic,
}

impl<T> Calls<T> {
    pub fn new() -> Self {
        Self(Vec::new())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn send(
        &mut self,
        context: &mut CallContext<'_, '_>,
        peer: Peer,
        words: &[Vec<u8>],
        limit_ms: u64,
        note: T,
    ) {
        let link = context.links.take(context.below, peer);
        self.send_on(context, peer, link, words, limit_ms, note);
    }

    /// Uses a connection that the caller has taken and prepared.
    pub fn send_on(
        &mut self,
        context: &mut CallContext<'_, '_>,
        peer: Peer,
        link: LinkId,
        words: &[impl AsRef<[u8]>],
        limit_ms: u64,
        note: T,
    ) {
        let owner = Some(context.owner);
        context.links.send_words(context.below, link, owner, &["SELECT", &context.database.to_string()]);
        context.links.send_words(context.below, link, owner, words);
        let deadline = context.below.now.monotonic.plus_ms(limit_ms);
        self.0.push(Call { note, peer, link, has_selected: false, deadline });
    }

    /// The next request that has ended. It lacks a reply if its node has failed, or is late.
    pub fn next(&mut self, context: &mut CallContext<'_, '_>) -> Option<(T, Option<Vec<u8>>)> {
        let now = context.below.now.monotonic;
        let mut index = 0;
        while let Some(call) = self.0.get_mut(index) {
            let node = context.below.view().and_then(|view| view.node_by_name(&call.peer.0));
            match context.links.receive(call.link, context.owner) {
                Ok(None) if now < call.deadline && node.is_some_and(|node| !is_failing(node)) => index += 1,
                Ok(Some(reply)) if !call.has_selected && !reply.starts_with(b"-") => call.has_selected = true,
                Ok(Some(reply)) => {
                    context.links.release(now, call.link);
                    return Some((self.0.swap_remove(index).note, Some(reply)));
                }
                _ => {
                    context.links.close(context.below, call.link);
                    return Some((self.0.swap_remove(index).note, None));
                }
            }
        }
        None
    }

    /// Closes the connections of all open requests, so that their nodes stop the work.
    pub fn cancel(&mut self, context: &mut CallContext<'_, '_>) {
        self.0.drain(..).for_each(|call| context.links.close(context.below, call.link));
    }
}

pub(super) fn is_failing(node: &NodeFacts) -> bool {
    node.flags.has(NodeFlags::SUSPECTED | NodeFlags::FAILED)
}

/// Whether a later attempt can succeed after this reply, which says that the request has not run.
pub(super) fn is_passing(reply: &[u8]) -> bool {
    ErrorCode::of_reply(reply).is_some_and(ErrorCode::is_temporary)
}
