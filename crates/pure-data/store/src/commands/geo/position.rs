//! GEOPOS, GEODIST and GEOHASH.

use super::{take_unit, write_distance, write_point};
use crate::context::KeyContext;
use crate::geohash::Point;
use crate::types::SortedSet;
use shoal_protocol::{Arguments, Outcome, Reply, errors};

pub(crate) fn geopos(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    for_each_place(context, arguments, |reply, point| match point {
        Some(point) => write_point(reply, point),
        None => reply.null_array(),
    })
}

pub(crate) fn geohash(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    for_each_place(context, arguments, |reply, point| {
        reply.or_null(point, |reply, point| reply.bulk(&point.to_text()));
    })
}

fn for_each_place(
    context: &mut KeyContext<'_, '_>,
    mut arguments: Arguments<'_>,
    write: impl Fn(&mut Reply<'_>, Option<Point>),
) -> Outcome {
    context.read(arguments.take()?, |set: Option<&SortedSet>, reply| {
        reply.array(arguments.remaining());
        for member in arguments.rest() {
            write(reply, set.and_then(|set| set.score(member)).map(Point::from_score));
        }
    })
}

pub(crate) fn geodist(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let from = arguments.take()?;
    let to = arguments.take()?;
    if arguments.remaining() > 1 {
        return Err(errors::SYNTAX);
    }
    let unit_m = if arguments.is_empty() { 1.0 } else { take_unit(&mut arguments)? };
    context.read(key, |set: Option<&SortedSet>, reply| {
        let point = |member| set?.score(member).map(Point::from_score);
        let distance = point(from).zip(point(to)).map(|(from, to)| from.distance_m(to) / unit_m);
        reply.or_null(distance, write_distance);
    })
}
