//! Chooses how VSIM finds its elements.
//!
//! A walk in the graph gets slower as fewer elements pass the filter, and a scan of the passing elements gets
//! faster. A sample estimates both costs. A walk that takes longer than the scan would is abandoned. This
//! happens if the passing elements are far from the query.

use crate::filter::{BLOCK_ROWS, Filter, Sieve};
use crate::set::VectorSet;
use shoal_hnsw::{Interrupted, NodeId, Searched, Vector};
use std::cell::Cell;

const DEFAULT_EF: usize = 100;
/// Only passing elements count as candidates, so fewer give the same recall.
const DEFAULT_FILTERED_EF: usize = 64;
const SAMPLE_SIZE: usize = 128;
/// 2⁶⁴ divided by the golden ratio. Its multiples spread evenly, also over attributes that repeat with a
/// period.
const SAMPLE_STEP: u64 = 0x9e37_79b9_7f4a_7c15;
/// A walk costs about as much as a scan of this many vectors for each candidate.
const DISTANCES_PER_CANDIDATE: usize = 24;

/// The nanoseconds of work that a command may still do on its thread.
pub(crate) struct Budget(Cell<usize>);

impl Budget {
    pub fn new(nanoseconds: usize) -> Self {
        Self(Cell::new(nanoseconds))
    }

    /// Returns false when nothing is left.
    pub fn spend(&self, nanoseconds: usize) -> bool {
        self.0.update(|left| left.saturating_sub(nanoseconds));
        self.0.get() > 0
    }

    /// Fails before work that could not be finished.
    pub fn expect(&self, nanoseconds: usize) -> Result<(), Interrupted> {
        if nanoseconds < self.0.get() { Ok(()) } else { Err(Interrupted) }
    }
}

pub(crate) struct Query<'a> {
    pub vector: Vector,
    pub count: usize,
    pub ef: Option<usize>,
    pub filter: Option<Filter<'a>>,
    pub filter_ef: usize,
    pub is_exact: bool,
}

impl Query<'_> {
    /// # Errors
    /// The budget is too small.
    pub fn run(&self, set: &VectorSet, budget: &Budget) -> Searched {
        let graph = set.graph();
        let default_ef = if self.filter.is_some() { DEFAULT_FILTERED_EF } else { DEFAULT_EF };
        let ef = if self.is_exact { usize::MAX } else { self.ef.unwrap_or(default_ef).max(self.count) };
        let Some(filter) = &self.filter else {
            budget.expect(ef.min(graph.len()) * graph.space().distance_ns())?;
            return graph.nearest(&self.vector, self.count, ef, None, &mut |work| budget.spend(work));
        };
        let filtered = Filtered { query: self, set, filter, sieve: Sieve::new(filter), budget };
        let found =
            if self.filter_ef < self.count && !self.is_exact { filtered.nearby() } else { filtered.plan(ef) };
        // Without budget, the filter refuses all elements.
        budget.expect(0).and(found)
    }
}

struct Filtered<'a> {
    query: &'a Query<'a>,
    set: &'a VectorSet,
    filter: &'a Filter<'a>,
    sieve: Sieve<'a>,
    budget: &'a Budget,
}

impl Filtered<'_> {
    /// Considers only as many near elements as `FILTER-EF` nodes have links.
    fn nearby(&self) -> Searched {
        let graph = self.set.graph();
        let query = self.query;
        let considered = query.filter_ef.saturating_mul(2 * graph.m());
        let found = graph.nearest(&query.vector, considered, 0, None, &mut |work| self.budget.spend(work))?;
        Ok(found.into_iter().filter(|near| self.passes(near.node)).take(query.count).collect())
    }

    fn plan(&self, ef: usize) -> Searched {
        let graph = self.set.graph();
        let query = self.query;
        if graph.len() <= SAMPLE_SIZE {
            return self.scan(false);
        }
        let mut passing = 0;
        let mut refusing_ns = 0;
        for index in 0..SAMPLE_SIZE as u64 {
            let node = (((index.wrapping_mul(SAMPLE_STEP) >> 32) * graph.len() as u64) >> 32) as NodeId;
            match self.verdict(node) {
                Some(passes) => passing += usize::from(passes),
                None if self.accepts(node) => passing += 1,
                None => refusing_ns += self.filter.accepts_ns(self.set.record(node).attributes()),
            }
        }
        let distance_ns = graph.space().distance_ns();
        let row_ns = self.sieve.row_ns() + (passing * distance_ns + refusing_ns) / SAMPLE_SIZE;
        let scan_ns = row_ns.saturating_mul(graph.len());
        let walk_ns =
            ef.saturating_mul(DISTANCES_PER_CANDIDATE * distance_ns * SAMPLE_SIZE).checked_div(passing);
        if let Some(walk_ns) = walk_ns.filter(|walk_ns| !query.is_exact && *walk_ns < scan_ns) {
            self.budget.expect(walk_ns)?;
            let allowance = Budget::new(scan_ns);
            let spend = &mut |work| self.budget.spend(work) && allowance.spend(work);
            if let Ok(found) =
                graph.nearest(&query.vector, query.count, ef, Some(&|node| self.passes(node)), spend)
            {
                return Ok(found);
            }
        }
        self.budget.expect(scan_ns)?;
        if refusing_ns == 0 {
            // Undecided elements probably pass, so only the texts of the results are read.
            let found = self.scan(true)?;
            if found.iter().all(|near| self.passes(near.node)) {
                return Ok(found);
            }
        }
        self.scan(false)
    }

    fn scan(&self, trusts_undecided: bool) -> Searched {
        let graph = self.set.graph();
        let block_ns = BLOCK_ROWS * self.sieve.row_ns();
        let starts = (0..graph.id_limit()).step_by(BLOCK_ROWS).take_while(|_| self.budget.spend(block_ns));
        let nodes = starts.flat_map(|start| {
            let count = BLOCK_ROWS.min(graph.len() - start as usize);
            let (columns, row) = self.set.records().columns(start);
            let verdicts = self.sieve.judge(columns, row..row + count);
            set_bits(!verdicts.failing & (u64::MAX >> (BLOCK_ROWS - count)))
                .filter(move |bit| {
                    trusts_undecided || verdicts.passing & (1 << bit) != 0 || self.accepts(start + bit)
                })
                .map(move |bit| start + bit)
        });
        graph.exact_among(&self.query.vector, self.query.count, nodes, &mut |work| self.budget.spend(work))
    }

    fn passes(&self, node: NodeId) -> bool {
        self.verdict(node).unwrap_or_else(|| self.accepts(node))
    }

    fn verdict(&self, node: NodeId) -> Option<bool> {
        if !self.budget.spend(self.filter.accepts_ns(&[])) {
            return Some(false);
        }
        let (columns, row) = self.set.records().columns(node);
        let verdicts = self.sieve.judge(columns, row..row + 1);
        ((verdicts.passing | verdicts.failing) & 1 == 1).then_some(verdicts.passing & 1 == 1)
    }

    fn accepts(&self, node: NodeId) -> bool {
        let attributes = self.set.record(node).attributes();
        self.budget.spend(self.filter.accepts_ns(attributes)) && self.filter.accepts(attributes)
    }
}

fn set_bits(mut word: u64) -> impl Iterator<Item = u32> {
    std::iter::from_fn(move || {
        let bit = word.trailing_zeros();
        word &= word.checked_sub(1)?;
        Some(bit)
    })
}
