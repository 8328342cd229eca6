//! HyperLogLog commands. `commands.json` lists them in the group `hyperloglog`.
//! A HyperLogLog is a string with the same bytes as in Redis, see [`sketch`].

pub(super) mod debug;
mod dense;
mod estimate;
mod layout;
mod sketch;
mod sparse;

use crate::commands::reply_zero;
use crate::context::{Change, EventClass, KeyContext};
use crate::database::Found;
use crate::vector;
use layout::{Corrupted, Registers};
use shoal_protocol::{Arguments, ErrorReply, Outcome};
use sketch::{Check, Encoding};

const NO_SKETCH: ErrorReply = ErrorReply::new("WRONGTYPE Key is not a valid HyperLogLog string value.");
const CORRUPTED: ErrorReply = ErrorReply::new("INVALIDOBJ Corrupted HLL object detected");

impl From<Corrupted> for ErrorReply {
    fn from(_: Corrupted) -> Self {
        CORRUPTED
    }
}

/// The encoding of a HyperLogLog.
///
/// # Errors
/// The key does not hold a HyperLogLog.
fn encoding_of(context: &KeyContext<'_, '_>, found: Found) -> Result<Encoding, ErrorReply> {
    context.string(found)?.text().with_bytes(sketch::encoding).ok_or(NO_SKETCH)
}

pub(super) fn pfadd(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let max_bytes = context.options.limits.hll_sparse_max_bytes;
    // Redis passes on an addition to a damaged sketch if it has not met the damage.
    let check = if context.access.from_primary { Check::UpToRegister } else { Check::Whole };
    let found = context.find_for_write(key);
    let mut updates = 0;
    let mut updated = |count: u64| {
        updates = count as usize;
        Ok(Change::new(EventClass::String, "pfadd").times(updates))
    };
    match found {
        None => context.edit_string(None, key, |bytes| {
            *bytes = sketch::empty();
            let count = add_all(bytes, arguments, max_bytes, check)?;
            sketch::forget_count(bytes);
            updated(count + 1)
        })?,
        Some(at) if encoding_of(context, at)? == Encoding::Dense => {
            context.edit_bytes(found, key, sketch::DENSE_BYTES, |bytes| {
                updated(add_to_dense(bytes, arguments))
            })?;
        }
        Some(_) => {
            context.edit_string(found, key, |bytes| updated(add_all(bytes, arguments, max_bytes, check)?))?;
        }
    }
    context.reply.integer(i64::from(updates > 0));
    Ok(())
}

/// Returns the number of increased registers. With [`Check::Whole`], an invalid sketch fails before any
/// change.
fn add_all(
    bytes: &mut Vec<u8>,
    elements: Arguments<'_>,
    max_bytes: usize,
    check: Check,
) -> Result<u64, Corrupted> {
    let mut updates = 0;
    for element in elements.rest() {
        updates += u64::from(sketch::add(bytes, element, max_bytes, check)?);
    }
    if updates > 0 {
        sketch::forget_count(bytes);
    }
    Ok(updates)
}

fn add_to_dense(bytes: &mut [u8], elements: Arguments<'_>) -> u64 {
    let updates = elements.rest().filter(|element| sketch::add_to_dense(bytes, element)).count() as u64;
    if updates > 0 {
        sketch::forget_count(bytes);
    }
    updates
}

pub(super) fn pfcount(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    if arguments.remaining() > 1 {
        let mut registers = [0; _];
        unite(context, arguments, &mut registers)?;
        context.reply.integer(estimate::count(&vector::histogram(&registers)).cast_signed());
        return Ok(());
    }
    let key = arguments.take()?;
    let Some(found) = context.find_for_read(key) else { return reply_zero(context) };
    encoding_of(context, found)?;
    let known = context.string(found)?.text().with_bytes(sketch::known_count);
    let count = match known {
        Some(count) => count,
        None => {
            let count = context.string(found)?.text().with_bytes(sketch::count)?;
            // The stored count changes. So replicas and the append-only file receive the command, although it
            // only reads.
            context.edit_bytes(Some(found), key, layout::HEADER_BYTES, |bytes| {
                sketch::record_count(bytes, count);
                Ok(Change::QUIET)
            })?;
            count
        }
    };
    context.reply.integer(count.cast_signed());
    Ok(())
}

/// Increases the registers to those of all keys. Returns whether one of the keys is dense.
fn unite(
    context: &mut KeyContext<'_, '_>,
    keys: Arguments<'_>,
    registers: &mut Registers,
) -> Result<bool, ErrorReply> {
    let mut has_dense = false;
    for key in keys.rest() {
        let Some(found) = context.find_for_read(key) else { continue };
        has_dense |= encoding_of(context, found)? == Encoding::Dense;
        context.string(found)?.text().with_bytes(|bytes| sketch::raise(bytes, registers))?;
    }
    Ok(has_dense)
}

pub(super) fn pfmerge(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let mut registers = [0; _];
    // The keys include the destination.
    let wants_dense = unite(context, arguments, &mut registers)?;
    let key = arguments.take()?;
    let max_bytes = context.options.limits.hll_sparse_max_bytes;
    let found = context.find_for_write(key);
    let change = Change::new(EventClass::String, "pfadd");
    if found.is_some_and(|found| encoding_of(context, found) == Ok(Encoding::Dense)) {
        context.edit_bytes(found, key, sketch::DENSE_BYTES, |bytes| {
            sketch::write_dense(bytes, &registers);
            Ok(change)
        })?;
    } else {
        context.edit_string(found, key, |bytes| {
            if bytes.is_empty() {
                *bytes = sketch::empty();
            }
            if wants_dense {
                bytes.resize(sketch::DENSE_BYTES, 0);
                sketch::write_dense(bytes, &registers);
            } else {
                sketch::set_registers(bytes, &mut registers, max_bytes)?;
                sketch::forget_count(bytes);
            }
            Ok(change)
        })?;
    }
    context.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests;
