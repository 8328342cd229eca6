//! The fast path for a union of terms with the default scorer.
//! It adds up the scores in a window of ids, term by term.
//!
//! The scores equal those of the matchers in each bit, because the sums have the same order.

use super::matcher::{Matcher, Operator};
use super::score::Scoring;
use super::term::TermMatcher;
use super::{Hit, ITEM_NS, Reader, STEP_NS, Work};
use crate::Budget;

/// The tests have few documents, and must have several windows too.
const WINDOW: usize = if cfg!(test) { 64 } else { 2048 };
const WORD_BITS: usize = u64::BITS as usize;
/// With fewer postings, it is quicker to skip from match to match.
const WINDOWS_PER_POSTING_MAX: usize = 2;

pub struct Sweep<'m, 'a> {
    /// The terms with their weights.
    terms: Vec<(&'m mut TermMatcher<'a>, f64)>,
    weight: f64,
}

#[derive(Clone, Copy, Default)]
struct DocumentScore {
    sum: f64,
    /// The frequency of the present term, and whether a searched field has it.
    frequency: u32,
    is_match: bool,
}

impl<'m, 'a> Sweep<'m, 'a> {
    /// Returns `None` if the fast path does not suit the query.
    pub fn of(root: &'m mut Matcher<'a>) -> Option<Self> {
        let windows = root.index.keys.end() as usize / WINDOW;
        let postings = root.estimate;
        let term = |child: &'m mut Matcher<'a>| match &mut child.operator {
            Operator::Term(term) => Some((term, child.weight)),
            _ => None,
        };
        let terms: Vec<_> = match &mut root.operator {
            Operator::Any(any) => any.children.iter_mut().map(term).collect::<Option<_>>()?,
            Operator::Term(term) => vec![(term, 1.0)],
            _ => return None,
        };
        let is_dense = windows * terms.len() <= postings * WINDOWS_PER_POSTING_MAX;
        (is_dense && terms.iter().all(|term| term.0.is_unconditional()))
            .then_some(Self { terms, weight: root.weight })
    }

    pub fn run(
        mut self,
        reader: &Reader,
        scoring: &Scoring,
        budget: &mut Budget,
        visit: &mut dyn FnMut(Hit),
    ) -> Work {
        let index = reader.index;
        let end = reader.index.keys.end();
        let mut places = vec![DocumentScore::default(); WINDOW.min(end as usize)];
        let mut touched = Vec::new();
        for start in (0..end).step_by(WINDOW) {
            let mut matches = [0_u64; WINDOW / WORD_BITS];
            for (term, weight) in &mut self.terms {
                term.for_each_posting(
                    start..start.saturating_add(WINDOW as u32),
                    budget,
                    |id, frequency, is_match| {
                        let place = &mut places[id as usize % WINDOW];
                        place.frequency = place.frequency.saturating_add(frequency);
                        place.is_match |= is_match;
                        touched.push(id);
                    },
                )?;
                budget.spend(touched.len() * STEP_NS)?;
                for id in touched.drain(..) {
                    let at = id as usize % WINDOW;
                    let DocumentScore { mut sum, frequency, is_match } = places[at];
                    if is_match {
                        sum += *weight * scoring.standard_term(index, id, frequency, term.rarity);
                        matches[at / WORD_BITS] |= 1 << (at % WORD_BITS);
                    }
                    places[at] = DocumentScore { sum, ..DocumentScore::default() };
                }
            }
            for (word, mut bits) in matches.into_iter().enumerate() {
                while bits != 0 {
                    budget.spend(ITEM_NS)?;
                    let at = word * WORD_BITS + bits.trailing_zeros() as usize;
                    let id = start + at as u32;
                    let sum = self.weight * std::mem::take(&mut places[at].sum);
                    if reader.shows(id) {
                        visit(Hit { id, score: scoring.standard_score(index, id, sum), distances: &[] });
                    }
                    bits &= bits - 1;
                }
            }
        }
        Ok(())
    }
}
