//! A summary of the attributes of one page of elements, field by field.

use super::{Value, json};
use shoal_protocol::size_class;
use shoal_store::mover::Mover;
use xxhash_rust::xxh3::xxh3_64;

/// The most fields of a page that get a column. Filters read other fields from the text.
const COLUMNS_MAX: usize = 24;
/// A longer value is not parsed when it is written.
const SUMMARISED_MAX_BYTES: usize = 4096;
/// The bits of a cell below its kind.
const PAYLOAD_BITS: u64 = 48;

/// A number, or a NaN whose top 16 bits name another kind of value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cell(u64);

impl Cell {
    /// The element lacks the field, or filters cannot use its value.
    pub const MISSING: Self = Self(0xffff << PAYLOAD_BITS);
    /// Only the text of the attributes can tell.
    pub const UNKNOWN: Self = Self(0xfffe << PAYLOAD_BITS);
    /// A string, with its hash.
    const TEXT: u64 = 0xfffd;
    /// A list of strings, with a Bloom filter of them.
    const TEXTS: u64 = 0xfffc;

    pub fn of(value: &Value<'_>) -> Self {
        match value {
            Value::Number(number) => Self(number.to_bits()),
            Value::Text(text) => Self((Self::TEXT << PAYLOAD_BITS) | (xxh3_64(text) >> (64 - PAYLOAD_BITS))),
            Value::List(items) => Self::of_list(items),
            Value::Null => Self::UNKNOWN,
        }
    }

    pub fn of_list(items: &[Value<'_>]) -> Self {
        let mut bits = Self::TEXTS << PAYLOAD_BITS;
        for item in items {
            let Value::Text(text) = item else { return Self::UNKNOWN };
            let hash = xxh3_64(text);
            bits |= (1 << (hash % PAYLOAD_BITS)) | (1 << ((hash >> 32) % PAYLOAD_BITS));
        }
        Self(bits)
    }

    /// Returns NaN for the other kinds.
    pub fn number(self) -> f64 {
        f64::from_bits(self.0)
    }

    pub fn is_text(self) -> bool {
        self.0 >> PAYLOAD_BITS == Self::TEXT
    }

    /// Whether this is a list of strings that certainly lacks a string of another such list.
    pub fn lacks(self, wanted: Self) -> bool {
        self.0 >> PAYLOAD_BITS == Self::TEXTS && self.0 & wanted.0 != wanted.0
    }
}

#[derive(Clone, Debug)]
struct Column {
    name: Box<[u8]>,
    cells: Vec<Cell>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Columns {
    columns: Vec<Column>,
    /// A field has found no free column. From then on, a field without a column can exist.
    has_overflowed: bool,
}

impl Columns {
    /// Replaces the cells of a row. The page has `row_count` rows.
    pub fn set(&mut self, row: usize, row_count: usize, attributes: &[u8]) {
        let mut cells = [None; COLUMNS_MAX];
        for (name, raw) in json::fields(attributes) {
            let known = self.columns.iter().position(|column| *column.name == *name);
            if let Some(index) = known.or_else(|| self.add_column(&name, row_count)) {
                cells[index].get_or_insert_with(|| match raw.len() {
                    ..=SUMMARISED_MAX_BYTES => json::value(raw).as_ref().map_or(Cell::MISSING, Cell::of),
                    _ => Cell::UNKNOWN,
                });
            }
        }
        for (column, cell) in self.columns.iter_mut().zip(cells) {
            column.cells.reserve_exact(row_count.next_power_of_two().saturating_sub(column.cells.len()));
            column.cells.resize(row_count, Cell::MISSING);
            column.cells[row] = cell.unwrap_or(Cell::MISSING);
        }
        self.columns.retain(|column| column.cells.iter().any(|cell| *cell != Cell::MISSING));
    }

    pub fn size_bytes(&self) -> usize {
        let own = |column: &Column| {
            size_class(column.name.len()) + size_class(column.cells.capacity() * size_of::<Cell>())
        };
        size_class(self.columns.capacity() * size_of::<Column>())
            + self.columns.iter().map(own).sum::<usize>()
    }

    pub fn move_blocks(&mut self, mover: &mut Mover<'_>) {
        mover.vector(&mut self.columns);
        for column in &mut self.columns {
            mover.flat(&mut column.name, |name| name);
            mover.vector(&mut column.cells);
        }
    }

    pub(super) fn cells(&self, name: &[u8]) -> Option<&[Cell]> {
        self.columns.iter().find(|column| *column.name == *name).map(|column| &column.cells[..])
    }

    /// The cell for a field without a column.
    pub(super) fn absent(&self) -> Cell {
        if self.has_overflowed { Cell::UNKNOWN } else { Cell::MISSING }
    }

    fn add_column(&mut self, name: &[u8], row_count: usize) -> Option<usize> {
        if self.columns.len() == COLUMNS_MAX {
            self.has_overflowed = true;
            return None;
        }
        self.columns.push(Column { name: name.into(), cells: vec![self.absent(); row_count] });
        Some(self.columns.len() - 1)
    }
}
