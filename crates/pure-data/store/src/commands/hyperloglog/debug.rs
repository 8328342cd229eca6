//! PFDEBUG and PFSELFTEST.

use super::{Encoding, dense, encoding_of, layout, sketch, sparse};
use crate::context::{Change, KeyContext};
use crate::database::Found;
use shoal_protocol::{Arguments, ErrorReply, Outcome};

const NO_KEY: ErrorReply = ErrorReply::new("ERR The specified key does not exist");
const NOT_SPARSE: ErrorReply = ErrorReply::new("ERR HLL encoding is not sparse");

pub(crate) fn pfdebug(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let name = arguments.take()?;
    let key = arguments.take()?;
    let found = context.find_for_write(key).ok_or(NO_KEY)?;
    let encoding = encoding_of(context, found)?;
    // As in Redis, every subcommand changes the encoding of the string to `raw`.
    context.edit_string(Some(found), key, |_| Ok(Change::NONE))?;
    let found = context.find(key).ok_or(NO_KEY)?;
    let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
    if is("GETREG") {
        registers(context, found, key)
    } else if is("DECODE") {
        decode(context, found, encoding)
    } else if is("ENCODING") {
        context.reply.simple(if encoding == Encoding::Dense { "dense" } else { "sparse" });
        Ok(())
    } else if is("TODENSE") {
        let was_sparse = make_dense(context, found, key)?;
        context.reply.integer(i64::from(was_sparse));
        Ok(())
    } else {
        Err(ErrorReply::with_words("ERR Unknown PFDEBUG subcommand '{}'", &[name]))
    }
}

/// Converts a sketch to the dense encoding. True if it was sparse. The command is then propagated.
fn make_dense(context: &mut KeyContext<'_, '_>, found: Found, key: &[u8]) -> Result<bool, ErrorReply> {
    if encoding_of(context, found)? == Encoding::Dense {
        return Ok(false);
    }
    context.edit_string(Some(found), key, |bytes| {
        sketch::make_dense(bytes)?;
        Ok(Change::QUIET.unobserved())
    })?;
    Ok(true)
}

fn registers(context: &mut KeyContext<'_, '_>, found: Found, key: &[u8]) -> Outcome {
    make_dense(context, found, key)?;
    // The edit may have moved the key.
    let found = context.find(key).ok_or(NO_KEY)?;
    let string = context.keyspace.string(context.database_index, found);
    context.reply.array(layout::REGISTERS);
    let registers = string.text().with_bytes(|bytes| dense::unpack(&bytes[layout::HEADER_BYTES..]));
    registers.iter().for_each(|value| context.reply.integer(i64::from(*value)));
    Ok(())
}

fn decode(context: &mut KeyContext<'_, '_>, found: Found, encoding: Encoding) -> Outcome {
    if encoding == Encoding::Dense {
        return Err(NOT_SPARSE);
    }
    let text = context.string(found)?.text().with_bytes(sparse::describe);
    context.reply.bulk(text.as_bytes());
    Ok(())
}

fn failed(text: &str) -> ErrorReply {
    ErrorReply::from(format!("ERR TESTFAILED {text}"))
}

/// Fills sketches of both encodings with random elements.
/// Compares them with each other and with the exact count.
pub(crate) fn pfselftest(context: &mut KeyContext<'_, '_>, _: Arguments<'_>) -> Outcome {
    /// The number of elements. The server does nothing else during this test.
    const ELEMENTS: u64 = 1_000_000;
    /// The maximum accepted error, in standard deviations.
    const DEVIATIONS: f64 = 6.0;
    let max_bytes = context.options.limits.hll_sparse_max_bytes;
    let seed = context.rng.next_u64();
    let mut mixed = sketch::empty();
    let mut dense = sketch::empty();
    sketch::make_dense(&mut dense)?;
    let standard_error = 1.04 / (layout::REGISTERS as f64).sqrt();
    let mut checkpoint = 1;
    for number in 1..=ELEMENTS {
        let element = (number ^ seed).to_le_bytes();
        sketch::add(&mut mixed, &element, max_bytes, sketch::Check::Whole)?;
        sketch::add_to_dense(&mut dense, &element);
        if number != checkpoint {
            continue;
        }
        let is_small = usize::try_from(number).is_ok_and(|number| number < max_bytes / 2);
        if is_small && sketch::encoding(&mixed) != Some(Encoding::Sparse) {
            return Err(failed("sparse encoding not used"));
        }
        let count = sketch::count(&dense)?;
        if sketch::count(&mixed)? != count {
            return Err(failed("dense/sparse disagree"));
        }
        // Two of ten elements may share a register, so an error of one is always allowed.
        let error_max = (standard_error * DEVIATIONS * number as f64).ceil().max(1.0) as u64;
        let error = count.abs_diff(number);
        if error > error_max {
            return Err(failed(&format!("Too big error. card:{number} abserr:{error}")));
        }
        checkpoint *= 10;
    }
    context.reply.ok();
    Ok(())
}
