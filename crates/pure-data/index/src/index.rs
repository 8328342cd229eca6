//! An index, and the changes of its documents.

use crate::definition::{Definition, Kind};
use crate::document::{Document, Schema, Values};
use crate::failures::Failures;
use crate::fields::text::Texts;
use crate::fields::{FieldIndex, Structure, key_number};
use crate::saved::Saved;
use crate::storage::{Blobs, Counts, Names, Numbers, Paged, varint};
use shoal_protocol::SlotSet;
use shoal_protocol::slot::key_slot;
use shoal_store::Entry;
use shoal_store::table::Item;
use std::cmp::Ordering;
use std::sync::Arc;

/// The documents of such a group store their stamps as distances from one base.
const STAMP_GROUP: u32 = 64;
const KEY_NS: usize = 1000;

/// The expiry of a retired document.
const RETIRED_MS: u64 = 1;

/// A new document gets the lowest free id.
pub type DocumentId = u32;

/// A clone is a frozen view, which shares all pages.
#[derive(Clone, Debug)]
pub struct Index {
    definition: Arc<Definition>,
    pub(crate) schema: Arc<Schema>,
    /// Each record has the stamp, and then the stream of the words.
    pub(crate) keys: Names,
    stamp_bases: Paged<u64>,
    /// The time of the last synonyms that skipped the existing documents.
    synonyms_since: u64,
    /// The value of `synonyms_since` at the last change of each older document.
    renewals: Paged<u64>,
    is_ranked_by_key: bool,
    pub(crate) scores: Paged<Option<f32>>,
    pub(crate) payloads: Blobs,
    /// The expiry of each key, and the first one of its fields.
    pub(crate) expiries: Numbers,
    due: Numbers,
    /// The slots with documents, if the database has slots.
    pub(crate) slots: Option<Arc<SlotSet>>,
    slot_counts: Counts,
    pub(crate) texts: Texts,
    pub(crate) fields: Vec<FieldIndex>,
    pub(crate) failures: Failures,
    pub(crate) saved: Saved,
}

/// The first value of a field, in its form for sorting.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cell<'a> {
    Missing,
    Number(f64),
    Text(&'a [u8]),
}

impl Index {
    pub fn new(definition: Arc<Definition>, has_slots: bool) -> Self {
        let mut failures = Failures::default();
        failures.counts.resize(definition.fields.len(), 0);
        Self {
            schema: Schema::of(&definition).into(),
            keys: Names::default(),
            stamp_bases: Paged::default(),
            synonyms_since: 0,
            renewals: Paged::default(),
            is_ranked_by_key: false,
            scores: Paged::default(),
            payloads: Blobs::default(),
            expiries: Numbers::default(),
            due: Numbers::default(),
            slots: has_slots.then(SlotSet::shared_empty),
            slot_counts: Counts::default(),
            texts: Texts::default(),
            fields: definition.fields.iter().map(FieldIndex::new).collect(),
            failures,
            saved: Saved::default(),
            definition,
        }
    }

    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    /// Takes the same definition with more fields. The caller then updates all documents.
    pub fn extend(&mut self, definition: Arc<Definition>) {
        self.fields.extend(definition.fields.iter().skip(self.fields.len()).map(FieldIndex::new));
        self.failures.counts.resize(self.fields.len(), 0);
        self.schema = Schema::of(&definition).into();
        self.definition = definition;
    }

    /// Adds a document, or changes the fields that differ. A known document keeps its stamp.
    /// Returns the work in nanoseconds.
    ///
    /// The caller has checked the type, the prefix and the FILTER.
    pub fn update(&mut self, entry: &Entry, now_ms: u64, stamp: u64) -> usize {
        let key = entry.key();
        let known = self.keys.find(key);
        let fingerprint = |field: usize| known.map_or(0, |id| self.fields[field].fingerprints.at(id));
        let document = self.schema.read(&self.definition, entry, now_ms, fingerprint);
        if let Some((field, reason)) = &document.failure {
            let work_ns = document.work_ns + self.remove(key);
            self.failures.add(key, *field, reason, document.due_ms);
            return work_ns;
        }
        let (id, stamp) = match known {
            Some(id) => (id, self.stamp(id)),
            None => {
                self.failures.remove(key);
                self.count_slot(key, 1);
                (self.keys.add(key), stamp)
            }
        };
        if known.is_some() && (1..self.synonyms_since).contains(&stamp) {
            self.renewals.set(id, self.synonyms_since);
        }
        self.write(id, key, &document, stamp)
    }

    /// The key can also be unknown, or have a bad field. Returns the work in nanoseconds.
    pub fn remove(&mut self, key: &[u8]) -> usize {
        self.failures.remove(key);
        let Some(id) = self.keys.find(key) else { return KEY_NS };
        let work_ns = self.write(id, key, &Document::default(), 0);
        self.keys.remove(id);
        self.renewals.set(id, 0);
        let group = id / STAMP_GROUP;
        if !(0..STAMP_GROUP).any(|member| self.keys.has(group * STAMP_GROUP + member)) {
            self.stamp_bases.set(group, 0);
        }
        self.count_slot(key, -1);
        work_ns
    }

    /// Applies the synonyms up to this time to each older document from its next change.
    /// The order of the documents stays.
    pub fn renew_stamps_before(&mut self, stamp: u64) {
        self.synonyms_since = self.synonyms_since.max(stamp);
    }

    /// Chooses whether only the keys order equal matches. By default, the stamps come first.
    pub fn rank_by_key(&mut self, is_ranked_by_key: bool) {
        self.is_ranked_by_key = is_ranked_by_key;
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.keys.find(key).is_some()
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The memory. The time does not depend on the number of documents.
    pub fn size_bytes(&self) -> usize {
        let fields_bytes: usize = self.fields.iter().map(FieldIndex::size_bytes).sum();
        self.table_bytes() + self.texts.size_bytes() + fields_bytes + self.saved.size_bytes()
    }

    /// The documents that are not retired. Those before the id come last.
    pub fn keys_from(&self, first: DocumentId) -> impl Iterator<Item = (DocumentId, &[u8])> {
        let end = self.keys.end();
        let is_present =
            |id: &DocumentId| self.expiries.of(*id).next() != Some(RETIRED_MS) && self.keys.has(*id);
        (first..end).chain(0..first.min(end)).filter(is_present).map(|id| (id, self.key(id)))
    }

    /// Hides a document, which is much faster than its removal.
    pub fn retire(&mut self, key: &[u8]) {
        self.failures.remove(key);
        if let Some(id) = self.keys.find(key) {
            self.expiries.set(id, &[RETIRED_MS]);
        }
    }

    /// A document that waits for its removal.
    pub fn next_retired_key(&self) -> Option<Vec<u8>> {
        self.expiries.ids_in(0..RETIRED_MS + 1).next().map(|id| self.key(id).to_vec())
    }

    /// A hash with an indexed field that has expired. It stays due until it is updated or removed.
    pub fn next_due_key(&self, now_ms: u64) -> Option<Vec<u8>> {
        let first = |due: &Numbers, keys: &Names| {
            due.ids_in(0..now_ms.saturating_add(1)).next().map(|id| keys.name(id).to_vec())
        };
        first(&self.due, &self.keys).or_else(|| first(&self.failures.due, &self.failures.keys))
    }

    #[inline]
    pub fn key(&self, id: DocumentId) -> &[u8] {
        self.keys.name(id)
    }

    pub fn stamp(&self, id: DocumentId) -> u64 {
        let Some(code) = record(&self.keys, id).0.checked_sub(1) else { return 0 };
        let base = self.stamp_bases.at(id / STAMP_GROUP);
        let distance = (code >> 1) as u64;
        if code & 1 == 1 { base - distance } else { base + distance }
    }

    /// The stamp, or 0 if the index ranks by key.
    pub fn arrival(&self, id: DocumentId) -> u64 {
        if self.is_ranked_by_key { 0 } else { self.stamp(id) }
    }

    /// Orders equal matches by arrival, and then by key.
    pub fn break_tie(&self, left: DocumentId, right: DocumentId) -> Ordering {
        self.arrival(left)
            .cmp(&self.arrival(right))
            .then_with(|| compare_keys(self.key(left), self.key(right)))
    }

    /// The name of the language of a document.
    pub fn language(&self, id: DocumentId) -> &'static [u8] {
        self.texts.languages.at(id).name().as_bytes()
    }

    pub fn has_vectors(&self) -> bool {
        self.fields.iter().any(|field| field.vectors().is_some())
    }

    pub fn has_column(&self, field: usize) -> bool {
        self.definition
            .fields
            .get(field)
            .is_some_and(|field| field.is_sortable || field.kind == Kind::Numeric)
    }

    pub fn column(&self, field: usize, id: DocumentId) -> Cell<'_> {
        let Some((index, field)) = self.fields.get(field).zip(self.definition.fields.get(field)) else {
            return Cell::Missing;
        };
        match (&index.structure, &field.kind) {
            (Structure::Numbers(numbers), Kind::Numeric) => {
                numbers.of(id).next().map(key_number).map_or(Cell::Missing, Cell::Number)
            }
            _ => varint::take_text(&mut index.column.at(id)).map_or(Cell::Missing, Cell::Text),
        }
    }

    /// Whether synonyms from this time apply to the document.
    pub(crate) fn has_synonyms_of(&self, id: DocumentId, since: u64) -> bool {
        !(1..since).contains(&self.stamp(id).max(self.renewals.at(id)))
    }

    pub(crate) fn stream(&self, id: DocumentId) -> &[u8] {
        record(&self.keys, id).1
    }

    /// The memory that belongs to no field.
    pub(crate) fn table_bytes(&self) -> usize {
        size_of::<Self>()
            + size_of_val(&self.fields[..])
            + self.keys.size_bytes()
            + self.stamp_bases.size_bytes()
            + self.renewals.size_bytes()
            + self.scores.size_bytes()
            + self.payloads.size_bytes()
            + self.expiries.size_bytes()
            + self.due.size_bytes()
            + self.slot_counts.size_bytes()
            + self.failures.size_bytes()
    }

    fn write(&mut self, id: DocumentId, key: &[u8], document: &Document, stamp: u64) -> usize {
        let old = record(&self.keys, id).1;
        let stream = self.texts.stream(id, &document.texts, old, &self.schema.stop_words);
        let mut work_ns = self.texts.replace(id, old, &stream, document.language, &self.schema.rules);
        let stamp_code = self.encode_stamp(id, stamp);
        self.keys.set_record(id, stamp_code, &stream);
        let empty = Values::default();
        for (at, field) in self.fields.iter_mut().enumerate() {
            work_ns += field.set(id, key, document.fields.get(at).unwrap_or(&empty));
        }
        self.scores.set(id, document.score);
        self.payloads.set(id, &document.payload);
        self.expiries.set(id, document.expiry_ms.map(|at| at.max(1)).as_slice());
        self.due.set(id, document.due_ms.as_slice());
        KEY_NS + document.work_ns + work_ns
    }

    fn encode_stamp(&mut self, id: DocumentId, stamp: u64) -> u128 {
        if stamp == 0 {
            return 0;
        }
        let base = Some(self.stamp_bases.at(id / STAMP_GROUP)).filter(|base| *base != 0).unwrap_or(stamp);
        self.stamp_bases.set(id / STAMP_GROUP, base);
        1 + (u128::from(stamp.abs_diff(base)) << 1 | u128::from(stamp < base))
    }

    fn count_slot(&mut self, key: &[u8], step: i32) {
        let Some(slots) = &mut self.slots else { return };
        let slot = key_slot(key);
        let count = self.slot_counts.at(slot.into()).saturating_add_signed(step);
        self.slot_counts.set(slot.into(), count);
        if count == 0 {
            Arc::make_mut(slots).remove(slot);
        } else if !slots.contains(slot) {
            Arc::make_mut(slots).insert(slot);
        }
    }
}

/// Orders keys by length, and then by bytes. So `doc:9` is before `doc:10`, and ULIDs keep their order.
pub fn compare_keys(left: &[u8], right: &[u8]) -> Ordering {
    (left.len(), left).cmp(&(right.len(), right))
}

fn record(keys: &Names, id: DocumentId) -> (u128, &[u8]) {
    let mut record = keys.record(id);
    (varint::take_wide(&mut record).unwrap_or(0), record)
}
