//! Points and polygons in a plane or on a sphere, read from well-known text (WKT).
//!
//! A point on the sphere is a unit vector, so the poles and longitude 180 are not special.
//! An edge is the shorter arc of a great circle. A ring encloses the smaller of its two sides.

use super::parse_number;
use crate::storage::varint;
use crate::{Budget, Exhausted};
use std::array;
use std::f64::consts::PI;
use std::ops::Range;

const POINTS_MAX: usize = 100_000;
/// Larger coordinates could overflow in products.
const COORDINATE_MAX: f64 = 1e30;
/// Class `n` has the shapes with a width of at most `NARROWEST * 4^n`.
const WIDTH_CLASSES: i32 = 60;
const NARROWEST: f64 = 1e-4;
const EDGE_NS: usize = 12;
const ARC_NS: usize = 40;
/// The rounding error of a unit vector. On Earth, it is less than a micrometre.
const TOLERANCE: f64 = 4e-15;

/// The third coordinate is 0 in the plane.
type Point = [f64; 3];
type Edge = [Point; 2];

#[derive(Clone, Debug)]
pub struct Shape {
    surface: Surface,
    /// The outer ring, and then the holes. Each ring ends with its first point.
    /// A point is a ring of two equal points.
    rings: Vec<Vec<Point>>,
    /// The lowest and the highest corner of a box around the shape.
    bounds: [Point; 2],
}

/// The value is the number of stored coordinates of a point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Surface {
    Plane = 2,
    Sphere = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Within,
    Contains,
    Intersects,
    Disjoint,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PointLocation {
    Inside,
    Border,
    Outside,
}

/// The edges of a shape in runs, each with a box around it.
struct Border<'a> {
    surface: Surface,
    runs: Vec<([Point; 2], &'a [Point])>,
    near: Vec<Edge>,
}

impl Shape {
    pub fn parse(text: &[u8], is_flat: bool) -> Option<Self> {
        let (kind, rest) = str::from_utf8(text).ok()?.split_once('(')?;
        let inner = rest.trim_end().strip_suffix(')')?.trim();
        let surface = if is_flat { Surface::Plane } else { Surface::Sphere };
        let point = |text: &str| {
            let (x, y) = text.trim().split_once(char::is_whitespace)?;
            surface.point(parse_number(x.as_bytes())?, parse_number(y.as_bytes())?)
        };
        if kind.trim().eq_ignore_ascii_case("POINT") {
            return Some(Self::new(surface, vec![vec![point(inner)?; 2]]));
        }
        if !kind.trim().eq_ignore_ascii_case("POLYGON") || inner.split(',').count() > POINTS_MAX {
            return None;
        }
        let ring = |(at, text): (usize, &str)| {
            let text = if at == 0 { text } else { text.trim_start().strip_prefix(',')? };
            let mut ring: Vec<_> =
                text.trim_start().strip_prefix('(')?.split(',').map(point).collect::<Option<_>>()?;
            ring.push(ring[0]);
            ring.dedup();
            surface.has_area(&ring).then_some(ring)
        };
        let rings = inner.strip_suffix(')')?.split(')').enumerate().map(ring).collect::<Option<_>>()?;
        Some(Self::new(surface, rings))
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![self.surface as u8];
        for ring in &self.rings {
            let numbers = ring.iter().flat_map(|point| &point[..self.surface as usize]);
            let ring: Vec<u8> = numbers.flat_map(|number| number.to_le_bytes()).collect();
            varint::push_text(&mut bytes, &ring);
        }
        bytes
    }

    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let is_flat = *bytes.split_off_first()? == Surface::Plane as u8;
        let surface = if is_flat { Surface::Plane } else { Surface::Sphere };
        let point = |numbers: &[[u8; 8]]| {
            array::from_fn(|axis| numbers.get(axis).copied().map_or(0.0, f64::from_le_bytes))
        };
        let ring = |ring: &[u8]| ring.as_chunks().0.chunks(surface as usize).map(point).collect();
        Some(Self::new(surface, std::iter::from_fn(|| varint::take_text(&mut bytes)).map(ring).collect()))
    }

    /// The key of a stored shape: the class of its width, and then its left end.
    pub fn key(&self) -> u64 {
        let (left, right) = self.extent(0);
        key((0..WIDTH_CLASSES).find(|class| right - left <= width(*class)).unwrap_or(WIDTH_CLASSES), left)
    }

    /// The keys of all shapes that can touch this one.
    pub fn nearby_keys(&self) -> Vec<Range<u64>> {
        let (left, right) = self.extent(0);
        (0..=WIDTH_CLASSES).map(|class| key(class, left - width(class)) - 1..key(class, right) + 1).collect()
    }

    pub fn relates(&self, relation: Relation, other: &Self, budget: &mut Budget) -> Result<bool, Exhausted> {
        budget.spend(self.work_ns() + other.work_ns())?;
        match relation {
            _ if are_apart(&self.bounds, &other.bounds) => Ok(relation == Relation::Disjoint),
            Relation::Within => self.is_within(other, budget),
            Relation::Contains => other.is_within(self, budget),
            Relation::Intersects => self.intersects(other, budget),
            Relation::Disjoint => Ok(!self.intersects(other, budget)?),
        }
    }

    fn new(surface: Surface, rings: Vec<Vec<Point>>) -> Self {
        Self { surface, bounds: surface.bounds(&rings[0]), rings }
    }

    fn intersects(&self, other: &Self, budget: &mut Budget) -> Result<bool, Exhausted> {
        let surface = self.surface;
        let mut border = Border::of(other);
        for edge in self.edges() {
            if border.near(edge, budget)?.iter().copied().any(|second| {
                surface.crosses(edge, second)
                    || surface.is_on(second, edge[0])
                    || surface.is_on(edge, second[0])
            }) {
                return Ok(true);
            }
        }
        Ok(other.place(self.rings[0][0]) == PointLocation::Inside
            || self.place(other.rings[0][0]) == PointLocation::Inside)
    }

    fn is_within(&self, other: &Self, budget: &mut Budget) -> Result<bool, Exhausted> {
        if other.rings[0].len() == 2 {
            return Ok(self.rings == other.rings);
        }
        if let [point, _] = self.rings[0][..] {
            return Ok(other.place(point) == PointLocation::Inside);
        }
        if self.border_reaches(PointLocation::Outside, other, budget)?
            || other.border_reaches(PointLocation::Inside, self, budget)?
        {
            return Ok(false);
        }
        // If the whole border is shared, the shape is either the other one or one of its holes.
        let is_on_outer_ring =
            |point: &Point| other.rings[0].array_windows().any(|edge| self.surface.is_on(*edge, *point));
        Ok(self.border_reaches(PointLocation::Inside, other, budget)?
            || self.rings[0][..3].iter().all(is_on_outer_ring))
    }

    /// Whether a piece of the border is inside or outside the other shape.
    fn border_reaches(
        &self,
        place: PointLocation,
        other: &Self,
        budget: &mut Budget,
    ) -> Result<bool, Exhausted> {
        let surface = self.surface;
        let mut border = Border::of(other);
        let mut free_end = None;
        for edge in self.edges() {
            let near = border.near(edge, budget)?;
            if near.iter().any(|second| surface.crosses(edge, *second)) {
                return Ok(true);
            }
            let corners = near.iter().map(|second| second[0]).filter(|corner| surface.is_on(edge, *corner));
            let mut cuts: Vec<_> = corners.chain(edge).collect();
            // Connected edges that do not touch the other border are in the same place.
            let is_free = cuts.len() == 2
                && !near.iter().any(|second| edge.iter().any(|end| surface.is_on(*second, *end)));
            let last_end = std::mem::replace(&mut free_end, is_free.then_some(edge[1]));
            if is_free && last_end == Some(edge[0]) {
                continue;
            }
            cuts.sort_by(|a, b| length(minus(*a, edge[0])).total_cmp(&length(minus(*b, edge[0]))));
            for &[from, to] in cuts.array_windows() {
                budget.spend(near.len() * ARC_NS)?;
                if near.iter().any(|second| surface.is_on(*second, from) && surface.is_on(*second, to)) {
                    continue;
                }
                budget.spend(other.work_ns())?;
                if other.place(surface.middle([from, to])) == place {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn place(&self, point: Point) -> PointLocation {
        if self.edges().any(|edge| self.surface.is_on(edge, point)) {
            return PointLocation::Border;
        }
        let enclosing = self.rings.iter().filter(|ring| self.surface.encloses(ring, point));
        if enclosing.count() % 2 == 1 { PointLocation::Inside } else { PointLocation::Outside }
    }

    fn edges(&self) -> impl Iterator<Item = Edge> {
        self.rings.iter().flat_map(|ring| ring.array_windows().copied())
    }

    fn extent(&self, axis: usize) -> (f64, f64) {
        (self.bounds[0][axis], self.bounds[1][axis])
    }

    fn work_ns(&self) -> usize {
        let edge_ns = if self.surface == Surface::Plane { EDGE_NS } else { ARC_NS };
        self.rings.iter().map(Vec::len).sum::<usize>() * edge_ns
    }
}

impl<'a> Border<'a> {
    fn of(shape: &'a Shape) -> Self {
        let runs = shape.rings.iter().flat_map(|ring| {
            let last = ring.len() - 1;
            let step = ring.len().isqrt();
            (0..last).step_by(step).map(move |first| &ring[first..=last.min(first + step)])
        });
        let surface = shape.surface;
        Self { surface, runs: runs.map(|run| (surface.bounds(run), run)).collect(), near: Vec::new() }
    }

    /// The edges that can touch this one.
    fn near(&mut self, edge: Edge, budget: &mut Budget) -> Result<&[Edge], Exhausted> {
        let bounds = self.surface.bounds(&edge);
        let runs = self.runs.iter().filter(|run| !are_apart(&run.0, &bounds));
        self.near.clear();
        self.near.extend(runs.flat_map(|run| run.1.array_windows::<2>()));
        budget.spend(self.runs.len() * EDGE_NS + self.near.len() * ARC_NS)?;
        Ok(&self.near)
    }
}

impl Surface {
    /// All names of one place give exactly the same point.
    fn point(self, x: f64, y: f64) -> Option<Point> {
        match self {
            Self::Plane => (x.abs().max(y.abs()) <= COORDINATE_MAX).then_some([x, y, 0.0]),
            Self::Sphere if x.abs() > 180.0 || y.abs() > 90.0 => None,
            Self::Sphere if y.abs() == 90.0 => Some([0.0, 0.0, y.signum()]),
            Self::Sphere => {
                let (sine, cosine) = if x.abs() == 180.0 { (0.0, -1.0) } else { x.to_radians().sin_cos() };
                let (height, radius) = y.to_radians().sin_cos();
                Some([radius * cosine, radius * sine, height])
            }
        }
    }

    /// An edge between opposite points of the sphere has no direction, so its ring has no defined area.
    fn has_area(self, ring: &[Point]) -> bool {
        let is_defined = |edge: &Edge| self == Self::Plane || length(mean(*edge)) > TOLERANCE;
        ring.array_windows().all(is_defined)
            && ring.array_windows().any(|edge| self.side(*edge, ring[0]) != 0.0)
    }

    fn bounds(self, ring: &[Point]) -> [Point; 2] {
        let corner = |choose: fn(f64, f64) -> f64| -> Point {
            array::from_fn(|axis| ring.iter().map(|point| point[axis]).fold(ring[0][axis], choose))
        };
        let low = corner(f64::min);
        let high = corner(f64::max);
        let margin = match (self, length(minus(high, low))) {
            (Self::Plane, _) => 0.0,
            // The sphere is at most this far above the convex hull of the corners.
            (Self::Sphere, diagonal @ ..1.0) => diagonal * diagonal / 2.0 + TOLERANCE,
            (Self::Sphere, _) => return [[-1.0; 3], [1.0; 3]],
        };
        [low.map(|end| end - margin), high.map(|end| end + margin)]
    }

    /// The point must not be on the ring.
    fn encloses(self, ring: &[Point], point: Point) -> bool {
        if self == Self::Plane {
            let passes_right = |edge: &&Edge| {
                let is_above = edge.map(|end| end[1] > point[1]);
                is_above[0] != is_above[1] && (self.side(**edge, point) > 0.0) == is_above[1]
            };
            return ring.array_windows().filter(passes_right).count() % 2 == 1;
        }
        // Each edge forms a triangle with the opposite of the point. Their signed areas add up to the side of
        // the ring that lacks the point. The formula is from Van Oosterom and Strackee, "The Solid Angle of a
        // Plane Triangle", 1983.
        let area = |edge: &Edge| {
            let [from, to] = edge.map(|end| minus(end, point));
            2.0 * dot(cross(from, to), point).atan2(dot(from, to))
        };
        ring.array_windows().map(area).sum::<f64>().abs() > 2.0 * PI
    }

    fn middle(self, edge: Edge) -> Point {
        let mean = mean(edge);
        if self == Self::Plane { mean } else { mean.map(|coordinate| coordinate / length(mean)) }
    }

    /// The result is positive if the point is left of the edge, and 0 if it is on its line or great circle.
    fn side(self, [from, to]: Edge, point: Point) -> f64 {
        let along = minus(to, from);
        let aside = minus(point, from);
        if self == Self::Plane {
            return cross(along, aside)[2];
        }
        let side = dot(cross(along, aside), from);
        if side.abs() > TOLERANCE * (length(along) + length(aside)) { side } else { 0.0 }
    }

    fn is_on(self, edge @ [from, to]: Edge, point: Point) -> bool {
        dot(minus(from, point), minus(to, point)) <= 0.0 && self.side(edge, point) == 0.0
    }

    /// Whether two edges cross in a point that is not one of their ends.
    /// Two great circles meet twice, and the signs show whether both arcs have the same of these points.
    fn crosses(self, first: Edge, second: Edge) -> bool {
        let start = self.side(first, second[0]);
        start * self.side(first, second[1]) < 0.0
            && start * self.side(second, first[0]) < 0.0
            && start * self.side(second, first[1]) > 0.0
    }
}

fn are_apart(a: &[Point; 2], b: &[Point; 2]) -> bool {
    (0..3).any(|axis| a[1][axis] < b[0][axis] || b[1][axis] < a[0][axis])
}

fn width(class: i32) -> f64 {
    NARROWEST * (1_u128 << (2 * class)) as f64
}

fn key(class: i32, left: f64) -> u64 {
    (class as u64) << 56 | super::number_key(left) >> 8
}

fn mean([from, to]: Edge) -> Point {
    array::from_fn(|axis| from[axis].midpoint(to[axis]))
}

fn minus(a: Point, b: Point) -> Point {
    [a[0] - b[0], a[1] - b[1], a[2] - b[2]]
}

fn dot(a: Point, b: Point) -> f64 {
    a[0] * b[0] + a[1] * b[1] + a[2] * b[2]
}

fn cross(a: Point, b: Point) -> Point {
    [a[1] * b[2] - a[2] * b[1], a[2] * b[0] - a[0] * b[2], a[0] * b[1] - a[1] * b[0]]
}

fn length(vector: Point) -> f64 {
    dot(vector, vector).sqrt()
}
