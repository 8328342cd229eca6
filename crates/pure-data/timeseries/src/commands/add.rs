//! The commands that add, change and delete samples.
//!
//! Three cases had another result in earlier releases. The commands in their files and streams keep that
//! result, see [`shoal_store::Access::has_first_meaning`].
//!
//! | case | first meaning | for clients and Redis | replicas get |
//! |---|---|---|---|
//! | `nan` and a number, with FIRST or LAST | the policy decides | the number stays | the fitting policy |
//! | IGNORE, if only the command has LAST | the sample is stored | it is ignored | nothing |
//! | a bucket closes, and its destination has a sample | the sample stays | it is replaced | its deletion |

use super::create::create_for_sample;
use super::numbers::{NOW, parse_sample, parse_time, respelled};
use super::options::Spelling;
use super::reopened::{Reopened, propagate_series};
use super::{Lookup, change, edit, options, partners, require_for_write};
use crate::rule::{Rule, Update};
use crate::samples::Samples;
use crate::series::{Series, Updates};
use crate::settings::Policy;
use crate::{Sample, errors};
use shoal_protocol::errors::wrong_arity;
use shoal_protocol::join::series::parse_bounds;
use shoal_protocol::number::parse_f64;
use shoal_protocol::{Arguments, ErrorReply, Outcome, OwnedRequest, Reply};
use shoal_store::context::{EventClass, Propagation};
use shoal_store::{Change, Found, KeyContext};

/// A new sample, with the facts of its command.
struct Addition<'a> {
    sample: Sample,
    /// Replaces the policy of the series.
    chosen: Option<Policy>,
    is_increment: bool,
    event: &'static str,
    /// The earlier samples of TS.MADD, which are not propagated yet.
    pending: &'a mut Option<OwnedRequest>,
}

/// The result of a new sample.
#[derive(Clone, Copy)]
enum Written {
    /// IGNORE has dropped it. This is the time of the last sample.
    Ignored(i64),
    /// A replica needs ON_DUPLICATE with this policy.
    Stored(Option<Policy>),
}

impl Written {
    /// Replies with a time. `word` is the client's text of the sample's time, which is quicker to copy.
    #[inline]
    fn reply(self, reply: &mut Reply<'_>, sample: Sample, word: &[u8]) {
        match self {
            Self::Ignored(last_ms) => reply.integer(last_ms),
            Self::Stored(_) if word == NOW => reply.integer(sample.time_ms),
            Self::Stored(_) => {
                let output = reply.output();
                output.extend(b":");
                output.extend(word);
                output.extend(b"\r\n");
            }
        }
    }
}

/// The bounds of a deletion, and the times whose buckets it can compute again.
struct Edges {
    from_ms: i64,
    to_ms: i64,
    /// The first and the last deleted sample.
    deleted_ms: [Option<i64>; 2],
    /// The sample that becomes the newest one.
    reopened_ms: Option<i64>,
}

impl Edges {
    fn of(samples: &Samples, from_ms: i64, to_ms: i64) -> Self {
        let first_ms =
            |from_ms, to_ms, is_reverse| Some(samples.scan(from_ms, to_ms, is_reverse).next()?.time_ms);
        let newest = samples.last().filter(|last| (from_ms..=to_ms).contains(&last.time_ms));
        Self {
            from_ms,
            to_ms,
            deleted_ms: [false, true].map(|is_reverse| first_ms(from_ms, to_ms, is_reverse)),
            reopened_ms: newest.and_then(|_| first_ms(0, from_ms - 1, true)),
        }
    }

    fn times_ms(&self, keeps_samples: impl Fn(&i64) -> bool) -> impl Iterator<Item = i64> {
        self.deleted_ms.into_iter().flatten().filter(keeps_samples).chain(self.reopened_ms)
    }
}

pub(crate) fn add(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let time = arguments.take()?;
    let value = arguments.take()?;
    let sample = parse_sample(context, time, value)?;
    let chosen = Spelling::read(context, |spelling| options::policy(arguments, "ON_DUPLICATE", spelling));
    // A replica could take a label for ON_DUPLICATE and its policy.
    let may_have_labels = arguments.remaining() > 2;
    let existing = context.find_for_write(key);
    // Redis does not read ON_DUPLICATE for a new series.
    let chosen = if existing.is_some() { chosen? } else { chosen.unwrap_or_default() };
    let found = match existing {
        Some(found) => found,
        None => create_for_sample(context, key, arguments)?,
    };
    prepare(context, found, key, sample)?;
    let addition = Addition { sample, chosen, is_increment: false, event: "ts.add", pending: &mut None };
    let written = write(context, found, key, addition)?;
    let text = if context.effects.skip_propagation { None } else { respelled(value) };
    if let Written::Stored(policy) = written
        && (existing.is_none()
            || time == NOW
            || policy != chosen
            || may_have_labels
            || text.is_some()
            || context.access.from_redis
            || !matches!(context.effects.propagation, Propagation::Verbatim))
    {
        propagate_add(context, key, sample.time_ms, text.as_ref().map_or(value, String::as_bytes), policy);
    }
    written.reply(context.reply, sample, time);
    Ok(())
}

pub(crate) fn madd(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    if !arguments.remaining().is_multiple_of(3) {
        return Err(wrong_arity("ts.madd"));
    }
    if context.is_bound_to_slots() {
        let words = Vec::from_iter(arguments.rest());
        let place = |&[key, time, _]: &[_; 3]| Some((key, parse_time(context, time).ok()?));
        partners::ask_for_samples(context, &Vec::from_iter(words.as_chunks().0.iter().filter_map(place)))?;
    }
    context.reply.array(arguments.remaining() / 3);
    let mut stored: Option<OwnedRequest> = None;
    while let Some(key) = arguments.take_optional() {
        let time = arguments.take()?;
        let value = arguments.take()?;
        let result = parse_sample(context, time, value).and_then(|sample| {
            let found = context.find_for_write(key).ok_or(errors::NOT_A_SERIES)?;
            let addition =
                Addition { sample, chosen: None, is_increment: false, event: "ts.add", pending: &mut stored };
            Ok((sample, write(context, found, key, addition)?))
        });
        match &result {
            Ok((sample, written)) => written.reply(context.reply, *sample, time),
            Err(error) => context.reply.error(error),
        }
        let text = if context.effects.skip_propagation { None } else { respelled(value) };
        let value = text.as_ref().map_or(value, String::as_bytes);
        match result {
            Ok((sample, Written::Stored(None))) if !context.effects.skip_propagation => {
                let request = stored.get_or_insert_with(|| OwnedRequest::new([b"TS.MADD"]));
                let mut time = itoa::Buffer::new();
                [key, time.format(sample.time_ms).as_bytes(), value]
                    .iter()
                    .for_each(|word| request.push(word));
            }
            Ok((sample, Written::Stored(policy))) => {
                stored.take().into_iter().for_each(|request| context.propagate_request_instead(request));
                propagate_add(context, key, sample.time_ms, value, policy);
            }
            _ => {}
        }
    }
    stored.into_iter().for_each(|request| context.propagate_request_instead(request));
    Ok(())
}

pub(crate) fn incrby(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    increment(context, arguments, 1.0, "ts.incrby")
}

pub(crate) fn decrby(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    increment(context, arguments, -1.0, "ts.decrby")
}

fn increment(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    sign: f64,
    command: &'static str,
) -> Outcome {
    let key = arguments.take()?;
    let amount = arguments.take()?;
    let step = sign * parse_f64(amount).ok_or(errors::BAD_INCREMENT)?;
    let chosen = Spelling::read(context, |spelling| Ok(options::after(arguments, "TIMESTAMP", spelling)))?;
    let time = chosen.map_or(Some(NOW), |rest| rest.peek()).ok_or(errors::BAD_TIME)?;
    let time_ms = parse_time(context, time)?;
    let found = match context.find_module_for_write::<Series>(key).map_err(|_| errors::WRONG_TYPE)? {
        Some(found) => found,
        None => create_for_sample(context, key, arguments)?,
    };
    let last = Lookup::new(context).at(found).samples.last().unwrap_or_default();
    // The clock can be behind after a failover.
    let time_ms = if chosen.is_none() { time_ms.max(last.time_ms) } else { time_ms };
    if time_ms < last.time_ms {
        return Err(errors::LATE_INCREMENT);
    }
    if last.value.is_nan() {
        return Err(errors::INCREMENT_OF_NAN);
    }
    let sample = Sample { time_ms, value: last.value + step };
    prepare(context, found, key, sample)?;
    let chosen = Some(Policy::Last);
    let addition = Addition { sample, chosen, is_increment: true, event: command, pending: &mut None };
    let written = write(context, found, key, addition)?;
    // The sum of opposite infinities is `nan`, and releases disagree whether that replaces a sample.
    if let Written::Stored(policy) = written
        && sample.value.is_nan()
    {
        propagate_add(context, key, time_ms, b"nan", policy);
    } else if matches!(written, Written::Stored(_)) && !context.effects.skip_propagation {
        let mut time = itoa::Buffer::new();
        let name = if sign > 0.0 { b"TS.INCRBY" } else { b"TS.DECRBY" };
        context.propagate_instead([name, key, amount, b"TIMESTAMP", time.format(time_ms).as_bytes()]);
    }
    written.reply(context.reply, sample, time);
    Ok(())
}

pub(crate) fn del(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let (from_ms, to_ms) = parse_bounds(arguments.take()?, arguments.take()?)?;
    let found = require_for_write(context, key)?;
    let edges = Edges::of(&Lookup::new(context).at(found).samples, from_ms, to_ms);
    partners::ask_destinations(context, found, key, &Vec::from_iter(edges.times_ms(|_| true)))?;
    if !context.access.from_primary {
        let lookup = Lookup::new(context);
        let series = lookup.at(found);
        if !can_delete(lookup, key, &series, &edges) {
            return Err(errors::EXPIRED_BUCKET);
        }
    }
    let reopened = match edges.reopened_ms.zip(edges.deleted_ms[0]) {
        Some((newest_ms, deleted_ms)) if context.access.from_primary => {
            let lookup = Lookup::new(context);
            Reopened::find(lookup, key, &lookup.at(found), newest_ms, deleted_ms)
        }
        _ => Vec::new(),
    };
    let mut updates = Updates::new();
    let mut count = 0;
    edit(context, found, key, |series| {
        count = series.remove(from_ms, to_ms, &mut updates);
        reopened.iter().for_each(|bucket| bucket.keep(series, &mut updates));
        change("ts.del").counted_as(count)
    });
    update_destinations(context, key, updates, &mut None);
    if !reopened.is_empty() {
        propagate_series(context, key);
    }
    context.reply.integer(count as i64);
    Ok(())
}

/// Must precede [`write()`] in a command with one sample.
#[inline(always)]
fn prepare(context: &mut KeyContext<'_, '_>, found: Found, key: &[u8], sample: Sample) -> Outcome {
    let has_rules = |series: &Series| !series.rules.is_empty();
    if context.is_bound_to_slots() && context.database().entry(found).value().module().is_some_and(has_rules)
    {
        partners::ask_for_samples(context, &[(key, sample.time_ms)])?;
    }
    Ok(())
}

/// Stores a sample under an existing key of any type.
#[inline(always)]
fn write(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    key: &[u8],
    addition: Addition<'_>,
) -> Result<Written, ErrorReply> {
    let Addition { mut sample, chosen, is_increment, event, pending } = addition;
    let entry = context.database().entry(found);
    let Some(series) = entry.value().module::<Series>() else { return Err(errors::NOT_A_SERIES) };
    let settings = series.samples.settings();
    let policy = chosen.or(settings.policy).unwrap_or_else(|| Policy::of_directive(&context.options.series));
    // A replica has other directives. So it gets the policy as ON_DUPLICATE, which must then disable IGNORE.
    let mut explicit = (chosen.is_some() || settings.policy.is_none()).then_some(policy);
    let series_has_last = settings.policy.map_or(chosen.is_none(), |own| own == Policy::Last);
    if policy == Policy::Last
        && (series_has_last || settings.has_ignore() && !context.access.has_first_meaning())
        && let Some(last) = series.samples.last().filter(|last| settings.is_close(*last, sample))
        && !is_destination(context, key, series)
    {
        if !series_has_last {
            context.note_result_of_sender();
        }
        return Ok(Written::Ignored(last.time_ms));
    }
    if sample.time_ms < series.samples.floor_ms() {
        return Err(errors::TOO_OLD);
    }
    let old = series.samples.value_at(sample.time_ms);
    let mut depends_on_sender = false;
    if let Some(old) = old {
        let preferred = policy.preferring_number(old, sample.value);
        // Shoal 0.4.0 has passed on its increments unchanged.
        let takes_policy =
            context.access.has_first_meaning() && (!is_increment || context.access.from_release_0_3);
        let decisive = if takes_policy { policy } else { preferred.unwrap_or(policy) };
        depends_on_sender = if is_increment { preferred.is_some() } else { decisive != policy };
        if preferred.is_some() {
            explicit = Some(decisive);
        }
        sample.value = decisive.resolve(old, sample.value)?;
    }
    if !series.rules.is_empty() && !context.access.from_primary {
        require_correctable(context, key, series, sample, old)?;
    }
    let mut updates = Updates::new();
    edit(context, found, key, |series| {
        series.put(sample, old, &mut updates);
        Change::QUIET
    });
    if depends_on_sender {
        context.note_result_of_sender();
    }
    if !updates.is_empty() {
        update_destinations(context, key, updates, pending);
    }
    // As in Redis, the event of the source follows those of its destinations.
    context.event(EventClass::Module, event, key);
    Ok(Written::Stored(explicit))
}

/// Refuses a late or changed sample if a rule would compute its bucket again without the expired samples.
fn require_correctable(
    context: &KeyContext<'_, '_>,
    key: &[u8],
    series: &Series,
    sample: Sample,
    old: Option<f64>,
) -> Outcome {
    let is_newest = series.samples.last().is_none_or(|last| last.time_ms < sample.time_ms);
    let is_same = old.is_some_and(|old| old.to_bits() == sample.value.to_bits());
    let lookup = Lookup::new(context);
    let is_passed = |rule: &Rule| {
        let span = rule.passed_bucket(&series.samples, sample.time_ms);
        span.is_some_and(|span| lookup.aggregate(key, &rule.destination, span.time_ms()).is_some())
    };
    if series.rules.iter().any(is_passed) {
        return Err(errors::PARTLY_EXPIRED);
    }
    let can_correct = |rule: &Rule| {
        let mut computed =
            rule.neighbours(&series.samples, sample.time_ms, sample.time_ms).chain([sample.time_ms]);
        rule.can_adjust(&series.samples, sample, old)
            || computed.all(|time_ms| is_whole(lookup, key, series, rule, time_ms))
    };
    let is_possible = is_newest
        || is_same
        || series.rules.iter().filter(|rule| lookup.may_feed(key, &rule.destination)).all(can_correct);
    is_possible.then_some(()).ok_or(errors::PARTLY_EXPIRED)
}

/// Whether the rules have all samples of the buckets that a deletion would compute again.
fn can_delete(lookup: Lookup<'_>, key: &[u8], series: &Series, edges: &Edges) -> bool {
    // The samples of a wrong clock have moved the retention beyond the present.
    let undoes_future = edges.from_ms > 0 && edges.to_ms == i64::MAX;
    lookup.rules(key, series).all(|rule| {
        let keeps_samples = |time_ms: &i64| {
            let span = rule.grid.span(*time_ms);
            span.time_ms() < edges.from_ms || edges.to_ms < span.last_ms
        };
        let has_deleted = edges.deleted_ms[0].is_some();
        let neighbours = has_deleted.then(|| rule.neighbours(&series.samples, edges.from_ms, edges.to_ms));
        let mut computed = edges.times_ms(keeps_samples).chain(neighbours.into_iter().flatten());
        (undoes_future || rule.grid.span(edges.from_ms).time_ms() >= series.samples.floor_ms())
            && computed.all(|time_ms| is_whole(lookup, key, series, rule, time_ms))
    })
}

fn is_whole(lookup: Lookup<'_>, key: &[u8], series: &Series, rule: &Rule, time_ms: i64) -> bool {
    rule.is_whole(&series.samples, time_ms, |time_ms| lookup.aggregate(key, &rule.destination, time_ms))
}

/// Whether a rule may fill a series. A node must not ignore a sample only because it lacks the source.
fn is_destination(context: &KeyContext<'_, '_>, key: &[u8], series: &Series) -> bool {
    let lookup = Lookup::new(context);
    series.source.as_deref().is_some_and(|source| {
        context.access.from_primary || !lookup.share_slot(key, source) || lookup.source(key, series).is_some()
    })
}

/// If this propagates a request, `pending` goes first, and the caller must propagate its command explicitly.
#[inline(never)]
fn update_destinations(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    updates: Updates,
    pending: &mut Option<OwnedRequest>,
) {
    for (name, update) in updates {
        let is_closing = matches!(update, Update::Closed(_));
        let update = match update {
            Update::Closed(closed) => close_bucket(context, key, &name, closed, pending),
            other => other,
        };
        let lookup = Lookup::new(context);
        if !lookup.share_slot(key, &name) {
            if lookup.feeds(key, &name) {
                partners::send(context, key, &name, update);
            }
            continue;
        }
        // This search deletes an expired key, even on replicas, which would otherwise still fill it.
        let Some(found) = context.find_for_write(&name) else { continue };
        if !Lookup::new(context).feeds(key, &name) {
            continue;
        }
        edit(context, found, &name, |destination| match (destination.apply(update), is_closing) {
            (false, _) => Change::NONE,
            (true, true) => change("ts.add:dest"),
            (true, false) => Change::QUIET,
        });
    }
}

/// The change of a destination for a bucket that has closed. The aggregate replaces a sample that the
/// destination already has. Replicas get the deletion of that sample, unless they replace it by themselves.
fn close_bucket(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    destination: &[u8],
    closed: Sample,
    pending: &mut Option<OwnedRequest>,
) -> Update {
    let lookup = Lookup::new(context);
    let Some(known) = lookup.aggregate(key, destination, closed.time_ms) else {
        return Update::Closed(closed);
    };
    let Some(source) = lookup.series(key) else { return Update::Closed(closed) };
    let completed =
        source.rule_for(destination).and_then(|rule| rule.replacement(&source.samples, closed, known));
    let is_other = known.to_bits() != closed.value.to_bits();
    let replaces = if context.access.from_redis {
        // Without older samples, the known one can be the aggregate that `Reopened` has kept.
        source.samples.settings().retention_ms == 0
            || source.samples.chunks(0, closed.time_ms).next().is_some()
    } else {
        !context.access.from_primary && completed.is_none()
    };
    if !is_other || !replaces {
        return completed.map_or(Update::Closed(closed), Update::Corrected);
    }
    if lookup.share_slot(key, destination) {
        pending.take().into_iter().for_each(|request| context.propagate_request_instead(request));
        let time = closed.time_ms.to_string();
        context.propagate_instead([b"TS.DEL", destination, time.as_bytes(), time.as_bytes()]);
    }
    context.note_result_of_sender();
    Update::Corrected(closed)
}

#[inline]
fn propagate_add(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    time_ms: i64,
    value: &[u8],
    policy: Option<Policy>,
) {
    if !context.effects.skip_propagation {
        let mut time = itoa::Buffer::new();
        let name = policy.map_or("", Policy::name).as_bytes();
        let words = [b"TS.ADD", key, time.format(time_ms).as_bytes(), value, b"ON_DUPLICATE", name];
        context.propagate_instead(&words[..if policy.is_some() { 6 } else { 4 }]);
    }
}
