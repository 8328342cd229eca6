//! Requests to several primaries, each on its own connection.

use super::links::{LinkId, Links, Owner};
use crate::surroundings::Below;
use shoal_cluster::NodeFlags;
use shoal_cluster::view::NodeFacts;
use shoal_protocol::ErrorCode;
use shoal_protocol::scanner::bulk;
use shoal_server_core::ClientCore;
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
    awaited: Awaited,
    deadline: Monotonic,
}

/// The next reply on the connection of a call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaited {
    NodeId,
    Selection,
    Answer,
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

    /// Like [`Calls::send`], for an answer that does not show whose it is. The call fails if another node
    /// answers, such as one that has started empty at the same address.
    pub fn send_verified(
        &mut self,
        context: &mut CallContext<'_, '_>,
        peer: Peer,
        words: &[Vec<u8>],
        limit_ms: u64,
        note: T,
    ) {
        let link = context.links.take(context.below, peer);
        context.links.send_words(context.below, link, Some(context.owner), &["CLUSTER", "MYID"]);
        self.send_on(context, peer, link, words, limit_ms, note);
        if let Some(call) = self.0.last_mut() {
            call.awaited = Awaited::NodeId;
        }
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
        self.0.push(Call { note, peer, link, awaited: Awaited::Selection, deadline });
    }

    /// The next request that has ended. It lacks a reply if its node has failed, or is late.
    pub fn next(&mut self, context: &mut CallContext<'_, '_>) -> Option<(T, Option<Vec<u8>>)> {
        let now = context.below.now.monotonic;
        let mut index = 0;
        while let Some(call) = self.0.get_mut(index) {
            let node = context.below.view().and_then(|view| view.node_by_name(&call.peer.0));
            match context.links.receive(call.link, context.owner) {
                Ok(None) if now < call.deadline && node.is_some_and(|node| !is_failing(node)) => index += 1,
                Ok(Some(reply))
                    if call.awaited == Awaited::NodeId
                        && is_of_member(context.below.base.core(), call.peer, &reply) =>
                {
                    call.awaited = Awaited::Selection;
                }
                Ok(Some(reply)) if call.awaited == Awaited::Selection && !reply.starts_with(b"-") => {
                    call.awaited = Awaited::Answer;
                }
                Ok(Some(reply)) if call.awaited != Awaited::NodeId => {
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

/// Whether a reply to `CLUSTER MYID` can come from this member. Links have all permissions, so a member
/// refuses the question only if the cluster has renamed the command.
fn is_of_member(core: &ClientCore, peer: Peer, reply: &[u8]) -> bool {
    match bulk(reply) {
        Some(id) => id == peer.0,
        None => {
            ErrorCode::of_reply(reply) == Some(ErrorCode::UnknownCommand)
                && core.names.lookup(b"CLUSTER").is_none()
        }
    }
}

pub(super) fn is_failing(node: &NodeFacts) -> bool {
    node.flags.has(NodeFlags::SUSPECTED | NodeFlags::FAILED)
}

/// Whether a later attempt can succeed after this reply, which says that the request has not run.
pub(super) fn is_passing(reply: &[u8]) -> bool {
    ErrorCode::of_reply(reply).is_some_and(ErrorCode::is_temporary)
}
