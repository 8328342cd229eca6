//! Asks all shards for the series with some labels, and joins their replies.
//! The query takes no locks, so each shard shows its own moment.
//!
//! A primary replies with all its matching series, its slots and the number of its open slots.
//! Slots that it no longer has are asked again at their next owner.
//!
//! While a slot moves key by key, a series can leave its source before the source replies, and reach its
//! target after the target has replied. The source does not name the target. So after a reply with open
//! slots, all primaries are asked for such *arrivals*. The join removes the duplicates.

use super::calls::{CallContext, DAY_MS, is_failing, is_passing};
use super::error_reply;
use super::links::{Links, Owner};
use super::sweep::{Assignment, Share, Sweep};
use crate::forwarding::Operation;
use crate::surroundings::{Base, Below};
use shoal_cluster::NodeFlags;
use shoal_protocol::encoded::integer;
use shoal_protocol::join::series;
use shoal_protocol::scanner::{bulk, elements};
use shoal_protocol::{CommandId, ErrorReply, Reply, SlotRanges, SlotSet};
use shoal_server_core::Session;
use shoal_spanning::Peer;
use shoal_spanning::gather::{Gaps, Gather, GatherError};
use shoal_state_machine::Monotonic;

/// The text is that of Redis.
pub const FORBIDDEN_SERIES: ErrorReply = ErrorReply::new(
    "NOPERM TSDB: current user doesn't have read permission to one or more keys that match the \
    specified filter",
);
const SHARD_MISSING: ErrorReply = ErrorReply::new(
    "CLUSTERDOWN A shard has not answered the query. Its primary has failed, or refuses the login of this node",
);
const SHARD_REFUSES: &str = "CLUSTERDOWN A shard refuses the query: {}";
const STRANGE_REPLY: ErrorReply = ErrorReply::new("ERR A query across shards needs Shoal on all primaries");

pub(super) struct Query {
    sweep: Sweep,
    /// The series of each shard, in the order of the replies.
    answers: Vec<Vec<u8>>,
    /// The next attempt asks for arrivals.
    wants_arrivals: bool,
}

/// The reply of a primary after `CLIENT CAPA shard`.
struct ShardReply<'a> {
    slots: SlotSet,
    has_open_slots: bool,
    series: &'a [u8],
}

impl Query {
    pub fn new(base: &dyn Base) -> Self {
        let sweep = Sweep::new(Gather::new(Gaps::Refused, None), assigned_slots(base));
        Self { sweep, answers: Vec::new(), wants_arrivals: false }
    }

    /// The time of the next attempt, unless the query waits for a reply.
    pub fn retry_at(&self) -> Option<Monotonic> {
        self.sweep.gather.retry_at()
    }

    /// Returns the reply for the client at the end.
    pub fn advance(
        &mut self,
        below: &mut Below<'_>,
        links: &mut Links,
        owner: Owner,
        operation: &Operation,
    ) -> Option<Vec<u8>> {
        let database = operation.session(below.base).map(|session| session.database);
        let context = &mut CallContext { below, links, owner, database: database.unwrap_or(0) };
        let reply = if database.is_some() {
            self.follow(context, operation).unwrap_or_else(Some)?
        } else {
            Vec::new()
        };
        self.sweep.cancel(context);
        Some(reply)
    }

    /// The error is an encoded reply.
    fn follow(
        &mut self,
        context: &mut CallContext<'_, '_>,
        operation: &Operation,
    ) -> Result<Option<Vec<u8>>, Vec<u8>> {
        while let Some((assignment, reply)) = self.sweep.next_reply(context, is_passing) {
            self.take(context.below.base, assignment.share, &ShardReply::read(&reply)?);
        }
        let mut assignments = self.sweep.take_due(context).map_err(failure_reply)?;
        if !assignments.is_empty() && std::mem::take(&mut self.wants_arrivals) {
            assignments.extend(primaries_without_slots(context.below.base));
        }
        for assignment in assignments {
            self.ask(context, operation, assignment);
        }
        if !self.sweep.has_ended(context).map_err(failure_reply)? {
            return Ok(None);
        }
        join(context.below.base, operation, &self.answers).map(Some).map_err(|error| error_reply(&error))
    }

    fn ask(&mut self, context: &mut CallContext<'_, '_>, operation: &Operation, assignment: Assignment) {
        let is_resp3 = operation.session(context.below.base).is_some_and(|session| session.is_resp3);
        let words = series::part_words(&Vec::from_iter(operation.requests[0].1.iter()));
        let link = context.links.take(context.below, assignment.peer);
        context.links.send_words(context.below, link, None, &["CLIENT", "CAPA", "shard"]);
        if is_resp3 {
            context.links.send_words(context.below, link, None, &["HELLO", "3"]);
        }
        self.sweep.send(context, link, assignment, &words, DAY_MS);
        if is_resp3 {
            context.links.send_words(context.below, link, None, &["HELLO", "2"]);
        }
    }

    fn take(&mut self, base: &dyn Base, share: Share, reply: &ShardReply<'_>) {
        // A node that has become a replica reports no slots, and can have old data.
        let is_useful = if share.slots.is_empty() {
            reply.has_open_slots || !reply.slots.is_empty()
        } else {
            !share.slots.is_disjoint(&reply.slots)
        };
        if is_useful {
            self.answers.push(reply.series.to_vec());
        }
        if is_useful && reply.has_open_slots && !share.is_arriving && !self.wants_arrivals {
            self.wants_arrivals = true;
            self.sweep.gather.want(Share { is_arriving: true, ..Share::of(assigned_slots(base)) });
        }
        let slots = share.slots.minus(&reply.slots);
        if !slots.is_empty() {
            self.sweep.gather.want(Share { slots, ..share });
        }
    }
}

impl<'a> ShardReply<'a> {
    /// The error is an encoded reply.
    fn read(reply: &'a [u8]) -> Result<Self, Vec<u8>> {
        if reply.starts_with(b"-") {
            return Err(reply.to_vec());
        }
        let parts = elements(reply).unwrap_or_default();
        let [slots, open, series] = parts[..] else { return Err(error_reply(&STRANGE_REPLY)) };
        let slots = bulk(slots).ok_or_else(|| error_reply(&STRANGE_REPLY))?;
        let open = integer(open).ok_or_else(|| error_reply(&STRANGE_REPLY))?;
        if series.starts_with(b"-") {
            return Err(series.to_vec());
        }
        Ok(Self {
            slots: SlotRanges::parse(slots).unwrap_or_default().to_set(),
            has_open_slots: open > 0,
            series,
        })
    }
}

/// Begins the reply of this shard to a node that has sent `CLIENT CAPA shard`. The usual reply must follow.
pub fn begin_shard_reply(base: &dyn Base, reply: &mut Reply<'_>) {
    let view = if base.is_replica() { None } else { base.view() };
    let slots: SlotRanges =
        view.and_then(|view| view.my_facts()).iter().flat_map(|own| own.slots.iter()).collect();
    reply.array(3);
    reply.bulk(slots.with_commas().as_bytes());
    reply.integer(view.map_or(0, |view| view.migrating.len() + view.importing.len()) as i64);
}

/// The slots that can have series. If no slot has an owner, the query waits for all of them.
fn assigned_slots(base: &dyn Base) -> SlotSet {
    let nodes = base.view().into_iter().flat_map(|view| &view.nodes);
    let slots = nodes.fold(SlotSet::empty(), |slots, node| slots.union(&node.slots));
    if slots.is_empty() { SlotSet::full() } else { slots }
}

/// A new primary has series before it owns its first slot. Its share is empty, so it is not asked again.
fn primaries_without_slots(base: &dyn Base) -> Vec<Assignment> {
    let nodes = base.view().into_iter().flat_map(|view| &view.nodes);
    let share = Share { is_arriving: true, ..Share::of(SlotSet::empty()) };
    nodes
        .filter(|node| node.flags.has(NodeFlags::PRIMARY) && !node.flags.has(NodeFlags::HANDSHAKE))
        .filter(|node| node.slots.is_empty() && !is_failing(node))
        .map(|node| Assignment { peer: Peer(*node.id.as_bytes()), share: share.clone() })
        .collect()
}

fn failure_reply(error: GatherError) -> Vec<u8> {
    let GatherError::Refused(refusal) = error else { return error_reply(&SHARD_MISSING) };
    let text = refusal.strip_prefix(b"-").unwrap_or(&refusal).trim_ascii_end();
    error_reply(&ErrorReply::with_words(SHARD_REFUSES, &[text]))
}

fn join(base: &dyn Base, operation: &Operation, answers: &[Vec<u8>]) -> Result<Vec<u8>, ErrorReply> {
    let session: &Session = operation.session(base).ok_or(SHARD_MISSING)?;
    // The join keeps the first copy of a series, which should be the newest.
    let replies = Vec::from_iter(answers.iter().rev().map(Vec::as_slice));
    let words = Vec::from_iter(operation.requests[0].1.iter());
    let (command, request) = &operation.requests[0];
    if command.id == CommandId::TsQuerylabels {
        // The replies do not tell which series they come from.
        base.core()
            .allows_every_key(session, command, &request.request())
            .then_some(())
            .ok_or(FORBIDDEN_SERIES)?;
    } else if !base.core().is_unrestricted(session) {
        for reply in &replies {
            let keys = series::keys_in(&words, reply).ok_or(STRANGE_REPLY)?;
            keys.iter()
                .all(|key| base.core().may_read(session, key))
                .then_some(())
                .ok_or(FORBIDDEN_SERIES)?;
        }
    }
    series::join(&words, &replies).ok_or(STRANGE_REPLY)
}
