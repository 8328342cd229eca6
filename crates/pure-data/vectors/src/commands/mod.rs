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
const BAD_DIMENSION: &str = "ERR invalid vector specification: the dimension must be between 1 and 65536";
const NOT_FINITE: &str =
    "ERR invalid vector specification: each number and the vector's length must be finite, and below 3.4e38";
const _: () = assert!(DIMENSION_MAX == 65_536, "an error names this limit");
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
fn take_numbers(arguments: &mut Arguments<'_>) -> Result<Vec<f32>, &'static str> {
    if arguments.take_keyword("FP32") {
        let (chunks, []) = arguments.take_optional().ok_or(BAD_VECTOR)?.as_chunks() else {
            return Err(BAD_VECTOR);
        };
        if !(1..=DIMENSION_MAX).contains(&chunks.len()) {
            return Err(BAD_DIMENSION);
        }
        Ok(chunks.iter().map(|chunk| f32::from_le_bytes(*chunk)).collect())
    } else if arguments.take_keyword("VALUES") {
        (0..take_dimension(arguments)?)
            .map(|_| Ok(arguments.take_f64().or(Err(BAD_VECTOR))? as f32))
            .collect()
    } else {
        Err(BAD_VECTOR)
    }
}

fn take_dimension(arguments: &mut Arguments<'_>) -> Result<usize, &'static str> {
    let dimension = usize::try_from(arguments.take_i64().or(Err(BAD_VECTOR))?).ok();
    dimension.filter(|dimension| (1..=DIMENSION_MAX).contains(dimension)).ok_or(BAD_DIMENSION)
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
