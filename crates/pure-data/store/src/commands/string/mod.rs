//! String commands. `commands.json` lists them in the group `string`.
//!
//! A value is an integer, bytes in the block of the entry, or a long string that replies share. As in Redis,
//! commands that change a part of a string leave it in the encoding `raw`. Only commands that set a whole
//! value can store an integer.

pub(super) mod bounded;
pub(super) mod compare;
pub(super) mod edit;
pub(super) mod get;
pub(super) mod lcs;
pub(super) mod number;
pub(super) mod set;

use crate::Found;
use crate::context::KeyContext;
use crate::entry::NewValue;
use shoal_protocol::{Arguments, ErrorReply, SharedBytes};

/// A value as the client sent it.
#[derive(Clone, Copy)]
struct ValueArgument<'q> {
    bytes: &'q [u8],
    /// The shared block of a large value.
    shared: Option<&'q SharedBytes>,
}

impl<'q> ValueArgument<'q> {
    fn take(arguments: &mut Arguments<'q>) -> Result<Self, ErrorReply> {
        let (bytes, shared) = arguments.take_shared()?;
        Ok(Self { bytes, shared })
    }

    /// Converts the value to the form for the keyspace.
    fn to_value(self) -> NewValue<'q> {
        match self.shared {
            Some(shared) => NewValue::Shared(shared.clone()),
            None => NewValue::compact(self.bytes),
        }
    }
}

/// Replies with the string of a key, or null. GET and several other commands use this function.
#[inline]
fn reply_with_string(context: &mut KeyContext<'_, '_>, key: &[u8]) -> Result<Option<Found>, ErrorReply> {
    let found = context.find_for_read(key);
    match found {
        Some(found) => context.reply_value(found)?,
        None => context.reply.null(),
    }
    Ok(found)
}

#[cfg(test)]
mod conditional_tests;
#[cfg(test)]
mod tests;
