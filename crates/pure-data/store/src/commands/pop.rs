//! The shared code of the commands that pop from lists and from sorted sets.

use crate::context::{Block, KeyContext, TimeoutReply};
use crate::database::Found;
use crate::types::{Collection, Type};
use shoal_protocol::{Arguments, ErrorReply, errors};

pub(super) const NO_KEYS: ErrorReply = ErrorReply::new("ERR numkeys should be greater than 0");
pub(super) const NO_COUNT: ErrorReply = ErrorReply::new("ERR count should be greater than 0");

/// The arguments of LMPOP, ZMPOP and their blocking forms.
pub(super) struct ManyPop<'q, E> {
    pub keys: Vec<&'q [u8]>,
    pub end: E,
    pub count: usize,
}

impl<'q, E> ManyPop<'q, E> {
    pub fn take(mut arguments: Arguments<'q>, ends: [(&'static str, E); 2]) -> Result<Self, ErrorReply> {
        let key_count = arguments.take_count(1, NO_KEYS)?;
        let keys = arguments.take_many(key_count)?;
        let end = arguments.take_choice(ends).ok_or(errors::SYNTAX)?;
        let count = if arguments.take_option("COUNT") { arguments.take_count(1, NO_COUNT)? } else { 1 };
        arguments.finish()?;
        Ok(Self { keys, end, count })
    }
}

/// The first key that exists.
pub(super) fn first_found<'q, T: Collection>(
    context: &mut KeyContext<'_, '_>,
    keys: &[&'q [u8]],
) -> Result<Option<(Found, &'q [u8])>, ErrorReply> {
    for key in keys {
        if let Some(found) = context.find_collection_for_write::<T>(key)? {
            return Ok(Some((found, key)));
        }
    }
    Ok(None)
}

/// Blocks the client until one of the keys holds this type.
pub(super) fn wait(context: &mut KeyContext<'_, '_>, kind: Type, keys: &[&[u8]], timeout_ms: u64) {
    let keys = keys.iter().map(|key| key.to_vec()).collect();
    let on_timeout = TimeoutReply::NullArray;
    context.block(Block {
        keys,
        kind,
        timeout_ms,
        on_timeout,
        retry: None,
        last_try: None,
        until_key_goes: false,
        retry_after_ms: None,
    });
}
