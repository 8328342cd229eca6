//! Finds the fields that a query names.

use crate::Definition;
use crate::storage::FieldMask;
use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;

/// This many scans of the fields cost about as much as building the table.
const SCANS_MAX: usize = 32;

pub struct FieldNames<'a> {
    definition: &'a Definition,
    scans: Cell<usize>,
    table: OnceCell<BTreeMap<&'a [u8], (usize, FieldMask)>>,
}

impl<'a> FieldNames<'a> {
    pub fn of(definition: &'a Definition) -> Self {
        Self { definition, scans: Cell::new(0), table: OnceCell::new() }
    }

    pub fn position(&self, name: &[u8]) -> Option<usize> {
        self.find(name).map(|(position, _)| position)
    }

    /// The bit of a TEXT field, or 0.
    pub fn mask(&self, name: &[u8]) -> FieldMask {
        self.find(name).map_or(0, |(_, mask)| mask)
    }

    fn find(&self, name: &[u8]) -> Option<(usize, FieldMask)> {
        let definition = self.definition;
        let entry = |at| (at, definition.mask_of(at));
        if self.scans.replace(self.scans.get() + 1) < SCANS_MAX {
            return definition.field_named(name).map(entry);
        }
        let entries =
            definition.fields.iter().enumerate().map(|(at, field)| (field.name.as_bytes(), entry(at)));
        self.table.get_or_init(|| entries.collect()).get(name).copied()
    }
}
