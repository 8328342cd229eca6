//! KNN. If few documents pass the filter, all their vectors are compared.
//! Otherwise a walk in the graph asks the filter.
//!
//! A walk that takes longer than this scan would is abandoned.
//! This happens if the matches are far from the query.

use super::matcher::{Matcher, Operator};
use super::{ITEM_NS, Reader, STEP_NS, Work};
use crate::fields::FieldIndex;
use crate::fields::vector::VectorField;
use crate::query::Probe;
use crate::{Budget, DocumentId, Exhausted};
use shoal_hnsw::{NodeId, Predicate, Searched};
use shoal_store::hasher::spread;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The number of documents that are tested to estimate the share that passes.
const SAMPLES: usize = 64;
/// The work for a matcher to jump to any id.
const JUMP_NS: usize = 300;

/// Among more documents with the distance of the last place, the choice is arbitrary.
const TIES_MAX: usize = 1000;

impl Reader<'_> {
    /// The `count` nearest documents that match, with their distances.
    pub(super) fn nearest(
        &self,
        count: usize,
        probe: &Probe,
        filter: &mut Matcher,
        budget: &mut Budget,
    ) -> Work<BTreeMap<DocumentId, f64>> {
        let field = self.index.fields.get(probe.field).and_then(FieldIndex::vectors);
        let Some(field) = field.filter(|field| count > 0 && field.len() > 0) else {
            return Ok(BTreeMap::new());
        };
        // One more vector shows whether the last place has a tie.
        let mut wanted = count.saturating_add(1).min(field.len());
        let is_exact = |passing: usize| {
            probe.is_exact
                || field.graph.prefers_exact(passing.min(field.graph.len()), probe.effort.max(wanted))
        };
        let mut passing = None;
        let mut allowance = Budget::unlimited();
        if !self.passes_all(filter) {
            let estimate = match filter.operator {
                Operator::Everything => field.len() * self.documents() as usize / self.index.len(),
                _ if is_exact(filter.estimate) => filter.estimate,
                _ => self.sample(field, filter, budget)?,
            };
            if is_exact(estimate) {
                passing = Some(self.matching_nodes(field, filter, budget)?);
            } else {
                allowance = Budget::of_ns(estimate * (STEP_NS + ITEM_NS + field.graph.space().distance_ns()));
            }
        }
        loop {
            let found = if let Some(nodes) = &passing {
                let spend = &mut |work_ns| budget.spend(work_ns).is_ok();
                field
                    .graph
                    .exact_among(&probe.vector, wanted, nodes.iter().copied(), spend)
                    .map_err(|_| Exhausted)?
            } else if let Ok(found) = self.walk(field, wanted, probe, filter, budget, &mut allowance)? {
                found
            } else {
                passing = Some(self.matching_nodes(field, filter, budget)?);
                continue;
            };
            let mut documents = BTreeMap::new();
            let mut farthest = f64::NEG_INFINITY;
            for near in &found {
                budget.spend(ITEM_NS)?;
                farthest = field.reported_distance(&probe.vector, *near);
                let least = documents.entry(field.owners.at(near.node)).or_insert(farthest);
                *least = farthest.min(*least);
            }
            let mut ranked = Vec::from_iter(documents);
            ranked.sort_by(|a, b| a.1.total_cmp(&b.1).then_with(|| self.index.break_tie(a.0, b.0)));
            // The graph ranks by single precision. With doubles, each of its ties can hide a nearer one.
            let is_clear = ranked.get(count - 1).is_some_and(|last| {
                (last.1 as f32) < farthest as f32 || !field.is_double() && ranked.len() - count >= TIES_MAX
            });
            if is_clear || found.len() < wanted || wanted >= field.len() {
                return Ok(ranked.into_iter().take(count).collect());
            }
            // Several of the vectors belong to the same document, or have the same distance.
            wanted *= 2;
        }
    }

    fn passes_all(&self, filter: &Matcher) -> bool {
        matches!(filter.operator, Operator::Everything) && self.hidden.is_empty()
    }

    fn matching_nodes(
        &self,
        field: &VectorField,
        filter: &mut Matcher,
        budget: &mut Budget,
    ) -> Work<Vec<NodeId>> {
        let mut nodes = Vec::new();
        self.for_each_match(filter, budget, |_, id, budget| {
            nodes.extend(field.nodes(id));
            budget.spend(ITEM_NS)
        })?;
        Ok(nodes)
    }

    /// Estimates the number of vectors that pass.
    fn sample(&self, field: &VectorField, filter: &mut Matcher, budget: &mut Budget) -> Work<usize> {
        let ids = self.index.keys.end() as usize;
        let mut passing = 0;
        for sample in 0..SAMPLES {
            budget.spend(JUMP_NS)?;
            let id = ((sample * ids + spread(sample as u64) as usize % ids) / SAMPLES) as DocumentId;
            if self.shows(id) && filter.seek(id, budget)? == id {
                passing += field.nodes(id).count();
            }
        }
        Ok(passing * ids / SAMPLES)
    }

    /// The inner error means that the walk has used up its `allowance`.
    fn walk(
        &self,
        field: &VectorField,
        count: usize,
        probe: &Probe,
        filter: &mut Matcher,
        budget: &mut Budget,
        allowance: &mut Budget,
    ) -> Work<Searched> {
        let is_open = self.passes_all(filter) && !field.has_orphans();
        let filter_ns = Cell::new(0);
        let shared = RefCell::new((filter, budget, Ok(())));
        let passes = |node| {
            let (filter, budget, state) = &mut *shared.borrow_mut();
            let Some(id) = field.owner(node) else { return false };
            let next = state.and_then(|()| budget.spend(JUMP_NS)).and_then(|()| filter.seek(id, budget));
            *state = next.map(drop);
            filter_ns.update(|work_ns| work_ns + JUMP_NS);
            next == Ok(id) && self.shows(id)
        };
        let spend = &mut |work_ns| {
            let (_, budget, state) = &mut *shared.borrow_mut();
            *state = state.and_then(|()| budget.spend(work_ns));
            state.is_ok() && allowance.spend(work_ns + filter_ns.take()).is_ok()
        };
        let predicate: Predicate = if is_open { None } else { Some(&passes) };
        let found = if probe.is_exact {
            field.graph.exact(&probe.vector, count, predicate, spend)
        } else {
            field.graph.nearest(&probe.vector, count, probe.effort, predicate, spend)
        };
        shared.into_inner().2.map(|()| found)
    }
}
