//! Arranges the steps of FT.AGGREGATE and FT.HYBRID.
//!
//! Steps act in their written order. But users of Redis describe one page with several clauses, so these
//! join: a LIMIT replaces the MAX or LIMIT before it, and a LIMIT of unordered rows belongs to the SORTBY
//! after it. A FILTER or a GROUPBY between two clauses keeps them apart.

use crate::limits::{self, PROPERTIES_MAX};
use crate::pipeline::{Grouping, Page, PipelineStep, Reducer, SortKey};
use shoal_protocol::Outcome;

/// No reply has this many rows, so such a limit needs no step.
const UNREACHABLE_ROWS: usize = 1 << 31;

#[derive(Default)]
pub struct Steps {
    list: Vec<PipelineStep>,
    /// The last page, and its position in the list. Only APPLY has followed it.
    page: Option<(usize, Page)>,
    /// The keys that have ordered the rows since the last GROUPBY.
    /// An empty list means the ranking of FT.HYBRID.
    order: Option<Vec<SortKey>>,
    /// The command has given a limit since the last GROUPBY.
    has_limit: bool,
    is_hybrid: bool,
}

impl Steps {
    pub fn new(is_hybrid: bool) -> Self {
        Self { order: is_hybrid.then(Vec::new), is_hybrid, ..Self::default() }
    }

    pub fn apply(&mut self, step: PipelineStep) {
        self.list.push(step);
    }

    /// A sort without a limit moves behind the filter.
    /// The rows are the same, and the shards can drop most of them.
    pub fn filter(&mut self, step: PipelineStep) {
        let sort = self.page.take_if(|(_, page)| page.is_unlimited());
        self.close_page();
        self.list.push(step);
        self.page = sort.map(|(_, page)| (self.list.len(), page));
    }

    pub fn group(&mut self, grouping: Grouping) {
        let needs_order = grouping.reducers.iter().any(|reducer| matches!(reducer, Reducer::Pick(_)));
        self.page.take_if(|(_, page)| page.is_unlimited() && !needs_order);
        self.close_page();
        self.list.push(PipelineStep::Group(grouping));
        self.order = None;
        self.has_limit = false;
    }

    /// Equal rows keep the order of an earlier sort.
    pub fn sort(&mut self, mut keys: Vec<SortKey>, max: Option<usize>) -> Outcome {
        let joined = self.page.take_if(|(_, page)| page.is_unlimited() || self.order.is_none());
        self.close_page();
        keys.extend(self.order.iter().flatten());
        limits::check(keys.len(), PROPERTIES_MAX, "sort keys")?;
        self.order = Some(keys.clone());
        let Page { offset, count, .. } = joined.map_or(Page::ALL, |(_, page)| page);
        // `LIMIT 0 0` asks only for the total.
        let count = if count == 0 { 0 } else { max.unwrap_or(count) };
        self.page = Some((self.list.len(), Page { keys, offset, count }));
        self.has_limit |= max.is_some();
        Ok(())
    }

    pub fn limit(&mut self, offset: usize, count: usize) {
        let (_, page) = self.page.get_or_insert((self.list.len(), Page::ALL));
        page.offset = offset;
        page.count = count;
        self.has_limit = true;
    }

    pub fn first_sort_key(&self) -> Option<SortKey> {
        self.order.as_ref()?.first().copied()
    }

    /// A reply of SORTBY or FT.HYBRID has `default_count` rows, unless the command has given a limit.
    /// No reply reaches beyond the first `rows_max` rows.
    pub fn finish(mut self, default_count: usize, rows_max: usize) -> Vec<PipelineStep> {
        if !self.has_limit && (self.is_hybrid || self.order.is_some()) {
            self.limit(0, default_count);
        }
        if rows_max < UNREACHABLE_ROWS {
            let (_, page) = self.page.get_or_insert((self.list.len(), Page::ALL));
            page.count = page.count.min(rows_max.saturating_sub(page.offset));
        }
        self.close_page();
        self.list
    }

    fn close_page(&mut self) {
        if let Some((position, page)) = self.page.take() {
            self.list.insert(position, PipelineStep::Page(page));
        }
    }
}
