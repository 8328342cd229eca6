//! Commands that change a part of a string.

use super::{ValueArgument, store_raw};
use crate::Found;
use crate::context::{EventClass, KeyContext};
use shoal_protocol::{Arguments, ErrorReply, Outcome};
use std::sync::Arc;

/// The maximum size of the reserve in the buffer of a growing string.
const GROWTH_MAX_BYTES: usize = 1024 * 1024;

const TOO_LONG: ErrorReply = ErrorReply::new("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
const OFFSET_OUT_OF_RANGE: ErrorReply = ErrorReply::new("ERR offset is out of range");

/// The length of a string after `more` bytes are appended to `before` bytes.
///
/// # Errors
/// The string would exceed the maximum length. This limit does not apply to commands from the primary.
fn grown_length(context: &KeyContext<'_, '_>, before: usize, more: usize) -> Result<usize, ErrorReply> {
    let total = before.checked_add(more).filter(|total| isize::try_from(*total).is_ok()).ok_or(TOO_LONG)?;
    if total > context.options.max_string_bytes && !context.access.from_primary {
        return Err(TOO_LONG);
    }
    Ok(total)
}

/// Reserves memory for a growing string. An existing string gets some extra space, which saves copies when it grows again.
fn reserve(bytes: &mut Vec<u8>, total: usize) {
    if bytes.is_empty() {
        bytes.reserve_exact(total);
    } else if total > bytes.capacity() {
        bytes.reserve_exact(total - bytes.len() + total.min(GROWTH_MAX_BYTES));
    }
}

pub(crate) fn append(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let value = ValueArgument::take(&mut arguments)?;
    let found = context.find_for_write(key);
    let total = match found {
        None => {
            context.store(None, key, value.to_value(), None);
            value.bytes.len()
        }
        Some(found) => {
            let before = context.string(found)?.text().len();
            let total = grown_length(context, before, value.bytes.len())?;
            let mut entry = context.database_mut().entry_mut(found);
            if let Some(shared) = entry.shared_mut() {
                let bytes = Arc::make_mut(shared);
                reserve(bytes, total);
                bytes.extend_from_slice(value.bytes);
            } else {
                drop(entry);
                let mut bytes = Vec::with_capacity(total);
                context.string(found)?.text().with_bytes(|before| bytes.extend_from_slice(before));
                bytes.extend_from_slice(value.bytes);
                store_raw(context, Some(found), key, bytes);
            }
            total
        }
    };
    context.changed(key);
    context.event(EventClass::String, "append", key);
    context.reply.integer(total as i64);
    Ok(())
}

pub(crate) fn setrange(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let offset = arguments.take_i64()?;
    let value = arguments.take()?;
    let offset = usize::try_from(offset).map_err(|_| OFFSET_OUT_OF_RANGE)?;
    let found = context.find_for_write(key);
    let before = match found {
        Some(found) => context.string(found)?.text().len(),
        None => 0,
    };
    if value.is_empty() {
        context.reply.integer(before as i64);
        return Ok(());
    }
    let end = grown_length(context, offset, value.len())?;
    edit_bytes_up_to(context, found, key, end, |bytes| bytes[offset..end].copy_from_slice(value));
    context.changed(key);
    context.event(EventClass::String, "setrange", key);
    context.reply.integer(end.max(before) as i64);
    Ok(())
}

/// Calls `edit` with the bytes of a string, extended with zeros to at least `length`. A missing key is created. The encoding
/// of the string is `raw` afterwards.
pub(in crate::commands) fn edit_bytes_up_to<R>(
    context: &mut KeyContext<'_, '_>,
    found: Option<Found>,
    key: &[u8],
    length: usize,
    edit: impl FnOnce(&mut [u8]) -> R,
) -> R {
    if let Some(found) = found {
        let mut entry = context.database_mut().entry_mut(found);
        if let Some(bytes) = entry.bytes_mut()
            && bytes.len() >= length
        {
            return edit(bytes);
        }
    }
    edit_vec(context, found, key, |bytes| {
        grow(bytes, length);
        edit(bytes)
    })
}

/// Calls `edit` with the bytes of a string, which can also change their number. A missing key is created. The encoding of
/// the string is `raw` afterwards.
pub(in crate::commands) fn edit_vec<R>(
    context: &mut KeyContext<'_, '_>,
    found: Option<Found>,
    key: &[u8],
    edit: impl FnOnce(&mut Vec<u8>) -> R,
) -> R {
    let mut bytes = Vec::new();
    if let Some(found) = found {
        let mut entry = context.database_mut().entry_mut(found);
        if let Some(shared) = entry.shared_mut() {
            return edit(Arc::make_mut(shared));
        }
        drop(entry);
        bytes = context.keyspace.string(context.database_index, found).text().to_vec();
    }
    let result = edit(&mut bytes);
    store_raw(context, found, key, bytes);
    result
}

/// Extends the bytes with zeros to `length`. For a large extension, new memory from the system is faster, because it is
/// already zero.
fn grow(bytes: &mut Vec<u8>, length: usize) {
    let missing = length.saturating_sub(bytes.len());
    if missing > GROWTH_MAX_BYTES && missing > bytes.len() && bytes.capacity() < length {
        let mut grown = vec![0; length];
        grown[..bytes.len()].copy_from_slice(bytes);
        *bytes = grown;
    } else if missing > 0 {
        reserve(bytes, length);
        bytes.resize(length, 0);
    }
}
