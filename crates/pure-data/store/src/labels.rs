//! The keys of a database by the labels of their values. Only some types of modules have labels.

use crate::entry::{Entry, Value};
use crate::table::Item;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The approximate memory of one key under one label.
const MEMBER_BYTES: usize = 32;

/// Trees grow without a pause, and list their keys in order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Labels {
    keys: BTreeMap<Box<[u8]>, BTreeSet<Arc<[u8]>>>,
    members: usize,
}

impl Labels {
    pub(crate) fn keys(&self, name: &[u8], value: &[u8]) -> Option<&BTreeSet<Arc<[u8]>>> {
        self.keys.get(&term(name, value))
    }

    /// A key occurs once for each of its labels.
    pub(crate) fn all_keys(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        self.keys.values().flatten()
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.members * MEMBER_BYTES
    }

    #[inline]
    pub(crate) fn add(&mut self, entry: &Entry) {
        let mut key = None;
        for_each_term(entry, |term| {
            let key = key.get_or_insert_with(|| Arc::from(entry.key()));
            self.members += usize::from(self.keys.entry(term).or_default().insert(Arc::clone(key)));
        });
    }

    #[inline]
    pub(crate) fn remove(&mut self, entry: &Entry) {
        for_each_term(entry, |term| {
            let Some(keys) = self.keys.get_mut(&term) else { return };
            self.members -= usize::from(keys.remove(entry.key()));
            if keys.is_empty() {
                self.keys.remove(&term);
            }
        });
    }
}

#[inline]
fn for_each_term(entry: &Entry, mut visit: impl FnMut(Box<[u8]>)) {
    if !entry.is_string()
        && let Some(Value::Module(module)) = entry.plain_value()
    {
        module.value().for_each_label(&mut |name, value| visit(term(name, value)));
    }
}

fn term(name: &[u8], value: &[u8]) -> Box<[u8]> {
    [name, value, &name.len().to_le_bytes()].concat().into()
}
