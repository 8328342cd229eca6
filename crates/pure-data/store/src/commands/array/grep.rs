//! ARGREP, which searches the elements of a range.

use super::{between, parse_index, read_range, regex, reply_index, reply_pair, take_limit};
use crate::context::KeyContext;
use crate::types::Array;
use memchr::memmem::Finder;
use shoal_protocol::glob::{self, Case};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use std::ops::ControlFlow;

const PREDICATES_MAX: usize = 250;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Exact,
    Match,
    Glob,
    Regex,
}

const KINDS: [(&str, Kind); 4] =
    [("EXACT", Kind::Exact), ("MATCH", Kind::Match), ("GLOB", Kind::Glob), ("RE", Kind::Regex)];

#[derive(Default)]
struct Search<'q> {
    predicates: Vec<(Kind, &'q [u8])>,
    needs_all: bool,
    ignores_case: bool,
    with_values: bool,
    limit: Option<usize>,
}

impl<'q> Search<'q> {
    fn take(arguments: &mut Arguments<'q>) -> Result<Self, ErrorReply> {
        let mut search = Self::default();
        while !arguments.is_empty() {
            if let Some(kind) = arguments.take_choice(KINDS) {
                let text = arguments.take_optional().ok_or(errors::SYNTAX)?;
                if search.predicates.len() == PREDICATES_MAX {
                    return Err(format!("ERR too many predicates, maximum is {PREDICATES_MAX}").into());
                }
                if kind == Kind::Regex {
                    regex::check_length(text)?;
                }
                search.predicates.push((kind, text));
            } else if let Some(needs_all) = arguments.take_choice([("AND", true), ("OR", false)]) {
                search.needs_all = needs_all;
            } else if arguments.take_option("LIMIT") {
                search.limit = Some(take_limit(arguments)?);
            } else if !arguments
                .take_flag([("NOCASE", &mut search.ignores_case), ("WITHVALUES", &mut search.with_values)])
            {
                return Err(errors::SYNTAX);
            }
        }
        if search.predicates.is_empty() { Err(errors::SYNTAX) } else { Ok(search) }
    }
}

enum Predicate<'q> {
    Exact(&'q [u8]),
    /// If the search ignores case, the needle has lower case.
    Match(Box<Finder<'q>>),
    Glob(&'q [u8]),
    Regex(Box<regex::Regex>),
}

impl<'q> Predicate<'q> {
    fn new(kind: Kind, text: &'q [u8], ignores_case: bool) -> Result<Self, ErrorReply> {
        Ok(match kind {
            Kind::Exact => Self::Exact(text),
            Kind::Match if ignores_case => {
                Self::Match(Box::new(Finder::new(&text.to_ascii_lowercase()).into_owned()))
            }
            Kind::Match => Self::Match(Box::new(Finder::new(text))),
            Kind::Glob => Self::Glob(text),
            Kind::Regex => Self::Regex(regex::Regex::of(text, ignores_case)?),
        })
    }

    #[inline]
    fn accepts(&mut self, text: &[u8], ignores_case: bool, scratch: &mut Vec<u8>) -> bool {
        match self {
            Self::Exact(wanted) if ignores_case => text.eq_ignore_ascii_case(wanted),
            Self::Exact(wanted) => text == *wanted,
            Self::Match(finder) if ignores_case => {
                scratch.clear();
                scratch.extend(text.iter().map(u8::to_ascii_lowercase));
                finder.find(scratch).is_some()
            }
            Self::Match(finder) => finder.find(text).is_some(),
            Self::Glob(pattern) => {
                glob::matches(pattern, text, if ignores_case { Case::Insensitive } else { Case::Sensitive })
            }
            Self::Regex(regex) => regex.is_match(text),
        }
    }
}

/// Reads an end of the range. `None` means the last element.
fn parse_end(word: &[u8]) -> Result<Option<u64>, ErrorReply> {
    match word {
        b"-" => Ok(Some(0)),
        b"+" => Ok(None),
        _ => parse_index(word).map(Some),
    }
}

pub(crate) fn argrep(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let first = parse_end(arguments.take()?)?;
    let last = parse_end(arguments.take()?)?;
    let Search { predicates, needs_all, ignores_case, with_values, limit } = Search::take(&mut arguments)?;
    let predicates = predicates.into_iter().map(|(kind, text)| Predicate::new(kind, text, ignores_case));
    let mut predicates: Vec<Predicate<'_>> = predicates.collect::<Result<_, _>>()?;
    let range_of = |array: &Array| between(first.unwrap_or(array.end() - 1), last.unwrap_or(array.end() - 1));
    let indexes = |array: &Array| range_of(array).0.end - range_of(array).0.start;
    let outcome = read_range(context, key, indexes, |array, reply| {
        let Some(array) = array else { return reply.array(0) };
        let (range, is_reversed) = range_of(array);
        let length = reply.deferred();
        let mut count = 0;
        let mut scratch = Vec::new();
        array.walk(range, is_reversed, |index, cell| {
            let is_found = cell.with_bytes(|text| {
                let accepts =
                    |predicate: &mut Predicate<'_>| predicate.accepts(text, ignores_case, &mut scratch);
                if needs_all {
                    predicates.iter_mut().all(accepts)
                } else {
                    predicates.iter_mut().any(accepts)
                }
            });
            match (is_found, with_values) {
                (false, _) => return ControlFlow::Continue(()),
                (true, false) => reply_index(reply, index),
                (true, true) => reply_pair(reply, index, cell),
            }
            count += 1;
            if Some(count) == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        reply.finish_array(length, count);
    });
    if let Some(Predicate::Regex(regex)) =
        predicates.into_iter().find(|one| matches!(one, Predicate::Regex(_)))
    {
        regex.keep();
    }
    outcome
}
