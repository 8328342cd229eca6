//! The commands `CMS.*`.

use super::{bounded, depth_max, fraction, integer_in, pairs, read, store, store_merged, write_map};
use crate::count_min::{COUNTER_BYTES, CountMin, Overflow};
use crate::pages::table_bytes;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use shoal_store::context::Editor;
use shoal_store::{Change, KeyContext};

const MISSING: ErrorReply = ErrorReply::new("CMS: key does not exist");
const OVERFLOW: ErrorReply = ErrorReply::new("CMS: INCRBY overflow");
const TOO_LARGE: ErrorReply = ErrorReply::new(
    "CMS: invalid init arguments: width times depth can be at most 1073741824, which is 4 GiB",
);
const INCREMENT_ERRORS: [&str; 2] = ["CMS: Cannot parse number", "CMS: Number cannot be negative"];
const KEY_COUNT_ERRORS: [&str; 2] = ["CMS: invalid numkeys", "CMS: Number of keys must be positive"];

pub(crate) fn create_by_size(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = take_new_key(context, &mut arguments)?;
    let width = integer_in(arguments.take()?, 1..=u64::MAX).ok_or("CMS: invalid width")?;
    let depth = integer_in(arguments.take()?, 1..=depth_max(context)).ok_or("CMS: invalid depth")?;
    create(context, key, width, depth)
}

pub(crate) fn create_by_error(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = take_new_key(context, &mut arguments)?;
    let error = fraction(arguments.take()?).ok_or("CMS: invalid overestimation value")?;
    let probability = fraction(arguments.take()?).ok_or("CMS: invalid prob value")?;
    let width = (2.0 / error).ceil() as u64;
    // Each row halves the probability of a larger error.
    let halves = std::iter::successors(Some(1.0), |share| Some(share / 2.0));
    let depth = halves.take_while(|share| *share > probability).count() as u64;
    create(context, key, width, depth)?;
    // Another server can round the depth differently.
    context.propagate_instead([
        b"CMS.INITBYDIM",
        key,
        width.to_string().as_bytes(),
        depth.to_string().as_bytes(),
    ]);
    Ok(())
}

pub(crate) fn increase(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    if !arguments.remaining().is_multiple_of(2) {
        return Err(errors::wrong_arity("cms.incrby"));
    }
    let found = context.find_module_for_write::<CountMin>(key)?.ok_or(MISSING)?;
    let increment_of = |word| bounded(word, 0..=u64::MAX, INCREMENT_ERRORS);
    pairs(&arguments).try_for_each(|(_, word)| increment_of(word).map(drop))?;
    context.edit_module(found, key, |sketch: &mut CountMin, Editor { reply, .. }| {
        reply.array(arguments.remaining() / 2);
        for (item, word) in pairs(&arguments) {
            match sketch.increase(item, increment_of(word).unwrap_or(0)) {
                u32::MAX => reply.error(&OVERFLOW),
                count => reply.integer(count.into()),
            }
        }
        Ok(Change::QUIET)
    })
}

pub(crate) fn query(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    read(context, arguments.take()?, MISSING, |sketch: &CountMin, reply| {
        reply.array(arguments.remaining());
        arguments.rest().for_each(|item| reply.integer(sketch.count(item).into()));
        Ok(())
    })
}

pub(crate) fn merge(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let found = context.find_module_for_write::<CountMin>(key)?.ok_or(MISSING)?;
    let dimensions = context.read_module(found, |sketch: &CountMin, _| sketch.dimensions());
    let count = bounded(arguments.take()?, 1..=u64::MAX, KEY_COUNT_ERRORS)? as usize;
    let names = arguments.take_many(count).map_err(|_| "CMS: wrong number of keys")?;
    let weights = parse_weights(arguments, count)?;
    store_merged(context, key, &names, MISSING, |context, sources: &[&CountMin]| {
        if sources.iter().any(|source| source.dimensions() != dimensions) {
            return Err("CMS: width/depth is not equal".into());
        }
        // A primary has checked the result. Redis allows larger weights, and before 7.4 also an overflow.
        let overflow = if context.access.from_primary { Overflow::Wraps } else { Overflow::Fails };
        let weighted = Vec::from_iter(sources.iter().copied().zip(weights));
        Ok(CountMin::sum(&weighted, overflow).ok_or("CMS: MERGE overflow")?)
    })
}

pub(crate) fn info(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    read(context, arguments.take()?, MISSING, |sketch: &CountMin, reply| {
        let (width, depth) = sketch.dimensions();
        write_map(reply, &[("width", width.into()), ("depth", depth.into()), ("count", sketch.total())]);
        Ok(())
    })
}

fn take_new_key<'q>(
    context: &mut KeyContext<'_, '_>,
    arguments: &mut Arguments<'q>,
) -> Result<&'q [u8], ErrorReply> {
    let key = arguments.take()?;
    if context.find_for_write(key).is_some() { Err("CMS: key already exists".into()) } else { Ok(key) }
}

fn create(context: &mut KeyContext<'_, '_>, key: &[u8], width: u64, depth: u64) -> Outcome {
    let bytes = table_bytes(width, depth, COUNTER_BYTES).ok_or(TOO_LARGE)?;
    context.room()(bytes, bytes)?;
    store(context, None, key, CountMin::new(width as u32, depth as u32));
    context.reply.ok();
    Ok(())
}

fn parse_weights(mut arguments: Arguments<'_>, count: usize) -> Result<Vec<i64>, ErrorReply> {
    if arguments.is_empty() {
        return Ok(vec![1; count]);
    }
    if !arguments.rest().any(|word| word.eq_ignore_ascii_case(b"WEIGHTS")) {
        return Err("CMS: wrong number of keys".into());
    }
    if !arguments.take_keyword("WEIGHTS") || arguments.remaining() != count {
        return Err("CMS: wrong number of keys/weights".into());
    }
    Ok(arguments.rest().map(parse_i64).collect::<Option<_>>().ok_or("CMS: invalid weight value")?)
}
