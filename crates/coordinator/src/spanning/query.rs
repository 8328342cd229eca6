//! Asks all shards for the series with some labels, and joins their replies. It takes no locks, and a shard computes a long reply
//! on another thread. So each shard shows its own moment.
//!
//! Each primary says which slots its reply covers. Slots can move between two replies. So the query is repeated if a slot is
//! missing, or moves key by key. A key that one round has missed has arrived before the next one.

use super::calls::{Calls, DAY_MS, Line, is_failing};
use super::carrier::failover_ms;
use super::error_reply;
use super::links::{Links, Owner};
use crate::forwarding::Order;
use crate::surroundings::{Base, Below};
use shoal_protocol::encoded::integer;
use shoal_protocol::join::series;
use shoal_protocol::scanner::{bulk, elements};
use shoal_protocol::{ErrorReply, Reply, SlotRanges};
use shoal_server_core::Session;
use shoal_spanning::Peer;
use shoal_state_machine::Monotonic;

/// The pause before a round that follows a failure.
const RETRY_MS: u64 = 200;

/// The text is that of Redis.
pub const FORBIDDEN_SERIES: ErrorReply = ErrorReply::new(
    "ERR TSDB: current user doesn't have read permission to one or more keys that match the specified filter",
);
const SHARD_MISSING: ErrorReply = ErrorReply::new(
    "CLUSTERDOWN A shard has not answered the query. Its primary has failed, or refuses the login of this node",
);
const STRANGE_REPLY: ErrorReply = ErrorReply::new("ERR A query across shards needs Shoal on all primaries");

pub(super) struct Query {
    asked: Calls<()>,
    present: Round,
    earlier: Option<Round>,
    failing_since: Option<Monotonic>,
    next_round_at: Monotonic,
}

#[derive(Default)]
struct Round {
    replies: Vec<Vec<u8>>,
    slots: SlotRanges,
    has_open_slots: bool,
}

impl Query {
    pub fn new(now: Monotonic) -> Self {
        Self {
            asked: Calls::new(),
            present: Round::default(),
            earlier: None,
            failing_since: None,
            next_round_at: now,
        }
    }

    /// Returns the reply for the client at the end.
    pub fn advance(
        &mut self,
        below: &mut Below<'_>,
        links: &mut Links,
        owner: Owner,
        order: &Order,
    ) -> Option<Vec<u8>> {
        let database = order.session(below.base).map(|session| session.database);
        let line = &mut Line { below, links, owner, database: database.unwrap_or(0) };
        let ended =
            if database.is_some() { self.follow(line, order).unwrap_or_else(Some) } else { Some(Vec::new()) };
        ended.inspect(|_| self.asked.cancel(line))
    }

    /// The error is an encoded reply.
    fn follow(&mut self, line: &mut Line<'_, '_>, order: &Order) -> Result<Option<Vec<u8>>, Vec<u8>> {
        let now = line.below.now.monotonic;
        loop {
            if self.asked.is_empty() {
                if now < self.next_round_at {
                    return Ok(None);
                }
                self.ask(line, order);
            }
            while let Some(((), reply)) = self.asked.next(line) {
                reply.map(|reply| self.present.add(&reply)).transpose()?;
            }
            let below = &*line.below;
            if !self.asked.is_empty() {
                return Ok(None);
            }
            let (round, earlier) = (std::mem::take(&mut self.present), self.earlier.take());
            let rounds = match &earlier {
                _ if !round.has_open_slots && covers_all(below.base, &[&round]) => vec![&round],
                Some(earlier) if covers_all(below.base, &[&round, earlier]) => vec![&round, earlier],
                _ => Vec::new(),
            };
            if !rounds.is_empty() {
                return join(below.base, order, &rounds).map(Some).map_err(|error| error_reply(&error));
            }
            if now.ms_since(*self.failing_since.get_or_insert(now)) > failover_ms(below) {
                return Err(error_reply(&SHARD_MISSING));
            }
            self.next_round_at = now.plus_ms(if earlier.is_some() { RETRY_MS } else { 0 });
            self.earlier = Some(round);
        }
    }

    /// Begins a round, unless a shard is known to have no working primary.
    fn ask(&mut self, line: &mut Line<'_, '_>, order: &Order) {
        let (Some(view), Some(&Session { is_resp3, .. })) =
            (line.below.view().cloned(), order.session(line.below.base))
        else {
            return;
        };
        let owners = view.nodes.iter().filter(|node| !node.slots.is_empty());
        if owners.clone().any(is_failing) {
            return;
        }
        let words = series::part_words(&Vec::from_iter(order.requests[0].1.iter()));
        for node in owners {
            let peer = Peer(*node.id.as_bytes());
            let link = line.links.take(line.below, peer);
            line.links.send_words(line.below, link, None, &["CLIENT", "CAPA", "shard"]);
            if is_resp3 {
                line.links.send_words(line.below, link, None, &["HELLO", "3"]);
            }
            self.asked.send_on(line, (peer, link), &words, DAY_MS, ());
            if is_resp3 {
                line.links.send_words(line.below, link, None, &["HELLO", "2"]);
            }
        }
    }
}

impl Round {
    fn add(&mut self, reply: &[u8]) -> Result<(), Vec<u8>> {
        let parts = elements(reply).unwrap_or_default();
        let [slots, open, own] = parts[..] else {
            return match reply {
                _ if reply.starts_with(b"-LOADING ") => Ok(()),
                [b'-', ..] => Err(reply.to_vec()),
                _ => Err(error_reply(&STRANGE_REPLY)),
            };
        };
        let (Some(slots), Some(open)) = (bulk(slots), integer(open)) else {
            return Err(error_reply(&STRANGE_REPLY));
        };
        if own.starts_with(b"-") {
            return Err(own.to_vec());
        }
        // A node that has become a replica has no slots, and can have old data.
        if let Some(slots) = SlotRanges::parse(slots)
            .filter(|slots| !slots.is_empty())
            .or((open > 0).then(SlotRanges::default))
        {
            self.slots.add(&slots);
            self.has_open_slots |= open > 0;
            self.replies.push(own.to_vec());
        }
        Ok(())
    }
}

/// Begins the reply of this shard to a node that has sent `CLIENT CAPA shard`. The usual reply must follow.
pub fn begin_shard_reply(base: &dyn Base, reply: &mut Reply<'_>) {
    let view = base.view().filter(|_| !base.is_replica());
    let slots: SlotRanges =
        view.and_then(|view| view.my_facts()).iter().flat_map(|own| own.slots.iter()).collect();
    reply.array(3);
    reply.bulk(slots.with_commas().as_bytes());
    reply.integer(view.map_or(0, |view| view.migrating.len() + view.importing.len()) as i64);
}

fn covers_all(base: &dyn Base, rounds: &[&Round]) -> bool {
    let mut covered = SlotRanges::default();
    rounds.iter().for_each(|round| covered.add(&round.slots));
    let has_run = |(first, last, _): (u16, u16, _)| {
        covered.as_slice().iter().any(|&(from, to)| from <= first && last <= to)
    };
    !covered.is_empty() && base.view().is_some_and(|view| view.owners.runs().all(has_run))
}

fn join(base: &dyn Base, order: &Order, rounds: &[&Round]) -> Result<Vec<u8>, ErrorReply> {
    let session: &Session = order.session(base).ok_or(SHARD_MISSING)?;
    let replies = Vec::from_iter(rounds.iter().flat_map(|round| &round.replies).map(Vec::as_slice));
    let words = Vec::from_iter(order.requests[0].1.iter());
    if !base.core().is_unrestricted(session) {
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
