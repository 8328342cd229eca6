//! Finds the members of a sorted set that are in an area.
//!
//! The order of the matches is that of the cells around the area, and in each cell that of the set. Replies
//! without an order have it, and it decides between equal distances.

use crate::geohash::{Area, Cell, Point, Sieve, cells_to_search};
use crate::types::SortedSet;
use crate::types::sorted_set::{Interval, ScoreBound, ScoreRange};
use arrayvec::ArrayVec;
use shoal_formats::listpack::Element;
use std::ops::Range;

/// The highest count for [`nearest`], which moves its matches for each new one.
pub(super) const NEAREST_MAX: usize = 256;
/// A search has the cell of its center, and eight neighbours.
const CELLS_MAX: usize = 9;
/// A cell with more members is divided, because finding its quarters costs less than reading all members.
const UNDIVIDED_MAX: usize = 48;
/// Finding the members of a cell takes as long as reading this many members.
const CELL_EFFORT: usize = 4;

/// A member in the area.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct AreaMatch<'a> {
    pub member: Element<'a>,
    pub score: f64,
    pub point: Point,
    pub distance_m: f64,
}

/// The search would read at least `budget` members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OverBudget;

/// The first matches, at most `count`.
pub(super) fn first<'a>(
    set: &'a SortedSet,
    area: &Area,
    count: usize,
    budget: usize,
) -> Result<Vec<AreaMatch<'a>>, OverBudget> {
    let sieve = Sieve::new(area);
    // A listpack is decoded once for all cells.
    let decoded: Option<Vec<_>> = set.as_listpack().map(|_| set.iter().collect());
    let indexes = |cell: Cell| {
        let Some(all) = &decoded else { return indexes_of(set, cell) };
        let (first, end) = cell.scores();
        let [start, end] = [first, end].map(|edge| all.partition_point(|(_, score)| *score < edge as f64));
        start..end.max(start)
    };
    let ranges: ArrayVec<_, CELLS_MAX> =
        cells(area).filter(|cell| sieve.gap_to_cell(*cell).is_some()).map(indexes).collect();
    if ranges.iter().map(Range::len).sum::<usize>().min(count) >= budget {
        return Err(OverBudget);
    }
    let mut matches = Vec::new();
    let check = |(member, score)| check(member, score, area, &sieve);
    for range in ranges {
        let missing = count - matches.len();
        match &decoded {
            Some(all) => matches.extend(all[range].iter().copied().filter_map(check).take(missing)),
            None => matches.extend(set.range(range).filter_map(check).take(missing)),
        }
    }
    Ok(matches)
}

/// The `count` nearest matches, the nearest first. `count` is not 0.
///
/// The search divides full cells and begins with the nearest quarter. When it has enough matches, it skips
/// all cells that are farther than the last one. So its time hardly depends on the size of the area.
pub(super) fn nearest<'a>(
    set: &'a SortedSet,
    area: &Area,
    count: usize,
    budget: usize,
) -> Result<Vec<AreaMatch<'a>>, OverBudget> {
    let mut search = Nearest { set, area, sieve: Sieve::new(area), count, budget, best: Vec::new() };
    for (cell_number, cell) in cells(area).enumerate() {
        search.visit(cell_number, cell)?;
    }
    Ok(search.best.into_iter().map(|(found, _)| found).collect())
}

/// The place of a match in the order of all matches.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    cell_number: usize,
    index: usize,
}

struct Nearest<'a, 'q> {
    set: &'a SortedSet,
    area: &'q Area,
    sieve: Sieve,
    count: usize,
    budget: usize,
    /// The nearest matches so far, in the order of the reply.
    best: Vec<(AreaMatch<'a>, Rank)>,
}

impl<'a> Nearest<'a, '_> {
    /// Searches a cell around the area, or a part of it. Each recursion uses the next finer grid.
    fn visit(&mut self, cell_number: usize, cell: Cell) -> Result<(), OverBudget> {
        if self.sieve.gap_to_cell(cell).is_none() {
            return Ok(());
        }
        self.spend(CELL_EFFORT)?;
        let indexes = indexes_of(self.set, cell);
        if indexes.len() > UNDIVIDED_MAX
            && let Some(quarters) = cell.quarters()
        {
            let mut quarters = quarters.map(|cell| (self.sieve.gap_to_cell(cell).unwrap_or(f64::MAX), cell));
            quarters.sort_unstable_by(|(left, _), (right, _)| left.total_cmp(right));
            return quarters.into_iter().try_for_each(|(_, quarter)| self.visit(cell_number, quarter));
        }
        self.spend(indexes.len())?;
        for (index, (member, score)) in indexes.clone().zip(self.set.range(indexes)) {
            if let Some(found) = check(member, score, self.area, &self.sieve) {
                self.offer(found, Rank { cell_number, index });
            }
        }
        Ok(())
    }

    fn spend(&mut self, effort: usize) -> Result<(), OverBudget> {
        self.budget = self.budget.saturating_sub(effort);
        if self.budget == 0 { Err(OverBudget) } else { Ok(()) }
    }

    fn offer(&mut self, found: AreaMatch<'a>, rank: Rank) {
        let at = self.best.partition_point(|(other, other_rank)| {
            other.distance_m.total_cmp(&found.distance_m).then(other_rank.cmp(&rank)).is_lt()
        });
        if at == self.count {
            return;
        }
        self.best.truncate(self.count - 1);
        self.best.insert(at, (found, rank));
        if let Some((last, _)) = self.best.get(self.count - 1) {
            self.sieve.narrow(last.distance_m);
        }
    }
}

/// The cells around an area, without immediate repetitions.
fn cells(area: &Area) -> impl Iterator<Item = Cell> {
    let mut before = None;
    cells_to_search(area).enumerate().filter_map(move |(index, cell)| {
        // As in Redis, the first cell after the center cell is always searched, even if it is the same cell.
        let is_repeated = before.replace(cell) == Some(cell) && index > 1;
        if is_repeated { None } else { Some(cell) }
    })
}

/// The indexes of the members of a cell.
fn indexes_of(set: &SortedSet, cell: Cell) -> Range<usize> {
    let (first, end) = cell.scores();
    let bound = |score: u64, exclusive| ScoreBound { score: score as f64, exclusive };
    set.interval(&Interval::Score(ScoreRange { min: bound(first, false), max: bound(end, true) }), false, 0)
}

#[inline]
fn check<'a>(member: Element<'a>, score: f64, area: &Area, sieve: &Sieve) -> Option<AreaMatch<'a>> {
    let point = Point::from_score(score);
    if !sieve.admits(point) {
        return None;
    }
    area.distance_m(point).map(|distance_m| AreaMatch { member, score, point, distance_m })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::geohash::{LATITUDES, LONGITUDES, Shape};
    use crate::hasher::Hasher;
    use crate::types::{EncodingLimits, Settings};
    use shoal_state_machine::Rng;

    /// Reads all members of all cells.
    fn plain_matches<'a>(set: &'a SortedSet, area: &Area) -> Vec<AreaMatch<'a>> {
        let members = cells(area).flat_map(|cell| set.range(indexes_of(set, cell)));
        let check = |(member, score)| {
            let point = Point::from_score(score);
            area.distance_m(point).map(|distance_m| AreaMatch { member, score, point, distance_m })
        };
        members.filter_map(check).collect()
    }

    fn set_of(scores: impl Iterator<Item = f64>) -> SortedSet {
        let limits = EncodingLimits::default();
        let settings = Settings { limits: &limits, hasher: Hasher::new(1, 2), keep_size: false };
        let mut set = SortedSet::default();
        for (number, score) in scores.enumerate() {
            set.insert(format!("place:{number}").as_bytes(), score, settings);
        }
        set
    }

    fn fraction(rng: &mut Rng) -> f64 {
        rng.next_u64() as f64 / u64::MAX as f64
    }

    /// A point at most `spread` degrees from another one. Many points are equal, or at the ends of the grid.
    fn near(point: Point, spread: f64, rng: &mut Rng) -> Point {
        let is_on_grid = rng.chance(1, 3);
        let mut shift = || {
            let share = if is_on_grid { rng.below(5) as f64 / 4.0 } else { fraction(rng) };
            (2.0 * share - 1.0) * spread
        };
        let longitude = point.longitude + shift();
        let latitude = (point.latitude + shift()).clamp(LATITUDES.min, LATITUDES.max);
        let wrapped =
            if rng.chance(1, 8) { longitude } else { (longitude + 180.0).rem_euclid(360.0) - 180.0 };
        Point { longitude: wrapped.clamp(LONGITUDES.min, LONGITUDES.max), latitude }
    }

    fn area_near(point: Point, spread: f64, rng: &mut Rng) -> Area {
        let mut size_m = || spread * 1e5 * 10_f64.powf(4.0 * fraction(rng) - 2.0);
        let circle = Shape::Circle { radius_m: size_m() };
        let rectangle = Shape::Box { width_m: size_m(), height_m: size_m() };
        let polygon = Shape::Polygon((0..4).map(|_| near(point, spread, rng)).collect());
        let shapes = [circle, rectangle, polygon];
        Area { center: near(point, 2.0 * spread, rng), shape: shapes[rng.index(shapes.len())].clone() }
    }

    #[test]
    fn the_matches_are_those_of_a_plain_search() {
        for seed in 0..if cfg!(miri) { 1 } else { 150 } {
            let rng = &mut Rng::new(seed);
            let mut middle = near(Point { longitude: 0.0, latitude: 0.0 }, 100.0, rng);
            if rng.chance(1, 3) {
                middle.longitude = LONGITUDES.max;
            }
            let spread = 10_f64.powf(7.5 * fraction(rng) - 5.0);
            let members = if rng.chance(1, 5) { 100 } else { 600 };
            // ZADD can store any score.
            let odd_part = |rng: &mut Rng| if rng.chance(1, 10) { 3.0 * fraction(rng) } else { 0.0 };
            let set =
                set_of((0..members).map(|_| near(middle, spread, rng).to_score() as f64 + odd_part(rng)));
            for _ in 0..20 {
                let area = area_near(middle, spread, rng);
                let count = 1 + rng.index(12);
                let mut all = plain_matches(&set, &area);
                let few = |all: &[_]| Ok(all[..count.min(all.len())].to_vec());
                assert_eq!(first(&set, &area, usize::MAX, usize::MAX).as_ref(), Ok(&all), "seed {seed}");
                assert_eq!(first(&set, &area, count, usize::MAX), few(&all), "seed {seed}");
                all.sort_by(|left, right| left.distance_m.total_cmp(&right.distance_m));
                assert_eq!(nearest(&set, &area, count, usize::MAX), few(&all), "seed {seed}");
            }
        }
    }

    #[test]
    fn the_budget_counts_only_the_members_that_are_read() {
        const BUDGET: usize = 1000;
        let center = Point { longitude: 13.0, latitude: 38.0 };
        let area = Area { center, shape: Shape::Circle { radius_m: 500_000.0 } };
        let on_line = |number| Point { longitude: 13.0 + f64::from(number) / 1000.0, ..center };
        let spread = set_of((0..2000).map(|number| on_line(number).to_score() as f64));
        assert_eq!(nearest(&spread, &area, 5, BUDGET).map(|found| found.len()), Ok(5));
        assert_eq!(first(&spread, &area, usize::MAX, BUDGET), Err(OverBudget));
        let crowded = set_of(std::iter::repeat_n(center.to_score() as f64, BUDGET));
        assert_eq!(nearest(&crowded, &area, 5, BUDGET), Err(OverBudget));
    }
}
