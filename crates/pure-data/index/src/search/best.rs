//! Follows the score that a match needs to be among the best ones.

use super::{Hit, ITEM_NS, Work};
use crate::fields::{key_number, number_key};
use crate::{Budget, DocumentId};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Asks one search for its highest scores. All matches with the score of the last place are visited.
#[derive(Debug)]
pub struct Best {
    count: usize,
    /// The keys of the highest scores so far.
    scores: BinaryHeap<Reverse<u64>>,
    /// The matches that were not yet visited. Better ones can still displace them.
    pending: Vec<(DocumentId, f64)>,
    /// A lower score cannot be among the best.
    pub(super) floor: f64,
    pub(super) omitted: u64,
}

impl Best {
    pub fn new(count: usize) -> Self {
        let floor = if count == 0 { f64::INFINITY } else { f64::NEG_INFINITY };
        Self { count, scores: BinaryHeap::new(), pending: Vec::new(), floor, omitted: 0 }
    }

    /// The number of matches that the search has counted without a visit.
    pub fn omitted(&self) -> u64 {
        self.omitted
    }

    pub(super) fn offer(&mut self, id: DocumentId, score: f64) {
        self.pending.push((id, score));
        let key = Reverse(number_key(score));
        if self.scores.len() < self.count {
            self.scores.push(key);
        } else if score > self.floor
            && let Some(mut lowest) = self.scores.peek_mut()
        {
            *lowest = key;
        }
        if self.scores.len() == self.count
            && let Some(lowest) = self.scores.peek()
        {
            self.floor = key_number(lowest.0);
        }
    }

    pub(super) fn visit_pending(&mut self, budget: &mut Budget, visit: &mut dyn FnMut(Hit)) -> Work {
        for (id, score) in self.pending.drain(..) {
            if score < self.floor {
                self.omitted += 1;
            } else {
                visit(Hit { id, score, distances: &[] });
                budget.spend(ITEM_NS)?;
            }
        }
        Ok(())
    }
}
