//! Geo commands. Places are members of sorted sets, with geohashes as scores.

pub(super) mod add;
pub(super) mod position;
pub(super) mod search;

use crate::geohash::Point;
use shoal_protocol::{Arguments, ErrorReply, Reply};

const UNKNOWN_UNIT: ErrorReply = ErrorReply::new("ERR unsupported unit provided. please use M, KM, FT, MI");

/// The next two words as a longitude and a latitude.
fn take_point(arguments: &mut Arguments<'_>) -> Result<Point, ErrorReply> {
    let point = Point { longitude: arguments.take_f64()?, latitude: arguments.take_f64()? };
    if point.is_valid() {
        return Ok(point);
    }
    let Point { longitude, latitude } = point;
    // The numbers look as `printf` prints them for `%f`.
    Err(format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}").into())
}

/// The next word as a unit, in meters.
fn take_unit(arguments: &mut Arguments<'_>) -> Result<f64, ErrorReply> {
    arguments.take_choice([("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)]).ok_or(UNKNOWN_UNIT)
}

/// Replies with a distance, with four digits after the decimal point.
fn write_distance(reply: &mut Reply<'_>, distance: f64) {
    const SCALE: f64 = 10_000.0;
    let scaled = (distance * SCALE).round_ties_even() as u64;
    reply.bulk(format!("{}.{:04}", scaled / SCALE as u64, scaled % SCALE as u64).as_bytes());
}

/// Replies with longitude and latitude.
fn write_point(reply: &mut Reply<'_>, point: Point) {
    reply.array(2);
    for coordinate in [point.longitude, point.latitude] {
        let text = format!("{coordinate:.17}");
        let text = text.trim_end_matches('0').trim_end_matches('.');
        reply.double_text(if text == "-0" { b"0" } else { text.as_bytes() });
    }
}

#[cfg(test)]
mod tests;
