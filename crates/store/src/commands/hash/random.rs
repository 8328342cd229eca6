//! HRANDFIELD.

use crate::commands::random::RandomCount;
use crate::commands::reply_with_element;
use crate::context::KeyContext;
use crate::types::Hash;
use shoal_formats::listpack::Element;
use shoal_protocol::{Arguments, Outcome, Reply, errors};

pub(crate) fn hrandfield(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if arguments.is_empty() {
        return one(context, key);
    }
    let mut count = RandomCount::take(&mut arguments)?;
    let with_values = match arguments.remaining() {
        0 => false,
        1 if arguments.take_keyword("WITHVALUES") => true,
        _ => return Err(errors::SYNTAX),
    };
    if with_values {
        count = count.check_pairs()?;
    }
    let Some(found) = context.find_hash(key)? else {
        context.reply.array(0);
        return Ok(());
    };
    let now_ms = context.fields_now_ms();
    let hash = context.keyspace.collection::<Hash>(context.database_index, found);
    let hash = hash.live(now_ms);
    let shape = Shape { with_values };
    match count {
        RandomCount::Repeated(count) => {
            shape.begin(context.reply, usize::try_from(count).unwrap_or(usize::MAX));
            hash.draw(count, context.rng, |field, value| {
                shape.reply_with_pair(context.reply, field, value);
                !context.access.gives_up(context.reply)
            });
        }
        RandomCount::Distinct(count) => {
            let count = usize::try_from(count).map_or(hash.len(), |count| count.min(hash.len()));
            shape.begin(context.reply, count);
            hash.sample(count, context.rng, |field, value| {
                shape.reply_with_pair(context.reply, field, value);
            });
        }
    }
    Ok(())
}

fn one(context: &mut KeyContext<'_, '_>, key: &[u8]) -> Outcome {
    let Some(found) = context.find_hash(key)? else {
        context.reply.null();
        return Ok(());
    };
    let now_ms = context.fields_now_ms();
    let hash = context.keyspace.collection::<Hash>(context.database_index, found);
    match hash.live(now_ms).random(context.rng) {
        Some((field, _)) => reply_with_element(context.reply, field),
        None => context.reply.null(),
    }
    Ok(())
}

/// The form of fields in a reply. In RESP3, each field with its value is an array.
#[derive(Clone, Copy)]
struct Shape {
    with_values: bool,
}

impl Shape {
    fn begin(self, reply: &mut Reply<'_>, count: usize) {
        let flat = self.with_values && !reply.is_resp3();
        reply.array(if flat { count.saturating_mul(2) } else { count });
    }

    fn reply_with_pair(self, reply: &mut Reply<'_>, field: Element<'_>, value: Element<'_>) {
        if self.with_values && reply.is_resp3() {
            reply.array(2);
        }
        reply_with_element(reply, field);
        if self.with_values {
            reply_with_element(reply, value);
        }
    }
}
