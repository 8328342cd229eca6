//! Parses the queries of time series. As in Redis, options have any order, the first of two equal options
//! counts, and unknown words are ignored.

use super::{Aggregator, Filter};
use crate::errors;
use crate::number::{parse_f64, parse_i64};
use crate::reply::{ErrorReply, Outcome};
use std::ops::RangeInclusive;

/// The most aggregators of one query.
pub const AGGREGATORS_MAX: usize = 16;

pub const BAD_AGGREGATION: ErrorReply = ErrorReply::new("ERR TSDB: Couldn't parse AGGREGATION");

const RANGE_KEYWORDS: &[&str] = &[
    "LATEST",
    "FILTER_BY_TS",
    "FILTER_BY_VALUE",
    "COUNT",
    "ALIGN",
    "AGGREGATION",
    "BUCKETTIMESTAMP",
    "EMPTY",
];
const LABEL_KEYWORDS: &[&str] = &["WITHLABELS", "SELECTED_LABELS", "FILTER"];
/// The options that can follow the expressions of FILTER.
const LATE_KEYWORDS: &[&str] = &["GROUPBY", "EXCLUDEEMPTY"];

/// The commands that find series by their labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Range,
    ReverseRange,
    Get,
    Index,
    Labels,
}

impl Kind {
    const ALL: [Self; 5] = [Self::Range, Self::ReverseRange, Self::Get, Self::Index, Self::Labels];

    pub fn of_command(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.command().as_bytes().eq_ignore_ascii_case(name))
    }

    fn command(self) -> &'static str {
        ["ts.mrange", "ts.mrevrange", "ts.mget", "ts.queryindex", "ts.querylabels"][self as usize]
    }

    /// Whether the reply is a set of words.
    pub(super) fn lists_words(self) -> bool {
        matches!(self, Self::Index | Self::Labels)
    }
}

/// The options that choose and aggregate the samples of one series.
#[derive(Debug, Default)]
pub struct Range {
    /// The bounds are inclusive, and not negative.
    pub from_ms: i64,
    pub to_ms: i64,
    pub is_reverse: bool,
    pub is_latest: bool,
    /// The times of FILTER_BY_TS, in order. Those outside the bounds can be the neighbours of a bucket.
    pub times_ms: Option<Vec<i64>>,
    pub values: Option<RangeInclusive<f64>>,
    /// The most rows.
    pub count: usize,
    pub aggregation: Option<Aggregation>,
}

#[derive(Debug, Default)]
pub struct Aggregation {
    pub aggregators: Vec<Aggregator>,
    /// Above 0.
    pub bucket_ms: i64,
    pub alignment_ms: i64,
    /// The distance of the reported time from the start of its bucket.
    pub offset_ms: i64,
    pub reports_empty: bool,
}

/// The labels that a reply shows.
#[derive(Clone, Copy, Debug, Default)]
pub enum Shown<'a> {
    #[default]
    None,
    All,
    Selected(&'a [&'a [u8]]),
}

#[derive(Debug)]
pub struct Grouping<'a> {
    pub label: &'a [u8],
    pub reducer: Aggregator,
}

#[derive(Debug, Default)]
pub struct Query<'a> {
    pub range: Range,
    pub shown: Shown<'a>,
    pub filters: Vec<Filter<'a>>,
    pub grouping: Option<Grouping<'a>>,
    /// EXCLUDEEMPTY: the reply omits the series without a row.
    pub omits_empty: bool,
    /// The options of `range`, and then FILTER with its expressions.
    pub(super) ungrouped_words: Vec<&'a [u8]>,
}

impl Range {
    /// Parses the words after the key of TS.RANGE or TS.REVRANGE.
    ///
    /// # Errors
    /// The words are invalid.
    pub fn parse(words: &[&[u8]], is_reverse: bool) -> Result<Self, ErrorReply> {
        let mut parser = Parser { rest: words, ..Parser::default() };
        parser.range(&[RANGE_KEYWORDS], is_reverse)?;
        Ok(parser.query.range)
    }
}

impl<'a> Query<'a> {
    /// Parses the words after the name of the command.
    ///
    /// # Errors
    /// The words are invalid.
    pub fn parse(kind: Kind, words: &'a [&'a [u8]]) -> Result<Self, ErrorReply> {
        let mut parser = Parser { rest: words, command: kind.command(), ..Parser::default() };
        match kind {
            Kind::Index => return Ok(Self { filters: Filter::parse_all(words)?, ..Self::default() }),
            Kind::Labels => return Self::of_labels(words),
            Kind::Get => parser.options(&[&["LATEST"], LABEL_KEYWORDS])?,
            _ => {
                parser.range(&[RANGE_KEYWORDS, LABEL_KEYWORDS, LATE_KEYWORDS], kind == Kind::ReverseRange)?;
            }
        }
        let Parser { mut query, filter_words, .. } = parser;
        query.filters = match filter_words {
            [] if kind == Kind::Get => return Err(errors::wrong_arity(kind.command())),
            [] => return Err("ERR TSDB: missing FILTER argument".into()),
            [_] => return Err("ERR TSDB: missing labels for filter argument".into()),
            [_, expressions @ ..] => Filter::parse_all(expressions)?,
        };
        let has_columns = query.range.aggregation.as_ref().is_some_and(|own| own.aggregators.len() > 1);
        if has_columns && query.grouping.is_some() {
            return Err("ERR TSDB: GROUPBY is not allowed when multiple aggregators are specified".into());
        }
        if query.omits_empty && query.grouping.is_some() {
            return Err("ERR TSDB: EXCLUDEEMPTY is not allowed with GROUPBY".into());
        }
        query.ungrouped_words.extend(filter_words);
        Ok(query)
    }

    /// TS.QUERYLABELS shows all names, or the values of one selected label. It needs no filter.
    fn of_labels(words: &'a [&'a [u8]]) -> Result<Self, ErrorReply> {
        let (shown, rest) = match words {
            [kind, rest @ ..] if is_one_of(kind, &["LABELS"]) => (Shown::All, rest),
            [kind, _, rest @ ..] if is_one_of(kind, &["VALUES"]) => (Shown::Selected(&words[1..2]), rest),
            _ => return Err("ERR TSDB: expected LABELS, or VALUES and a label".into()),
        };
        let filters = match rest {
            [] => Vec::new(),
            [word, _, ..] if is_one_of(word, &["FILTER"]) => Filter::parse_all(&rest[1..])?,
            _ => return Err("ERR TSDB: expected FILTER and at least one expression".into()),
        };
        Ok(Self { shown, filters, ..Self::default() })
    }
}

/// Parses the inclusive bounds of a range.
///
/// # Errors
/// A word is not a time, nor the sign for an open end.
pub fn parse_bounds(from: &[u8], to: &[u8]) -> Result<(i64, i64), ErrorReply> {
    let from_ms = if from == b"-" { 0 } else { parse_time(from).ok_or("ERR TSDB: wrong fromTimestamp")? };
    let to_ms = if to == b"+" { i64::MAX } else { parse_time(to).ok_or("ERR TSDB: wrong toTimestamp")? };
    Ok((from_ms, to_ms))
}

/// Parses the two words after AGGREGATION. Returns the aggregators and the milliseconds of a bucket.
///
/// # Errors
/// The words are invalid.
pub fn parse_bucket(names: &[u8], duration: &[u8]) -> Result<(Vec<Aggregator>, i64), ErrorReply> {
    let bucket_ms = parse_i64(duration).ok_or(BAD_AGGREGATION)?;
    let mut aggregators = Vec::new();
    for name in names.split(|byte| *byte == b',') {
        if name.is_empty() {
            return Err("ERR TSDB: Empty aggregation type in list".into());
        }
        if aggregators.len() == AGGREGATORS_MAX {
            return Err("ERR TSDB: Too many aggregation types".into());
        }
        aggregators.push(Aggregator::named(name).ok_or("ERR TSDB: Unknown aggregation type")?);
    }
    if bucket_ms <= 0 {
        return Err("ERR TSDB: bucketDuration must be greater than zero".into());
    }
    Ok((aggregators, bucket_ms))
}

fn parse_time(word: &[u8]) -> Option<i64> {
    parse_i64(word).filter(|time_ms| *time_ms >= 0)
}

fn is_one_of(word: &[u8], keywords: &[&str]) -> bool {
    keywords.iter().any(|keyword| word.eq_ignore_ascii_case(keyword.as_bytes()))
}

#[derive(Default)]
struct Parser<'a> {
    rest: &'a [&'a [u8]],
    command: &'static str,
    query: Query<'a>,
    /// FILTER and its expressions.
    filter_words: &'a [&'a [u8]],
    /// These options need AGGREGATION, which can come later.
    alignment: Option<&'a [u8]>,
    bucket_time: Option<&'a [u8]>,
    reports_empty: bool,
}

impl<'a> Parser<'a> {
    fn range(&mut self, keywords: &[&[&'static str]], is_reverse: bool) -> Outcome {
        let [from, to] = self.take().ok_or(errors::SYNTAX)?;
        let (from_ms, to_ms) = parse_bounds(from, to)?;
        self.query.range = Range { from_ms, to_ms, is_reverse, count: usize::MAX, ..Range::default() };
        self.options(keywords)?;
        let Some(aggregation) = &mut self.query.range.aggregation else {
            let error = "ERR TSDB: ALIGN parameter can only be used with AGGREGATION";
            return self.alignment.map_or(Ok(()), |_| Err(error.into()));
        };
        aggregation.reports_empty = self.reports_empty;
        aggregation.alignment_ms = match self.alignment {
            None => 0,
            Some(word) if is_one_of(word, &["-", "start"]) => parse_time(from)
                .ok_or("ERR TSDB: start alignment can only be used with explicit start timestamp")?,
            Some(word) if is_one_of(word, &["+", "end"]) => parse_time(to)
                .ok_or("ERR TSDB: end alignment can only be used with explicit end timestamp")?,
            Some(word) => parse_time(word).ok_or("ERR TSDB: unknown ALIGN parameter")?,
        };
        aggregation.offset_ms = match self.bucket_time.unwrap_or(b"-") {
            word if is_one_of(word, &["-", "start"]) => 0,
            word if is_one_of(word, &["~", "mid"]) => aggregation.bucket_ms / 2,
            word if is_one_of(word, &["+", "end"]) => aggregation.bucket_ms,
            _ => return Err("ERR TSDB: unknown BUCKETTIMESTAMP parameter".into()),
        };
        Ok(())
    }

    fn options(&mut self, keywords: &[&[&'static str]]) -> Outcome {
        let keyword_of = |word: &[u8]| {
            keywords.iter().copied().flatten().copied().find(|keyword| is_one_of(word, &[keyword]))
        };
        let mut seen = Vec::new();
        while let words @ [word, rest @ ..] = self.rest {
            self.rest = rest;
            let Some(keyword) = keyword_of(word).filter(|keyword| !seen.contains(keyword)) else { continue };
            seen.push(keyword);
            match keyword {
                "WITHLABELS" => self.show(Shown::All)?,
                "SELECTED_LABELS" => match self.take_while(|word| keyword_of(word).is_none()) {
                    [] => return Err("ERR TSDB: SELECT_LABELS should have at least 1 parameter".into()),
                    names => self.show(Shown::Selected(names))?,
                },
                "FILTER" => {
                    let count = self
                        .take_while(|word| keyword_of(word).is_none_or(|own| !LATE_KEYWORDS.contains(&own)))
                        .len();
                    self.filter_words = &words[..=count];
                }
                "GROUPBY" => self.grouping()?,
                "EXCLUDEEMPTY" => self.query.omits_empty = true,
                _ => {
                    self.range_option(keyword)?;
                    self.query.ungrouped_words.extend(&words[..words.len() - self.rest.len()]);
                }
            }
        }
        Ok(())
    }

    fn range_option(&mut self, keyword: &str) -> Outcome {
        match keyword {
            "LATEST" => self.query.range.is_latest = true,
            "EMPTY" => self.reports_empty = true,
            "ALIGN" => self.alignment = Some(self.take::<1>().ok_or("ERR TSDB: unknown ALIGN parameter")?[0]),
            "BUCKETTIMESTAMP" => {
                let [word] = self.take().ok_or("ERR TSDB: unknown BUCKETTIMESTAMP parameter")?;
                self.bucket_time = Some(word);
            }
            "COUNT" => {
                let [word] = self.take().ok_or("ERR TSDB: COUNT argument is missing")?;
                let count = parse_i64(word).ok_or("ERR TSDB: Couldn't parse COUNT")?;
                let count = usize::try_from(count).ok().filter(|count| *count > 0);
                self.query.range.count = count.ok_or("ERR TSDB: Invalid COUNT value")?;
            }
            "FILTER_BY_VALUE" => {
                let [min, max] =
                    self.take().ok_or("ERR TSDB: FILTER_BY_VALUE one or more arguments are missing")?;
                let min = parse_f64(min).ok_or("ERR TSDB: Couldn't parse MIN")?;
                self.query.range.values = Some(min..=parse_f64(max).ok_or("ERR TSDB: Couldn't parse MAX")?);
            }
            "FILTER_BY_TS" => {
                let words = self.take_while(|word| parse_time(word).is_some());
                if words.is_empty() {
                    return Err("ERR TSDB: FILTER_BY_TS one or more arguments are missing".into());
                }
                let mut times_ms: Vec<_> = words.iter().filter_map(|word| parse_time(word)).collect();
                times_ms.sort_unstable();
                self.query.range.times_ms = Some(times_ms);
            }
            _ => {
                let [names, duration] = self.take().ok_or(BAD_AGGREGATION)?;
                let (aggregators, bucket_ms) = parse_bucket(names, duration)?;
                self.query.range.aggregation =
                    Some(Aggregation { aggregators, bucket_ms, ..Aggregation::default() });
            }
        }
        Ok(())
    }

    fn show(&mut self, shown: Shown<'a>) -> Outcome {
        match std::mem::replace(&mut self.query.shown, shown) {
            Shown::None => Ok(()),
            _ => Err("ERR TSDB: cannot accept WITHLABELS and SELECT_LABELS together".into()),
        }
    }

    fn grouping(&mut self) -> Outcome {
        let words = self.take().filter(|[_, keyword, _]| is_one_of(keyword, &["REDUCE"]));
        let [label, _, name] = words.ok_or_else(|| errors::wrong_arity(self.command))?;
        let needs_times = [Aggregator::First, Aggregator::Last, Aggregator::Twa];
        let reducer = Aggregator::named(name).filter(|reducer| !needs_times.contains(reducer));
        self.query.grouping =
            Some(Grouping { label, reducer: reducer.ok_or("ERR TSDB: Invalid reducer type")? });
        Ok(())
    }

    fn take<const N: usize>(&mut self) -> Option<[&'a [u8]; N]> {
        let (words, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*words)
    }

    fn take_while(&mut self, belongs: impl Fn(&[u8]) -> bool) -> &'a [&'a [u8]] {
        let (words, rest) = self.rest.split_at(self.rest.iter().take_while(|word| belongs(word)).count());
        self.rest = rest;
        words
    }
}
