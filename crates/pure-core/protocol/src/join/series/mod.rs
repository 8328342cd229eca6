//! The queries of time series by their labels, such as TS.MRANGE, TS.MGET and TS.QUERYINDEX.
//!
//! ```text
//!  client's words ─▶ part_words ─▶ each shard, without GROUPBY ─▶ join: sorts by key, then forms the groups
//! ```
//!
//! The handlers of one server use the same parser, reducers and writers. So both ways give the same bytes.

mod aggregate;
mod filter;
mod query;
mod write;

pub use aggregate::{Accumulator, Aggregator};
pub use filter::Filter;
pub use query::{AGGREGATORS_MAX, Aggregation, Grouping, Kind, Query, Range, Shown, parse_bounds};
pub use query::{BAD_AGGREGATION, parse_bucket};
pub use write::{
    Member, begin_item, begin_list, write_groups, write_labels, write_row, write_rows, write_value,
};

use crate::encoded::{integer, is_null};
use crate::number::parse_i64;
use crate::reply::{OutputBuffer, Reply};
use crate::scanner::{ReplyScanner, bulk};
use std::collections::BTreeMap;

/// The request for each shard. An invalid request stays as it is, so that the shards give its error.
pub fn part_words(words: &[&[u8]]) -> Vec<Vec<u8>> {
    let query = parse(words).map(|(_, query)| query).filter(|query| query.grouping.is_some());
    let Some(query) = query else { return words.iter().map(|word| word.to_vec()).collect() };
    // SELECTED_LABELS cannot name a label that looks like a keyword.
    let start = words[..3].iter().copied().chain([b"WITHLABELS".as_slice()]);
    start.chain(query.ungrouped_words).map(<[u8]>::to_vec).collect()
}

/// The reply of one server with all series, from the client's words and the replies to [`part_words`]. It has
/// the protocol version of those replies. Returns `None` if they do not fit the request.
pub fn join(words: &[&[u8]], replies: &[&[u8]]) -> Option<Vec<u8>> {
    let (kind, query) = parse(words)?;
    let resp3_mark = if kind.lists_words() { b'~' } else { b'%' };
    let mark = *replies.first()?.first().filter(|mark| [b'*', resp3_mark].contains(mark))?;
    let mut found = BTreeMap::new();
    for reply in replies {
        for element in elements(reply, mark)? {
            let series = Reported::read(element, kind, mark == b'%')?;
            found.entry(series.key).or_insert(series);
        }
    }
    let Some(grouping) = &query.grouping else {
        let mut joined = format!("{}{}\r\n", char::from(mark), found.len()).into_bytes();
        found.values().for_each(|series| joined.extend_from_slice(series.encoded));
        return Some(joined);
    };
    let mut members = Vec::new();
    for series in found.values() {
        if let Some(group) = series.label(grouping.label)? {
            members.push(Member { key: series.key, group, samples: series.samples()?.into_iter() });
        }
    }
    let mut output = OutputBuffer::new();
    write_groups(&mut Reply::new(&mut output, mark == resp3_mark), &query, grouping, members, 0);
    Some(output.to_vec())
}

/// The keys in the reply of a shard to [`part_words`]. The reply to TS.QUERYLABELS does not name them.
pub fn keys_in<'a>(words: &[&[u8]], reply: &'a [u8]) -> Option<Vec<&'a [u8]>> {
    let kind = Kind::of_command(words.first()?).filter(|kind| *kind != Kind::Labels)?;
    let mark = *reply.first()?;
    let key = |element| Reported::read(element, kind, mark == b'%').map(|series| series.key);
    elements(reply, mark)?.into_iter().map(key).collect()
}

fn parse<'a>(words: &'a [&'a [u8]]) -> Option<(Kind, Query<'a>)> {
    let (name, arguments) = words.split_first()?;
    let kind = Kind::of_command(name)?;
    Some((kind, Query::parse(kind, arguments).ok()?))
}

/// One series in the reply of a shard.
struct Reported<'a> {
    key: &'a [u8],
    /// The element of an array or a set, or the pair of a map.
    encoded: &'a [u8],
    /// The labels come first, and the samples last.
    fields: Vec<&'a [u8]>,
}

impl<'a> Reported<'a> {
    fn read(encoded: &'a [u8], kind: Kind, is_pair: bool) -> Option<Self> {
        if kind.lists_words() {
            return Some(Self { key: text(encoded)?, encoded, fields: Vec::new() });
        }
        let (key, fields) = named_fields(encoded, is_pair)?;
        let fields = if is_pair { elements(fields.first()?, b'*')? } else { fields };
        (fields.len() >= 2).then_some(Self { key, encoded, fields })
    }

    /// The value of a label. The inner `None` means that the series lacks it.
    fn label(&self, name: &[u8]) -> Option<Option<&'a [u8]>> {
        let labels = self.fields.first()?;
        let is_map = labels.starts_with(b"%");
        for pair in elements(labels, if is_map { b'%' } else { b'*' })? {
            let (own, values) = named_fields(pair, is_map)?;
            if own == name && !is_null(values.first()?) {
                return text(values.first()?).map(Some);
            }
        }
        Some(None)
    }

    fn samples(&self) -> Option<Vec<(i64, f64)>> {
        let sample = |row| {
            let [time, value] = elements(row, b'*')?.try_into().ok()?;
            Some((integer(time)?, std::str::from_utf8(text(value)?).ok()?.parse().ok()?))
        };
        elements(self.fields.last()?, b'*')?.into_iter().map(sample).collect()
    }
}

/// The first string of a pair of a map, or of an array, and the encoded values after it.
fn named_fields(encoded: &[u8], is_pair: bool) -> Option<(&[u8], Vec<&[u8]>)> {
    if is_pair {
        let (name, value) = encoded.split_at(value_bytes(encoded)?);
        return Some((text(name)?, vec![value]));
    }
    let fields = elements(encoded, b'*')?;
    let (name, values) = fields.split_first()?;
    Some((text(name)?, values.to_vec()))
}

/// The encoded elements of a reply that begins with `mark`. An element of a map is a name with its value.
fn elements(reply: &[u8], mark: u8) -> Option<Vec<&[u8]>> {
    let (line, mut rest) = reply.split_at(memchr::memchr(b'\n', reply)? + 1);
    let count = u64::try_from(parse_i64(line.strip_prefix(&[mark])?.strip_suffix(b"\r\n")?)?).ok()?;
    let mut elements = Vec::new();
    for _ in 0..count {
        let mut length = value_bytes(rest)?;
        if mark == b'%' {
            length += value_bytes(&rest[length..])?;
        }
        elements.push(rest.split_off(..length)?);
    }
    rest.is_empty().then_some(elements)
}

fn value_bytes(bytes: &[u8]) -> Option<usize> {
    ReplyScanner::default().end(bytes).ok()?
}

/// The content of a bulk string, a simple string or a double.
fn text(reply: &[u8]) -> Option<&[u8]> {
    match reply {
        [b'+' | b',', line @ ..] => line.strip_suffix(b"\r\n"),
        _ => bulk(reply),
    }
}
