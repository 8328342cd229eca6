//! The rows of FT.AGGREGATE that wait for FT.CURSOR READ.
//! They are all its rows, or [a portion](crate::portion).

use crate::pipeline::{Row, Table};
use crate::reply::Rows;
use crate::request::{CursorOptions, Shape};
use crate::{Plan, Question};
use shoal_protocol::{ErrorReply, Outcome, Reply};
use shoal_store::account::{Account, Booking};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) const CURSORS_PER_INDEX_MAX: usize = 128;
const CURSORS_MAX: usize = 4096;
/// A read ends with the row that reaches this size, because it runs on the executor.
const READ_MAX_BYTES: usize = 4 << 20;
/// JavaScript and Lua keep such ids exactly, also as text.
const ID_MAX: u64 = 1 << 46;

/// The open cursors of a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Cursors {
    open: Arc<Mutex<BTreeMap<u64, Cursor>>>,
    account: Account,
}

/// The owner and the options of a cursor.
#[derive(Clone, Debug)]
pub(crate) struct Opening {
    pub index: Vec<u8>,
    pub options: CursorOptions,
    /// The limit for all cursors together.
    pub all_max_bytes: usize,
    pub seed: u64,
    /// The time of the last use.
    pub now_ms: u64,
}

/// A read that waits for the next portion.
#[derive(Clone, Debug)]
pub(crate) struct Refill {
    pub id: u64,
    /// The number of earlier refills. Two clients can read one cursor, and only one of them may add the
    /// portion.
    pub earlier: u64,
    pub now_ms: u64,
    /// The cursor is not idle while a read shares this.
    pub _use: Arc<()>,
}

#[derive(Debug)]
struct Cursor {
    opening: Opening,
    rows: std::vec::IntoIter<Row>,
    /// The question for the next portion.
    rest: Option<Question>,
    refills: u64,
    /// The last read has returned COUNT rows.
    was_full: bool,
    uses: Arc<()>,
    size_bytes: usize,
    /// The rows are not data, so they must cause no eviction.
    booking: Option<Booking>,
    total: u64,
    shape: Shape,
    warnings: BTreeSet<String>,
}

impl Cursors {
    /// The same cursors. Those that it opens count for this account.
    pub fn charged_to(&self, account: &Account) -> Self {
        Self { open: self.open.clone(), account: account.clone() }
    }

    /// Replies to FT.CURSOR READ. `index` is the name of the [`crate::Subject`]. A count also applies to
    /// later reads. If the cursor needs its next portion, the returned plan replies instead.
    ///
    /// # Errors
    /// The index does not have this cursor.
    pub fn read(
        &self,
        index: &[u8],
        id: u64,
        count: Option<usize>,
        now_ms: u64,
        reply: &mut Reply,
    ) -> Result<Option<Plan>, ErrorReply> {
        let mut cursors = self.lock();
        let found =
            cursors.get_mut(&id).filter(|cursor| cursor.belongs_to(index) && !cursor.is_expired(now_ms));
        let cursor = found.ok_or_else(|| not_found(id))?;
        cursor.opening.now_ms = now_ms;
        if let Some(count @ 1..) = count {
            cursor.opening.options.count = count;
        }
        if cursor.rows.len() == 0
            && let Some(question) = &cursor.rest
        {
            return Ok(Some(Plan::refilling(
                self.clone(),
                Refill { id, earlier: cursor.refills, now_ms, _use: cursor.uses.clone() },
                question.clone(),
            )));
        }
        if cursor.write_next(id, reply) {
            cursors.remove(&id);
        }
        Ok(None)
    }

    /// Adds a portion, and replies with its first rows.
    pub(crate) fn refill(
        &self,
        refill: Refill,
        table: Table,
        rest: Option<Question>,
        warnings: BTreeSet<String>,
        reply: &mut Reply,
    ) -> Outcome {
        let size_bytes = table.size_bytes();
        let mut cursors = self.lock();
        let cursor = cursors.get_mut(&refill.id).ok_or_else(|| not_found(refill.id))?;
        if cursor.refills == refill.earlier {
            cursor.rows = table.rows.into_iter();
            cursor.rest = rest;
            cursor.opening.now_ms = refill.now_ms;
            cursor.refills += 1;
            cursor.size_bytes += size_bytes;
            cursor.warnings.extend(warnings);
        }
        if cursor.write_next(refill.id, reply) {
            cursors.remove(&refill.id);
        }
        Ok(())
    }

    /// # Errors
    /// The index does not have this cursor.
    pub fn delete(&self, index: &[u8], id: u64) -> Outcome {
        let removed = self.lock().extract_if(id..=id, |_, cursor| cursor.belongs_to(index)).next();
        removed.map(drop).ok_or_else(|| "Cursor does not exist".into())
    }

    /// Deletes the cursors that were idle for too long, and returns their number.
    pub fn expire(&self, now_ms: u64) -> usize {
        self.lock().extract_if(.., |_, cursor| cursor.is_expired(now_ms)).count()
    }

    /// Deletes the cursors of an index.
    pub fn drop_index(&self, index: &[u8]) {
        self.lock().retain(|_, cursor| cursor.opening.index != index);
    }

    pub fn index_of(&self, id: u64) -> Option<Vec<u8>> {
        Some(self.lock().get(&id)?.opening.index.clone())
    }

    /// The indexes that have cursors.
    pub fn indexes(&self) -> BTreeSet<Vec<u8>> {
        self.lock().values().map(|cursor| cursor.opening.index.clone()).collect()
    }

    /// The number of all cursors, and of those of the index.
    pub fn counts(&self, index: &[u8]) -> (usize, usize) {
        let cursors = self.lock();
        (cursors.len(), count_of(&cursors, index))
    }

    /// Replies with the first rows, and keeps the others.
    pub(crate) fn open(
        &self,
        opening: Opening,
        table: Table,
        rest: Option<Question>,
        shape: Shape,
        warnings: BTreeSet<String>,
        reply: &mut Reply,
    ) -> Outcome {
        let total = table.total;
        let mut cursor = Cursor { rest, ..Cursor::new(opening, table, &shape, &warnings) };
        let rows = cursor.next_rows();
        let id = if cursor.is_finished() { 0 } else { self.insert(cursor)? };
        Rows { total, rows: &rows, shape: &shape, warnings: &warnings }.write_with_cursor(id, reply);
        Ok(())
    }

    /// Keeps the rows of both parts of FT.HYBRID, and replies with their ids.
    pub(crate) fn open_pair(
        &self,
        opening: &Opening,
        tables: Vec<Table>,
        shape: &Shape,
        warnings: &BTreeSet<String>,
        reply: &mut Reply,
    ) -> Outcome {
        let ids =
            tables.into_iter().map(|table| self.insert(Cursor::new(opening.clone(), table, shape, warnings)));
        let ids = ids.collect::<Result<Vec<_>, _>>()?;
        reply.map(ids.len());
        ["SEARCH", "VSIM"].into_iter().zip(ids).for_each(|(name, id)| reply.field(name).integer(id as i64));
        Ok(())
    }

    fn insert(&self, mut cursor: Cursor) -> Result<u64, ErrorReply> {
        self.expire(cursor.opening.now_ms);
        let mut cursors = self.lock();
        if cursors.len() >= CURSORS_MAX || count_of(&cursors, &cursor.opening.index) >= CURSORS_PER_INDEX_MAX
        {
            return Err(format!(
                "SEARCH_LIMIT_OVER Too many cursors allocated for index. The limits are {CURSORS_PER_INDEX_MAX} for each index \
                 and {CURSORS_MAX} in all. Read them to the end, or use FT.CURSOR DEL"
            )
            .into());
        }
        if cursors.values().chain([&cursor]).map(|cursor| cursor.size_bytes).sum::<usize>()
            > cursor.opening.all_max_bytes
        {
            return Err("SEARCH_LIMIT_OVER The open cursors need too much memory. Read them to the end, or use FT.CURSOR DEL".into());
        }
        let mut id =
            1 + xxh3_64_with_seed(&cursor.opening.now_ms.to_le_bytes(), cursor.opening.seed) % ID_MAX;
        while cursors.contains_key(&id) {
            id += 1;
        }
        cursor.booking = Some(self.account.book(cursor.size_bytes));
        cursors.insert(id, cursor);
        Ok(id)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Cursor>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cursor {
    fn new(opening: Opening, table: Table, shape: &Shape, warnings: &BTreeSet<String>) -> Self {
        let total = table.total;
        let size_bytes = table.size_bytes() + shape.name_bytes();
        Self {
            opening,
            rows: table.rows.into_iter(),
            size_bytes,
            booking: None,
            rest: None,
            refills: 0,
            was_full: false,
            uses: Arc::default(),
            total,
            shape: shape.clone(),
            warnings: warnings.clone(),
        }
    }

    /// As in Redis, a cursor stays open after a full page. Clients close it then, or read an empty page.
    fn is_finished(&self) -> bool {
        self.rows.len() == 0 && self.rest.is_none() && !self.was_full
    }

    /// Replies with the next rows. Returns true after the last one.
    fn write_next(&mut self, id: u64, reply: &mut Reply) -> bool {
        let rows = self.next_rows();
        let rows = Rows { total: self.total, rows: &rows, shape: &self.shape, warnings: &self.warnings };
        rows.write_with_cursor(if self.is_finished() { 0 } else { id }, reply);
        self.is_finished()
    }

    fn belongs_to(&self, index: &[u8]) -> bool {
        self.opening.index == index
    }

    fn is_expired(&self, now_ms: u64) -> bool {
        Arc::strong_count(&self.uses) == 1
            && now_ms.saturating_sub(self.opening.now_ms) > self.opening.options.idle_ms
    }

    fn next_rows(&mut self) -> Vec<Row> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        let name_bytes = self.shape.name_bytes();
        while rows.len() < self.opening.options.count
            && bytes + rows.len() * name_bytes < READ_MAX_BYTES
            && let Some(row) = self.rows.next()
        {
            bytes += row.size_bytes();
            rows.push(row);
        }
        self.size_bytes -= bytes;
        self.was_full = rows.len() == self.opening.options.count;
        self.booking = self.booking.as_ref().map(|booking| booking.account().book(self.size_bytes));
        rows
    }
}

fn not_found(id: u64) -> ErrorReply {
    format!("Cursor not found, id: {id}").into()
}

fn count_of(cursors: &BTreeMap<u64, Cursor>, index: &[u8]) -> usize {
    cursors.values().filter(|cursor| cursor.opening.index == index).count()
}
