//! Finds the grid cells that can contain points of a search area.

use super::{Cell, EARTH_RADIUS_M, Point, Range, STEP_MAX, degrees, latitude_distance_m, radians};
use std::cmp::Ordering;

/// The form of an area, in meters.
#[derive(Clone, Debug, PartialEq)]
pub enum Shape {
    /// All points within this distance of the center.
    Circle { radius_m: f64 },
    /// All points within a rectangle around the center.
    Box { width_m: f64, height_m: f64 },
    /// All points within a polygon with these vertices.
    /// Its edges are straight on a map of longitudes and latitudes.
    Polygon(Vec<Point>),
}

/// A shape around a point.
#[derive(Clone, Debug, PartialEq)]
pub struct Area {
    pub center: Point,
    pub shape: Shape,
}

impl Area {
    /// The distance of a point from the center in meters, or `None` if the point is outside the area.
    pub fn distance_m(&self, point: Point) -> Option<f64> {
        match &self.shape {
            Shape::Circle { radius_m } => {
                let distance_m = self.center.distance_m(point);
                (distance_m <= *radius_m).then_some(distance_m)
            }
            Shape::Box { width_m, height_m } => {
                if latitude_distance_m(point.latitude, self.center.latitude) > height_m / 2.0 {
                    return None;
                }
                let beside = Point { longitude: self.center.longitude, latitude: point.latitude };
                (point.distance_m(beside) <= width_m / 2.0).then(|| self.center.distance_m(point))
            }
            Shape::Polygon(vertices) => is_within(point, vertices).then(|| self.center.distance_m(point)),
        }
    }

    /// The longitudes and latitudes that contain the area, the point in their middle, and the distance from
    /// there to the farthest point of the area in meters.
    fn extent(&self) -> ((Range, Range), Point, f64) {
        match &self.shape {
            Shape::Circle { radius_m } => (self.bounds(*radius_m, *radius_m), self.center, *radius_m),
            Shape::Box { width_m, height_m } => {
                let half_width_m = width_m / 2.0;
                let half_height_m = height_m / 2.0;
                let reach_m = (half_width_m * half_width_m + half_height_m * half_height_m).sqrt();
                (self.bounds(half_width_m, half_height_m), self.center, reach_m)
            }
            Shape::Polygon(vertices) => {
                let longitudes = Range::around(vertices.iter().map(|vertex| vertex.longitude));
                let latitudes = Range::around(vertices.iter().map(|vertex| vertex.latitude));
                let middle = |range: Range| (range.min + range.max) / 2.0;
                let middle = Point { longitude: middle(longitudes), latitude: middle(latitudes) };
                let corner = Point { longitude: longitudes.max, latitude: latitudes.max };
                ((longitudes, latitudes), middle, middle.distance_m(corner))
            }
        }
    }

    /// The longitudes and latitudes that contain a rectangle around the center.
    /// It is widest at the side near the closer pole.
    fn bounds(&self, half_width_m: f64, half_height_m: f64) -> (Range, Range) {
        let Point { longitude, latitude } = self.center;
        let up = degrees(half_height_m / EARTH_RADIUS_M);
        let widest = if latitude < 0.0 { latitude - up } else { latitude + up };
        let aside = degrees(half_width_m / EARTH_RADIUS_M / radians(widest).cos());
        (
            Range { min: longitude - aside, max: longitude + aside },
            Range { min: latitude - up, max: latitude + up },
        )
    }
}

/// Whether a point is within a polygon. This is the case if a ray from the point to the east crosses an odd
/// number of edges.
fn is_within(point: Point, vertices: &[Point]) -> bool {
    let Point { longitude, latitude } = point;
    let crosses = |(one, other): &(&Point, &Point)| {
        let slope = (other.longitude - one.longitude) / (other.latitude - one.latitude);
        (one.latitude > latitude) != (other.latitude > latitude)
            && longitude < one.longitude + (latitude - one.latitude) * slope
    };
    let next = vertices.iter().cycle().skip(1);
    vertices.iter().zip(next).filter(crosses).count() % 2 == 1
}

/// The step of the grid whose cells are about as large as an area that reaches `reach_m` from its center.
fn step_for(reach_m: f64, latitude: f64) -> u32 {
    /// Half the width of the grid of step 0.
    const HALF_WIDTH_M: f64 = 20_037_726.37;
    /// Beyond this latitude, cells are so narrow that the search needs larger ones.
    const NORTHERN: f64 = 66.0;
    /// Beyond this latitude, the search needs even larger cells.
    const ARCTIC: f64 = 80.0;
    if reach_m == 0.0 {
        return STEP_MAX;
    }
    let mut step: i32 = 1;
    let mut reach_m = reach_m;
    while reach_m < HALF_WIDTH_M {
        reach_m *= 2.0;
        step += 1;
    }
    // Cells of this step are mostly larger than the area.
    step -= 2;
    step -= i32::from(latitude.abs() > NORTHERN) + i32::from(latitude.abs() > ARCTIC);
    step.clamp(1, STEP_MAX as i32) as u32
}

/// The offsets of the center cell and its neighbours to the east and north, in search order.
const AROUND: [(i32, i32); 9] =
    [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

/// The cells that can contain points of an area: the cell around its center and the neighbours that the area
/// reaches. If cells are huge, the same cell can occur more than once.
pub fn cells_to_search(area: &Area) -> impl Iterator<Item = Cell> {
    let ((longitudes, latitudes), middle, reach_m) = area.extent();
    let mut step = step_for(reach_m, middle.latitude);
    let mut cell = Cell::around(middle, step);
    // Redis tries only one coarser grid for circles and boxes.
    let coarser_grids = if matches!(area.shape, Shape::Polygon(_)) { step - 1 } else { 1 };
    for _ in 0..coarser_grids {
        if step > 1 && !covers(cell, longitudes, latitudes) {
            step -= 1;
            cell = Cell::around(middle, step);
        }
    }
    let (own_longitudes, own_latitudes) = cell.bounds();
    AROUND.into_iter().filter_map(move |(east, north)| {
        /// Coarser grids wrap around after a few cells. There, all neighbours are searched.
        const CHOOSY_FROM_STEP: u32 = 2;
        let beyond = |by: i32, own: Range, wanted: Range| match by {
            1 => own.max > wanted.max,
            -1 => own.min < wanted.min,
            _ => false,
        };
        let is_useless = step >= CHOOSY_FROM_STEP
            && (beyond(east, own_longitudes, longitudes) || beyond(north, own_latitudes, latitudes));
        (!is_useless).then(|| cell.neighbour(east, north))
    })
}

/// Whether a cell and its neighbours reach these bounds.
fn covers(cell: Cell, longitudes: Range, latitudes: Range) -> bool {
    let beside = |east, north| cell.neighbour(east, north).bounds();
    // The bounds of a very large shape can be NaN. A comparison with NaN counts as reached.
    let not_beyond = |reached: f64, wanted: f64| reached.partial_cmp(&wanted) != Some(Ordering::Less);
    not_beyond(beside(0, 1).1.max, latitudes.max)
        && not_beyond(latitudes.min, beside(0, -1).1.min)
        && not_beyond(beside(1, 0).0.max, longitudes.max)
        && not_beyond(longitudes.min, beside(-1, 0).0.min)
}

#[cfg(test)]
mod tests {
    use super::super::LATITUDES;
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn small_areas_need_fine_cells() {
        assert_eq!(step_for(0.0, 0.0), 26);
        assert_eq!(step_for(1.0, 0.0), 24);
        assert_eq!(step_for(1.0, 70.0), 23);
        assert_eq!(step_for(1.0, -81.0), 22);
        assert_eq!(step_for(1e9, 0.0), 1);
    }

    proptest! {
        #[test]
        fn no_point_of_an_area_is_outside_its_cells(
            longitude in -170f64..170.0,
            latitude in -70f64..70.0,
            radius_m in 1f64..300_000.0,
            direction in 0f64..std::f64::consts::TAU,
            share in 0f64..1.0,
        ) {
            let center = Point { longitude, latitude };
            let area = Area { center, shape: Shape::Circle { radius_m } };
            let up = degrees(radius_m * share / EARTH_RADIUS_M);
            let point = Point {
                longitude: longitude + up * direction.cos() / radians(latitude).cos(),
                latitude: (latitude + up * direction.sin()).clamp(LATITUDES.min, LATITUDES.max),
            };
            prop_assume!(point.is_valid() && area.distance_m(point).is_some());
            let score = point.to_score();
            let found = cells_to_search(&area).any(|cell| {
                let (first, end) = cell.scores();
                (first..end).contains(&score)
            });
            prop_assert!(found);
        }

        #[test]
        fn no_point_of_a_polygon_is_outside_its_cells(
            vertices in prop::collection::vec((-180f64..=180.0, -85f64..=85.0), 3..6),
            spread in 0.0001f64..=1.0,
            shares in (0f64..=1.0, 0f64..=1.0),
        ) {
            let vertices: Vec<Point> = vertices
                .into_iter()
                .map(|(longitude, latitude)| Point { longitude: longitude * spread, latitude: latitude * spread })
                .collect();
            let area = Area { center: Point::mean(&vertices), shape: Shape::Polygon(vertices) };
            let ((longitudes, latitudes), _, _) = area.extent();
            let point = Point {
                longitude: longitudes.min + longitudes.size() * shares.0,
                latitude: latitudes.min + latitudes.size() * shares.1,
            };
            prop_assume!(area.distance_m(point).is_some());
            let score = point.to_score();
            let found = cells_to_search(&area).any(|cell| {
                let (first, end) = cell.scores();
                (first..end).contains(&score)
            });
            prop_assert!(found);
        }
    }
}
