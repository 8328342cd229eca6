//! Points and polygons in a plane, read from well-known text (WKT).

use super::parse_number;
use crate::storage::varint;
use crate::{Budget, Exhausted};
use std::ops::Range;

const POINTS_MAX: usize = 100_000;
/// Larger coordinates could overflow in products.
const COORDINATE_MAX: f64 = 1e30;
/// Class `n` has the shapes with a width of at most `NARROWEST * 4^n`.
const WIDTH_CLASSES: i32 = 60;
const NARROWEST: f64 = 1e-4;
const EDGE_NS: usize = 12;

type Point = [f64; 2];

/// The outer ring, and then the holes. Each ring ends with its first point. A point is a ring of two equal points.
#[derive(Clone, Debug)]
pub struct Shape(Vec<Vec<Point>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Within,
    Contains,
    Intersects,
    Disjoint,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Inside,
    Border,
    Outside,
}

impl Shape {
    pub fn parse(text: &[u8], is_flat: bool) -> Option<Self> {
        let (kind, rest) = str::from_utf8(text).ok()?.split_once('(')?;
        let inner = rest.trim_end().strip_suffix(')')?.trim();
        let limits = if is_flat { [COORDINATE_MAX; 2] } else { [180.0, 90.0] };
        let point = |text: &str| {
            let (x, y) = text.trim().split_once(char::is_whitespace)?;
            let point = [parse_number(x.as_bytes())?, parse_number(y.as_bytes())?];
            (point[0].abs() <= limits[0] && point[1].abs() <= limits[1]).then_some(point)
        };
        if kind.trim().eq_ignore_ascii_case("POINT") {
            return Some(Self(vec![vec![point(inner)?; 2]]));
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
            (area(&ring) > 0.0).then_some(ring)
        };
        inner.strip_suffix(')')?.split(')').enumerate().map(ring).collect::<Option<_>>().map(Self)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for ring in &self.0 {
            let ring: Vec<u8> = ring.iter().flatten().flat_map(|number| number.to_le_bytes()).collect();
            varint::push_text(&mut bytes, &ring);
        }
        bytes
    }

    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let ring = |ring: &[u8]| {
            ring.as_chunks().0.as_chunks().0.iter().map(|point| point.map(f64::from_le_bytes)).collect()
        };
        (!bytes.is_empty())
            .then(|| Self(std::iter::from_fn(|| varint::take_text(&mut bytes)).map(ring).collect()))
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
        let is_apart = |axis| {
            let (own, other) = (self.extent(axis), other.extent(axis));
            own.1 < other.0 || other.1 < own.0
        };
        match relation {
            _ if is_apart(0) || is_apart(1) => Ok(relation == Relation::Disjoint),
            Relation::Within => self.is_within(other, budget),
            Relation::Contains => other.is_within(self, budget),
            Relation::Intersects => self.intersects(other, budget),
            Relation::Disjoint => Ok(!self.intersects(other, budget)?),
        }
    }

    fn intersects(&self, other: &Self, budget: &mut Budget) -> Result<bool, Exhausted> {
        for edge in self.edges() {
            budget.spend(other.work_ns())?;
            if other
                .edges()
                .any(|second| crosses(edge, second) || is_on(second, edge[0]) || is_on(edge, second[0]))
            {
                return Ok(true);
            }
        }
        Ok(other.place(self.0[0][0]) == Place::Inside || self.place(other.0[0][0]) == Place::Inside)
    }

    fn is_within(&self, other: &Self, budget: &mut Budget) -> Result<bool, Exhausted> {
        if other.0[0].len() == 2 {
            return Ok(self.0 == other.0);
        }
        if let [point, _] = self.0[0][..] {
            return Ok(other.place(point) == Place::Inside);
        }
        if self.border_reaches(Place::Outside, other, budget)?
            || other.border_reaches(Place::Inside, self, budget)?
        {
            return Ok(false);
        }
        // If the whole border is shared, the shape is either the other one or one of its holes.
        Ok(self.border_reaches(Place::Inside, other, budget)? || self.extent(0) == other.extent(0))
    }

    /// Whether a piece of the border is inside or outside the other shape.
    fn border_reaches(&self, place: Place, other: &Self, budget: &mut Budget) -> Result<bool, Exhausted> {
        for edge in self.edges() {
            if other.edges().any(|second| crosses(edge, second)) {
                return Ok(true);
            }
            let corners = other.edges().map(|second| second[0]).filter(|corner| is_on(edge, *corner));
            let mut cuts: Vec<_> = corners.chain(edge).collect();
            cuts.sort_by(|a, b| a[0].total_cmp(&b[0]).then(a[1].total_cmp(&b[1])));
            for &[from, to] in cuts.array_windows() {
                budget.spend(2 * other.work_ns())?;
                let is_shared = other.edges().any(|second| is_on(second, from) && is_on(second, to));
                if !is_shared && other.place([from[0].midpoint(to[0]), from[1].midpoint(to[1])]) == place {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn place(&self, point: Point) -> Place {
        let mut is_inside = false;
        for edge in self.edges() {
            if is_on(edge, point) {
                return Place::Border;
            }
            let is_above = edge.map(|end| end[1] > point[1]);
            is_inside ^= is_above[0] != is_above[1] && (side(edge, point) > 0.0) == is_above[1];
        }
        if is_inside { Place::Inside } else { Place::Outside }
    }

    fn edges(&self) -> impl Iterator<Item = [Point; 2]> {
        self.0.iter().flat_map(|ring| ring.array_windows().copied())
    }

    fn extent(&self, axis: usize) -> (f64, f64) {
        self.0[0]
            .iter()
            .fold((f64::MAX, f64::MIN), |(min, max), point| (min.min(point[axis]), max.max(point[axis])))
    }

    fn work_ns(&self) -> usize {
        self.0.iter().map(Vec::len).sum::<usize>() * EDGE_NS
    }
}

fn width(class: i32) -> f64 {
    NARROWEST * (1_u128 << (2 * class)) as f64
}

fn key(class: i32, left: f64) -> u64 {
    (class as u64) << 56 | super::number_key(left) >> 8
}

fn area(ring: &[Point]) -> f64 {
    ring.array_windows().map(|edge| side(*edge, ring[0])).sum::<f64>().abs() / 2.0
}

/// The result is positive if the point is left of the edge.
fn side([from, to]: [Point; 2], point: Point) -> f64 {
    (to[0] - from[0]) * (point[1] - from[1]) - (to[1] - from[1]) * (point[0] - from[0])
}

fn is_on(edge @ [from, to]: [Point; 2], point: Point) -> bool {
    let is_between =
        |axis: usize| (from[axis].min(to[axis])..=from[axis].max(to[axis])).contains(&point[axis]);
    side(edge, point) == 0.0 && is_between(0) && is_between(1)
}

/// Whether two edges cross in a point that is not one of their ends.
fn crosses(first: [Point; 2], second: [Point; 2]) -> bool {
    side(first, second[0]) * side(first, second[1]) < 0.0
        && side(second, first[0]) * side(second, first[1]) < 0.0
}
