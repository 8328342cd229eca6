//! GETBIT and SETBIT, which access a single bit.

use super::take_offset;
use crate::commands::{reply_zero, string_length};
use crate::context::{Change, EventClass, KeyContext};
use shoal_protocol::{Arguments, ErrorReply, Outcome};

const BAD_BIT: ErrorReply = ErrorReply::new("ERR bit is not an integer or out of range");

/// The position of the byte with this bit, and the mask of the bit.
fn place(offset: u64) -> (usize, u8) {
    ((offset / 8) as usize, 0x80 >> (offset % 8))
}

pub(crate) fn getbit(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let (byte, mask) = place(take_offset(context, &mut arguments, None)?);
    let Some(found) = context.find_for_read(key) else { return reply_zero(context) };
    let is_set = context
        .string(found)?
        .text()
        .with_bytes(|bytes| bytes.get(byte).is_some_and(|byte| byte & mask != 0));
    context.reply.integer(i64::from(is_set));
    Ok(())
}

pub(crate) fn setbit(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let (byte, mask) = place(take_offset(context, &mut arguments, None)?);
    let is_wanted = match arguments.take_i64() {
        Ok(bit @ (0 | 1)) => bit == 1,
        _ => return Err(BAD_BIT),
    };
    let found = context.find_for_write(key);
    let has_grown = string_length(context, found)?.is_none_or(|length| length <= byte);
    let mut was_set = false;
    context.edit_bytes(found, key, byte + 1, |bytes| {
        let byte = &mut bytes[byte];
        was_set = *byte & mask != 0;
        *byte = if is_wanted { *byte | mask } else { *byte & !mask };
        Ok(Change::new(EventClass::String, "setbit").times(usize::from(was_set != is_wanted || has_grown)))
    })?;
    context.reply.integer(i64::from(was_set));
    Ok(())
}
