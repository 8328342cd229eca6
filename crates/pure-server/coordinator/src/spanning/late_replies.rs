//! Gets the replies of a committed span from the successors of failed participants.
//!
//! A successor commits the prepared branch by itself, perhaps before the coordinator asks.
//! So it keeps the replies for some time.

use super::links::{LinkId, Links, Owner};
use super::owner_of;
use crate::surroundings::Below;
use shoal_spanning::{Answer, Attempt, Message, Peer, SpanId, Verb};
use shoal_state_machine::Monotonic;
use std::collections::VecDeque;

/// The time between two checks of the owner of a slot.
const ASK_MS: u64 = 50;
/// The limits of the replies that a successor keeps.
const KEPT_MS: u64 = 10_000;
const KEPT_MAX: usize = 4096;
const KEPT_MAX_BYTES: usize = 16 * 1024 * 1024;

/// The side of the coordinator. It repeats COMMIT at the present owner of one slot of each such participant.
pub(super) struct Inquiry {
    /// Each slot, with the node that has got the message.
    open: Vec<(u16, Option<(Peer, LinkId)>)>,
    ask_at: Monotonic,
    ends_at: Monotonic,
}

/// The side of a successor: the encoded replies of the branches that it has committed without their
/// connections.
#[derive(Default)]
pub struct KeptReplies {
    replies: VecDeque<(SpanId, Monotonic, Vec<u8>)>,
    size_bytes: usize,
}

impl Inquiry {
    pub fn new(now: Monotonic, ends_at: Monotonic, attempt: &Attempt) -> Self {
        Self { open: attempt.unanswered_slots().map(|slot| (slot, None)).collect(), ask_at: now, ends_at }
    }

    pub fn wake_at(&self) -> Monotonic {
        self.ask_at
    }

    /// Gives the attempt the replies that have arrived. Returns true at the end.
    pub fn advance(
        &mut self,
        below: &mut Below<'_>,
        links: &mut Links,
        owner: Owner,
        attempt: &mut Attempt,
    ) -> bool {
        let now = below.now.monotonic;
        let is_due = self.ask_at <= now;
        let is_over = self.ends_at <= now;
        if is_due {
            self.ask_at = now.plus_ms(ASK_MS);
        }
        self.open.retain_mut(|(slot, asked)| {
            let present = if is_over { None } else { owner_of(below.view().map(AsRef::as_ref), *slot) };
            if let Some((peer, link)) = asked.take() {
                match links.receive(link, owner) {
                    Ok(None) if present == Some(peer) => *asked = Some((peer, link)),
                    Ok(Some(reply)) => {
                        links.release(now, link);
                        match Answer::parse(&reply) {
                            Answer::Replies(replies) => attempt.add_late_replies(*slot, replies),
                            Answer::Refused(_) => return !is_over,
                            _ => {}
                        }
                        return false;
                    }
                    _ => links.close(below, link),
                }
            }
            if let Some(peer) = present
                && is_due
                && asked.is_none()
            {
                let link = links.take(below, peer);
                links.ask(below, link, owner, &Message { id: attempt.id(), verb: Verb::Commit(*slot) });
                *asked = Some((peer, link));
            }
            !is_over
        });
        self.open.is_empty()
    }
}

impl KeptReplies {
    /// Keeps a reply, unless the limits are reached.
    pub fn add(&mut self, now: Monotonic, id: SpanId, reply: Vec<u8>) {
        if self.replies.len() < KEPT_MAX && self.size_bytes + reply.len() <= KEPT_MAX_BYTES {
            self.size_bytes += reply.len();
            self.replies.push_back((id, now, reply));
        }
    }

    /// The reply of a span, if it is still kept.
    pub fn find(&self, id: SpanId) -> Option<&[u8]> {
        self.replies.iter().find(|(other, ..)| *other == id).map(|(.., reply)| reply.as_slice())
    }

    /// Drops the old replies. A replica drops all, because the failover may have undone their commits.
    pub(super) fn tick(&mut self, now: Monotonic, is_replica: bool) {
        while let Some((.., reply)) =
            self.replies.pop_front_if(|(_, at, _)| is_replica || now.ms_since(*at) > KEPT_MS)
        {
            self.size_bytes -= reply.len();
        }
    }
}
