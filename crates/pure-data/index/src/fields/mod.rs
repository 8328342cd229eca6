//! The structures of one field. Each knows the values of a document, so a change needs no old copy of the
//! key.

pub mod shape;
pub mod stream;
pub mod text;
pub mod vector;

use crate::definition::{Field, Kind};
use crate::document::Values;
use crate::storage::{Blobs, Dictionary, Numbers, Paged, Posting, Tree, varint};
use shape::Shape;
use vector::VectorField;

const VALUE_NS: usize = 800;
const COMPARISON_NS: usize = 100;
const SIGN: u64 = 1 << 63;

#[derive(Clone, Debug)]
pub struct FieldIndex {
    pub structure: Structure,
    /// The documents without the field, if it has INDEXMISSING.
    pub missing: Tree<u32>,
    /// The texts of a SORTABLE field, each behind its length.
    pub column: Blobs,
    /// See [`Values::fingerprint`].
    pub fingerprints: Paged<u64>,
}

#[derive(Clone, Debug)]
pub enum Structure {
    /// The words are in [`text::Texts`].
    Text,
    /// The tags, and the ordered ids of the tags of each document.
    Tags(Dictionary, Blobs),
    /// The keys of numbers, or of places.
    Numbers(Numbers),
    Shapes(Numbers, Blobs),
    Vectors(Box<VectorField>),
}

impl FieldIndex {
    pub fn new(field: &Field) -> Self {
        let structure = match &field.kind {
            Kind::Text { .. } => Structure::Text,
            Kind::Tag { .. } => Structure::Tags(Dictionary::default(), Blobs::default()),
            Kind::Numeric | Kind::Geo => Structure::Numbers(Numbers::default()),
            Kind::Shape { .. } => Structure::Shapes(Numbers::default(), Blobs::default()),
            Kind::Vector(options) => Structure::Vectors(VectorField::new(options).into()),
        };
        Self { structure, missing: Tree::default(), column: Blobs::default(), fingerprints: Paged::default() }
    }

    /// Empty values remove the document. Returns the work in nanoseconds.
    pub fn set(&mut self, id: u32, key: &[u8], values: &Values) -> usize {
        if values.is_unchanged {
            return 0;
        }
        self.fingerprints.set(id, values.fingerprint);
        let was_missing = self.missing.first(|other| *other < id).is_some_and(|item| item.0 == id);
        if was_missing != values.is_missing {
            self.missing.change(&|other| other.cmp(&id), values.is_missing.then_some((id, ())));
        }
        self.column.set(id, &values.column);
        let count = match &mut self.structure {
            Structure::Text => 0,
            Structure::Tags(dictionary, lists) => set_tags(dictionary, lists, id, &values.tags),
            Structure::Numbers(numbers) => {
                return numbers.set(id, &values.numbers) * VALUE_NS + values.numbers.len() * COMPARISON_NS;
            }
            Structure::Shapes(keys, shapes) => {
                keys.set(id, values.shape.as_ref().map(Shape::key).as_slice());
                shapes.set(id, &values.shape.as_ref().map(Shape::encode).unwrap_or_default());
                1
            }
            Structure::Vectors(field) => return field.set(id, key, &values.vectors),
        };
        count * VALUE_NS
    }

    pub fn vectors(&self) -> Option<&VectorField> {
        if let Structure::Vectors(field) = &self.structure { Some(field) } else { None }
    }

    pub fn vectors_mut(&mut self) -> Option<&mut VectorField> {
        if let Structure::Vectors(field) = &mut self.structure { Some(field) } else { None }
    }

    pub fn records(&self) -> u64 {
        match &self.structure {
            Structure::Text => 0,
            Structure::Tags(dictionary, _) => dictionary.records,
            Structure::Numbers(numbers) | Structure::Shapes(numbers, _) => numbers.len() as u64,
            Structure::Vectors(field) => field.len() as u64,
        }
    }

    pub fn size_bytes(&self) -> usize {
        let structure_bytes = match &self.structure {
            Structure::Text => 0,
            Structure::Tags(dictionary, lists) => dictionary.size_bytes() + lists.size_bytes(),
            Structure::Numbers(numbers) => numbers.size_bytes(),
            Structure::Shapes(keys, shapes) => keys.size_bytes() + shapes.size_bytes(),
            Structure::Vectors(field) => field.size_bytes(),
        };
        structure_bytes
            + self.missing.size_bytes()
            + self.column.size_bytes()
            + self.fingerprints.size_bytes()
    }
}

/// Returns the number of tags before and after the change.
fn set_tags(dictionary: &mut Dictionary, lists: &mut Blobs, id: u32, tags: &[Vec<u8>]) -> usize {
    let old: Vec<_> = varint::all(lists.at(id)).map(|tag| tag as u32).collect();
    let mut new: Vec<_> = tags.iter().map(|tag| dictionary.intern(tag)).collect();
    new.sort_unstable();
    new.dedup();
    for (tags, except, frequency) in [(&new, &old, 1), (&old, &new, 0)] {
        for tag in tags.iter().filter(|tag| except.binary_search(tag).is_err()) {
            dictionary.set(*tag, Posting::new(id, frequency));
        }
    }
    let mut list = Vec::new();
    new.iter().for_each(|tag| varint::push(&mut list, *tag));
    lists.set(id, &list);
    old.len() + new.len()
}

/// Reads a decimal number or an infinity.
pub fn parse_number(text: &[u8]) -> Option<f64> {
    str::from_utf8(text.trim_ascii()).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}

/// Maps numbers to positive integers in the same order. Both zeros get the same key.
pub fn number_key(number: f64) -> u64 {
    if number < 0.0 { !number.to_bits() } else { number.to_bits() | SIGN }
}

pub fn key_number(key: u64) -> f64 {
    f64::from_bits(if key & SIGN == 0 { !key } else { key & !SIGN })
}
