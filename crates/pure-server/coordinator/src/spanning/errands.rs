//! The waits of a job outside of its attempts. Each sends requests to other nodes, and ends with their
//! replies.

use super::finding::{Finding, missing_scripts};
use super::libraries::{self, Codes};
use super::links::{LinkId, Owner};
use super::query::Query;
use super::replica_wait::ReplicaWait;
use super::search::Search;
use super::shipment::{Arrived, Shipment};
use super::{Surroundings, Tools, UNKNOWN, error_reply, record_blocked};
use crate::forwarding::{Operation, OperationKind, OperationReply};
use crate::surroundings::Below;
use shoal_protocol::SlotRanges;
use shoal_protocol::partners::needs_partners;
use shoal_protocol::scanner::bulk;
use shoal_spanning::{ALIVE_MS, Message, Peer};
use shoal_state_machine::Monotonic;
use shoal_upstream::resending::{Effect, may_send_again};

/// The time for the replies to WATCH, SCRIPT SHOW, FUNCTION LIST and YIELD.
const QUESTION_MS: u64 = 2000;

pub(super) struct Errand {
    owner: Owner,
    kind: Kind,
    began_at: Monotonic,
    wake_at: Monotonic,
}

enum Kind {
    /// One reply to WATCH is missing on each of these connections.
    Watching(Vec<LinkId>),
    Replicating(ReplicaWait),
    Shipped(Shipment),
    Finding(Finding),
    Querying(Box<Query>),
    Searching(Box<Search>),
    /// A primary sends its libraries.
    Fetching(LinkId),
    /// A blocked client goes first.
    Yielding(LinkId),
}

/// The end of an errand.
pub(super) enum Ending {
    /// An attempt can begin.
    Ready,
    /// The operation needs no attempt, and has this reply. No script has made it up.
    Answered(Vec<u8>),
    /// Another node has run the scripts. `outages` is that of [`crate::ShippedResults`].
    Shipped { replies: Vec<Vec<u8>>, outages: u64 },
    /// `None` if the primary has not sent them.
    Libraries(Option<Codes>),
}

impl Errand {
    /// Begins the errand that precedes or replaces the first attempt, if there is one.
    /// `coordinator` should coordinate the scripts.
    pub fn first(
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        owner: Owner,
        operations: &[Operation],
        coordinator: Option<Peer>,
    ) -> Option<Self> {
        let operation =
            operations.first().filter(|operation| operation.session(node.below().base).is_some())?;
        let kind = if operation.kind == OperationKind::Replicas {
            Kind::Replicating(ReplicaWait::begin(node, tools, owner, operation))
        } else if operation.kind == OperationKind::Query {
            Kind::Querying(Box::new(Query::new(node.below().base)))
        } else if operation.kind == OperationKind::Search {
            Kind::Searching(Box::new(Search::new(&node.below(), owner, operation)?))
        } else {
            let below = &mut node.below();
            let missing = missing_scripts(below, operations);
            if operation.kind == OperationKind::Watch {
                let keys = operation.requests.iter().flat_map(|(_, words)| words.iter().skip(1));
                Kind::Watching(tools.watches.add(below, &mut tools.links, owner, operation.client, keys))
            } else if missing.is_empty() {
                Kind::Shipped(Shipment::send(below, tools, owner, operations, coordinator?)?)
            } else {
                Kind::Finding(Finding::begin(below, &mut tools.links, owner, &missing))
            }
        };
        Some(Self::new(node.below().now.monotonic, owner, kind))
    }

    /// Returns `None` if no primary works.
    pub fn fetch_libraries(below: &mut Below<'_>, tools: &mut Tools, owner: Owner) -> Option<Self> {
        let link = libraries::ask(below, &mut tools.links, owner)?;
        Some(Self::new(below.now.monotonic, owner, Kind::Fetching(link)))
    }

    /// Sends YIELD, and waits for its reply.
    pub fn give_way(
        below: &mut Below<'_>,
        tools: &mut Tools,
        owner: Owner,
        peer: Peer,
        message: &Message,
    ) -> Self {
        let link = tools.links.take(below, peer);
        tools.links.send(below, link, owner, message);
        Self::new(below.now.monotonic, owner, Kind::Yielding(link))
    }

    /// The time at which `advance` must run again, unless a reply arrives earlier.
    pub fn wake_at(&self) -> Monotonic {
        self.wake_at
    }

    /// Returns `None` while replies are missing.
    pub fn advance(
        &mut self,
        node: &mut dyn Surroundings,
        tools: &mut Tools,
        operations: &[Operation],
    ) -> Option<Ending> {
        let owner = self.owner;
        let now = node.below().now.monotonic;
        let is_late = self.wake_at <= now;
        match &mut self.kind {
            Kind::Watching(open) => watch(&node.below(), tools, owner, &operations[0], open, is_late),
            Kind::Replicating(wait) => {
                if is_late && now.ms_since(self.began_at) >= ALIVE_MS && wait.has_reached_all() {
                    record_blocked(node, &operations[0]);
                }
                self.wake_at = now.plus_ms(ALIVE_MS);
                Some(Ending::Answered(wait.advance(node, &mut tools.links, owner, &operations[0])?))
            }
            Kind::Shipped(shipment) => {
                self.wake_at = now.plus_ms(ALIVE_MS);
                await_shipment(node, tools, owner, operations, shipment)
            }
            Kind::Querying(query) => {
                let reply = query.advance(&mut node.below(), &mut tools.links, owner, &operations[0]);
                self.wake_at = query.retry_at().unwrap_or(now.plus_ms(ALIVE_MS));
                let reply = reply?;
                Some(if needs_partners(&reply) {
                    Ending::Ready
                } else {
                    self.end_query(node, &operations[0], reply)
                })
            }
            Kind::Searching(search) => {
                let reply = search.advance(&mut node.below(), tools, &operations[0]);
                self.wake_at = search.wake_at(now);
                Some(self.end_query(node, &operations[0], reply?))
            }
            Kind::Finding(finding) => {
                finding.advance(&mut node.below(), &mut tools.links, owner, is_late).then_some(Ending::Ready)
            }
            &mut (Kind::Fetching(link) | Kind::Yielding(link)) => {
                let received = tools.links.receive(link, owner);
                if matches!(received, Ok(None)) && !is_late {
                    return None;
                }
                tools.links.release(now, link);
                Some(match self.kind {
                    Kind::Yielding(_) => Ending::Ready,
                    _ => {
                        Ending::Libraries(received.ok().flatten().and_then(|reply| libraries::parse(&reply)))
                    }
                })
            }
        }
    }

    fn end_query(&self, node: &mut dyn Surroundings, operation: &Operation, reply: Vec<u8>) -> Ending {
        super::slow_log::record_query(&mut node.below(), operation, self.began_at, &reply);
        Ending::Answered(reply)
    }

    fn new(now: Monotonic, owner: Owner, kind: Kind) -> Self {
        Self { owner, kind, began_at: now, wake_at: now.plus_ms(QUESTION_MS) }
    }
}

/// WATCH always succeeds. If a node has not taken it, EXEC fails.
fn watch(
    below: &Below<'_>,
    tools: &mut Tools,
    owner: Owner,
    operation: &Operation,
    open: &mut Vec<LinkId>,
    is_late: bool,
) -> Option<Ending> {
    const OK: &[u8] = b"+OK\r\n";
    let mut is_broken = false;
    open.retain(|&link| {
        let received = tools.links.receive(link, owner).transpose();
        is_broken |= received.as_ref().is_some_and(|reply| !reply.as_ref().is_ok_and(|reply| reply == OK));
        received.is_none()
    });
    if let Some(watch) = tools.watches.of(operation.client)
        && operation.session(below.base).is_some()
    {
        watch.is_broken |= is_broken || is_late && !open.is_empty();
    }
    (open.is_empty() || is_late).then(|| Ending::Answered(OK.to_vec()))
}

fn await_shipment(
    node: &mut dyn Surroundings,
    tools: &mut Tools,
    owner: Owner,
    operations: &[Operation],
    shipment: &Shipment,
) -> Option<Ending> {
    let below = &mut node.below();
    let is_abandoned = operations[0].session(below.base).is_none();
    let (ending, written) = match shipment.advance(below, &mut tools.links, owner, is_abandoned)? {
        Arrived::Nothing(delivery) if may_send_again(delivery, Effect::Possible) => {
            return Some(Ending::Ready);
        }
        Arrived::Replies(mut replies) if replies.len() >= operations.len() => {
            let written = replies.get(operations.len()).and_then(|slots| SlotRanges::parse(bulk(slots)?));
            let outages = outages_in(&replies, operations.len());
            replies.truncate(operations.len());
            (Ending::Shipped { replies, outages }, written.map(|slots| Vec::from_iter(slots.iter())))
        }
        _ => (
            Ending::Shipped { replies: vec![error_reply(&UNKNOWN); operations.len()], outages: u64::MAX },
            None,
        ),
    };
    if let Some((forwarding, below)) = node.forwarding() {
        forwarding.record_writes(&below, &operations[0], written.as_deref());
    }
    Some(ending)
}

/// Reads [`crate::ShippedResults::outages`] from the answer for `count` scripts. If an older node has omitted
/// that element, the errors must tell.
fn outages_in(answer: &[Vec<u8>], count: usize) -> u64 {
    let sent = answer.get(count + 1).and_then(|element| str::from_utf8(bulk(element)?).ok()?.parse().ok());
    let is_outage = |reply: &[u8]| matches!(OperationReply::of(reply), OperationReply::Outage(_));
    sent.unwrap_or_else(|| {
        answer[..count].iter().rev().fold(0, |bits, reply| bits << 1 | u64::from(is_outage(reply)))
    })
}
