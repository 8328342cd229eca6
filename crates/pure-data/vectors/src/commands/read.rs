//! The commands that describe a set or one element.

use super::{read_set, score, write_attributes};
use crate::set::{Projection, VectorSet};
use shoal_hnsw::{Element, NodeId};
use shoal_protocol::{Arguments, Outcome, Reply, errors};
use shoal_store::KeyContext;

pub(crate) fn count(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let count = read_set(context, arguments.take()?, |set, _| set.len())?;
    context.reply.integer(count.unwrap_or(0) as i64);
    Ok(())
}

pub(crate) fn dimension(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let written =
        read_set(context, arguments.take()?, |set, reply| reply.integer(set.space().dimension() as i64))?;
    Ok(written.ok_or("ERR key does not exist")?)
}

pub(crate) fn info(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let written = read_set(context, arguments.take()?, |set, reply| {
        let numbers = [
            ("hnsw-m", set.m()),
            ("vector-dim", set.space().dimension()),
            ("projection-input-dim", set.projection().map_or(0, Projection::inputs)),
            ("size", set.len()),
            ("max-level", set.graph().top_level()),
            ("attributes-count", set.records().attribute_count()),
            ("vset-uid", 0),
            ("hnsw-max-node-uid", set.len()),
        ];
        reply.map(1 + numbers.len());
        reply.simple("quant-type");
        reply.simple(quantisation(set));
        for (name, number) in numbers {
            reply.simple(name);
            reply.integer(number as i64);
        }
    })?;
    written.unwrap_or_else(|| context.reply.null_array());
    Ok(())
}

pub(crate) fn is_member(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let node = read_set(context, key, |set, _| set.find(name))?.flatten();
    context.reply.boolean(node.is_some());
    Ok(())
}

pub(crate) fn attributes(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    read_element(context, arguments.take()?, arguments.take()?, |set, node, reply| {
        write_attributes(reply, set.record(node).attributes());
    })
}

pub(crate) fn vector(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let is_raw = !arguments.is_empty();
    if !arguments.rest().all(|word| word.eq_ignore_ascii_case(b"RAW")) {
        return Err("ERR invalid option".into());
    }
    read_element(context, key, name, |set, node, reply| {
        if !is_raw {
            reply.array(set.space().dimension());
            return set.numbers(node).into_iter().for_each(|number| reply.double(number.into()));
        }
        let vector = set.vector(node);
        let has_range = set.space().element() == Element::Q8;
        reply.array(3 + usize::from(has_range));
        reply.simple(quantisation(set));
        reply.bulk(&set.space().to_bytes(&vector));
        reply.double(set.record(node).norm.into());
        if has_range {
            reply.double(vector.range().into());
        }
    })
}

pub(crate) fn links(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let name = arguments.take()?;
    let with_scores = arguments.take_keyword("WITHSCORES");
    arguments.finish().map_err(|_| errors::wrong_arity("vlinks"))?;
    read_element(context, key, name, |set, node, reply| {
        let vector = set.vector(node);
        reply.array(set.graph().links(node).len());
        for neighbours in set.graph().links(node).rev() {
            if !with_scores {
                reply.bulks(neighbours.iter().map(|other| set.record(*other).name()));
                continue;
            }
            reply.map(neighbours.len());
            for &other in neighbours {
                reply.bulk(set.record(other).name());
                reply.or_null(set.graph().distance(&vector, other).map(score), Reply::double);
            }
        }
    })
}

/// Replies with null if the key or the element does not exist.
fn read_element(
    context: &mut KeyContext<'_, '_>,
    key: &[u8],
    name: &[u8],
    write: impl FnOnce(&VectorSet, NodeId, &mut Reply<'_>),
) -> Outcome {
    let written = read_set(context, key, |set, reply| set.find(name).map(|node| write(set, node, reply)))?;
    written.flatten().unwrap_or_else(|| context.reply.null());
    Ok(())
}

fn quantisation(set: &VectorSet) -> &'static str {
    match set.space().element() {
        Element::Q8 => "int8",
        Element::Bin => "bin",
        _ => "f32",
    }
}
