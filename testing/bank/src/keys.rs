//! The names of the keys of a bank. A *place* is the index of a hash tag. A *cell* is an account or a register.

use shoal_protocol::slot::key_slot;
use std::ops::Range;

/// Each place has two accounts and then one register.
const CELLS_PER_PLACE: usize = 3;

#[derive(Debug)]
pub(crate) struct Keys {
    bank: usize,
    tags: Vec<String>,
    /// Receipts can be in any database. All other keys are in database 0.
    pub databases: usize,
}

impl Keys {
    pub fn new(bank: usize, tags: Vec<String>, databases: usize) -> Self {
        Self { bank, tags, databases }
    }

    pub fn places(&self) -> Range<usize> {
        0..self.tags.len()
    }

    pub fn cells(&self) -> Range<usize> {
        0..self.tags.len() * CELLS_PER_PLACE
    }

    pub fn accounts(&self) -> impl Iterator<Item = usize> + use<> {
        self.places().flat_map(accounts_of)
    }

    pub fn slot(&self, place: usize) -> u16 {
        key_slot(self.tags[place].as_bytes())
    }

    pub fn cell(&self, cell: usize) -> String {
        self.name(cell / CELLS_PER_PLACE, &format!("cell{cell}"))
    }

    /// The pattern that matches all cells.
    pub fn cell_pattern(&self) -> String {
        format!("*bank{}:cell*", self.bank)
    }

    pub fn receipts(&self, account: usize) -> String {
        self.name(account / CELLS_PER_PLACE, &format!("receipts{account}"))
    }

    pub fn tokens(&self, place: usize) -> String {
        self.name(place, "tokens")
    }

    pub fn jobs(&self, place: usize) -> String {
        self.name(place, "jobs")
    }

    pub fn all(&self) -> impl Iterator<Item = (u16, String)> {
        let cells = self.cells().map(|cell| self.cell(cell));
        let receipts = self.accounts().map(|account| self.receipts(account));
        let lists = self.places().flat_map(|place| [self.tokens(place), self.jobs(place)]);
        cells.chain(receipts).chain(lists).map(|name| (key_slot(name.as_bytes()), name))
    }

    fn name(&self, place: usize, ending: &str) -> String {
        format!("{{{}}}bank{}:{ending}", self.tags[place], self.bank)
    }
}

pub(crate) fn accounts_of(place: usize) -> [usize; 2] {
    [place * CELLS_PER_PLACE, place * CELLS_PER_PLACE + 1]
}

pub(crate) fn register_of(place: usize) -> usize {
    place * CELLS_PER_PLACE + 2
}
