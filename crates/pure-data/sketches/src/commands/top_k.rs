//! The commands `TOPK.*`.

use super::{depth_max, integer_in, pairs, read, store, write_fields};
use crate::top_k::{Settings, TopK};
use shoal_protocol::number::parse_f64;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use shoal_store::context::Editor;
use shoal_store::long_read::sets_aside;
use shoal_store::{Change, Found, KeyContext};

/// As in Redis.
const INCREMENT_MAX: u64 = 100_000;
/// Writing this many bytes of items takes as long as sorting one item.
const BYTES_PER_ELEMENT: usize = 64;

const MISSING: ErrorReply = ErrorReply::new("TopK: key does not exist");
const BAD_DECAY: ErrorReply = ErrorReply::new("TopK: invalid decay value. must be '<= 1' & '> 0'");
const BAD_INCREMENT: ErrorReply = ErrorReply::new(
    "TopK: increment must be an integer greater or equal to 0 and smaller or equal to 100,000",
);

pub(crate) fn reserve(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if !matches!(arguments.remaining(), 1 | 4) {
        return Err(errors::wrong_arity("topk.reserve"));
    }
    if context.find_for_write(key).is_some() {
        return Err("TopK: key already exists".into());
    }
    let k = integer_in(arguments.take()?, 1..=u32::MAX.into()).ok_or("TopK: invalid k")? as u32;
    let mut settings = Settings { k, width: 8, depth: 7, decay: 0.9 };
    if !arguments.is_empty() {
        settings.width =
            integer_in(arguments.take()?, 1..=u32::MAX.into()).ok_or("TopK: invalid width")? as u32;
        settings.depth =
            integer_in(arguments.take()?, 1..=depth_max(context)).ok_or("TopK: invalid depth")? as u32;
        let decay = parse_f64(arguments.take()?);
        settings.decay = decay.filter(|decay| *decay > 0.0 && *decay <= 1.0).ok_or(BAD_DECAY)?;
    }
    let arrays = settings.stored_bytes().ok_or("TopK: Insufficient memory to create topk data structure")?;
    let bytes = arrays.iter().sum();
    context.room()(bytes, bytes)?;
    store(context, None, key, TopK::new(settings));
    context.reply.ok();
    Ok(())
}

pub(crate) fn add(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_module_for_write::<TopK>(key)?.ok_or(MISSING)?;
    increase_all(context, found, key, arguments.rest().map(|item| (item, 1)))
}

pub(crate) fn increase(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if !arguments.remaining().is_multiple_of(2) {
        return Err(errors::wrong_arity("topk.incrby"));
    }
    let found = context.find_module_for_write::<TopK>(key)?.ok_or(MISSING)?;
    let increment_of = |word| integer_in(word, 0..=INCREMENT_MAX).map(|increment| increment as u32);
    let valid = pairs(&arguments).take_while(|(_, word)| increment_of(word).is_some()).count();
    // Redis adds the items before a bad increment, and passes the whole command on.
    if valid < arguments.remaining() / 2 && !context.access.from_primary {
        return Err(BAD_INCREMENT);
    }
    let items = pairs(&arguments).take(valid).map(|(item, word)| (item, increment_of(word).unwrap_or(0)));
    increase_all(context, found, key, items)
}

pub(crate) fn query(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    read(context, arguments.take()?, MISSING, |sketch: &TopK, reply| {
        reply.array(arguments.remaining());
        arguments.rest().for_each(|item| reply.boolean(sketch.is_listed(item)));
        Ok(())
    })
}

pub(crate) fn count(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    read(context, arguments.take()?, MISSING, |sketch: &TopK, reply| {
        reply.array(arguments.remaining());
        arguments.rest().for_each(|item| reply.integer(sketch.count(item).into()));
        Ok(())
    })
}

pub(crate) fn list(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if arguments.remaining() > 1 {
        return Err(errors::wrong_arity("topk.list"));
    }
    let with_counts = arguments.take_keyword("WITHCOUNT");
    arguments.finish().map_err(|_| "WITHCOUNT keyword expected")?;
    let found = context.find_module::<TopK>(key)?.ok_or(MISSING)?;
    let elements = context.read_module(found, |sketch: &TopK, _| {
        sketch.heap().len() + sketch.heap().text_bytes() / BYTES_PER_ELEMENT
    });
    if !sets_aside(context, elements, [key]) {
        context.read_module(found, |sketch: &TopK, reply| {
            let ranking = sketch.heap().ranking();
            reply.array(ranking.len() * (1 + usize::from(with_counts)));
            for (item, count) in ranking {
                reply.bulk(item);
                if with_counts {
                    reply.integer(count.into());
                }
            }
        });
    }
    Ok(())
}

pub(crate) fn info(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    read(context, arguments.take()?, MISSING, |sketch: &TopK, reply| {
        let Settings { k, width, depth, decay } = sketch.settings();
        reply.map(4);
        write_fields(reply, &[("k", k.into()), ("width", width.into()), ("depth", depth.into())]);
        reply.simple("decay");
        reply.double(decay);
        Ok(())
    })
}

fn increase_all<'q>(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    key: &[u8],
    items: impl ExactSizeIterator<Item = (&'q [u8], u32)>,
) -> Outcome {
    context.edit_module(found, key, |sketch: &mut TopK, Editor { reply, .. }| {
        reply.array(items.len());
        for (item, increment) in items {
            reply.or_null(sketch.increase(item, increment), |reply, expelled| reply.bulk(&expelled));
        }
        // If no count has changed, then the state of the random numbers has.
        Ok(Change::QUIET)
    })
}
