//! Commands that remove elements from an end.

use super::{reply_from_end, shrink, take_count, take_end};
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::database::Found;
use crate::types::list::End;
use crate::types::{Collection, List};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

pub(crate) fn lpop(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    pop(context, arguments, End::Head, "lpop")
}

pub(crate) fn rpop(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    pop(context, arguments, End::Tail, "rpop")
}

fn pop(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, end: End, name: &str) -> Outcome {
    let key = arguments.take()?;
    if arguments.remaining() > 1 {
        return Err(errors::wrong_arity(name));
    }
    let count = match arguments.remaining() {
        0 => None,
        _ => Some(take_count(&mut arguments, 0, "ERR value is out of range, must be positive")?),
    };
    let Some(found) = context.find_collection_for_write::<List>(key)? else {
        match count {
            Some(_) => context.reply.null_array(),
            None => context.reply.null(),
        }
        return Ok(());
    };
    match count {
        Some(0) => context.reply.array(0),
        Some(count) => {
            pop_array(context, found, key, end, count)?;
        }
        None => pop_one(context, found, key, end)?,
    }
    Ok(())
}

/// Removes one element and replies with it.
pub(super) fn pop_one(context: &mut KeyContext<'_, '_>, found: Found, key: &[u8], end: End) -> Outcome {
    context.edit(found, key, |list: &mut List, Editor { reply, settings, .. }| {
        if list.pop(end, |text| text.write_to(reply)).is_none() {
            reply.null();
        }
        shrink(list, settings.limits);
        Ok(Change::new(EventClass::List, end.pop_event()))
    })
}

/// Removes up to `count` elements and replies with an array of them. Returns their number.
pub(super) fn pop_array(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    key: &[u8],
    end: End,
    count: usize,
) -> Result<usize, ErrorReply> {
    let length = context.keyspace.collection::<List>(context.database_index, found).len();
    let count = count.min(length);
    context.edit(found, key, |list: &mut List, Editor { reply, settings, .. }| {
        reply_from_end(list, end, count, length, reply);
        list.remove_range(if end == End::Head { 0 } else { length - count }, count);
        shrink(list, settings.limits);
        Ok(Change::new(EventClass::List, end.pop_event()).times(count))
    })?;
    Ok(count)
}

/// The arguments of LMPOP and BLMPOP.
pub(super) struct ManyPop<'q> {
    pub(super) keys: Vec<&'q [u8]>,
    pub(super) end: End,
    pub(super) count: usize,
}

impl<'q> ManyPop<'q> {
    pub(super) fn take(arguments: &mut Arguments<'q>) -> Result<Self, ErrorReply> {
        let key_count = take_count(arguments, 1, "ERR numkeys should be greater than 0")?;
        // All keys and the direction must be present before memory is reserved for them.
        if key_count >= arguments.remaining() {
            return Err(errors::SYNTAX);
        }
        let keys = (0..key_count).map(|_| arguments.take()).collect::<Result<_, _>>()?;
        let end = take_end(arguments)?;
        let mut count = None;
        while !arguments.is_empty() {
            if count.is_some() || arguments.remaining() < 2 || !arguments.take_keyword("COUNT") {
                return Err(errors::SYNTAX);
            }
            count = Some(take_count(arguments, 1, "ERR count should be greater than 0")?);
        }
        Ok(Self { keys, end, count: count.unwrap_or(1) })
    }

    /// Pops from the first key that holds a list, and replies with key and elements. False if no such key exists.
    pub(super) fn run(&self, context: &mut KeyContext<'_, '_>) -> Result<bool, ErrorReply> {
        for key in &self.keys {
            let Some(found) = context.find_collection_for_write::<List>(key)? else { continue };
            context.reply.array(2);
            context.reply.bulk(key);
            let count = pop_array(context, found, key, self.end, self.count)?;
            let mut digits = itoa::Buffer::new();
            let digits = digits.format(count).as_bytes();
            context.propagate_instead([self.end.pop_command(), key, digits]);
            return Ok(true);
        }
        Ok(false)
    }
}

pub(crate) fn lmpop(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    if !ManyPop::take(&mut arguments)?.run(context)? {
        context.reply.null_array();
    }
    Ok(())
}
