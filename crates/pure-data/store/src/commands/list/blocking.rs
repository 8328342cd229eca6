//! Blocking list commands.
//!
//! Each command first does the same as its non-blocking form, and blocks if it finds no element. The node
//! runs the same handler again when one of the keys has changed. The actual pop or move is propagated.

use super::pop::{pop_from_first, pop_one};
use super::relocate::move_element;
use super::{ENDS, take_end};
use crate::commands::pop::{ManyPop, first_found, wait};
use crate::commands::timeout::timeout_ms;
use crate::context::KeyContext;
use crate::types::list::End;
use crate::types::{List, Type};
use shoal_protocol::{Arguments, Outcome, errors};

pub(crate) fn blpop(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    pop(context, arguments, End::Head)
}

pub(crate) fn brpop(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    pop(context, arguments, End::Tail)
}

fn pop(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>, end: End) -> Outcome {
    let words: Vec<_> = arguments.rest().collect();
    let (timeout, keys) = words.split_last().ok_or(errors::SYNTAX)?;
    let timeout_ms = timeout_ms(context.now, timeout)?;
    if let Some((found, key)) = first_found::<List>(context, keys)? {
        context.reply.array(2);
        context.reply.bulk(key);
        pop_one(context, found, key, end)?;
        context.propagate_instead([end.pop_command(), key]);
    } else {
        wait(context, Type::List, keys, timeout_ms);
    }
    Ok(())
}

pub(crate) fn blmpop(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let timeout = arguments.take()?;
    let pop = ManyPop::take(arguments, ENDS)?;
    let timeout_ms = timeout_ms(context.now, timeout)?;
    if !pop_from_first(context, &pop)? {
        wait(context, Type::List, &pop.keys, timeout_ms);
    }
    Ok(())
}

pub(crate) fn blmove(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let source = arguments.take()?;
    let destination = arguments.take()?;
    let ends = arguments;
    let from = take_end(&mut arguments)?;
    let to = take_end(&mut arguments)?;
    let timeout_ms = timeout_ms(context.now, arguments.take()?)?;
    if move_or_wait(context, source, destination, from, to, timeout_ms)? {
        let words = [b"LMOVE".as_slice(), source, destination];
        context.propagate_instead(words.into_iter().chain(ends.rest().take(2)));
    }
    Ok(())
}

pub(crate) fn brpoplpush(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let source = arguments.take()?;
    let destination = arguments.take()?;
    let timeout_ms = timeout_ms(context.now, arguments.take()?)?;
    if move_or_wait(context, source, destination, End::Tail, End::Head, timeout_ms)? {
        context.propagate_instead([b"RPOPLPUSH".as_slice(), source, destination]);
    }
    Ok(())
}

/// True if an element was moved.
fn move_or_wait(
    context: &mut KeyContext<'_, '_>,
    source: &[u8],
    destination: &[u8],
    from: End,
    to: End,
    timeout_ms: u64,
) -> Result<bool, shoal_protocol::ErrorReply> {
    match context.find_collection_for_write::<List>(source)? {
        Some(found) => {
            move_element(context, found, source, destination, from, to)?;
            return Ok(true);
        }
        // As in Redis, a client that must not block gets a null string.
        // A client that reached its timeout gets a null array.
        None if context.access.deny_blocking => context.reply.null(),
        None => wait(context, Type::List, &[source], timeout_ms),
    }
    Ok(false)
}
