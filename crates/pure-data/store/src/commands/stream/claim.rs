//! XCLAIM and XAUTOCLAIM, which give pending entries to another consumer.

use super::group_change::without_reply_if_long;
use super::{GroupTarget, Parts, ids, no_key_or_group, now_ms};
use crate::context::KeyContext;
use crate::long_read::{many_elements, sets_aside};
use crate::types::stream::{ConsumerId, Pending, Seeker, Stream, StreamId};
use arrayvec::ArrayVec;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors, number};

const INVALID_IDLE_OF_XCLAIM: ErrorReply = ErrorReply::new("ERR Invalid min-idle-time argument for XCLAIM");
const INVALID_IDLE_OF_XAUTOCLAIM: ErrorReply =
    ErrorReply::new("ERR Invalid min-idle-time argument for XAUTOCLAIM");
const INVALID_IDLE_OPTION: ErrorReply = ErrorReply::new("ERR Invalid IDLE option argument for XCLAIM");
const INVALID_TIME_OPTION: ErrorReply = ErrorReply::new("ERR Invalid TIME option argument for XCLAIM");
const INVALID_RETRYCOUNT: ErrorReply = ErrorReply::new("ERR Invalid RETRYCOUNT option argument for XCLAIM");
const COUNT_TOO_SMALL: ErrorReply = ErrorReply::new("ERR COUNT must be > 0");

/// The number of entries that XAUTOCLAIM visits for each entry that it may claim.
const ATTEMPTS: usize = 10;
/// XAUTOCLAIM takes this many pending entries from their list at once.
const VISITED_TOGETHER: usize = 64;

#[derive(Default)]
struct Claim {
    /// The minimum time since the last delivery, or 0 for any.
    min_idle_ms: i64,
    /// The new delivery time. By default it is the current time.
    delivered_ms: Option<i64>,
    /// The new number of deliveries. By default it increases by one, except with JUSTID.
    deliveries: Option<u64>,
    /// Also claim entries that are not pending.
    force: bool,
    /// Reply with the ids only.
    just_id: bool,
    /// The new last id of the group, if it is higher than the current one.
    last_id: StreamId,
}

impl Claim {
    fn parse(mut arguments: Arguments<'_>, min_idle_ms: i64, now_ms: i64) -> Result<Self, ErrorReply> {
        let mut claim = Self { min_idle_ms, ..Self::default() };
        while let Some(word) = arguments.take_optional() {
            let has_more = !arguments.is_empty();
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            let mut integer =
                |error: ErrorReply| number::parse_i64(arguments.take().unwrap_or_default()).ok_or(error);
            if is("FORCE") {
                claim.force = true;
            } else if is("JUSTID") {
                claim.just_id = true;
            } else if is("IDLE") && has_more {
                claim.delivered_ms = Some(now_ms.wrapping_sub(integer(INVALID_IDLE_OPTION)?));
            } else if is("TIME") && has_more {
                claim.delivered_ms = Some(integer(INVALID_TIME_OPTION)?);
            } else if is("RETRYCOUNT") && has_more {
                claim.deliveries = u64::try_from(integer(INVALID_RETRYCOUNT)?).ok();
            } else if is("LASTID") && has_more {
                claim.last_id = ids::strict(arguments.take()?)?;
            } else {
                return Err(ErrorReply::with_words("ERR Unrecognized XCLAIM option '{}'", &[word]));
            }
        }
        // A time from another clock may be in the future.
        claim.delivered_ms = claim.delivered_ms.filter(|at| (0..=now_ms).contains(at));
        Ok(claim)
    }

    /// The new state of a pending entry.
    fn applied(&self, pending: Pending, consumer: ConsumerId, now_ms: i64) -> Pending {
        Pending {
            consumer: Some(consumer),
            delivered_ms: self.delivered_ms.unwrap_or(now_ms),
            deliveries: self.deliveries.unwrap_or(if self.just_id {
                pending.deliveries
            } else {
                pending.next_deliveries()
            }),
        }
    }
}

fn parse_min_idle(word: &[u8], error: ErrorReply) -> Result<i64, ErrorReply> {
    number::parse_i64(word).map(|idle_ms| idle_ms.max(0)).ok_or(error)
}

/// Finds the group, which must exist.
fn find_group<'q>(
    context: &mut KeyContext<'_, '_>,
    key: &'q [u8],
    name: &'q [u8],
) -> Result<GroupTarget<'q>, ErrorReply> {
    let found = context.find_collection::<Stream>(key)?.ok_or_else(|| no_key_or_group(key, name))?;
    let stream = context.keyspace.collection::<Stream>(context.database_index, found);
    stream.group(name).map(|_| GroupTarget { key, name, found }).ok_or_else(|| no_key_or_group(key, name))
}

impl Parts<'_, '_, '_> {
    /// Gives an entry to a consumer.
    pub(super) fn claim(&mut self, id: StreamId, id_text: &[u8], pending: Pending, now_ms: i64) {
        self.group.deliver(id, pending);
        if let Some(consumer) = pending.consumer {
            self.group.consumer_mut(consumer).active_ms = Some(now_ms);
        }
        self.propagate_claim(id_text, pending);
        self.dirty += 1;
    }

    /// Removes a pending entry that was deleted from the stream.
    fn forget(&mut self, id: StreamId, id_text: &[u8], pending: Pending) {
        match pending.consumer {
            // A claim of a deleted stream entry removes the pending entry on replicas as well.
            Some(_) => self.propagate_claim(id_text, pending),
            None => self.propagate(&[b"XACK", self.key, self.name, id_text]),
        }
        self.group.release(id);
        self.dirty += 1;
    }
}

pub(crate) fn xclaim(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let consumer = arguments.take()?;
    let target = find_group(context, key, name)?;
    let min_idle_ms = parse_min_idle(arguments.take()?, INVALID_IDLE_OF_XCLAIM)?;
    let mut wanted = Vec::new();
    while let Some(word) = arguments.peek() {
        let Ok(id) = ids::strict(word) else { break };
        wanted.push((id, word));
        arguments.take()?;
    }
    let now_ms = now_ms(context);
    let claim = Claim::parse(arguments, min_idle_ms, now_ms)?;
    context.effects.propagate_effects_only();
    let last_id_moves = target.with(context, |parts| {
        let moves = claim.last_id > parts.group.last_id;
        parts.group.last_id = parts.group.last_id.max(claim.last_id);
        moves
    });
    let Some(consumer) = target.consumer(context, consumer) else { return Ok(()) };
    let length = context.reply.deferred();
    let claimed = target.with(context, |parts| {
        let dirty = parts.dirty;
        let claimed = claim_wanted(parts, &claim, &wanted, consumer, now_ms);
        // Each propagated claim includes the last id.
        // A separate command is needed only if there was no claim.
        if last_id_moves == Some(true) && parts.dirty == dirty {
            parts.propagate_last_id();
            parts.dirty += 1;
        }
        claimed
    });
    context.reply.finish_array(length, claimed.unwrap_or(0));
    Ok(())
}

/// Claims the requested entries and replies with them. Returns their number.
fn claim_wanted(
    parts: &mut Parts<'_, '_, '_>,
    claim: &Claim,
    wanted: &[(StreamId, &[u8])],
    consumer: ConsumerId,
    now_ms: i64,
) -> usize {
    let mut claimed = 0;
    let mut seeker = Seeker::new(parts.log);
    for &(id, id_text) in wanted {
        let before = parts.group.pending(id);
        let Some(entry) = seeker.find(id) else {
            if let Some(pending) = before {
                parts.forget(id, id_text, pending);
            }
            continue;
        };
        let pending = match before {
            Some(pending) if pending.is_idle_for(claim.min_idle_ms, now_ms) => pending,
            None if claim.force => Pending { consumer: None, delivered_ms: now_ms, deliveries: 1 },
            _ => continue,
        };
        parts.answer_with_entry(&entry, claim.just_id);
        parts.claim(id, id_text, claim.applied(pending, consumer, now_ms), now_ms);
        claimed += 1;
    }
    claimed
}

#[derive(Default)]
struct SearchOutcome {
    claimed: usize,
    /// Pending entries that were deleted from the stream.
    gone: Vec<StreamId>,
    /// The id at which the next call continues, or 0-0 at the end.
    next: StreamId,
}

pub(crate) fn xautoclaim(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    /// The default maximum number of claimed entries.
    const DEFAULT_COUNT: i64 = 100;
    /// The maximum count, which is the number of ids that fit into the address space of Redis.
    const COUNT_MAX: i64 = i64::MAX / size_of::<StreamId>() as i64;
    let key = arguments.take()?;
    let name = arguments.take()?;
    let consumer = arguments.take()?;
    let min_idle_ms = parse_min_idle(arguments.take()?, INVALID_IDLE_OF_XAUTOCLAIM)?;
    let start = ids::interval_start(arguments.take()?)?;
    let mut count = DEFAULT_COUNT;
    let mut just_id = false;
    while !arguments.is_empty() {
        if arguments.take_option("COUNT") {
            let given = number::parse_i64(arguments.take()?);
            count = given.filter(|count| (1..=COUNT_MAX).contains(count)).ok_or(COUNT_TOO_SMALL)?;
        } else if arguments.take_keyword("JUSTID") {
            just_id = true;
        } else {
            return Err(errors::SYNTAX);
        }
    }
    let target = find_group(context, key, name)?;
    let claim = Claim { min_idle_ms, just_id, ..Claim::default() };
    let count = count as usize;
    let idle = count_idle_if_many(context, &target, min_idle_ms, start, count);
    sets_aside(context, idle, [key]);
    context.effects.propagate_effects_only();
    let Some(consumer) = target.consumer(context, consumer) else { return Ok(()) };
    let now_ms = now_ms(context);
    without_reply_if_long(context, |context| {
        target.with(context, |parts| {
            let mark = parts.reply.output().mark();
            let outcome = claim_idle(parts, &claim, start, count, consumer, now_ms);
            let entries = parts.reply.output().split_off(mark);
            parts.reply.array(3);
            parts.reply.bulk(&outcome.next.text());
            parts.reply.array(outcome.claimed);
            parts.reply.output().extend(&entries);
            parts.reply.array(outcome.gone.len());
            outcome.gone.iter().for_each(|id| parts.answer(|reply| reply.bulk(&id.text())));
        });
    });
    Ok(())
}

/// The number of entries that XAUTOCLAIM will take, up to [`many_elements`].
/// It is 0 at once if they cannot be that many.
fn count_idle_if_many(
    context: &KeyContext<'_, '_>,
    target: &GroupTarget<'_>,
    min_idle_ms: i64,
    start: StreamId,
    count: usize,
) -> usize {
    let many = many_elements(context);
    let now_ms = now_ms(context);
    if count < many {
        return 0;
    }
    let stream = context.keyspace.collection::<Stream>(context.database_index, target.found);
    stream.group(target.name).map_or(0, |group| {
        let visited = group.pending_from(start).take(count.saturating_mul(ATTEMPTS));
        visited.filter(|(_, pending)| pending.is_idle_for(min_idle_ms, now_ms)).take(many).count()
    })
}

/// Claims idle entries from `start` on, and replies with them.
/// `count` is the maximum number of claimed and deleted entries.
fn claim_idle(
    parts: &mut Parts<'_, '_, '_>,
    claim: &Claim,
    start: StreamId,
    count: usize,
    consumer: ConsumerId,
    now_ms: i64,
) -> SearchOutcome {
    let mut outcome = SearchOutcome::default();
    let mut seeker = Seeker::new(parts.log);
    let mut attempts = count.saturating_mul(ATTEMPTS);
    let mut next = Some(start);
    while let Some(start) = next.take() {
        let visited: ArrayVec<_, VISITED_TOGETHER> =
            parts.group.pending_from(start).take(VISITED_TOGETHER.min(count + 1)).collect();
        for (id, pending) in visited {
            if attempts == 0 || outcome.claimed + outcome.gone.len() == count {
                return SearchOutcome { next: id, ..outcome };
            }
            attempts -= 1;
            next = id.next();
            let Some(entry) = seeker.find(id) else {
                parts.forget(id, &id.text(), pending);
                outcome.gone.push(id);
                continue;
            };
            if pending.is_idle_for(claim.min_idle_ms, now_ms) {
                parts.claim(id, &id.text(), claim.applied(pending, consumer, now_ms), now_ms);
                parts.answer_with_entry(&entry, claim.just_id);
                outcome.claimed += 1;
            }
        }
    }
    outcome
}
