//! The reducers of GROUPBY. The states of several shards merge into the state that one shard would have.

use super::sum::Sum;
use super::{Page, Property, Row, Shown, Slot, Top, sort};
use crate::limits::Meter;
use crate::message::BAD_MESSAGE;
use crate::value::{Value, compare_numbers};
use crate::wire::Wire;
use shoal_protocol::Outcome;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Debug)]
pub enum Reducer {
    Count,
    Statistic(Slot, Statistic),
    Min(Slot),
    Max(Slot),
    Quantile(Slot, f64),
    CountDistinct(Slot),
    List(Slot),
    Pick(Pick),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Statistic {
    Sum,
    Average,
    Deviation,
}

/// A reducer that keeps the first rows of an order. A kept row has its sort values, and then its result.
#[derive(Debug)]
pub struct Pick {
    sort_slots: Vec<Slot>,
    /// The keys refer to the kept rows.
    page: Page,
    picked: Picked,
    /// Of the rows with equal results, only the first counts.
    is_distinct: bool,
}

#[derive(Debug)]
pub enum Picked {
    First(Slot),
    /// The sort value is a hash of the row.
    Sample {
        slot: Slot,
        seed: u64,
    },
    Properties(Vec<Property>),
}

#[derive(Debug)]
pub enum State {
    Count(f64),
    Extreme(Value),
    Sums {
        count: f64,
        sum: Sum,
        squares: Sum,
    },
    Numbers(Vec<f64>),
    Set(BTreeSet<Value>),
    Rows(Top<Row>),
    /// The first row for each encoded result.
    DistinctRows(BTreeMap<Vec<u8>, Row>),
}

impl Reducer {
    pub fn for_each_input(&self, visit: &mut dyn FnMut(Slot)) {
        match self {
            Self::Count => {}
            Self::Statistic(slot, _)
            | Self::Quantile(slot, _)
            | Self::Min(slot)
            | Self::Max(slot)
            | Self::CountDistinct(slot)
            | Self::List(slot) => visit(*slot),
            Self::Pick(pick) => {
                pick.sort_slots.iter().for_each(|slot| visit(*slot));
                match &pick.picked {
                    Picked::First(slot) | Picked::Sample { slot, .. } => visit(*slot),
                    Picked::Properties(properties) => {
                        properties.iter().for_each(|property| visit(property.slot));
                    }
                }
            }
        }
    }

    pub fn begin(&self) -> State {
        match self {
            Self::Count => State::Count(0.0),
            Self::Min(_) => State::Extreme(Value::Number(f64::INFINITY)),
            Self::Max(_) => State::Extreme(Value::Number(f64::NEG_INFINITY)),
            Self::Statistic(..) => State::Sums { count: 0.0, sum: Sum::default(), squares: Sum::default() },
            Self::Quantile(..) => State::Numbers(Vec::new()),
            Self::CountDistinct(_) | Self::List(_) => State::Set(BTreeSet::new()),
            Self::Pick(pick) if pick.is_distinct => State::DistinctRows(BTreeMap::new()),
            Self::Pick(_) => State::Rows(Top::default()),
        }
    }

    pub fn add(&self, state: &mut State, row: &Row, meter: &mut Meter) -> Outcome {
        let values = match self {
            Self::Count => &[Value::Number(1.0)],
            Self::Statistic(slot, _)
            | Self::Quantile(slot, _)
            | Self::Min(slot)
            | Self::Max(slot)
            | Self::CountDistinct(slot)
            | Self::List(slot) => row.value(*slot).elements(),
            Self::Pick(pick) => {
                return pick.project(row).map_or(Ok(()), |kept| pick.keep(state, kept, meter));
            }
        };
        values.iter().try_for_each(|value| self.add_value(state, value, meter))
    }

    /// Adds the result of [`State::export`].
    pub fn merge(&self, state: &mut State, exported: &Value, meter: &mut Meter) -> Outcome {
        match (self, state, exported.elements()) {
            (_, State::Sums { count, sum, squares }, [Value::Number(added), sum_parts, square_parts]) => {
                *count += added;
                for (sum, parts) in [(sum, sum_parts), (squares, square_parts)] {
                    parts.elements().iter().filter_map(Value::to_number).for_each(|part| sum.add(part));
                }
                Ok(())
            }
            (Self::Pick(pick), state, rows) => rows.iter().try_for_each(|row| {
                let [Value::Integer(stamp), Value::Text(key), Value::List(values)] = row.elements() else {
                    return Err(BAD_MESSAGE);
                };
                let row =
                    Row { id: 0, stamp: stamp.cast_unsigned(), key: key.clone(), values: values.clone() };
                pick.keep(state, row, meter)
            }),
            (_, state, values) => values.iter().try_for_each(|value| self.add_value(state, value, meter)),
        }
    }

    pub fn finish(&self, state: State) -> Value {
        match (self, state) {
            (Self::Statistic(_, statistic), State::Sums { count, sum, squares }) => {
                Value::Number(match statistic {
                    Statistic::Deviation => deviation(count, &sum, &squares),
                    _ if count == 0.0 => f64::NAN,
                    Statistic::Sum => sum.rounded(),
                    Statistic::Average => sum.rounded() / count,
                })
            }
            (Self::Quantile(_, share), State::Numbers(numbers)) => Value::Number(quantile(numbers, *share)),
            (Self::CountDistinct(_), State::Set(set)) => Value::Number(set.len() as f64),
            (Self::Pick(pick), State::Rows(top)) => pick.finish(top.into_items()),
            (Self::Pick(pick), State::DistinctRows(rows)) => pick.finish(rows.into_values().collect()),
            (_, state) => state.export(),
        }
    }

    fn add_value(&self, state: &mut State, value: &Value, meter: &mut Meter) -> Outcome {
        meter.work(value.size_bytes());
        if let State::Set(set) = state {
            if !value.is_absent() && !set.contains(value) {
                meter.reserve(value.size_bytes())?;
                set.insert(value.clone());
            }
            return Ok(());
        }
        // An empty field has no number in the index either.
        let Some(number) =
            value.to_number().filter(|number| !number.is_nan() && value.as_text() != Some(b""))
        else {
            return Ok(());
        };
        match (self, state) {
            (_, State::Extreme(extreme)) => {
                let value = value.as_text().map_or_else(|| value.clone(), |text| Value::exact(number, text));
                let is_better =
                    if matches!(self, Self::Min(_)) { value < *extreme } else { value > *extreme };
                if is_better {
                    *extreme = value;
                }
            }
            (_, State::Count(count)) => *count += number,
            (_, State::Sums { count, sum, squares }) => {
                *count += 1.0;
                sum.add(number);
                if matches!(self, Self::Statistic(_, Statistic::Deviation)) {
                    squares.add_product(number, number);
                }
            }
            (_, State::Numbers(numbers)) => {
                meter.reserve(size_of::<Value>())?;
                numbers.push(number);
            }
            (_, State::Set(_) | State::Rows(_) | State::DistinctRows(_)) => {}
        }
        Ok(())
    }
}

impl State {
    /// The state as a value of a row, for the plan.
    pub fn export(self) -> Value {
        let list = |numbers: &[f64]| Value::List(numbers.iter().copied().map(Value::Number).collect());
        let of_row = |row: Row| {
            Value::List(vec![
                Value::Integer(row.stamp.cast_signed()),
                Value::Text(row.key),
                Value::List(row.values),
            ])
        };
        match self {
            Self::Count(count) => Value::Number(count),
            Self::Extreme(value) => value,
            Self::Sums { count, sum, squares } => {
                Value::List(vec![Value::Number(count), list(sum.parts()), list(squares.parts())])
            }
            Self::Numbers(numbers) => list(&numbers),
            Self::Set(set) => Value::List(set.into_iter().collect()),
            Self::Rows(top) => Value::List(top.into_items().into_iter().map(of_row).collect()),
            Self::DistinctRows(rows) => Value::List(rows.into_values().map(of_row).collect()),
        }
    }
}

impl Pick {
    /// The keys of the page refer to the rows of the group.
    pub fn new(mut page: Page, picked: Picked) -> Self {
        let keys = page.keys.iter_mut().enumerate();
        let sort_slots = keys.map(|(position, key)| std::mem::replace(&mut key.slot, position)).collect();
        Self { sort_slots, page, picked, is_distinct: false }
    }

    pub fn distinct(self, is_distinct: bool) -> Self {
        Self { is_distinct, ..self }
    }

    fn project(&self, row: &Row) -> Option<Row> {
        let mut values: Vec<_> =
            self.sort_slots.iter().map(|slot| row.value(*slot).plain().clone()).collect();
        match &self.picked {
            Picked::First(slot) => values.push(row.value(*slot).clone()),
            Picked::Sample { slot, .. } if row.value(*slot).is_absent() => return None,
            Picked::Sample { seed, .. } => {
                values.insert(0, Value::Number(xxh3_64_with_seed(&row.key, seed ^ row.stamp) as f64));
            }
            Picked::Properties(properties) => {
                let mut pairs = Vec::new();
                row.for_each_shown(properties, |name, shown| match shown {
                    Shown::Value(value) => pairs.push((name.to_vec(), value.clone())),
                    Shown::Text(text) => pairs.push((name.to_vec(), Value::text(text))),
                });
                values.push(Value::Map(pairs));
            }
        }
        Some(Row { id: 0, stamp: row.stamp, key: row.key.clone(), values })
    }

    fn keep(&self, state: &mut State, row: Row, meter: &mut Meter) -> Outcome {
        meter.reserve(row.size_bytes())?;
        match (state, row.values.last()) {
            (State::Rows(top), _) => self.page.offer(top, row, meter),
            (State::DistinctRows(rows), Some(result)) => {
                let mut encoded = Vec::new();
                result.put(&mut encoded);
                if let Some(kept) = rows.get_mut(&encoded) {
                    let is_earlier = row.compare(kept, &self.page.keys).is_lt();
                    let loser = if is_earlier { std::mem::replace(kept, row) } else { row };
                    meter.release(loser.size_bytes());
                } else {
                    meter.reserve(encoded.len())?;
                    rows.insert(encoded, row);
                }
            }
            _ => return Err(BAD_MESSAGE),
        }
        Ok(())
    }

    fn finish(&self, mut rows: Vec<Row>) -> Value {
        sort(&mut rows, &self.page.keys);
        rows.truncate(self.page.end());
        let mut results = rows.into_iter().skip(self.page.offset).filter_map(|mut row| row.values.pop());
        match self.picked {
            Picked::First(_) => results.next().filter(|value| !value.is_absent()).unwrap_or(Value::Null),
            _ => Value::List(results.collect()),
        }
    }
}

/// The standard deviation of a sample. The difference is exact, so large and close numbers lose no digits.
fn deviation(count: f64, sum: &Sum, squares: &Sum) -> f64 {
    if count < 2.0 {
        return 0.0;
    }
    let mut difference = Sum::default();
    squares.parts().iter().for_each(|part| difference.add_product(count, *part));
    for left in sum.parts() {
        sum.parts().iter().for_each(|right| difference.add_product(-left, *right));
    }
    (difference.rounded() / (count * (count - 1.0))).abs().sqrt()
}

/// The number with the nearest rank.
fn quantile(mut numbers: Vec<f64>, share: f64) -> f64 {
    if numbers.is_empty() {
        return f64::NAN;
    }
    // The product can be just above a whole number, as with 0.55 * 100.
    let count = numbers.len() as f64;
    let nearest = (share * count).round();
    let rank = (nearest as usize + usize::from(nearest / count < share)).clamp(1, numbers.len());
    *numbers.select_nth_unstable_by(rank - 1, |left, right| compare_numbers(*left, *right)).1
}
