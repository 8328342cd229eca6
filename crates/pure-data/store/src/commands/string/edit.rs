//! Commands that change a part of a string.

use super::ValueArgument;
use crate::Text;
use crate::commands::string_length;
use crate::context::{Change, EventClass, KeyContext};
use shoal_protocol::{Arguments, ErrorReply, Outcome};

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

pub(crate) fn append(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let value = ValueArgument::take(&mut arguments)?;
    let change = Change::new(EventClass::String, "append");
    let Some(found) = context.find_for_write(key) else {
        context.store(None, key, value.to_value(), None, change);
        context.reply.integer(value.bytes.len() as i64);
        return Ok(());
    };
    let string = context.string(found)?;
    let total = grown_length(context, string.text().len(), value.bytes.len())?;
    if matches!(string.text(), Text::Shared(_)) {
        context.edit_string(Some(found), key, |bytes| {
            crate::growth::reserve(bytes, total);
            bytes.extend_from_slice(value.bytes);
            Ok(change)
        })?;
    } else {
        let bytes = string.text().with_bytes(|before| [before, value.bytes].concat());
        context.store_raw(Some(found), key, bytes, None, change);
    }
    context.reply.integer(total as i64);
    Ok(())
}

pub(crate) fn setrange(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let offset = arguments.take_i64()?;
    let value = arguments.take()?;
    let offset = usize::try_from(offset).map_err(|_| OFFSET_OUT_OF_RANGE)?;
    let found = context.find_for_write(key);
    let before = string_length(context, found)?.unwrap_or(0);
    if value.is_empty() {
        context.reply.integer(before as i64);
        return Ok(());
    }
    let end = grown_length(context, offset, value.len())?;
    context.reply.integer(end.max(before) as i64);
    context.edit_bytes(found, key, end, |bytes| {
        bytes[offset..end].copy_from_slice(value);
        Ok(Change::new(EventClass::String, "setrange"))
    })
}
