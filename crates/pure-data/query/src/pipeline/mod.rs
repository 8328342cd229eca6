//! Rows, and the steps that they pass.
//!
//! ```text
//! shard:  matches -> APPLY and FILTER -> the best rows, or partial groups -> other fields of the survivors
//! plan:   rows of all shards -> the same SORTBY, or merged groups -> the other steps
//! ```
//!
//! Each slot of a row is written once. So a shard can load a field at any time before a step reads it.

mod fusion;
mod group;
mod reducer;
mod sum;
mod top;

pub use fusion::{Explainer, Fusion, Method};
pub use group::{Grouping, Groups};
pub use reducer::{Pick, Picked, Reducer, Statistic};
pub use top::Top;

use crate::expression::Expression;
use crate::limits::Meter;
use crate::stored::Part;
use crate::value::Value;
use shoal_index::{DocumentId, Query};
use shoal_protocol::{ErrorReply, Outcome};
use std::cmp::Ordering;
use std::sync::Arc;

pub const KEY_NAME: &[u8] = b"__key";
pub const SCORE_NAME: &[u8] = b"__score";
/// The work of sorting or grouping, for one row and one property.
const PROPERTY_NS: usize = 200;

/// The position of a value in a row.
pub type Slot = usize;

/// A document or a group. The stamp and the key order equal rows.
#[derive(Debug, Default)]
pub struct Row {
    /// Only the task that made the row can use the id.
    pub id: DocumentId,
    pub stamp: u64,
    pub key: Vec<u8>,
    pub values: Vec<Value>,
}

#[derive(Debug, Default)]
pub struct Table {
    /// The number of rows, with those that a limit has removed after the last filter.
    pub total: u64,
    pub rows: Vec<Row>,
    /// The last match of a portion, if the shard has further ones.
    pub end: Option<Mark>,
}

/// A place in the order of equal rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    pub stamp: u64,
    pub key: Vec<u8>,
}

/// A slot that the reply shows.
#[derive(Clone, Debug)]
pub struct Property {
    pub name: Vec<u8>,
    pub slot: Slot,
}

/// The matches of a query, and the steps for them.
#[derive(Debug)]
pub struct Selection {
    pub query: Arc<Query>,
    /// The origin of each slot before the first GROUPBY.
    pub origins: Vec<Origin>,
    pub steps: Vec<PipelineStep>,
}

#[derive(Clone, Debug)]
pub enum Origin {
    Key,
    Score,
    /// The position among the distances of the query.
    Distance(usize),
    /// The position of a field with a column in the index.
    Column(usize),
    Stored(Part),
    /// The words that match the query, in these text fields.
    MatchedTerms(Vec<(usize, Part)>),
    Language,
    Explanation,
    Computed,
}

#[derive(Debug)]
pub enum PipelineStep {
    Apply(Expression, Slot),
    Filter(Expression),
    Page(Page),
    Group(Grouping),
}

/// SORTBY with LIMIT. Without keys, the rows keep their order.
#[derive(Debug)]
pub struct Page {
    pub keys: Vec<SortKey>,
    pub offset: usize,
    pub count: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct SortKey {
    pub slot: Slot,
    pub is_descending: bool,
}

impl Mark {
    pub fn compare(&self, stamp: u64, key: &[u8]) -> Ordering {
        self.stamp.cmp(&stamp).then_with(|| shoal_index::compare_keys(&self.key, key))
    }
}

impl Row {
    pub fn value(&self, slot: Slot) -> &Value {
        self.values.get(slot).unwrap_or(&Value::Missing)
    }

    pub fn set(&mut self, slot: Slot, value: Value, meter: &mut Meter) -> Outcome {
        let added = (slot + 1).saturating_sub(self.values.len());
        meter.reserve(added * size_of::<Value>() + value.heap_bytes())?;
        self.values.resize(self.values.len() + added, Value::Missing);
        meter.release(std::mem::replace(&mut self.values[slot], value).heap_bytes());
        Ok(())
    }

    pub fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.values.iter().map(Value::size_bytes).sum::<usize>()
    }

    /// Rows with NaN, and then those without a value, are last in both directions.
    pub fn compare(&self, other: &Self, keys: &[SortKey]) -> Ordering {
        for key in keys {
            let left = self.value(key.slot);
            let right = other.value(key.slot);
            let gaps = |value: &Value| (value.is_absent(), value.is_nan());
            let order = gaps(left).cmp(&gaps(right)).then_with(|| key.direct(left.cmp(right)));
            if order.is_ne() {
                return order;
            }
        }
        self.stamp.cmp(&other.stamp).then_with(|| shoal_index::compare_keys(&self.key, &other.key))
    }

    /// Visits the properties that have a value. They hide the fields of a whole hash that have their names.
    pub fn for_each_shown(&self, properties: &[Property], mut visit: impl FnMut(&[u8], Shown<'_>)) {
        let is_named =
            |property: &Property| !matches!(self.value(property.slot), Value::Missing | Value::Fields(_));
        for property in properties {
            match self.value(property.slot) {
                Value::Missing => {}
                Value::Fields(fields) => fields
                    .pairs()
                    .filter(|(name, _)| {
                        !properties.iter().any(|other| other.name == *name && is_named(other))
                    })
                    .for_each(|(name, text)| visit(name, Shown::Text(text))),
                value => visit(&property.name, Shown::Value(value)),
            }
        }
    }
}

/// The value of a property, or of a field in a whole hash.
pub enum Shown<'a> {
    Value(&'a Value),
    Text(&'a [u8]),
}

impl Selection {
    /// The leading steps that need only one row, and the other steps.
    pub fn split(&self) -> (&[PipelineStep], &[PipelineStep]) {
        let is_leading =
            |step: &&PipelineStep| matches!(step, PipelineStep::Apply(..) | PipelineStep::Filter(_));
        self.steps.split_at(self.steps.iter().take_while(is_leading).count())
    }

    pub fn needs_scores(&self) -> bool {
        self.origins.iter().any(|origin| matches!(origin, Origin::Score))
    }

    /// Runs the steps that are left after the shards, for the rows of all shards.
    pub fn join(&self, mut table: Table, meter: &mut Meter) -> Result<Table, ErrorReply> {
        if let Some(nearest) = self.query.nearest() {
            table.total = table.total.min(nearest as u64);
        }
        let mut steps = self.split().1;
        match steps {
            [PipelineStep::Group(grouping), rest @ ..] => {
                table = grouping.merge(table.rows, meter)?;
                steps = rest;
            }
            [PipelineStep::Page(page), ..] if !page.keys.is_empty() => {}
            _ => sort(&mut table.rows, &[]),
        }
        table.pass(steps, meter)
    }
}

impl Table {
    pub fn pass(mut self, steps: &[PipelineStep], meter: &mut Meter) -> Result<Self, ErrorReply> {
        for step in steps {
            match step {
                PipelineStep::Page(page) => page.apply(&mut self.rows, meter),
                PipelineStep::Group(grouping) => self = grouping.apply(self.rows, meter)?,
                PipelineStep::Apply(..) | PipelineStep::Filter(_) => {
                    for mut row in std::mem::take(&mut self.rows) {
                        if step.keeps(&mut row, meter)? {
                            self.rows.push(row);
                        }
                    }
                    if matches!(step, PipelineStep::Filter(_)) {
                        self.total = self.rows.len() as u64;
                    }
                }
            }
        }
        Ok(self)
    }

    pub fn size_bytes(&self) -> usize {
        self.rows.iter().map(Row::size_bytes).sum()
    }
}

impl PipelineStep {
    /// Runs APPLY or FILTER. Releases the memory of a row that fails.
    pub fn keeps(&self, row: &mut Row, meter: &mut Meter) -> Result<bool, ErrorReply> {
        match self {
            Self::Apply(expression, slot) => {
                let value = expression.evaluate(&row.values, meter)?.into_owned();
                row.set(*slot, value, meter)?;
            }
            Self::Filter(expression) if !expression.evaluate(&row.values, meter)?.is_true() => {
                meter.release(row.size_bytes());
                return Ok(false);
            }
            _ => {}
        }
        Ok(true)
    }

    pub fn for_each_input(&self, visit: &mut dyn FnMut(Slot)) {
        match self {
            Self::Apply(expression, _) | Self::Filter(expression) => {
                expression.inputs.iter().copied().for_each(visit);
            }
            Self::Page(page) => page.keys.iter().for_each(|key| visit(key.slot)),
            Self::Group(grouping) => {
                grouping.keys.iter().for_each(|slot| visit(*slot));
                grouping.reducers.iter().for_each(|reducer| reducer.for_each_input(visit));
            }
        }
    }

    /// The usual work for one row.
    pub fn work_ns(&self) -> usize {
        match self {
            Self::Apply(expression, _) | Self::Filter(expression) => expression.work_ns,
            Self::Page(page) => page.keys.len() * PROPERTY_NS,
            Self::Group(grouping) => (grouping.keys.len() + grouping.reducers.len()) * PROPERTY_NS,
        }
    }
}

impl Page {
    pub const ALL: Self = Self { keys: Vec::new(), offset: 0, count: usize::MAX };

    pub fn lowest(slot: Slot, count: usize) -> Self {
        Self { keys: vec![SortKey { slot, is_descending: false }], offset: 0, count }
    }

    pub fn highest(slot: Slot, count: usize) -> Self {
        Self { keys: vec![SortKey { slot, is_descending: true }], offset: 0, count }
    }

    pub fn is_unlimited(&self) -> bool {
        self.count == Self::ALL.count
    }

    pub fn end(&self) -> usize {
        self.offset.saturating_add(self.count)
    }

    /// Keeps a row if it can be on the page or before it. Releases the memory of the row that loses.
    pub fn offer(&self, top: &mut Top<Row>, row: Row, meter: &mut Meter) {
        if let Some(loser) = top.offer(row, self.end(), |left, right| left.compare(right, &self.keys)) {
            meter.release(loser.size_bytes());
        }
    }

    fn apply(&self, rows: &mut Vec<Row>, meter: &mut Meter) {
        if !self.keys.is_empty() {
            sort(rows, &self.keys);
        }
        rows.drain(self.end().min(rows.len())..).for_each(|row| meter.release(row.size_bytes()));
        rows.drain(..self.offset.min(rows.len())).for_each(|row| meter.release(row.size_bytes()));
    }
}

impl SortKey {
    #[inline]
    pub fn direct(self, ascending: Ordering) -> Ordering {
        if self.is_descending { ascending.reverse() } else { ascending }
    }
}

fn sort(rows: &mut [Row], keys: &[SortKey]) {
    rows.sort_unstable_by(|left, right| left.compare(right, keys));
}
