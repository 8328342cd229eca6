//! HIMPORT SET. [`shoal_protocol::fieldsets`] explains how the request gets its fields.

use crate::context::{Change, EventClass, KeyContext};
use crate::entry::NewValue;
use crate::types::{Hash, Type};
use shoal_protocol::fieldsets::fields_in;
use shoal_protocol::{Arguments, ErrorReply, Outcome};

/// Client libraries compare this text, and then prepare the fieldset again.
const NO_FIELDSET: ErrorReply = ErrorReply::new("ERR no such fieldset");
const WRONG_COUNT: ErrorReply = ErrorReply::new("ERR value count does not match fieldset field count");

pub(crate) fn set(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let fields = fields_in(arguments.take()?).ok_or(NO_FIELDSET)?;
    if fields.len() != arguments.remaining() {
        return Err(WRONG_COUNT);
    }
    let found = context.find_collection_for_write::<Hash>(key)?;
    let words =
        Vec::from_iter(fields.iter().zip(arguments.rest()).flat_map(|(field, value)| [*field, value]));
    let settings = context.settings();
    let mut hash = Hash::default();
    hash.expect(words.iter().copied(), settings);
    for [field, value] in words.as_chunks().0 {
        hash.set(field, value, settings);
    }
    context.announce_overwrite(found, key, Type::Hash);
    let change = Change::new(EventClass::Hash, "hset").times(fields.len());
    context.store(found, key, NewValue::Object(hash.into()), Some(None), change);
    context.effects.name_fields(context.options, fields);
    if found.is_some() {
        context.propagate_instead([b"UNLINK".as_slice(), key]);
    }
    context.propagate_instead([b"HSET".as_slice(), key].into_iter().chain(words));
    context.reply.ok();
    Ok(())
}
