//! GROUPBY. The row of a group has its keys, and then one value for each reducer. The keys order the groups.

use super::reducer::{Reducer, State};
use super::{PROPERTY_NS, Row, Slot, Table};
use crate::limits::{self, GROUPS_PER_ROW_MAX, Meter};
use crate::message::BAD_MESSAGE;
use crate::value::Value;
use shoal_protocol::{ErrorReply, Outcome};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

#[derive(Debug)]
pub struct Grouping {
    pub keys: Vec<Slot>,
    pub reducers: Vec<Reducer>,
}

#[derive(Debug, Default)]
pub struct Groups(BTreeMap<Vec<Value>, Vec<State>>);

impl Grouping {
    /// Adds a row to its groups, and releases its memory.
    pub fn add(&self, groups: &mut Groups, row: &Row, meter: &mut Meter) -> Outcome {
        meter.release(row.size_bytes());
        let lists = self.keys.iter().map(|slot| row.value(*slot).elements());
        let combinations = lists.clone().map(|list| list.len().max(1)).fold(1, usize::saturating_mul);
        limits::check(combinations, GROUPS_PER_ROW_MAX, "groups for one row")?;
        for mut combination in 0..combinations {
            let key = lists.clone().map(|list| {
                let element = list.get(combination % list.len().max(1));
                combination /= list.len().max(1);
                element.filter(|value| !value.is_absent()).map_or(Value::Null, Value::clone)
            });
            for (reducer, state) in self.reducers.iter().zip(self.states(groups, key.collect(), meter)?) {
                reducer.add(state, row, meter)?;
            }
        }
        Ok(())
    }

    /// Groups rows that are in their final order.
    pub fn apply(&self, rows: Vec<Row>, meter: &mut Meter) -> Result<Table, ErrorReply> {
        let mut groups = Groups::default();
        for (stamp, row) in (0..).zip(rows) {
            self.add(&mut groups, &Row { stamp, ..row }, meter)?;
        }
        self.finish(groups, meter)
    }

    /// Joins the results of [`Groups::export_next`].
    pub fn merge(&self, rows: Vec<Row>, meter: &mut Meter) -> Result<Table, ErrorReply> {
        let mut groups = Groups::default();
        for mut row in rows {
            if row.values.len() != self.keys.len() + self.reducers.len() {
                return Err(BAD_MESSAGE);
            }
            meter.release(row.size_bytes());
            let exported = row.values.split_off(self.keys.len());
            let states = self.states(&mut groups, row.values, meter)?;
            for ((reducer, state), exported) in self.reducers.iter().zip(states).zip(&exported) {
                reducer.merge(state, exported, meter)?;
            }
        }
        self.finish(groups, meter)
    }

    fn states<'a>(
        &self,
        groups: &'a mut Groups,
        key: Vec<Value>,
        meter: &mut Meter,
    ) -> Result<&'a mut [State], ErrorReply> {
        let key_bytes: usize = key.iter().map(Value::size_bytes).sum();
        meter.work(PROPERTY_NS + key_bytes);
        Ok(match groups.0.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                meter.reserve(size_of::<Row>() + key_bytes + self.reducers.len() * size_of::<State>())?;
                entry.insert(self.reducers.iter().map(Reducer::begin).collect())
            }
        })
    }

    fn finish(&self, groups: Groups, meter: &mut Meter) -> Result<Table, ErrorReply> {
        let total = groups.0.len() as u64;
        let rows = (0..).zip(groups.0).map(|(stamp, (mut values, states))| {
            values.extend(self.reducers.iter().zip(states).map(|(reducer, state)| reducer.finish(state)));
            Row { stamp, values, ..Row::default() }
        });
        let table = Table { total, rows: rows.collect(), end: None };
        meter.release_to(0);
        meter.reserve(table.size_bytes())?;
        Ok(table)
    }
}

impl Groups {
    /// Removes a group, and returns its keys and states.
    pub fn export_next(&mut self) -> Option<Row> {
        let (mut values, states) = self.0.pop_first()?;
        values.extend(states.into_iter().map(State::export));
        Some(Row { values, ..Row::default() })
    }
}
