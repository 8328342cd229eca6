//! The matches of a query before they become rows. A match needs no allocation of its own.

use super::run::Context;
use crate::pipeline::{Origin, Page, Row, SortKey, Top};
use crate::value::{Value, compare_numbers, is_large_integer};
use shoal_index::{Best, Budget, Cell, DocumentId, Exhausted, Searched};
use std::cmp::Ordering;

const SORTED_NS: usize = 1500;

#[derive(Debug, Default)]
pub struct Candidates {
    pub list: Vec<Candidate>,
    /// The list is a whole portion, with its first match at the end.
    pub is_portion: bool,
    /// The number of all matches.
    pub total: u64,
    /// One record for each candidate, with all its distances.
    distances: Vec<f64>,
    record_length: usize,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Candidate {
    id: DocumentId,
    record: u32,
    score: f64,
}

impl Candidates {
    /// Keeps the matches up to the end of the page.
    /// After an error, the list has the best of the visited matches.
    pub fn find(
        &mut self,
        context: &Context<'_>,
        page: &Page,
        budget: &mut Budget,
    ) -> Result<Searched, Exhausted> {
        let query = &context.selection.query;
        let reader = context.index.reader(context.scope, budget)?;
        let length = query.distance_names().len();
        *self = Self { record_length: length, ..Self::default() };
        let index = context.index;
        let portion = context.question.portion();
        let after = portion.and_then(|portion| portion.after.as_ref());
        let mut top = Top::default();
        let mut record = 0;
        let capacity = portion.map_or(page.end(), |portion| portion.matches_max);
        let mut undecided = Vec::new();
        let mut last_record = 0;
        let is_by_score = page.keys.first().is_some_and(|key| {
            key.is_descending && matches!(context.selection.origins[key.slot], Origin::Score)
        });
        // A match below the score of a loser needs no comparison with the heap.
        let mut losing_score = f64::NEG_INFINITY;
        // A division can make different scores equal, and the index would not know about those ties.
        let mut best = (is_by_score && context.question.score_divisor == 1.0).then(|| Best::new(capacity));
        let searched = reader.search_best(query, context.scores(), best.as_mut(), budget, &mut |hit| {
            if after.is_some_and(|mark| mark.compare(index.arrival(hit.id), index.key(hit.id)).is_ge()) {
                return;
            }
            self.total += 1;
            let score = hit.score / context.question.score_divisor;
            if score < losing_score || capacity == 0 {
                return;
            }
            if length > 0 {
                let start = record as usize * length;
                self.distances.resize(self.distances.len().max(start + length), f64::NAN);
                self.distances[start..].iter_mut().zip(hit.distances).for_each(|(kept, new)| *kept = *new);
            }
            let candidate = Candidate { id: hit.id, record, score };
            let loser =
                top.offer(candidate, capacity, |left, right| self.compare(left, right, page, context));
            let free = loser.filter(|loser| !self.holds(*loser, &top, &mut undecided, page, context));
            last_record += u32::from(free.is_none());
            record = free.map_or(last_record, |loser| loser.record);
            if is_by_score && let Some(loser) = loser {
                losing_score = loser.score;
            }
        });
        self.total += best.map_or(0, |best| best.omitted());
        undecided.retain(|loser| self.is_undecided(loser, &top, page, context));
        self.list = top.into_items();
        self.list.append(&mut undecided);
        if portion.is_some() && searched.is_ok() {
            budget.spend(self.list.len() * SORTED_NS)?;
            self.list.sort_unstable_by(|left, right| index.break_tie(right.id, left.id));
            self.is_portion = true;
        }
        searched
    }

    /// Removes a candidate. Its row has the values that the index knows.
    pub fn next_row(&mut self, context: &Context<'_>) -> Option<Row> {
        let candidate = self.list.pop()?;
        let values = context
            .selection
            .origins
            .iter()
            .map(|origin| Value::from(self.cell(&candidate, origin, context)));
        let id = candidate.id;
        Some(Row {
            id,
            stamp: context.index.arrival(id),
            key: context.index.key(id).to_vec(),
            values: values.collect(),
        })
    }

    /// Keeps a loser that can still be on the page. The kept losers all have the same rounded values.
    #[inline]
    fn holds(
        &self,
        loser: Candidate,
        top: &Top<Candidate>,
        undecided: &mut Vec<Candidate>,
        page: &Page,
        context: &Context<'_>,
    ) -> bool {
        if !self.is_undecided(&loser, top, page, context) {
            return false;
        }
        if undecided.first().is_some_and(|first| !self.is_undecided(first, top, page, context)) {
            undecided.clear();
        }
        undecided.push(loser);
        true
    }

    /// Whether a loser ties with the end of the page in a large integer.
    /// Only the documents have its last digits.
    #[inline]
    fn is_undecided(
        &self,
        loser: &Candidate,
        top: &Top<Candidate>,
        page: &Page,
        context: &Context<'_>,
    ) -> bool {
        let Some(last) = top.last() else { return false };
        let rounded = page.keys.iter().position(|key| {
            let Origin::Column(field) = context.selection.origins[key.slot] else { return false };
            matches!(context.index.column(field, last.id), Cell::Number(number) if is_large_integer(number))
        });
        rounded.is_some_and(|end| self.compare_values(loser, last, &page.keys[..=end], context).is_eq())
    }

    /// The order of [`Row::compare`], with rounded integers.
    fn compare(&self, left: &Candidate, right: &Candidate, page: &Page, context: &Context<'_>) -> Ordering {
        self.compare_values(left, right, &page.keys, context)
            .then_with(|| context.index.break_tie(left.id, right.id))
    }

    #[inline]
    fn compare_values(
        &self,
        left: &Candidate,
        right: &Candidate,
        keys: &[SortKey],
        context: &Context<'_>,
    ) -> Ordering {
        for key in keys {
            let origin = &context.selection.origins[key.slot];
            let order = match (self.cell(left, origin, context), self.cell(right, origin, context)) {
                (Cell::Number(left), Cell::Number(right)) => {
                    left.is_nan().cmp(&right.is_nan()).then(key.direct(compare_numbers(left, right)))
                }
                (Cell::Text(left), Cell::Text(right)) => key.direct(left.cmp(right)),
                (left, right) => matches!(left, Cell::Missing).cmp(&matches!(right, Cell::Missing)),
            };
            if order.is_ne() {
                return order;
            }
        }
        Ordering::Equal
    }

    #[inline]
    fn cell<'a>(&self, candidate: &Candidate, origin: &Origin, context: &Context<'a>) -> Cell<'a> {
        match origin {
            Origin::Key => Cell::Text(context.index.key(candidate.id)),
            Origin::Language => Cell::Text(context.index.language(candidate.id)),
            Origin::Score => Cell::Number(candidate.score),
            Origin::Column(field) => context.index.column(*field, candidate.id),
            Origin::Distance(position) => {
                // Each match of KNN has a distance, so NaN is a real value there.
                let is_certain = || *position == 0 && context.selection.query.nearest().is_some();
                match self.distances.get(candidate.record as usize * self.record_length + position) {
                    Some(distance) if !distance.is_nan() || is_certain() => Cell::Number(*distance),
                    _ => Cell::Missing,
                }
            }
            _ => Cell::Missing,
        }
    }
}
