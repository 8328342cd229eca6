//! The handlers that the rows in `protocol/families/vectors.json` name.

mod list;
mod read;
mod similar;
mod write;

use crate::set::{Projection, VectorSet};
use shoal_hnsw::DIMENSION_MAX;
use shoal_protocol::{Arguments, CommandId, ErrorReply, Reply};
use shoal_store::KeyContext;
use shoal_store::commands::Handler;
use std::ops::RangeInclusive;

pub(crate) const HANDLERS: [Option<Handler>; CommandId::COUNT] = shoal_protocol::handlers!(vectors);

const BAD_VECTOR: &str = "ERR invalid vector specification";
const EF_RANGE: RangeInclusive<usize> = 1..=1_000_000;

/// Passes the set of a key to `read`. Returns `None` if the key does not exist.
fn read_set<R>(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    read: impl FnOnce(&VectorSet, &mut Reply<'_>) -> R,
) -> Result<Option<R>, ErrorReply> {
    Ok(context.find_module::<VectorSet>(key)?.map(|found| context.read_module(found, read)))
}

fn take_in(arguments: &mut Arguments<'_>, range: RangeInclusive<usize>) -> Option<usize> {
    usize::try_from(arguments.take_i64().ok()?).ok().filter(|number| range.contains(number))
}

/// Reads `FP32 blob` or `VALUES count number…`.
fn take_numbers(arguments: &mut Arguments<'_>) -> Option<Vec<f32>> {
    if arguments.take_keyword("FP32") {
        let (chunks, rest) = arguments.take_optional()?.as_chunks();
        let is_valid = rest.is_empty() && (1..=DIMENSION_MAX).contains(&chunks.len());
        is_valid.then(|| chunks.iter().map(|chunk| f32::from_le_bytes(*chunk)).collect())
    } else if arguments.take_keyword("VALUES") {
        (0..take_in(arguments, 1..=DIMENSION_MAX)?).map(|_| Some(arguments.take_f64().ok()? as f32)).collect()
    } else {
        None
    }
}

fn project(projection: &Projection, numbers: &[f32]) -> Result<Vec<f32>, ErrorReply> {
    let given = numbers.len();
    let expected = projection.inputs();
    if given == expected {
        return Ok(projection.apply(numbers));
    }
    Err(format!(
        "ERR Input dimension mismatch for projection - got {given} but projection expects {expected}"
    )
    .into())
}

fn wrong_dimension(set: &VectorSet, given: usize) -> ErrorReply {
    format!("ERR Vector dimension mismatch - got {given} but set has {}", set.space().dimension()).into()
}

/// The similarity, from 0 for opposite vectors to 1 for equal ones.
fn score(distance: f32) -> f64 {
    1.0 - f64::from(distance.clamp(0.0, 2.0)) / 2.0
}

fn write_attributes(reply: &mut Reply<'_>, attributes: &[u8]) {
    reply.or_null(Some(attributes).filter(|text| !text.is_empty()), Reply::bulk);
}
