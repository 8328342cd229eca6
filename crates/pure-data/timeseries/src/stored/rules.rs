//! The stored rules. The meanings of the fields are inferred from files of Redis.
//!
//! ```text
//!  s destination   u bucket   u alignment   u aggregator   u start of the open bucket   u has samples
//!
//!  min, max, range    d maximum   d minimum          sum, last    d value
//!  avg                d sum   d count   u is a mean   the counts   d count
//!  first              d value   u is empty           std, var     d sum   d sum of squares   u count
//!  twa                d area   u last time   d last value   u start   u end   u start of the area
//!                     u last time   u has no earlier neighbour   u has a last sample   u 0
//! ```

use super::{read_numbers, read_time, write_time};
use crate::Sample;
use crate::bucket::Bucket;
use crate::curve::{Curve, Grid, Span};
use crate::rule::Rule;
use crate::samples::Samples;
use shoal_protocol::join::series::Accumulator;
use shoal_protocol::join::series::Aggregator::{self, *};
use shoal_store::module::{FieldReader, FieldWriter};
use shoal_store::snapshot::BadValue;

/// The start of the open bucket in a rule without one.
const NO_BUCKET: i64 = -1;

/// Earlier versions have no `nan`, so each open bucket has samples. They are assumed to lack that field.
/// If one has it, the tags of the next fields do not fit, and the series is refused.
const NAN_SINCE: u16 = 9;

const BAD_RULE: BadValue = BadValue::Malformed("a compaction rule of a time series is invalid");

pub(super) fn save(rule: &Rule, fields: &mut FieldWriter<'_>) {
    let Bucket { span, accumulator: state, curve } =
        rule.open.unwrap_or_else(|| Bucket::new(rule.aggregator, rule.grid.span(0), None));
    fields.text(&rule.destination);
    write_time(fields, rule.grid.bucket_ms);
    write_time(fields, rule.grid.alignment_ms);
    fields.unsigned(rule.aggregator as u64 + 1);
    write_time(fields, rule.open.map_or(NO_BUCKET, |open| open.span.time_ms()));
    fields.unsigned((state.count > 0).into());
    let count = state.count as f64;
    let (doubles, number): (&[f64], Option<u64>) = match rule.aggregator {
        Min | Max | Range => (&[state.value, state.other], None),
        Sum | Last => (&[state.value], None),
        Avg => (&[state.value, count], Some((state.other != 0.0).into())),
        Count | CountNan | CountAll => (&[count], None),
        First => (&[state.value], Some((state.count == 0).into())),
        StdP | StdS | VarP | VarS => (&plain_sums(&state), Some(state.count)),
        Twa => return save_curve(&curve, span, fields),
    };
    doubles.iter().for_each(|double| fields.double(*double));
    number.into_iter().for_each(|number| fields.unsigned(number));
}

/// The sum of the values, and that of their squares.
pub(super) fn plain_sums(state: &Accumulator) -> [f64; 2] {
    let Some(origin) = state.origin.filter(|origin| *origin != 0.0) else {
        return [state.value, state.other];
    };
    let sum = state.value + origin * state.count as f64;
    [sum, state.other + origin * (sum + state.value)]
}

fn save_curve(curve: &Curve, span: Span, fields: &mut FieldWriter<'_>) {
    let last = curve.last.unwrap_or_default();
    fields.double(curve.area);
    write_time(fields, last.time_ms);
    fields.double(last.value);
    for time_ms in [span.time_ms(), span.end_ms(), curve.from_ms, last.time_ms] {
        write_time(fields, time_ms);
    }
    let lacks_neighbour = curve.last.is_none() || curve.from_ms > span.time_ms();
    [lacks_neighbour, curve.last.is_some(), false].into_iter().for_each(|flag| fields.unsigned(flag.into()));
}

/// Reads a rule. [`repair`] must follow.
pub(super) fn load(version: u16, fields: &mut FieldReader<'_>) -> Result<Rule, BadValue> {
    let destination = fields.text()?;
    let bucket_ms = Some(read_time(fields)?).filter(|bucket_ms| *bucket_ms > 0).ok_or(BAD_RULE)?;
    let grid = Grid { bucket_ms, alignment_ms: read_time(fields)? };
    let number = fields.unsigned()?;
    let aggregator = Aggregator::ALL.into_iter().find(|known| *known as u64 + 1 == number).ok_or(BAD_RULE)?;
    let start_ms = fields.unsigned()?.cast_signed();
    let has_samples = if version >= NAN_SINCE { fields.unsigned()? != 0 } else { start_ms >= 0 };
    let empty = Bucket::new(aggregator, grid.span(start_ms.max(0)), None);
    let Bucket { span, accumulator: mut state, mut curve } = empty;
    state.count = has_samples.into();
    let first = fields.double()?;
    match aggregator {
        Count | CountNan | CountAll => state.count = first as u64,
        Twa => curve = load_curve(first, has_samples, fields)?,
        _ => state.value = first,
    }
    match aggregator {
        Min | Max | Range => state.other = fields.double()?,
        Avg => {
            state.count = fields.double()? as u64;
            state.other = f64::from(fields.unsigned()? != 0);
        }
        First => _ = fields.unsigned()?,
        StdP | StdS | VarP | VarS => {
            state.other = fields.double()?;
            state.count = fields.unsigned()?;
        }
        _ => {}
    }
    let accumulator = if state.count > 0 { state } else { empty.accumulator };
    let open = (start_ms >= 0).then_some(Bucket { span, accumulator, curve });
    Ok(Rule { open, ..Rule::new(destination, aggregator, grid) })
}

fn load_curve(area: f64, has_samples: bool, fields: &mut FieldReader<'_>) -> Result<Curve, BadValue> {
    let last = Sample { time_ms: fields.unsigned()?.cast_signed(), value: fields.double()? };
    let [_, _, from_ms, _, _, has_last, _] = read_numbers(fields)?.map(u64::cast_signed);
    Ok(Curve { area, from_ms, last: (has_last != 0).then_some(last), has_samples })
}

/// Computes the open bucket of `twa` from the samples, if its stored times contradict each other.
pub(super) fn repair(rule: &mut Rule, samples: &Samples) {
    if let Some(open) = rule.open.filter(|open| !is_sound(open)) {
        rule.open = Some(Bucket::of(Twa, open.span, samples));
    }
    rule.interruption.take_if(|own| !is_sound(&own.bucket));
}

fn is_sound(Bucket { span, curve, accumulator }: &Bucket) -> bool {
    match curve.last {
        _ if accumulator.aggregator != Twa => true,
        None => !curve.has_samples && curve.from_ms == span.time_ms(),
        Some(last) if curve.has_samples => {
            span.time_ms() <= curve.from_ms && (curve.from_ms..=span.last_ms).contains(&last.time_ms)
        }
        Some(last) => curve.from_ms == span.time_ms() && (0..curve.from_ms).contains(&last.time_ms),
    }
}
