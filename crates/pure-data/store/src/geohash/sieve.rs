//! Excludes points and whole cells from a search without trigonometric functions, which would take most of
//! its time.
//!
//! The haversine of an angle is `sin²(angle / 2)`. For the angle between two points, it is
//!
//! ```text
//! haversine(north) + cos(one latitude) · cos(other latitude) · haversine(east)
//! ```
//!
//! where `north` and `east` are the differences of their coordinates. The sieve replaces each function with
//! the start of its Taylor series, and ends that series with a negative term. So the result is never too
//! high, and the sieve never excludes a match. Callers compute the exact distance of the remaining points.

use super::{Area, Cell, EARTH_RADIUS_M, LATITUDES, LONGITUDES, Point, Range, Shape, radians};
use std::f64::consts::PI;

/// All limits are wider by this distance. It covers the rounding of distances, and that of scores above 2^53,
/// which can move a point to the next cell of the finest grid.
const MARGIN_M: f64 = 1.0;

/// The limits of a search, as haversines.
#[derive(Clone, Copy, Debug)]
pub struct Sieve {
    center: Point,
    center_cosine: f64,
    distance_max: f64,
    north_max: f64,
    east_max: f64,
}

impl Sieve {
    pub fn new(area: &Area) -> Self {
        let open = Self {
            center: area.center,
            center_cosine: radians(area.center.latitude).cos(),
            distance_max: f64::INFINITY,
            north_max: f64::INFINITY,
            east_max: f64::INFINITY,
        };
        match area.shape {
            Shape::Circle { radius_m } => Self { distance_max: limit_for(radius_m), ..open },
            Shape::Box { width_m, height_m } => {
                Self { north_max: limit_for(height_m / 2.0), east_max: limit_for(width_m / 2.0), ..open }
            }
            Shape::Polygon(_) => open,
        }
    }

    /// From now on, also excludes points that are farther from the center than this.
    pub fn narrow(&mut self, distance_m: f64) {
        self.distance_max = self.distance_max.min(limit_for(distance_m));
    }

    /// Returns false only if the point is not a match.
    #[inline]
    pub fn admits(&self, point: Point) -> bool {
        let only = |value| Range { min: value, max: value };
        self.gap_to(only(point.longitude), only(point.latitude)).is_some()
    }

    /// A number that grows with the distance from the center to a cell. `None` if the cell has no match.
    pub fn gap_to_cell(&self, cell: Cell) -> Option<f64> {
        // A cell can lie beyond the upper end of a range. Its points are at that end.
        let cut =
            |range: Range, all: Range| Range { min: range.min.min(all.max), max: range.max.min(all.max) };
        let (longitudes, latitudes) = cell.bounds();
        self.gap_to(cut(longitudes, LONGITUDES), cut(latitudes, LATITUDES))
    }

    /// A lower bound of the haversine of all points in a rectangle. `None` if they are beyond a limit.
    #[inline]
    fn gap_to(&self, longitudes: Range, latitudes: Range) -> Option<f64> {
        let Point { longitude, latitude } = self.center;
        let outside = |range: Range, value: f64| (range.min - value).max(value - range.max).max(0.0);
        let directly = outside(longitudes, longitude);
        let around_the_earth = LONGITUDES.size() - longitudes.size() - directly;
        let east = haversine_or_less(radians(directly.min(around_the_earth)));
        let north = haversine_or_less(radians(outside(latitudes, latitude)));
        let cosine = cosine_or_less(radians(latitudes.max.max(-latitudes.min)));
        let distance = north + self.center_cosine * cosine * east;
        // A box measures its width at the latitude of the point.
        let is_beyond =
            distance > self.distance_max || north > self.north_max || cosine * cosine * east > self.east_max;
        if is_beyond { None } else { Some(distance) }
    }
}

fn limit_for(distance_m: f64) -> f64 {
    let angle = (distance_m + MARGIN_M) / EARTH_RADIUS_M;
    if angle < PI { (angle / 2.0).sin().powi(2) } else { f64::INFINITY }
}

/// The angle is between 0 and π.
#[inline]
fn haversine_or_less(angle: f64) -> f64 {
    let half = angle / 2.0;
    (half - half * half * half * (1.0 / 6.0)).powi(2)
}

/// The result is positive for all [`LATITUDES`].
#[inline]
fn cosine_or_less(angle: f64) -> f64 {
    let square = angle * angle;
    1.0 - square * (1.0 / 2.0 - square * (1.0 / 24.0 - square * (1.0 / 720.0)))
}
