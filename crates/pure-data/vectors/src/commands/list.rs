//! VRANGE and VRANDMEMBER.

use super::read_set;
use crate::set::VectorSet;
use shoal_hnsw::NodeId;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Arguments, Outcome, errors};
use shoal_store::KeyContext;
use shoal_store::long_read::{many_elements, read_value_in_steps, sets_aside};
use shoal_store::sample::distinct_indices;
use std::ops::{Bound, RangeBounds};

pub(crate) fn range(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let first = arguments.take()?;
    let last = arguments.take()?;
    let count = arguments.take_optional();
    arguments.finish().map_err(|_| errors::wrong_arity("vrange"))?;
    let count = usize::try_from(count.map_or(Some(-1), parse_i64).ok_or("ERR invalid COUNT value")?)
        .unwrap_or(usize::MAX);
    let from = (bound(first).ok_or("ERR invalid start range format")?, Bound::Unbounded);
    let until = (Bound::Unbounded, bound(last).ok_or("ERR invalid end range format")?);
    if first == b"+" || last == b"-" {
        return Err("ERR '-' can only be used as first argument, '+' only as second".into());
    }
    let many = many_elements(context);
    let length = read_set(context, key, |set, reply| {
        let names = set.names_from(|name| !from.contains(&name)).take_while(|name| until.contains(name));
        let names: Vec<_> = names.take(count.min(many)).collect();
        if names.len() < many {
            reply.bulks(&names);
        }
        names.len()
    })?;
    match length {
        Some(length) => _ = sets_aside(context, length, [key]),
        None => context.reply.array(0),
    }
    Ok(())
}

pub(crate) fn random(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let count = arguments.take_optional();
    arguments.finish().map_err(|_| errors::wrong_arity("vrandmember"))?;
    let parse =
        |word| parse_i64(word).filter(|count| *count > i64::MIN).ok_or("ERR COUNT value is not an integer");
    let count = count.map(parse).transpose()?;
    let found = if count == Some(0) { None } else { context.find_module::<VectorSet>(key)? };
    let available = found.map_or(0, |found| context.read_module(found, |set: &VectorSet, _| set.len()));
    let found = match found {
        Some(found) if available > 0 => found,
        _ => {
            context.reply.or_null(count, |reply, _| reply.array(0));
            return Ok(());
        }
    };
    let mut rng = context.rng.fork();
    let mut wanted = count.map_or(1, |count| count.unsigned_abs() as usize);
    if count > Some(0) {
        wanted = wanted.min(available);
        if !sets_aside(context, wanted, [key]) {
            context.read_module(found, |set: &VectorSet, reply| {
                reply.array(wanted);
                distinct_indices(available, wanted, &mut rng)
                    .for_each(|node| reply.bulk(set.record(node as NodeId).name()));
            });
        }
        return Ok(());
    }
    if count.is_some() {
        context.reply.array(wanted);
    }
    read_value_in_steps(context, found, move |value, slice| {
        let set: &VectorSet = value.module().expect("the type was checked");
        loop {
            slice.reply.bulk(set.record(rng.index(available) as NodeId).name());
            wanted -= 1;
            if wanted == 0 || !slice.has_room() {
                return wanted == 0;
            }
        }
    });
    Ok(())
}

fn bound(word: &[u8]) -> Option<Bound<&[u8]>> {
    match word {
        b"-" | b"+" => Some(Bound::Unbounded),
        [b'[', _, ..] => Some(Bound::Included(&word[1..])),
        [b'(', _, ..] => Some(Bound::Excluded(&word[1..])),
        _ => None,
    }
}
