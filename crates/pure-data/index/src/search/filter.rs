//! Matches ranges, circles, shapes and distances of vectors.
//!
//! A filter tests the stored values of a document.
//! Only a leading filter first collects its candidates from an ordered structure.

use super::matcher::first_from;
use super::{ITEM_NS, LOOKUP_NS, STEP_NS, Work};
use crate::document::inside_cells;
use crate::fields::shape::{Relation, Shape};
use crate::fields::{Structure, key_number, number_key};
use crate::query::{Circle, Test};
use crate::{Budget, Exhausted};
use shoal_store::geohash::{self, Area, Point};
use std::ops::Range;

/// Collecting and sorting a candidate takes as long as testing this many ids.
const TESTS_PER_CANDIDATE: usize = 4;
/// A search for a radius in a graph takes about as long as this many distances.
const WALK_DISTANCES: usize = 4096;
/// The cells around a larger circle can miss places beyond a pole.
const CELLS_RADIUS_MAX_M: f64 = 500_000.0;
const ALL_KEYS: Range<u64> = 0..u64::MAX;

pub struct Filter<'a> {
    pub test: &'a Test,
    structure: &'a Structure,
    /// Each match has a key in one of these ranges.
    ranges: Vec<Range<u64>>,
    candidates: Option<Vec<u32>>,
    pub estimate: usize,
    /// The position among the distances of a hit, and the distance of the present match.
    pub yields: Option<usize>,
    pub distance: f64,
}

impl<'a> Filter<'a> {
    pub fn new(
        test: &'a Test,
        structure: &'a Structure,
        yields: Option<usize>,
        budget: &mut Budget,
    ) -> Work<Self> {
        let ranges = match test {
            Test::Numbers(_, [min, max]) => {
                let range = number_key(min.value) + u64::from(min.is_open)
                    ..number_key(max.value) + u64::from(!max.is_open);
                vec![range]
            }
            Test::Circle(_, circle) if radius_m(circle) <= CELLS_RADIUS_MAX_M => {
                let area = Area {
                    center: inside_cells(circle.center),
                    shape: geohash::Shape::Circle { radius_m: radius_m(circle) },
                };
                let cells = geohash::cells_to_search(&area).map(|cell| cell.scores());
                cells.map(|(start, end)| number_key(start as f64)..number_key(end as f64)).collect()
            }
            Test::Shape(_, relation, shape) if *relation != Relation::Disjoint => shape.nearby_keys(),
            _ => vec![ALL_KEYS],
        };
        budget.spend(ranges.len() * LOOKUP_NS)?;
        let estimate = match structure {
            Structure::Numbers(keys) | Structure::Shapes(keys, _) => {
                ranges.iter().map(|range| keys.count_in(range)).sum()
            }
            Structure::Vectors(field) => field.graph.len().min(WALK_DISTANCES + field.graph.unlinked_len()),
            Structure::Text | Structure::Tags(..) => 0,
        };
        Ok(Self { test, structure, ranges, candidates: None, estimate, yields, distance: f64::NAN })
    }

    /// Collects the candidates, unless it is quicker to test this number of ids.
    pub fn lead(&mut self, ids: usize, budget: &mut Budget) -> Work {
        let mut candidates = Vec::new();
        match (self.structure, self.test) {
            (Structure::Numbers(keys) | Structure::Shapes(keys, _), _)
                if self.estimate * TESTS_PER_CANDIDATE < ids =>
            {
                for id in self.ranges.iter().flat_map(|range| keys.ids_in(range.clone())) {
                    budget.spend(ITEM_NS)?;
                    candidates.push(id);
                }
            }
            (Structure::Vectors(field), Test::Radius(radius, probe)) => {
                let spend = &mut |work_ns| budget.spend(work_ns).is_ok();
                let reach = field.rounding_max().max(*radius as f32);
                let found = field.graph.within(&probe.vector, reach, probe.epsilon as f32, None, spend);
                candidates
                    .extend(found.map_err(|_| Exhausted)?.iter().filter_map(|near| field.owner(near.node)));
            }
            _ => return Ok(()),
        }
        candidates.sort_unstable();
        self.candidates = Some(candidates);
        Ok(())
    }

    /// See [`super::Matcher::seek`].
    pub fn seek(&mut self, id: u32, budget: &mut Budget) -> Work<u32> {
        let next = self.candidates.as_ref().map_or(id, |candidates| first_from(candidates, id));
        Ok(if next != id || self.passes(id, budget)? { next } else { id + 1 })
    }

    fn passes(&mut self, id: u32, budget: &mut Budget) -> Work<bool> {
        match (self.structure, self.test) {
            (Structure::Numbers(keys), test) => {
                for key in keys.of(id) {
                    let (is_inside, work_ns) = match test {
                        Test::Circle(_, circle) => (
                            circle.center.distance_m(Point::from_score(key_number(key))) <= radius_m(circle),
                            2 * ITEM_NS,
                        ),
                        _ => (self.ranges[0].contains(&key), STEP_NS),
                    };
                    budget.spend(work_ns)?;
                    if is_inside {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            (Structure::Shapes(_, shapes), Test::Shape(_, relation, other)) => Shape::decode(shapes.at(id))
                .map_or(Ok(false), |shape| shape.relates(*relation, other, budget)),
            (Structure::Vectors(field), Test::Radius(radius, probe)) => {
                budget.spend(field.nodes(id).count() * field.graph.space().distance_ns())?;
                self.distance = field.distance(&probe.vector, id).unwrap_or(f64::NAN);
                Ok(field.is_within(self.distance, *radius))
            }
            _ => Ok(false),
        }
    }
}

fn radius_m(circle: &Circle) -> f64 {
    circle.radius * circle.unit.1
}
