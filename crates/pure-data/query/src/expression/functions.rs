//! The table of functions.

use super::{NOT_A_NUMBER, text, time};
use crate::limits::Meter;
use crate::value::Value;
use chrono::{DateTime, Datelike, Timelike, Utc};
use shoal_protocol::number::parse_f64;
use shoal_protocol::{ErrorReply, Outcome};
use shoal_store::geohash::Point;
use std::borrow::Cow;
use std::ops::RangeInclusive;

const MATCHED_TERMS_MAX: usize = 100;
const ARGUMENTS_MAX: usize = 1024;

static FUNCTIONS: &[Function] = &[
    row("exists", 1..=1, Body::Exists),
    row("case", 3..=3, Body::Case),
    row("matched_terms", 0..=1, Body::MatchedTerms),
    row("log", 1..=1, Body::Number(f64::ln)),
    row("log2", 1..=1, Body::Number(f64::log2)),
    row("exp", 1..=1, Body::Number(f64::exp)),
    row("sqrt", 1..=1, Body::Number(f64::sqrt)),
    row("abs", 1..=1, Body::Number(f64::abs)),
    row("ceil", 1..=1, Body::Number(f64::ceil)),
    row("floor", 1..=1, Body::Number(f64::floor)),
    row("upper", 1..=1, Body::General(text::upper)),
    row("lower", 1..=1, Body::General(text::lower)),
    row(
        "startswith",
        2..=2,
        Body::General(|call| Ok(Value::truth(call.text(0)?.starts_with(call.text(1)?)))),
    ),
    row("contains", 2..=2, Body::General(text::count_occurrences)),
    row("strlen", 1..=1, Body::General(|call| Ok(Value::Number(call.text(0)?.len() as f64)))),
    row("substr", 3..=3, Body::General(text::substring)),
    row("format", 1..=ARGUMENTS_MAX, Body::General(text::format)),
    row("split", 1..=3, Body::General(text::split)),
    row("to_str", 1..=1, Body::General(|call| Ok(Value::text(text::print(call.value(0)))))),
    row(
        "to_number",
        1..=1,
        Body::General(|call| call.value(0).to_number().map(Value::Number).ok_or(NOT_A_NUMBER)),
    ),
    row("timefmt", 1..=2, Body::General(time::format)),
    row("parsetime", 2..=2, Body::General(time::parse)),
    row("minute", 1..=1, Body::Time(|time| time.timestamp() - i64::from(time.second()))),
    row("hour", 1..=1, Body::Time(|time| time.timestamp() - i64::from(time.minute() * 60 + time.second()))),
    row("day", 1..=1, Body::Time(time::start_of_day)),
    row("month", 1..=1, Body::Time(|time| time::start_of_day(time.with_day(1).unwrap_or(time)))),
    row("year", 1..=1, Body::Time(|time| time.year().into())),
    row("dayofweek", 1..=1, Body::Time(|time| time.weekday().num_days_from_sunday().into())),
    row("dayofmonth", 1..=1, Body::Time(|time| time.day().into())),
    row("dayofyear", 1..=1, Body::Time(|time| time.ordinal0().into())),
    row("monthofyear", 1..=1, Body::Time(|time| time.month0().into())),
    row("geodistance", 2..=4, Body::General(|call| Ok(Value::Number(distance_m(call).unwrap_or(f64::NAN))))),
];

#[derive(Debug)]
pub struct Function {
    name: &'static str,
    counts: RangeInclusive<usize>,
    pub body: Body,
}

#[derive(Debug)]
pub enum Body {
    Exists,
    /// The caller evaluates only the chosen branch.
    Case,
    /// The parser adds the list of terms as the first argument.
    MatchedTerms,
    Number(fn(f64) -> f64),
    Time(fn(DateTime<Utc>) -> i64),
    General(fn(&mut Call<'_>) -> Computed),
}

pub struct Call<'a> {
    name: &'static str,
    pub arguments: &'a [Cow<'a, Value>],
    /// A function whose result can be much larger than its arguments reserves the memory first.
    pub meter: &'a mut Meter,
}

pub type Computed = Result<Value, ErrorReply>;

impl Function {
    pub fn named(name: &[u8]) -> Result<&'static Self, ErrorReply> {
        let found = FUNCTIONS.iter().find(|function| function.name.as_bytes().eq_ignore_ascii_case(name));
        found.ok_or_else(|| ErrorReply::with_words("SEARCH_EXPR Unknown function name '{}'", &[name]))
    }

    pub fn check_count(&self, count: usize) -> Outcome {
        if self.counts.contains(&count) {
            return Ok(());
        }
        let min = self.counts.start();
        let max = self.counts.end();
        let expected = if min == max { min.to_string() } else { format!("between {min} and {max}") };
        Err(format!("SEARCH_EXPR Function '{}' expects {expected} arguments, but got {count}", self.name)
            .into())
    }

    pub fn call(&self, arguments: &[Cow<'_, Value>], meter: &mut Meter) -> Computed {
        let mut call = Call { name: self.name, arguments, meter };
        let first = call.value(0);
        Ok(match self.body {
            Body::Exists | Body::Case => Value::truth(!first.is_absent()),
            _ if arguments.iter().any(|value| matches!(**value, Value::Missing)) => Value::Missing,
            _ if first.is_absent() && self.name != "to_str" => Value::Null,
            Body::MatchedTerms if first.elements().is_empty() => Value::Null,
            Body::MatchedTerms => {
                let count =
                    call.value(1).to_number().filter(|count| *count >= 1.0).unwrap_or(f64::MAX) as usize;
                Value::List(first.elements().iter().take(count.min(MATCHED_TERMS_MAX)).cloned().collect())
            }
            Body::Number(compute) => Value::Number(first.to_number().map_or(f64::NAN, compute)),
            Body::Time(compute) => {
                let time = first.to_number().and_then(time::of_seconds);
                time.map_or(Value::Null, |time| Value::Number(compute(time) as f64))
            }
            Body::General(compute) => compute(&mut call)?,
        })
    }
}

impl<'a> Call<'a> {
    pub fn value(&self, position: usize) -> &'a Value {
        self.arguments.get(position).map_or(&Value::Missing, |value| value.plain())
    }

    pub fn text(&self, position: usize) -> Result<&'a [u8], ErrorReply> {
        self.value(position).as_text().ok_or_else(|| self.wrong_type(position, "string"))
    }

    pub fn text_or(&self, position: usize, default: &'a [u8]) -> Result<&'a [u8], ErrorReply> {
        if position < self.arguments.len() { self.text(position) } else { Ok(default) }
    }

    pub fn number(&self, position: usize) -> Result<f64, ErrorReply> {
        self.value(position).to_number().ok_or_else(|| self.wrong_type(position, "number"))
    }

    fn wrong_type(&self, position: usize, expected: &str) -> ErrorReply {
        let name = self.name;
        format!("SEARCH_PARSE_ARGS Invalid type for argument {position} in function '{name}'. Expected a {expected}").into()
    }
}

const fn row(name: &'static str, counts: RangeInclusive<usize>, body: Body) -> Function {
    Function { name, counts, body }
}

/// Each point is one text or two numbers. The result is rounded to centimetres.
fn distance_m(call: &Call<'_>) -> Option<f64> {
    let mut arguments = call.arguments.iter();
    let mut next_point = || {
        let first = arguments.next()?;
        if let Some(longitude) = first.to_number() {
            return Some(Point { longitude, latitude: arguments.next()?.to_number()? });
        }
        let mut parts = first.as_text()?.split(|byte| b", ".contains(byte)).filter(|part| !part.is_empty());
        Some(Point { longitude: parse_f64(parts.next()?)?, latitude: parse_f64(parts.next()?)? })
    };
    let distance_m = next_point()?.distance_m(next_point()?);
    arguments.next().is_none().then(|| (distance_m * 100.0).round() / 100.0)
}
