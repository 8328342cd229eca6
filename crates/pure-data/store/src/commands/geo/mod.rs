//! Geo commands. Places are members of sorted sets, with geohashes as scores.

pub(super) mod add;
mod matches;
pub(super) mod position;
pub(super) mod search;

use crate::geohash::Point;
use shoal_protocol::{Arguments, ErrorReply, Reply, fixed_point};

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
    let mut text = String::with_capacity(24);
    fixed_point::push_scaled(&mut text, (distance * 10_000.0).round_ties_even() as u64, 4);
    reply.bulk(text.as_bytes());
}

/// Replies with longitude and latitude.
fn write_point(reply: &mut Reply<'_>, point: Point) {
    reply.array(2);
    let mut text = String::with_capacity(24);
    for coordinate in [point.longitude, point.latitude] {
        text.clear();
        fixed_point::push_f64(&mut text, coordinate, fixed_point::DIGITS_MAX);
        reply.double_text(fixed_point::trim(&text).as_bytes());
    }
}

#[cfg(test)]
mod tests;
