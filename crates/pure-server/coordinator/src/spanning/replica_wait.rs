//! WAIT and WAITAOF on a forwarding port. Each primary to which the client has written waits for its own
//! replicas, and the lowest numbers are the reply.

use super::links::{LinkId, Links, Owner};
use super::{Surroundings, Tools, error_reply, owner_of};
use crate::forwarding::Operation;
use crate::surroundings::Below;
use shoal_protocol::encoded::{array_reply, integer, integer_reply};
use shoal_protocol::join::{Join, JoinKind, PartErrors};
use shoal_protocol::number::parse_i64;
use shoal_protocol::scanner::elements;
use shoal_protocol::{Command, CommandId, Request, errors};
use shoal_spanning::{Message, Peer, Verb};
use shoal_state_machine::Monotonic;

/// The time that a primary may need beyond the timeout of the client.
const SLACK_MS: u64 = 1000;

pub(super) struct ReplicaWait {
    shards: Vec<Shard>,
    ends_at: Option<Monotonic>,
    is_in_doubt: bool,
    /// The client has writes that no WAIT has confirmed.
    has_writes: bool,
}

struct Shard {
    peer: Peer,
    link: LinkId,
    /// The replies to COVER and to the command.
    replies: Vec<Vec<u8>>,
}

impl ReplicaWait {
    pub fn begin(
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        owner: Owner,
        operation: &Operation,
    ) -> Self {
        let unconfirmed = node
            .forwarding()
            .and_then(|(forwarding, mut below)| forwarding.unconfirmed(&mut below, operation.client));
        let below = &mut node.below();
        let now = below.now.monotonic;
        let words = Vec::from_iter(operation.requests.iter().flat_map(|(_, words)| words.iter()));
        let timeout_ms = words.last().and_then(|word| parse_i64(word)).and_then(|ms| u32::try_from(ms).ok());
        let ends_at = timeout_ms.filter(|ms| *ms > 0).map(|ms| now.plus_ms(u64::from(ms) + SLACK_MS));
        let has_writes = unconfirmed.as_ref().is_none_or(|(_, since)| since.is_some());
        let (slots, since) = unconfirmed.unwrap_or_default();
        let cover = Message {
            id: tools.new_id(),
            verb: Verb::Cover { age_ms: since.map_or(0, |since| now.ms_since(since)) },
        };
        let mut shards = Vec::new();
        for &slot in &slots {
            let Some(peer) = owner_of(below.view().map(AsRef::as_ref), slot) else { break };
            let link = tools.links.take(below, peer);
            tools.links.send(below, link, owner, &cover);
            tools.links.send_words(below, link, Some(owner), &words);
            shards.push(Shard { peer, link, replies: Vec::new() });
        }
        Self { is_in_doubt: slots.is_empty() || shards.len() < slots.len(), has_writes, shards, ends_at }
    }

    /// Whether each primary has taken the command, so that only replicas can delay it.
    pub fn has_reached_all(&self) -> bool {
        self.shards.iter().all(|shard| !shard.replies.is_empty())
    }

    /// Returns the reply at the end.
    pub fn advance(
        &mut self,
        node: &mut dyn Surroundings,
        links: &mut Links,
        owner: Owner,
        operation: &Operation,
    ) -> Option<Vec<u8>> {
        let below = &mut node.below();
        self.shards.iter_mut().for_each(|shard| self.is_in_doubt |= !shard.receive(below, links, owner));
        let is_complete = self.shards.iter().all(|shard| shard.replies.len() == 2);
        let is_gone = operation.session(below.base).is_none();
        if !(is_complete
            || self.is_in_doubt
            || is_gone
            || self.ends_at.is_some_and(|at| at <= below.now.monotonic))
        {
            return None;
        }
        for shard in &self.shards {
            if shard.replies.len() == 2 {
                links.release(below.now.monotonic, shard.link);
            } else {
                links.close(below, shard.link);
            }
        }
        let (command, words) = operation.requests.first()?;
        let is_aof = command.id == CommandId::Waitaof;
        let reply = if is_complete && !self.is_in_doubt {
            let mut join = Join::of_whole(
                if is_aof { JoinKind::Every } else { JoinKind::Lowest },
                self.shards.len(),
                PartErrors::Shown,
            );
            join.add_all(&Vec::from_iter(self.shards.iter().map(|shard| shard.replies[1].clone())))
                .into_reply()
        } else {
            no_replicas(command)
        };
        let replicas = elements(&reply).and_then(|numbers| numbers.last().copied()).unwrap_or(&reply);
        let is_met = integer(replicas)
            .zip(parse_i64(words.get(words.count() - 2)))
            .is_some_and(|(has, wanted)| has >= wanted.max(1));
        if let Some((forwarding, below)) = node.forwarding()
            && !is_gone
            && (is_met || self.is_in_doubt)
        {
            forwarding.record_wait(below.base, operation.client, self.is_in_doubt && self.has_writes);
        }
        Some(reply)
    }
}

impl Shard {
    /// Returns false if the node may lack the writes.
    fn receive(&mut self, below: &Below<'_>, links: &mut Links, owner: Owner) -> bool {
        while self.replies.len() < 2 {
            match links.receive(self.link, owner) {
                Ok(Some(reply)) => self.replies.push(reply),
                Ok(None) => break,
                Err(_) => return false,
            }
        }
        let is_replaced = below
            .view()
            .and_then(|view| view.node_by_name(&self.peer.0))
            .is_none_or(|node| node.slots.is_empty());
        !is_replaced && self.replies.first().is_none_or(|reply| reply == b"+OK\r\n")
    }
}

/// The reply inside of a transaction or script, which cannot wait. No replica has its writes yet.
pub(super) fn in_transaction(command: &Command, request: &Request<'_>) -> Vec<u8> {
    let numbers: Option<Vec<i64>> = request.iter().skip(1).map(parse_i64).collect();
    numbers.map_or_else(|| error_reply(&errors::NOT_AN_INTEGER), |_| no_replicas(command))
}

fn no_replicas(command: &Command) -> Vec<u8> {
    if command.id == CommandId::Waitaof {
        array_reply(&[integer_reply(0), integer_reply(0)])
    } else {
        integer_reply(0)
    }
}
