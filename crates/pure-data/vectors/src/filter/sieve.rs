//! Applies a filter to the columns of many elements at once. An element passes, fails, or stays undecided.
//!
//! A hash can prove only that two strings differ. So a match of strings is always undecided.

use super::columns::{Cell, Columns};
use super::{Expression, Filter, Operator, Value};
use std::ops::{Not, Range};

/// The most rows that one call judges.
pub(crate) const BLOCK_ROWS: usize = u64::BITS as usize;

/// One bit for each row. The bits after the last row have no meaning.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verdicts {
    pub passing: u64,
    pub failing: u64,
}

pub(crate) struct Sieve<'a> {
    filter: &'a Filter<'a>,
    root: Test<'a>,
}

enum Test<'a> {
    Not(Box<Self>),
    All(Vec<Self>),
    Below(&'a [u8], f64),
    Above(&'a [u8], f64),
    /// The field equals one of some constants. Both lists are sorted.
    /// `texts` is `None` unless all constants are strings.
    OneOf {
        field: &'a [u8],
        numbers: Vec<f64>,
        texts: Option<Vec<Cell>>,
    },
    HasText(&'a [u8], Cell),
    /// Any other expression, with its fields. It is decided if they are all numbers.
    Computed(&'a Expression<'a>, Vec<usize>),
}

impl<'a> Sieve<'a> {
    pub fn new(filter: &'a Filter<'a>) -> Self {
        Self { filter, root: Test::new(&filter.root, &filter.fields) }
    }

    /// The approximate time for each row of a full block.
    pub fn row_ns(&self) -> usize {
        self.root.row_ns() + self.filter.token_count
    }

    pub fn judge(&self, columns: &Columns, rows: Range<usize>) -> Verdicts {
        let block = Block { columns, rows, fields: &self.filter.fields };
        // Elements without attributes fail even a filter without fields, and the columns do not show them.
        let start = if block.fields.is_empty() { Verdicts::UNDECIDED } else { Verdicts::PASSING };
        let presence = |cell| (cell < Cell::UNKNOWN, cell == Cell::MISSING);
        block
            .fields
            .iter()
            .fold(start.and(block.run(&self.root)), |all, name| all.and(block.each(name, presence)))
    }
}

impl<'a> Test<'a> {
    fn new(expression: &'a Expression<'a>, fields: &[&'a [u8]]) -> Self {
        let special = match expression {
            Expression::Not(inner) => Some(!Self::new(inner, fields)),
            Expression::Field(field) => Some(!Self::one_of(fields[*field], &[Value::Number(0.0)])),
            Expression::Chain(first, rest) => {
                let parts = [&**first]
                    .into_iter()
                    .chain(rest.iter().map(|(_, part)| part))
                    .map(|part| Self::new(part, fields));
                match &rest[..] {
                    [(Operator::And, _), ..] => Some(Self::All(parts.collect())),
                    [(Operator::Or, _), ..] => Some(!Self::All(parts.map(Self::not).collect())),
                    [(operator, second)] => Self::comparison(first, *operator, second, fields),
                    _ => None,
                }
            }
            Expression::Constant(_) => None,
        };
        special.unwrap_or_else(|| {
            Self::Computed(expression, (0..fields.len()).filter(|field| uses(expression, *field)).collect())
        })
    }

    fn comparison(
        left: &Expression<'_>,
        operator: Operator,
        right: &Expression<'_>,
        fields: &[&'a [u8]],
    ) -> Option<Self> {
        let (field, constant, is_mirrored) = match (left, right) {
            (Expression::Field(field), Expression::Constant(constant)) => (fields[*field], constant, false),
            (Expression::Constant(constant), Expression::Field(field)) => (fields[*field], constant, true),
            _ => return None,
        };
        let number = constant.number();
        let alone = std::slice::from_ref(constant);
        Some(match (operator, is_mirrored, constant) {
            (_, _, Value::Null) => return None,
            (Operator::Equal, ..) => Self::one_of(field, alone),
            (Operator::Unequal, ..) => !Self::one_of(field, alone),
            (Operator::In, false, Value::List(items)) => Self::one_of(field, items),
            (Operator::In, true, Value::Text(_)) => Self::HasText(field, Cell::of_list(alone)),
            (Operator::Less, false, _) | (Operator::Greater, true, _) => Self::Below(field, number),
            (Operator::Greater, false, _) | (Operator::Less, true, _) => Self::Above(field, number),
            (Operator::AtLeast, false, _) | (Operator::AtMost, true, _) => !Self::Below(field, number),
            (Operator::AtMost, false, _) | (Operator::AtLeast, true, _) => !Self::Above(field, number),
            _ => return None,
        })
    }

    fn one_of(field: &'a [u8], constants: &[Value<'_>]) -> Self {
        let mut numbers: Vec<_> =
            constants.iter().map(Value::number).filter(|number| !number.is_nan()).collect();
        let mut texts: Vec<_> = constants.iter().map(Cell::of).collect();
        numbers.sort_unstable_by(f64::total_cmp);
        texts.sort_unstable();
        Self::OneOf { field, numbers, texts: texts.iter().all(|cell| cell.is_text()).then_some(texts) }
    }

    fn row_ns(&self) -> usize {
        match self {
            Self::Not(inner) => inner.row_ns(),
            Self::All(parts) => parts.iter().map(Self::row_ns).sum(),
            Self::Computed(..) => 50,
            _ => 1,
        }
    }
}

impl Not for Test<'_> {
    type Output = Self;

    fn not(self) -> Self {
        Self::Not(Box::new(self))
    }
}

fn uses(expression: &Expression<'_>, field: usize) -> bool {
    match expression {
        Expression::Constant(_) => false,
        Expression::Field(own) => *own == field,
        Expression::Not(inner) => uses(inner, field),
        Expression::Chain(first, rest) => {
            uses(first, field) || rest.iter().any(|(_, part)| uses(part, field))
        }
    }
}

struct Block<'a> {
    columns: &'a Columns,
    rows: Range<usize>,
    fields: &'a [&'a [u8]],
}

impl Block<'_> {
    fn run(&self, test: &Test<'_>) -> Verdicts {
        match test {
            Test::Not(inner) => {
                let Verdicts { passing, failing } = self.run(inner);
                Verdicts { passing: failing, failing: passing }
            }
            Test::All(parts) => parts.iter().fold(Verdicts::PASSING, |all, part| all.and(self.run(part))),
            Test::Below(field, bound) => {
                self.each(field, |cell| (cell.number() < *bound, cell.number() >= *bound))
            }
            Test::Above(field, bound) => {
                self.each(field, |cell| (cell.number() > *bound, cell.number() <= *bound))
            }
            Test::HasText(field, wanted) => self.each(field, |cell| (false, cell.lacks(*wanted))),
            Test::OneOf { field, numbers, texts } => self.each(field, |cell| {
                let number = cell.number();
                if number.is_nan() {
                    return (
                        false,
                        cell.is_text()
                            && texts.as_ref().is_some_and(|texts| texts.binary_search(&cell).is_err()),
                    );
                }
                let is_listed =
                    numbers.get(numbers.partition_point(|other| *other < number)) == Some(&number);
                (is_listed, !is_listed)
            }),
            Test::Computed(expression, used) => self.compute(expression, used).unwrap_or(Verdicts::UNDECIDED),
        }
    }

    /// `judge` returns whether a cell passes, and whether it fails.
    fn each(&self, field: &[u8], judge: impl Fn(Cell) -> (bool, bool)) -> Verdicts {
        match self.columns.cells(field) {
            Some(cells) => Verdicts::collect(cells[self.rows.clone()].iter().map(|cell| judge(*cell))),
            None => Verdicts::collect(self.rows.clone().map(|_| judge(self.columns.absent()))),
        }
    }

    fn compute(&self, expression: &Expression<'_>, used: &[usize]) -> Option<Verdicts> {
        let columns: Vec<_> =
            used.iter().map(|field| self.columns.cells(self.fields[*field])).collect::<Option<_>>()?;
        let mut values = vec![Value::Null; self.fields.len()];
        Some(Verdicts::collect(self.rows.clone().map(|row| {
            for (field, cells) in used.iter().zip(&columns) {
                if cells[row].number().is_nan() {
                    return (false, false);
                }
                values[*field] = Value::Number(cells[row].number());
            }
            let passes = expression.evaluate(&values).is_true();
            (passes, !passes)
        })))
    }
}

impl Verdicts {
    const UNDECIDED: Self = Self { passing: 0, failing: 0 };
    const PASSING: Self = Self { passing: u64::MAX, failing: 0 };

    fn collect(rows: impl DoubleEndedIterator<Item = (bool, bool)>) -> Self {
        rows.rfold(Self::UNDECIDED, |later, (passes, fails)| Self {
            passing: (later.passing << 1) | u64::from(passes),
            failing: (later.failing << 1) | u64::from(fails),
        })
    }

    fn and(self, other: Self) -> Self {
        Self { passing: self.passing & other.passing, failing: self.failing | other.failing }
    }
}
