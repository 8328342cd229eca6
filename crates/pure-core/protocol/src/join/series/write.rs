//! Writes the samples, labels and groups in the replies of time series.

use super::{Accumulator, Aggregator, Grouping, Query, Shown};
use crate::number::whole;
use crate::reply::Reply;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::io::Write as _;

/// RESP2 shows values of these magnitudes without an exponent.
const PLAIN_MAGNITUDES: std::ops::Range<f64> = 1.0..1e16;
/// It shows these in the same way only if they need all 17 digits.
const LONG_MAGNITUDES: std::ops::Range<f64> = 1e16..1e17;

/// A series of a group.
#[derive(Debug)]
pub struct Member<'a, I> {
    pub key: &'a [u8],
    /// The value of the label that forms the groups.
    pub group: &'a [u8],
    /// The times and values, in the order of the query.
    pub samples: I,
}

/// Writes a time with its values.
pub fn write_row(reply: &mut Reply<'_>, time_ms: i64, values: &[f64]) {
    reply.array(1 + values.len());
    reply.integer(time_ms);
    values.iter().for_each(|value| write_value(reply, *value));
}

/// Writes the value of a sample.
pub fn write_value(reply: &mut Reply<'_>, value: f64) {
    if reply.is_resp3() { reply.double(value) } else { write_simple(reply, value) }
}

/// Writes an array of rows. It ends early if more than `max_bytes` are pending, unless that is 0. The server
/// disconnects such a client.
pub fn write_rows(
    reply: &mut Reply<'_>,
    rows: impl Iterator<Item = (i64, impl AsRef<[f64]>)>,
    max_bytes: usize,
) {
    let array = reply.deferred();
    let mut count = 0;
    for (time_ms, values) in rows {
        write_row(reply, time_ms, values.as_ref());
        count += 1;
        if max_bytes > 0 && reply.waiting_bytes() > max_bytes || reply.is_cut() {
            break;
        }
    }
    reply.finish_array(array, count);
}

/// Begins a list of named items. It is a map in RESP3, and an array of arrays in RESP2.
pub fn begin_list(reply: &mut Reply<'_>, count: usize) {
    if reply.is_resp3() { reply.map(count) } else { reply.array(count) }
}

/// Begins an item of such a list. Its `fields` must follow.
pub fn begin_item(reply: &mut Reply<'_>, name: &[u8], fields: usize) {
    if reply.is_resp3() {
        reply.bulk(name);
        reply.array(fields);
    } else {
        reply.array(1 + fields);
        reply.bulk(name);
    }
}

/// Writes the labels that a client has asked for.
pub fn write_labels<'l>(
    reply: &mut Reply<'_>,
    shown: Shown<'_>,
    labels: impl Iterator<Item = (&'l [u8], &'l [u8])> + Clone,
) {
    let write = |reply: &mut Reply<'_>, name: &[u8], value: Option<&[u8]>| {
        if !reply.is_resp3() {
            reply.array(2);
        }
        reply.bulk(name);
        reply.or_null(value, Reply::bulk);
    };
    match shown {
        Shown::None => begin_list(reply, 0),
        Shown::All => {
            begin_list(reply, labels.clone().count());
            labels.for_each(|(name, value)| write(reply, name, Some(value)));
        }
        Shown::Selected(names) => {
            begin_list(reply, names.len());
            for name in names {
                write(reply, name, labels.clone().find(|(own, _)| own == name).map(|(_, value)| value));
            }
        }
    }
}

/// Writes the reply of a query with GROUPBY. The members come in the order of their keys, which decides how
/// sums are rounded. [`write_rows`] describes `max_bytes`.
pub fn write_groups<I: Iterator<Item = (i64, f64)>>(
    reply: &mut Reply<'_>,
    query: &Query<'_>,
    grouping: &Grouping<'_>,
    members: Vec<Member<'_, I>>,
    max_bytes: usize,
) {
    let mut groups: BTreeMap<_, (Vec<_>, Vec<_>)> = BTreeMap::new();
    for member in members {
        groups.entry(member.group).or_default().extend([(member.key, member.samples)]);
    }
    begin_list(reply, groups.len());
    let reducer = grouping.reducer.name().as_bytes();
    for (value, (keys, samples)) in groups {
        let name = [grouping.label, b"=", value].concat();
        if reply.is_resp3() {
            begin_item(reply, &name, 4);
            write_labels(reply, query.shown, [(grouping.label, value)].into_iter());
            reply.map(1);
            reply.field("reducers").bulks([reducer]);
            reply.map(1);
            reply.field("sources").bulks(keys);
        } else {
            begin_item(reply, &name, 2);
            let sources = keys.join(&b',');
            let labels = [(grouping.label, value), (b"__reducer__", reducer), (b"__source__", &sources)];
            write_labels(reply, query.shown, labels.into_iter());
        }
        let rows = reduce(samples, grouping.reducer, query.range.is_reverse);
        write_rows(reply, rows.take(query.range.count), max_bytes);
    }
}

/// Merges series, and reduces the values that have the same time.
fn reduce(
    mut series: Vec<impl Iterator<Item = (i64, f64)>>,
    reducer: Aggregator,
    is_reverse: bool,
) -> impl Iterator<Item = (i64, [f64; 1])> {
    // The complement reverses the order, and is its own inverse.
    let rank = move |time_ms: i64| if is_reverse { !time_ms } else { time_ms };
    let count = series.len();
    let mut head = move |index: usize| {
        series[index].next().map(|(time_ms, value)| Reverse((rank(time_ms), index, value.to_bits())))
    };
    let mut heads: BinaryHeap<_> = (0..count).filter_map(&mut head).collect();
    std::iter::from_fn(move || {
        let Reverse((current, ..)) = *heads.peek()?;
        let mut accumulator = Accumulator::new(reducer);
        while let Some(&Reverse((_, index, bits))) = heads.peek().filter(|Reverse(next)| next.0 == current) {
            accumulator.add(f64::from_bits(bits));
            heads.pop();
            heads.extend(head(index));
        }
        let has_no_sum = reducer == Aggregator::Sum && accumulator.count == 0;
        Some((rank(current), [if has_no_sum { f64::NAN } else { accumulator.result() }]))
    })
}

/// Writes the shortest text that gives the same double again, such as `18`, `1.78` or `7.4E-1`.
fn write_simple(reply: &mut Reply<'_>, value: f64) {
    let is_plain = PLAIN_MAGNITUDES.contains(&value.abs());
    if is_plain && let Some(integer) = whole(value) {
        return reply.simple_bytes(itoa::Buffer::new().format(integer).as_bytes());
    }
    // The longest text has 24 bytes.
    let mut text = std::io::Cursor::new([0; 32]);
    let _ = match value {
        f64::INFINITY => write!(text, "Infinity"),
        f64::NEG_INFINITY => write!(text, "-Infinity"),
        _ if is_plain || value == 0.0 => write!(text, "{value}"),
        _ if LONG_MAGNITUDES.contains(&value.abs()) && !value.to_string().ends_with('0') => {
            write!(text, "{value}")
        }
        _ => write!(text, "{value:E}"),
    };
    reply.simple_bytes(&text.get_ref()[..text.position() as usize]);
}
